//! Repairs the corrupt segment files of a closed log.
//!
//! The checksum locates a single flipped bit, so that case needs no other copy. Larger damage leaves a
//! [`Hole`], which is filled with entries from another replica. That replica may itself be damaged at other
//! offsets.
//!
//! Invariants:
//! - A repair writes only bytes that agree with the hash chain, the later records and the next segment.
//! - The entries must fill a hole exactly, which proves that it held no vote, truncation or purge.
//! - A crash during a repair leaves a hole, which the next repair fills.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use net_disk::Disk;

use crate::entry::{EntryId, Known, LogEntry, RecordKind};
use crate::error::LogError;
use crate::record::{
    RECORD_ALIGN, RECORD_HEADER_BYTES, RecordHeader, SEGMENT_HEADER_BYTES, Seed, SegmentHeader,
    chain, record_bytes,
};
use crate::recover::{
    Scan, after, check_known, read_header, read_segment, recover_from, sequences,
};
use crate::search::{Search, is_record};
use crate::segment::{Segment, file_name};

/// The polynomial of CRC-32, its lowest bit being that of the highest power.
const POLYNOMIAL: u32 = 0xedb8_8320;

/// Damaged bytes of a segment that held entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hole {
    sequence: u64,
    bytes: Range<u64>,
    entries: Range<u64>,
}

impl Hole {
    /// The entries that are missing once `found` are there; `None` if these fill the hole.
    pub fn missing(&self, found: &[LogEntry]) -> Option<Range<u64>> {
        let bytes: u64 = found.iter().map(|entry| record_bytes(entry.payload.len()) as u64).sum();
        let from = self.entries.start + found.len() as u64;
        let is_full = bytes >= self.bytes.end - self.bytes.start;
        (!is_full && from < self.entries.end).then_some(from..self.entries.end)
    }
}

/// Fixes each flipped bit of the log `log_id`, of which `known` is known, up to the first damage that takes
/// entries of another replica. `filled` is the hole that was filled last: what is before it is not read again.
///
/// Fails if the damage cannot be fixed. The log opens after `Ok(None)`.
pub fn repair(
    disk: &dyn Disk,
    log_id: &[u8; 16],
    known: Known,
    filled: Option<&Hole>,
) -> Result<Option<Hole>, LogError> {
    let mut first = filled.map_or(0, |hole| hole.sequence);
    loop {
        let log = recover_from(disk, log_id, first);
        let Err(error) = log.and_then(|log| check_known(log.as_ref(), known)) else {
            return Ok(None);
        };
        let sequence = match &error {
            LogError::BadSegmentHeader { sequence, .. } => {
                if !fix_header(disk, log_id, *sequence)? {
                    return Err(error);
                }
                // The segment before it says whether the header continues it.
                first = sequence.saturating_sub(1);
                continue;
            }
            LogError::Corrupt { sequence, offset: 1.., .. } => Some(*sequence),
            // The last record has no successor that vouches for it.
            LogError::Outdated { found, known } if found.opening == known.opening => {
                sequences(disk)?.last().copied()
            }
            _ => None,
        };
        let Some(sequence) = sequence else { return Err(error) };
        if !Site::open(disk, log_id, sequence)?.fix_bit(disk)? {
            return Site::open(disk, log_id, sequence)?.hole().map(Some).ok_or(error);
        }
        first = sequence;
    }
}

/// Writes the entries of a hole. Fails if they are others than those that were there, or if there was more than
/// entries; nothing is written then.
pub fn fill(
    disk: &dyn Disk,
    log_id: &[u8; 16],
    hole: &Hole,
    entries: &[LogEntry],
) -> Result<(), LogError> {
    let site = Site::open(disk, log_id, hole.sequence)?;
    let start = hole.bytes.start;
    let hole_bytes = (hole.bytes.end - hole.bytes.start) as usize;
    let mut hash = site.scan.index.head;
    let mut records = Vec::with_capacity(hole_bytes);
    for LogEntry { id, kind, payload } in entries {
        if records.len() + record_bytes(payload.len()) > hole_bytes {
            break;
        }
        hash = chain(&hash, *id, *kind, payload);
        let header = RecordHeader {
            kind: *kind,
            payload_bytes: payload.len() as u32,
            durable_units: (start / RECORD_ALIGN as u64) as u32,
            term: id.term,
            index: id.index,
            committed_next: site.scan.index.committed_next,
            hash,
        };
        header.encode(payload, site.segment.seed, &mut records);
    }
    if records.len() != hole_bytes || site.scan.end != start {
        return Err(site.scan.corrupt("the entries of another replica do not fit"));
    }
    site.write(disk, start as usize, &records, hole.bytes.end)
}

/// Entries of `range` from the files of a log, whether it opens or not. Damaged ones are left out. The first is
/// returned whatever its size, the others while the payloads of all stay within `max_bytes`.
pub fn read_damaged(
    disk: &dyn Disk,
    log_id: &[u8; 16],
    range: Range<u64>,
    max_bytes: usize,
) -> Result<Vec<LogEntry>, LogError> {
    let sequences = sequences(disk)?;
    let headers: Vec<Option<SegmentHeader>> = sequences
        .iter()
        .map(|sequence| Ok(SegmentHeader::decode(&read_start(disk, *sequence)?).ok()))
        .collect::<Result<_, LogError>>()?;
    let begins_before =
        |header: &Option<SegmentHeader>| header.is_some_and(|it| after(it.last) <= range.start);
    let first = headers.iter().rposition(begins_before).unwrap_or(0);
    let mut found = Found { entries: BTreeMap::new(), bytes: 0, range, max_bytes, committed: 0 };
    for (at, sequence) in sequences.into_iter().enumerate().skip(first) {
        let next = headers.get(at + 1).copied().flatten();
        let mut bytes = read_segment(disk, sequence)?;
        bytes.truncate(next.map_or(usize::MAX, |next| next.previous_end as usize));
        found.read(&bytes, Seed::new(log_id, sequence));
        found.committed = next.map_or(0, |next| next.committed_next).max(found.committed);
        if found.is_settled() {
            break;
        }
    }
    Ok(found.entries.into_values().collect())
}

/// Entries that were found in segments.
struct Found {
    entries: BTreeMap<u64, LogEntry>,
    bytes: usize,
    /// The wanted entries, as far as there is space.
    range: Range<u64>,
    max_bytes: usize,
    committed: u64,
}

impl Found {
    /// Whether all that is wanted is committed, so that no later truncation drops it.
    fn is_settled(&self) -> bool {
        self.committed >= self.range.end
    }

    fn read(&mut self, bytes: &[u8], seed: Seed) {
        let mut search = Search::new(bytes, seed);
        let mut at = SEGMENT_HEADER_BYTES;
        while at < bytes.len() {
            let Some((header, payload)) = RecordHeader::decode(&bytes[at..], seed) else {
                match search.next(at + RECORD_ALIGN, |rest, _| is_record(rest)) {
                    Some(next) => at = next,
                    None => return,
                }
                continue;
            };
            at += record_bytes(payload.len());
            self.committed = self.committed.max(header.committed_next);
            if header.kind.is_entry() || header.kind == RecordKind::Truncate {
                let dropped = self.entries.split_off(&header.index);
                self.bytes -= dropped.values().map(|entry| entry.payload.len()).sum::<usize>();
            }
            if header.kind.is_entry() && self.range.contains(&header.index) {
                self.add(&header, payload);
            }
            if header.kind.is_entry() && header.index >= self.range.end && self.is_settled() {
                return;
            }
        }
    }

    fn add(&mut self, header: &RecordHeader, payload: &[u8]) {
        if !self.entries.is_empty() && self.bytes + payload.len() > self.max_bytes {
            self.range.end = header.index;
            return;
        }
        self.bytes += payload.len();
        let id = EntryId { term: header.term, index: header.index };
        let payload = Bytes::copy_from_slice(payload);
        self.entries.insert(id.index, LogEntry { id, kind: header.kind, payload });
    }
}

/// A segment, up to the first offset where no valid record stands.
struct Site {
    segment: Segment,
    bytes: Vec<u8>,
    scan: Scan,
    /// The header of the next segment.
    next: Option<SegmentHeader>,
}

impl Site {
    fn open(disk: &dyn Disk, log_id: &[u8; 16], sequence: u64) -> Result<Self, LogError> {
        let bytes = read_segment(disk, sequence)?;
        let header = read_header(&bytes, log_id, sequence, 0)?;
        let segment = Segment::new(log_id, sequence, header.capacity, header.previous_end);
        let mut scan = Scan::new(&header);
        scan.check_length(&header, &bytes)?;
        scan.read_records(&segment, &bytes)?;
        let next = if sequences(disk)?.contains(&(sequence + 1)) {
            Some(read_header(&read_start(disk, sequence + 1)?, log_id, sequence + 1, 0)?)
        } else {
            None
        };
        Ok(Self { segment, bytes, scan, next })
    }

    /// The bytes from where the records end to where they should.
    fn rest(&self) -> &[u8] {
        let end = self.next.map_or(self.bytes.len(), |next| next.previous_end as usize);
        self.bytes.get(self.scan.end as usize..end).unwrap_or_default()
    }

    /// Writes `patch` at an offset, if the records then continue at least to the offset `end`.
    fn write(mut self, disk: &dyn Disk, at: usize, patch: &[u8], end: u64) -> Result<(), LogError> {
        self.bytes[at..at + patch.len()].copy_from_slice(patch);
        self.scan.read_records(&self.segment, &self.bytes)?;
        if self.scan.end < end {
            return Err(self.scan.corrupt("a durable record is damaged"));
        }
        if let Some(next) = self.next.filter(|next| next.previous_end <= self.scan.end) {
            self.scan.enter(&next)?;
        }
        let file = disk.open(&file_name(self.segment.sequence))?;
        file.write_at(patch, at as u64)?;
        Ok(file.sync_data()?)
    }

    /// Restores the next record if a single bit of it has flipped.
    fn fix_bit(self, disk: &dyn Disk) -> Result<bool, LogError> {
        let Some((at, bit)) = flipped_in_record(self.rest(), self.segment.seed) else {
            return Ok(false);
        };
        let at = self.scan.end as usize + at;
        let end = self.scan.end + 1;
        let patch = [self.bytes[at] ^ bit];
        match self.write(disk, at, &patch, end) {
            Ok(()) => Ok(true),
            Err(LogError::Io(error)) => Err(error.into()),
            // More is damaged, in a way that has the checksum of one bit.
            Err(_) => Ok(false),
        }
    }

    /// The damaged bytes and the entries that they held.
    fn hole(&self) -> Option<Hole> {
        let rest = self.rest();
        let seed = self.segment.seed;
        let next = Search::new(rest, seed).next(RECORD_ALIGN, |rest, _| is_record(rest));
        let end = next.or_else(|| self.next.map(|_| rest.len()))?;
        let from = self.scan.index.next().unwrap_or(0);
        let most = from + (end / RECORD_HEADER_BYTES) as u64;
        let until = self.next_index(&rest[end..]).unwrap_or(most).min(most);
        let start = self.scan.end;
        let hole = Hole {
            sequence: self.segment.sequence,
            bytes: start..start + end as u64,
            entries: from..until,
        };
        (from < until).then_some(hole)
    }

    /// The index after the entries before these records, if they say it.
    fn next_index(&self, mut records: &[u8]) -> Option<u64> {
        while let Some((header, payload)) = RecordHeader::decode(records, self.segment.seed) {
            if header.kind.is_entry() || header.kind == RecordKind::Truncate {
                return Some(header.index);
            }
            records = records.get(record_bytes(payload.len())..).unwrap_or_default();
        }
        self.next.filter(|_| records.is_empty()).map(|next| after(next.last))
    }
}

/// The first bytes of a segment, as many as a header has.
fn read_start(disk: &dyn Disk, sequence: u64) -> Result<Vec<u8>, LogError> {
    let file = disk.open(&file_name(sequence))?;
    let mut bytes = vec![0; file.len()?.min(SEGMENT_HEADER_BYTES as u64) as usize];
    file.read_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// Restores the header of a segment if a single bit of it has flipped.
fn fix_header(disk: &dyn Disk, log_id: &[u8; 16], sequence: u64) -> Result<bool, LogError> {
    let mut bytes = read_start(disk, sequence)?;
    let Some((covered, stored)) = bytes.split_last_chunk::<4>() else { return Ok(false) };
    let difference = crc32fast::hash(covered) ^ u32::from_le_bytes(*stored);
    let Some((at, bit)) = flipped(difference, 0..covered.len(), covered.len()) else {
        return Ok(false);
    };
    bytes[at] ^= bit;
    if read_header(&bytes, log_id, sequence, 0).is_err() {
        return Ok(false);
    }
    let file = disk.open(&file_name(sequence))?;
    file.write_at(&bytes[at..=at], at as u64)?;
    file.sync_data()?;
    Ok(true)
}

/// The byte, and the bit of it, that has flipped in the record at the start of `bytes`, if it is a single one.
pub(crate) fn flipped_in_record(bytes: &[u8], seed: Seed) -> Option<(usize, u8)> {
    let mut head: [u8; RECORD_HEADER_BYTES] = *bytes.first_chunk()?;
    let stored = u32::from_le_bytes(*head.first_chunk()?);
    let length = u32::from_le_bytes(*head[4..].first_chunk()?);
    let mut difference = |length: u32| {
        let payload = bytes[RECORD_HEADER_BYTES..].get(..length as usize)?;
        head[4..8].copy_from_slice(&length.to_le_bytes());
        Some(seed.checksum([&head[4..], payload]) ^ stored)
    };
    // With a wrong length, the checksum covers other bytes.
    if let Some(bit) = (0..32).find(|bit| difference(length ^ 1 << bit) == Some(0)) {
        return Some((4 + bit / 8, 1 << (bit % 8)));
    }
    flipped(difference(length)?, 4..RECORD_HEADER_BYTES + length as usize, 0)
}

/// The byte and the bit whose flip makes the `difference` between the checksum of the bytes `covered` and the
/// the checksum that is stored at the offset `checksum`. CRC-32 is linear: each bit has a difference of its
/// own.
fn flipped(difference: u32, covered: Range<usize>, checksum: usize) -> Option<(usize, u8)> {
    if difference.is_power_of_two() {
        let bit = difference.trailing_zeros() as usize;
        return Some((checksum + bit / 8, 1 << (bit % 8)));
    }
    let mut of_bit = 1;
    for at in covered.rev() {
        for bit in (0..8).rev() {
            of_bit = (of_bit >> 1) ^ (POLYNOMIAL * (of_bit & 1));
            if of_bit == difference {
                return Some((at, 1 << bit));
            }
        }
    }
    None
}

#[cfg(test)]
mod tests;
