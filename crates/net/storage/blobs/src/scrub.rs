//! Reads all pieces of all blobs of this node, and repairs damaged ones from other copies. It repairs damaged
//! frames of pieces and records from the index.
//!
//! A pass runs once a week at a low pace, or at full speed when an operator asks. Its position is on disk, so a
//! node that restarts often still reads everything.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use net_reconcile::Task;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::BlobHash;
use crate::groups::Finding;
use crate::limits::{SCRUB_BYTES_PER_SECOND, SCRUB_INTERVAL};
use crate::peers::Peers;
use crate::protocol::BlobResult;
use crate::record::Record;
use crate::repair::restore;
use crate::segments::Segments;
use crate::store::{Store, unix_ms};
use crate::totals::{PIECE, POLICIES, RECORD, ROSTER, SCRUB, key};

/// A small piece counts as so many bytes for the pace, since it costs a seek.
const LEAST_BYTES: u64 = 64 << 10;
/// Bytes between two pauses.
const BURST_BYTES: u64 = 1 << 20;
/// Time between two looks whether a pass is due, and until the next attempt after an error.
const LOOK: Duration = Duration::from_secs(60);

/// The pass that runs on a node, or else its last pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubStatus {
    /// Whether a pass runs.
    pub is_running: bool,
    /// When the last whole pass ended, Unix milliseconds.
    pub ended_ms: Option<u64>,
    /// Blobs that the pass has read.
    pub blobs: u64,
    /// Bytes that it has read.
    pub bytes: u64,
    /// Blobs that it has found damaged.
    pub damaged: u64,
    /// How many of these it has repaired.
    pub repaired: u64,
}

/// What the disk has of the scrub.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct State {
    status: ScrubStatus,
    /// The last blob that the pass has read.
    after: Option<BlobHash>,
    /// Whether an operator has asked for the pass.
    is_urgent: bool,
    /// When the time until the next pass began, Unix milliseconds.
    since_ms: u64,
}

/// The scrub of a store, as others see and start it.
#[derive(Default)]
pub(crate) struct Control {
    state: std::sync::Mutex<State>,
    is_asked: AtomicBool,
    asked: Notify,
}

impl Control {
    /// Continues where an earlier process has stopped.
    pub(crate) fn of(segments: &Segments) -> Self {
        // If the index is damaged there, the node starts without it and builds the index again.
        let entry = segments.get(SCRUB).ok().flatten();
        let state = entry.and_then(|entry| serde_json::from_slice(&entry.value).ok());
        // The number of the first segment is the time of the first start, however short that run was.
        let since_ms = segments.first_number().unwrap_or_else(unix_ms);
        let state = state.unwrap_or(State { since_ms, ..State::default() });
        Self { state: state.into(), ..Self::default() }
    }

    /// Begins a pass at full speed, in place of any other.
    pub(crate) fn start(&self) {
        let mut state = net_types::lock(&self.state);
        *state = state.begun(true);
        self.is_asked.store(true, Ordering::Relaxed);
        self.asked.notify_one();
    }

    pub(crate) fn status(&self) -> ScrubStatus {
        net_types::lock(&self.state).status
    }

    /// The state for the next step.
    fn take(&self) -> State {
        let state = net_types::lock(&self.state);
        self.is_asked.store(false, Ordering::Relaxed);
        *state
    }

    /// Shows the progress of a step. `false` if another pass has taken its place.
    fn show(&self, new: State) -> bool {
        let mut state = net_types::lock(&self.state);
        let is_current = !self.is_asked.load(Ordering::Relaxed);
        if is_current {
            *state = new;
        }
        is_current
    }
}

impl State {
    fn begun(self, is_urgent: bool) -> Self {
        let status = ScrubStatus {
            is_running: true,
            ended_ms: self.status.ended_ms,
            ..ScrubStatus::default()
        };
        Self { status, after: None, is_urgent, ..self }
    }

    /// Whether a pass is due. A time far in the future came from a wrong clock.
    fn is_due(&self, now_ms: u64) -> bool {
        u128::from(now_ms.abs_diff(self.since_ms)) >= SCRUB_INTERVAL.as_millis()
    }
}

/// The task that scrubs.
pub(crate) struct Scrub {
    peers: Arc<Peers>,
    /// Bytes since the last pause.
    burst_bytes: u64,
    is_saved: bool,
}

impl Task for Scrub {
    async fn reconcile(&mut self) -> Duration {
        let has_more = self.step().await.unwrap_or_else(|error| {
            tracing::warn!(target: "net::blobs", %error, "the scrub cannot read the blobs; retrying");
            false
        });
        if !has_more {
            let _ = timeout(LOOK, self.peers.store.scrub.asked.notified()).await;
        }
        Duration::ZERO
    }
}

impl Scrub {
    pub(crate) fn new(peers: Arc<Peers>) -> Self {
        Self { peers, burst_bytes: 0, is_saved: false }
    }

    /// Reads a page of blobs, if a pass is due. Returns whether the pass continues.
    async fn step(&mut self) -> BlobResult<bool> {
        let store = self.peers.store.clone();
        store.segments.key_known().await;
        let mut state = store.scrub.take();
        if !state.status.is_running {
            if !state.is_due(unix_ms()) {
                // The time until the first pass must outlast the first segment.
                if !self.is_saved && store.segments.totals(|totals| totals.blobs > 0) {
                    self.save(state).await;
                }
                return Ok(false);
            }
            state = state.begun(false);
        }
        let page = store.run(move |store| read_page(store, state.after)).await?;
        if page.is_empty() {
            state.since_ms = unix_ms();
            (state.status.is_running, state.status.ended_ms) = (false, Some(state.since_ms));
        }
        for (record, sound_bytes) in page {
            let blob = record.hash;
            let is_current = match sound_bytes {
                Some(bytes) => {
                    state.status.blobs += 1;
                    self.count(bytes, &mut state).await
                }
                None => record.wanted() == 0 || self.check(record, &mut state).await?,
            };
            if !is_current {
                return Ok(true);
            }
            state.after = Some(blob);
        }
        if store.scrub.show(state) {
            self.save(state).await;
        }
        Ok(true)
    }

    /// Stores the state. A scrub works on a full disk too, and then begins again after a restart.
    async fn save(&mut self, state: State) {
        let write = move |store: &Store| {
            let value = serde_json::to_vec(&state).map_err(std::io::Error::from)?;
            store.checked(store.segments.set(SCRUB, &value, &[]))
        };
        self.is_saved = self.peers.store.run(write).await.is_ok();
    }

    /// Reads a blob, and repairs it. `false` if another pass has taken the place of this one.
    async fn check(&mut self, record: Record, state: &mut State) -> BlobResult<bool> {
        let (store, blob) = (self.peers.store.clone(), record.hash);
        let (pieces, mut is_whole) = store.run(move |store| pieces_of(store, &record)).await?;
        for piece in pieces {
            let bytes = store.run(move |store| read_piece(store, &piece)).await?;
            is_whole &= bytes.is_some();
            if !self.count(bytes.unwrap_or(0), state).await {
                return Ok(false);
            }
        }
        state.status.blobs += 1;
        // A blob that was released meanwhile may have been collected.
        let now = store.run(move |store| store.record(&blob)).await?;
        if let Some(record) = now.filter(|now| now.wanted() > 0 && (!is_whole || now.is_damaged)) {
            state.status.damaged += 1;
            if let Err(error) = store.run(move |store| store.note_damage(&blob)).await {
                tracing::error!(target: "net::blobs", %blob, %error, "cannot note that a blob is damaged");
            }
            state.status.repaired +=
                u64::from(restore(&self.peers, record).await == Finding::Settled);
        }
        Ok(true)
    }

    /// Shows that bytes were read, and keeps the pace. `false` if another pass has taken the place of this one.
    async fn count(&mut self, bytes: u64, state: &mut State) -> bool {
        state.status.bytes += bytes;
        let is_current = self.peers.store.scrub.show(*state);
        if is_current && !state.is_urgent {
            self.pace(bytes).await;
        }
        is_current
    }

    async fn pace(&mut self, bytes: u64) {
        self.burst_bytes += bytes.max(LEAST_BYTES);
        if self.burst_bytes >= BURST_BYTES {
            let ms = std::mem::take(&mut self.burst_bytes) * 1_000 / SCRUB_BYTES_PER_SECOND;
            tokio::time::sleep(Duration::from_millis(ms)).await;
        }
    }
}

/// A page of records. Small blobs are read at once, since a trip to another thread takes longer than their
/// read. A record comes with the bytes that were read if its blob is small and sound.
fn read_page(store: &Store, after: Option<BlobHash>) -> BlobResult<Vec<(Record, Option<u64>)>> {
    if after.is_none() {
        [POLICIES, ROSTER].into_iter().for_each(|key| repair_frame(store, key));
    }
    let read = |record: Record| {
        repair_frame(store, &key(RECORD, &record.hash));
        // The size of a tree is only what its sender has stated.
        let is_small = record.is_data && record.bytes <= LEAST_BYTES;
        if !is_small || record.wanted() == 0 || record.is_damaged {
            return Ok((record, None));
        }
        let (pieces, is_whole) = pieces_of(store, &record)?;
        let sizes = pieces.iter().map(|piece| read_piece(store, piece));
        let bytes: Option<u64> = sizes.collect::<BlobResult<Vec<_>>>()?.into_iter().sum();
        Ok((record, bytes.filter(|_| is_whole)))
    };
    store.records(after)?.into_iter().map(read).collect()
}

/// The bytes of a piece, if it is sound.
fn read_piece(store: &Store, hash: &BlobHash) -> BlobResult<Option<u64>> {
    let bytes = store.get(hash)?.map(|piece| piece.bytes.len() as u64);
    Ok(bytes.inspect(|_| repair_frame(store, &key(PIECE, hash))))
}

/// A scrub continues on a full disk. The next pass finds the frame again.
fn repair_frame(store: &Store, key: &[u8]) {
    if let Err(error) = store.segments.repair_frame(key) {
        tracing::warn!(target: "net::blobs", %error, "cannot check or repair a frame");
    }
}

/// The pieces of a blob, each once, and whether its tree is whole.
fn pieces_of(store: &Store, record: &Record) -> BlobResult<(Vec<BlobHash>, bool)> {
    let mut pieces = std::collections::HashSet::new();
    let missing = store.walk(record, &mut |hash| {
        pieces.insert(*hash);
        Ok(true)
    })?;
    Ok((pieces.into_iter().collect(), missing.is_empty()))
}
