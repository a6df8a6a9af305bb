//! Gives a CLI command access to the mesh, through one node that receives all its requests.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use net_blobs::Blobs;
use net_daemons::Daemons;
use net_health::{Names, Question, Verdict};
use net_host::health::verdict;
use net_host::questions::{QUESTIONS, Query, answer};
use net_node::{
    CallOptions, EntityId, MeshNode, NodeId, PeerAddr, RpcError, RpcReply, ServiceName, Status,
};
use net_operators::MeshKey;
use net_redex::{Gate, Logs};
use serde_json::Value;

use crate::{Exit, Failure, Printer};

/// Time to wait for answers, unless --timeout says it.
pub const TIMEOUT: Duration = Duration::from_secs(10);

/// The node through which a command reaches the mesh.
pub struct Mesh {
    /// The node of the command itself.
    pub node: MeshNode,
    /// The node that is asked, which it is connected with. A program of a cluster asks itself.
    pub gate: Gate,
    /// Time to wait for answers.
    pub timeout: Duration,
    /// Time for long work, such as a transfer or a tool, if it is limited.
    pub work_time: Option<Duration>,
    /// The blobs of the mesh, as `gate` finds them, or another node that lets the command store some.
    pub blobs: Blobs,
    /// Names of nodes beside their ids, such as the numbers that a cluster gives to its members.
    pub names: BTreeMap<String, PeerAddr>,
    /// What the signatures of operators cover. A command without the mesh's first secret must ask for it.
    pub admin_key: MeshKey,
}

impl Mesh {
    /// The mesh through a node. Without a `timeout`, answers have [`TIMEOUT`] and long work has no limit.
    pub fn new(node: MeshNode, gate: impl Into<Gate>, timeout: Option<Duration>) -> Self {
        let gate = gate.into();
        let blobs = Blobs::through(&node, gate.node());
        // A piece may have to be copied over a slow line.
        let blobs = timeout.map_or(blobs.clone(), |time| blobs.with_timeout(time));
        let work_time = timeout;
        let names = BTreeMap::new();
        let timeout = timeout.unwrap_or(TIMEOUT);
        let admin_key = MeshKey::of(&node);
        Self { node, gate, timeout, work_time, blobs, names, admin_key }
    }

    /// The logs of the mesh, as the node finds them.
    pub fn logs(&self) -> Logs {
        Logs::through(&self.node, self.gate.clone()).with_timeout(self.timeout)
    }

    /// The daemons of the mesh, as the node finds them.
    pub fn daemons(&self) -> Daemons {
        Daemons::through(&self.node, self.gate.clone())
    }

    /// Calls a service of a node with bytes.
    pub async fn call(
        &self,
        peer: NodeId,
        service: &str,
        body: Bytes,
    ) -> Result<RpcReply, Failure> {
        let name = ServiceName::new(service).map_err(|e| Failure::other(e.to_string()))?;
        let options = CallOptions { deadline: self.timeout, ..CallOptions::default() };
        self.node.call(peer, &name, body, options).await.map_err(|error| match error {
            RpcError::ServerError { status: Status::NOT_FOUND, .. } => {
                Failure::new(Exit::Unavailable, format!("{peer} does not support this command"))
            }
            error => error.into(),
        })
    }

    fn asks_itself(&self) -> bool {
        self.gate.node() == self.node.node_id()
    }

    /// Asks the node.
    #[net_task::boxed(?Send)]
    pub async fn ask(&self, question: Query) -> Result<Value, Failure> {
        if self.asks_itself()
            && let Some(answer) = answer(&self.node, &question)
        {
            return Ok(answer);
        }
        let body = serde_json::to_vec(&question).map_err(|e| Failure::other(e.to_string()))?;
        let reply = self.call(self.gate.node(), QUESTIONS, body.into()).await?;
        serde_json::from_slice(&reply.body)
            .map_err(|error| Failure::other(format!("invalid answer from the node: {error}")))
    }

    /// The names of the machines, by the ids of their nodes. Nodes of older versions know none.
    #[net_task::boxed(?Send)]
    pub async fn machines(&self) -> BTreeMap<NodeId, String> {
        let machines = self.ask(Query::Machines).await.unwrap_or_default();
        let machines = machines.as_object().into_iter().flatten();
        let id = |id: &str| u64::from_str_radix(id, 16).ok().map(NodeId);
        machines.filter_map(|(node, name)| Some((id(node)?, name.as_str()?.to_owned()))).collect()
    }

    /// The node's answer to a question about the health of the mesh, once it has counted all copies.
    #[net_task::boxed(?Send)]
    pub async fn verdict(
        &self,
        question: &Question,
        printer: &Printer,
    ) -> Result<Verdict, Failure> {
        let ask = async || Ok(verdict(&self.node, self.gate.node(), question).await?);
        crate::health::counted(ask, printer).await
    }

    /// What all nodes offer, or those that a predicate matches.
    #[net_task::boxed(?Send)]
    pub async fn offers(&self, only: Option<&str>) -> Result<Vec<Value>, Failure> {
        let mut rows = Vec::new();
        let mut from = String::new();
        loop {
            let only = only.map(str::to_owned);
            let mut page = self.ask(Query::Offers { only, from }).await?;
            if let Some(error) = page["error"].as_str() {
                return Err(Failure::usage(error));
            }
            rows.extend(page["rows"].as_array_mut().into_iter().flat_map(std::mem::take));
            match page["next"].as_str() {
                Some(next) => from = next.to_owned(),
                None => return Ok(rows),
            }
        }
    }

    /// All nodes of the mesh, with their identities and addresses.
    pub(crate) async fn members(&self) -> Result<Vec<Value>, Failure> {
        if self.asks_itself() {
            return self.offers(None).await;
        }
        Ok(self.ask(Query::Members).await?.as_array().cloned().unwrap_or_default())
    }

    /// The node of the mesh with this name, on the machine with it, or whose node id or identity begins so, and
    /// its addresses.
    #[net_task::boxed(?Send)]
    pub async fn resolve(&self, text: &str) -> Result<PeerAddr, Failure> {
        if let Some(named) = self.names.get(text) {
            return Ok(PeerAddr { relays: self.relays(), ..named.clone() });
        }
        let members = self.members().await?;
        let begins = |member: &&Value| {
            ["node", "identity"].iter().any(|key| {
                member[*key].as_str().is_some_and(|id| id.starts_with(&text.to_lowercase()))
            })
        };
        // A name such as "db" may also be the start of an id.
        let machines = self.machines().await;
        let named = Names::of_machines(&machines).find(text);
        let meant = machines.iter().filter(|(id, name)| Some(**id) == named || *name == text);
        let meant: Vec<Value> = meant.map(|(id, _)| id.to_string().into()).collect();
        let mut found: Vec<&Value> =
            members.iter().filter(|it| meant.contains(&it["node"])).collect();
        if found.is_empty() {
            found = members.iter().filter(begins).collect();
        }
        let [member] = found[..] else {
            let message = match found.len() {
                0 => format!("no node {text:?} in the mesh. List the nodes with `aspen top`"),
                count => {
                    format!(
                        "{text:?} means {count} nodes. Use a whole name, as `aspen top` shows it"
                    )
                }
            };
            return Err(Failure::new(Exit::NotFound, message));
        };
        self.addr_of(member)
            .ok_or_else(|| Failure::other("invalid answer from the node: it has no identity"))
    }

    /// The identity of the node that is asked, through which others can be reached.
    fn relays(&self) -> Vec<EntityId> {
        let peers = self.node.peers();
        let gate = self.gate.node();
        peers.iter().filter(|(id, _)| *id == gate).map(|(_, peer)| peer.entity).collect()
    }

    /// Where a member of the mesh is reached: at its addresses, or through the node that told them.
    pub fn addr_of(&self, member: &Value) -> Option<PeerAddr> {
        let entity_id = member["identity"].as_str()?.parse().ok()?;
        let addrs = member["addrs"].as_array().into_iter().flatten();
        let addrs = addrs.filter_map(|addr| addr.as_str()?.parse().ok()).collect();
        Some(PeerAddr { entity_id, addrs, relays: self.relays() })
    }

    /// Makes a session with a node of the mesh, through another one if it is named.
    #[net_task::boxed(?Send)]
    pub async fn reach(&self, target: &str, via: Option<&str>) -> Result<NodeId, Failure> {
        let mut peer = self.resolve(target).await?;
        let id = peer.entity_id.node_id();
        if id == self.gate.node() && via.is_none() {
            return Ok(id);
        }
        if let Some(via) = via {
            let relay = self.resolve(via).await?;
            self.connect(&relay).await?;
            (peer.addrs, peer.relays) = (Vec::new(), vec![relay.entity_id]);
        }
        self.connect(&peer).await
    }

    async fn connect(&self, peer: &PeerAddr) -> Result<NodeId, Failure> {
        let id = peer.entity_id.node_id();
        match tokio::time::timeout(self.timeout, self.node.connect(peer)).await {
            Ok(result) => Ok(result?),
            Err(_) => Err(Failure::new(Exit::NotConnected, format!("{id} does not answer"))),
        }
    }
}

/// The id of a node, as JSON has it. A printer shows people the node's name.
pub(crate) fn node_id(node: u64) -> String {
    NodeId(node).to_string()
}

/// The same for several nodes.
pub(crate) fn node_ids(nodes: &[u64]) -> Vec<String> {
    nodes.iter().copied().map(node_id).collect()
}

/// Says what failed, if the failure says only that a node is away.
pub(crate) fn while_unreachable(what: &str, failure: Failure) -> Failure {
    let message = match failure.exit {
        Exit::NotConnected => format!("cannot {what}: {failure}"),
        _ => return failure,
    };
    Failure { message, ..failure }
}
