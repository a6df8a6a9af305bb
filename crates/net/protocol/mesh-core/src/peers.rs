//! The endpoint's state for each peer: its address, its dial and its sessions.
//!
//! Invariants:
//! - A session slot belongs to exactly one peer.
//! - A peer without an address, a dial or a session is removed.

use std::collections::VecDeque;

use net_types::PeerAddr;

use crate::dial::Dial;

/// A session that waits for proof of its keys.
#[derive(Clone, Copy)]
pub(crate) struct Provisional {
    pub(crate) slot: usize,
    /// When the peer wrote its Init, by its own clock.
    pub(crate) sent_at_us: u64,
}

/// One peer: how to reach it and what is up with it.
#[derive(Default)]
pub(crate) struct Peer {
    pub(crate) addr: Option<PeerAddr>,
    pub(crate) live: Option<usize>,
    pub(crate) dial: Option<Box<Dial>>,
    /// Whether a dial has timed out since its last session.
    pub(crate) is_offline: bool,
    /// Sessions that wait for proof, the newest handshake last.
    pub(crate) provisional: VecDeque<Provisional>,
    /// Sessions that another one took over from, oldest first.
    pub(crate) draining: VecDeque<usize>,
}

impl Peer {
    /// Its sessions that are not closed.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = usize> {
        let provisional = self.provisional.iter().map(|p| &p.slot);
        self.live.iter().chain(provisional).chain(&self.draining).copied()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.live.is_none()
            && self.dial.is_none()
            && self.provisional.is_empty()
            && self.draining.is_empty()
            && self.addr.is_none()
    }
}
