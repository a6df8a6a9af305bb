//! The responder's side of a handshake: from an Init to a provisional session.
//!
//! Invariants:
//! - An Init costs curve operations only after its mac1 is verified and the pacer has admitted it.
//! - A remembered Init creates at most one session.
//! - A Response goes only to where its Init came from. If the Init came over several paths, the session
//!   validates its path.
//! - An Init never displaces a newer Init of the same identity.

use core::net::IpAddr;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use net_crypto::{EPHEMERAL_BYTES, MAC_BYTES, Responder, RngCore, x25519_public};
use net_session::{DropReason, Path, Session, SessionParams};
use net_types::limits::{MAX_PEER_ADDRS, MAX_SESSIONS, SESSION_TIMEOUT};
use net_types::{EntityId, Instant, NodeId, SessionId};
use net_wire::{CookieReply, Header, Hello, InitPacket, Kind};

use crate::limits::{HANDSHAKE_YIELD, MAX_PROVISIONAL_PER_PEER, MAX_PROVISIONAL_SESSIONS};
use crate::pacer::Source;
use crate::peers::Provisional;
use crate::{CloseReason, Endpoint};

/// Round trip assumed until the first heartbeat tells.
const FIRST_RTT: Duration = Duration::from_millis(50);
/// Maximum number of Inits remembered after their session ended, so that a replay costs no curve operations.
const MAX_REMEMBERED: usize = 4_096;

/// An Init that was answered.
struct CachedResponse {
    /// Where it came from: a peer sends it to each address that it knows, and the way back may be dead
    /// for some of them. Its Response goes nowhere else.
    paths: Vec<Path>,
    /// Its session.
    slot: usize,
    /// The Response, to be repeated while its session is provisional; `None` afterwards.
    response: Option<Vec<u8>>,
}

impl CachedResponse {
    fn has_slot_for(&self, path: Path) -> bool {
        self.paths.len() < MAX_PEER_ADDRS || self.paths.contains(&path)
    }
}

/// The Inits that were answered, by their ephemeral key.
#[derive(Default)]
pub(crate) struct ResponseCache {
    answers: BTreeMap<[u8; EPHEMERAL_BYTES], CachedResponse>,
    order: VecDeque<[u8; EPHEMERAL_BYTES]>,
}

impl ResponseCache {
    /// Asserts that every Init that is remembered expires.
    pub(crate) fn check_invariants(&self) {
        assert_eq!(self.answers.len(), self.order.len());
        assert!(self.order.len() <= MAX_REMEMBERED);
    }

    fn insert(&mut self, ephemeral: [u8; EPHEMERAL_BYTES], answer: CachedResponse) {
        if self.order.len() >= MAX_REMEMBERED
            && let Some(oldest) = self.order.pop_front()
        {
            self.answers.remove(&oldest);
        }
        self.order.push_back(ephemeral);
        self.answers.insert(ephemeral, answer);
    }

    /// The session is confirmed or gone: the Init is never answered again.
    pub(crate) fn finished(&mut self, ephemeral: &[u8; EPHEMERAL_BYTES]) {
        if let Some(answer) = self.answers.get_mut(ephemeral) {
            answer.response = None;
        }
    }
}

/// Where an Init comes from, as far as it says itself.
#[derive(Clone, Copy)]
pub(crate) struct Origin {
    pub(crate) path: Path,
    /// The node that a relay's packet names as its sender.
    pub(crate) sender: Option<NodeId>,
}

impl Origin {
    /// Whose pace the Init counts in without a cookie: behind a relay, each node has its own.
    fn source(&self) -> Source {
        match self.sender {
            Some(node) => Source::Relayed(node),
            None => Source::of(self.path.addr.ip()),
        }
    }

    /// An unambiguous encoding, under which cookies are made.
    fn cookie_input(&self) -> [u8; 26] {
        let ip = match self.path.addr.ip() {
            IpAddr::V4(ip) => ip.to_ipv6_mapped(),
            IpAddr::V6(ip) => ip,
        };
        let mut out = [0u8; 26];
        out[..16].copy_from_slice(&ip.octets());
        out[16..18].copy_from_slice(&self.path.addr.port().to_le_bytes());
        out[18..].copy_from_slice(&self.sender.map_or(0, |node| node.0).to_le_bytes());
        out
    }
}

impl Endpoint {
    pub(crate) fn on_init(&mut self, now: Instant, origin: Origin, header: &Header, packet: &[u8]) {
        let path = origin.path;
        let Ok(init) = InitPacket::split(packet) else {
            return self.counters.dropped(DropReason::Malformed);
        };
        let own = self
            .handshakes
            .own_macs
            .iter()
            .position(|m| m.verify_mac1(init.mac1_input, &init.mac1));
        let Some(secret) = own else {
            return self.counters.dropped(DropReason::HandshakeMac);
        };
        let Some(ephemeral) = init.noise.first_chunk::<EPHEMERAL_BYTES>().copied() else {
            return self.counters.dropped(DropReason::Malformed);
        };
        let is_known = match self.handshakes.answered.answers.get(&ephemeral) {
            None => false,
            Some(answer) if answer.response.is_some() && answer.has_slot_for(path) => true,
            Some(_) => return self.counters.dropped(DropReason::HandshakeReplay),
        };
        let source = origin.source();
        if !self.handshakes.pacer.admit(now, source) {
            if !self.has_cookie(now, origin, &init) {
                self.counters.dropped(DropReason::HandshakePaced);
                return self.demand_cookie(now, origin, header, secret, &init.mac1);
            }
            // The cookies of all nodes that a relay names come to its address.
            if !self.handshakes.pacer.admit_proved(now, Source::of(path.addr.ip())) {
                return self.counters.dropped(DropReason::HandshakePaced);
            }
        }
        if is_known {
            self.repeat_response(&ephemeral, path);
        } else {
            self.answer(now, path, header, secret, ephemeral, init.noise);
        }
    }

    fn repeat_response(&mut self, ephemeral: &[u8; EPHEMERAL_BYTES], path: Path) {
        let Some(CachedResponse { paths, slot, response: Some(packet) }) =
            self.handshakes.answered.answers.get_mut(ephemeral)
        else {
            return;
        };
        let Some(entry) = self.sessions.get_mut(*slot) else { return };
        if !paths.contains(&path) {
            // An attacker may have named the first path and be at this one.
            paths.push(path);
            entry.session.require_path_validation();
        }
        let packet = packet.clone();
        self.handshakes.send(&mut self.counters, path, entry.peer, packet);
    }

    fn has_cookie(&self, now: Instant, origin: Origin, init: &InitPacket<'_>) -> bool {
        let source = origin.cookie_input();
        self.handshakes.cookies.verify_mac2(now, &source, init.mac2_input, &init.mac2)
    }

    fn demand_cookie(
        &mut self,
        now: Instant,
        origin: Origin,
        header: &Header,
        secret: usize,
        mac1: &[u8; MAC_BYTES],
    ) {
        let cookie = self.handshakes.cookies.cookie_for(now, &origin.cookie_input());
        let mut nonce = [0u8; 12];
        self.rng.fill_bytes(&mut nonce);
        let sealed = self.handshakes.own_macs[secret].seal_cookie(&cookie, &nonce, mac1);
        let mut packet = Header::new(Kind::CookieReply, header.session_id, 0).encode().to_vec();
        CookieReply { nonce, sealed }.encode(&mut packet);
        let sender = origin.sender.unwrap_or(NodeId(0));
        self.handshakes.send(&mut self.counters, origin.path, sender, packet);
    }

    fn answer(
        &mut self,
        now: Instant,
        path: Path,
        header: &Header,
        secret: usize,
        ephemeral: [u8; EPHEMERAL_BYTES],
        noise: &[u8],
    ) {
        let is_guest = secret >= self.config.secrets.accepted().count();
        // Guests leave a quarter of the slots to members.
        let quota = |slots: usize| if is_guest { slots - slots / 4 } else { slots };
        if self.provisional_sessions >= quota(MAX_PROVISIONAL_SESSIONS)
            || is_guest && self.sessions.len() >= quota(MAX_SESSIONS)
        {
            return self.counters.dropped(DropReason::HandshakeOverload);
        }
        let keys = &self.config.identity;
        let seed = self.rng.seed_32();
        let Some(shown) = self.config.accepted_keys().nth(secret) else { return };
        let read = Responder::read_init(keys, &shown, seed, noise);
        let Ok((responder, init)) = read else {
            return self.counters.dropped(DropReason::HandshakeNoise);
        };
        let Ok(hello) = Hello::decode_init(&init.payload) else {
            return self.counters.dropped(DropReason::HandshakeNoise);
        };
        let entity = hello.entity_id;
        // The key's Montgomery form is what the handshake proved; the entity id must be it.
        if x25519_public(&entity) != Ok(init.remote_static) || entity == self.entity {
            return self.counters.dropped(DropReason::HandshakeNoise);
        }
        if !self.answers(&entity) || self.yields_to_own_dial(now, entity) {
            return self.counters.dropped(DropReason::HandshakeRefused);
        }
        if !self.is_newest_or_fits(&hello) {
            return self.counters.dropped(DropReason::HandshakeReplay);
        }
        let observed = (!path.is_routed).then_some(path.addr);
        let payload = self.hello(now, observed).encode_response();
        let Ok((established, message)) = responder.finish(&payload) else {
            return self.counters.dropped(DropReason::HandshakeNoise);
        };
        if !self.has_slot_for(entity, established.session_id) {
            return self.counters.dropped(DropReason::HandshakeOverload);
        }
        let mut reply = Header::new(Kind::HandshakeResponse, header.session_id, 0);
        reply.payload_len = message.len() as u16;
        let mut packet = reply.encode().to_vec();
        packet.extend_from_slice(&message);
        let mac1 = self.handshakes.own_macs[secret].mac1(&packet);
        packet.extend_from_slice(&mac1);
        let params = SessionParams {
            subnet: self.config.subnet,
            id: established.session_id,
            own: self.entity,
            peer: entity,
            is_initiator: false,
            suite: self.suite(hello.features),
            send: established.send,
            receive: established.receive,
            path,
            peer_max_datagram_bytes: hello.max_datagram_bytes,
            first_rtt: FIRST_RTT,
            heartbeat_interval: self.config.heartbeat_interval,
            may_idle: self.config.may_idle,
        };
        let slot = self.insert(now, Session::provisional(now, params), Some(ephemeral), shown);
        self.sessions.get_mut(slot).into_iter().for_each(|entry| entry.is_guest = is_guest);
        self.note_hello(now, slot, &hello);
        let answer = CachedResponse { paths: vec![path], slot, response: Some(packet.clone()) };
        self.handshakes.answered.insert(ephemeral, answer);
        self.hold_provisional(now, &hello, slot);
        self.handshakes.send(&mut self.counters, path, entity.node_id(), packet);
    }

    /// Whether an Init may wait for proof: one that was recorded and is sent again never takes the place
    /// of one that its identity wrote later.
    fn is_newest_or_fits(&self, hello: &Hello) -> bool {
        let Some(peer) = self.peers.get(&hello.entity_id.node_id()) else { return true };
        let oldest = peer.provisional.front();
        peer.provisional.len() < MAX_PROVISIONAL_PER_PEER
            || oldest.is_none_or(|oldest| oldest.sent_at_us <= hello.sent_at_us)
    }

    fn hold_provisional(&mut self, now: Instant, hello: &Hello, slot: usize) {
        self.provisional_sessions += 1;
        let peer = self.peers.entry(hello.entity_id.node_id()).or_default();
        let sent_at_us = hello.sent_at_us;
        let at = peer.provisional.partition_point(|other| other.sent_at_us <= sent_at_us);
        peer.provisional.insert(at, Provisional { slot, sent_at_us });
        if peer.provisional.len() > MAX_PROVISIONAL_PER_PEER
            && let Some(oldest) = peer.provisional.front().copied()
        {
            self.with_session(now, oldest.slot, |s, ctx| s.close(ctx, CloseReason::Replaced));
            self.remove_if_closed(oldest.slot);
        }
    }

    /// When both sides dial at once, the Init of the larger identity is dropped. Only for a while:
    /// perhaps the smaller one's Inits do not arrive at all.
    fn yields_to_own_dial(&self, now: Instant, entity: EntityId) -> bool {
        let dial = self.peers.get(&entity.node_id()).and_then(|p| p.dial.as_ref());
        let is_young = dial.is_some_and(|d| now.since(d.started) < HANDSHAKE_YIELD);
        is_young && self.entity < entity
    }

    /// Whether another session with this peer fits, and its id and address are free.
    pub(crate) fn has_slot_for(&self, entity: EntityId, id: SessionId) -> bool {
        // Two identities must not share an address; the first one keeps it.
        let collides = self.live_entity(entity.node_id()).is_some_and(|live| live != entity);
        !collides && self.sessions.find(id).is_none() && self.sessions.len() < MAX_SESSIONS
    }
}

const _: () = assert!(FIRST_RTT.as_millis() < SESSION_TIMEOUT.as_millis());
