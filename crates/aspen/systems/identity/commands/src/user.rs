//! The `aspen user` command: the people of a cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_auth::Capability;
use aspen_auth::rights::role_names;
use aspen_client::Client;
use aspen_command::show::shown_time;
use aspen_command::values::parse_life;
use aspen_command::{Columns, Exit, Failure, Outcome, columns, taken};
use aspen_identity::people::InvitePerson;
use aspen_identity::{
    AddName, ChangeName, Dependents, ListNames, Principal, RemoveName, RemovedName, RightsChange,
    WhoAmI,
};
use aspen_table::AUDIT;
use clap::Subcommand;
use net_commands::input::confirm;
use net_types::visible;
use serde_json::json;

use super::role::{ChangeArguments, ensure_any};
use super::token::listed::{TOKEN, issued, rights};
use super::token::open_prefix;
use super::token::revoke_key::with_ended;

const USER: Columns<Principal> = columns!(|it| {
    name: it.name,
    kind: if it.is_person { "person" } else { "program" },
    role: role_names(&it.capabilities),
    created_ms "ADDED": it.created_ms,
    may_also: {
        let further = it.capabilities.iter().filter(|one| one.role_name().is_none());
        Vec::from_iter(further.map(ToString::to_string))
    };
    capabilities: rights(&it.capabilities),
});

#[derive(Debug, Subcommand)]
pub(crate) enum UserCommand {
    /// Add a person, and print an invitation that works once.
    #[command(after_help = "\
Built-in roles:
  admin       everything
  developer   change keys, secrets, logs, daemons, jobs and repositories; start pipelines
  viewer      read them, but only the names of secrets

Examples:
  aspen user create alice --role developer
  aspen user create bob --role viewer --capability repo-admin:team/")]
    Create {
        /// Small letters, digits and the characters . _ - @
        name: String,
        /// Their roles, separated by commas.
        #[arg(long, value_parser = parse_role, value_delimiter = ',', required_unless_present = "capabilities")]
        role: Vec<Capability>,
        /// A further right, as for "token create". Repeat it for more.
        #[arg(long = "capability", alias = "grant", value_name = "CAPABILITY")]
        capabilities: Vec<Capability>,
        /// Time until the login expires, like 12h or 30d.
        #[arg(long, value_name = "TIME", default_value = "365d", value_parser = parse_life)]
        expires_in: Duration,
        /// Print the login itself, for a script.
        #[arg(long)]
        login: bool,
    },
    /// Print a new invitation for a person, such as for a second machine.
    #[command(after_help = "Example:\n  aspen user invite alice")]
    Invite {
        /// The person.
        name: String,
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
    /// Change the roles and rights of a person or a program. Their logins stay, and follow at once.
    #[command(after_help = "\
Examples:
  aspen user set alice --role developer,shop
  aspen user set alice --grant dns-write:shop.example.com --revoke role:shop")]
    Set {
        /// The person or program.
        name: String,
        /// All their roles, separated by commas.
        #[arg(long, value_parser = parse_role, value_delimiter = ',')]
        role: Vec<Capability>,
        #[command(flatten)]
        change: ChangeArguments,
    },
    /// Remove a person. If programs may depend on their credentials, hand these over or revoke them.
    #[command(
        after_help = "Examples:\n  aspen user rm alice --dry-run\n  aspen user rm alice --hand-over platform"
    )]
    Rm {
        /// The person.
        name: String,
        /// Give their access keys, hook URLs, backup schedules and credentials for secrets to this name.
        #[arg(long, value_name = "NAME", conflicts_with = "revoke_all")]
        hand_over: Option<String>,
        /// End all of these.
        #[arg(long)]
        revoke_all: bool,
        /// Only list what would end.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

pub(super) fn parse_role(text: &str) -> Result<Capability, &'static str> {
    Capability::role(text)
        .ok_or("write admin, developer, viewer, or another role of \"aspen role ls\"")
}

async fn find(client: &Client, name: &str) -> Result<Principal, Failure> {
    let found = client.send(ListNames {}).await?.names.into_iter().find(|it| it.name == name);
    found.ok_or_else(|| {
        Failure::not_found(format!("no person or program is called {name}; see \"aspen user ls\""))
    })
}

fn show(user: &Principal) -> Outcome {
    Outcome::record(&USER, user).with_sections(&["may_also"], [])
}

async fn set(
    client: &Client,
    name: String,
    roles: Vec<Capability>,
    mut change: RightsChange,
) -> Result<Outcome, Failure> {
    if !roles.is_empty() {
        let old = find(client, &name).await?.capabilities.into_iter();
        change.revoke.extend(old.filter(|it| it.role_name().is_some() && !roles.contains(it)));
        change.grant.extend(roles);
    }
    ensure_any(&change)?;
    let mut notes = Vec::from_iter(open_prefix(&change.grant));
    if !change.revoke.is_empty() {
        notes.push(format!(
            "the logins of {name} follow at once. Their access keys, backup schedules, shares, and tokens for \
             secrets or repositories keep working. List them with: aspen user rm {name} --dry-run"
        ));
    }
    let outcome = show(&client.send(ChangeName { name, change }).await?);
    Ok(notes.iter().fold(outcome, |outcome, note| outcome.and_note(note)))
}

async fn invite(
    client: &Client,
    name: String,
    capabilities: Vec<Capability>,
    life: Duration,
) -> Result<Outcome, Failure> {
    ensure_logins(client).await?;
    let warning = open_prefix(&capabilities);
    let request = InvitePerson { name: name.clone(), capabilities, ttl_seconds: life.as_secs() };
    let created = client.send(request).await.map_err(taken)?;
    let text = created.text.expose();
    let end = shown_time(created.expires_ms);
    let outcome = Outcome::new(
        json!({ "name": name, "invitation": text, "expires_ms": created.expires_ms }),
        text,
    )
    .with_note(format!(
        "this invitation works once, until {end}. {name} runs: aspen login INVITATION"
    ));
    Ok(warning.iter().fold(outcome, |outcome, note| outcome.and_note(note)))
}

pub(super) async fn run(client: &Client, command: UserCommand) -> Result<Outcome, Failure> {
    match command {
        UserCommand::Invite { name, expires_in } => {
            invite(client, name, Vec::new(), expires_in).await
        }
        UserCommand::Create { name, role, capabilities, expires_in, login: false } => {
            invite(client, name, [role, capabilities].concat(), expires_in).await
        }
        UserCommand::Create { name, role, capabilities, expires_in, login: true } => {
            ensure_logins(client).await?;
            let request = AddName {
                name,
                is_person: true,
                capabilities: [role, capabilities].concat(),
                ttl_seconds: expires_in.as_secs(),
            };
            Ok(issued(&client.send(request).await.map_err(taken)?, true))
        }
        UserCommand::Ls => {
            Ok(Outcome::list(&USER, client.send(ListNames {}).await?.names, "no names"))
        }
        UserCommand::Show { name } => Ok(show(&find(client, &name).await?)),
        UserCommand::Set { name, role, change } => set(client, name, role, change.into()).await,
        UserCommand::Rm { name, hand_over, revoke_all, dry_run, yes } => {
            let dependents = match hand_over {
                Some(heir) => Dependents::HandOver { heir },
                None if revoke_all => Dependents::Revoke {},
                None => Dependents::Refuse {},
            };
            remove(client, RemoveName { name, is_dry_run: dry_run, dependents }, yes).await
        }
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
    request: RemoveName,
    yes: bool,
) -> Result<Outcome, Failure> {
    let RemoveName { name, is_dry_run, dependents: choice } = request.clone();
    if !yes && !is_dry_run {
        let more = if choice == (Dependents::Revoke {}) { " and access keys" } else { "" };
        confirm(&format!("Remove {name}, and end all tokens{more} of that name?"))?;
    }
    let RemovedName { ended, dependents, issued } = client.send(request).await?;
    let json = json!({
        "name": name, "is_dry_run": is_dry_run,
        "issued_for_others": issued.iter().map(|it| TOKEN.json(it)).collect::<Vec<_>>(),
    });
    let done =
        if is_dry_run { "nothing was changed".to_owned() } else { format!("{name} is removed") };
    let mut outcome = with_ended(json, &ended).with_note(done);
    if let Dependents::HandOver { heir } = choice
        && !dependents.is_empty()
    {
        let mut kept = with_ended(json!({}), &dependents);
        outcome.json["handed_over"] = kept.json["ended"].take();
        outcome = outcome.and_note(&format!(
            "{heir} takes over the following. {name} may have copies, so replace them in time:\n{}",
            kept.section()
        ));
    }
    match settings(client, &name).await {
        Ok(settings) if settings.is_empty() => {}
        Ok(settings) => {
            outcome.json["set_up"] = json!(settings);
            outcome = outcome.and_note(&format!(
                "{name} has set up the following. Unless it has ended, it keeps working, so check where it \
                 sends data:\n  {}",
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
