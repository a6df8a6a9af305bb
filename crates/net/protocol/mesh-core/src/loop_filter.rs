//! The packets that were passed on lately, so that one that comes again ends here.
//!
//! Relays take each packet out of one socket call and give it to another, so a packet that a relay sees
//! twice was copied by a network or went in a circle. Each is passed on [`net_wire::limits::MAX_HOPS`]
//! times at most in any case, since every relay takes one hop off.
//!
//! Invariants: the memory has a fixed size; a packet that is forgotten early may pass again; no packet takes
//! the place of another one that its sender has yet to seal.

use core::hash::BuildHasher;

use foldhash::fast::SeedableRandomState;
use net_types::{NodeId, SessionId};
use net_wire::Header;
use net_wire::limits::ROUTING_HEADER_BYTES;

use crate::limits::RELAYED_MEMORY;
use crate::neighbours::seeded;

/// Recently relayed packets, to detect loops. An entry is a part of a packet's hash, at the place that another
/// part names.
pub(crate) struct LoopFilter {
    marks: Box<[u32]>,
    state: SeedableRandomState,
}

impl LoopFilter {
    pub(crate) fn new(seed: u64) -> Self {
        Self { marks: vec![0; RELAYED_MEMORY].into_boxed_slice(), state: seeded(seed) }
    }

    /// Remembers a packet with its routing header; false if it was passed on before. Packets of handshakes
    /// are repeated byte for byte and always new.
    #[inline]
    pub(crate) fn is_new(&mut self, source: NodeId, datagram: &[u8]) -> bool {
        let packet = datagram.get(ROUTING_HEADER_BYTES..).unwrap_or_default();
        let Some((session, counter)) = Header::peek_counter(packet) else { return true };
        // Other relays know the numbers of the packets to come, but not their tags.
        let tag = packet.last_chunk().map_or(0, |tag| u64::from_le_bytes(*tag));
        let hash = self.hash(source, session, counter, tag);
        let place = &mut self.marks[hash as usize % RELAYED_MEMORY];
        // Never 0, which stands for an empty place.
        let mark = (hash >> 32) as u32 | 1;
        core::mem::replace(place, mark) != mark
    }

    #[inline]
    fn hash(&self, source: NodeId, session: SessionId, counter: u64, tag: u64) -> u64 {
        self.state.hash_one((source, session, counter, tag))
    }
}

const _: () = assert!(RELAYED_MEMORY.is_power_of_two());
