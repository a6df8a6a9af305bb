//! Crash recovery: reads all segments when the log opens, and rebuilds the index.
//!
//! Invariant: recovery returns every acknowledged record, or fails.
//!
//! The writer starts a batch only after the previous batch is durable. Each record stores the offset up to
//! which the segment was durable at that time. A segment ends at the first invalid record, which is one of two
//! cases:
//!
//! - A torn write that was never acknowledged. Recovery drops it.
//! - Corruption: a later record, or the next segment's header, says that this offset was durable. Acknowledged
//!   data is lost, and the log does not open.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::entry::{EntryId, Known, RecordKind, StoredVote};
use crate::error::LogError;
use crate::index::{Index, Position};
use crate::record::{
    ChainHash, RECORD_ALIGN, RecordHeader, SEGMENT_HEADER_BYTES, SegmentHeader, chain, record_bytes,
};
use crate::search::{Search, claims_durable_beyond};
use crate::segment::{Segment, file_name, parse_name};
use net_disk::Disk;

/// A log as its segments describe it.
#[derive(Default)]
pub(crate) struct Recovered {
    /// The entries and the metadata.
    pub index: Index,
    /// The segments, oldest first.
    pub segments: Vec<Arc<Segment>>,
    /// Offset at which the last segment's records end.
    pub end: u64,
    /// Offset in it below which everything is certainly durable.
    pub durable: u64,
    /// The opening of the log that made the last segment.
    pub opening: u64,
    /// Index after the last entry found that holds a membership; it may have been truncated since.
    pub membership_next: u64,
}

/// The numbers of the segments in `disk`, oldest first.
pub(crate) fn sequences(disk: &dyn Disk) -> Result<Vec<u64>, LogError> {
    let mut found: Vec<u64> = disk.list()?.iter().filter_map(|name| parse_name(name)).collect();
    found.sort_unstable();
    Ok(found)
}

/// Reads all segments of the log `log_id` in `disk`; `None` if there are none.
pub(crate) fn recover(disk: &dyn Disk, log_id: &[u8; 16]) -> Result<Option<Recovered>, LogError> {
    recover_from(disk, log_id, 0)
}

/// Reads the segments from number `first` on.
pub(crate) fn recover_from(
    disk: &dyn Disk,
    log_id: &[u8; 16],
    first: u64,
) -> Result<Option<Recovered>, LogError> {
    let mut sequences = sequences(disk)?;
    sequences.retain(|sequence| *sequence >= first);
    let mut scan: Option<Scan> = None;
    let mut segments: Vec<Arc<Segment>> = Vec::with_capacity(sequences.len());
    let mut opening = 0;
    for sequence in sequences.iter().copied() {
        let from = scan.as_ref().map_or(0, |scan| scan.index.range().end);
        if let Some(before) = segments.last()
            && before.sequence + 1 != sequence
        {
            let sequence = before.sequence + 1;
            let what = "segment missing";
            return Err(LogError::Corrupt { sequence, offset: 0, what, from });
        }
        let bytes = read_segment(disk, sequence)?;
        let header = read_header(&bytes, log_id, sequence, from)?;
        let segment = Segment::new(log_id, sequence, header.capacity, header.previous_end);
        let segment = Arc::new(segment);
        segment.set_file(disk.open(&file_name(sequence))?);
        let state = match &mut scan {
            None => scan.insert(Scan::new(&header)),
            Some(state) => {
                state.enter(&header)?;
                state
            }
        };
        state.read_records(&segment, &bytes)?;
        state.check_length(&header, &bytes)?;
        if Some(&sequence) == sequences.last() {
            state.check_tail(&segment, &bytes)?;
        }
        opening = header.opening;
        segments.push(segment);
    }
    let Some(scan) = scan else { return Ok(None) };
    if first == 0 && scan.purged_next < scan.removed_next {
        let sequence = sequences[0];
        let what = "the segments before this one are missing";
        return Err(LogError::Corrupt { sequence, offset: 0, what, from: scan.purged_next });
    }
    let Scan { index, end, durable, membership_next, .. } = scan;
    Ok(Some(Recovered { index, segments, end, durable, opening, membership_next }))
}

/// Refuses a log that has less than what is `known` of it.
pub(crate) fn check_known(log: Option<&Recovered>, known: Known) -> Result<(), LogError> {
    let found = log.map(|log| {
        let next = log.index.next().unwrap_or(0);
        Known { opening: log.opening, next }
    });
    match found {
        None if known.opening > 0 => Err(LogError::Missing { known: known.opening }),
        Some(found) if found.opening < known.opening || found.next < known.next => {
            Err(LogError::Outdated { found, known })
        }
        None | Some(_) => Ok(()),
    }
}

/// The bytes of a segment.
pub(crate) fn read_segment(disk: &dyn Disk, sequence: u64) -> Result<Vec<u8>, LogError> {
    let file = disk.open(&file_name(sequence))?;
    let len = usize::try_from(file.len()?).map_err(std::io::Error::other)?;
    let mut bytes = vec![0; len];
    file.read_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// The header of the segment `sequence`, which begins with `bytes`.
pub(crate) fn read_header(
    bytes: &[u8],
    log_id: &[u8; 16],
    sequence: u64,
    from: u64,
) -> Result<SegmentHeader, LogError> {
    let header = SegmentHeader::decode(bytes).map_err(|reason| LogError::BadSegmentHeader {
        sequence,
        reason,
        from,
    })?;
    if header.log_id != *log_id {
        return Err(LogError::Foreign);
    }
    if header.sequence != sequence {
        let what = "segment under a wrong name";
        return Err(LogError::Corrupt { sequence, offset: 0, what, from });
    }
    Ok(header)
}

/// The log up to a record.
pub(crate) struct Scan {
    pub index: Index,
    /// Hashes of the entries in `index`, which truncations and purges need.
    hashes: VecDeque<ChainHash>,
    sequence: u64,
    /// Offset at which the next record should stand.
    pub end: u64,
    /// The highest offset that a record of the segment calls durable.
    durable: u64,
    /// Index after the last entry that only removed segments held.
    removed_next: u64,
    /// Index after the last entry that was dropped for good, as header or record state it.
    purged_next: u64,
    membership_next: u64,
}

/// The index after an entry; 0 for none.
pub(crate) fn after(id: Option<EntryId>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}

impl Scan {
    /// The log at the start of a segment.
    pub(crate) fn new(header: &SegmentHeader) -> Self {
        let mut index = Index::starting_after(header.last, header.head);
        index.vote = header.vote;
        index.committed_next = header.committed_next;
        Self {
            index,
            hashes: VecDeque::new(),
            sequence: header.sequence,
            end: SEGMENT_HEADER_BYTES as u64,
            durable: SEGMENT_HEADER_BYTES as u64,
            removed_next: after(header.last),
            purged_next: after(header.purged),
            membership_next: 0,
        }
    }

    /// Damage where the next record should stand.
    pub(crate) fn corrupt(&self, what: &'static str) -> LogError {
        let from = self.index.range().end;
        LogError::Corrupt { sequence: self.sequence, offset: self.end, what, from }
    }

    /// Continues in the next segment, which must name the end of this one.
    pub(crate) fn enter(&mut self, header: &SegmentHeader) -> Result<(), LogError> {
        if header.previous_end > self.end {
            return Err(self.corrupt("a durable record is damaged"));
        }
        if header.previous_end < self.end {
            return Err(self.corrupt("records after the segment's end"));
        }
        if header.last != self.index.last()
            || header.head != self.index.head
            || header.vote != self.index.vote
        {
            return Err(self.corrupt("the next segment does not continue this one"));
        }
        self.index.committed_next = self.index.committed_next.max(header.committed_next);
        self.purged_next = self.purged_next.max(after(header.purged));
        self.sequence = header.sequence;
        self.end = SEGMENT_HEADER_BYTES as u64;
        self.durable = self.end;
        Ok(())
    }

    /// Takes records until there is no valid one.
    pub(crate) fn read_records(&mut self, segment: &Segment, bytes: &[u8]) -> Result<(), LogError> {
        while let Some(rest) = bytes.get(self.end as usize..)
            && let Some((header, payload)) = RecordHeader::decode(rest, segment.seed)
        {
            self.take(&header, payload)?;
            let durable = u64::from(header.durable_units) * RECORD_ALIGN as u64;
            self.durable = self.durable.max(durable);
            self.end += record_bytes(payload.len()) as u64;
        }
        Ok(())
    }

    fn take(&mut self, header: &RecordHeader, payload: &[u8]) -> Result<(), LogError> {
        let id = EntryId { term: header.term, index: header.index };
        match header.kind {
            RecordKind::Blank | RecordKind::Command | RecordKind::Membership => {
                if self.index.next().is_some_and(|next| next != id.index)
                    || self.index.last().is_some_and(|last| last.term > id.term)
                {
                    return Err(self.corrupt("an entry does not follow its predecessor"));
                }
                if chain(&self.index.head, id, header.kind, payload) != header.hash {
                    return Err(self.corrupt("the hash chain is broken"));
                }
                let position = Position::new(self.sequence, self.end, header.payload_bytes);
                self.index.push(id, position, header.hash);
                self.hashes.push_back(header.hash);
                if header.kind == RecordKind::Membership {
                    self.membership_next = id.index + 1;
                }
            }
            RecordKind::Vote => {
                let committed = match payload {
                    [flag @ (0 | 1)] => *flag == 1,
                    _ => return Err(self.corrupt("a vote is malformed")),
                };
                let term = header.term;
                let node = header.index;
                self.index.vote = Some(StoredVote { term, node, committed });
            }
            RecordKind::Truncate => self.truncate(header),
            RecordKind::Purge => self.purge(id, header.hash),
        }
        if self.index.head != header.hash {
            return Err(self.corrupt("the hash chain is broken"));
        }
        self.index.committed_next = self.index.committed_next.max(header.committed_next);
        Ok(())
    }

    fn truncate(&mut self, header: &RecordHeader) {
        let first = self.index.range().start;
        self.removed_next = self.removed_next.min(header.index);
        let kept = header.index.checked_sub(1).map(|index| EntryId { term: header.term, index });
        if header.index < first || (header.index == first && kept != self.index.purged()) {
            // The segments of the entries kept have been removed since.
            self.hashes.clear();
            self.index.restart_after(kept, header.hash);
            return;
        }
        let keep = usize::try_from(header.index - first).unwrap_or(usize::MAX);
        self.hashes.truncate(keep);
        let head = self.hashes.back().copied().unwrap_or(self.index.base);
        self.index.truncate(header.index, head);
    }

    /// `head` is the hash of the last entry after the purge.
    fn purge(&mut self, id: EntryId, head: ChainHash) {
        self.purged_next = self.purged_next.max(after(Some(id)));
        let range = self.index.range();
        if self.index.purged().is_some_and(|purged| purged.index >= id.index) {
            // A purge of these entries, this one or a later one, has removed their segments.
            return;
        }
        let base = if range.contains(&id.index) {
            self.hashes[(id.index - range.start) as usize]
        } else {
            head
        };
        let drop = (id.index + 1).saturating_sub(range.start);
        let drop = usize::try_from(drop).unwrap_or(usize::MAX).min(self.hashes.len());
        self.hashes.drain(..drop);
        self.index.purge(id, base);
    }

    /// Searches the bytes after the end for a record that proves that the end was durable.
    fn check_tail(&self, segment: &Segment, bytes: &[u8]) -> Result<(), LogError> {
        let claims = |rest: &[u8], at| claims_durable_beyond(rest, self.end, at);
        match Search::new(bytes, segment.seed).next(self.end as usize, claims) {
            Some(_) => Err(self.corrupt("a durable record is damaged")),
            None => Ok(()),
        }
    }

    /// A file never has fewer bytes than were reserved for it.
    pub(crate) fn check_length(
        &mut self,
        header: &SegmentHeader,
        bytes: &[u8],
    ) -> Result<(), LogError> {
        if (bytes.len() as u64) < header.capacity {
            // What vouched for the last records may have been in the part that is gone.
            self.end = bytes.len() as u64;
            return Err(self.corrupt("the file was cut off here"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use net_disk::MemoryDisk;

    use super::*;
    use crate::record::Seed;

    const ID: [u8; 16] = [7; 16];
    const SEGMENT_BYTES: usize = 4 << 20;

    /// A segment without records of its own, which holds a stored value: eight bytes, again and again, that
    /// are a header at every offset, of a record of 256 KiB.
    fn segment() -> Vec<u8> {
        let header = SegmentHeader {
            log_id: ID,
            sequence: 0,
            previous_end: 0,
            last: None,
            head: [0; 32],
            purged: None,
            vote: None,
            committed_next: 0,
            capacity: SEGMENT_BYTES as u64,
            opening: 1,
        };
        let mut bytes = header.encode();
        let word = (u64::from(256u32 << 10) << 32 | RecordKind::Command as u64).to_le_bytes();
        bytes.extend(word.iter().cycle().take(SEGMENT_BYTES - SEGMENT_HEADER_BYTES));
        bytes
    }

    fn recovered(bytes: &[u8]) -> Result<Option<Recovered>, LogError> {
        let disk = MemoryDisk::new();
        disk.create(&file_name(0), 0).unwrap().write_at(bytes, 0).unwrap();
        recover(&disk, &ID)
    }

    #[test]
    fn a_record_is_found_among_bytes_that_look_like_others() {
        let mut bytes = segment();
        let end = SEGMENT_HEADER_BYTES as u64;
        assert_eq!(recovered(&bytes).unwrap().unwrap().end, end, "nothing durable is lost");
        let payload = [5; 1_001];
        let header = RecordHeader {
            kind: RecordKind::Command,
            payload_bytes: payload.len() as u32,
            durable_units: end as u32 / RECORD_ALIGN as u32 + 1,
            term: 1,
            index: 9,
            committed_next: 0,
            hash: [0; 32],
        };
        let mut record = Vec::new();
        header.encode(&payload, Seed::new(&ID, 0), &mut record);
        let at = SEGMENT_BYTES - 5_000;
        bytes[at..at + record.len()].copy_from_slice(&record);
        let refused = recovered(&bytes).err();
        assert!(matches!(refused, Some(LogError::Corrupt { offset, .. }) if offset == end));
    }
}
