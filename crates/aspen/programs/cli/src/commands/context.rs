//! `context`: the saved logins. It needs no cluster.

use std::time::Duration;

use aspen_api::ClusterTicket;
use aspen_client::{Client, Context, Target};
use aspen_identity::WhoAmI;
use clap::Subcommand;
use net_console::Table;
use serde_json::json;

use super::held::shown_time;
use super::job::show::table;
use super::repo::login::{forget_authority, logout};
use crate::outcome::{Exit, Failure, Outcome};

/// Age after which a command asks for the members again.
const REFRESH_AFTER: Duration = Duration::from_secs(60);
/// Time for that question.
const REFRESH_TIME: Duration = Duration::from_secs(1);

#[derive(Debug, Subcommand)]
pub(crate) enum ContextCommand {
    /// List your logins. A star marks the current one.
    #[command(after_help = "Example:\n  aspen-cli context ls")]
    Ls,
    /// Use a login for later commands. A cluster that runs on this machine comes first.
    #[command(after_help = "\
Examples:
  aspen-cli context use staging
  aspen-cli --context production cluster health     for one command")]
    Use {
        /// The context.
        name: String,
    },
    /// Log out: remove a login, and its settings of git.
    #[command(after_help = "Example:\n  aspen-cli context rm staging")]
    Rm {
        /// The context.
        name: String,
    },
}

pub(super) fn failed(context: &Context, error: &std::io::Error) -> Failure {
    Failure::other(format!("cannot write {}: {error}", context.file().display()))
}

fn existing(name: &str) -> Result<Context, Failure> {
    Context::named(name).filter(|context| context.file().exists()).ok_or_else(|| {
        Failure::new(
            Exit::NotFound,
            format!("no context is called {name:?}; list them with \"aspen-cli context ls\""),
        )
    })
}

/// Says that commands will not use a context, if this machine runs another cluster.
pub(super) fn shadowed(context: &Context) -> Option<String> {
    let used = Target::find(None, None).ok()??;
    (used.context.as_ref() != Some(context)).then(|| {
        let name = context.name();
        format!("another cluster runs on this machine, and commands use that one. Pass --context {name} for yours")
    })
}

pub(crate) fn run(command: ContextCommand) -> Result<Outcome, Failure> {
    match command {
        ContextCommand::Ls => Ok(list()),
        ContextCommand::Use { name } => {
            let context = existing(&name)?;
            context.select().map_err(|error| failed(&context, &error))?;
            let outcome = Outcome::new(json!({ "context": name }), format!("using {name}"));
            Ok(Outcome { note: shadowed(&context), ..outcome })
        }
        ContextCommand::Rm { name } => {
            let context = existing(&name)?;
            let login = context.read().ok().flatten();
            std::fs::remove_file(context.file()).map_err(|error| failed(&context, &error))?;
            // Without git there are no settings of git.
            if let Some(Target { ticket, .. }) =
                login.filter(|_| super::forge::git(&["version"]).is_ok())
            {
                logout(&ticket)?;
                forget_authority(&ticket)?;
            }
            let outcome = Outcome::new(json!({ "context": name, "was_deleted": true }), "removed");
            Ok(outcome.with_note("copies of the login stay valid until it expires or is revoked"))
        }
    }
}

fn list() -> Outcome {
    let mut rows = Table::new(&["", "CONTEXT", "NAME", "EXPIRES", "MEMBERS"]);
    let mut documents = Vec::new();
    for context in Context::all() {
        let login = context.read().ok().flatten();
        let is_current = Context::current().as_ref() == Some(&context);
        let claims = login.as_ref().and_then(|it| it.token.as_ref()).map(|token| token.claims());
        let name = claims.and_then(|it| it.holder());
        let expires_ms = claims.map(|it| it.expires_at.saturating_mul(1_000));
        let members =
            login.iter().flat_map(|it| it.ticket.peers()).filter_map(|peer| peer.addrs.first());
        let members: Vec<_> = members.map(ToString::to_string).collect();
        rows.row([
            if is_current { "*" } else { "" }.to_owned(),
            context.name().to_owned(),
            name.unwrap_or_default().to_owned(),
            expires_ms.map_or("(unreadable)".to_owned(), shown_time),
            members.join(" "),
        ]);
        documents.push(json!({
            "context": context.name(), "is_current": is_current, "name": name, "expires_ms": expires_ms, "members": members,
        }));
    }
    let json = json!({ "count": documents.len(), "contexts": documents });
    table(json, &rows, "no contexts. Add one with: aspen-cli login")
}

/// Saves the present members, so that the login outlasts the machines that it has named. A failure only delays
/// that.
pub(crate) async fn refresh(
    client: &Client,
    (context, target): (&Context, &Target),
    is_urgent: bool,
) {
    let age = context.file().metadata().and_then(|it| it.modified()).map(|at| at.elapsed());
    if !is_urgent && matches!(age, Ok(Ok(age)) if age < REFRESH_AFTER) {
        return;
    }
    let Ok(identity) = client.send_within(WhoAmI {}, REFRESH_TIME).await else { return };
    let ticket = identity.ticket.and_then(|text| text.expose().parse::<ClusterTicket>().ok());
    // The user may have logged in or out while the command ran.
    let is_same = context.read().ok().flatten().is_some_and(|now| now.token == target.token);
    if let (Some(ticket), Some(token), true) = (ticket, &target.token, is_same) {
        let _ = context.write(&ticket, token);
    }
}

/// Names the context in a refusal, since the user did not type the token.
pub(crate) fn explain(context: &Context, failure: Failure) -> Failure {
    if failure.code != "UNAUTHORIZED" {
        return failure;
    }
    let why = failure.message.trim_end_matches("; pass a token with --token or ASPEN_TOKEN");
    let name = context.name();
    let message = format!(
        "{why}. It is the token of your context {name}. Ask an administrator for a new login"
    );
    Failure { message, ..failure }
}
