//! `channel ls`: the channels of the mesh.
//!
//! The running node knows which nodes publish. Each of them is asked for the names, at the same time.

use std::collections::BTreeMap;

use futures_util::StreamExt;
use futures_util::stream::iter;
use net_commands::Mesh;
use net_host::questions::Query;
use net_node::{ChannelName, NodeId, PeerAddr, RpcError};
use serde_json::json;

use crate::failure::{Exit, Failure};
use crate::print::{Column, Printer};

const COLUMNS: &[Column] = &[("CHANNEL", "channel"), ("NODES", "nodes")];
/// Nodes that are asked at once.
const ASKED_NODES: usize = 32;

/// Prints each channel with the nodes that publish it. Fails if a publishing node does not answer.
pub(crate) async fn ls(mesh: &Mesh, printer: &Printer) -> Result<(), Failure> {
    let publishers = mesh.ask(Query::Publishers).await?;
    let publishers = publishers.as_array().into_iter().flatten();
    let members = mesh.ask(Query::Members).await?;
    let members = members.as_array().map(Vec::as_slice).unwrap_or_default();
    let peers = publishers.filter_map(|node| {
        let member = members.iter().find(|member| member["node"] == *node)?;
        mesh.addr_of(member)
    });
    let mut answers = iter(peers).map(|peer| names(mesh, peer)).buffer_unordered(ASKED_NODES);
    let mut channels = BTreeMap::<ChannelName, Vec<String>>::new();
    let mut silent = Vec::new();
    while let Some((node, names)) = answers.next().await {
        match names {
            Ok(names) => {
                for name in names {
                    channels.entry(name).or_default().push(node.to_string());
                }
            }
            Err(_) => silent.push(node.to_string()),
        }
    }
    let row = |(channel, mut nodes): (ChannelName, Vec<String>)| {
        nodes.sort();
        json!({ "channel": channel.as_str(), "nodes": nodes })
    };
    printer.table(&channels.into_iter().map(row).collect(), COLUMNS)?;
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
