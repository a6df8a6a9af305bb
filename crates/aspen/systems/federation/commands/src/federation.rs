//! The `aspen federation` command: shares with other clusters, and sources.

mod show;

use std::io::Read;
use std::time::Duration;

use aspen_api::Prefix;
use aspen_client::Client;
use aspen_command::{Failure, Outcome, Session};
use aspen_federation::limits::MAX_INVITATION_BYTES;
use aspen_federation::{
    Follow, GetFederation, Invitation, Item, ItemKind, ListConflicts, NameCluster, SetSource,
    Share, SourceState, Unfollow, Unshare,
};
use clap::{ArgGroup, Args, Subcommand};
use net_commands::input::confirm;
use net_commands::{Exit, Printer};
use net_console::Number;
use serde_json::json;

/// Time between two looks at a source.
const LOOK: Duration = Duration::from_millis(100);
/// Looks between two lines about its progress.
const LOOKS_PER_LINE: u64 = 20;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Let another cluster follow data, and print its invitation. Repeat it to add more, or for a new
    /// invitation.
    #[command(
        after_help = "Example:\n  aspen federation share --keys config/ --repo team/app --doc notes --with berlin"
    )]
    Share(ShareArguments),
    /// End a share. The other cluster keeps its copies.
    #[command(after_help = "Example:\n  aspen federation unshare berlin")]
    Unshare {
        /// The follower.
        name: String,
    },
    /// Follow the data in an invitation, and wait for the first copy. The copy continues after Ctrl-C.
    #[command(
        after_help = "Examples:\n  aspen federation follow aspen-share-... --dry-run\n  aspen federation follow aspen-share-... --as paris --under paris/"
    )]
    Follow(FollowArguments),
    /// Stop following a cluster. Its keys, repositories and documents stay, and become local.
    #[command(after_help = "Example:\n  aspen federation unfollow paris")]
    Unfollow {
        /// The source.
        name: String,
        /// Delete the keys that have its values.
        #[arg(long)]
        delete_keys: bool,
        /// Do not ask before deleting keys.
        #[arg(long, short)]
        yes: bool,
    },
    /// Change how a cluster is followed.
    #[command(group = ArgGroup::new("setting").required(true).multiple(true), after_help = "Example:\n  aspen federation set paris --priority 10 --forward true")]
    Set {
        /// The source.
        name: String,
        /// From 1. If two sources have a key, the lower number wins.
        #[arg(long, group = "setting")]
        priority: Option<u32>,
        /// Whether calls of plugins that this cluster lacks go to the source.
        #[arg(long, group = "setting")]
        forward: Option<bool>,
    },
    /// Exchange nothing with a source until `resume`.
    #[command(after_help = "Example:\n  aspen federation pause paris")]
    Pause {
        /// The source.
        name: String,
    },
    /// Continue to follow a source that is paused, or whose administrator here was removed.
    #[command(after_help = "Example:\n  aspen federation resume paris")]
    Resume {
        /// The source.
        name: String,
    },
    /// Show sources and followers: lag, last contact and conflicts.
    #[command(after_help = "Example:\n  aspen federation status")]
    Status,
    /// List the known clusters, with their keys, systems and plugins.
    #[command(after_help = "Example:\n  aspen federation ls")]
    Ls,
    /// List the keys, branches and documents that differ from their sources.
    #[command(after_help = "Example:\n  aspen federation conflicts paris")]
    Conflicts {
        /// Only this source.
        name: Option<String>,
    },
    /// Set the name that this cluster's invitations propose.
    #[command(after_help = "Example:\n  aspen federation name paris")]
    Name {
        /// The name.
        name: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct ShareArguments {
    /// Your name for the other cluster.
    #[arg(long, value_name = "NAME")]
    with: String,
    /// The keys with this prefix. This and the next three options can be repeated.
    #[arg(long, value_name = "PREFIX")]
    keys: Vec<String>,
    /// A repository's branches and tags.
    #[arg(long, value_name = "NAME")]
    repo: Vec<String>,
    /// A document.
    #[arg(long, value_name = "NAME")]
    doc: Vec<String>,
    /// A plugin that the other cluster may call.
    #[arg(long, value_name = "NAME")]
    plugin: Vec<String>,
    /// Relay between the other cluster and its own followers.
    #[arg(long)]
    relay: bool,
    /// If this cluster is behind NAT: a source that relays for it.
    #[arg(long, value_name = "SOURCE")]
    via: Option<String>,
    /// Stop using a relay for this share.
    #[arg(long, conflicts_with = "via")]
    direct: bool,
}

#[derive(Debug, Args)]
pub(crate) struct FollowArguments {
    /// The invitation, or - for standard input.
    invitation: String,
    /// Your name for the source, in place of its own.
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    /// Put this text before each of its keys.
    #[arg(long, value_name = "PREFIX")]
    under: Option<Prefix>,
    /// From 1; 100 at first. If two sources have a key, the lower number wins.
    #[arg(long)]
    priority: Option<u32>,
    /// Send calls of its shared plugins to the source, if this cluster lacks them.
    #[arg(long)]
    forward: bool,
    /// Only show what the invitation names.
    #[arg(long)]
    dry_run: bool,
    /// Do not wait for the first copy.
    #[arg(long)]
    detach: bool,
}

pub(super) async fn run(session: &Session, command: Command) -> Result<Outcome, Failure> {
    let client = session.client()?;
    let printer = &session.printer();
    let done = |name: &str, text: &str| {
        Outcome::new(json!({ "status": "success", "name": name }), format!("{text} {name}"))
    };
    let set = async |name: String, priority, forwards, is_paused, text| {
        client.send(SetSource { name: name.clone(), priority, forwards, is_paused }).await?;
        Ok(done(&name, text))
    };
    match command {
        Command::Share(arguments) => share(client, printer, arguments).await,
        Command::Follow(arguments) => follow(client, printer, arguments).await,
        Command::Unshare { name } => {
            client.send(Unshare { with: name.clone() }).await?;
            Ok(done(&name, "ended the share with"))
        }
        Command::Unfollow { name, delete_keys, yes } => {
            if delete_keys && !yes {
                confirm(&format!(
                    "Stop following {name}, and delete the keys that have its values?"
                ))?;
            }
            client.send(Unfollow { name: name.clone(), should_delete: delete_keys }).await?;
            wait(client, printer, &name).await?;
            Ok(done(&name, "stopped following"))
        }
        Command::Set { name, priority, forward } => {
            set(name, priority, forward, None, "changed").await
        }
        Command::Pause { name } => set(name, None, None, Some(true), "paused").await,
        Command::Resume { name } => set(name, None, None, Some(false), "resumed").await,
        Command::Status => show::status(printer, &client.send(GetFederation {}).await?),
        Command::Ls => Ok(show::clusters(&client.send(GetFederation {}).await?)),
        Command::Conflicts { name } => {
            Ok(show::conflicts(&client.send(ListConflicts { source: name }).await?))
        }
        Command::Name { name } => {
            client.send(NameCluster { name: name.clone() }).await?;
            Ok(done(&name, "this cluster is called"))
        }
    }
}

async fn share(
    client: &Client,
    printer: &Printer,
    arguments: ShareArguments,
) -> Result<Outcome, Failure> {
    let ShareArguments { with, keys, repo, doc, plugin, relay, via, direct } = arguments;
    let via = via.or(direct.then(String::new));
    let kinds = [
        (ItemKind::Keys, keys),
        (ItemKind::Repo, repo),
        (ItemKind::Document, doc),
        (ItemKind::Plugin, plugin),
        (ItemKind::Relay, Vec::from_iter(relay.then(String::new))),
    ];
    let items = kinds
        .into_iter()
        .flat_map(|(kind, names)| names.into_iter().map(move |name| Item { kind, name }));
    let invitation = client.send(Share { with: with.clone(), items: items.collect(), via }).await?;
    printer.progress(&format!("shared with {with}: {}", Item::list(&invitation.items)));
    printer.progress("Keep the invitation secret. In that cluster, within 7 days: aspen federation follow INVITATION");
    let text = invitation.to_text();
    let json = json!({ "status": "success", "name": with, "items": show::items(&invitation.items), "invitation": text.expose() });
    Ok(Outcome::new(json, text.expose()))
}

async fn follow(
    client: &Client,
    printer: &Printer,
    arguments: FollowArguments,
) -> Result<Outcome, Failure> {
    let FollowArguments { mut invitation, name, under, priority, forward, dry_run, detach } =
        arguments;
    if invitation == "-" {
        let read = std::io::read_to_string(std::io::stdin().take(2 * MAX_INVITATION_BYTES as u64));
        invitation =
            read.map_err(|error| Failure::usage(format!("cannot read the invitation: {error}")))?;
    }
    let invitation: Invitation = invitation.parse()?;
    if dry_run {
        let name = name.unwrap_or(invitation.name);
        let key = invitation.key;
        let mut items = invitation.items;
        let under = under.unwrap_or_default().to_string();
        items
            .iter_mut()
            .filter(|it| it.kind == ItemKind::Keys)
            .for_each(|it| it.name.insert_str(0, &under));
        let json = json!({ "name": name, "key": key.to_string(), "items": show::items(&items) });
        return Ok(Outcome::new(
            json,
            format!("{name} offers: {}\nits key is {key}", Item::list(&items)),
        ));
    }
    let mut source = client
        .send(Follow { invitation, name, under, priority, forwards: forward.then_some(true) })
        .await?;
    if !detach {
        source = wait(client, printer, &source.name)
            .await?
            .ok_or_else(|| Failure::other("the source was removed meanwhile"))?;
    }
    if source.state == SourceState::Paused {
        printer.progress(
            "nothing is copied while the source is paused, or this cluster is not released",
        );
    }
    show::notes(&source).iter().for_each(|note| printer.progress(note));
    Ok(Outcome::new(
        show::SOURCE.json(&source),
        format!("following {}: {}", source.name, Item::list(&source.items)),
    ))
}

/// Waits until a source is current, paused or removed. Fails if it keeps failing for the client's deadline.
async fn wait(
    client: &Client,
    printer: &Printer,
    name: &str,
) -> Result<Option<aspen_federation::SourceStatus>, Failure> {
    let mut looks = 0;
    let mut worked = tokio::time::Instant::now();
    loop {
        let sources = client.send(GetFederation {}).await?.sources;
        let source = match sources.into_iter().find(|it| it.name == name) {
            Some(it) if !matches!(it.state, SourceState::Current | SourceState::Paused) => it,
            done => return Ok(done),
        };
        match &source.error {
            None => worked = tokio::time::Instant::now(),
            Some(_) if worked.elapsed() < client.deadline() => {}
            Some(error) => {
                return Err(Failure::new(
                    Exit::Timeout,
                    format!("{name}: {error}. The cluster keeps trying"),
                ));
            }
        }
        looks += 1;
        if looks % LOOKS_PER_LINE == 0 {
            printer.progress(&format!(
                "{name}: {}, {} keys",
                source.state.name(),
                Number(source.keys)
            ));
        }
        tokio::time::sleep(LOOK).await;
    }
}
