//! The nodes that store blobs, as one of them sees the others: who has a blob, who is to have it, and getting
//! pieces.
//!
//! Invariants: wrong bytes from another node are never used; a node that does not answer, or that sends wrong
//! bytes, is replaced by the next one that has the blob.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, iter};
use futures_util::{StreamExt, TryStreamExt};
use net_node::{MeshNode, NodeId, sort_by_rank};
use net_reconcile::Reconciler;
use net_types::lock;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout};

use crate::protocol::{BLOBS, BlobResult, Get, HOLD, NodeResults, STORAGE, Step, StoreCopy};
use crate::record::Record;
use crate::records::Kept;
use crate::shares::{Charge, on_behalf};
use crate::store::Store;
use crate::{Access, Admission, BlobError, BlobHash, Members, Pressure, Reserved, Teams};

/// Time that others have for an answer once one node has the blob.
const OTHERS_TIME: Duration = Duration::from_millis(50);
/// Time that a node has for an answer, and for a piece.
pub(crate) const ANSWER_TIME: Duration = Duration::from_secs(5);
const PIECE_TIME: Duration = Duration::from_secs(20);
/// Time in which a node that copies a blob says something.
const STEP_TIME: Duration = Duration::from_secs(15);
/// Time for which the holders of a blob are remembered.
const KNOWN_TIME: Duration = Duration::from_secs(30);
/// Blobs whose holders are remembered.
const MAX_KNOWN: usize = 1_024;
/// Time for which a node that did not answer gets no copies.
const AWAY_TIME: Duration = Duration::from_secs(30);
/// Copies for which also nodes are tried that did not answer lately.
const SAFE_COPIES: usize = 2;
/// Nodes that are asked at once.
pub(crate) const ASKED: usize = 16;
/// Pieces that are copied at once.
const PARALLEL: usize = 4;
/// Looks at a blob that finds ever more missing pieces, before the copy is given up.
const MAX_LOOKS: usize = 1_024;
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
const OLDER: &str = "net.storage.blobs";

/// This node's view of the other nodes that store blobs.
pub(crate) struct Peers {
    node: MeshNode,
    pub(crate) store: Arc<Store>,
    admission: Admission,
    pub(crate) is_reserved: Reserved,
    teams: Option<Teams>,
    members: Option<Members>,
    /// Tells which nodes get no new copies, and begins what this node does by itself.
    pub(crate) reconciler: Reconciler,
    started: Instant,
    away: Mutex<BTreeMap<NodeId, Absence>>,
    /// Who had a blob, and when that was found.
    known: Mutex<BTreeMap<BlobHash, (Instant, Vec<NodeId>)>>,
}

impl Peers {
    pub(crate) fn new(
        node: &MeshNode,
        store: Arc<Store>,
        (admission, is_reserved, teams): (Admission, Reserved, Option<Teams>),
        members: Option<Members>,
        reconciler: Reconciler,
    ) -> Self {
        let (node, started) = (node.clone(), Instant::now());
        let (away, known) = (Mutex::default(), Mutex::default());
        Self {
            node,
            store,
            admission,
            is_reserved,
            teams,
            members,
            reconciler,
            started,
            away,
            known,
        }
    }

    /// Refuses nodes that may not do something.
    pub(crate) fn admit(&self, node: NodeId, needed: Access) -> BlobResult<()> {
        match node == self.own() || (self.admission)(node) >= needed {
            true => Ok(()),
            false => Err(BlobError::Denied(self.own().to_string())),
        }
    }

    /// The team for which a node stores. If a share limits the node, a team that it names gets a part of
    /// that share.
    pub(crate) fn team_of(&self, node: NodeId, named: Option<String>) -> Option<String> {
        match (self.teams.as_ref()?(node), named) {
            (Some(own), Some(named)) if own != named => Some(on_behalf(&own, &named)),
            (own, named) => own.or(named),
        }
    }

    pub(crate) fn own(&self) -> NodeId {
        self.node.node_id()
    }

    /// Nodes that store blobs, in the order in which they are to have this one.
    pub(crate) fn nodes(&self, blob: &BlobHash) -> Vec<NodeId> {
        let mut nodes = match &self.members {
            Some(members) => members(),
            None => self.node.providers(&format!("{STORAGE}.{HOLD}")).to_vec(),
        };
        // Those of an older version do not understand what they are asked, and give no answer.
        let older = self.node.providers(OLDER);
        nodes.retain(|node| (self.admission)(*node) == Access::Member && !older.contains(node));
        if !nodes.contains(&self.own()) {
            nodes.push(self.own());
        }
        sort_by_rank(&mut nodes, &blob.0);
        nodes
    }

    /// Waits until a node that has just started can know all others.
    pub(crate) async fn settle(&self) {
        if !self.node.peers().is_empty() {
            tokio::time::sleep_until(self.started + SETTLE_TIME).await;
        }
    }

    pub(crate) fn others(&self, blob: &BlobHash) -> Vec<NodeId> {
        self.nodes(blob).into_iter().filter(|node| *node != self.own()).collect()
    }

    pub(crate) async fn ask<Q: Serialize, A: DeserializeOwned>(
        &self,
        peer: NodeId,
        method: &str,
        request: &Q,
        time: Duration,
    ) -> BlobResult<A> {
        let (begun, client) = (Instant::now(), self.node.client(BLOBS).at(peer).deadline(time));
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
    fn is_away(&self, peer: NodeId) -> bool {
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
        let mut nodes = self.nodes(&BlobHash([0; 32]));
        nodes.retain(|node| !self.is_away(*node));
        self.ask_each(nodes, method, request).await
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
        iter(nodes).map(ask).buffer_unordered(ASKED).collect().await
    }

    /// Asks all nodes that store blobs, this one included.
    pub(crate) async fn ask_all<Q: Serialize, A: DeserializeOwned>(
        &self,
        method: &str,
        request: &Q,
    ) -> NodeResults<A> {
        self.ask_each(self.nodes(&BlobHash([0; 32])), method, request).await
    }

    /// Asks all other nodes that store blobs.
    pub(crate) async fn ask_others<Q: Serialize, A: DeserializeOwned>(
        &self,
        method: &str,
        request: &Q,
    ) -> NodeResults<A> {
        self.ask_each(self.others(&BlobHash([0; 32])), method, request).await
    }

    /// Other nodes that have a blob.
    async fn holders(&self, blob: BlobHash) -> BlobResult<Vec<NodeId>> {
        if let Some((at, nodes)) = lock(&self.known).get(&blob)
            && at.elapsed() < KNOWN_TIME
            && !nodes.is_empty()
        {
            return Ok(nodes.clone());
        }
        self.settle().await;
        let (mut found, mut silent, asked) = (Vec::new(), Vec::new(), &vec![blob]);
        let ask = |node| async move { (node, self.ask(node, "have", asked, ANSWER_TIME).await) };
        let mut answers = std::pin::pin!(iter(self.others(&blob)).map(ask).buffer_unordered(ASKED));
        loop {
            let next = match found.is_empty() {
                true => answers.next().await,
                // No reader waits for a silent node if another one has the blob.
                false => timeout(OTHERS_TIME, answers.next()).await.unwrap_or_default(),
            };
            let Some((node, answer)) = next else { break };
            match answer {
                Ok(answer) if Vec::<bool>::eq(&answer, &[true]) => found.push(node),
                Ok(_) => {}
                Err(_) => silent.push(node.to_string()),
            }
        }
        if found.is_empty() && !silent.is_empty() {
            let silent = silent.join(", ");
            let text = format!("no node that answers has the blob; these do not answer: {silent}");
            return Err(BlobError::Unreachable(text));
        }
        if found.is_empty() {
            return Err(BlobError::NotFound(blob));
        }
        self.note(blob, found.clone());
        Ok(found)
    }

    fn note(&self, blob: BlobHash, nodes: Vec<NodeId>) {
        let mut known = lock(&self.known);
        if known.len() >= MAX_KNOWN && !known.contains_key(&blob) {
            known.pop_first();
        }
        known.insert(blob, (Instant::now(), nodes));
    }

    fn doubt(&self, blob: BlobHash, holder: NodeId) {
        if let Some((_, nodes)) = lock(&self.known).get_mut(&blob) {
            nodes.retain(|node| *node != holder);
        }
    }

    /// Gets a piece of a blob from another node that has it. Pieces come from several nodes in turn.
    async fn fetch(&self, blob: BlobHash, piece: BlobHash) -> BlobResult<Bytes> {
        // The second round is for nodes that came back or got the blob meanwhile.
        for _ in 0..2 {
            let mut holders = self.holders(blob).await?;
            let first = usize::from(piece.0[0]) % holders.len();
            holders.rotate_left(first);
            for holder in holders {
                let get = Get { blob, piece, is_routed: false };
                match self.ask::<_, Option<Bytes>>(holder, "get", &get, PIECE_TIME).await {
                    Ok(Some(bytes)) if piece.kind_of(&bytes).is_some() => return Ok(bytes),
                    Ok(Some(_)) => {
                        tracing::warn!(target: "net::blobs", %holder, %piece, "a node sent wrong bytes");
                    }
                    Ok(None) => {}
                    Err(error) => {
                        tracing::info!(target: "net::blobs", %holder, %error, "another node is asked");
                    }
                }
                self.doubt(blob, holder);
            }
        }
        Err(BlobError::Incomplete(blob))
    }

    /// A piece of a blob, wherever it is.
    pub(crate) async fn get(&self, get: Get) -> BlobResult<Option<Bytes>> {
        if let Some(piece) = self.store.run(move |store| store.read(get)).await? {
            return Ok(Some(piece.bytes));
        }
        if !get.is_routed {
            return Ok(None);
        }
        match self.fetch(get.blob, get.piece).await {
            // Its root is damaged on all its nodes.
            Err(BlobError::NotFound(blob)) if crate::gateway::info(self, blob).await.is_some() => {
                Err(BlobError::Incomplete(blob))
            }
            fetched => fetched.map(Some),
        }
    }

    /// Copies what is missing here of a blob, and records it. Counts the bytes that were copied. Returns
    /// whether the node did not keep the blob before.
    pub(crate) async fn complete(&self, record: &Record, copied: &AtomicU64) -> BlobResult<bool> {
        for _ in 0..MAX_LOOKS {
            let to_keep = record.clone();
            let missing = match self.store.run(move |store| store.keep(&to_keep)).await? {
                Kept::Missing(missing) => missing,
                kept => return Ok(kept == Kept::Now),
            };
            let copies = iter(missing).map(|piece| async move {
                let bytes = self.fetch(record.hash, piece).await?;
                let len = bytes.len() as u64;
                let is_node = piece.kind_of(&bytes) == Some(true);
                let charge = self.teams.as_ref().and(record.team.clone()).map(Charge::copy);
                self.store.run(move |store| store.put(&bytes, is_node, charge.as_ref())).await?;
                copied.fetch_add(len, Ordering::Relaxed);
                Ok::<(), BlobError>(())
            });
            copies.buffer_unordered(PARALLEL).try_for_each(|()| std::future::ready(Ok(()))).await?;
        }
        Err(BlobError::Incomplete(record.hash))
    }

    /// Does what another node asked for with [`Peers::hold_at`].
    pub(crate) async fn hold(&self, hold: StoreCopy, copied: &AtomicU64) -> BlobResult<Vec<u64>> {
        let from = hold.from.into_iter().map(NodeId).filter(|node| *node != self.own());
        self.note(hold.record.hash, from.collect());
        if !hold.is_urgent && self.store.run(|store| store.pressure()).await? == Pressure::Full {
            return Err(BlobError::DiskFull(self.own().to_string()));
        }
        let is_new = self.complete(&hold.record, copied).await?;
        Ok(if is_new { vec![self.own().0] } else { Vec::new() })
    }

    /// Has another node store a copy, and returns whether it is a new one.
    pub(crate) async fn hold_at(
        &self,
        peer: NodeId,
        hold: &StoreCopy,
        copied: &AtomicU64,
    ) -> BlobResult<bool> {
        let silent = || BlobError::Unreachable(format!("node {peer} does not answer"));
        let begun = Instant::now();
        let held = async {
            let client = self.node.client(STORAGE).at(peer);
            let mut steps = client.server_stream::<_, BlobResult<Step>>(HOLD, hold).await?;
            loop {
                let step = timeout(STEP_TIME, steps.next()).await.ok().flatten();
                match step.ok_or_else(silent)??? {
                    Step::Copied(bytes) => drop(copied.fetch_add(bytes, Ordering::Relaxed)),
                    Step::Held(new) => return Ok(!new.is_empty()),
                }
            }
        };
        let held = self.node.while_alive(peer, held).await.unwrap_or_else(|| Err(silent()));
        self.note_answer(peer, begun, held.as_ref().err());
        held
    }

    /// Waits a moment for so many nodes that store blobs.
    pub(crate) async fn find_nodes(&self, blob: &BlobHash, count: usize) {
        let are_known = |_: &MeshNode| (self.nodes(blob).len() >= count).then_some(());
        let _ = timeout(SEARCH_TIME, self.node.until(are_known)).await;
    }

    /// Has so many nodes store a blob, where some have it. Returns all that have it then, and why others do
    /// not.
    pub(crate) async fn spread(
        &self,
        record: &Record,
        mut held: Vec<NodeId>,
        copied: &AtomicU64,
    ) -> (Vec<NodeId>, Option<BlobError>) {
        let from: Vec<u64> = held.iter().map(|node| node.0).collect();
        let conditions = self.reconciler.conditions();
        let mut candidates = self.others(&record.hash);
        candidates.retain(|node| {
            !from.contains(&node.0) && !self.node.is_silent(*node) && conditions.takes_work(*node)
        });
        let (mut doubtful, candidates): (Vec<NodeId>, Vec<NodeId>) =
            candidates.into_iter().partition(|node| self.is_away(*node));
        // Others would have to be dialled, for each blob again.
        doubtful.retain(|node| self.node.has_session(*node));
        let hold = |is_urgent| StoreCopy { record: record.clone(), from: from.clone(), is_urgent };
        let (usual, urgent) = (hold(false), hold(true));
        let mut candidates: VecDeque<(NodeId, &StoreCopy)> =
            candidates.into_iter().map(|node| (node, &usual)).collect();
        let (mut copying, mut last) = (FuturesUnordered::new(), None);
        loop {
            while held.len() + copying.len() < record.wanted()
                && let Some((node, hold)) = candidates.pop_front()
            {
                let copy = self.hold_at(node, hold, copied);
                copying.push(async move { (node, hold.is_urgent, copy.await) });
            }
            match copying.next().await {
                Some((node, _, Ok(_))) => held.push(node),
                // One that is almost full is asked again once all others were.
                Some((node, false, Err(BlobError::DiskFull(_)))) => {
                    candidates.push_back((node, &urgent));
                }
                Some((_, _, Err(error))) => last = Some(error),
                // A blob on one node is lost with its disk.
                None if held.len() < record.wanted().min(SAFE_COPIES) && !doubtful.is_empty() => {
                    candidates.extend(doubtful.drain(..).map(|node| (node, &usual)));
                }
                None => return (held, last),
            }
        }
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
        let (peers, peer) = (&storage.peers, second.node_id());
        // Each node hears of the other one at a time of its own.
        for own in [peers, &other.peers] {
            own.node.until(|_| (own.nodes(&BlobHash([0; 32])).len() == 2).then_some(())).await;
        }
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
