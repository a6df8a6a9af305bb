//! The `aspen federation` command: shares with other clusters, and sources.

mod follow;
mod show;

use aspen_client::Client;
use aspen_command::{Failure, Outcome, Session};
use aspen_federation::{
    GetFederation, Item, ItemKind, ListConflicts, NameCluster, PromoteMirrors, SetSource, Share,
    Unfollow, Unshare,
};
use clap::{ArgGroup, Args, Subcommand};
use net_commands::Printer;
use net_commands::input::confirm;
use serde_json::json;

use self::follow::{FollowArguments, follow, wait};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Let another cluster follow data, and print its invitation. Repeat it to add more, or for a new
    /// invitation.
    #[command(
        after_help = "Examples:\n  aspen federation share berlin --keys config/ --repo team/app --doc notes\n  aspen federation share berlin --repo team/ --doc team/"
    )]
    Share(ShareArguments),
    /// End a share, or only the named parts of it. The other cluster keeps its copies.
    #[command(
        after_help = "Examples:\n  aspen federation unshare berlin\n  aspen federation unshare berlin --keys config/"
    )]
    Unshare {
        /// The follower.
        name: String,
        #[command(flatten)]
        items: ItemArguments,
    },
    /// Follow the data in an invitation, and wait for the first copy. The copy continues after Ctrl-C.
    #[command(
        after_help = "Examples:\n  aspen federation follow aspen-share-... --dry-run\n  aspen federation follow aspen-share-... --as paris --under paris/"
    )]
    Follow(FollowArguments),
    /// Stop following a cluster. Its keys, repositories and documents stay, and become local and writable.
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
    /// Continue to follow a source that is paused or stopped, or whose administrator here was removed.
    #[command(
        after_help = "Examples:\n  aspen federation resume paris\n  aspen federation resume paris --accept-loss"
    )]
    Resume {
        /// The source.
        name: String,
        /// Follow a source that has gone back in time. This cluster loses what `federation conflicts` lists.
        #[arg(long)]
        accept_loss: bool,
    },
    /// Make mirrors of repositories writable, for example because their source is lost. The source no longer
    /// changes them.
    #[command(
        after_help = "Examples:\n  aspen federation promote team/app\n  aspen federation promote team/"
    )]
    Promote {
        /// The name of a mirror here, or a prefix that ends with /.
        name: String,
    },
    /// Show sources and followers: lag, last contact and conflicts.
    #[command(after_help = "Example:\n  aspen federation status")]
    Status,
    /// List the known clusters, with their keys, systems and plugins.
    #[command(after_help = "Example:\n  aspen federation ls")]
    Ls,
    /// List the keys, repositories and documents that differ from their sources, and what a stopped follower
    /// would lose.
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
pub(crate) struct ItemArguments {
    /// The keys with this prefix. This and the next three options can be repeated.
    #[arg(long, value_name = "PREFIX")]
    keys: Vec<String>,
    /// A repository. A name that ends with / stands for all below it, also later ones.
    #[arg(long, value_name = "NAME")]
    repo: Vec<String>,
    /// A document. A name that ends with / stands for all below it, also later ones.
    #[arg(long, value_name = "NAME")]
    doc: Vec<String>,
    /// A plugin that the other cluster may call.
    #[arg(long, value_name = "NAME")]
    plugin: Vec<String>,
    /// Relay between the other cluster and its own followers.
    #[arg(long)]
    relay: bool,
}

impl ItemArguments {
    fn into_items(self) -> Vec<Item> {
        let kinds = [
            (ItemKind::Keys, self.keys),
            (ItemKind::Repo, self.repo),
            (ItemKind::Document, self.doc),
            (ItemKind::Plugin, self.plugin),
            (ItemKind::Relay, Vec::from_iter(self.relay.then(String::new))),
        ];
        let items = kinds
            .into_iter()
            .flat_map(|(kind, names)| names.into_iter().map(move |name| Item { kind, name }));
        items.collect()
    }
}

#[derive(Debug, Args)]
pub(crate) struct ShareArguments {
    /// Your name for the other cluster.
    name: String,
    #[command(flatten)]
    items: ItemArguments,
    /// If this cluster is behind NAT: a source that relays for it.
    #[arg(long, value_name = "SOURCE")]
    via: Option<String>,
    /// Stop using a relay for this share.
    #[arg(long, conflicts_with = "via")]
    direct: bool,
}

pub(super) async fn run(session: &Session, command: Command) -> Result<Outcome, Failure> {
    let client = session.client()?;
    let printer = &session.printer();
    let done = |name: &str, text: &str| {
        Outcome::new(json!({ "status": "success", "name": name }), format!("{text} {name}"))
    };
    let set = async |request: SetSource, text| {
        client.send(request.clone()).await?;
        Ok(done(&request.name, text))
    };
    let unchanged = |name| SetSource {
        name,
        priority: None,
        forwards: None,
        is_paused: None,
        accepts_loss: false,
    };
    match command {
        Command::Share(arguments) => share(client, printer, arguments).await,
        Command::Follow(arguments) => follow(client, printer, arguments).await,
        Command::Unshare { name, items } => {
            let items = items.into_items();
            let text = match &items[..] {
                [] => "ended the share with".to_owned(),
                items => format!("stopped sharing {} with", Item::list(items)),
            };
            client.send(Unshare { with: name.clone(), items }).await?;
            Ok(done(&name, &text))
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
            set(SetSource { priority, forwards: forward, ..unchanged(name) }, "changed").await
        }
        Command::Pause { name } => {
            set(SetSource { is_paused: Some(true), ..unchanged(name) }, "paused").await
        }
        Command::Resume { name, accept_loss: accepts_loss } => {
            set(SetSource { is_paused: Some(false), accepts_loss, ..unchanged(name) }, "resumed")
                .await
        }
        Command::Promote { name } => {
            let count = client.send(PromoteMirrors { name: name.clone() }).await?.count;
            let json = json!({ "status": "success", "name": name, "count": count });
            Ok(Outcome::new(json, format!("promoted {name}; writable repositories: {count}")))
        }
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
    let ShareArguments { name: with, items, via, direct } = arguments;
    let via = via.or(direct.then(String::new));
    let invitation =
        client.send(Share { with: with.clone(), items: items.into_items(), via }).await?;
    let shares = client.send(GetFederation {}).await?.shares;
    shares
        .iter()
        .filter(|it| it.name == with)
        .filter_map(show::share_note)
        .for_each(|it| printer.warn(&it));
    printer.progress(&format!("shared with {with}: {}", Item::list(&invitation.items)));
    printer.progress("Keep the invitation secret. In that cluster, within 7 days: aspen federation follow INVITATION");
    let text = invitation.to_text();
    let json = json!({ "status": "success", "name": with, "items": show::items(&invitation.items), "invitation": text.expose() });
    Ok(Outcome::new(json, text.expose()))
}
