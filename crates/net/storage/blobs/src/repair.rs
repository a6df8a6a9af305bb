//! Keeps blobs on as many nodes as their names say, and removes what nothing keeps.
//!
//! Invariants: of the nodes that have a blob, the one that ranks first for it has others copy it, so that they
//! do not all do so at once. Copies on a node in maintenance are not replaced, even while it is away.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use net_node::{NodeId, sort_by_rank};
use net_reconcile::Task;
use tokio::time::Instant;

use crate::peers::Peers;
use crate::protocol::Collect;
use crate::record::Record;
use crate::store::{Store, unix_ms};
use crate::{BlobError, BlobHash, Pressure, overflow};

/// Time between two looks at the blobs of this node.
const INTERVAL: Duration = Duration::from_secs(20);
/// Looks in which copies are missing before others are made. A node that starts again is not replaced.
const PATIENCE: u32 = 3;
/// Looks between two collections: an hour.
const COLLECTION: u32 = 180;
/// The same while the room is almost used up: ten minutes.
const PRESSED_COLLECTION: u32 = 30;
/// Time for which pieces stay that nothing keeps, usually and while the node or a team is short of room.
const UNKEPT_TIME: Duration = Duration::from_secs(24 * 3_600);
const SHORT_UNKEPT_TIME: Duration = Duration::from_secs(3_600);

/// Restores missing copies and removes unused blobs.
pub(crate) struct Repair {
    peers: Arc<Peers>,
    /// The number of looks in which copies of a blob were missing.
    short: BTreeMap<BlobHash, u32>,
    next: Instant,
    looks: u32,
}

impl Repair {
    pub(crate) fn new(peers: Arc<Peers>) -> Self {
        Self { peers, short: BTreeMap::new(), next: Instant::now() + INTERVAL, looks: 0 }
    }
}

impl Task for Repair {
    async fn reconcile(&mut self) -> Duration {
        let wait = self.next.saturating_duration_since(Instant::now());
        if !wait.is_zero() {
            return wait;
        }
        self.looks = self.looks.wrapping_add(1);
        let is_thorough = self.looks.is_multiple_of(COLLECTION);
        scan(&self.peers, &mut self.short, is_thorough).await;
        if let Err(error) = tidy(&self.peers, self.looks).await {
            tracing::warn!(target: "net::blobs", %error, "pieces that nothing keeps are not removed");
        }
        self.next = Instant::now() + INTERVAL;
        INTERVAL
    }
}

/// Removes what nothing keeps once an hour. While the room is almost used up it does so more often, and moves
/// blobs away.
async fn tidy(peers: &Peers, looks: u32) -> Result<(), BlobError> {
    let usage = peers.store.run(Store::usage).await?;
    let is_high = usage.pressure > Pressure::Low || usage.needs_room();
    let has_moved =
        is_high && peers.store.overflows && overflow::relieve(peers, UNKEPT_TIME).await?;
    let every = if is_high { PRESSED_COLLECTION } else { COLLECTION };
    if has_moved || looks.is_multiple_of(every) {
        let begun = peers.reconciler.begin("remove unused pieces", "blobs", "no name keeps them");
        let Some(begun) = begun else { return Ok(()) };
        let age = if usage.needs_room() { SHORT_UNKEPT_TIME } else { UNKEPT_TIME };
        let collect = Collect { age_ms: age.as_millis() as u64, is_dry: false };
        let collected = peers.store.run(move |store| store.collect(collect, unix_ms())).await;
        begun.end(collected.as_ref().map(drop).map_err(ToString::to_string));
        collected?;
    }
    Ok(())
}

/// The nodes that have a blob, and how many have it that are away for a maintenance. These do not say what they
/// have: each counts as if it had every blob. A copy that is missing for another reason is made after the
/// maintenance.
struct Holders {
    present: Vec<NodeId>,
    resting: usize,
}

/// Looks at all blobs of this node, and at all their pieces if it `is_thorough`. `short` has the number of
/// looks in which copies of a blob were missing. Ends early if the mesh is frozen and something is to be done.
async fn scan(peers: &Peers, short: &mut BTreeMap<BlobHash, u32>, is_thorough: bool) {
    let mut after = None;
    loop {
        let page = peers.store.records(after);
        let Some(last) = page.last() else { return };
        after = Some(last.hash);
        let blobs: Vec<BlobHash> = page.iter().map(|record| record.hash).collect();
        let mut holders = vec![vec![peers.own()]; blobs.len()];
        let conditions = peers.reconciler.conditions();
        let resting = conditions.nodes.keys().filter(|node| conditions.is_in_maintenance(**node));
        let mut resting: BTreeSet<NodeId> = resting.copied().collect();
        for (node, answer) in peers.ask_others::<_, Vec<Option<Record>>>("known", &blobs).await {
            if answer.is_ok() {
                resting.remove(&NodeId(node));
            }
            for (at, theirs) in answer.into_iter().flatten().enumerate().take(blobs.len()) {
                let Some(theirs) = theirs.filter(|theirs| theirs.hash == blobs[at]) else {
                    continue;
                };
                if theirs.wanted() > 0 {
                    holders[at].push(NodeId(node));
                }
                if let Err(error) = peers.store.run(move |store| store.merge(&theirs)).await {
                    tracing::warn!(target: "net::blobs", %error, "names of a blob are not taken over");
                }
            }
        }
        resting.remove(&peers.own());
        for (blob, present) in blobs.into_iter().zip(holders) {
            if is_thorough {
                match restore(peers, blob).await {
                    Ok(RepairOutcome::Frozen) => return,
                    Ok(RepairOutcome::Done) => {}
                    Err(error) => {
                        tracing::warn!(target: "net::blobs", %blob, %error, "a blob is damaged on this node");
                    }
                }
            }
            match tend(peers, blob, Holders { present, resting: resting.len() }, short).await {
                Ok(RepairOutcome::Frozen) => return,
                Ok(RepairOutcome::Done) => {}
                Err(error) => {
                    tracing::warn!(target: "net::blobs", %blob, %error, "a blob has too few copies");
                }
            }
        }
    }
}

/// What came of a look at a blob.
enum RepairOutcome {
    /// What was due was done.
    Done,
    /// Something is due, and the mesh is frozen.
    Frozen,
}

/// Does something for a blob, unless the mesh is frozen.
async fn act(
    peers: &Peers,
    what: &str,
    blob: BlobHash,
    reason: &str,
    work: impl Future<Output = Result<(), BlobError>>,
) -> Result<RepairOutcome, BlobError> {
    let Some(begun) = peers.reconciler.begin(what, &format!("blob {blob}"), reason) else {
        return Ok(RepairOutcome::Frozen);
    };
    let done = work.await;
    begun.end(done.as_ref().copied().map_err(ToString::to_string));
    done.map(|()| RepairOutcome::Done)
}

/// Copies pieces again that this node has lost.
async fn restore(peers: &Peers, blob: BlobHash) -> Result<RepairOutcome, BlobError> {
    let Some(record) = peers.store.record(&blob).filter(|record| record.wanted() > 0) else {
        return Ok(RepairOutcome::Done);
    };
    if peers.store.run(move |store| store.is_whole(blob)).await? {
        return Ok(RepairOutcome::Done);
    }
    // The lost pieces still count for their team.
    let record = Record { team: None, ..record };
    let work = async { peers.complete(&record, &AtomicU64::new(0)).await.map(drop) };
    act(peers, "restore blob", blob, "this node has lost pieces of it", work).await
}

/// Copies a blob if it is on too few nodes for too long.
async fn tend(
    peers: &Peers,
    blob: BlobHash,
    holders: Holders,
    short: &mut BTreeMap<BlobHash, u32>,
) -> Result<RepairOutcome, BlobError> {
    let Some(record) = peers.store.record(&blob).filter(|record| record.wanted() > 0) else {
        short.remove(&blob);
        return Ok(RepairOutcome::Done);
    };
    let Holders { present, resting } = holders;
    let mut ranks = present.clone();
    sort_by_rank(&mut ranks, &blob.0);
    let conditions = peers.reconciler.conditions();
    let nodes = peers.nodes(&blob);
    let able = nodes.iter().filter(|id| present.contains(id) || conditions.takes_work(**id));
    let needed = record.wanted().min(able.count() + resting);
    if present.len() + resting >= needed || ranks.first() != Some(&peers.own()) {
        short.remove(&blob);
        return Ok(RepairOutcome::Done);
    }
    let looks = short.entry(blob).or_default();
    *looks += 1;
    // A single copy is lost with its disk.
    if *looks < PATIENCE && present.len() > 1 {
        return Ok(RepairOutcome::Done);
    }
    let reason = format!("it has {} of {needed} copies", present.len());
    let work = async {
        let (_, fault) = peers.spread(&record, present, &AtomicU64::new(0)).await;
        fault.map_or(Ok(()), Err)
    };
    let done = act(peers, "copy blob", blob, &reason, work).await;
    if !matches!(done, Ok(RepairOutcome::Frozen)) {
        short.remove(&blob);
    }
    done
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::io::Cursor;
    use std::net::{Ipv4Addr, SocketAddr};

    use net_node::{EntityKeypair, MeshConfig, MeshNode, MeshSecret, PeerAddr};
    use net_reconcile::{Conditions, Service};
    use net_types::UnixMillis;

    use super::*;
    use crate::{BlobStorage, KeepOptions};

    async fn start(
        folder: &std::path::Path,
        seed: u8,
        first: Option<&MeshNode>,
    ) -> (MeshNode, BlobStorage) {
        let bind = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0);
        let secret = MeshSecret::from_cookie("repair");
        let config = MeshConfig::new(EntityKeypair::from_seed([seed; 32]), secret, bind);
        let node = MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap();
        if let Some(first) = first {
            let place = PeerAddr::direct(first.entity_id(), first.local_addr());
            node.connect(&place).await.unwrap();
        }
        let storage = BlobStorage::start(&node, &folder.join(seed.to_string())).await.unwrap();
        (node, storage)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn copies_are_replaced_after_a_maintenance_and_not_on_a_cordoned_node() {
        let folder = tempfile::tempdir().unwrap();
        let (first, storage) = start(folder.path(), 1, None).await;
        let mut others = [
            start(folder.path(), 2, Some(&first)).await,
            start(folder.path(), 3, Some(&first)).await,
        ];
        let options = KeepOptions { replicas: 2, ..KeepOptions::named("a") };
        let stored = storage.blobs().put(Cursor::new(vec![1; 99]), &options).await.unwrap();
        if stored.nodes.contains(&others[1].0.node_id()) {
            others.swap(0, 1);
        }
        let [(holder, _), (other, _other)] = others;
        holder.shutdown().await;
        let copies = async |apart: Option<(NodeId, Service)>| {
            let nodes = apart.into_iter().collect();
            let conditions = Conditions { nodes, ..Conditions::default() };
            storage.peers.reconciler.set_conditions(conditions);
            let mut short = BTreeMap::new();
            for _ in 0..PATIENCE {
                scan(&storage.peers, &mut short, false).await;
            }
            storage.blobs().info(stored.hash).await.unwrap().unwrap().nodes.len()
        };
        let until = UnixMillis(u64::MAX);
        assert_eq!(copies(Some((holder.node_id(), Service::Maintenance { until }))).await, 1);
        assert_eq!(copies(Some((other.node_id(), Service::Cordoned))).await, 1);
        assert_eq!(copies(None).await, 2);
        let actions = storage.peers.reconciler.actions();
        let reasons: Vec<&str> = actions.iter().map(|action| action.reason.as_str()).collect();
        assert_eq!(reasons, ["it has 1 of 2 copies"]);
    }
}
