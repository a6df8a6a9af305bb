//! Asks the nodes which of them hold given blobs, and applies changes to the set of holders.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use net_node::NodeId;
use net_placement::{Move, Standing, Topology};
use net_reconcile::Conditions;

use crate::gateway::USUAL_REPLICAS;
use crate::groups::Finding;
use crate::layout::{Change, Holder, Layout, Placed};
use crate::peers::{ANSWER_TIME, Peers};
use crate::policy::Policies;
use crate::protocol::{BlobResult, Leave, StoreCopy};
use crate::record::Record;
use crate::store::{Store, unix_ms};
use crate::{BlobError, BlobHash, Shard};

/// Maximum number of changes of one blob in a row. A code of 24 shards needs about 30.
const MAX_CHANGES: usize = 128;

/// The nodes and the policies during some work.
pub(crate) struct View {
    pub(crate) topology: Topology,
    pub(crate) policies: Arc<Policies>,
    pub(crate) conditions: Arc<Conditions>,
}

/// The copies of a blob whose names ask for so many. The usual number rises with what a cluster promises.
pub(crate) fn copies(named: usize, conditions: &Conditions) -> usize {
    if named < USUAL_REPLICAS { named } else { named.max(conditions.tolerated_failures + 1) }
}

/// What the nodes know of a blob that has a name.
pub(crate) struct Census {
    /// The record of a holder, with the names of all nodes.
    record: Record,
    /// This node's record, if its copy is damaged.
    pub(crate) damaged: Option<Record>,
    pub(crate) placed: Placed,
    /// When its age changes its layout, Unix milliseconds.
    pub(crate) wake_ms: Option<u64>,
}

impl Census {
    /// `records` has this node's record first.
    fn of(records: Vec<(NodeId, Record)>, own: NodeId, view: &View) -> Option<Self> {
        let live = || records.iter().filter(|(_, record)| record.wanted() > 0);
        let mut record = live().next()?.1.clone();
        for (_, theirs) in &records {
            record.merge(theirs);
        }
        record.forget_released(0);
        // A new holder must not get an upload that is known to be lost.
        let first_sound = live().find(|(_, record)| !record.is_damaged);
        record.cold =
            first_sound.and_then(|(_, it)| it.cold.clone()).filter(|_| record.shard.is_none());
        let holder =
            |(node, record): &(NodeId, Record)| Holder { node: *node, shard: record.shard };
        let all: Vec<Holder> = live().map(holder).collect();
        let wanted = copies(record.wanted(), &view.conditions);
        let (layout, wake_ms) =
            Layout::of((&record, wanted), &all, (&view.policies, &view.topology), unix_ms());
        // A damaged holder repairs itself, and a whole copy is the only other thing that it can take.
        let damaged = || live().filter(|(_, record)| record.is_damaged);
        let excluded = damaged().filter(|_| matches!(layout, Layout::Shards(_)));
        let sound = live().filter(|(_, record)| !record.is_damaged).map(holder);
        let (leaving, holders) = sound.partition(|it| view.conditions.is_leaving(it.node));
        let placed = Placed {
            hash: record.hash,
            bytes: live().map(|(_, record)| record.whole_bytes()).max().unwrap_or(0),
            wanted,
            layout,
            holders,
            leaving,
            excluded: excluded.map(|(node, _)| *node).collect(),
        };
        let damaged = damaged().find(|(node, _)| *node == own).map(|_| record.clone());
        Some(Self { record, damaged, placed, wake_ms })
    }
}

impl Peers {
    pub(crate) fn view(&self) -> View {
        let conditions = self.reconciler.conditions();
        View { topology: self.topology(), policies: self.store.policies(), conditions }
    }

    /// Asks some other nodes about a page of blobs, and takes over their names. Returns the blobs that have a
    /// name, and whether all nodes have answered.
    pub(crate) async fn census(
        &self,
        blobs: Vec<BlobHash>,
        mut asked: Vec<NodeId>,
        view: &View,
    ) -> BlobResult<(Vec<Census>, bool)> {
        asked.retain(|node| *node != self.own());
        let theirs = self.ask_each::<_, Vec<Option<Record>>>(asked, "known", &blobs).await;
        let is_complete = theirs.iter().all(|(_, answer)| answer.is_ok());
        let page = blobs.clone();
        let own: Vec<Option<Record>> = self
            .store
            .run(move |store| page.iter().map(|blob| store.record(blob)).collect())
            .await?;
        let mut found = Vec::new();
        for (at, (blob, own)) in blobs.into_iter().zip(own).enumerate() {
            let theirs = theirs.iter().filter_map(|(node, answer)| {
                let record = answer.as_ref().ok()?.get(at)?.clone()?;
                (record.hash == blob && record.check().is_ok()).then_some((NodeId(*node), record))
            });
            let records = own.clone().map(|own| (self.own(), own)).into_iter().chain(theirs);
            let Some(census) = Census::of(records.collect(), self.own(), view) else { continue };
            // All names at once, since a release from one node would hide a newer name from another.
            if own.is_some_and(|mut own| own.wanted() > 0 && own.merge(&census.record)) {
                let all = census.record.clone();
                if let Err(error) = self.store.run(move |store: &Store| store.merge(&all)).await {
                    tracing::warn!(target: "net::blobs", %error, "names of a blob are not taken over");
                }
            }
            found.extend((census.record.wanted() > 0).then_some(census));
        }
        Ok((found, is_complete))
    }

    /// Does something for a blob, unless the mesh is frozen.
    pub(crate) async fn act(
        &self,
        (what, reason): (&str, &str),
        blob: BlobHash,
        work: impl Future<Output = BlobResult<()>>,
    ) -> Finding {
        let Some(begun) = self.reconciler.begin(what, &format!("blob {blob}"), reason) else {
            return Finding::Pending;
        };
        let done = work.await;
        begun.end(done.as_ref().copied().map_err(ToString::to_string));
        let Err(error) = done else { return Finding::Settled };
        // An offline node would cause a warning for each blob. Health counts the copies that are missing.
        if matches!(error, BlobError::Unreachable(_)) {
            tracing::debug!(target: "net::blobs", %blob, %error, reason, "cannot {what}");
        } else {
            tracing::warn!(target: "net::blobs", %blob, %error, reason, "cannot {what}");
        }
        Finding::Failed
    }

    /// Makes the changes that `next` asks for, until it asks for none. `is_move` paces them. If a node cannot
    /// take a copy, the next one is asked; the result is then still its error if no other node could.
    pub(crate) async fn change(
        &self,
        old: &Placed,
        view: &mut View,
        is_move: bool,
        mut next: impl FnMut(&Placed, &Topology) -> Option<Change>,
    ) -> BlobResult<()> {
        // The page may be old by now, and a copy must not bring a released name back.
        let sources = old.sources().into_iter().map(|holder| holder.node);
        let asked = sources.chain(old.excluded.iter().copied()).collect();
        let Some(Census { record, mut placed, .. }) =
            self.census(vec![old.hash], asked, view).await?.0.pop()
        else {
            return Ok(());
        };
        let mut result = Ok(());
        let mut verified = Vec::new();
        for _ in 0..MAX_CHANGES {
            let Some(change) = next(&placed, &view.topology) else { break };
            let verified = &mut verified;
            let mut step =
                Step { peers: self, record: &record, placed: &placed, is_move, verified };
            result = step.apply(change, &view.topology).await;
            match (&result, change) {
                (Ok(()), _) => placed.note(change, &mut view.topology),
                (Err(BlobError::Incomplete(_) | BlobError::Malformed(_)), _) => break,
                // It gets no further moves until it tells its load again.
                (Err(BlobError::DiskFull(_)), Change::Move(Move { to, .. })) => {
                    view.topology.nodes.entry(to).and_modify(|node| node.load = None);
                    break;
                }
                (Err(_), Change::Add(holder)) => placed.excluded.push(holder.node),
                (Err(_), Change::Remove(_) | Change::Convert(..) | Change::Move(_)) => break,
            }
        }
        result
    }

    /// Has the holders of a blob read their pieces, and repair them.
    pub(crate) async fn verify(&self, census: &Census) -> BlobResult<()> {
        let Census { record, placed, .. } = census;
        let verified = &mut Vec::new();
        Step { peers: self, record, placed, is_move: true, verified }
            .verify_others(self.own())
            .await
    }
}

/// How full a node may be that is asked for a copy.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    Optional,
    Usual,
    Urgent,
}

/// One change of a blob.
struct Step<'s> {
    peers: &'s Peers,
    record: &'s Record,
    placed: &'s Placed,
    is_move: bool,
    /// The nodes that have read or got their pieces during earlier changes.
    verified: &'s mut Vec<NodeId>,
}

impl Step<'_> {
    async fn apply(&mut self, change: Change, topology: &Topology) -> BlobResult<()> {
        match change {
            Change::Add(Holder { node, shard }) => {
                let is_full =
                    topology.nodes.get(&node).is_some_and(|it| it.standing == Standing::Full);
                self.copy(node, shard, if is_full { Need::Urgent } else { Need::Usual }).await
            }
            Change::Move(Move { from, to }) => {
                self.copy(to, self.placed.shard_at(from), Need::Optional).await?;
                self.leave(from, Some(to), None).await
            }
            Change::Convert(node, shard) => {
                self.copy(node, Some(shard), Need::Urgent).await?;
                self.verify_others(node).await?;
                self.leave(node, None, Some(shard)).await
            }
            Change::Remove(node) => {
                self.verify_others(node).await?;
                self.leave(node, None, None).await
            }
        }
    }

    /// Has the holders that stay read their pieces, and repair them. The copy that goes may be the only one
    /// without unnoticed damage.
    async fn verify_others(&mut self, leaving: NodeId) -> BlobResult<()> {
        for Holder { node, shard } in self.placed.layout.useful(&self.placed.holders) {
            if node != leaving && !self.verified.contains(&node) {
                self.copy(node, shard, Need::Urgent).await?;
            }
        }
        Ok(())
    }

    /// Has a node get all pieces of a copy or a shard.
    async fn copy(&mut self, node: NodeId, shard: Option<Shard>, need: Need) -> BlobResult<()> {
        let whole = self.placed.sources().into_iter().filter(|holder| holder.shard.is_none());
        let cold = self.record.cold.clone().filter(|_| shard.is_none());
        let hold = StoreCopy {
            record: Record { shard, is_damaged: false, cold, ..self.record.clone() },
            from: whole.map(|holder| holder.node.0).collect(),
            is_urgent: need == Need::Urgent,
            optional_bytes: (need == Need::Optional).then(|| self.placed.bytes_of(shard)),
            is_move: self.is_move,
        };
        self.peers.hold_at(node, &hold, &AtomicU64::new(0)).await.map(|()| self.verified.push(node))
    }

    async fn leave(
        &self,
        node: NodeId,
        new: Option<NodeId>,
        into: Option<Shard>,
    ) -> BlobResult<()> {
        let others = self.placed.nodes().into_iter().chain(new).map(|node| node.0).collect();
        let leave = Leave { record: self.record.clone(), layout: self.placed.layout, others, into };
        if self.peers.ask(node, "leave", &leave, 3 * ANSWER_TIME).await? {
            Ok(())
        } else {
            Err(BlobError::Storage(format!(
                "node {node} keeps its copy, since the blob or its holders have changed meanwhile"
            )))
        }
    }
}
