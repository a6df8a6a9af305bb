//! Connects a CLI command to a running node, and through that node to the rest of the mesh.
//!
//! Invariants: two processes never use the same identity at the same time, since they would take over each
//! other's sessions. The command reconnects whenever the node comes back.

use std::net::{Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::num::NonZeroU16;
use std::pin::pin;
use std::time::{Duration, Instant};

use data_encoding::BASE64URL_NOPAD;
use net_health::Names;
use net_host::machine::Claim;
use net_node::{EntityId, EntityKeypair, Group, MeshConfig, MeshNode, PeerAddr, TokenChain};
use tokio::sync::watch;

use crate::paths::{DEFAULT_IDENTITY, Paths, ephemeral};
use crate::{Exit, Failure, Mesh, Printer, TIMEOUT};

/// Time between two looks at where a node of this machine listens, or whether an identity is free.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// Looks in which a node is not there before people hear of it.
const MISSED_LOOKS: u32 = 8;

/// What a command needs from its connection.
#[derive(Clone, Copy, Debug)]
pub struct Role {
    /// Whether other nodes must find the command. Answers come back through relays only to such nodes.
    pub is_announced: bool,
    /// Whether it connects as the user's identity. `None`: only if `--identity` is given.
    pub uses_identity: Option<bool>,
    /// Whether its output names nodes, so that it needs the names of their machines.
    pub shows_nodes: bool,
}

impl Role {
    /// Only asks the connected node.
    pub const OBSERVER: Self =
        Self { is_announced: false, uses_identity: Some(false), shows_nodes: false };
    /// Talks to any node of the mesh.
    pub const PEER: Self = Self { is_announced: true, uses_identity: None, shows_nodes: false };
    /// Signs with the user's identity, and connects with a temporary one, so that several commands can run at
    /// once.
    pub const OPERATOR: Self = Self { uses_identity: Some(false), ..Self::PEER };

    /// The same role for a command whose output names nodes.
    #[must_use]
    pub fn with_names(self) -> Self {
        Self { shows_nodes: true, ..self }
    }
}

/// Reads `ID@HOST:PORT`.
pub fn parse_peer(text: &str) -> Result<(EntityId, String), Failure> {
    let parts = text.split_once('@').and_then(|(id, address)| Some((id.parse().ok()?, address)));
    let has_port = |address: &str| {
        let port = address.rsplit_once(':').map(|(_, port)| port.parse::<NonZeroU16>());
        matches!(port, Some(Ok(_)))
    };
    match parts {
        Some((entity, address)) if has_port(address) => Ok((entity, address.to_owned())),
        _ => {
            let form = "ID@HOST:PORT, where ID is the identity that `aspen mesh status` shows";
            Err(Failure::new(Exit::Usage, format!("invalid node {text:?}: expected {form}")))
        }
    }
}

/// A command's connection to a running node.
pub struct Attached {
    /// The mesh, through the connected node.
    pub mesh: Mesh,
    /// Prints with the names of machines, if the role asks for them.
    pub printer: Printer,
    /// Keeps other processes from the identity.
    _claim: Option<Claim>,
    /// Whether the node that is asked answers.
    pub is_there: watch::Receiver<bool>,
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
            "no node is running on this machine. Start one with `aspen mesh start`, or connect to another with \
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

/// The group that a token of `mesh cap admit` is about, and what proves the membership.
fn membership(token: &str) -> Result<(Group, TokenChain), Failure> {
    let bytes = BASE64URL_NOPAD.decode(token.as_bytes()).ok();
    let chain = bytes.and_then(|bytes| TokenChain::decode(&bytes).ok());
    let first = chain.as_ref().and_then(|chain| chain.links().first());
    let group = first.map(|token| Group { authority: token.issuer, name: token.channel });
    group.zip(chain).ok_or_else(|| {
        Failure::usage("invalid --member token: expected the token that `mesh cap admit` prints")
    })
}

/// The operator's identity once no other process has it, or one for the moment if there is none.
async fn identity(paths: &Paths) -> Result<(EntityKeypair, Option<Claim>), Failure> {
    let Some(operator) = paths.operator()? else {
        if paths.options.membership.is_none() {
            if paths.options.identity.is_some() {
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
            Err(failure)
                if failure.exit == Exit::Exists
                    && begun.elapsed() < paths.timeout.unwrap_or(TIMEOUT) =>
            {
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
    mut address: String,
    is_json: bool,
    tell: watch::Sender<bool>,
) {
    node.add_peer_at(peer, address.clone());
    let printer = Printer::new(is_json);
    let mut missed = 0;
    let mut kept = pin!(node.keep_session(peer.node_id()));
    while tokio::time::timeout(LOOK_INTERVAL, kept.as_mut()).await.is_err() {
        let is_there = node.peers().iter().any(|(id, at)| *id == peer.node_id() && !at.is_silent);
        tell.send_replace(is_there);
        if is_there && missed >= MISSED_LOOKS {
            printer.note(&format!("connected to the node at {address} again"));
        }
        missed = if is_there { 0 } else { missed + 1 };
        if missed == MISSED_LOOKS {
            printer.note(&format!("the node at {address} does not answer; retrying"));
        }
        if let Ok((entity, now)) = find(&paths)
            && entity == peer
            && now != address
        {
            node.disconnect(peer.node_id());
            node.add_peer_at(peer, now.clone());
            address = now;
        }
    }
}

impl Attached {
    /// Connects, runs `work`, and leaves the mesh.
    pub async fn run(
        paths: &Paths,
        role: Role,
        printer: &Printer,
        work: impl AsyncFnOnce(&Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let attached = Self::connect(paths, role, printer).await?;
        let result = work(&attached).await;
        attached.mesh.node.shutdown().await;
        result.map_err(|failure| attached.printer.explain(failure))
    }

    #[net_task::boxed(?Send)]
    async fn connect(paths: &Paths, role: Role, printer: &Printer) -> Result<Self, Failure> {
        let options = &paths.options;
        let timeout = paths.timeout.unwrap_or(TIMEOUT);
        let uses_identity = role.uses_identity.unwrap_or(options.identity.is_some());
        let (peer, address) = find(paths)?;
        let fail = |why: String| Failure::new(Exit::NotConnected, format!("{address}: {why}"));
        let addrs: Vec<SocketAddr> =
            address.to_socket_addrs().map_err(|error| fail(error.to_string()))?.collect();
        let bind = (Ipv6Addr::UNSPECIFIED, 0).into();
        let (identity, claim) = if uses_identity || options.membership.is_some() {
            identity(paths).await?
        } else {
            (ephemeral(), None)
        };
        let config = MeshConfig::new(identity, paths.secret(false)?, bind);
        let node = MeshNode::bind(MeshConfig { discovers: role.is_announced, ..config })?;
        if let Some(token) = &options.membership {
            let (group, chain) = membership(token)?;
            node.join_group(group, chain);
        }
        let addr = PeerAddr { entity_id: peer, addrs, relays: Vec::new() };
        match tokio::time::timeout(timeout, node.connect(&addr)).await {
            Ok(Ok(_)) => {
                let (tell, is_there) = watch::channel(true);
                net_task::spawn(keep(
                    node.clone(),
                    paths.clone(),
                    peer,
                    address,
                    printer.is_json(),
                    tell,
                ));
                let follower = node.clone();
                let machine = paths.clone();
                // The node says whatever there is to say about the file.
                net_task::spawn(async move { machine.follow_secret(&follower, |_| ()).await });
                let mesh = Mesh::new(node, peer.node_id(), paths.timeout);
                let mut printer = printer.clone();
                if role.shows_nodes {
                    printer = printer.names(Names::of_machines(&mesh.machines().await));
                }
                Ok(Self { mesh, printer, _claim: claim, is_there })
            }
            Ok(Err(error)) => Err(fail(error.to_string())),
            Err(_) => Err(fail(format!(
                "no answer within {:?}. Check the address, that the node is running, and that both use the same secret",
                timeout
            ))),
        }
    }
}
