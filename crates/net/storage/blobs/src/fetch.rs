//! Gets pieces from other nodes: from the nearest whole copy, or else from shards.
//!
//! Invariants: wrong bytes from another node are never used; a node that does not answer, or that sends wrong
//! bytes, is replaced by the next one; a blob is called damaged only if all nodes have answered.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::{FuturesUnordered, iter};
use net_node::NodeId;
use net_types::lock;
use tokio::time::{Instant, timeout};

use crate::erasure::is_shard;
use crate::layout::{Holder, margin};
use crate::peers::{ANSWER_TIME, PARALLEL_REQUESTS, Peers};
use crate::protocol::{BlobResult, Get, Holding};
use crate::store::unix_ms;
use crate::{BlobError, BlobHash, Erasure, Shard};

/// Time that others have for an answer once the blob can be read.
const STRAGGLER_WAIT: Duration = Duration::from_millis(50);
/// Time that a node has for a piece.
const PIECE_TIME: Duration = Duration::from_secs(20);
/// Time for which the holders of a blob are remembered.
const KNOWN_TIME: Duration = Duration::from_secs(30);
/// Maximum number of blobs whose holders are remembered.
const MAX_KNOWN: usize = 1_024;
/// A holder is as near as the nearest one if its round trip is at most twice as long, and so much more.
const RTT_TOLERANCE: Duration = Duration::from_millis(1);

/// A holder, and the round trip to it.
type Source = (Holder, Duration);

/// Who had a blob, the nearest first, and when that was found.
pub(crate) type Known = BTreeMap<BlobHash, (Instant, Vec<Source>)>;

/// The holders in the order in which they are asked for a piece. Equally near ones are asked round robin.
fn rotated(sources: &[Source], piece: BlobHash) -> Vec<Holder> {
    let nearest = sources.first().map_or(Duration::ZERO, |(_, distance)| *distance);
    let near = sources.partition_point(|(_, distance)| *distance <= 2 * nearest + RTT_TOLERANCE);
    let mut holders: Vec<Holder> = sources.iter().map(|(holder, _)| *holder).collect();
    holders[..near].rotate_left(usize::from(piece.0[0]) % near.max(1));
    // Data shards need no decoding.
    holders[..near].sort_by_key(|it| it.shard.map(|shard| shard.index >= shard.code.data));
    holders
}

/// One attempt to get a piece.
struct Attempt<'p> {
    peers: &'p Peers,
    blob: BlobHash,
    piece: BlobHash,
    holders: Vec<Holder>,
    silent: BTreeSet<NodeId>,
    /// Why a holder that answers cannot read its disk or the cold tier.
    fault: OnceLock<String>,
}

impl Attempt<'_> {
    /// Asks a node for the piece, or for a shard of it. A node of the tree has no shards, and comes whole.
    async fn ask(&self, node: NodeId, shard: Option<Shard>) -> Result<Option<Bytes>, NodeId> {
        let Self { peers, blob, piece, .. } = *self;
        let get = Get { blob, piece, is_routed: false, shard };
        let is_right = |bytes: &Bytes| {
            shard.is_some_and(|shard| is_shard(&shard.key(&piece), bytes))
                || piece.kind_of(bytes).is_some()
        };
        let answer = match peers.ask::<_, Option<Bytes>>(node, "get", &get, PIECE_TIME).await {
            Ok(Some(bytes)) if is_right(&bytes) => return Ok(Some(bytes)),
            Ok(Some(_)) => {
                tracing::warn!(target: "net::blobs", %node, %piece, "a node sent wrong bytes");
                Ok(None)
            }
            Ok(None) => Ok(None),
            Err(error) => {
                tracing::debug!(target: "net::blobs", %node, %error, "another node is asked");
                if let BlobError::Storage(why) = error {
                    self.fault.get_or_init(|| format!("node {node} cannot read the blob: {why}"));
                }
                Err(node)
            }
        };
        if let Some((_, sources)) = lock(&peers.known).get_mut(&blob) {
            sources.retain(|(holder, _)| holder.node != node);
        }
        answer
    }

    /// The piece, or a shard of it, from one node that has it or can compute it.
    async fn copy(&mut self, shard: Option<Shard>) -> Option<Bytes> {
        let own = self.peers.own();
        let can = |it: &Holder| it.node != own && (it.shard.is_none() || it.shard == shard);
        for holder in self.holders.clone().into_iter().filter(can) {
            match self.ask(holder.node, shard).await {
                Ok(Some(bytes)) => return Some(bytes),
                Ok(None) => {}
                Err(node) => drop(self.silent.insert(node)),
            }
        }
        None
    }

    /// The piece from the shards of one code.
    async fn decode(&mut self, code: Erasure) -> Option<Bytes> {
        let coded =
            |holder: &Holder| Some((holder.node, holder.shard.filter(|it| it.code == code)?));
        let this = &*self;
        let mut shards = BTreeMap::new();
        let mut silent = Vec::new();
        let mut rest = this.holders.iter().filter_map(coded);
        let mut asking = FuturesUnordered::new();
        while shards.len() < code.data as usize {
            while shards.len() + asking.len() < code.data as usize
                && let Some((node, shard)) = rest.next()
            {
                asking.push(async move { (shard, this.ask(node, Some(shard)).await) });
            }
            match asking.next().await {
                Some((shard, Ok(Some(bytes)))) if is_shard(&shard.key(&this.piece), &bytes) => {
                    shards.insert(shard.index, bytes);
                }
                Some((_, Ok(Some(whole)))) => return Some(whole),
                Some((_, Ok(None))) => {}
                Some((_, Err(node))) => silent.push(node),
                None => break,
            }
        }
        drop(asking);
        self.silent.extend(silent);
        let piece = self.piece;
        let decode = move || code.decode(&shards).filter(|bytes| piece.kind_of(bytes).is_some());
        net_task::spawn_blocking(decode).await.ok()?
    }

    async fn run(&mut self, shard: Option<Shard>) -> Option<Bytes> {
        if let Some(bytes) = self.copy(shard).await {
            return Some(bytes);
        }
        let codes = self.holders.iter().filter_map(|holder| Some(holder.shard?.code));
        for code in codes.collect::<BTreeSet<_>>() {
            if let Some(bytes) = self.decode(code).await {
                return Some(bytes);
            }
        }
        None
    }
}

impl Peers {
    /// Asks the nodes who has a blob. Returns the nodes that do not answer.
    async fn locate(&self, blob: BlobHash, waits_for_all: bool) -> (Vec<Source>, BTreeSet<NodeId>) {
        self.settle().await;
        let mut found = Vec::new();
        let mut silent = BTreeSet::new();
        let ask = |node| async move {
            (node, self.ask::<_, Option<Holding>>(node, "locate", &blob, ANSWER_TIME).await)
        };
        let mut answers =
            std::pin::pin!(iter(self.nodes()).map(ask).buffer_unordered(PARALLEL_REQUESTS));
        loop {
            let next = if waits_for_all || margin(&found).is_none() {
                answers.next().await
            } else {
                // No reader waits for a silent node if others have the blob.
                timeout(STRAGGLER_WAIT, answers.next()).await.unwrap_or_default()
            };
            match next {
                // The caller has looked for a whole piece on this node.
                Some((node, Ok(Some(Holding { shard: None })))) if node == self.own() => {}
                Some((node, Ok(held))) => found.extend(
                    held.filter(Holding::is_valid).map(|it| Holder { node, shard: it.shard }),
                ),
                Some((node, Err(_))) => drop(silent.insert(node)),
                None => return (self.note_holders(blob, found), silent),
            }
        }
    }

    /// Remembers who has a blob.
    pub(crate) fn note_holders(&self, blob: BlobHash, holders: Vec<Holder>) -> Vec<Source> {
        let peers: BTreeMap<_, _> = self.node.peers().into_iter().collect();
        let distance = |node: NodeId| match peers.get(&node) {
            _ if node == self.own() => Duration::ZERO,
            Some(peer) if !peer.is_silent => peer.least_rtt,
            Some(_) | None => PIECE_TIME,
        };
        let mut sources: Vec<Source> =
            holders.into_iter().map(|it| (it, distance(it.node))).collect();
        sources.sort_by_key(|(_, distance)| *distance);
        let mut known = lock(&self.known);
        if known.len() >= MAX_KNOWN && !known.contains_key(&blob) {
            known.pop_first();
        }
        known.insert(blob, (Instant::now(), sources.clone()));
        sources
    }

    fn known_holders(&self, blob: BlobHash) -> Option<Vec<Source>> {
        let (at, sources) = lock(&self.known).get(&blob)?.clone();
        (at.elapsed() < KNOWN_TIME && !sources.is_empty()).then_some(sources)
    }

    /// Gets a piece of a blob from the cold tier or from other nodes. With `shard`, the result may be that
    /// shard of the piece.
    pub(crate) async fn fetch(
        &self,
        blob: BlobHash,
        piece: BlobHash,
        shard: Option<Shard>,
    ) -> BlobResult<Bytes> {
        let failed = match self.cold_piece(blob, piece).await {
            Ok(Some(bytes)) => return Ok(bytes),
            other => other.err(),
        };
        let mut error = BlobError::NotFound(blob);
        // The second round is for nodes that were slow, came back, or got the blob meanwhile.
        for is_last in [false, true] {
            let known = self.known_holders(blob).filter(|_| !is_last);
            let (sources, silent) = match known {
                Some(sources) => (sources, BTreeSet::new()),
                None => self.locate(blob, is_last).await,
            };
            let holders = rotated(&sources, piece);
            let mut attempt =
                Attempt { peers: self, blob, piece, holders, silent, fault: OnceLock::new() };
            if let Some(bytes) = attempt.run(shard).await {
                return Ok(bytes);
            }
            let silent: Vec<String> = attempt.silent.iter().map(NodeId::to_string).collect();
            error = match (&silent[..], &sources[..]) {
                ([], []) => BlobError::NotFound(blob),
                ([], _) => BlobError::Incomplete(blob),
                _ => BlobError::Unreachable(attempt.fault.take().unwrap_or_else(|| {
                    format!(
                        "no node that answers has the blob; these do not answer: {}",
                        silent.join(", ")
                    )
                })),
            };
            if sources.is_empty() {
                break;
            }
        }
        Err(failed.unwrap_or(error))
    }

    /// A piece of a blob: from this node, and if the question is routed from the cache or from other nodes.
    pub(crate) async fn get(&self, get: Get) -> BlobResult<Option<Bytes>> {
        let Get { blob, piece, is_routed, .. } = get;
        let near = self.store.run(move |store| {
            Ok(store.read(get)?.or_else(|| is_routed.then(|| store.cache.get(blob, piece))?))
        });
        let near = near.await?;
        if near.is_some() {
            return Ok(near);
        }
        if !is_routed {
            return self.cold_piece(blob, piece).await;
        }
        let bytes = match self.fetch(blob, piece, None).await {
            // Only this node has the blob, and its copy is damaged.
            Err(BlobError::NotFound(_))
                if matches!(crate::gateway::info(self, blob).await, Ok(Some(_))) =>
            {
                return Err(BlobError::Incomplete(blob));
            }
            fetched => fetched?,
        };
        let cached = bytes.clone();
        // A reader needs no cache.
        let _ = self.store.run(move |store| store.cache_piece(get, &cached)).await;
        Ok(Some(bytes))
    }

    /// The same for a reader. Each read of a blob begins with its root, so that piece counts the reads.
    pub(crate) async fn read(&self, get: Get) -> BlobResult<Option<Bytes>> {
        let found = self.get(get).await?;
        if found.is_some() && get.piece == get.blob {
            lock(&self.heat).add(&get.blob, f64::from(get.is_routed), unix_ms());
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_holders_take_turns_and_far_ones_come_last() {
        let source =
            |(node, ms)| (Holder { node: NodeId(node), shard: None }, Duration::from_millis(ms));
        let sources = [(1, 1), (2, 2), (3, 40), (4, 90)].map(source);
        let order =
            |first| rotated(&sources, BlobHash([first; 32])).into_iter().map(|it| it.node.0);
        assert!(
            order(0).eq([1, 2, 3, 4]) && order(1).eq([2, 1, 3, 4]) && order(2).eq([1, 2, 3, 4])
        );
        assert!(rotated(&[], BlobHash([1; 32])).is_empty());
    }
}
