//! The initiator's side of a handshake: from an address to an established session.
//!
//! Invariants:
//! - A peer has at most one dial.
//! - A dial ends once: with a session, or with one [`crate::Event::DialFailed`]. It ends without an event if it
//!   was for a silent peer that is heard again, or for a new secret that the peer lacks.
//! - An Init is repeated byte for byte, except for its mac2, until the dial tries the other secret during a
//!   rotation.
//! - A packet that fails authentication does not affect the dial, and no reply makes this side send faster.

use core::net::SocketAddr;
use core::time::Duration;

use net_crypto::{
    Cookie, EntityIdError, INIT_OVERHEAD_BYTES, Initiator, MacKeys, MeshSecret, NoiseError,
    RESPONSE_OVERHEAD_BYTES, RngCore, Suite,
};
use net_session::limits::HANDSHAKE_TIMEOUT;
use net_session::{DropReason, Path, Session, SessionParams};
use net_types::limits::MAX_PEER_ADDRS;
use net_types::{EntityId, Instant, NodeId, PeerAddr, SessionId};
use net_wire::limits::HEADER_BYTES;
use net_wire::{
    CookieReply, Features, HELLO_BYTES, Header, Hello, INIT_MAC_BYTES, INIT_NOISE_BYTES,
    InitPacket, Kind, MAC_BYTES, RESPONSE_NOISE_OVERHEAD_BYTES, ResponsePacket,
};
use thiserror::Error;

use crate::Endpoint;
use crate::limits::{HANDSHAKE_RETRY_MAX, HANDSHAKE_RETRY_STEP, INITS_PER_SECRET, MAX_INITIATIONS};
use crate::peers::Peer;
use crate::relay::is_same;
use crate::timers::Timer;

/// How far a packet that proves the keys of a session to a relay is ahead of what is to be relayed.
const PROOF_AHEAD: Duration = Duration::from_millis(1);

/// Why a dial gave no session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum DialError {
    /// Nothing answered in time: wrong address, wrong secret, or the peer is down.
    #[error("no answer within {} s: check the address, that the peer runs, and that both use the same mesh secret", HANDSHAKE_TIMEOUT.as_secs())]
    Timeout,
    /// The peer has no address.
    #[error("no address is known for the peer")]
    NoAddress,
    /// The identity is not a valid key.
    #[error("the peer's identity is not a valid key: {0}")]
    Identity(EntityIdError),
    /// The peer is this node.
    #[error("the peer is this node itself")]
    Own,
    /// The peer policy refuses the identity.
    #[error("the peer policy refuses this identity")]
    Refused,
    /// The address that routing uses already stands for another identity: one of the two keys was
    /// made for that.
    #[error("another identity has the same node id")]
    NodeIdCollision,
    /// Too many dials or sessions are under way, or the address book is full.
    #[error("too many handshakes or sessions are under way")]
    Overloaded,
    /// The endpoint closes.
    #[error("the node is shutting down")]
    Closed,
}

impl From<NoiseError> for DialError {
    fn from(_: NoiseError) -> Self {
        Self::Overloaded
    }
}

/// A handshake that waits for its Response.
pub(crate) struct Dial {
    pub(crate) init: Init,
    peer: PeerAddr,
    pub(crate) started: Instant,
    attempts: u32,
    last_sent: Instant,
    next_send: Instant,
    expires: Instant,
    /// Whether it is for nothing but the silence of a peer.
    is_for_silence: bool,
    /// Whether it is for nothing but a session with the new mesh secret.
    is_for_secret: bool,
}

impl Dial {
    /// When it sends again or is given up.
    pub(crate) fn next_timeout(&self) -> Instant {
        self.next_send.min(self.expires)
    }

    /// Tries addresses of the peer that were learned since, from the next repetition on.
    pub(crate) fn learn(&mut self, addrs: &[SocketAddr]) {
        let known = core::mem::replace(&mut self.peer.addrs, addrs.to_vec());
        let older = known.into_iter().filter(|addr| !addrs.contains(addr));
        self.peer.addrs.extend(older);
        self.peer.addrs.truncate(MAX_PEER_ADDRS);
    }
}

/// An Init, and what reads its Response.
pub(crate) struct Init {
    pub(crate) handshake_id: SessionId,
    secret: MeshSecret,
    initiator: Initiator,
    macs: MacKeys,
    /// The packet, repeated byte for byte except for mac2.
    packet: Vec<u8>,
    cookie: Option<Cookie>,
}

/// The dialled path that a Response came by, or the first one if it came from elsewhere.
fn dialled_path(paths: &[Path], path: Path) -> Path {
    let is_it =
        |dialled: &&Path| dialled.is_routed == path.is_routed && is_same(dialled.addr, path.addr);
    match paths.iter().find(is_it) {
        Some(_) => path,
        None => paths.first().copied().unwrap_or(path),
    }
}

impl Endpoint {
    /// Starts a handshake with a peer, at all its addresses and through all its relays at once;
    /// [`crate::Event::Connected`] or
    /// [`crate::Event::DialFailed`] follows. A live session is replaced only when it succeeds; a
    /// dial under way is left alone. Beyond [`EndpointConfig::max_dialled_addrs`], or hundreds of new
    /// addresses at once, a dial waits for the rate limit.
    ///
    /// [`EndpointConfig::max_dialled_addrs`]: crate::EndpointConfig::max_dialled_addrs
    pub fn dial(&mut self, now: Instant, peer: &PeerAddr) -> Result<(), DialError> {
        let entity = peer.entity_id;
        let id = peer.entity_id.node_id();
        net_crypto::check_entity_id(entity.as_bytes()).map_err(DialError::Identity)?;
        if entity == self.entity {
            return Err(DialError::Own);
        }
        if !self.config.policy.allows(&entity) {
            return Err(DialError::Refused);
        }
        if peer.addrs.is_empty() && !self.knows_relay_of(peer) {
            return Err(DialError::NoAddress);
        }
        if self.names_another(id, &entity) {
            return Err(DialError::NodeIdCollision);
        }
        if let Some(dial) = self.peers.get_mut(&id).and_then(|p| p.dial.as_mut()) {
            (dial.is_for_silence, dial.is_for_secret) = (false, false);
            return Ok(());
        }
        self.pace_dial(now, peer).unwrap_or_else(|| self.begin_dial(now, peer))
    }

    /// Sends the first Init to a peer that is not dialled.
    pub(crate) fn begin_dial(&mut self, now: Instant, peer: &PeerAddr) -> Result<(), DialError> {
        let entity = peer.entity_id;
        let id = peer.entity_id.node_id();
        if self.handshakes.dials.len() >= MAX_INITIATIONS {
            return Err(DialError::Overloaded);
        }
        let init = self.init(now, &entity, self.config.secrets.current.clone())?;
        let handshake_id = init.handshake_id;
        let relays = peer.relays.clone();
        let mut peer = peer.clone();
        peer.addrs.truncate(MAX_PEER_ADDRS);
        let dial = Dial {
            init,
            peer,
            started: now,
            attempts: 0,
            last_sent: now,
            next_send: now,
            expires: now + HANDSHAKE_TIMEOUT,
            is_for_silence: false,
            is_for_secret: false,
        };
        self.handshakes.dials.insert(handshake_id, id);
        self.peers.entry(id).or_default().dial = Some(Box::new(dial));
        self.events.push_back(crate::Event::Dialling { peer: id });
        self.on_dial_timer(now, id);
        self.dial_relays(now, &relays);
        Ok(())
    }

    /// Makes an Init that shows a mesh secret.
    fn init(
        &mut self,
        now: Instant,
        entity: &EntityId,
        secret: MeshSecret,
    ) -> Result<Init, DialError> {
        let hello = self.hello(now, None).encode_init();
        let seed = self.rng.seed_32();
        let (initiator, noise) =
            Initiator::start(&self.config.identity, entity, &secret, seed, &hello)?;
        let macs = MacKeys::new(&secret, entity);
        let handshake_id = SessionId(self.rng.next_u64());
        let mut header = Header::new(Kind::HandshakeInit, handshake_id, 0);
        header.payload_len = noise.len() as u16;
        let mut packet = header.encode().to_vec();
        packet.extend_from_slice(&noise);
        let mac1 = macs.mac1(&packet);
        packet.extend_from_slice(&mac1);
        packet.extend_from_slice(&[0; MAC_BYTES]);
        Ok(Init { handshake_id, secret, initiator, macs, packet, cookie: None })
    }

    /// A peer that does not answer may not know the new secret of the mesh yet, or no longer the old one.
    fn show_other_secret(&mut self, now: Instant, peer: NodeId) {
        let Some(dial) = self.peers.get(&peer).and_then(|p| p.dial.as_ref()) else { return };
        let old = dial.init.handshake_id;
        let entity = dial.peer.entity_id;
        let other = self.config.secrets.accepted().find(|secret| **secret != dial.init.secret);
        let Some(other) = other.cloned() else { return };
        let Ok(init) = self.init(now, &entity, other) else { return };
        self.handshakes.dials.remove(&old);
        self.handshakes.dials.insert(init.handshake_id, peer);
        if let Some(dial) = self.peers.get_mut(&peer).and_then(|p| p.dial.as_mut()) {
            dial.init = init;
        }
    }

    pub(crate) fn hello(&self, now: Instant, observed: Option<SocketAddr>) -> Hello {
        let features =
            if self.config.offer_aes { Features::HARDWARE_AES } else { Features::default() };
        Hello {
            entity_id: self.entity,
            generation: self.config.generation,
            features,
            subnet: self.config.subnet.to_wire(),
            max_datagram_bytes: self.config.max_datagram_bytes as u16,
            sent_at_us: self.unix_us(now),
            observed,
        }
    }

    /// Whether a node id stands for another identity: that of the live session, of a dial or of the
    /// address book.
    pub(crate) fn names_another(&self, id: NodeId, entity: &EntityId) -> bool {
        let Some(peer) = self.peers.get(&id) else { return false };
        let dialled = peer.dial.as_ref().map(|d| d.peer.entity_id);
        let known = peer.addr.as_ref().map(|a| a.entity_id);
        [self.live_entity(id), dialled, known].into_iter().flatten().any(|e| e != *entity)
    }

    /// The suite of a session with a peer that has these features.
    pub(crate) fn suite(&self, peer: Features) -> Suite {
        if self.config.offer_aes && peer.contains(Features::HARDWARE_AES) {
            Suite::Aes256Gcm
        } else {
            Suite::ChaCha20Poly1305
        }
    }

    /// Sends the Init again, or gives up.
    pub(crate) fn on_dial_timer(&mut self, now: Instant, peer: NodeId) {
        let has_session = self.live_slot(peer).is_some();
        let Some(dial) = self.peers.get_mut(&peer).and_then(|p| p.dial.as_mut()) else { return };
        // A further session with the old secret gains nothing, and could replace a session with the new one.
        let is_upgrade = dial.is_for_secret && has_session;
        if now >= dial.expires && is_upgrade {
            // The peer dials once it has the new secret.
            return drop(self.take_dial(peer));
        }
        if now >= dial.expires {
            self.counters.handshakes_failed += 1;
            if let Some(known) = self.peers.get_mut(&peer) {
                known.is_offline = !has_session;
            }
            return self.end_dial(peer, DialError::Timeout);
        }
        let has_tried = dial.attempts > 0 && dial.attempts % INITS_PER_SECRET == 0;
        if now >= dial.next_send && has_tried && !is_upgrade {
            self.show_other_secret(now, peer);
        }
        let Some(dial) = self.peers.get_mut(&peer).and_then(|p| p.dial.as_mut()) else { return };
        let mut due = None;
        if now >= dial.next_send {
            dial.attempts += 1;
            dial.last_sent = now;
            dial.next_send = now + (HANDSHAKE_RETRY_STEP * dial.attempts).min(HANDSHAKE_RETRY_MAX);
            due = Some((dial.peer.clone(), dial.init.packet.clone()));
        }
        self.timers.arm(Timer::Dial(peer), dial.next_timeout());
        let Some((addr, packet)) = due else { return };
        for path in self.paths_to(&addr) {
            if !path.is_routed && !self.opens(now, path.addr) {
                continue;
            }
            self.handshakes.send(&mut self.counters, path, peer, packet.clone());
        }
    }

    /// A node is a neighbour now: dials that it can relay go through it next.
    pub(crate) fn dial_through(&mut self, now: Instant, relay: EntityId) {
        let dialled: Vec<NodeId> = self.handshakes.dials.values().copied().collect();
        for peer in dialled {
            let dial = self.peers.get_mut(&peer).and_then(|p| p.dial.as_mut());
            if let Some(dial) = dial.filter(|dial| dial.peer.relays.contains(&relay)) {
                // Behind the packet that proves this side's keys to the relay.
                dial.next_send = dial.next_send.min(now + PROOF_AHEAD);
                self.timers.arm(Timer::Dial(peer), dial.next_timeout());
            }
        }
    }

    /// Whether a peer has no session, and has not answered the last dial.
    pub fn is_offline(&self, peer: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(|known| known.is_offline)
    }

    pub(crate) fn end_dial(&mut self, peer: NodeId, error: DialError) {
        if self.take_dial(peer).is_some() {
            self.events.push_back(crate::Event::DialFailed { peer, error });
        }
    }

    /// Dials the peer of a live session that went silent: if the peer restarted, only a new handshake reaches
    /// it, and if it did not, the dial disturbs nothing.
    pub(crate) fn dial_for_silence(&mut self, now: Instant, peer: NodeId) {
        let Some(known) = self.peers.get_mut(&peer) else { return };
        if let Some(dial) = &mut known.dial {
            // A peer that has restarted may know only the old secret.
            dial.is_for_secret = false;
            return;
        }
        let Some(addr) = self.address_of(peer) else { return };
        // A failure is reported by the dial itself, or shows as the session's end.
        let _ = self.dial(now, &addr);
        if let Some(dial) = self.peers.get_mut(&peer).and_then(|p| p.dial.as_mut()) {
            dial.is_for_silence = true;
        }
    }

    /// Dials a peer whose session showed an old mesh secret, with the current secret alone.
    pub(crate) fn dial_for_secret(&mut self, now: Instant, peer: &PeerAddr) {
        let id = peer.entity_id.node_id();
        if self.peers.get(&id).is_some_and(|p| p.dial.is_some()) {
            return;
        }
        // After a failure the session stays, for as long as its secret is accepted.
        let _ = self.dial(now, peer);
        if let Some(dial) = self.peers.get_mut(&id).and_then(|p| p.dial.as_mut()) {
            dial.is_for_secret = true;
        }
    }

    /// A packet seems to have come on a session: one that is live and was heard needs no successor.
    pub(crate) fn end_dial_for_silence(&mut self, now: Instant, slot: usize) {
        let Some(entry) = self.sessions.get(slot) else { return };
        let id = entry.peer;
        let is_heard = entry.session.last_received() == now;
        let is_needless = |p: &Peer| {
            p.live == Some(slot) && p.dial.as_ref().is_some_and(|dial| dial.is_for_silence)
        };
        if is_heard && self.peers.get(&id).is_some_and(is_needless) {
            self.take_dial(id);
        }
    }

    fn take_dial(&mut self, peer: NodeId) -> Option<Box<Dial>> {
        let entry = self.peers.get_mut(&peer)?;
        let dial = entry.dial.take()?;
        if entry.is_idle() {
            self.peers.remove(&peer);
        }
        self.handshakes.dials.remove(&dial.init.handshake_id);
        self.timers.disarm(Timer::Dial(peer));
        Some(dial)
    }

    /// Begins the dials under way from the start: their Inits are too old to be answered.
    pub(crate) fn dial_again(&mut self, now: Instant) {
        let dialled: Vec<NodeId> = self.handshakes.dials.values().copied().collect();
        for peer in dialled {
            let Some(dial) = self.take_dial(peer).filter(|dial| !dial.is_for_silence) else {
                continue;
            };
            if let Err(error) = self.dial(now, &dial.peer) {
                self.events.push_back(crate::Event::DialFailed { peer, error });
            }
        }
    }

    pub(crate) fn on_response(&mut self, now: Instant, path: Path, header: &Header, packet: &[u8]) {
        let Some(&peer) = self.handshakes.dials.get(&header.session_id) else {
            return self.counters.dropped(DropReason::HandshakeReplay);
        };
        let Some(dial) = self.peers.get_mut(&peer).and_then(|p| p.dial.as_mut()) else { return };
        let Ok(response) = ResponsePacket::split(packet) else {
            return self.counters.dropped(DropReason::Malformed);
        };
        if !dial.init.macs.verify_mac1(response.mac1_input, &response.mac1) {
            return self.counters.dropped(DropReason::HandshakeMac);
        }
        let Ok((established, payload)) = dial.init.initiator.finish(response.noise) else {
            return self.counters.dropped(DropReason::HandshakeNoise);
        };
        let entity = dial.peer.entity_id;
        let addr = dial.peer.clone();
        let secret = dial.init.secret.clone();
        let first_rtt = match dial.attempts {
            1 => now.since(dial.last_sent),
            _ => HANDSHAKE_RETRY_STEP,
        };
        // Where a Response seems to come from is not authentic. Packets go to where the Inits went
        // until a challenge proves the other address.
        let paths = self.paths_to(&addr);
        let dialled = dialled_path(&paths, path);
        // The Response tells that the peer got an Init, but not by which way.
        let is_in_doubt = paths.len() > 1;
        let Ok(hello) = Hello::decode_response(&payload) else {
            return self.end_dial_as_malformed(peer);
        };
        if hello.entity_id != entity {
            return self.end_dial_as_malformed(peer);
        }
        let params = SessionParams {
            subnet: self.config.subnet,
            id: established.session_id,
            own: self.entity,
            peer: entity,
            is_initiator: true,
            suite: self.suite(hello.features),
            send: established.send,
            receive: established.receive,
            path: dialled,
            peer_max_datagram_bytes: hello.max_datagram_bytes,
            first_rtt,
            heartbeat_interval: self.config.heartbeat_interval,
            may_idle: self.config.may_idle,
        };
        if self.live_entity(peer).is_some_and(|live| live != entity) {
            return self.end_dial(peer, DialError::NodeIdCollision);
        }
        if !self.has_slot_for(entity, params.id) {
            return self.end_dial(peer, DialError::Overloaded);
        }
        let slot = self.insert(now, Session::established(now, params), None, secret);
        self.note_hello(now, slot, &hello);
        self.promote(now, slot);
        // The first packet, which proves the keys, leaves at once.
        self.with_session(now, slot, |session, ctx| {
            if is_in_doubt {
                session.require_path_validation();
            }
            if is_in_doubt || path != dialled {
                session.challenge(ctx, path);
            }
        });
    }

    /// The handshake has finished, but its payload is not one of this protocol.
    fn end_dial_as_malformed(&mut self, peer: NodeId) {
        self.counters.dropped(DropReason::HandshakeNoise);
        self.counters.handshakes_failed += 1;
        self.end_dial(peer, DialError::Refused);
    }

    pub(crate) fn on_cookie_reply(&mut self, now: Instant, header: &Header, packet: &[u8]) {
        let Some(&peer) = self.handshakes.dials.get(&header.session_id) else { return };
        let Some(dial) = self.peers.get_mut(&peer).and_then(|p| p.dial.as_mut()) else { return };
        let (Ok(reply), Ok(init)) =
            (CookieReply::decode(&packet[HEADER_BYTES..]), InitPacket::split(&dial.init.packet))
        else {
            return self.counters.dropped(DropReason::Malformed);
        };
        let Ok(cookie) = dial.init.macs.open_cookie(&reply.nonce, &init.mac1, &reply.sealed) else {
            return self.counters.dropped(DropReason::HandshakeMac);
        };
        let mac2 = cookie.mac2(init.mac2_input);
        let at = dial.init.packet.len() - MAC_BYTES;
        dial.init.packet[at..].copy_from_slice(&mac2);
        // The first cookie is used at once; later ones wait for the next attempt, so that replies
        // cannot make this side send faster.
        if dial.init.cookie.replace(cookie).is_none() {
            dial.next_send = now;
            self.on_dial_timer(now, peer);
        }
    }
}

const _: () = assert!(INIT_MAC_BYTES == 2 * MAC_BYTES);
const _: () = assert!(INIT_NOISE_BYTES == INIT_OVERHEAD_BYTES + HELLO_BYTES);
const _: () = assert!(RESPONSE_NOISE_OVERHEAD_BYTES == RESPONSE_OVERHEAD_BYTES);

#[cfg(test)]
mod tests {
    use net_crypto::{EntityKeypair, MeshSecret};

    use super::*;
    use crate::EndpointConfig;
    use crate::limits::MAX_PROVISIONAL_SESSIONS;

    #[test]
    fn a_dial_succeeds_though_all_slots_for_the_dials_of_others_are_taken() {
        let now = Instant::ZERO;
        let [keys, others] = [1, 2].map(|i| EntityKeypair::from_seed([i; 32]));
        let entity = others.entity_id();
        let addr = SocketAddr::from(([10, 0, 0, 2], 1));
        let [mut a, mut b] = [keys, others].map(|keys| {
            let config = EndpointConfig::new(keys, MeshSecret::from_cookie("mesh"));
            Endpoint::new(now, config, [3; 32]).unwrap()
        });
        a.dial(now, &PeerAddr::direct(entity, addr)).unwrap();
        let mut init = Vec::new();
        let mut response = Vec::new();
        a.poll_transmit(now, &mut init, 1).unwrap();
        b.handle_datagram(now, addr, &mut init);
        b.poll_transmit(now, &mut response, 1).unwrap();
        a.provisional_sessions = MAX_PROVISIONAL_SESSIONS;
        a.handle_datagram(now, addr, &mut response);
        assert!(a.live_session(entity.node_id()).is_some());
    }
}
