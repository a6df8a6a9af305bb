//! The encoding of a log entry: a batch of events that were appended together.
//!
//! ```text
//! first sequence LEB128 · time LEB128, Unix milliseconds · id of the append [16] · count LEB128
//!   · unused numbers since the previous event LEB128 · unused numbers since the log began LEB128
//!   · floor LEB128, if the count has the flag 2^17
//!   · for each event: bytes LEB128, bytes
//! ```
//!
//! A recovery skips sequence numbers, because readers may have seen lost events with those numbers.
//!
//! Invariants:
//! - Every entry stores its first sequence number, even if it has no events. So binary search finds any event.
//! - Decoding copies no event.

use bytes::Bytes;
use net_types::UnixMillis;
use net_wire::DecodeError;
use net_wire::schema::{Bounded, Input, Wire, put_varint};

use crate::limits::{MAX_LOG_BATCH_EVENTS, MAX_LOG_EVENT_BYTES};

/// Identifies an append, so that a repeated append is done once. Zeros stand for none.
pub(crate) type AppendId = [u8; 16];

/// Numbers that a recovery leaves unused at least: more than any replica was behind.
const GAP: u64 = 1_000_000;

const HAS_FLOOR: u64 = 1 << 17;
const _: () = assert!((MAX_LOG_BATCH_EVENTS as u64) < HAS_FLOOR);

/// The header before the events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Head {
    /// Sequence number of the first event.
    pub(crate) first: u64,
    /// When the leader appended them.
    pub(crate) time: UnixMillis,
    pub(crate) id: AppendId,
    /// How many events there are.
    pub(crate) count: u64,
    /// Sequence number after the previous event. It is less than `first` only after a recovery.
    pub(crate) follows: u64,
    /// Numbers below `first` that recoveries have left unused.
    pub(crate) unused: u64,
    /// Events before this number are trimmed, even if their entry stays for its other events.
    pub(crate) floor: u64,
}

impl Head {
    /// The sequence number that the next event gets.
    pub(crate) fn next(&self) -> u64 {
        self.first + self.count
    }

    /// The sequence number after the last event of this entry or of an earlier one.
    pub(crate) fn end(&self) -> u64 {
        if self.count > 0 { self.next() } else { self.follows }
    }

    /// How many events the log had after this entry, dropped ones included.
    pub(crate) fn total(&self) -> u64 {
        self.next() - self.unused
    }

    /// Whether a reader at this sequence number has read events that a recovery lost.
    pub(crate) fn has_lost(&self, reader: u64) -> bool {
        self.follows < reader && reader < self.first
    }

    /// The head of the next entry.
    pub(crate) fn then(&self, time: UnixMillis, id: AppendId, count: u64) -> Self {
        Self { first: self.next(), time, id, count, follows: self.end(), ..*self }
    }

    /// This head as the first one after a recovery.
    pub(crate) fn after_recovery(self) -> Self {
        let first = (self.first / GAP + 2) * GAP;
        Self { first, unused: self.unused + (first - self.first), ..self }
    }

    pub(crate) fn encode(&self, events: &[Bytes]) -> Bytes {
        let bytes: usize = events.iter().map(|event| event.len() + 4).sum();
        let mut out = Vec::with_capacity(40 + bytes);
        put_varint(self.first, &mut out);
        put_varint(self.time.0, &mut out);
        out.extend_from_slice(&self.id);
        put_varint(events.len() as u64 | if self.floor > 0 { HAS_FLOOR } else { 0 }, &mut out);
        put_varint(self.first - self.follows, &mut out);
        put_varint(self.unused, &mut out);
        if self.floor > 0 {
            put_varint(self.floor, &mut out);
        }
        events.iter().for_each(|event| event.put_bounded(&mut out));
        out.into()
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        let first = u64::take(input)?;
        let time = UnixMillis(u64::take(input)?);
        let id = input.array()?;
        let flagged = u64::take(input)?;
        let count = flagged & !HAS_FLOOR;
        let gap = u64::take(input)?;
        let unused = u64::take(input)?;
        let floor = if flagged == count { 0 } else { u64::take(input)? };
        if count > MAX_LOG_BATCH_EVENTS as u64
            || floor > first
            || first.checked_add(count).is_none()
            || gap > unused
            || unused > first
        {
            return Err(DecodeError::BadValue("sequence"));
        }
        Ok(Self { first, time, id, count, follows: first - gap, unused, floor })
    }

    /// Reads what is before the events alone.
    pub(crate) fn decode(payload: &Bytes) -> Result<Self, DecodeError> {
        Self::take(&mut Input::new(payload.clone()))
    }
}

/// Reads an entry.
pub(crate) fn decode(payload: &Bytes) -> Result<(Head, Vec<Bytes>), DecodeError> {
    let mut input = Input::new(payload.clone());
    let head = Head::take(&mut input)?;
    let mut events = Vec::with_capacity((head.count as usize).min(payload.len()));
    for _ in 0..head.count {
        events.push(Bytes::take_bounded(&mut input, "event", MAX_LOG_EVENT_BYTES)?);
    }
    input.finish()?;
    Ok((head, events))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn bytes_are_pinned() {
        let time = UnixMillis(5);
        let id = [7; 16];
        let head = Head { first: 300, time, id, count: 2, follows: 297, unused: 4, floor: 0 };
        let events = [Bytes::from_static(b"ab"), Bytes::new()];
        let bytes = head.encode(&events);
        assert_eq!(&bytes[..], b"\xac\x02\x05\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x02\x03\x04\x02ab\x00");
        assert_eq!(Head::decode(&bytes), Ok(head));
        assert_eq!(decode(&bytes), Ok((head, events.to_vec())));
        let trim = Head { count: 0, floor: 9, ..head };
        assert_eq!(&trim.encode(&[])[19..], b"\x80\x80\x08\x03\x04\x09");
        assert_eq!(Head::decode(&trim.encode(&[])), Ok(trim));
    }

    proptest! {
        #[test]
        fn damaged_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = decode(&bytes.into());
        }
    }
}
