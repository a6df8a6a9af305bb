//! A message of a JetStream stream: many events in a row.
//!
//! Layout, little-endian: version u8 (1), sequence of the first event u64; then for each event its time in
//! nanoseconds since 1970 u64, its length u32, and its bytes.
//!
//! Invariant: reading checks every length and never panics; a frame has at least one event.

use bytes::{BufMut, Bytes, BytesMut};
use net_bus::{Batch, Stored};

const VERSION: u8 = 1;
const HEAD_BYTES: usize = 9;
const EVENT_HEAD_BYTES: usize = 12;

/// The events of a batch as frames that end at the first event beyond `size` bytes, each with the sequence of
/// its first event. Equal batches give equal frames.
pub(crate) fn write(batch: &Batch, size: usize) -> Vec<(u64, Bytes)> {
    let mut frames = Vec::new();
    let mut first = batch.first;
    let mut frame = begin(batch.first, size);
    for (index, (at, payload)) in batch.payloads().enumerate() {
        let bytes = EVENT_HEAD_BYTES + payload.len();
        if frame.len() > HEAD_BYTES && frame.len() + bytes > size {
            frames.push((first, frame.freeze()));
            first = batch.first + index as u64;
            frame = begin(first, size);
        }
        frame.reserve(bytes);
        frame.put_u64_le(at);
        // An event has at most 1 MiB.
        frame.put_u32_le(payload.len() as u32);
        frame.put_slice(payload);
    }
    frames.push((first, frame.freeze()));
    frames
}

fn begin(first: u64, size: usize) -> BytesMut {
    let mut frame = BytesMut::with_capacity(size);
    frame.put_u8(VERSION);
    frame.put_u64_le(first);
    frame
}

/// The events of a frame, which share its memory; none if it is damaged.
pub(crate) fn read(frame: &Bytes) -> Option<Vec<Stored>> {
    let mut rest = frame.strip_prefix(&[VERSION])?;
    let mut sequence = u64::from_le_bytes(take(&mut rest)?);
    let mut events = Vec::new();
    while !rest.is_empty() {
        let unix_nanos = u64::from_le_bytes(take(&mut rest)?);
        let bytes = u32::from_le_bytes(take(&mut rest)?) as usize;
        let (payload, after) = rest.split_at_checked(bytes)?;
        rest = after;
        events.push(Stored { sequence, unix_nanos, payload: frame.slice_ref(payload) });
        sequence = sequence.checked_add(1)?;
    }
    (!events.is_empty()).then_some(events)
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, after) = rest.split_first_chunk::<N>()?;
    *rest = after;
    Some(*taken)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &[u8] = &[
        1, 5, 0, 0, 0, 0, 0, 0, 0, // version, first sequence
        7, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, b'a', b'b', // time, length, bytes
        8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, // an empty event
    ];

    #[test]
    fn a_frame_has_the_documented_layout() {
        let batch = Batch::from_events(0, 9, 5, [(7, &b"ab"[..]), (8, b"")]);
        assert_eq!(write(&batch, 1 << 10), [(5, Bytes::from_static(GOLDEN))]);
        let read = read(&Bytes::from_static(GOLDEN)).expect("a frame");
        assert_eq!(read, batch.iter().collect::<Vec<_>>());
    }

    #[test]
    fn a_large_batch_becomes_several_frames() {
        let payload = [0; 100];
        let batch = Batch::from_events(0, 9, 0, (1..=10).map(|at| (at, &payload[..])));
        let frames = write(&batch, 400);
        assert_eq!(frames.iter().map(|(first, _)| *first).collect::<Vec<_>>(), [0, 3, 6, 9]);
        let all = frames.iter().flat_map(|(_, frame)| read(frame).expect("a frame"));
        assert_eq!(all.collect::<Vec<_>>(), batch.iter().collect::<Vec<_>>());
        assert_eq!(write(&batch, 1).len(), 10, "an event that is too large has a frame of its own");
    }

    #[test]
    fn damaged_frames_are_refused() {
        let golden = Bytes::from_static(GOLDEN);
        for end in 0..golden.len() {
            let events = read(&golden.slice(..end)).map(|events| events.len());
            assert_eq!(events, (end == 23).then_some(1), "cut at {end}");
        }
        for at in 0..golden.len() {
            let mut damaged = golden.to_vec();
            damaged[at] ^= 0xff;
            let _ = read(&Bytes::from(damaged));
        }
    }
}
