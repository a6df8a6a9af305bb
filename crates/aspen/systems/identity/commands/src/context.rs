//! The `aspen context` command: the clusters and meshes of this user. It connects to none of them.

use std::time::Duration;

use aspen_api::ClusterTicket;
use aspen_client::{Choice, Context, Target};
use aspen_command::{Cluster, Columns, Exit, Failure, Outcome, Session, columns};
use aspen_forge_commands::forge::git;
use aspen_forge_commands::repo::login as git_login;
use aspen_forge_commands::repo::login::{forget_authority, logout};
use aspen_identity::WhoAmI;
use clap::Subcommand;
use net_commands::attach::parse_peer;
use net_commands::input::confirm;
use net_commands::paths::MeshOptions;
use serde_json::json;

/// Age after which a command asks for the members again.
const REFRESH_AFTER: Duration = Duration::from_secs(60);
/// Time for that question.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Subcommand)]
pub(crate) enum ContextCommand {
    /// List your contexts. A star marks the current one.
    #[command(after_help = "Example:\n  aspen context ls")]
    Ls,
    /// Show a context.
    #[command(alias = "current", after_help = "Example:\n  aspen context show")]
    Show {
        /// The context [default: the one that commands use]
        name: Option<String>,
    },
    /// Choose the context of later commands.
    #[command(after_help = "\
`dev` is the cluster of `aspen dev`, `local` the installed node of this machine, and `mesh` its mesh.

Examples:
  aspen context use staging
  aspen --context production cluster health     for one command")]
    Use {
        /// The context.
        name: String,
    },
    /// Name a mesh, or a cluster without tokens. For a cluster with tokens, use `aspen login`.
    #[command(after_help = "\
Examples:
  aspen context create edge --node ID@HOST:4646 --secret-file edge.secret
  aspen context create test --ticket ./node-1/cluster-ticket.txt")]
    Create {
        /// The new context.
        name: String,
    },
    /// Give a context another name.
    #[command(after_help = "Example:\n  aspen context rename default production")]
    Rename {
        /// The context.
        name: String,
        /// Its new name.
        new_name: String,
    },
    /// Remove a context, and its settings of git.
    #[command(after_help = "Example:\n  aspen context rm staging")]
    Rm {
        /// The context.
        name: String,
        /// Do not ask, although the context has a login.
        #[arg(long, short)]
        yes: bool,
    },
}

/// A context with the contents of its file.
struct Row {
    context: Context,
    target: Option<Target>,
    mesh: Option<MeshOptions>,
}

const CONTEXT: Columns<Row> = columns!(|it| {
    marker "CURRENT": if it.is_current() { "*" } else { "" },
    context: it.context.name(),
    kind: if it.mesh.is_some() { "mesh" } else { "cluster" },
    name: it.claims().and_then(|claims| claims.holder()),
    expires_ms: it.claims().map(|claims| claims.expires_at.saturating_mul(1_000)),
    members: it.members();
    is_current: it.is_current(),
    file: it.context.file().to_string_lossy(),
});

impl Row {
    fn read(context: Context) -> Self {
        let mesh =
            context.mesh_options().map(|text| serde_json::from_str(&text).unwrap_or_default());
        Self { target: context.read().ok().flatten(), mesh, context }
    }

    fn is_current(&self) -> bool {
        Context::current().as_ref() == Some(&self.context)
    }

    fn claims(&self) -> Option<&aspen_auth::Claims> {
        Some(self.target.as_ref()?.token.as_ref()?.claims())
    }

    fn members(&self) -> Vec<String> {
        match (&self.mesh, &self.target) {
            (Some(mesh), _) => mesh.node.iter().cloned().collect(),
            (None, Some(target)) => {
                let first = target.ticket.peers().iter().filter_map(|peer| peer.addrs.first());
                first.map(ToString::to_string).collect()
            }
            (None, None) if self.context.is_saved() => vec!["(unreadable)".to_owned()],
            (None, None) => vec!["(not running, or not readable)".to_owned()],
        }
    }
}

fn show(context: Context) -> Outcome {
    Outcome::record(&CONTEXT, &Row::read(context)).with_sections(&["marker"], [])
}

pub(super) fn failed(context: &Context, error: &std::io::Error) -> Failure {
    Failure::other(format!("cannot write {}: {error}", context.file().display()))
}

/// Adds a warning if a variable of the environment beats the current context.
pub(super) fn with_override(outcome: Outcome) -> Outcome {
    let is_set = |name: &&str| std::env::var(name).is_ok_and(|value| !value.trim().is_empty());
    match ["ASPEN_TICKET", "ASPEN_LOGIN", "ASPEN_CONTEXT"].into_iter().find(is_set) {
        Some(name) => outcome.and_note(&format!(
            "warning: {name} is set, so commands use it and not the current context"
        )),
        None => outcome,
    }
}

pub(crate) fn run(session: &Session, command: ContextCommand) -> Result<Outcome, Failure> {
    match command {
        ContextCommand::Ls => {
            let rows = Context::all().into_iter().map(Row::read);
            Ok(with_override(Outcome::list(
                &CONTEXT,
                rows,
                "no contexts. Add one with `aspen login` or `aspen dev`",
            )))
        }
        ContextCommand::Show { name: Some(name) } => Ok(show(Context::existing(&name)?)),
        ContextCommand::Show { name: None } => {
            match session.given()?.map_or_else(|| Choice::find(None, None), Ok)? {
                Choice::Context(context) => Ok(show(context)),
                Choice::Ticket { source, .. } => {
                    Err(Failure::not_found(format!("commands use {source}, and no context")))
                }
            }
        }
        ContextCommand::Use { name } => {
            let context = Context::existing(&name)?;
            context.select().map_err(|error| failed(&context, &error))?;
            Ok(with_override(Outcome::new(json!({ "context": name }), format!("using {name}"))))
        }
        ContextCommand::Create { name } => create(session, &name),
        ContextCommand::Rename { name, new_name } => rename(&saved(&name)?, &unused(&new_name)?),
        ContextCommand::Rm { name, yes } => remove(&saved(&name)?, yes),
    }
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  aspen logout\n  aspen --context staging logout")]
pub(crate) struct LogoutArguments {
    /// Also end all copies of the login. A session of single sign-on always ends.
    #[arg(long)]
    revoke: bool,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
}

/// Removes a context. A session of single sign-on ends too, since the person can begin another one.
async fn leave(
    session: &Session,
    context: &Context,
    arguments: &LogoutArguments,
) -> Result<Outcome, Failure> {
    let token = context.read().ok().flatten().and_then(|target| target.token);
    let is_session = token.as_ref().is_some_and(|token| token.claims().session().is_some());
    if !is_session && !arguments.revoke {
        return remove(context, arguments.yes);
    }
    if !is_session && !arguments.yes {
        confirm("End all copies of this login? To log in again, you need a new invitation.")?;
    }
    let own = aspen_command::Credentials { token, ..Default::default() };
    let note = match session.cluster_with(own)?.client.send(aspen_identity::people::LogOut {}).await
    {
        Err(error) if error.code != aspen_api::ErrorCode::Unauthorized => {
            if arguments.revoke {
                return Err(error.into());
            }
            format!(
                "the cluster has not ended the session, so a copy of it still works: {}",
                error.message
            )
        }
        _ => "the login has ended".to_owned(),
    };
    Ok(remove(context, true)?.with_note(note))
}

pub(crate) async fn log_out(
    session: &Session,
    arguments: &LogoutArguments,
) -> Result<Outcome, Failure> {
    match session.given()?.map_or_else(|| Choice::find(None, None), Ok)? {
        Choice::Context(context) => leave(session, &saved(context.name())?, arguments).await,
        Choice::Ticket { source, .. } => {
            Err(Failure::not_found(format!("commands use {source}, and no saved login")))
        }
    }
}

/// A context that does not exist yet.
fn unused(name: &str) -> Result<Context, Failure> {
    let context = Context::named(name).filter(Context::is_saved).ok_or_else(|| {
        Failure::usage(format!(
            "invalid name {name:?}: use letters, digits, - and _, but not dev or local"
        ))
    })?;
    if context.file().exists() {
        return Err(Failure::new(
            Exit::Exists,
            format!("the context {name} exists. Remove it first"),
        ));
    }
    Ok(context)
}

/// A context with a file of the user.
fn saved(name: &str) -> Result<Context, Failure> {
    let context = Some(Context::existing(name)?).filter(|it| it.is_saved() && it.file().exists());
    context.ok_or_else(|| {
        Failure::usage(format!("the context {name} is built in, and cannot be changed"))
    })
}

fn rename(old: &Context, new: &Context) -> Result<Outcome, Failure> {
    std::fs::rename(old.file(), new.file()).map_err(|error| failed(new, &error))?;
    if Context::current().as_ref() == Some(old) {
        new.select().map_err(|error| failed(new, &error))?;
    }
    Ok(Outcome::new(json!({ "context": new.name() }), "renamed"))
}

fn create(session: &Session, name: &str) -> Result<Outcome, Failure> {
    let context = unused(name)?;
    let options = &session.mesh_options;
    let text = match (&session.cluster_options.ticket, *options != MeshOptions::default()) {
        (Some(given), false) => {
            let target = Choice::Ticket { given: given.clone(), source: "--ticket" }.target()?;
            if target.token.is_some() {
                return Err(Failure::usage(format!(
                    "this is a login. Save it with: aspen login LOGIN --as {name}"
                )));
            }
            target.ticket.to_text().expose().to_owned()
        }
        (None, true) => {
            options
                .node
                .as_deref()
                .filter(|node| node.contains('@'))
                .map(parse_peer)
                .transpose()?;
            mesh_text(options)
        }
        _ => {
            return Err(Failure::usage(
                "give either --ticket for a cluster, or --node or another option of a mesh",
            ));
        }
    };
    context.save(&text).map_err(|error| failed(&context, &error))?;
    let note = format!("choose it with: aspen context use {name}");
    Ok(Outcome::new(json!({ "context": name }), "created").with_note(note))
}

/// The options of a mesh as its context saves them. Paths are absolute, so that it works in any folder.
pub fn mesh_text(options: &MeshOptions) -> String {
    let absolute = |path: &Option<_>| path.as_ref().and_then(|path| std::path::absolute(path).ok());
    let config_dir = absolute(&options.config_dir);
    let secret_file = absolute(&options.secret_file);
    serde_json::to_string(&MeshOptions { config_dir, secret_file, ..options.clone() })
        .unwrap_or_default()
}

fn remove(context: &Context, yes: bool) -> Result<Outcome, Failure> {
    let name = context.name();
    let target = context.read().ok().flatten();
    if !yes && target.as_ref().is_some_and(|it| it.token.is_some()) {
        confirm(&format!(
            "Remove the context {name}? To log in again, you need a copy of its login, or a new invitation."
        ))?;
    }
    std::fs::remove_file(context.file()).map_err(|error| failed(context, &error))?;
    let outcome = Outcome::new(json!({ "context": name, "was_deleted": true }), "removed");
    let Some(Target { ticket, token: Some(_), .. }) = target else { return Ok(outcome) };
    // Without git there are no settings of git.
    if git(&["version"]).is_ok() {
        logout(&ticket)?;
        forget_authority(&ticket)?;
    }
    Ok(outcome.with_note("copies of the login stay valid until it expires or is revoked"))
}

/// Saves the present members, so that a login outlasts the machines that it has named. A failure only delays
/// that. Unless it `is_urgent`, this happens once a minute.
pub async fn refresh(cluster: &Cluster, is_urgent: bool) {
    let Cluster { client, target, login: Some(context), .. } = cluster else { return };
    let age = context.file().metadata().and_then(|it| it.modified()).map(|at| at.elapsed());
    let epoch = |ticket: &ClusterTicket| ticket.identity.as_ref().map(|it| it.epoch);
    let is_quiet = target.ticket.identity.as_ref().is_some_and(|it| it.is_quiet);
    let is_urgent = is_urgent || is_quiet || client.epoch() != epoch(&target.ticket);
    if !is_urgent && matches!(age, Ok(Ok(age)) if age < REFRESH_AFTER) {
        return;
    }
    let Ok(identity) = client.send_within(WhoAmI {}, REFRESH_TIMEOUT).await else { return };
    let ticket = identity.ticket.and_then(|text| text.expose().parse::<ClusterTicket>().ok());
    // The member may lag.
    let ticket = ticket.filter(|ticket| epoch(ticket) >= client.epoch());
    // The user may have logged in or out while the command ran.
    let is_same = context.read().ok().flatten().is_some_and(|now| now.token == target.token);
    if let (Some(ticket), Some(token), true) = (ticket, &target.token, is_same) {
        // A release changes the id, under which git has its files, and brings the names.
        if ticket.cluster_id != target.ticket.cluster_id && git_login::has_authority(&target.ticket)
        {
            let _ = git_login::set_up_git(client, &ticket, token.clone(), Vec::new()).await;
        }
        // New keys come with a new TLS authority. After a failure, the next command tries again.
        let renew = git_login::renew_authority(client, &ticket);
        if epoch(&ticket) == epoch(&target.ticket) || renew.await.is_ok() {
            let _ = context.write(&ticket, token);
        }
    }
}
