//! Remembers recently relayed packets, and drops duplicates to stop routing loops.
//!
//! A relay sees a packet twice only if the network duplicated it or it went in a circle. The hop limit,
//! [`net_wire::limits::MAX_HOPS`], ends a loop in any case.
//!
//! Invariants:
//! - The filter has a fixed size, so a packet that is evicted early may pass again.
//! - A packet cannot block another packet that its sender has not sealed yet.

use core::hash::BuildHasher;

use foldhash::fast::SeedableRandomState;
use net_types::{NodeId, SessionId};
use net_wire::Header;
use net_wire::limits::ROUTING_HEADER_BYTES;

use crate::limits::RELAYED_MEMORY;
use crate::neighbours::seeded;

/// Recently relayed packets, to detect loops. An entry is a part of a packet's hash, at the slot that another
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
        let slot = &mut self.marks[hash as usize % RELAYED_MEMORY];
        // Never 0, which stands for an empty slot.
        let mark = (hash >> 32) as u32 | 1;
        core::mem::replace(slot, mark) != mark
    }

    #[inline]
    fn hash(&self, source: NodeId, session: SessionId, counter: u64, tag: u64) -> u64 {
        self.state.hash_one((source, session, counter, tag))
    }
}

const _: () = assert!(RELAYED_MEMORY.is_power_of_two());
