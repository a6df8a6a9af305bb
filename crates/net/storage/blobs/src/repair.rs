//! Keeps blobs on as many nodes as their names say, and removes what nothing keeps.
//!
//! Invariants: of the nodes that have a blob, the one that ranks first for it has others copy it, so that they
//! do not all do so at once. Copies on a node in maintenance are not replaced, even while it is away.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::iter;
use net_node::{NodeId, sort_by_rank};
use net_reconcile::Task;
use tokio::time::Instant;

use crate::groups::{Due, Finding, Groups, fingerprint};
use crate::peers::{ANSWER_TIME, ASKED, Peers};
use crate::protocol::{BlobResult, Collect, PAGE};
use crate::record::Record;
use crate::store::unix_ms;
use crate::totals::Totals;
use crate::{BlobError, BlobHash, Pressure, overflow};

/// Time between two looks at the blobs of this node.
const INTERVAL: Duration = Duration::from_secs(20);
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
    groups: Groups,
    /// The digests of the other nodes that answered in the last look.
    digests: BTreeMap<NodeId, Vec<u64>>,
    next: Instant,
    looks: u32,
}

impl Repair {
    pub(crate) fn new(peers: Arc<Peers>) -> Self {
        let (groups, digests) = Default::default();
        Self { peers, groups, digests, next: Instant::now() + INTERVAL, looks: 0 }
    }
}

impl Task for Repair {
    async fn reconcile(&mut self) -> Duration {
        let wait = self.next.saturating_duration_since(Instant::now());
        if !wait.is_zero() {
            return wait;
        }
        self.looks = self.looks.wrapping_add(1);
        if let Err(error) = self.look().await {
            tracing::warn!(target: "net::blobs", %error, "cannot check the copies of blobs");
        }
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
    let usage = peers
        .store
        .run(|store| store.checked(store.segments.rest()).and_then(|()| store.usage()))
        .await?;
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

/// The nodes during one look.
struct Nodes {
    /// The others that answer and take new copies.
    willing: Vec<NodeId>,
    /// Nodes that are away for a maintenance. Each counts as if it had every blob, so a copy that is missing
    /// for another reason is made after the maintenance.
    resting: usize,
}

impl Repair {
    /// Asks the other nodes for the digests that have changed.
    async fn update_digests(&mut self) {
        let (peers, mut known) = (&self.peers, std::mem::take(&mut self.digests));
        let others = peers.others(&BlobHash([0; 32])).into_iter();
        let others: Vec<_> =
            others.map(|node| (node, known.remove(&node).unwrap_or_default())).collect();
        let ask = |(node, known): (NodeId, Vec<u64>)| async move {
            let asked = fingerprint(known.iter().copied());
            let new: Option<Vec<u64>> =
                peers.ask(node, "digests", &asked, ANSWER_TIME).await.ok()?;
            Some((node, new.unwrap_or(known)))
        };
        let answers: Vec<_> = iter(others).map(ask).buffer_unordered(ASKED).collect().await;
        self.digests = answers.into_iter().flatten().collect();
    }

    fn nodes(&self) -> Nodes {
        let conditions = self.peers.reconciler.conditions();
        let is_away = |node: &NodeId| *node != self.peers.own() && !self.digests.contains_key(node);
        let away = conditions.nodes.keys().filter(|node| is_away(node));
        Nodes {
            willing: self
                .digests
                .keys()
                .copied()
                .filter(|node| conditions.takes_work(*node))
                .collect(),
            resting: away.filter(|node| conditions.is_in_maintenance(**node)).count(),
        }
    }

    /// Looks at the blobs of the groups in which something has changed.
    async fn look(&mut self) -> BlobResult<()> {
        self.update_digests().await;
        let (peers, nodes) = (self.peers.clone(), self.nodes());
        let own = peers.store.segments.totals(Totals::clone);
        let context =
            fingerprint(nodes.willing.iter().map(|node| node.0).chain([nodes.resting as u64]));
        let due = self.groups.due(&own, &self.digests, context);
        let (mut page, mut findings) = (Vec::new(), BTreeMap::new());
        for due in &due {
            let (group, mut after) = (due.group, None);
            loop {
                let records = peers.store.run(move |store| store.records_of(group, after)).await?;
                after = records.last().filter(|_| records.len() == PAGE).map(|last| last.hash);
                // Small groups share a question to the other nodes.
                if page.len() + records.len() > PAGE {
                    self.check(std::mem::take(&mut page), &nodes, &mut findings).await?;
                }
                page.extend(
                    records
                        .into_iter()
                        .filter(|record| record.wanted() > 0)
                        .map(|record| (record, *due)),
                );
                if after.is_none() {
                    break;
                }
            }
        }
        self.check(page, &nodes, &mut findings).await?;
        for due in due {
            self.groups.note(due, findings.remove(&due.group).unwrap_or(Finding::Settled));
        }
        Ok(())
    }

    /// Compares blobs with the other nodes, and repairs them. Keeps the worst finding of each group.
    async fn check(
        &self,
        page: Vec<(Record, Due)>,
        nodes: &Nodes,
        findings: &mut BTreeMap<u32, Finding>,
    ) -> BlobResult<()> {
        if page.is_empty() {
            return Ok(());
        }
        let (peers, blobs) =
            (&self.peers, page.iter().map(|(record, _)| record.hash).collect::<Vec<_>>());
        let asked = self.digests.keys().copied().collect();
        let answers = peers.ask_each::<_, Vec<Option<Record>>>(asked, "known", &blobs).await;
        let is_unsure = answers.iter().any(|(_, answer)| answer.is_err());
        for (at, (mut record, due)) in page.into_iter().enumerate() {
            let (mut holders, mut has_news) = (Vec::new(), false);
            for (node, known) in &answers {
                let theirs = known.as_ref().ok().and_then(|known| known.get(at)?.as_ref());
                let Some(theirs) = theirs.filter(|theirs| theirs.hash == record.hash) else {
                    continue;
                };
                holders.extend(theirs.is_copy().then_some(NodeId(*node)));
                has_news |= theirs.check().is_ok() && record.merge(theirs);
            }
            // All names at once, since a release from one node would hide a newer name from another.
            if has_news {
                record.forget_released(0);
                let all = record.clone();
                if let Err(error) = peers.store.run(move |store| store.merge(&all)).await {
                    tracing::warn!(target: "net::blobs", %error, "names of a blob are not taken over");
                }
            }
            let finding = match (is_unsure, due.is_overdue) {
                (true, false) => Finding::Pending,
                (true, true) => {
                    tend(peers, record, holders, nodes, true).await.max(Finding::Failed)
                }
                (false, is_overdue) => tend(peers, record, holders, nodes, is_overdue).await,
            };
            let worst = findings.entry(due.group).or_insert(finding);
            *worst = finding.max(*worst);
        }
        Ok(())
    }
}

/// Does something for a blob, unless the mesh is frozen.
async fn act(
    peers: &Peers,
    (what, reason): (&str, &str),
    blob: BlobHash,
    work: impl Future<Output = BlobResult<()>>,
) -> Finding {
    let Some(begun) = peers.reconciler.begin(what, &format!("blob {blob}"), reason) else {
        return Finding::Pending;
    };
    let done = work.await;
    begun.end(done.as_ref().copied().map_err(ToString::to_string));
    let Err(error) = done else { return Finding::Settled };
    tracing::warn!(target: "net::blobs", %blob, %error, reason, "cannot {what}");
    Finding::Failed
}

/// Copies the pieces of a damaged blob again.
pub(crate) async fn restore(peers: &Peers, record: Record) -> Finding {
    // The damaged pieces still count for their team.
    let record = Record { team: None, ..record };
    let work = async { peers.complete(&record, &AtomicU64::new(0)).await.map(drop) };
    act(peers, ("restore blob", "its copy on this node is damaged"), record.hash, work).await
}

/// Repairs this node's copy of a blob, or copies the blob if it is on too few nodes. `holders` are the other
/// nodes with a sound copy.
async fn tend(
    peers: &Peers,
    record: Record,
    mut holders: Vec<NodeId>,
    nodes: &Nodes,
    is_overdue: bool,
) -> Finding {
    if record.wanted() == 0 {
        return Finding::Settled;
    }
    if record.is_damaged {
        return restore(peers, record).await;
    }
    holders.push(peers.own());
    sort_by_rank(&mut holders, &record.hash.0);
    let further = nodes.willing.iter().filter(|node| !holders.contains(node)).count();
    let needed = record.wanted().min(holders.len() + further + nodes.resting);
    if holders.len() + nodes.resting >= needed || holders.first() != Some(&peers.own()) {
        return Finding::Settled;
    }
    // A single copy is lost with its disk.
    if !is_overdue && holders.len() > 1 {
        return Finding::Pending;
    }
    let reason = format!("it has {} of {needed} copies", holders.len());
    let work = async {
        // The page may be old by now, and a copy must not bring a released name back.
        let blob = record.hash;
        let now = peers.store.run(move |store| store.record(&blob)).await?;
        let Some(record) = now.filter(Record::is_copy) else { return Ok(()) };
        let (held, fault) = peers.spread(&record, holders, &AtomicU64::new(0)).await;
        let (have, need) = (held.len(), record.wanted().min(needed - nodes.resting));
        match have >= need {
            true => Ok(()),
            false => {
                Err(fault.unwrap_or(BlobError::TooFewReplicas { have, need, why: String::new() }))
            }
        }
    };
    act(peers, ("copy blob", &reason), record.hash, work).await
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
            let mut repair = Repair::new(storage.peers.clone());
            for _ in 0..crate::groups::PATIENCE {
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
