//! Reads all pieces of all blobs of this node, and repairs damaged ones from other copies. It repairs damaged
//! frames of pieces and records from the index.

use std::sync::Arc;

use net_scrub::limits::LEAST_SCRUBBED_BYTES;
use net_scrub::{Control, Pass, Scrub, Source, State};
use serde::{Deserialize, Serialize};

use crate::groups::Finding;
use crate::peers::Peers;
use crate::protocol::BlobResult;
use crate::record::Record;
use crate::repair::restore;
use crate::segments::Segments;
use crate::store::{Store, unix_ms};
use crate::totals::{PIECE, POLICIES, RECORD, ROSTER, SCRUB, key};
use crate::{BlobError, BlobHash};

/// Where a pass continues.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Position {
    /// The last blob that it has read.
    after: Option<BlobHash>,
    /// The blob that it reads, and the piece up to which that blob is sound.
    within: Option<(BlobHash, BlobHash)>,
}

/// Continues where an earlier process has stopped.
pub(crate) fn control(segments: &Segments) -> Arc<Control<Position>> {
    // If the index is damaged there, the node starts without it and builds the index again.
    let entry = segments.get(SCRUB).ok().flatten();
    let state = entry.and_then(|entry| serde_json::from_slice(&entry.value).ok());
    // The number of the first segment is the time of the first start, however short that run was.
    let first = || State::new(segments.first_number().unwrap_or_else(unix_ms));
    Arc::new(Control::new(state.unwrap_or_else(first)))
}

/// The blobs of this node, for the scrub.
pub(crate) struct Pieces(Arc<Peers>);

pub(crate) fn task(peers: &Arc<Peers>) -> Scrub<Pieces> {
    Scrub::new(Pieces(peers.clone()), peers.store.scrub.clone(), net_node::wall_clock)
}

impl Source for Pieces {
    type Position = Position;
    type Error = BlobError;

    async fn step(&self, pass: &mut Pass<Position>) -> BlobResult<bool> {
        let store = &self.0.store;
        let after = pass.state.position.after;
        let page = store.run(move |store| read_page(store, after)).await?;
        let has_more = !page.is_empty();
        for (record, sound_bytes) in page {
            let blob = record.hash;
            let is_kept = record.wanted() > 0;
            let is_current = match sound_bytes {
                Some(bytes) => pass.read(self, bytes).await,
                None => !is_kept || self.check(record, pass).await?,
            };
            if !is_current {
                break;
            }
            pass.state.status.items += u64::from(is_kept);
            pass.state.position = Position { after: Some(blob), within: None };
        }
        Ok(has_more)
    }

    async fn save(&self, state: State<Position>) -> bool {
        let is_new = state.status == net_scrub::ScrubStatus::default();
        // A node without blobs writes nothing by itself.
        if is_new && self.0.store.segments.totals(|totals| totals.blobs == 0) {
            return false;
        }
        let write = move |store: &Store| {
            let value = serde_json::to_vec(&state).map_err(std::io::Error::from)?;
            store.checked(store.segments.set(SCRUB, &value, &[]))
        };
        self.0.store.run(write).await.is_ok()
    }
}

impl Pieces {
    /// Reads a blob, and repairs it. `false` if another pass has replaced this one.
    async fn check(&self, record: Record, pass: &mut Pass<Position>) -> BlobResult<bool> {
        let store = &self.0.store;
        let blob = record.hash;
        let is_on_server = match &record.cold {
            // A server that does not answer is a fault of the node, and no damage.
            Some(cold) => self.0.is_on_server(&record, cold).await.unwrap_or_else(|error| {
                *net_types::lock(&store.cold_fault) = Some(error.to_string());
                true
            }),
            None => true,
        };
        let (pieces, mut is_whole) = store.run(move |store| pieces_of(store, &record)).await?;
        is_whole &= is_on_server;
        let done = pass.state.position.within.filter(|(of, _)| *of == blob).map(|(_, piece)| piece);
        for piece in pieces.into_iter().filter(|piece| Some(*piece) > done) {
            let bytes = store.run(move |store| read_piece(store, &piece)).await?;
            is_whole &= bytes.is_some();
            if is_whole {
                pass.state.position.within = Some((blob, piece));
            }
            if !pass.read(self, bytes.unwrap_or(0)).await {
                return Ok(false);
            }
        }
        // A blob that was released meanwhile may have been collected.
        let now = store.run(move |store| store.record(&blob)).await?;
        if let Some(record) = now.filter(|now| now.wanted() > 0 && (!is_whole || now.is_damaged)) {
            let status = &mut pass.state.status;
            status.damaged += 1;
            if let Err(error) = store.run(move |store| store.note_damage(&blob)).await {
                tracing::error!(target: "net::blobs", %blob, %error, "cannot note that a blob is damaged");
            }
            status.repaired += u64::from(restore(&self.0, record).await == Finding::Settled);
        }
        Ok(true)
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
        let is_small =
            record.is_data && record.bytes <= LEAST_SCRUBBED_BYTES && record.cold.is_none();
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

/// The pieces of a blob, sorted and each once, and whether its tree is whole.
fn pieces_of(store: &Store, record: &Record) -> BlobResult<(Vec<BlobHash>, bool)> {
    let mut pieces = std::collections::BTreeSet::new();
    let missing = store.walk(record, &mut |hash| {
        pieces.insert(*hash);
        Ok(true)
    })?;
    Ok((pieces.into_iter().collect(), missing.is_empty()))
}
