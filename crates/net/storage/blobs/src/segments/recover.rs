//! Loads the segment map at startup, and rebuilds a damaged index.
//!
//! Invariant: a segment never counts as empty only because the index does not know it.

use std::io;

use net_types::{lock, lock_for_disk};
use net_wire::schema::{Input, Wire};

use super::frame::{Kind, frames};
use super::writer::{Checkpoint, Writer};
use super::{Segments, file_name};
use crate::limits::MAX_SEGMENT_BYTES;
use crate::totals::Totals;

/// Bytes that a disk can fail to read at once.
const PAGE_BYTES: usize = 4 << 10;

impl Segments {
    /// The bytes of a segment from an offset on, and whether all could be read. The others are zeros.
    pub(super) fn read_segment(
        &self,
        number: u64,
        salt: u64,
        from: u32,
    ) -> io::Result<(Vec<u8>, bool)> {
        let file = self.disk.open(&file_name(number, salt))?;
        // A killed process may have left frames that are not durable.
        file.sync_data()?;
        let len = file.len()?.min(2 * MAX_SEGMENT_BYTES).saturating_sub(from.into());
        let mut bytes = vec![0; len as usize];
        let mut is_whole = true;
        if file.read_at(&mut bytes, from.into()).is_err() {
            for (page, offset) in
                bytes.chunks_mut(PAGE_BYTES).zip((from.into()..).step_by(PAGE_BYTES))
            {
                is_whole &= file.read_at(page, offset).is_ok();
            }
        }
        Ok((bytes, is_whole))
    }

    /// Loads the last checkpoint, and applies the frames after it.
    pub(super) fn recover(&self, writer: &mut Writer) -> io::Result<()> {
        let mut first = (0, 0);
        let mut totals = Totals::default();
        writer.fills.clear();
        if let Some(note) = self.index.last_checkpoint()? {
            let input = &mut Input::new(note);
            let read = Checkpoint::take(input).and_then(|own| Ok((own, Totals::take(input)?)));
            let (checkpoint, sums) = read.map_err(|error| self.index.damaged(&error))?;
            (first, totals) = ((checkpoint.segment, checkpoint.offset), sums);
            writer.fills.extend(checkpoint.fills.into_iter().map(|fill| (fill.number, fill)));
        }
        *lock(&self.totals) = totals;
        let salts = lock(&self.salts).clone();
        if salts.range(..first.0).any(|(number, _)| !writer.fills.contains_key(number)) {
            return Err(self.index.damaged(&"it lacks a segment that has returned"));
        }
        for fill in writer
            .fills
            .values()
            .filter(|fill| fill.live_bytes > 0 && !salts.contains_key(&fill.number))
        {
            tracing::error!(target: "net::blobs", segment = fill.number, "a file with blobs is missing");
            self.note_loss();
        }
        let last = salts.keys().copied().chain([first.0]).max().unwrap_or(0);
        writer.next_number = writer.next_number.max(last + 1);
        for (number, salt) in salts.range(first.0..) {
            self.replay(writer, (*number, *salt), if *number == first.0 { first.1 } else { 0 })?;
        }
        Ok(())
    }

    fn replay(&self, writer: &mut Writer, (number, salt): (u64, u64), from: u32) -> io::Result<()> {
        let (bytes, _) = self.read_segment(number, salt, from)?;
        writer.fill(number).bytes = u64::from(from) + bytes.len() as u64;
        let mut end = from;
        for (offset, frame) in frames(&bytes, salt, from) {
            if offset != end {
                tracing::error!(target: "net::blobs", segment = number, offset = end, "a file with blobs is damaged");
                self.note_loss();
            }
            end = offset + frame.len() as u32;
            if frame.kind != Kind::Mark {
                let old = self.index.get_so_far(frame.key)?;
                self.apply(writer, (number, offset), frame, old);
            }
        }
        // A node must start on a full disk.
        if self.is_checkpoint_due(writer) && self.checkpoint_at(writer, (number + 1, 0)).is_ok() {
            self.index.merge()?;
        }
        Ok(())
    }

    /// Builds the index again from all segments. Reads and writes fail meanwhile.
    pub(super) fn rebuild(&self) -> io::Result<()> {
        self.release_reserve()?;
        let writer = &mut *lock_for_disk(&self.writer);
        writer.seal()?;
        self.index.clear()?;
        self.recover(writer)?;
        self.index.set_sound();
        // Deleted keys may have returned without the keys that they depend on.
        self.note_loss();
        tracing::info!(target: "net::blobs", "the index of blobs is sound again");
        Ok(())
    }
}
