//! Verifies the segments of an open log, with the same checks as recovery.
//!
//! Invariants:
//! - A scrub writes nothing.
//! - It reads only durable bytes, which the writer never changes.

use std::io::{self, ErrorKind};

use crate::error::LogError;
use crate::recover::{Scan, read_header};
use crate::repair::flipped_in_record;
use crate::segment::{Segment, file_name};
use crate::shared::Shared;

/// The error number of a sector that cannot be read.
const EIO: i32 = 5;

/// What a scrub has found in a segment, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Soundness {
    /// All records are as they were written.
    Sound,
    /// Single bits of records have flipped. [`repair`](crate::repair) fixes them without another replica.
    Flipped,
    /// More is damaged.
    Damaged,
}

/// A segment that was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scrubbed {
    /// The number of the segment to continue with.
    pub next: u64,
    /// Bytes that were read.
    pub bytes: u64,
    /// What was found.
    pub soundness: Soundness,
}

impl<D> Shared<D> {
    /// See [`Log::scrub`](crate::Log::scrub).
    pub(crate) fn scrub(&self, from: u64) -> io::Result<Option<Scrubbed>> {
        let (found, log_id) = {
            let state = self.lock();
            (state.durable_segment(from), state.log_id)
        };
        let Some((segment, end)) = found else { return Ok(None) };
        let sequence = segment.sequence;
        let mut flipped = None;
        let checked = self.check(&log_id, &segment, end, &mut flipped);
        let mut scrubbed = Scrubbed { next: sequence + 1, bytes: end, soundness: Soundness::Sound };
        let mut state = self.lock();
        // A purge may have recycled the file during the read.
        if state.durable_segment(sequence).is_none_or(|(now, _)| now.sequence != sequence) {
            return Ok(Some(scrubbed));
        }
        let (soundness, error) = match (checked, flipped) {
            (Ok(()), None) => return Ok(Some(scrubbed)),
            (Ok(()), Some(error)) => (Soundness::Flipped, error),
            (Err(LogError::Io(error)), _) if !is_loss(&error) => return Err(error),
            (Err(LogError::Io(_)), _) => {
                state.is_end_lost |= state.durable_segment(sequence + 1).is_none();
                // Another replica can help only if it has the last entry of this segment.
                let from = state.index.last_up_to(sequence);
                let what = "the file is missing, cut off or unreadable";
                (Soundness::Damaged, LogError::Corrupt { sequence, offset: 0, what, from })
            }
            (Err(error), _) => (Soundness::Damaged, error),
        };
        // The record may be a vote or a dropped entry. Other replicas are asked for an entry that they have.
        let kept = state.index.range();
        let index = if let LogError::Corrupt { from, .. } = error { from } else { 0 };
        let index = index.min(kept.end.saturating_sub(1)).max(kept.start);
        state.damage.get_or_insert_with(|| (index, error.to_string()));
        scrubbed.soundness = soundness;
        Ok(Some(scrubbed))
    }

    /// Reads a segment up to `end`. Continues after flipped bits, and notes the first of them.
    fn check(
        &self,
        log_id: &[u8; 16],
        segment: &Segment,
        end: u64,
        flipped: &mut Option<LogError>,
    ) -> Result<(), LogError> {
        // By its name: a file that is open could have been deleted.
        let file = self.disk.open(&file_name(segment.sequence))?;
        if file.len()? < segment.capacity {
            return Err(io::Error::from(ErrorKind::UnexpectedEof).into());
        }
        let mut bytes = vec![0; usize::try_from(end).map_err(io::Error::other)?];
        file.read_at(&mut bytes, 0)?;
        let mut scan = Scan::new(&read_header(&bytes, log_id, segment.sequence, 0)?);
        let mut patched_at = None;
        loop {
            scan.read_records(segment, &bytes)?;
            if scan.end >= end {
                return Ok(());
            }
            let error = scan.corrupt("a durable record is damaged");
            let start = scan.end as usize;
            let is_new = patched_at.replace(start) != Some(start);
            match flipped_in_record(&bytes[start..], segment.seed).filter(|_| is_new) {
                Some((at, bit)) => bytes[start + at] ^= bit,
                None => return Err(error),
            }
            flipped.get_or_insert(error);
        }
    }
}

/// Whether an error says that bytes are gone, and not that the process lacks memory or file handles.
fn is_loss(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof)
        || error.raw_os_error() == Some(EIO)
}
