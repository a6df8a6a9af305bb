//! Appends frames to the newest segment, syncs it, and writes checkpoints of the index.
//!
//! Invariants: a segment is durable before the next one begins; a process never appends to a segment of an
//! earlier process; after a failed sync nothing is written, since Linux then forgets the unwritten pages.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use net_disk::DiskFile;
use net_types::{lock, lock_for_disk};
use net_wire::record;
use net_wire::schema::Wire;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::frame::{Frame, Kind};
use super::{Entry, Seeds, Segments, UNINDEXED_SEGMENTS, file_name};
use crate::totals::Change;

/// A larger body has a write of its own, so that it is not copied.
const COPIED_BYTES: usize = 64 << 10;

record! {
    /// How much of a segment is in use.
    #[derive(Copy, Default)]
    pub struct Fill {
        /// The number of the segment.
        pub number: u64,
        /// Its bytes.
        pub bytes: u64,
        /// Bytes of the frames that the index names.
        pub live_bytes: u64,
    }

    /// The note of a checkpoint. The sums of all entries follow it.
    pub struct Checkpoint {
        /// The segment of the first frame that the index lacks.
        pub segment: u64,
        /// The offset of that frame.
        pub offset: u32,
        /// All segments.
        pub fills: Vec<Fill> [u32::MAX as usize],
    }
}

/// The segment that takes new frames.
#[derive(Clone)]
pub(super) struct Open {
    pub(super) number: u64,
    salt: u64,
    file: Arc<dyn DiskFile>,
    len: u32,
    /// The end of the last frame that is no mark.
    changed: u32,
    synced: u32,
}

/// The state of the one thread that changes the map.
pub(super) struct Writer {
    seed: u64,
    pub(super) open: Option<Open>,
    pub(super) next_number: u64,
    pub(super) fills: BTreeMap<u64, Fill>,
    /// Bytes of frames since the last checkpoint.
    unindexed_bytes: u64,
    /// Where the next frame was to be at the last look whether the map is quiet.
    last_end: (u64, u32),
    /// Why a sync has failed.
    failure: Option<String>,
}

impl Writer {
    pub(super) fn new(Seeds { salt: seed, first_number: next_number }: Seeds) -> Self {
        let fills = BTreeMap::new();
        let last_end = (0, 0);
        Self { seed, open: None, next_number, fills, unindexed_bytes: 0, last_end, failure: None }
    }

    /// Whether nothing was appended since the last call.
    pub(super) fn is_quiet(&mut self) -> bool {
        let end = self.end();
        std::mem::replace(&mut self.last_end, end) == end
    }

    fn ensure_sound(&self) -> io::Result<()> {
        let Some(failure) = &self.failure else { return Ok(()) };
        let text = format!(
            "the disk has failed to store blobs ({failure}); check it, then restart the node"
        );
        Err(io::Error::other(text))
    }

    /// Takes in the result of a sync of a segment as it was before.
    fn note_sync(&mut self, synced: &Open, result: io::Result<()>) -> io::Result<()> {
        if let Err(error) = result {
            self.failure.get_or_insert_with(|| error.to_string());
        }
        self.ensure_sound()?;
        if let Some(open) = self.open.as_mut().filter(|open| open.number == synced.number) {
            open.synced = open.synced.max(synced.len);
            // It reaches the disk with the next sync, or when the system writes it back.
            let _ = open.write(Frame::MARK, Frame::MARK.checksum());
            let number = open.number;
            let len = open.len;
            self.fill(number).bytes = len.into();
        }
        Ok(())
    }

    fn unsynced(&self) -> Option<Open> {
        self.open.clone().filter(|open| open.synced < open.changed)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.ensure_sound()?;
        self.unsynced().map_or(Ok(()), |open| self.note_sync(&open, open.file.sync_data()))
    }

    /// Ends the open segment.
    pub(super) fn seal(&mut self) -> io::Result<()> {
        self.sync().map(|()| self.open = None)
    }

    pub(super) fn fill(&mut self, number: u64) -> &mut Fill {
        self.fills.entry(number).or_insert(Fill { number, ..Fill::default() })
    }

    /// Where the next frame will be.
    fn end(&self) -> (u64, u32) {
        self.open.as_ref().map_or((self.next_number, 0), |open| (open.number, open.len))
    }
}

impl Open {
    /// Appends a frame, and returns its offset. After an error, the next frame takes its place.
    fn write(&mut self, frame: Frame<'_>, checksum: u64) -> io::Result<u32> {
        let offset = self.len;
        let mut front = frame.front(checksum, self.salt, offset, self.synced);
        let (copied, apart) =
            frame.body.split_at(frame.body.len() * usize::from(frame.body.len() <= COPIED_BYTES));
        front.extend_from_slice(copied);
        let mut written = self.file.write_at(&front, offset.into());
        if written.is_ok() && !apart.is_empty() {
            written = self.file.write_at(apart, u64::from(offset) + front.len() as u64);
        }
        if written.is_err() {
            // Gives a full disk its space back.
            let _ = self.file.set_len(offset.into());
        }
        written?;
        self.len += frame.len() as u32;
        Ok(offset)
    }
}

impl Segments {
    /// Returns once all changes before this call are durable.
    pub(crate) fn sync(&self) -> io::Result<()> {
        let open =
            lock_for_disk(&self.writer).open.as_ref().map(|open| (open.number, open.changed));
        let wanted = open.unwrap_or_default();
        let _guard = lock_for_disk(&self.syncing);
        let writer = lock_for_disk(&self.writer);
        writer.ensure_sound()?;
        let Some(open) = writer.unsynced().filter(|open| (open.number, open.synced) < wanted)
        else {
            return Ok(());
        };
        // Others append meanwhile.
        drop(writer);
        let result = open.file.sync_data();
        lock_for_disk(&self.writer).note_sync(&open, result)
    }

    fn create(&self, writer: &mut Writer) -> io::Result<Open> {
        let number = writer.next_number;
        writer.next_number += 1;
        let salt = xxh3_64_with_seed(&number.to_le_bytes(), writer.seed);
        let file = self.disk.create(&file_name(number, salt), 0)?;
        lock(&self.salts).insert(number, salt);
        writer.fill(number);
        self.disk.sync_dir()?;
        Ok(Open { number, salt, file, len: 0, changed: 0, synced: 0 })
    }

    /// Appends a frame that replaces the entry `old`.
    pub(super) fn append(
        &self,
        writer: &mut Writer,
        (frame, checksum): (Frame<'_>, u64),
        old: Option<Entry>,
    ) -> io::Result<()> {
        writer.ensure_sound()?;
        if self.is_checkpoint_due(writer) {
            let written = self.checkpoint(writer);
            // Deletions make the space that a checkpoint needs.
            if frame.kind != Kind::Delete {
                written?;
            }
        }
        if writer.open.as_ref().is_some_and(|open| open.len >= self.sizes.segment_bytes) {
            writer.seal()?;
        }
        let open = match writer.open.take() {
            Some(open) => open,
            None => self.create(writer)?,
        };
        let open = writer.open.insert(open);
        let number = open.number;
        let offset = open.write(frame, checksum)?;
        open.changed = open.len;
        writer.fill(number).bytes += frame.len() as u64;
        self.apply(writer, (number, offset), frame, old);
        Ok(())
    }

    /// Enters a frame that is in a segment into the index and the sums.
    pub(super) fn apply(
        &self,
        writer: &mut Writer,
        (segment, offset): (u64, u32),
        frame: Frame<'_>,
        old: Option<Entry>,
    ) {
        let Frame { kind, key, value, body } = frame;
        let new = (kind == Kind::Set).then(|| Entry {
            segment,
            offset,
            body_bytes: body.len() as u32,
            value: Bytes::copy_from_slice(value),
        });
        writer.unindexed_bytes += frame.len() as u64;
        let mut totals = lock(&self.totals);
        for (entry, change) in [(&old, Change::Removed), (&new, Change::Added)] {
            let Some(entry) = entry else { continue };
            change.apply(&mut writer.fill(entry.segment).live_bytes, entry.frame_bytes(key));
            totals.count(key, entry, change);
        }
        drop(totals);
        self.index.set(key, new);
    }

    pub(super) fn is_checkpoint_due(&self, writer: &Writer) -> bool {
        writer.unindexed_bytes >= UNINDEXED_SEGMENTS * u64::from(self.sizes.segment_bytes)
            || self.index.recent_changes() >= self.sizes.unindexed_changes
    }

    /// Writes the index, so that a start reads no earlier frame.
    pub(super) fn checkpoint(&self, writer: &mut Writer) -> io::Result<()> {
        writer.sync()?;
        self.checkpoint_at(writer, writer.end())
    }

    pub(super) fn checkpoint_at(
        &self,
        writer: &mut Writer,
        (segment, offset): (u64, u32),
    ) -> io::Result<()> {
        let mut note = Vec::new();
        Checkpoint { segment, offset, fills: writer.fills.values().copied().collect() }
            .put(&mut note);
        lock(&self.totals).put(&mut note);
        self.index.checkpoint(&note)?;
        writer.unindexed_bytes = 0;
        self.is_due.store(true, Ordering::Relaxed);
        Ok(())
    }
}
