//! Tracks which storage nodes respond, and sends requests to them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::iter;
use net_health::Handover;
use net_node::{MeshNode, NodeId};
use net_placement::Heat;
use net_reconcile::Reconciler;
use net_types::lock;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout};

use crate::copies::Leaving;
use crate::fetch::Known;
use crate::limits::MAX_READ_BLOBS;
use crate::protocol::{BLOBS, BlobResult, HOLD, NodeResults, STORAGE, Step, StoreCopy};
use crate::quotas::{Charge, on_behalf};
use crate::record::Record;
use crate::roster::Roster;
use crate::store::Store;
use crate::{Access, Admission, BlobError, BlobHash, Members, Reserved, StorageOptions, Teams};

/// Time that a node has for an answer.
pub(crate) const ANSWER_TIME: Duration = Duration::from_secs(5);
/// Time in which a node that copies a blob says something.
const STEP_TIME: Duration = Duration::from_secs(15);
/// Time for which a node that did not answer gets no copies.
const AWAY_TIME: Duration = Duration::from_secs(30);
/// Nodes that are asked at once.
pub(crate) const PARALLEL_REQUESTS: usize = 16;
/// Time after its start in which a node may not have heard of all others.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// Time in which enough nodes that store blobs are to be found.
const SEARCH_TIME: Duration = Duration::from_secs(5);

/// That a node did not answer.
#[derive(Clone, Copy)]
struct Absence {
    since: Instant,
    /// Whether it sent other packets meanwhile: its disk may hang.
    is_busy: bool,
}

/// What nodes offered that do not know the present messages.
const LEGACY_SERVICE: &str = "net.storage.blobs";

/// This node's view of the other nodes that store blobs.
pub(crate) struct Peers {
    pub(crate) node: MeshNode,
    pub(crate) store: Arc<Store>,
    admission: Admission,
    pub(crate) is_reserved: Reserved,
    pub(crate) catalog: Option<Arc<dyn crate::Catalog>>,
    pub(crate) credentials: Option<crate::Credentials>,
    pub(crate) servers: Mutex<crate::cold::Servers>,
    pub(crate) outages: Mutex<crate::cold::Outages>,
    teams: Option<Teams>,
    members: Option<Members>,
    /// Tells which nodes get no new copies, and begins what this node does by itself.
    pub(crate) reconciler: Reconciler,
    pub(crate) audit: net_reconcile::Audit,
    started: Instant,
    away: Mutex<BTreeMap<NodeId, Absence>>,
    pub(crate) known: Mutex<Known>,
    pub(crate) roster: Mutex<Roster>,
    pub(crate) stale: Mutex<crate::recheck::Stale>,
    /// Held while the roster is written.
    pub(crate) remembering: tokio::sync::Mutex<()>,
    /// The reads of blobs by clients of this node, in Unix milliseconds.
    pub(crate) heat: Mutex<Heat<BlobHash>>,
    pub(crate) leaving: Leaving,
    /// The placement groups that have work for the mover.
    pub(crate) untidy: Mutex<BTreeSet<u32>>,
    /// All nodes and the present ones, when the missing copies were last counted.
    pub(crate) counted_among: Mutex<(Vec<NodeId>, Vec<NodeId>)>,
    /// How far this node is with its handover, and for which leaving nodes.
    pub(crate) handover: Mutex<Option<(Vec<NodeId>, Handover)>>,
}

impl Peers {
    pub(crate) fn new(
        node: &MeshNode,
        store: Store,
        roster: Roster,
        options: StorageOptions,
    ) -> Self {
        let StorageOptions {
            admission,
            is_reserved,
            catalog,
            credentials,
            teams,
            members,
            reconciler,
            audit,
            ..
        } = options;
        Self {
            node: node.clone(),
            store: Arc::new(store),
            admission,
            is_reserved,
            catalog,
            credentials,
            servers: Mutex::default(),
            audit,
            outages: Mutex::default(),
            teams,
            members,
            reconciler,
            started: Instant::now(),
            away: Mutex::default(),
            known: Mutex::default(),
            roster: Mutex::new(roster),
            stale: Mutex::default(),
            remembering: tokio::sync::Mutex::default(),
            heat: Mutex::new(Heat::new(MAX_READ_BLOBS)),
            leaving: Leaving::default(),
            untidy: Mutex::default(),
            counted_among: Mutex::default(),
            handover: Mutex::default(),
        }
    }

    /// Refuses nodes that may not do something.
    pub(crate) fn admit(&self, node: NodeId, needed: Access) -> BlobResult<()> {
        if node == self.own() || (self.admission)(node) >= needed {
            Ok(())
        } else {
            Err(BlobError::Denied(self.own().to_string()))
        }
    }

    /// The team for which a node stores. If a quota limits the node, a team that it names gets a part of
    /// that quota.
    pub(crate) fn team_of(&self, node: NodeId, named: Option<String>) -> Option<String> {
        match (self.teams.as_ref()?(node), named) {
            (Some(own), Some(named)) if own != named => Some(on_behalf(&own, &named)),
            (own, named) => own.or(named),
        }
    }

    pub(crate) fn own(&self) -> NodeId {
        self.node.node_id()
    }

    /// The quota that a copy of a blob counts for.
    pub(crate) fn charge_for(&self, record: &Record) -> Option<Charge> {
        self.teams.as_ref().and(record.team.clone()).map(Charge::copy)
    }

    /// Whether the nodes are the members of a cluster.
    pub(crate) fn has_members(&self) -> bool {
        self.members.is_some()
    }

    /// Nodes that store blobs, by their ids.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        let mut nodes = match &self.members {
            Some(members) => members(),
            None => self.node.providers(&format!("{STORAGE}.{HOLD}")).to_vec(),
        };
        // Those of an older version do not understand what they are asked, and give no answer.
        let older = self.node.providers(LEGACY_SERVICE);
        nodes.retain(|node| (self.admission)(*node) == Access::Member && !older.contains(node));
        if !nodes.contains(&self.own()) {
            nodes.push(self.own());
        }
        nodes.sort_unstable();
        nodes
    }

    /// Waits until a node that has just started can know all others.
    pub(crate) async fn settle(&self) {
        if !self.node.peers().is_empty() {
            tokio::time::sleep_until(self.started + SETTLE_TIME).await;
        }
    }

    /// The nodes that answer soon, this one included.
    pub(crate) fn present(&self) -> Vec<NodeId> {
        self.nodes().into_iter().filter(|node| !self.is_away(*node)).collect()
    }

    /// Nodes that did not answer lately and may take a copy. Those without a session are left out, since they
    /// would have to be dialled for each blob again.
    pub(crate) fn doubtful(&self) -> Vec<NodeId> {
        let conditions = self.reconciler.conditions();
        let mesh = &self.node;
        let away = self.nodes().into_iter().filter(|node| self.is_away(*node));
        away.filter(|it| {
            conditions.takes_work(*it) && mesh.has_session(*it) && !mesh.is_silent(*it)
        })
        .collect()
    }

    pub(crate) async fn ask<Q: Serialize, A: DeserializeOwned>(
        &self,
        peer: NodeId,
        method: &str,
        request: &Q,
        time: Duration,
    ) -> BlobResult<A> {
        let begun = Instant::now();
        let client = self.node.client(BLOBS).at(peer).deadline(time);
        let answer = self.node.while_alive(peer, client.call::<Q, BlobResult<A>>(method, request));
        let silent = || BlobError::Unreachable(format!("node {peer} does not answer"));
        let answer = answer.await.ok_or_else(silent).and_then(|answer| Ok(answer?));
        self.note_answer(peer, begun, answer.as_ref().err());
        answer?
    }

    /// Notes whether a node answers. The mesh lists a node for a while after its end, and nothing that is
    /// written waits for it each time.
    fn note_answer(&self, peer: NodeId, begun: Instant, error: Option<&BlobError>) {
        let is_heard = self.node.has_session(peer) && !self.node.is_silent(peer);
        let is_busy = is_heard && begun.elapsed() >= ANSWER_TIME;
        let absence = Absence { since: Instant::now(), is_busy };
        let mut away = lock(&self.away);
        match error {
            Some(BlobError::Unreachable(_)) => drop(away.insert(peer, absence)),
            Some(_) | None => drop(away.remove(&peer)),
        }
        away.retain(|_, absence| absence.since.elapsed() < AWAY_TIME);
    }

    /// Whether a node does not answer now. One that ended is back as soon as it is heard.
    pub(crate) fn is_away(&self, peer: NodeId) -> bool {
        let absence = lock(&self.away).get(&peer).copied();
        let absence = absence.filter(|absence| absence.since.elapsed() < AWAY_TIME);
        self.node.is_silent(peer)
            || absence
                .is_some_and(|absence| absence.is_busy || !self.is_heard_since(peer, absence.since))
    }

    fn is_heard_since(&self, peer: NodeId, since: Instant) -> bool {
        let peers = self.node.peers();
        let status = peers.into_iter().find(|(id, _)| *id == peer).map(|(_, status)| status);
        status.is_some_and(|status| !status.is_silent && status.silence < since.elapsed())
    }

    /// Asks all nodes that store blobs and answer soon, this one included.
    pub(crate) async fn ask_present<Q: Serialize, A: DeserializeOwned>(
        &self,
        method: &str,
        request: &Q,
    ) -> NodeResults<A> {
        self.ask_each(self.present(), method, request).await
    }

    pub(crate) async fn ask_each<Q: Serialize, A: DeserializeOwned>(
        &self,
        nodes: Vec<NodeId>,
        method: &str,
        request: &Q,
    ) -> NodeResults<A> {
        let ask = |node: NodeId| async move {
            (node.0, self.ask(node, method, request, ANSWER_TIME).await)
        };
        iter(nodes).map(ask).buffer_unordered(PARALLEL_REQUESTS).collect().await
    }

    /// Asks all nodes that store blobs, this one included.
    pub(crate) async fn ask_all<Q: Serialize, A: DeserializeOwned>(
        &self,
        method: &str,
        request: &Q,
    ) -> NodeResults<A> {
        self.ask_each(self.nodes(), method, request).await
    }

    /// Has another node store a copy or a shard.
    pub(crate) async fn hold_at(
        &self,
        peer: NodeId,
        hold: &StoreCopy,
        copied: &AtomicU64,
    ) -> BlobResult<()> {
        let silent = || BlobError::Unreachable(format!("node {peer} does not answer"));
        let begun = Instant::now();
        let held = async {
            let client = self.node.client(STORAGE).at(peer);
            let mut steps = client.server_stream::<_, BlobResult<Step>>(HOLD, hold).await?;
            loop {
                let step = timeout(STEP_TIME, steps.next()).await.ok().flatten();
                match step.ok_or_else(silent)??? {
                    Step::Copied(bytes) => drop(copied.fetch_add(bytes, Ordering::Relaxed)),
                    Step::Held(_) => return Ok(()),
                }
            }
        };
        let held = self.node.while_alive(peer, held).await.unwrap_or_else(|| Err(silent()));
        self.note_answer(peer, begun, held.as_ref().err());
        held
    }

    /// Waits a moment for so many nodes that store blobs.
    pub(crate) async fn find_nodes(&self, count: usize) {
        let are_known = |_: &MeshNode| (self.nodes().len() >= count).then_some(());
        let _ = timeout(SEARCH_TIME, self.node.until(are_known)).await;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::io::Cursor;
    use std::net::{Ipv4Addr, SocketAddr};

    use net_node::{EntityKeypair, MeshConfig, MeshSecret, PeerAddr};

    use super::*;
    use crate::{BlobStorage, KeepOptions};

    async fn start(folder: &std::path::Path, seed: u8) -> (MeshNode, BlobStorage) {
        let bind = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0);
        let secret = MeshSecret::from_cookie("peers");
        let config = MeshConfig::new(EntityKeypair::from_seed([seed; 32]), secret, bind);
        let node = MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap();
        let storage = BlobStorage::start(&node, &folder.join(seed.to_string())).await.unwrap();
        (node, storage)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_node_that_did_not_answer_gets_copies_again_once_it_is_heard() {
        let folder = tempfile::tempdir().unwrap();
        let (first, storage) = start(folder.path(), 1).await;
        let (second, other) = start(folder.path(), 2).await;
        second.connect(&PeerAddr::direct(first.entity_id(), first.local_addr())).await.unwrap();
        let peers = &storage.peers;
        let peer = second.node_id();
        // Each node hears of the other one at a time of its own.
        for own in [peers, &other.peers] {
            own.node.until(|_| (own.nodes().len() == 2).then_some(())).await;
        }
        // Their questions would end the absence.
        [&storage, &other].iter().for_each(|storage| lock(&storage.tasks).clear());
        let silent = BlobError::Unreachable(String::new());
        peers.note_answer(peer, Instant::now(), Some(&silent));
        assert_eq!(other.blobs().usage().await.unwrap().len(), 2);
        assert!(!peers.is_away(peer));
        // A node that was slow to answer gets a copy if the blob would have only one.
        let begun = Instant::now().checked_sub(ANSWER_TIME).unwrap();
        peers.note_answer(peer, begun, Some(&silent));
        assert!(peers.is_away(peer));
        let stored = storage.blobs().put(Cursor::new(vec![1; 9]), &KeepOptions::named("a")).await;
        assert_eq!(stored.unwrap().nodes.len(), 2);
    }
}
