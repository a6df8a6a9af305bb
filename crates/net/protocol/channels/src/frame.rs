//! The messages on a channel's stream: frames of events, and notes about lost events.
//!
//! Frame, integers little-endian: `kind u8 = 1, flags u8, count u16 >= 1, lifetime u32, first sequence u64`;
//! with flag SIGNED `previous (32)`; the events, one after the other; with flag LISTED the length of each as
//! u16, else all have the same, and not none; with SIGNED at last `signature (64)`. With flag AGAIN another
//! member of the group may have had the events. The lifetime is the time in milliseconds that the events are
//! still of use, 0 for ever: clocks differ, so no point in time is sent. A signature covers neither of these
//! two, which change while a frame waits.
//!
//! Note: `kind u8 = 2, first sequence u64, count u64 >= 1`, events that the subscriber does not get.
//!
//! Invariants: a frame has an event at least; the lengths make up exactly what is between head and tail; events
//! share the memory of their frame.

use core::time::Duration;

use bytes::{BufMut, Bytes};
use net_crypto::{EntityKeypair, SIGNATURE_BYTES, digest, verify};
use net_types::{ChannelHash, EntityId};
use net_wire::DecodeError;

const EVENTS: u8 = 1;
const LOST: u8 = 2;
const LISTED: u8 = 1;
const SIGNED: u8 = 2;
const AGAIN: u8 = 4;
const FLAGS_AT: usize = 1;
const HEAD_BYTES: usize = 16;
const HASH_BYTES: usize = 32;
const LIFETIME_AT: usize = 4;
const HASH_DOMAIN: &[u8] = b"net-frame-v1";
const SIGNATURE_DOMAIN: &[u8] = b"net-frame-signature-v1";

/// What signs the frames of a channel, and the hash of its newest one.
pub(crate) struct Chain {
    pub(crate) keys: EntityKeypair,
    pub(crate) channel: ChannelHash,
    pub(crate) previous: [u8; HASH_BYTES],
}

/// The hash of a frame without its signature and its lifetime.
fn frame_hash(channel: ChannelHash, unsigned: &[u8]) -> [u8; HASH_BYTES] {
    let mut head: [u8; LIFETIME_AT] = core::array::from_fn(|i| unsigned[i]);
    head[FLAGS_AT] &= !AGAIN;
    digest(HASH_DOMAIN, &[&channel.0.to_le_bytes(), &head, &unsigned[LIFETIME_AT + 4..]])
}

/// Puts events together to a frame.
pub(crate) struct FrameBuilder {
    bytes: Vec<u8>,
    count: u16,
    first: u64,
    /// Length of the first event, and of all while `lengths` is empty.
    event_bytes: usize,
    lengths: Vec<u16>,
    is_signed: bool,
}

impl FrameBuilder {
    pub(crate) fn new(is_signed: bool) -> Self {
        let bytes = Vec::new();
        let lengths = Vec::new();
        Self { bytes, count: 0, first: 0, event_bytes: 0, lengths, is_signed }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Its events.
    #[inline]
    pub(crate) fn len(&self) -> u16 {
        self.count
    }

    /// Bytes that it has so far.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The sequence of its first event.
    pub(crate) fn first(&self) -> u64 {
        self.first
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.lengths.clear();
        self.count = 0;
    }

    /// Adds the event with this sequence if the frame stays within `limit` bytes; the first one always has
    /// space, and the others follow it in sequence.
    #[inline]
    pub(crate) fn push(&mut self, sequence: u64, event: &[u8], limit: usize) -> bool {
        if self.count == 0 {
            self.begin(sequence, event.len(), limit);
        } else {
            let is_other = event.len() != self.event_bytes || event.is_empty();
            let is_listed = !self.lengths.is_empty() || is_other;
            let list = if is_listed { 2 * (usize::from(self.count) + 1) } else { 0 };
            let tail = list + if self.is_signed { SIGNATURE_BYTES } else { 0 };
            if self.bytes.len() + event.len() + tail > limit || self.count == u16::MAX {
                return false;
            }
            if is_listed {
                self.list(event.len());
            }
        }
        self.count += 1;
        self.bytes.extend_from_slice(event);
        true
    }

    fn begin(&mut self, sequence: u64, event_bytes: usize, limit: usize) {
        self.bytes.reserve(limit.max(HEAD_BYTES + HASH_BYTES + SIGNATURE_BYTES + event_bytes));
        self.bytes.resize(HEAD_BYTES + if self.is_signed { HASH_BYTES } else { 0 }, 0);
        (self.first, self.event_bytes) = (sequence, event_bytes);
    }

    /// Notes the length of an event. A frame of several has no long ones, since it is as long as a packet.
    fn list(&mut self, len: usize) {
        if self.lengths.is_empty() {
            self.lengths.resize(self.count.into(), self.event_bytes as u16);
        }
        self.lengths.push(len as u16);
    }

    /// The frame, and the builder is empty again. `lifetime_ms` is 0 for events without a deadline.
    pub(crate) fn seal(&mut self, lifetime_ms: u32, chain: Option<&mut Chain>) -> Bytes {
        let flags = if self.lengths.is_empty() { 0 } else { LISTED }
            | if self.is_signed { SIGNED } else { 0 };
        let mut head = &mut self.bytes[..HEAD_BYTES];
        head.put_slice(&[EVENTS, flags]);
        head.put_u16_le(self.count);
        head.put_u32_le(lifetime_ms);
        head.put_u64_le(self.first);
        self.lengths.iter().for_each(|len| self.bytes.put_u16_le(*len));
        if let Some(chain) = chain {
            self.bytes[HEAD_BYTES..HEAD_BYTES + HASH_BYTES].copy_from_slice(&chain.previous);
            chain.previous = frame_hash(chain.channel, &self.bytes);
            let signature = chain.keys.sign(SIGNATURE_DOMAIN, &chain.previous);
            self.bytes.extend_from_slice(&signature);
        }
        let bytes = core::mem::take(&mut self.bytes);
        self.clear();
        // A short frame does not keep the memory of a long one while it waits.
        if bytes.len() * 2 < bytes.capacity() {
            Bytes::copy_from_slice(&bytes)
        } else {
            bytes.into()
        }
    }
}

/// The same frame with less time left.
pub(crate) fn with_lifetime(frame: &Bytes, lifetime_ms: u32) -> Bytes {
    let mut copy = frame.to_vec();
    copy[LIFETIME_AT..LIFETIME_AT + 4].copy_from_slice(&lifetime_ms.to_le_bytes());
    copy.into()
}

/// The same frame for another member of a group; `lifetime_ms` is what is left for its events, 0 for ever.
pub(crate) fn again(frame: &Bytes, lifetime_ms: u32) -> Bytes {
    let mut copy = frame.to_vec();
    copy[FLAGS_AT] |= AGAIN;
    copy[LIFETIME_AT..LIFETIME_AT + 4].copy_from_slice(&lifetime_ms.to_le_bytes());
    copy.into()
}

/// A note that a subscriber does not get the `count` events from `first` on.
pub(crate) fn lost_note(first: u64, count: u64) -> Bytes {
    let mut note = Vec::with_capacity(17);
    note.put_u8(LOST);
    note.put_u64_le(first);
    note.put_u64_le(count);
    note.into()
}

/// The lengths of a frame's events.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Lengths {
    Same(usize),
    Listed(Bytes),
}

/// Events that were published together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// The sequence of the first event; the others follow it.
    pub first: u64,
    /// How many there are, 1 at least.
    pub count: u16,
    /// Time that they are still of use, if it ends.
    pub lifetime: Option<Duration>,
    /// Whether another member of the group may have had them.
    pub is_again: bool,
    lengths: Lengths,
    payload: Bytes,
    /// The frame as it came, if it is signed.
    signed: Option<Bytes>,
}

/// A message on a channel's stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Packet {
    /// Events.
    Events(Frame),
    /// Events do not come.
    Lost {
        /// The sequence of the first one.
        first: u64,
        /// How many they are, 1 at least.
        count: u64,
    },
}

impl Packet {
    /// Reads a message. Nothing is copied.
    pub fn decode(mut bytes: Bytes) -> Result<Self, DecodeError> {
        let whole = bytes.clone();
        let kind = take(&mut bytes, 1)?[0];
        match kind {
            EVENTS => Frame::decode(&whole, bytes).map(Self::Events),
            LOST => {
                let first = u64::from_le_bytes(array(&mut bytes)?);
                let count = u64::from_le_bytes(array(&mut bytes)?);
                if !bytes.is_empty() || count == 0 || first.checked_add(count).is_none() {
                    return Err(DecodeError::BadValue("note of lost events"));
                }
                Ok(Self::Lost { first, count })
            }
            other => Err(DecodeError::UnknownTag { what: "channel message", value: other.into() }),
        }
    }
}

fn take(bytes: &mut Bytes, n: usize) -> Result<Bytes, DecodeError> {
    if bytes.len() < n {
        return Err(DecodeError::Truncated { need: n, have: bytes.len() });
    }
    Ok(bytes.split_to(n))
}

fn array<const N: usize>(bytes: &mut Bytes) -> Result<[u8; N], DecodeError> {
    let taken = take(bytes, N)?;
    Ok(core::array::from_fn(|i| taken[i]))
}

/// Cuts `n` bytes off the end.
fn take_last(bytes: &mut Bytes, n: usize) -> Result<Bytes, DecodeError> {
    let at = bytes.len().checked_sub(n);
    let at = at.ok_or(DecodeError::Truncated { need: n, have: bytes.len() })?;
    Ok(bytes.split_off(at))
}

impl Frame {
    fn decode(whole: &Bytes, mut rest: Bytes) -> Result<Self, DecodeError> {
        let head: [u8; HEAD_BYTES - 1] = array(&mut rest)?;
        let flags = head[0];
        let count = u16::from_le_bytes([head[1], head[2]]);
        let lifetime_ms = u32::from_le_bytes([head[3], head[4], head[5], head[6]]);
        let first = u64::from_le_bytes(core::array::from_fn(|i| head[7 + i]));
        if flags & !(LISTED | SIGNED | AGAIN) != 0 {
            return Err(DecodeError::UnknownTag { what: "frame flags", value: flags.into() });
        }
        if count == 0 || first.checked_add(count.into()).is_none() {
            return Err(DecodeError::BadValue("count of events"));
        }
        let signed = (flags & SIGNED != 0).then(|| whole.clone());
        if signed.is_some() {
            take_last(&mut rest, SIGNATURE_BYTES)?;
            take(&mut rest, HASH_BYTES)?;
        }
        let lengths = if flags & LISTED == 0 {
            if rest.is_empty() && count > 1 {
                // A few bytes would else be 65,535 events.
                return Err(DecodeError::BadValue("lengths of events"));
            }
            Lengths::Same(rest.len() / usize::from(count))
        } else {
            Lengths::Listed(take_last(&mut rest, 2 * usize::from(count))?)
        };
        let lifetime = (lifetime_ms > 0).then(|| Duration::from_millis(lifetime_ms.into()));
        let is_again = flags & AGAIN != 0;
        let frame = Self { first, count, lifetime, is_again, lengths, payload: rest, signed };
        let sum: usize = (0..count).map(|i| frame.event_bytes(i)).sum();
        if sum != frame.payload.len() {
            return Err(DecodeError::BadValue("lengths of events"));
        }
        Ok(frame)
    }

    #[inline]
    fn event_bytes(&self, index: u16) -> usize {
        match &self.lengths {
            Lengths::Same(len) => *len,
            Lengths::Listed(list) => {
                let at = 2 * usize::from(index);
                u16::from_le_bytes([list[at], list[at + 1]]).into()
            }
        }
    }

    /// Bytes of all events.
    pub fn payload_bytes(&self) -> usize {
        self.payload.len()
    }

    /// The sequence after the last event.
    pub fn end(&self) -> u64 {
        self.first + u64::from(self.count)
    }

    /// The events with their sequences.
    pub fn events(self) -> Events {
        Events { frame: self, next: 0 }
    }

    pub(crate) fn is_signed(&self) -> bool {
        self.signed.is_some()
    }

    /// The frame's hash and that of the one before it, if it is signed by `publisher`.
    pub(crate) fn prove(
        &self,
        publisher: &EntityId,
        channel: ChannelHash,
    ) -> Option<([u8; HASH_BYTES], [u8; HASH_BYTES])> {
        let (unsigned, signature) = self.signed.as_ref()?.split_last_chunk()?;
        let hash = frame_hash(channel, unsigned);
        verify(publisher, SIGNATURE_DOMAIN, &hash, signature).ok()?;
        let previous = core::array::from_fn(|i| unsigned[HEAD_BYTES + i]);
        Some((hash, previous))
    }
}

/// The events of a frame that are left.
#[derive(Clone, Debug)]
pub struct Events {
    frame: Frame,
    next: u16,
}

impl Events {
    /// Whether another member of the group may have had them.
    #[inline]
    pub fn is_redelivery(&self) -> bool {
        self.frame.is_again
    }

    /// How many are left.
    pub fn left(&self) -> u64 {
        (self.frame.count - self.next).into()
    }
}

impl Iterator for Events {
    type Item = (u64, Bytes);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.next == self.frame.count {
            return None;
        }
        let sequence = self.frame.first + u64::from(self.next);
        let len = self.frame.event_bytes(self.next);
        self.next += 1;
        Some((sequence, self.frame.payload.split_to(len)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn build(events: &[&[u8]], limit: usize, chain: Option<&mut Chain>) -> Bytes {
        let mut builder = FrameBuilder::new(chain.is_some());
        for (i, event) in events.iter().enumerate() {
            assert!(builder.push(7 + i as u64, event, limit));
        }
        builder.seal(0x0201, chain)
    }

    fn read(bytes: Bytes) -> Result<Frame, DecodeError> {
        match Packet::decode(bytes)? {
            Packet::Events(frame) => Ok(frame),
            Packet::Lost { .. } => Err(DecodeError::BadValue("kind")),
        }
    }

    #[test]
    fn layouts_are_pinned() {
        let even = build(&[b"ab", b"cd"], 100, None);
        assert_eq!(even[..], *b"\x01\x00\x02\x00\x01\x02\x00\x00\x07\0\0\0\0\0\0\0abcd");
        let uneven = build(&[b"ab", b"c"], 100, None);
        assert_eq!(
            uneven[..],
            *b"\x01\x01\x02\x00\x01\x02\x00\x00\x07\0\0\0\0\0\0\0abc\x02\0\x01\0"
        );
        let events: Vec<_> = read(uneven).unwrap().events().collect();
        assert_eq!(events, [(7, Bytes::from_static(b"ab")), (8, Bytes::from_static(b"c"))]);
        let note = lost_note(5, 3);
        assert_eq!(note[..], [2, 5, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(Packet::decode(note), Ok(Packet::Lost { first: 5, count: 3 }));
    }

    #[test]
    fn events_without_bytes_cost_some_on_the_way() {
        let frame = build(&[b"", b"", b""], 100, None);
        assert_eq!(frame.len(), HEAD_BYTES + 6);
        assert_eq!(read(frame).unwrap().events().count(), 3);
        let many = b"\x01\x00\xff\xff\0\0\0\0\0\0\0\0\0\0\0\0";
        assert!(read(Bytes::from_static(many)).is_err());
    }

    #[test]
    fn a_frame_ends_at_its_limit_and_its_first_event_always_fits() {
        let mut builder = FrameBuilder::new(false);
        assert!(builder.push(0, &[1; 500], 100));
        assert!(!builder.push(1, b"", 100));
        assert_eq!(read(builder.seal(0, None)).unwrap().payload_bytes(), 500);
        let pushed = (0..200).take_while(|i| builder.push(*i, &[2; 10], 100)).count();
        assert_eq!(pushed, 8);
        assert!(builder.seal(0, None).len() <= 100);
    }

    #[test]
    fn a_signed_frame_names_the_one_before_and_may_lose_time() {
        let keys = EntityKeypair::from_seed([1; 32]);
        let publisher = keys.entity_id();
        let mut chain = Chain { keys, channel: ChannelHash(9), previous: [0; 32] };
        let [first, second] = [b"a", b"b"].map(|e| build(&[e, e], 500, Some(&mut chain)));
        let prove = |bytes: &Bytes, channel| {
            read(bytes.clone()).unwrap().prove(&publisher, ChannelHash(channel))
        };
        let (hash, previous) = prove(&first, 9).unwrap();
        assert_eq!(previous, [0; 32]);
        assert_eq!(prove(&with_lifetime(&second, 5), 9).unwrap().1, hash);
        assert_eq!(prove(&second, 8), None);
        for at in (0..second.len()).filter(|at| !(LIFETIME_AT..HEAD_BYTES / 2).contains(at)) {
            let mut bad = second.to_vec();
            bad[at] ^= 1;
            let frame = read(bad.into());
            assert!(frame.is_err() || frame.unwrap().prove(&publisher, ChannelHash(9)).is_none());
        }
    }

    proptest! {
        #[test]
        fn events_come_back_as_they_were(
            events in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..20), 1..50),
        ) {
            let events: Vec<&[u8]> = events.iter().map(Vec::as_slice).collect();
            let frame = read(build(&events, 5_000, None)).unwrap();
            let back: Vec<_> = frame.events().map(|(_, event)| event).collect();
            prop_assert_eq!(back, events);
        }

        #[test]
        fn arbitrary_bytes_never_panic(
            mut bytes in proptest::collection::vec(any::<u8>(), 0..200),
            kind in 0u8..3,
            flags in 0u8..4,
        ) {
            if let [first, second, ..] = &mut bytes[..] {
                (*first, *second) = (kind, flags);
            }
            if let Ok(Packet::Events(frame)) = Packet::decode(bytes.into()) {
                let len = frame.payload_bytes();
                let count = frame.count;
                let events: Vec<_> = frame.events().collect();
                prop_assert_eq!(events.len(), usize::from(count));
                prop_assert_eq!(events.iter().map(|(_, e)| e.len()).sum::<usize>(), len);
            }
        }
    }
}
