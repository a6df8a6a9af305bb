//! The `aspen role` command.

use aspen_auth::Capability;
use aspen_auth::rights::RoleDefinition;
use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, columns, taken};
use aspen_identity::{ChangeRole, ListRoles, RemoveRole, RightsChange};
use clap::{Args, Subcommand};
use net_commands::input::confirm;
use serde_json::json;

use super::token::listed::rights;
use super::token::open_prefix;

const ROLE: Columns<RoleDefinition> = columns!(|it| {
    name: it.name,
    is_built_in: RoleDefinition::built_in(&it.name).is_some(),
    capabilities: rights(&it.capabilities),
});

#[derive(Debug, Args)]
pub(crate) struct ChangeArguments {
    /// Add a capability, such as read:shop/. "token create --help" lists them. Repeat it for more.
    #[arg(long, alias = "capability", value_name = "CAPABILITY")]
    grant: Vec<Capability>,
    /// Take a capability away. Repeat it for more.
    #[arg(long, value_name = "CAPABILITY")]
    revoke: Vec<Capability>,
}

impl From<ChangeArguments> for RightsChange {
    fn from(ChangeArguments { grant, revoke }: ChangeArguments) -> Self {
        Self { grant, revoke }
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum RoleCommand {
    /// Create a role.
    #[command(after_help = "\
Examples:
  aspen role create shop --grant read:shop/ --grant secret-read:shop/
  aspen role create support --from viewer --grant job:mail.
  aspen user set alice --role developer,shop")]
    Create {
        /// Small letters, digits, - and _.
        name: String,
        /// A capability, such as read:shop/. "token create --help" lists them. Repeat it for more.
        #[arg(
            long,
            alias = "capability",
            value_name = "CAPABILITY",
            required_unless_present = "from"
        )]
        grant: Vec<Capability>,
        /// Begin with a copy of the capabilities of this role.
        #[arg(long, value_name = "ROLE")]
        from: Option<String>,
    },
    /// List the roles.
    #[command(after_help = "Example:\n  aspen role ls")]
    Ls,
    /// Show what a role allows.
    #[command(after_help = "Example:\n  aspen role show developer")]
    Show {
        /// The role.
        name: String,
    },
    /// Change a role. All logins and tokens with it follow at once.
    #[command(
        after_help = "Example:\n  aspen role set shop --grant full:shop/ --revoke read:shop/"
    )]
    Set {
        /// The role.
        name: String,
        #[command(flatten)]
        change: ChangeArguments,
    },
    /// Remove a role that no person or program has.
    #[command(after_help = "Example:\n  aspen role rm shop")]
    Rm {
        /// The role.
        name: String,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

pub(super) fn ensure_any(change: &RightsChange) -> Result<(), Failure> {
    if *change == RightsChange::default() {
        return Err(Failure::usage("nothing would change; add --grant or --revoke"));
    }
    Ok(())
}

async fn find(client: &Client, name: &str) -> Result<RoleDefinition, Failure> {
    let found = client.send(ListRoles {}).await?.roles.into_iter().find(|it| it.name == name);
    found.ok_or_else(|| {
        Failure::not_found(format!("there is no role {name}; see \"aspen role ls\""))
    })
}

async fn change(client: &Client, request: ChangeRole) -> Result<Outcome, Failure> {
    ensure_any(&request.change)?;
    let note = open_prefix(&request.change.grant);
    Ok(Outcome { note, ..Outcome::record(&ROLE, &client.send(request).await.map_err(taken)?) })
}

pub(super) async fn run(client: &Client, command: RoleCommand) -> Result<Outcome, Failure> {
    match command {
        RoleCommand::Create { name, mut grant, from } => {
            if let Some(from) = from {
                grant = [find(client, &from).await?.capabilities, grant].concat();
            }
            let new = RightsChange { grant, revoke: Vec::new() };
            change(client, ChangeRole { name, is_new: true, change: new }).await
        }
        RoleCommand::Set { name, change: new } => {
            change(client, ChangeRole { name, is_new: false, change: new.into() }).await
        }
        RoleCommand::Ls => {
            Ok(Outcome::list(&ROLE, client.send(ListRoles {}).await?.roles, "no roles"))
        }
        RoleCommand::Show { name } => Ok(Outcome::record(&ROLE, &find(client, &name).await?)),
        RoleCommand::Rm { name, yes } => {
            if !yes {
                confirm(&format!("Remove the role {name}?"))?;
            }
            client.send(RemoveRole { name: name.clone() }).await?;
            Ok(Outcome::new(json!({ "name": name, "was_deleted": true }), "removed"))
        }
    }
}
