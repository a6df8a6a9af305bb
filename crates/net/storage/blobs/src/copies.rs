//! Creates and drops this node's copies and shards of blobs.
//!
//! Invariant: a node drops its copy only after enough other nodes have confirmed theirs, and confirms nothing
//! itself meanwhile. So if two nodes rely on each other's copy, at least one keeps its copy.

use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, iter};
use futures_util::{StreamExt, TryStreamExt};
use net_node::NodeId;
use net_placement::Standing;
use net_types::lock;

use crate::census::copies;
use crate::layout::Holder;
use crate::limits::MOVE_BYTES_PER_SECOND;
use crate::peers::Peers;
use crate::protocol::{BlobResult, Get, Holding, Leave, StoreCopy};
use crate::record::Record;
use crate::records::Kept;
use crate::store::Store;
use crate::{BlobError, BlobHash, Pressure};

/// Copies for which also nodes are tried that did not answer lately.
const SAFE_COPIES: usize = 2;
/// Pieces that are copied at once.
const PARALLEL: usize = 4;
/// Maximum number of looks at a blob that finds ever more missing pieces, before the copy is given up.
const MAX_PASSES: usize = 1_024;
/// A small piece counts as so many bytes for the pace of a move, since it costs a sync.
const LEAST_PACED_BYTES: u64 = 64 << 10;

/// The blobs that this node is about to give up.
pub(crate) type Leaving = Arc<Mutex<HashSet<BlobHash>>>;

/// Keeps a blob in [`Leaving`].
struct Departure(Leaving, BlobHash);

impl Drop for Departure {
    fn drop(&mut self) {
        lock(&self.0).remove(&self.1);
    }
}

/// Counts the bytes of a copy while it moves here.
struct Arrival<'a>(&'a AtomicU64, u64);

impl Drop for Arrival<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::SeqCst);
    }
}

impl Peers {
    /// Copies a piece of a blob, or the record's shard of it. Returns the bytes that came from other nodes.
    async fn copy_piece(&self, record: &Record, piece: BlobHash) -> BlobResult<u64> {
        let Record { hash: blob, shard, .. } = *record;
        let get = Get { blob, piece, is_routed: false, shard };
        let local = match shard {
            Some(_) => self.store.run(move |store| store.piece_or_shard(get)).await?,
            None => None,
        };
        let bytes = match local {
            Some(bytes) => bytes,
            None => self.fetch(blob, piece, shard).await?,
        };
        let len = bytes.len() as u64;
        let charge = self.charge_for(record);
        self.store.run(move |store| store.put_copy(get, &bytes, charge.as_ref())).await?;
        Ok(len)
    }

    /// Copies what is missing here of a blob, and records it. Counts the bytes that were copied.
    pub(crate) async fn complete(&self, record: &Record, copied: &AtomicU64) -> BlobResult<()> {
        self.complete_at(record, copied, false).await
    }

    async fn complete_at(
        &self,
        record: &Record,
        copied: &AtomicU64,
        is_paced: bool,
    ) -> BlobResult<()> {
        let mut before = Vec::new();
        for _ in 0..MAX_PASSES {
            let to_keep = record.clone();
            let Kept::Missing(missing) = self.store.run(move |store| store.keep(&to_keep)).await?
            else {
                return Ok(());
            };
            // The tree calls a node data, or the other way round.
            if missing == before && record.shard.is_some() {
                return Err(BlobError::Malformed(record.hash));
            }
            before.clone_from(&missing);
            let mut seen = HashSet::new();
            let copies = iter(missing.into_iter().filter(move |piece| seen.insert(*piece)));
            let copies = copies.map(|piece| async move {
                let len = self.copy_piece(record, piece).await?;
                copied.fetch_add(len, Ordering::Relaxed);
                if is_paced {
                    let us = len.max(LEAST_PACED_BYTES) * 1_000_000 / MOVE_BYTES_PER_SECOND;
                    tokio::time::sleep(Duration::from_micros(us)).await;
                }
                Ok::<(), BlobError>(())
            });
            let copies = copies.buffer_unordered(if is_paced { 1 } else { PARALLEL });
            copies.try_for_each(|()| std::future::ready(Ok(()))).await?;
        }
        Err(BlobError::Incomplete(record.hash))
    }

    /// Reserves space for a copy that moves here, unless the disk would get too full.
    async fn expect(&self, bytes: u64) -> BlobResult<Arrival<'_>> {
        // No sum of copies overflows, whatever a peer states.
        let arriving = &self.store.moves.arriving_bytes;
        let bytes = bytes.min(1 << 48);
        let all = arriving.fetch_add(bytes, Ordering::SeqCst).saturating_add(bytes);
        let arrival = Arrival(arriving, bytes);
        if self.store.run(Store::usage).await?.load().has_space_for(all) {
            Ok(arrival)
        } else {
            Err(BlobError::DiskFull(self.own().to_string()))
        }
    }

    /// Does what another node asked for with [`Peers::hold_at`].
    pub(crate) async fn hold(&self, hold: StoreCopy, copied: &AtomicU64) -> BlobResult<Vec<u64>> {
        let StoreCopy { mut record, from, is_urgent, is_move, optional_bytes } = hold;
        record.check()?;
        if record.cold.is_some() {
            // The caller will rely on this node's own copy, so that copy is checked.
            let own = self.store.run(move |store| store.record(&record.hash)).await?;
            if let Some(own) = own.filter(|own| own.is_copy() && own.shard.is_none()) {
                record.cold = own.cold;
            }
        }
        let from = from.into_iter().map(NodeId).filter(|node| *node != self.own());
        self.note_holders(record.hash, from.map(|node| Holder { node, shard: None }).collect());
        if !is_urgent && self.store.run(|store| store.pressure()).await? == Pressure::Full {
            return Err(BlobError::DiskFull(self.own().to_string()));
        }
        let _arrival = match optional_bytes {
            Some(bytes) => Some(self.expect(bytes).await?),
            None => None,
        };
        if is_move {
            // Another node will rely on the pieces that are here already, so they are read.
            let record = record.clone();
            let read = move |store: &Store| {
                store.walk(&record, &mut |key| Ok(store.pieces.get(key)?.is_some()))
            };
            self.store.run(read).await?;
        }
        self.complete_at(&record, copied, is_move).await?;
        // After the record is written: a handover that begins later finds it.
        if self.is_leaving() {
            Err(BlobError::Unreachable(format!("node {} is being removed", self.own())))
        } else {
            Ok(vec![self.own().0])
        }
    }

    /// Has as many nodes store a blob as its names ask for, once this node has it. Returns all that have it
    /// then, and why others do not. A cordoned node counts only if too few others take the blob.
    pub(crate) async fn spread(
        &self,
        record: &Record,
        copied: &AtomicU64,
    ) -> (Vec<NodeId>, Option<BlobError>) {
        let mut topology = self.topology();
        let mut doubtful = self.doubtful();
        let conditions = self.reconciler.conditions();
        let wanted = copies(record.wanted(), &conditions);
        let mut held = Vec::from_iter(conditions.takes_work(self.own()).then(|| self.own()));
        let mut chosen = held.clone();
        let mut copying = FuturesUnordered::new();
        let mut last = None;
        loop {
            while chosen.len() < wanted
                && let Some(node) = topology.next(&record.hash.0, &chosen, |_| true)
            {
                let is_urgent = topology.nodes[&node].standing == Standing::Full;
                let record = record.clone();
                let from = vec![self.own().0];
                let hold =
                    StoreCopy { record, from, is_urgent, is_move: false, optional_bytes: None };
                chosen.push(node);
                copying.push(
                    async move { (node, is_urgent, self.hold_at(node, &hold, copied).await) },
                );
            }
            let (nodes, standing) = match copying.next().await {
                Some((node, _, Ok(()))) => {
                    held.push(node);
                    continue;
                }
                // It is asked again once all others were.
                Some((node, false, Err(BlobError::DiskFull(_)))) => (vec![node], Standing::Full),
                Some((node, _, Err(error))) => {
                    last = Some(error);
                    (vec![node], Standing::Closed)
                }
                // A blob on one node is lost with its disk.
                None if held.len()
                    < wanted.min(SAFE_COPIES.max(conditions.tolerated_failures + 1))
                    && !doubtful.is_empty() =>
                {
                    doubtful.retain(|node| !held.contains(node));
                    (std::mem::take(&mut doubtful), Standing::Steady)
                }
                None => break,
            };
            for node in nodes {
                chosen.retain(|other| *other != node);
                topology.nodes.entry(node).and_modify(|it| it.standing = standing);
            }
        }
        if held.len() < wanted && !held.contains(&self.own()) && !self.is_leaving() {
            held.push(self.own());
        }
        (held, last)
    }

    /// Tells a node that wants to give a blob up what this node keeps of it. Takes over its names first.
    pub(crate) async fn vouch(&self, theirs: Record) -> BlobResult<Option<Holding>> {
        // Before the record is read: the other order would miss a departure that ends in between.
        if self.is_leaving() || lock(&self.leaving).contains(&theirs.hash) {
            return Ok(None);
        }
        let vouch = move |store: &Store| {
            store.merge(&theirs)?;
            let own = store.record(&theirs.hash)?.filter(Record::is_copy);
            store.sync().map(|()| own.map(|own| Holding { shard: own.shard }))
        };
        self.store.run(vouch).await
    }

    /// Gives this node's copy or shard of a blob up, if the layout is complete without it. Returns whether it
    /// did.
    pub(crate) async fn leave(&self, leave: Leave) -> BlobResult<bool> {
        let Leave { record, layout, others, into } = leave;
        let blob = record.hash;
        if !lock(&self.leaving).insert(blob) {
            return Ok(false);
        }
        let departure = Departure(self.leaving.clone(), blob);
        let own = self.store.run(move |store| store.record(&blob)).await?.filter(Record::is_copy);
        // A name that the caller has not seen may ask for another layout.
        let Some(own) = own.filter(|own| !record.clone().merge(own)) else { return Ok(false) };
        let others =
            self.nodes().into_iter().filter(|it| *it != self.own() && others.contains(&it.0));
        let answers = self.ask_each::<_, Option<Holding>>(others.collect(), "vouch", &record).await;
        let holder = |(node, answer): (u64, BlobResult<Option<Holding>>)| {
            Some(Holder { node: NodeId(node), shard: answer.ok()??.shard })
        };
        let mut left: Vec<Holder> = answers.into_iter().filter_map(holder).collect();
        let is_duplicate = own.shard.is_some() && left.iter().any(|it| it.shard == own.shard);
        left.extend(into.map(|shard| Holder { node: self.own(), shard: Some(shard) }));
        if !is_duplicate && layout.useful(&left).len() < layout.needed().max(1) {
            return Ok(false);
        }
        let depart = move |store: &Store| {
            // It lasts until the record has changed, even if the caller hangs up.
            let _departure = departure;
            store.depart(&own, into)
        };
        self.store.run(depart).await
    }
}
