//! The connection of a command to a running node, and through it to the rest of the mesh.
//!
//! Invariants: two processes never use the same identity at the same time, since they would take over each
//! other's sessions. The command reconnects whenever the node comes back.

use std::net::{Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::pin::pin;
use std::time::{Duration, Instant};

use data_encoding::BASE64URL_NOPAD;
use net_commands::Mesh;
use net_host::machine::Claim;
use net_node::{EntityId, EntityKeypair, Group, MeshConfig, MeshNode, PeerAddr, TokenChain};
use tokio::sync::watch;

use crate::args::Cli;
use crate::failure::{Exit, Failure};
use crate::paths::{DEFAULT_IDENTITY, Paths, ephemeral};
use crate::print::Printer;
use crate::serve::parse_peer;

/// Time between two looks at where a node of this machine listens, or whether an identity is free.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// Looks in which a node is not there before people hear of it.
const MISSED_LOOKS: u32 = 8;

/// A command's connection to a running node.
pub(crate) struct Attached {
    pub(crate) mesh: Mesh,
    /// Keeps other processes from the identity.
    _claim: Option<Claim>,
    /// Whether the node that is asked answers.
    pub(crate) is_there: watch::Receiver<bool>,
}

/// The node to ask: the one that is named, or the one that runs on this machine.
fn find(paths: &Paths) -> Result<(EntityId, String), Failure> {
    let running = paths.running();
    let is_running = |name: &String| running.iter().any(|node| node.name == *name);
    let name = match &paths.node {
        Some(node) if node.contains('@') => return parse_peer(node),
        Some(name) => name.clone(),
        // One that ended without a word is missed: another one is not asked in its place.
        None if is_running(&paths.identity) || paths.was_node(&paths.identity) => {
            paths.identity.clone()
        }
        None => match &running[..] {
            [only] => only.name.clone(),
            _ => DEFAULT_IDENTITY.to_owned(),
        },
    };
    let found = running.iter().find(|node| node.name == name);
    found.map(|node| (node.identity, node.addr.to_string())).ok_or_else(|| {
        let names: Vec<_> = running.iter().map(|node| node.name.as_str()).collect();
        let message = if names.is_empty() {
            "no node is running on this machine. Start one with `net-mesh node start`, or connect to another with \
             --node ID@HOST:PORT"
                .to_owned()
        } else {
            let names = names.join(", ");
            format!(
                "no node is running as {name:?}. Choose a running node with --node: {names}"
            )
        };
        Failure::new(Exit::NotConnected, message)
    })
}

/// The group that a token of `cap admit` is about, and what proves the membership.
fn membership(token: &str) -> Result<(Group, TokenChain), Failure> {
    let bytes = BASE64URL_NOPAD.decode(token.as_bytes()).ok();
    let chain = bytes.and_then(|bytes| TokenChain::decode(&bytes).ok());
    let first = chain.as_ref().and_then(|chain| chain.links().first());
    let group = first.map(|token| Group { authority: token.issuer, name: token.channel });
    group.zip(chain).ok_or_else(|| {
        Failure::usage("invalid --member token: expected the token that `cap admit` prints")
    })
}

/// The operator's identity once no other process has it, or one for the moment if there is none.
async fn identity(paths: &Paths, cli: &Cli) -> Result<(EntityKeypair, Option<Claim>), Failure> {
    let Some(operator) = paths.operator()? else {
        if cli.membership.is_none() {
            if cli.identity.is_some() {
                paths.check_identity(&paths.identity)?;
            }
            return Ok((ephemeral(), None));
        }
        let name = &paths.identity;
        let message =
            format!("cannot use the identity {name:?}: a node runs as it, or it does not exist");
        return Err(Failure::usage(format!("{message}. Pass the member with --identity")));
    };
    let begun = Instant::now();
    loop {
        match paths.claim_identity() {
            Err(failure) if failure.exit == Exit::Exists && begun.elapsed() < cli.timeout() => {
                tokio::time::sleep(LOOK_INTERVAL).await;
            }
            claimed => return Ok((operator, Some(claimed?))),
        }
    }
}

/// Has a session with a node until this one shuts down, and tells whether it answers. The node may start again,
/// at another port. Says on the standard error when it is gone for long, and when it is back.
async fn keep(
    node: MeshNode,
    paths: Paths,
    peer: EntityId,
    mut place: String,
    is_json: bool,
    tell: watch::Sender<bool>,
) {
    node.add_peer_at(peer, place.clone());
    let printer = Printer::new(is_json);
    let mut missed = 0;
    let mut kept = pin!(node.keep_session(peer.node_id()));
    while tokio::time::timeout(LOOK_INTERVAL, kept.as_mut()).await.is_err() {
        let is_there = node.peers().iter().any(|(id, at)| *id == peer.node_id() && !at.is_silent);
        tell.send_replace(is_there);
        if is_there && missed >= MISSED_LOOKS {
            printer.note(&format!("connected to the node at {place} again"));
        }
        missed = if is_there { 0 } else { missed + 1 };
        if missed == MISSED_LOOKS {
            printer.note(&format!("the node at {place} does not answer; retrying"));
        }
        if let Ok((entity, now)) = find(&paths)
            && entity == peer
            && now != place
        {
            node.disconnect(peer.node_id());
            node.add_peer_at(peer, now.clone());
            place = now;
        }
    }
}

impl Attached {
    /// One that `takes_part` is a node of the mesh as long as it runs, and is found by others. It has the
    /// operator's identity if it `is_operator` or shows a membership.
    pub(crate) async fn new(
        paths: &Paths,
        cli: &Cli,
        takes_part: bool,
        is_operator: bool,
    ) -> Result<Self, Failure> {
        let (peer, place) = find(paths)?;
        let fail = |why: String| Failure::new(Exit::NotConnected, format!("{place}: {why}"));
        let addrs: Vec<SocketAddr> =
            place.to_socket_addrs().map_err(|error| fail(error.to_string()))?.collect();
        let bind = (Ipv6Addr::UNSPECIFIED, 0).into();
        let (identity, claim) = if is_operator || cli.membership.is_some() {
            identity(paths, cli).await?
        } else {
            (ephemeral(), None)
        };
        let config = MeshConfig::new(identity, paths.secret(false)?, bind);
        let node = MeshNode::bind(MeshConfig { discovers: takes_part, ..config })?;
        if let Some(token) = &cli.membership {
            let (group, chain) = membership(token)?;
            node.join_group(group, chain);
        }
        let addr = PeerAddr { entity_id: peer, addrs, relays: Vec::new() };
        match tokio::time::timeout(cli.timeout(), node.connect(&addr)).await {
            Ok(Ok(_)) => {
                let (tell, is_there) = watch::channel(true);
                net_task::spawn(keep(node.clone(), paths.clone(), peer, place, cli.json, tell));
                let follower = node.clone();
                let machine = paths.clone();
                // The node says whatever there is to say about the file.
                net_task::spawn(async move { machine.follow_secret(&follower, |_| ()).await });
                Ok(Self {
                    mesh: Mesh::new(node, peer.node_id(), cli.timeout),
                    _claim: claim,
                    is_there,
                })
            }
            Ok(Err(error)) => Err(fail(error.to_string())),
            Err(_) => Err(fail(format!(
                "no answer within {:?}. Check the address, that the node is running, and that both use the same secret",
                cli.timeout()
            ))),
        }
    }

    pub(crate) async fn leave(&self) {
        self.mesh.node.shutdown().await;
    }
}
