//! The repair task: restores missing copies of blobs, and starts garbage collection.
//!
//! Invariants:
//! - Only the highest-ranked holder of a blob orders new copies, so that the holders do not all act at once.
//! - Copies on a node in maintenance are not replaced, even while the node is offline.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::iter;
use net_node::NodeId;
use net_placement::{Standing, Topology};
use net_reconcile::Task;
use net_types::lock;
use tokio::time::Instant;

use crate::census::{Census, View};
use crate::gateway::USUAL_REPLICAS;
use crate::groups::{Due, Finding, Groups, Round, Verdict, context, fingerprint};
use crate::layout::{Placed, margin};
use crate::limits::SHORT_RETENTION;
use crate::mover::next_optional_change;
use crate::peers::{ANSWER_TIME, PARALLEL_REQUESTS, Peers};
use crate::protocol::{BlobResult, Collect, PAGE};
use crate::record::Record;
use crate::store::unix_ms;
use crate::totals::Totals;
use crate::{BlobError, BlobHash, Pressure};

/// Time between two checks of the blobs of this node.
const INTERVAL: Duration = Duration::from_secs(20);
/// Looks between two collections: an hour.
const CHECKS_PER_GC: u32 = 180;
/// The same after moves, and while the disk is almost full: ten minutes.
const CHECKS_PER_URGENT_GC: u32 = 30;
/// Collections within one retention, at least. So a short retention is not prolonged by the wait for the next.
const GCS_PER_RETENTION: u32 = 4;

/// Restores missing copies and removes unused blobs.
pub(crate) struct Repair {
    peers: Arc<Peers>,
    groups: Groups,
    /// The digests of the other nodes that answered their last question.
    digests: BTreeMap<NodeId, Vec<u64>>,
    /// When the last periodic look began.
    asked_at: Option<Instant>,
    next: Instant,
    looks: u32,
}

impl Repair {
    pub(crate) fn new(peers: Arc<Peers>) -> Self {
        let (groups, digests) = Default::default();
        Self { peers, groups, digests, asked_at: None, next: Instant::now() + INTERVAL, looks: 0 }
    }
}

impl Task for Repair {
    async fn reconcile(&mut self) -> Duration {
        let wait = self.next.saturating_duration_since(Instant::now());
        if !wait.is_zero() {
            return wait;
        }
        self.looks = self.looks.wrapping_add(1);
        let begun = Instant::now();
        if let Err(error) = self.look().await {
            tracing::warn!(target: "net::blobs", %error, "cannot check the copies of blobs");
        }
        self.asked_at = Some(begun);
        if let Err(error) = tidy(&self.peers, self.looks).await {
            tracing::warn!(target: "net::blobs", %error, "pieces that nothing keeps are not removed");
        }
        self.next = Instant::now() + INTERVAL;
        INTERVAL
    }
}

/// Removes what nothing keeps once an hour, and more often after moves and while the disk is almost full.
async fn tidy(peers: &Peers, looks: u32) -> Result<(), BlobError> {
    let usage = peers
        .store
        .run(|store| store.checked(store.segments.rest()).and_then(|()| store.usage()))
        .await?;
    if usage.is_short() && usage.cache_bytes > 0 {
        peers
            .store
            .run(|store| {
                store.cache.expire(u64::MAX);
                Ok(())
            })
            .await?;
    }
    let is_high = usage.pressure > Pressure::Low || usage.needs_space();
    let every = match (is_high, peers.store.moves.has_remnants.load(Ordering::Relaxed)) {
        (true, true) => 1,
        (true, false) | (false, true) => CHECKS_PER_URGENT_GC,
        (false, false) => CHECKS_PER_GC,
    };
    let retention = peers.store.retention;
    let at_most = (retention / GCS_PER_RETENTION).div_duration_f64(INTERVAL) as u32;
    if looks.is_multiple_of(at_most.clamp(1, every)) {
        let begun = peers.reconciler.begin("remove unused pieces", "blobs", "no name keeps them");
        let Some(begun) = begun else { return Ok(()) };
        peers.store.moves.has_remnants.store(false, Ordering::Relaxed);
        let age = if usage.needs_space() { retention.min(SHORT_RETENTION) } else { retention };
        let collect = Collect { age_ms: age.as_millis() as u64, is_dry: false };
        let collected = peers.store.run(move |store| store.collect(collect, unix_ms())).await;
        begun.end(collected.as_ref().map(drop).map_err(ToString::to_string));
        collected?;
    }
    Ok(())
}

/// One look at the blobs of this node.
struct RepairPass<'p> {
    peers: &'p Peers,
    view: View,
    /// The other nodes that answer.
    asked: Vec<NodeId>,
    /// Nodes that are away for a maintenance. Each counts as if it had every blob, so a copy that is missing
    /// for another reason is made after the maintenance.
    resting: usize,
    due: BTreeMap<u32, (Due, Verdict)>,
}

impl Repair {
    /// Asks the nodes that are due for the digests that have changed.
    async fn update_digests(&mut self) {
        let peers = &self.peers;
        let mut known = std::mem::take(&mut self.digests);
        let nodes = peers.nodes();
        known.retain(|node, _| nodes.contains(node));
        let due = peers.due(self.asked_at, |node| known.contains_key(node));
        let others = due.into_iter().filter(|node| *node != peers.own());
        let others: Vec<_> =
            others.map(|node| (node, known.remove(&node).unwrap_or_default())).collect();
        let ask = |(node, known): (NodeId, Vec<u64>)| async move {
            let asked = fingerprint(known.iter().copied());
            let new: Option<Vec<u64>> =
                peers.ask(node, "digests", &asked, ANSWER_TIME).await.ok()?;
            Some((node, new.unwrap_or(known)))
        };
        let answers: Vec<_> =
            iter(others).map(ask).buffer_unordered(PARALLEL_REQUESTS).collect().await;
        self.digests = answers.into_iter().flatten().chain(known).collect();
    }

    /// Finds the groups in which something has changed.
    fn begin<'p>(&mut self, peers: &'p Peers) -> RepairPass<'p> {
        let mut view = peers.view();
        let conditions = peers.reconciler.conditions();
        let is_away = |node: &NodeId| *node != peers.own() && !self.digests.contains_key(node);
        for (_, node) in view.topology.nodes.iter_mut().filter(|(id, _)| is_away(id)) {
            node.standing = Standing::Closed;
        }
        let away = conditions.nodes.keys().filter(|node| is_away(node));
        let resting = away.filter(|node| conditions.is_in_maintenance(**node)).count();
        let nodes = view.topology.nodes.len();
        let round = Round {
            context: fingerprint([
                context(&view.topology),
                view.policies.digest(),
                resting as u64,
                conditions.tolerated_failures as u64,
            ]),
            is_mirror: nodes <= USUAL_REPLICAS
                && nodes == self.digests.len() + 1
                && view.policies.live().next().is_none(),
            now_ms: unix_ms(),
        };
        let due =
            self.groups.due(&peers.store.segments.totals(Totals::clone), &self.digests, round);
        let due = due.into_iter().map(|due| (due.group, (due, Verdict::default()))).collect();
        RepairPass { peers, view, asked: self.digests.keys().copied().collect(), resting, due }
    }

    /// Looks at the blobs of the groups in which something has changed.
    pub(crate) async fn look(&mut self) -> BlobResult<()> {
        self.update_digests().await;
        let peers = self.peers.clone();
        let nodes = (peers.nodes(), peers.present());
        let mut look = self.begin(&peers);
        let mut page = Vec::new();
        for group in look.due.keys().copied().collect::<Vec<_>>() {
            let mut after = None;
            loop {
                let records = peers.store.run(move |store| store.records_of(group, after)).await?;
                after = records.last().filter(|_| records.len() == PAGE).map(|last| last.hash);
                // Small groups share a question to the other nodes.
                if page.len() + records.len() > PAGE {
                    look.check(std::mem::take(&mut page)).await?;
                }
                page.extend(records.iter().filter(|it| it.wanted() > 0).map(|it| it.hash));
                if after.is_none() {
                    break;
                }
            }
        }
        look.check(page).await?;
        look.due.into_values().for_each(|(due, verdict)| self.groups.note(due, verdict));
        let Verdict { missing, unreadable, .. } = self.groups.verdict();
        peers.store.unreadable_blobs.store(unreadable, Ordering::Relaxed);
        *lock(&peers.store.missing_copies) = Some(missing);
        *lock(&peers.counted_among) = nodes;
        Ok(())
    }
}

impl RepairPass<'_> {
    /// The missing copies of a blob, if this node repairs it.
    fn missing(&self, placed: &Placed) -> u64 {
        let leads = placed.leader() == Some(self.peers.own());
        if leads { placed.missing(self.view.topology.nodes.len()) as u64 } else { 0 }
    }

    /// Compares a page of blobs with the other nodes, and repairs them.
    async fn check(&mut self, page: Vec<BlobHash>) -> BlobResult<()> {
        if page.is_empty() {
            return Ok(());
        }
        let (found, is_sure) = self.peers.census(page, self.asked.clone(), &self.view).await?;
        // The repairs may take long, and the count must not be 0 meanwhile.
        let missing = found.iter().map(|census| self.missing(&census.placed)).sum();
        if missing > 0 {
            let mut shown = lock(&self.peers.store.missing_copies);
            *shown = shown.max(Some(missing));
        }
        for census in found {
            let group = census.placed.hash.group();
            let is_overdue = self.due.get(&group).is_some_and(|(due, _)| due.is_overdue);
            let mut verdict = Verdict {
                finding: Finding::Pending,
                missing: self.missing(&census.placed),
                ..Verdict::default()
            };
            if is_sure || is_overdue {
                verdict = self.repair_blob(census, is_overdue).await;
            }
            if !is_sure {
                verdict.finding = verdict.finding.max(Finding::Failed);
            }
            self.due.entry(group).and_modify(|(_, all)| all.add(verdict));
        }
        Ok(())
    }

    /// Repairs this node's copy of a blob. If this node leads the holders, it also has missing copies made, and
    /// tells the mover of other work.
    async fn repair_blob(&mut self, census: Census, is_overdue: bool) -> Verdict {
        let Census { damaged, placed, wake_ms, .. } = census;
        let peers = self.peers;
        if let Some(record) = damaged {
            return Verdict { finding: restore(peers, record).await, ..Verdict::default() };
        }
        if placed.leader() != Some(peers.own()) {
            return Verdict::default();
        }
        let nodes = self.view.topology.nodes.len();
        let resting = self.resting;
        let mut missing = placed.missing(nodes);
        let mut next = |placed: &Placed, topology: &Topology| {
            missing = placed.missing(nodes);
            placed.next_change(topology).filter(|_| missing > resting)
        };
        let finding = if next_optional_change(peers, &placed, &self.view.topology).is_some() {
            lock(&peers.untidy).insert(placed.hash.group());
            Finding::Failed
        } else if next(&placed, &self.view.topology).is_none() {
            Finding::Settled
        } else if !is_overdue && margin(&placed.holders) > Some(0) {
            // A node that starts again is not replaced, unless the loss of one more disk would lose the blob.
            Finding::Pending
        } else {
            let has = placed.layout.useful(&placed.holders).len();
            let needed = placed.layout.needed();
            let reason = format!("it has {has} of {} copies", needed.min(nodes));
            let work = peers.change(&placed, &mut self.view, false, next);
            peers.act(("copy blob", &reason), placed.hash, work).await
        };
        let unreadable = margin(&placed.sources()).is_none().into();
        Verdict { finding, missing: missing as u64, unreadable, wake_ms }
    }
}

/// Copies the pieces of a damaged blob again.
pub(crate) async fn restore(peers: &Peers, record: Record) -> Finding {
    // The damaged pieces still count for their team. Only its data proves that a cold blob is whole.
    let record = Record { team: None, cold: None, ..record };
    let work = async { peers.complete(&record, &AtomicU64::new(0)).await };
    peers.act(("restore blob", "its copy on this node is damaged"), record.hash, work).await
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
            let address = PeerAddr::direct(first.entity_id(), first.local_addr());
            node.connect(&address).await.unwrap();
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
            let mut repair = Repair::new(storage.peers.clone());
            for _ in 0..crate::groups::CHECKS_BEFORE_REPAIR {
                repair.look().await.unwrap();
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
