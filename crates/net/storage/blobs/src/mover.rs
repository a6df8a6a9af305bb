//! Rebalances healthy blobs: towards their configured layout, their readers, and emptier disks.
//!
//! Invariants:
//! - One blob moves at a time, at a limited rate.
//! - No move raises the risk of a loss.
//! - A blob that is read on this node is not moved away to even out disk usage.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use net_node::NodeId;
use net_placement::{Move, Topology};
use net_reconcile::Task;
use net_types::lock;
use tokio::time::Instant;

use crate::BlobHash;
use crate::census::View;
use crate::groups::{Finding, context};
use crate::layout::{Change, Layout, Placed};
use crate::limits::{MAX_READ_BLOBS, MOVE_BYTES_PER_SECOND};
use crate::peers::Peers;
use crate::protocol::{BlobResult, NodeResults, PAGE};
use crate::store::unix_ms;

/// Time between two checks whether there is something to do.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of blobs that one pass over the records finds for moves, the coldest first; 40 bytes each.
const MAX_COLDEST_BLOBS: usize = 16_384;
/// Time after which that list is out of date.
const LIST_TIME: Duration = Duration::from_secs(600);
/// Time until an overloaded node tries again that could move nothing, unless the nodes or its load change.
const STUCK_RETRY_DELAY: Duration = Duration::from_secs(3_600);
/// Reads from which on a blob is hot.
const HOT_READS: f64 = 8.0;
/// Time until a hot blob is looked at again.
const OFFER_TIME: Duration = Duration::from_secs(300);
/// A copy moves to a node whose clients read it so many times as often.
const CLEAR_GAIN: f64 = 2.0;

/// The moves of this node.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    /// Copies and shards that it has given up, and their bytes.
    pub(crate) blobs: AtomicU64,
    pub(crate) bytes: AtomicU64,
    /// Whether it has given any up since the last collection.
    pub(crate) has_remnants: AtomicBool,
    /// Blobs that it has found and is about to move.
    pub(crate) waiting: AtomicU64,
    /// Bytes of the copies that are moving here.
    pub(crate) arriving_bytes: AtomicU64,
}

/// An overloaded node has found nothing to move.
struct Stuck {
    since: Instant,
    context: u64,
    used_bytes: u64,
}

/// The task that moves blobs.
pub(crate) struct Mover {
    peers: Arc<Peers>,
    /// The placement group that is being tidied, and the last blob of it that was looked at.
    tidied: Option<(u32, BlobHash)>,
    coldest: VecDeque<BlobHash>,
    listed: Instant,
    /// Where the next list of the coldest blobs begins.
    after: Option<(u64, BlobHash)>,
    /// The hot blobs that were looked at lately.
    offered: HashMap<BlobHash, Instant>,
    has_moved: bool,
    rest: Option<Stuck>,
}

impl Task for Mover {
    async fn reconcile(&mut self) -> Duration {
        let has_more = self.step().await.unwrap_or_else(|error| {
            tracing::warn!(target: "net::blobs", %error, "cannot move blobs; retrying");
            false
        });
        self.peers.store.moves.waiting.store(0, Ordering::Relaxed);
        if has_more { Duration::ZERO } else { CHECK_INTERVAL }
    }
}

/// The next change of a blob that lacks nothing. Nodes that operators have set apart keep what they have.
pub(crate) fn next_optional_change(
    peers: &Peers,
    placed: &Placed,
    topology: &Topology,
) -> Option<Change> {
    let conditions = peers.reconciler.conditions();
    let change = placed.next_change(topology)?;
    let is_allowed = match change {
        Change::Add(_) => true,
        Change::Remove(node) | Change::Convert(node, _) | Change::Move(Move { from: node, .. }) => {
            conditions.takes_work(node)
        }
    };
    (is_allowed && placed.missing(topology.nodes.len()) == 0).then_some(change)
}

impl Mover {
    pub(crate) fn new(peers: Arc<Peers>) -> Self {
        let coldest = VecDeque::new();
        let listed = Instant::now();
        let offered = HashMap::new();
        Self {
            peers,
            tidied: None,
            offered,
            coldest,
            listed,
            after: None,
            has_moved: false,
            rest: None,
        }
    }

    /// Does a little of each kind of work. Returns whether there is more.
    pub(crate) async fn step(&mut self) -> BlobResult<bool> {
        let peers = &self.peers;
        if peers.reconciler.conditions().freeze.is_some() || !peers.agrees_on_policies() {
            return Ok(false);
        }
        Ok(self.attract().await? | self.tidy().await? | self.relieve().await?)
    }

    fn set_waiting(&self, blobs: usize) {
        self.peers.store.moves.waiting.store(blobs as u64, Ordering::Relaxed);
    }

    /// Makes one change of a blob, if `choose` still finds it with the newest holders.
    async fn move_once(
        &self,
        (placed, view): (&Placed, &mut View),
        reason: &str,
        choose: impl Fn(&Placed, &Topology) -> Option<Change>,
    ) -> bool {
        let mut is_first = true;
        let next = |placed: &Placed, topology: &Topology| {
            choose(placed, topology).filter(|_| std::mem::take(&mut is_first))
        };
        let work = self.peers.change(placed, view, true, next);
        self.peers.act(("move blob", reason), placed.hash, work).await == Finding::Settled
    }

    /// The hottest blob that was not looked at lately.
    fn next_hot(&mut self) -> Option<BlobHash> {
        self.offered.retain(|_, at| at.elapsed() < OFFER_TIME);
        let heat = lock(&self.peers.heat);
        let mut hot = heat.hottest(HOT_READS, unix_ms()).into_iter().map(|(blob, _)| *blob);
        let blob = hot.find(|blob| !self.offered.contains_key(blob))?;
        (self.offered.len() < MAX_READ_BLOBS).then(|| self.offered.insert(blob, Instant::now()))?;
        Some(blob)
    }

    /// Moves a copy of a hot blob here, from the holder whose clients read it least.
    async fn attract(&mut self) -> BlobResult<bool> {
        let Some(blob) = self.next_hot() else { return Ok(false) };
        let peers = &self.peers;
        let own = self.peers.own();
        if peers.store.run(move |store| store.record(&blob)).await?.is_some_and(|it| it.is_copy()) {
            return Ok(true);
        }
        let mut view = peers.view();
        let Some(census) = peers.census(vec![blob], peers.present(), &view).await?.0.pop() else {
            return Ok(true);
        };
        let placed = census.placed;
        let conditions = peers.reconciler.conditions();
        let answers: NodeResults<f64> = peers.ask_each(placed.nodes(), "reads", &blob).await;
        let own_reads = lock(&peers.heat).reads(&blob, unix_ms());
        let colder =
            answers.into_iter().filter_map(|(node, reads)| Some((reads.ok()?, NodeId(node))));
        let colder = colder
            .filter(|(reads, node)| reads * CLEAR_GAIN < own_reads && conditions.takes_work(*node));
        let mut colder: Vec<(f64, NodeId)> = colder.collect();
        colder.sort_by(|a, b| a.0.total_cmp(&b.0));
        let choose = |placed: &Placed, topology: &Topology| {
            let mut moves = colder.iter().map(|(_, from)| Move { from: *from, to: own });
            let change = moves.find(|change| placed.may_move(topology, *change))?;
            matches!(placed.layout, Layout::Copies(_)).then_some(Change::Move(change))
        };
        if choose(&placed, &view.topology).is_some() {
            self.set_waiting(1);
            self.move_once((&placed, &mut view), "it is read often through this node", choose)
                .await;
        }
        Ok(true)
    }

    /// The next page of blobs from the groups in which a look has found work.
    async fn untidy_page(&mut self) -> BlobResult<Vec<BlobHash>> {
        let mut page = Vec::new();
        while page.len() < PAGE {
            let next = self.tidied.take().map(|(group, after)| (group, Some(after)));
            let next = next.or_else(|| Some((lock(&self.peers.untidy).pop_first()?, None)));
            let Some((group, after)) = next else { break };
            let records = self.peers.store.run(move |store| store.records_of(group, after)).await?;
            page.extend(records.iter().take(PAGE - page.len()).map(|record| record.hash));
            self.tidied = page.get(PAGE - 1).map(|last| (group, *last));
        }
        Ok(page)
    }

    /// Brings a page of blobs into their layouts.
    async fn tidy(&mut self) -> BlobResult<bool> {
        let page = self.untidy_page().await?;
        if page.is_empty() {
            return Ok(false);
        }
        let peers = &*self.peers;
        let mut view = self.peers.view();
        let next =
            |placed: &Placed, topology: &Topology| next_optional_change(peers, placed, topology);
        let mut found = peers.census(page, peers.present(), &view).await?.0;
        found.retain(|it| {
            it.placed.leader() == Some(peers.own()) && next(&it.placed, &view.topology).is_some()
        });
        for (at, placed) in found.iter().map(|census| &census.placed).enumerate() {
            if view.policies != peers.store.policies() {
                break;
            }
            self.set_waiting(found.len() - at);
            let has_shards = placed.holders.iter().any(|holder| holder.shard.is_some());
            let (what, reason) = match placed.layout {
                Layout::Shards(code) => ("encode blob", format!("a policy asks for {code} shards")),
                Layout::Copies(_) if has_shards => {
                    ("decode blob", "it is to have whole copies".into())
                }
                Layout::Copies(count) if placed.holders.len() > count => {
                    ("remove copy", format!("it has {} of {count} copies", placed.holders.len()))
                }
                Layout::Copies(_) => ("move blob", "its copies can be further apart".into()),
            };
            peers
                .act((what, &reason), placed.hash, peers.change(placed, &mut view, true, next))
                .await;
        }
        Ok(true)
    }

    /// Whether this node has clearly more than another one, and may find something to move.
    fn is_due(&mut self, topology: &Topology) -> bool {
        let own = self.peers.own();
        if !topology.is_overloaded(own) || !self.peers.reconciler.conditions().takes_work(own) {
            return false;
        }
        let used_bytes = used_bytes(topology, own);
        self.rest.take_if(|rest| {
            rest.since.elapsed() >= STUCK_RETRY_DELAY
                || rest.context != context(topology)
                || used_bytes > rest.used_bytes + rest.used_bytes / 10
        });
        self.rest.is_none()
    }

    /// Lists the next coldest blobs. If the last list gave no move, the node pauses first.
    async fn list_coldest(&mut self, topology: &Topology) -> BlobResult<()> {
        let heat = lock(&self.peers.heat).clone();
        let after = self.after;
        let found = self
            .peers
            .store
            .run(move |store| store.coldest(&heat, after, MAX_COLDEST_BLOBS))
            .await?;
        self.after = found.last().copied().filter(|_| found.len() == MAX_COLDEST_BLOBS);
        self.coldest = found.into_iter().map(|(_, blob)| blob).collect();
        (self.listed, self.has_moved) = (Instant::now(), false);
        self.pause_if_done(topology);
        Ok(())
    }

    fn pause_if_done(&mut self, topology: &Topology) {
        if self.coldest.is_empty() && !self.has_moved {
            let context = context(topology);
            let used_bytes = used_bytes(topology, self.peers.own());
            self.rest = Some(Stuck { since: Instant::now(), context, used_bytes });
        }
    }

    /// Moves cold blobs to emptier nodes for about a second.
    async fn relieve(&mut self) -> BlobResult<bool> {
        if !self.is_due(&self.peers.topology()) {
            if !self.coldest.is_empty() && self.listed.elapsed() >= LIST_TIME {
                (self.coldest, self.after) = Default::default();
            }
            return Ok(false);
        }
        // Other nodes may move blobs to the same targets.
        let peers = self.peers.clone();
        let own = self.peers.own();
        peers.survey().await;
        let mut view = peers.view();
        if !view.topology.is_overloaded(own) {
            return Ok(false);
        }
        if self.coldest.is_empty() {
            self.list_coldest(&view.topology).await?;
        }
        let page: Vec<BlobHash> = self.coldest.drain(..PAGE.min(self.coldest.len())).collect();
        let mut found = peers.census(page, peers.present(), &view).await?.0;
        found.retain(|it| {
            lock(&peers.heat).reads(&it.placed.hash, unix_ms()) < HOT_READS / CLEAR_GAIN
        });
        let mut found = found.into_iter().map(|census| census.placed);
        let mut moved_bytes = 0;
        let choose = |placed: &Placed, topology: &Topology| placed.relief(topology, own);
        let mut failed = BTreeSet::new();
        while moved_bytes < MOVE_BYTES_PER_SECOND
            && view.topology.is_overloaded(own)
            && let Some(placed) = found.next()
        {
            let Some(Change::Move(change)) = choose(&placed, &view.topology) else { continue };
            self.set_waiting(found.len() + 1);
            let reason = format!("this node is fuller than node {}", change.to);
            if self.move_once((&placed, &mut view), &reason, choose).await {
                (self.has_moved, moved_bytes) = (true, moved_bytes + placed.bytes);
            } else if !failed.insert(change.to) {
                view.topology.nodes.entry(change.to).and_modify(|node| node.load = None);
            }
        }
        found.rev().for_each(|placed| self.coldest.push_front(placed.hash));
        self.pause_if_done(&peers.topology());
        Ok(moved_bytes > 0 || failed.is_empty())
    }
}

fn used_bytes(topology: &Topology, node: NodeId) -> u64 {
    topology.nodes.get(&node).and_then(|node| node.load).map_or(0, |load| load.used_bytes)
}
