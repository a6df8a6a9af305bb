//! The `aspen channel` command: publishes, subscribes and lists channels.
//!
//! For `ls`, the running node knows which nodes publish. Each of them is asked for the names, at the same time.

use std::collections::{BTreeMap, BTreeSet};

use clap::Subcommand;
use futures_util::StreamExt;
use futures_util::stream::iter;
use net_host::questions::Query;
use net_node::{ChannelName, NodeId, PeerAddr, RpcError};

use crate::publish::{Publish, Subscribe, publish, subscribe};
use crate::{Columns, Exit, Failure, Mesh, Printer, columns};

const CHANNEL: Columns<(ChannelName, BTreeSet<String>)> =
    columns!(|(name, nodes)| { channel: name.as_str(), nodes: nodes });
/// Nodes that are asked at once.
const ASKED_NODES: usize = 32;

/// `channel`.
#[derive(Debug, Subcommand)]
pub enum ChannelCommand {
    /// Publish events on a channel, from arguments or from each line of stdin
    Pub(Publish),
    /// Print the events of a channel until Ctrl-C
    Sub(Subscribe),
    /// List channels and the nodes that publish them, except channels that need a token
    #[command(after_help = "\
Examples:
  aspen channel ls
  aspen --json channel ls | jq -r '.items[].channel'")]
    Ls,
}

/// Runs a command about channels.
#[net_task::boxed(?Send)]
pub async fn run(mesh: &Mesh, command: &ChannelCommand, printer: &Printer) -> Result<(), Failure> {
    match command {
        ChannelCommand::Pub(options) => publish(mesh, options, printer).await,
        ChannelCommand::Sub(options) => subscribe(mesh, options, printer).await,
        ChannelCommand::Ls => ls(mesh, printer).await,
    }
}

/// Prints each channel with the nodes that publish it. Fails if a publishing node does not answer.
async fn ls(mesh: &Mesh, printer: &Printer) -> Result<(), Failure> {
    let publishers = mesh.ask(Query::Publishers).await?;
    let publishers = publishers.as_array().into_iter().flatten();
    let members = mesh.members().await?;
    let peers = publishers.filter_map(|node| {
        let member = members.iter().find(|member| member["node"] == *node)?;
        mesh.addr_of(member)
    });
    let mut answers = iter(peers).map(|peer| names(mesh, peer)).buffer_unordered(ASKED_NODES);
    let mut channels = BTreeMap::<ChannelName, BTreeSet<String>>::new();
    let mut silent = Vec::new();
    while let Some((node, names)) = answers.next().await {
        match names {
            Ok(names) => {
                for name in names {
                    channels.entry(name).or_default().insert(node.to_string());
                }
            }
            Err(_) => silent.push(node.to_string()),
        }
    }
    printer.list(&CHANNEL, channels)?;
    if silent.is_empty() {
        return Ok(());
    }
    silent.sort();
    let message = format!("these nodes publish and do not answer: {}", silent.join(", "));
    Err(Failure::new(Exit::Timeout, message))
}

async fn names(mesh: &Mesh, peer: PeerAddr) -> (NodeId, Result<Vec<ChannelName>, RpcError>) {
    let node = peer.entity_id.node_id();
    if node != mesh.gate.node() {
        mesh.node.add_peer(peer);
    }
    (node, mesh.node.channels_of(node, mesh.timeout).await)
}
