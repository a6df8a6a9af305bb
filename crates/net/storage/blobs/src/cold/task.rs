//! Moves blobs to the cold tier and back, as the policies say. Also checks the servers, and starts collections.
//!
//! Invariant: an upload is recorded within [`UPLOAD_MS`], or never.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::stream::iter;
use futures_util::{StreamExt, TryStreamExt};
use net_node::{NodeId, sort_by_rank};
use net_reconcile::Task;
use net_types::{Backoff, lock};
use tokio::time::Instant;

use super::{Cold, ColdLocation, UPLOAD_MS};
use crate::limits::MAX_PIECE_BYTES;
use crate::peers::Peers;
use crate::policy::{Policies, Tier};
use crate::protocol::{BlobResult, NodeResults};
use crate::record::Record;
use crate::store::unix_ms;
use crate::{BlobError, BlobHash};

/// Time between two checks of the policies and the servers.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after a pass over the records, for each of them.
const PAUSE_PER_RECORD: Duration = Duration::from_millis(2);
/// Time between two searches for uploads that no record names.
const GC_INTERVAL: Duration = Duration::from_secs(6 * 3_600);
/// Pieces that are uploaded at once.
const PARALLEL: usize = 4;

pub(crate) struct ColdTierTask {
    peers: Arc<Peers>,
    /// The digest of the policies of the last pass, and when the next pass is due.
    pass: (u64, Instant),
    /// When the next collection is due, and the pauses after failed ones.
    collection: Instant,
    backoff: Backoff,
    /// Why the last pass could not move a blob.
    failure: Option<String>,
}

impl Task for ColdTierTask {
    async fn reconcile(&mut self) -> Duration {
        let peers = self.peers.clone();
        let policies = self.peers.store.policies();
        let mut fault = None;
        for cold_store in policies.live_cold_locations() {
            fault = fault.or(match peers.probe(cold_store).await {
                Ok(true) => None,
                Ok(false) => {
                    Some(format!("{} lacks the folder {}", cold_store.location, cold_store.space))
                }
                Err(error) => Some(error.to_string()),
            });
        }
        let is_usable = fault.is_none();
        *lock(&peers.store.cold_fault) = fault.or(self.failure.clone());
        if policies.cold_locations().next().is_none() || !is_usable || !peers.agrees_on_policies() {
            return CHECK_INTERVAL;
        }
        if self.pass.0 != policies.digest() || self.pass.1 <= Instant::now() {
            self.failure = None;
            let count = self.run_pass(&policies).await.unwrap_or_default();
            lock(&peers.store.cold_fault).clone_from(&self.failure);
            self.pass = (policies.digest(), Instant::now() + PAUSE_PER_RECORD * count);
        }
        if self.collection <= Instant::now() && peers.present().iter().all(|it| *it >= peers.own())
        {
            self.collect(&policies).await;
        }
        CHECK_INTERVAL
    }
}

/// The location of a blob now, and whether its time has come.
fn location_of(policies: &Policies, record: &Record) -> Option<(ColdLocation, bool)> {
    match policies.of(record)? {
        (Tier::Cold(cold_store), due_ms) => Some((cold_store, due_ms <= unix_ms())),
        (Tier::Shards(_), _) => None,
    }
}

impl ColdTierTask {
    pub(crate) fn new(peers: Arc<Peers>) -> Self {
        let now = Instant::now();
        let backoff = Backoff::new((CHECK_INTERVAL, GC_INTERVAL));
        Self { peers, pass: (0, now), collection: now, backoff, failure: None }
    }

    async fn collect(&mut self, policies: &Policies) {
        let mut has_failed = false;
        for cold_store in policies.cold_locations() {
            if let Err(error) = self.peers.collect_cold(cold_store, unix_ms()).await {
                tracing::warn!(target: "net::blobs", location = cold_store.location, %error, "unused cold blobs stay");
                has_failed = true;
            }
        }
        if !has_failed {
            tracing::info!(target: "net::blobs", "the cold tier is collected");
            self.backoff.reset();
        }
        self.collection =
            Instant::now() + if has_failed { self.backoff.pause() } else { GC_INTERVAL };
    }

    /// Looks at all records. Returns their number.
    pub(crate) async fn run_pass(&mut self, policies: &Policies) -> BlobResult<u32> {
        let peers = self.peers.clone();
        let mut after = None;
        let mut count = 0_u32;
        while self.failure.is_none() && *peers.store.policies() == *policies {
            let page = peers.store.run(move |store| store.records(after)).await?;
            let Some(last) = page.last() else { break };
            (after, count) = (Some(last.hash), count.saturating_add(page.len() as u32));
            for record in page.into_iter().filter(|it| it.is_copy() && it.shard.is_none()) {
                match peers.settle_tier(policies, record).await {
                    // The repair and the verdict take care of a damaged blob.
                    Ok(()) | Err(BlobError::Incomplete(_) | BlobError::NotFound(_)) => {}
                    Err(error) => {
                        self.failure = Some(error.to_string());
                        break;
                    }
                }
            }
        }
        Ok(count)
    }
}

impl Peers {
    async fn settle_tier(&self, policies: &Policies, record: Record) -> BlobResult<()> {
        let subject = format!("blob {}", record.hash);
        let cold_store = location_of(policies, &record);
        let (what, reason, cold_store) = match (&record.cold, cold_store) {
            (None, Some((cold_store, true))) => {
                ("store blob cold", "a policy asks for it", Some(cold_store))
            }
            (None, _) => return Ok(()),
            (Some(cold), Some((cold_store, _))) if cold.cold_store == cold_store => return Ok(()),
            // Only the credentials have changed.
            (Some(cold), Some((cold_store, _)))
                if (&cold.cold_store.location, &cold.cold_store.space)
                    == (&cold_store.location, &cold_store.space) =>
            {
                let cold = Cold { cold_store, ..cold.clone() };
                return self.store.run(move |store| store.set_cold(&record, cold)).await;
            }
            (Some(cold), _) => {
                // No policy may name this server any more, and a fetch takes a minute to give up.
                self.probe(&cold.cold_store).await?;
                ("fetch cold blob", "no policy keeps it there", None)
            }
        };
        let others = match &cold_store {
            Some(cold_store) => match self.uploads_of(record.hash, cold_store).await? {
                (uploads, is_first) if is_first || !uploads.is_empty() => uploads,
                _ => return Ok(()),
            },
            None => Vec::new(),
        };
        let Some(begun) = self.reconciler.begin(what, &subject, reason) else { return Ok(()) };
        let done = match cold_store {
            Some(cold_store) => self.cool(record, cold_store, others).await,
            None => self.complete(&Record { cold: None, team: None, ..record }, &0.into()).await,
        };
        begun.end(done.as_ref().copied().map_err(ToString::to_string));
        done
    }

    /// The uploads of a blob that other holders have, and whether this node is to make one.
    async fn uploads_of(
        &self,
        blob: BlobHash,
        cold_store: &ColdLocation,
    ) -> BlobResult<(Vec<Cold>, bool)> {
        let known: NodeResults<Vec<Option<Record>>> = self.ask_present("known", &vec![blob]).await;
        let known =
            known.into_iter().filter_map(|(node, it)| Some((NodeId(node), it.ok()?.pop()??)));
        let holders: BTreeMap<NodeId, Record> =
            known.filter(|(_, it)| it.is_copy() && it.shard.is_none()).collect();
        let mut nodes: Vec<NodeId> = holders.keys().copied().collect();
        sort_by_rank(&mut nodes, &blob.0);
        let uploads = holders
            .into_values()
            .filter_map(|it| it.cold)
            .filter(|it| it.cold_store == *cold_store);
        Ok((uploads.collect(), nodes.first() == Some(&self.own())))
    }

    /// Gives up this node's data of a blob, for one of the `uploads` or a new one.
    async fn cool(
        &self,
        record: Record,
        cold_store: ColdLocation,
        mut uploads: Vec<Cold>,
    ) -> BlobResult<()> {
        let cold = match uploads.pop() {
            Some(cold) if self.is_on_server(&record, &cold).await? => cold,
            _ => self.upload(&record, Cold::new(cold_store)).await?,
        };
        self.store.run(move |store| store.set_cold(&record, cold)).await?;
        self.store.moves.has_remnants.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Writes each piece, and reads it back.
    async fn upload(&self, record: &Record, cold: Cold) -> BlobResult<Cold> {
        let server = self.server(&cold.cold_store).await?;
        let blob = record.hash;
        let own = record.clone();
        let pieces = self.store.run(move |store| store.data_pieces(&own)).await?;
        let server = &server;
        let upload = &cold;
        let write = |piece: BlobHash| async move {
            let name = format!("{}/{piece}", upload.folder(blob));
            let key = upload.clone();
            let sealed = self
                .store
                .run(move |store| Ok(store.get(&piece)?.map(|it| key.seal(piece, &it.bytes))));
            let sealed = sealed.await?.ok_or(BlobError::Incomplete(blob))?;
            server.put(&name, sealed.clone()).await?;
            match server.get(&name, 0..2 * MAX_PIECE_BYTES as u64).await? {
                Some(read) if read == sealed => Ok(()),
                _ => Err(BlobError::Storage(format!("{server} does not return what was written"))),
            }
        };
        iter(pieces).map(write).buffer_unordered(PARALLEL).try_collect::<()>().await?;
        let late =
            || BlobError::Storage(format!("the upload of the blob {blob} takes more than a day"));
        Some(cold).filter(|cold| unix_ms().abs_diff(cold.created_ms) < UPLOAD_MS).ok_or_else(late)
    }
}
