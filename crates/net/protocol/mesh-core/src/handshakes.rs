//! The endpoint's state for handshakes in progress, in both directions.
//!
//! [`Handshakes::check_invariants`] asserts that every remembered Init expires, that the pacer's totals match
//! its sources, and that each table is bounded.

use std::collections::{BTreeMap, VecDeque};

use net_crypto::{CookieJar, MacKeys, MeshSecret, Seeded};
use net_session::{Counters, DropReason, Path};
use net_types::{EntityId, Instant, NodeId, SessionId};

use crate::EndpointConfig;
use crate::limits::{MAX_HANDSHAKE_OUTBOX, MAX_INITIATIONS};
use crate::pacer::Pacer;
use crate::response_cache::ResponseCache;

/// Keys, tables and packets of handshakes.
pub(crate) struct Handshakes {
    /// Keys for handshake packets addressed to this node, one per accepted key.
    pub(crate) own_macs: Vec<MacKeys>,
    pub(crate) cookies: CookieJar,
    pub(crate) pacer: Pacer,
    /// Dials under way, by the handshake id in their packets.
    pub(crate) dials: BTreeMap<SessionId, NodeId>,
    pub(crate) answered: ResponseCache,
    /// Packets to be sent, which belong to no session.
    pub(crate) outbox: VecDeque<(Path, NodeId, Vec<u8>)>,
    /// The key of lookups, and their answer.
    pub(crate) lookup_answer: Option<(MeshSecret, Vec<u8>)>,
}

impl Handshakes {
    pub(crate) fn new(
        now: Instant,
        own: &EntityId,
        config: &EndpointConfig,
        rng: &mut Seeded,
    ) -> Self {
        Self {
            own_macs: config.accepted_keys().map(|key| MacKeys::new(&key, own)).collect(),
            cookies: CookieJar::new(rng.seed_32(), now),
            pacer: Pacer::default(),
            dials: BTreeMap::new(),
            answered: ResponseCache::default(),
            outbox: VecDeque::new(),
            lookup_answer: None,
        }
    }

    /// Queues a packet. A full queue drops it: the peer that waits for it repeats its Init.
    pub(crate) fn send(
        &mut self,
        counters: &mut Counters,
        path: Path,
        peer: NodeId,
        packet: Vec<u8>,
    ) {
        if self.outbox.len() >= MAX_HANDSHAKE_OUTBOX {
            return counters.dropped(DropReason::HandshakeOverload);
        }
        self.outbox.push_back((path, peer, packet));
    }

    /// Asserts the module's invariants.
    pub(crate) fn check_invariants(&self) {
        self.pacer.check_invariants();
        self.answered.check_invariants();
        assert!(self.dials.len() <= MAX_INITIATIONS);
        assert!(self.outbox.len() <= MAX_HANDSHAKE_OUTBOX);
    }
}
