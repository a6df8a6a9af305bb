//! The `aspen mesh` subcommands that ask a node about itself; see `net_host::questions`.
//!
//! Invariant: identifiers are text. Times are integers, in the unit at the end of their key.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use net_commands::health::{to_json, to_text};
use net_commands::{Failure, Mesh, Printer, write_text};
use net_detect::Watch;
use net_health::{Fault, Question, Status};
use net_host::questions::Query;
use net_node::{MeshNode, NodeId, PeerStatus};
use net_types::limits::MAX_CLOCK_SKEW;
use serde_json::{Value, json};

/// What nodes offered before their calls about logs, files and daemons had names for all fields.
const OLDER_SERVICES: [&str; 3] =
    ["net.storage.logs", "net.storage.blobs", "net.daemon-hosts.takes"];
/// The fault of a peer that is about to be excluded.
pub(crate) const OLD_SECRET: &str = "it has the old mesh secret";
/// Maximum number of nodes that a fault names.
const MAX_NAMED: usize = 8;

/// A running node and what it knows beside its mesh.
#[derive(Clone)]
pub(crate) struct Subject {
    pub(crate) node: MeshNode,
    pub(crate) started: Instant,
    pub(crate) links: Links,
    /// What looks at the machine and at the operator's tags.
    pub(crate) machine: Arc<Watch>,
}

/// A node's connections to the others.
#[derive(Clone)]
pub(crate) struct Links {
    pub(crate) node: MeshNode,
    /// The nodes that it was told to join.
    pub(crate) joins: Vec<String>,
}

/// `mesh health`: the verdict, and how the node that is asked reaches the others.
pub(crate) async fn health(mesh: &Mesh, printer: &Printer) -> Result<(), Failure> {
    let verdict = mesh.verdict(&Question::default(), printer).await?;
    let mut all = mesh.ask(Query::Health).await?;
    if printer.is_json() {
        let shown = to_json(&verdict).as_object().cloned().unwrap_or_default();
        all.as_object_mut().into_iter().for_each(|all| all.extend(shown.clone()));
    } else {
        write_text(&format!("{}\n\n", to_text(&verdict)))?;
    }
    printer.record(&all)?;
    match verdict.status {
        Status::Healthy => Ok(()),
        _ => Err(Failure::other("the mesh is not healthy; see the faults above")),
    }
}

/// Of several clocks, this node's is the wrong one if most others agree on another time.
fn behind_us(peers: &[(NodeId, PeerStatus)]) -> i64 {
    let mut ahead: Vec<i64> = peers.iter().map(|(_, peer)| peer.clock_ahead_us).collect();
    ahead.sort_unstable();
    ahead.get(ahead.len() / 2).copied().unwrap_or_default()
}

/// What is wrong with a clock that is so far behind those of the peers, or ahead of them if that is negative.
fn clock_fault(behind_us: i64) -> Option<String> {
    let difference = Duration::from_micros(behind_us.unsigned_abs());
    let word = if behind_us > 0 { "behind" } else { "ahead of" };
    (difference > MAX_CLOCK_SKEW).then(|| {
        format!(
            "the clock is {} s {word} those of the other nodes, which ignore this one beyond {} s; set the clock",
            difference.as_secs(),
            MAX_CLOCK_SKEW.as_secs()
        )
    })
}

impl Links {
    /// Whether each of the other nodes can be reached.
    fn others(&self) -> impl Iterator<Item = bool> {
        let others = self.node.members().into_iter().filter(|(_, member)| member.hops > 0);
        others.map(|(_, member)| !member.next_hops.is_empty())
    }

    pub(crate) fn faults(&self) -> Vec<Fault> {
        // Commands offer nothing, and leave with their answers. A node with a wrong clock hears no offers.
        let offering: BTreeSet<NodeId> = self.node.offers().into_iter().map(|(id, _)| id).collect();
        let mut peers = self.node.peers();
        peers.retain(|(id, peer)| {
            offering.contains(id) || clock_fault(peer.clock_ahead_us).is_some()
        });
        let mut faults = Vec::new();
        // Nodes and clients that have left are known for a while; without them a node is well.
        if peers.iter().all(|(_, peer)| peer.is_silent)
            || !self.others().any(|is_reached| is_reached)
        {
            faults.extend(self.alone());
        }
        faults.extend(clock_fault(behind_us(&peers)));
        let double = "another node uses the same key; start it with another --identity";
        faults.extend(self.node.has_duplicate_key().then(|| double.to_owned()));
        faults.extend(self.older());
        let parted = self.node.partition().borrow().clone();
        faults.extend(parted.first().map(|first| {
            format!(
                "{} nodes became unreachable at the same time, such as {first}. Check the network between them and this \
                 node. It reconnects automatically",
                parted.len()
            )
        }));
        faults.into_iter().map(|text| Fault::new(Status::Degraded, "network", text)).collect()
    }

    /// The fault of a node that has no peers although it was told to join some.
    pub(crate) fn alone(&self) -> Option<String> {
        let joins = self.joins.join(" or ");
        (!joins.is_empty()).then(|| {
            format!(
                "the node has no peers. Check that {joins} is running, that it has the same secret, and that no other \
                 node uses the key of this one"
            )
        })
    }

    /// The fault of having nodes in the mesh that cannot share logs, files and daemons with this one.
    fn older(&self) -> Option<String> {
        let older = OLDER_SERVICES.iter().flat_map(|name| self.node.providers(name).to_vec());
        let older: BTreeSet<String> = older.map(|id| id.to_string()).collect();
        let names = older.iter().take(MAX_NAMED).map(String::as_str).collect::<Vec<_>>().join(", ");
        (!older.is_empty()).then(|| {
            format!(
                "{} nodes have an older version, which cannot share logs, files and daemons with this node: {names}. \
                 Upgrade them",
                older.len()
            )
        })
    }
}

impl Subject {
    /// The one who asks is no peer of the node: it leaves with the answer.
    pub(crate) fn answer(&self, question: &Query, asker: NodeId) -> Option<Value> {
        let mut peers = self.node.peers();
        peers.retain(|(id, _)| *id != asker);
        match question {
            Query::Status => Some(self.status(&peers)),
            Query::Health => Some(self.health(&peers)),
            Query::Peers => Some(self.peers(&peers)),
            Query::ReadTags => {
                self.machine.refresh();
                Some(json!({ "ok": true }))
            }
            _ => None,
        }
    }

    fn status(&self, peers: &[(NodeId, PeerStatus)]) -> Value {
        let node = &self.node;
        json!({
            "node": node.node_id().to_string(),
            "identity": node.entity_id().to_string(),
            "listens_on": node.local_addr().to_string(),
            "gateway_port": node.mapped_addr().map(|addr| addr.to_string()),
            "version": env!("CARGO_PKG_VERSION"),
            "up_s": self.started.elapsed().as_secs(),
            "peers": peers.len(),
            "known_nodes": node.members().len(),
            "partitioned_nodes": node.partition().borrow().len(),
        })
    }

    /// The numbers behind the faults of the node's links.
    fn health(&self, peers: &[(NodeId, PeerStatus)]) -> Value {
        let has_session = |join: &&String| {
            peers.iter().any(|(_, peer)| join.starts_with(&peer.entity.to_string()))
        };
        let missing: Vec<&String> = self.links.joins.iter().filter(|it| !has_session(it)).collect();
        let local = self.node.local_calls();
        json!({
            "peers": peers.len(),
            "not_joined": missing,
            "silent_peers": peers.iter().filter(|(_, peer)| peer.is_silent).count(),
            "unreachable_nodes": self.links.others().filter(|is_reached| !is_reached).count(),
            "partitioned_nodes": self.node.partition().borrow().len(),
            "clock_behind_ms": behind_us(peers) / 1_000,
            "local_networks": local.as_ref().map(|calls| &calls.addrs),
            "local_silence_ms": local.and_then(|calls| calls.silence).map(|t| t.as_millis() as u64),
        })
    }

    fn peers(&self, peers: &[(NodeId, PeerStatus)]) -> Value {
        // For those who look again: a peer at rest may be gone for long before it is missed.
        self.node.ask_peers();
        let suspicions = self.node.suspicions();
        let peers = peers.iter().map(|(id, peer)| {
            let suspicion = suspicions.iter().find(|(of, _)| of == id).map(|(_, s)| s);
            let faults = suspicion.into_iter().flat_map(|s| &s.faults);
            let faults = faults.map(|(what, n)| format!("{n} {what}"));
            let secret = self.node.lacks_new_secret(*id).then(|| OLD_SECRET.to_owned());
            json!({
                "node": id.to_string(),
                "state": if peer.is_silent { "silent" } else { "ok" },
                "addr": peer.addr.to_string(),
                "relayed": peer.is_routed,
                "round_trip_us": peer.least_rtt.as_micros() as u64,
                "packet_bytes": peer.packet_bytes,
                "silence_ms": peer.silence.as_millis() as u64,
                "weight": suspicion.map_or(1, |s| s.factor),
                "faults": faults.chain(secret).collect::<Vec<_>>(),
            })
        });
        peers.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_is_a_fault_once_other_nodes_ignore_what_it_dates() {
        let seconds = |seconds: i64| clock_fault(seconds * 1_000_000);
        assert_eq!((seconds(600), seconds(-600)), (None, None));
        assert!(seconds(601).unwrap().contains("601 s behind those"));
        assert!(seconds(-601).unwrap().contains("601 s ahead of those"));
    }
}
