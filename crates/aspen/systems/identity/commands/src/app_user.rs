//! The `aspen token user` command: what the SDKs do for the users of an application.

use std::time::Duration;

use aspen_api::NamedRight;
use aspen_auth::Capability;
use aspen_client::Client;
use aspen_command::values::parse_life;
use aspen_command::{Columns, Failure, Outcome, columns};
use aspen_identity::app_users::{ChangeGrants, GetGrants, SignUserToken};
use clap::{Args, Subcommand};
use serde_json::json;

const GRANT: Columns<NamedRight> = columns!(|it| { capability: it.to_string() });

#[derive(Debug, Subcommand)]
pub(crate) enum AppUserCommand {
    /// Print a short token for a user of your application, within your own rights.
    #[command(
        after_help = "Example:\n  aspen --token notes.token token user create alice --capability doc-write:notes/alice/"
    )]
    Create {
        /// The user's id in your application.
        user: String,
        /// What the token allows beside the user's grants. Repeat it for more.
        #[arg(long = "capability", alias = "grant", value_name = "CAPABILITY")]
        capabilities: Vec<Capability>,
        /// Time until it expires; at most an hour.
        #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_life)]
        expires_in: Duration,
    },
    /// List the grants of a user.
    #[command(after_help = "Example:\n  aspen --token notes.token token user show bob")]
    Show {
        /// The user's id in your application.
        user: String,
    },
    /// Give a user rights to documents or channels. Open connections follow.
    #[command(
        after_help = "Example:\n  aspen --token notes.token token user grant bob doc-read:notes/alice/plan"
    )]
    Grant(Grants),
    /// Take grants back.
    #[command(
        after_help = "Example:\n  aspen --token notes.token token user revoke bob doc-read:notes/alice/plan"
    )]
    Revoke(Grants),
}

#[derive(Debug, Args)]
pub(crate) struct Grants {
    /// The user's id in your application.
    user: String,
    /// Such as doc-write:NAME or subscribe:PREFIX/.
    #[arg(required = true, value_name = "CAPABILITY", value_parser = parse_right)]
    rights: Vec<NamedRight>,
}

fn parse_right(text: &str) -> Result<NamedRight, &'static str> {
    NamedRight::parse(text)
        .ok_or("write doc-read:NAME, doc-write:NAME, publish:PREFIX or subscribe:PREFIX")
}

pub(super) async fn run(client: &Client, command: AppUserCommand) -> Result<Outcome, Failure> {
    let is_revoked = matches!(command, AppUserCommand::Revoke(_));
    let user = match command {
        AppUserCommand::Create { user, capabilities, expires_in } => {
            let request = SignUserToken { user, capabilities, ttl_seconds: expires_in.as_secs() };
            let token = client.send(request).await?.token;
            return Ok(Outcome::new(json!({ "token": token.expose() }), token.expose()));
        }
        AppUserCommand::Show { user } => user,
        AppUserCommand::Grant(Grants { user, rights })
        | AppUserCommand::Revoke(Grants { user, rights }) => {
            client.send(ChangeGrants { user: user.clone(), rights, is_revoked }).await?;
            user
        }
    };
    Ok(Outcome::list(&GRANT, client.send(GetGrants { user }).await?.rights, "no grants"))
}
