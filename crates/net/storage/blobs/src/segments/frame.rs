//! The frames of a segment.
//!
//! ```text
//! frame  head checksum u64 · checksum of the rest u64 · synced u32 · body length u32 · value length u32
//!        · key length u8 · kind u8 · key · value · body
//! ```
//!
//! Integers are little-endian, and checksums are xxh3-64. The checksum of the head has the segment's salt and
//! the frame's offset as its seed, so bytes of a user never pass for a frame. `synced` is the length of the
//! segment that was durable when the frame was written.

use xxhash_rust::xxh3::{Xxh3, xxh3_64, xxh3_64_with_seed};

/// Bytes of a frame before its key.
pub(super) const HEAD_BYTES: usize = 30;

/// What a frame does with its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Set = 1,
    Delete = 2,
    /// Nothing. It follows a sync, so that damage in the last frames is not taken for a crash.
    Mark = 3,
}

/// The content of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Frame<'b> {
    pub(super) kind: Kind,
    /// At most 255 bytes.
    pub(super) key: &'b [u8],
    pub(super) value: &'b [u8],
    pub(super) body: &'b [u8],
}

impl Frame<'_> {
    pub(super) const MARK: Self = Self { kind: Kind::Mark, key: &[], value: &[], body: &[] };

    pub(super) fn len(&self) -> usize {
        HEAD_BYTES + self.key.len() + self.value.len() + self.body.len()
    }

    /// The checksum of key, value and body. It needs no offset, so writers compute it outside of their lock.
    pub(super) fn checksum(&self) -> u64 {
        let mut hasher = Xxh3::new();
        [self.key, self.value, self.body].into_iter().for_each(|part| hasher.update(part));
        hasher.digest()
    }

    /// The bytes before the body.
    pub(super) fn front(&self, checksum: u64, salt: u64, offset: u32, synced: u32) -> Vec<u8> {
        let mut out = vec![0; 8];
        out.extend_from_slice(&checksum.to_le_bytes());
        for number in [synced, self.body.len() as u32, self.value.len() as u32] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.extend_from_slice(&[self.key.len() as u8, self.kind as u8]);
        let head = xxh3_64_with_seed(&out[8..], salt ^ u64::from(offset));
        out[..8].copy_from_slice(&head.to_le_bytes());
        out.extend_from_slice(self.key);
        out.extend_from_slice(self.value);
        out
    }
}

/// The sound frame at the start of `bytes`, and the durable length that it states.
fn parse(bytes: &[u8], seed: u64) -> Option<(Frame<'_>, u32)> {
    let (head, rest) = bytes.split_first_chunk::<HEAD_BYTES>()?;
    let kind =
        [Kind::Set, Kind::Delete, Kind::Mark].into_iter().find(|kind| *kind as u8 == head[29])?;
    if head[..8] != xxh3_64_with_seed(&head[8..], seed).to_le_bytes() {
        return None;
    }
    let number =
        |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
    let key_len = usize::from(head[28]);
    let value_len = number(24) as usize;
    let rest = rest.get(..key_len + value_len + number(20) as usize)?;
    let (key, others) = rest.split_at(key_len);
    let (value, body) = others.split_at(value_len);
    let is_sound = head[8..16] == xxh3_64(rest).to_le_bytes();
    is_sound.then(|| (Frame { kind, key, value, body }, number(16)))
}

/// Whether `bytes`, which begin at an offset of a segment, begin with a sound frame.
pub(super) fn is_sound(bytes: &[u8], salt: u64, offset: u32) -> bool {
    parse(bytes, salt ^ u64::from(offset)).is_some()
}

/// The frames of a segment from an offset on, each with its offset. `bytes` begin at `from`.
///
/// A gap in a part that was durable is damage, and the frames after it count. Any other gap is the torn end of
/// a crash. Nothing after it was acknowledged, and it may depend on the lost frames, so it is left out.
pub(super) fn frames(bytes: &[u8], salt: u64, from: u32) -> Vec<(u32, Frame<'_>)> {
    let mut found = Vec::new();
    let mut at = 0;
    let mut durable = from;
    while at < bytes.len() {
        let offset = from + at as u32;
        let Some((frame, synced)) = parse(&bytes[at..], salt ^ u64::from(offset)) else {
            at += 1;
            continue;
        };
        (at, durable) = (at + frame.len(), durable.max(synced));
        found.push((offset, frame));
    }
    let mut end = from;
    let is_before_tear = |(offset, frame): &(u32, Frame<'_>)| {
        let follows = *offset == end || end < durable;
        end = offset + frame.len() as u32;
        follows
    };
    found.into_iter().take_while(is_before_tear).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FRAME: Frame<'_> = Frame { kind: Kind::Set, key: b"k", value: b"vv", body: b"bbb" };

    /// Frames that state these durable lengths.
    fn segment(synced: &[u32]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for synced in synced {
            bytes.extend(FRAME.front(FRAME.checksum(), 7, bytes.len() as u32, *synced));
            bytes.extend(FRAME.body);
        }
        bytes
    }

    fn offsets(bytes: &[u8]) -> Vec<u32> {
        frames(bytes, 7, 0).into_iter().map(|(offset, _)| offset).collect()
    }

    #[test]
    fn a_frame_is_pinned() {
        let bytes = segment(&[5]);
        let expected = "ee789ac5ff35f781b5be233790b7734d05000000030000000200000001016b7676626262";
        assert_eq!(data_encoding::HEXLOWER.encode(&bytes), expected);
        assert_eq!(frames(&bytes, 7, 0), [(0, FRAME)]);
        assert!(frames(&bytes, 8, 0).is_empty() && frames(&bytes, 7, 1).is_empty());
    }

    #[test]
    fn damage_costs_one_frame_and_a_tear_all_that_follow() {
        for at in 36..72 {
            let mut damaged = segment(&[0, 0, 0, 108]);
            let mut torn = segment(&[0, 0, 36, 36]);
            damaged[at] ^= 1;
            torn[at] ^= 1;
            assert_eq!((offsets(&damaged), offsets(&torn)), (vec![0, 72, 108], vec![0]), "{at}");
        }
    }
}
