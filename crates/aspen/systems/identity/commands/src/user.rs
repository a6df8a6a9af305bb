//! The `aspen user` command: the people of a cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_auth::Capability;
use aspen_client::Client;
use aspen_command::values::parse_life;
use aspen_command::{Columns, Exit, Failure, Outcome, columns, taken};
use aspen_identity::{AddName, ListNames, Principal, RemoveName, RemovedName, UserRole, WhoAmI};
use aspen_table::AUDIT;
use clap::Subcommand;
use net_commands::input::confirm;
use net_types::visible;
use serde_json::json;

use super::token::listed::{TOKEN, issued, rights};
use super::token::revoke_key::with_ended;

const USER: Columns<Principal> = columns!(|it| {
    name: it.name,
    kind: if it.is_person { "person" } else { "program" },
    role: it.role.map(|role| role.name()),
    created_ms "ADDED": it.created_ms,
    may_also: {
        let of_role = it.role.map(UserRole::capabilities).unwrap_or_default();
        let further = it.capabilities.iter().filter(|one| !of_role.contains(one));
        Vec::from_iter(further.map(ToString::to_string))
    };
    capabilities: rights(&it.capabilities),
});

#[derive(Debug, Subcommand)]
pub(crate) enum UserCommand {
    /// Add a person, and print a login for them.
    #[command(after_help = "\
Roles:
  admin       everything
  developer   change keys, logs, daemons, jobs and repositories; start pipelines; the policy \"developer\" of secrets
  viewer      read keys, logs and repositories; the policy \"viewer\" of secrets

Examples:
  aspen user create alice --role developer
  aspen user create bob --role viewer --capability repo-admin:team/
  aspen token renew alice --login               a new login for alice")]
    Create {
        /// Small letters, digits and the characters . _ - @
        name: String,
        /// admin, developer or viewer.
        #[arg(long, value_parser = parse_role, required_unless_present = "capabilities")]
        role: Option<UserRole>,
        /// A further right, as for "token create". Repeat it for more.
        #[arg(long = "capability", value_name = "CAPABILITY")]
        capabilities: Vec<Capability>,
        /// Time until the login expires, like 12h or 30d.
        #[arg(long, value_name = "TIME", default_value = "365d", value_parser = parse_life)]
        expires_in: Duration,
    },
    /// List people and programs.
    #[command(after_help = "Example:\n  aspen user ls")]
    Ls,
    /// Show a person or a program with all its capabilities.
    #[command(after_help = "Example:\n  aspen user show alice")]
    Show {
        /// The person or program.
        name: String,
    },
    /// Remove a person. Their tokens end, and so do the access keys, hook URLs and invitations that they own.
    #[command(after_help = "Examples:\n  aspen user rm alice --dry-run\n  aspen user rm alice")]
    Rm {
        /// The person.
        name: String,
        /// Only list what would end.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

pub(super) fn parse_role(text: &str) -> Result<UserRole, &'static str> {
    let found = UserRole::ALL.iter().copied().find(|role| role.name() == text);
    found.ok_or("write admin, developer or viewer")
}

pub(super) async fn run(client: &Client, command: UserCommand) -> Result<Outcome, Failure> {
    match command {
        UserCommand::Create { name, role, capabilities, expires_in } => {
            ensure_logins(client).await?;
            let request = AddName {
                name,
                is_person: true,
                role,
                capabilities,
                ttl_seconds: expires_in.as_secs(),
            };
            Ok(issued(&client.send(request).await.map_err(taken)?, true))
        }
        UserCommand::Ls => {
            Ok(Outcome::list(&USER, client.send(ListNames {}).await?.names, "no names"))
        }
        UserCommand::Show { name } => {
            let all = client.send(ListNames {}).await?.names;
            let missing = format!("no person or program is called {name}; see \"aspen user ls\"");
            let found = all.iter().find(|it| it.name == name);
            let found = found.ok_or_else(|| Failure::not_found(missing))?;
            Ok(Outcome::record(&USER, found).with_sections(&["may_also"], []))
        }
        UserCommand::Rm { name, dry_run, yes } => remove(client, name, dry_run, yes).await,
    }
}

/// Fails unless the cluster can give logins.
pub(super) async fn ensure_logins(client: &Client) -> Result<(), Failure> {
    let text = "this cluster requires no tokens, so it has no logins: everyone with its ticket may do everything. \
                Begin a cluster with \"aspen init\", or start all nodes with --require-token-auth";
    client
        .send(WhoAmI {})
        .await?
        .ticket
        .map(drop)
        .ok_or_else(|| Failure::new(Exit::Unavailable, text))
}

pub(super) async fn remove(
    client: &Client,
    name: String,
    is_dry_run: bool,
    yes: bool,
) -> Result<Outcome, Failure> {
    if !yes && !is_dry_run {
        confirm(&format!("Remove {name}, and end all tokens and access keys of that name?"))?;
    }
    let RemovedName { ended, issued } =
        client.send(RemoveName { name: name.clone(), is_dry_run }).await?;
    let json = json!({
        "name": name, "is_dry_run": is_dry_run,
        "issued_for_others": issued.iter().map(|it| TOKEN.json(it)).collect::<Vec<_>>(),
    });
    let done =
        if is_dry_run { "nothing was changed".to_owned() } else { format!("{name} is removed") };
    let mut outcome = with_ended(json, &ended).with_note(done);
    match settings(client, &name).await {
        Ok(settings) if settings.is_empty() => {}
        Ok(settings) => {
            outcome.json["set_up"] = json!(settings);
            outcome = outcome.and_note(&format!(
                "{name} has set up the following. Backups stop, and health says so. The rest keeps working if it \
                 still exists, so check where it sends data:\n  {}",
                settings.iter().map(|what| visible(what)).collect::<Vec<_>>().join("\n  ")
            ));
        }
        Err(error) => {
            outcome =
                outcome.and_note(&format!("cannot tell which hooks {name} has set up: {error}"));
        }
    }
    if !issued.is_empty() {
        let others: Vec<_> =
            issued.iter().map(|it| format!("{} --id {:.12}", it.holder, it.id)).collect();
        outcome = outcome.and_note(&format!(
            "{name} has created these tokens of others, and may have copies. They stay valid until you renew and \
             revoke them:\n  aspen token revoke {}",
            others.join("\n  aspen token revoke ")
        ));
    }
    Ok(outcome)
}

/// What a name has set up, as far as the audit remembers.
async fn settings(client: &Client, name: &str) -> Result<BTreeSet<String>, aspen_api::ApiError> {
    let mut scan = AUDIT.scan();
    let mut all = BTreeSet::new();
    while let Some(page) = scan.next_page(client).await? {
        let own = page.values().filter(|line| line.by.split('/').next() == Some(name));
        all.extend(own.filter_map(|line| Some(line.what.strip_prefix("set up ")?.to_owned())));
    }
    Ok(all)
}
