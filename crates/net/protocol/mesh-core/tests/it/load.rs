//! Floods: of handshakes by members, of garbage by anyone. State stays bounded, what is genuine gets
//! through, and none is used to hit a third party.

use std::net::SocketAddr;

use net_crypto::{EntityKeypair, MeshSecret};
use net_mesh_core::limits::{
    HANDSHAKES_PER_NODE_PER_SEC, HANDSHAKES_PER_PROVED_SOURCE_PER_SEC,
    HANDSHAKES_PER_SOURCE_PER_SEC,
};
use net_mesh_core::{DialError, DropReason, EndpointConfig};
use net_sim::{LinkConfig, SimRng};
use net_types::limits::MAX_SESSIONS;
use net_types::{EntityId, Instant, NodeId, PeerAddr};
use net_wire::{Kind, RoutingHeader};

use crate::node::{SentDatagram, SimNode, addr, config, kind_of, node_id, peer};
use crate::world::{
    A, B, Net, act, add, agree, assert_quiet, assert_same_messages, connected, dial, messages,
    millis, node, nodes, reliable, run_until_received, secs,
};

/// A member of the mesh with keys of its own.
fn member(number: u64) -> SimNode {
    let mut seed = [0xee; 32];
    seed[..8].copy_from_slice(&number.to_le_bytes());
    let keys = EntityKeypair::from_seed(seed);
    let config = EndpointConfig::new(keys, MeshSecret::from_cookie("test"));
    SimNode::with_config(Instant::ZERO, number, config)
}

fn init_of(member: &mut SimNode) -> Vec<u8> {
    member.endpoint.dial(Instant::ZERO, &peer(2)).unwrap();
    member.take_datagrams(Instant::ZERO).remove(0).bytes
}

fn source(ip: u16, port: u16) -> SocketAddr {
    SocketAddr::from(([10, 9, (ip >> 8) as u8, ip as u8], port))
}

fn sent_by_b(net: &Net) -> &[SentDatagram] {
    node(net, B).sent.as_ref().unwrap()
}

fn count(net: &Net, kind: Kind) -> usize {
    sent_by_b(net).iter().filter(|d| d.kind() == kind).count()
}

#[test]
fn a_flood_from_one_source_gets_cookies_and_a_genuine_peer_there_gets_in() {
    net_sim::seeds!(3, |seed| {
        let mut net = nodes(seed, LinkConfig::default(), 2);
        act(&mut net, B, |n, _| n.sent = Some(Vec::new()));
        for i in 0..60u16 {
            let from = SocketAddr::new(addr(1).ip(), 5_000 + i);
            let init = init_of(&mut member(seed ^ u64::from(i)));
            act(&mut net, B, |n, now| n.feed(now, from, &init));
        }
        net.run_for(millis(1)).unwrap();
        let pace = HANDSHAKES_PER_SOURCE_PER_SEC as usize;
        assert_eq!(count(&net, Kind::HandshakeResponse), pace);
        assert_eq!(count(&net, Kind::CookieReply), 60 - pace);
        assert_eq!(node(&net, B).drops(DropReason::HandshakePaced), 60 - pace as u64);
        dial(&mut net, A, 2);
        net.run_until(millis(50), |net| agree(net)).unwrap();
        assert_eq!(count(&net, Kind::CookieReply), 60 - pace + 1, "the genuine peer got one too");
        net.run_for(secs(6)).unwrap();
        assert_quiet(&net);
    });
}

#[test]
fn a_flood_from_everywhere_is_bounded_and_a_genuine_peer_gets_in() {
    net_sim::seeds!(1, |seed| {
        let mut net = nodes(seed, LinkConfig::default(), 2);
        act(&mut net, B, |n, _| n.sent = Some(Vec::new()));
        let mut in_bytes = 0;
        // As many members, each at an address of its own.
        for i in 0..1_300u16 {
            let init = init_of(&mut member(seed ^ u64::from(i)));
            in_bytes += init.len();
            act(&mut net, B, |n, now| n.feed(now, source(i, 1), &init));
        }
        net.run_for(millis(1)).unwrap();
        assert_eq!(count(&net, Kind::HandshakeResponse), HANDSHAKES_PER_NODE_PER_SEC as usize);
        let population = node(&net, B).endpoint.population();
        assert_eq!(population.provisional, HANDSHAKES_PER_NODE_PER_SEC as usize);
        let out_bytes: usize = sent_by_b(&net).iter().map(|d| d.bytes.len()).sum();
        assert!(out_bytes < in_bytes, "{out_bytes} bytes sent for {in_bytes}");
        dial(&mut net, A, 2);
        net.run_until(millis(50), |net| agree(net)).unwrap();
        net.run_for(secs(6)).unwrap();
        assert_quiet(&net);
    });
}

#[test]
fn the_events_of_one_peer_keep_no_packet_of_another_out() {
    let mut net = nodes(1, LinkConfig::with_latency(millis(5)), 3);
    let hostile = net_sim::HostId(2);
    for id in [A, hostile] {
        dial(&mut net, id, 2);
        net.run_for(secs(1)).unwrap();
    }
    let empty = vec![bytes::Bytes::new(); 12_000];
    let flood = act(&mut net, hostile, |n, now| {
        (0..2).for_each(|_| assert!(n.send_all(now, 2, reliable(1 << 20), &empty).0 > 0));
        n.take_datagrams(now)
    });
    let honest = act(&mut net, A, |n, now| {
        n.send_all(now, 2, reliable(1 << 16), &messages(1, [100]));
        n.take_datagrams(now)
    });
    // One batch: its events are taken after the last packet.
    act(&mut net, B, |n, now| {
        for (from, datagrams) in [(addr(3), &flood), (addr(1), &honest)] {
            let before = n.drops(DropReason::QueueFull);
            for d in datagrams {
                n.endpoint.handle_datagram(now, from, &mut d.bytes.clone());
            }
            let dropped = n.drops(DropReason::QueueFull) - before;
            assert_eq!(dropped > 0, from == addr(3), "{dropped} packets from {from}");
        }
    });
}

#[test]
fn the_session_that_holds_the_most_is_closed_when_memory_runs_out() {
    let mut net = nodes(1, LinkConfig::with_latency(millis(5)), 1);
    let config = EndpointConfig { max_memory_bytes: 3 << 20, ..config(2) };
    add(&mut net, 2, |now| SimNode::with_config(now, 2, config));
    let other = add(&mut net, 3, |now| SimNode::new(now, 3, 3));
    act(&mut net, B, |n, _| n.is_reading = false);
    for (id, streams) in [(other, 1), (A, 5)] {
        dial(&mut net, id, 2);
        net.run_for(secs(1)).unwrap();
        let sent = messages(1, [10_000; 100]);
        act(&mut net, id, |n, now| {
            for _ in 0..streams {
                n.send_all(now, 2, reliable(1 << 20), &sent);
            }
        });
        net.run_for(secs(1)).unwrap();
    }
    let b = node(&net, B);
    assert_eq!((b.session_with(1), b.session_with(3).is_some()), (None, true));
    let (held, limit) = b.endpoint.memory();
    assert!(held.unread > 1_000_000 && held.total() < limit, "{held:?}");
}

#[test]
fn outsiders_that_fill_the_memory_cost_no_known_peer_its_session() {
    let mut net = nodes(1, LinkConfig::with_latency(millis(5)), 1);
    let config = EndpointConfig { max_memory_bytes: 3 << 20, ..config(2) };
    add(&mut net, 2, |now| SimNode::with_config(now, 2, config));
    act(&mut net, B, |n, _| {
        n.is_reading = false;
        n.endpoint.add_peer(peer(1)).unwrap();
    });
    for i in [1, 3, 4, 5, 6, 7] {
        let (id, count) = match i {
            1 => (A, 100),
            _ => (add(&mut net, i, |now| SimNode::new(now, 1, i)), 60),
        };
        dial(&mut net, id, 2);
        net.run_for(secs(1)).unwrap();
        let sent = messages(1, vec![10_000; count]);
        act(&mut net, id, |n, now| n.send_all(now, 2, reliable(1 << 20), &sent));
        net.run_for(secs(1)).unwrap();
    }
    let b = node(&net, B);
    assert!(b.session_with(1).is_some());
    assert_eq!((3..8).filter(|i| b.session_with(*i).is_none()).count(), 2);
}

#[test]
fn a_cookie_works_only_for_the_address_it_was_made_for() {
    net_sim::seeds!(3, |seed| {
        let mut net = nodes(seed, LinkConfig::default(), 2);
        act(&mut net, B, |n, _| n.sent = Some(Vec::new()));
        for i in 0..u64::from(HANDSHAKES_PER_SOURCE_PER_SEC) {
            let init = init_of(&mut member(seed ^ i));
            act(&mut net, B, |n, now| n.feed(now, source(1, 1), &init));
        }
        let mut holder = member(seed ^ 1_000);
        let init = init_of(&mut holder);
        act(&mut net, B, |n, now| n.feed(now, source(1, 1), &init));
        net.run_for(millis(1)).unwrap();
        let cookie = sent_by_b(&net).last().unwrap().clone();
        assert_eq!((cookie.kind(), cookie.to), (Kind::CookieReply, source(1, 1)));
        holder.feed(Instant::ZERO, addr(2), &cookie.bytes);
        let with_cookie = holder.take_datagrams(Instant::ZERO).remove(0).bytes;
        assert_ne!(with_cookie, init);
        let responses = count(&net, Kind::HandshakeResponse);
        act(&mut net, B, |n, now| n.feed(now, source(1, 2), &with_cookie));
        net.run_for(millis(1)).unwrap();
        assert_eq!(count(&net, Kind::HandshakeResponse), responses);
        act(&mut net, B, |n, now| n.feed(now, source(1, 1), &with_cookie));
        net.run_for(millis(1)).unwrap();
        assert_eq!(count(&net, Kind::HandshakeResponse), responses + 1);
        // A second answer to the same cookie makes no initiator send faster.
        holder.feed(Instant::ZERO, addr(2), &cookie.bytes);
        assert!(holder.take_datagrams(Instant::ZERO).is_empty());
    });
}

#[test]
fn each_node_behind_a_relay_has_a_pace_and_cookies_of_its_own() {
    net_sim::seeds!(2, |seed| {
        let mut net = nodes(seed, LinkConfig::default(), 2);
        act(&mut net, B, |n, _| n.sent = Some(Vec::new()));
        for i in 0..30u64 {
            let init = init_of(&mut member(seed ^ i));
            let source = node_id(7 + (i / 15) as u8);
            let header = RoutingHeader { ttl: 9, destination: node_id(2), source };
            let datagram = [&header.encode()[..], &init].concat();
            act(&mut net, B, |n, now| n.feed(now, addr(9), &datagram));
        }
        net.run_for(millis(1)).unwrap();
        let admitted = 2 * HANDSHAKES_PER_SOURCE_PER_SEC as usize;
        assert_eq!(count(&net, Kind::HandshakeResponse), admitted);
        assert_eq!(count(&net, Kind::CookieReply), 30 - admitted);
        let cookies = sent_by_b(&net).iter().filter(|d| d.kind() == Kind::CookieReply);
        let to: Vec<_> = cookies.map(|d| RoutingHeader::decode(&d.bytes).unwrap()).collect();
        assert!(to.iter().any(|h| h.destination == node_id(7)));
        assert!(to.iter().any(|h| h.destination == node_id(8)));
    });
}

#[test]
fn a_relay_that_names_many_nodes_has_one_pace_with_all_their_cookies() {
    let mut net = nodes(1, LinkConfig::default(), 2);
    let mut with_cookie = 0;
    for i in 0..720u64 {
        let mut dialler = member(i);
        let source = NodeId(1 + i / 40);
        let header = RoutingHeader { ttl: 9, destination: node_id(2), source }.encode();
        let mut answer = |init: Vec<u8>| {
            let datagram = [&header[..], &init].concat();
            act(&mut net, B, |n, now| {
                n.feed(now, addr(9), &datagram);
                n.take_datagrams(now).pop()
            })
        };
        let reply = answer(init_of(&mut dialler)).unwrap();
        if reply.kind() == Kind::CookieReply {
            dialler.feed(Instant::ZERO, addr(2), &reply.bytes[header.len()..]);
            let init = dialler.take_datagrams(Instant::ZERO).remove(0).bytes;
            let is_answered = answer(init).is_some_and(|d| d.kind() == Kind::HandshakeResponse);
            with_cookie += u32::from(is_answered);
        }
    }
    assert_eq!(with_cookie, HANDSHAKES_PER_PROVED_SOURCE_PER_SEC);
}

#[test]
fn a_repeated_init_is_no_amplifier() {
    net_sim::seeds!(2, |seed| {
        let mut net = nodes(seed, LinkConfig::default(), 2);
        act(&mut net, B, |n, _| n.sent = Some(Vec::new()));
        let init = init_of(&mut member(seed));
        for _ in 0..1_000 {
            act(&mut net, B, |n, now| n.feed(now, source(1, 1), &init));
        }
        net.run_for(millis(1)).unwrap();
        assert_eq!(count(&net, Kind::HandshakeResponse), HANDSHAKES_PER_SOURCE_PER_SEC as usize);
        let out_bytes: usize = sent_by_b(&net).iter().map(|d| d.bytes.len()).sum();
        assert!(out_bytes < init.len() * 1_000);
        assert_eq!(node(&net, B).endpoint.population().sessions, 1);
    });
}

/// What an attacker without the secret can send: noise, and what it saw, cut or changed.
fn forgery(rng: &mut SimRng, seen: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = seen[rng.below(seen.len() as u64) as usize].clone();
    match rng.below(5) {
        0 => {
            let len = rng.below(300) as usize;
            (0..len).map(|_| rng.next_u64() as u8).collect()
        }
        1 => {
            bytes.truncate(rng.below(bytes.len() as u64) as usize);
            bytes
        }
        2 => {
            bytes.extend_from_slice(&rng.next_u64().to_le_bytes());
            bytes
        }
        3 => {
            // Fields of the header, where they do most harm.
            let header_bytes = 64.min(bytes.len() as u64);
            bytes[rng.below(header_bytes) as usize] = rng.next_u64() as u8;
            bytes
        }
        _ => {
            let bit = rng.below(bytes.len() as u64 * 8);
            bytes[(bit / 8) as usize] ^= 1 << (bit % 8);
            bytes
        }
    }
}

#[test]
fn garbage_and_damaged_copies_only_move_counters() {
    net_sim::seeds!(4, |seed| {
        let mut net = nodes(seed, LinkConfig::default(), 2);
        for id in [A, B] {
            act(&mut net, id, |n, _| n.sent = Some(Vec::new()));
        }
        dial(&mut net, A, 2);
        net.run_until(secs(1), |net| agree(net)).unwrap();
        let sent = messages(seed, [100, 5_000, 20_000]);
        act(&mut net, A, |n, now| n.send_all(now, 2, reliable(1 << 16), &sent));
        net.run_for(secs(1)).unwrap();
        let seen: Vec<_> = [A, B]
            .iter()
            .flat_map(|id| node(&net, *id).sent.clone().unwrap())
            .map(|d| d.bytes)
            .collect();
        let session = node(&net, A).session_with(2);
        let mut rng = SimRng::new(seed, "forger");
        for _ in 0..60 {
            for _ in 0..100 {
                let bytes = forgery(&mut rng, &seen);
                let from = if rng.chance(500_000) { addr(1) } else { addr(66) };
                act(&mut net, B, |n, now| n.feed(now, from, &bytes));
            }
            net.run_for(millis(50)).unwrap();
        }
        let n = node(&net, B);
        for reason in [
            DropReason::Foreign,
            DropReason::Malformed,
            DropReason::UnknownSession,
            DropReason::Authentication,
            DropReason::Replay,
            DropReason::HandshakeMac,
        ] {
            assert!(n.drops(reason) > 0, "{reason:?}");
        }
        assert_eq!(n.counters().path_changes, 0);
        let astray: Vec<_> = sent_by_b(&net).iter().filter(|d| d.to == addr(66)).collect();
        assert!(astray.is_empty(), "answers to an attacker: {astray:?}");
        assert!(agree(&net));
        assert_eq!(node(&net, A).session_with(2), session);
        act(&mut net, A, |n, now| n.send_all(now, 2, reliable(1 << 16), &sent));
        run_until_received(&mut net, B, 6, secs(1));
        assert_same_messages(&sent, &node(&net, B).messages[3..], false);
        let population = node(&net, B).endpoint.population();
        assert_eq!((population.sessions, population.provisional, population.peers), (1, 0, 1));
    });
}

#[test]
fn forged_counter_jumps_do_not_end_a_session() {
    net_sim::seeds!(2, |seed| {
        let mut net = connected(seed, LinkConfig::default());
        act(&mut net, A, |n, _| n.sent = Some(Vec::new()));
        net.run_for(secs(1)).unwrap();
        let seen = node(&net, A).sent.clone().unwrap();
        let genuine = seen.iter().find(|d| kind_of(&d.bytes) == Kind::Heartbeat).unwrap();
        // The peer is silent, and all that comes are packets with absurd counters.
        let a = net.addr(A);
        let b = net.addr(B);
        net.network().partition(&[a], &[b]);
        for i in 0..100 {
            let mut forged = genuine.bytes.clone();
            forged[16..24].copy_from_slice(&(1u64 << 40 | i).to_le_bytes());
            act(&mut net, B, |n, now| n.feed(now, addr(1), &forged));
            net.run_for(millis(80)).unwrap();
        }
        net.network().heal_all();
        net.run_for(secs(2)).unwrap();
        assert!(agree(&net));
        assert_eq!(node(&net, B).drops(DropReason::CounterJump), 0);
        assert_eq!(node(&net, B).drops(DropReason::Authentication), 100);
    });
}

#[test]
fn the_address_book_is_bounded_and_survives_its_sessions() {
    let mut net = nodes(1, LinkConfig::default(), 1);
    act(&mut net, A, |n, _| {
        for i in 0..70_000u64 {
            let mut id = [7; 32];
            id[..8].copy_from_slice(&i.to_le_bytes());
            let added = n.endpoint.add_peer(PeerAddr::direct(EntityId(id), addr(9)));
            assert_eq!(added.is_ok(), i < MAX_SESSIONS as u64);
        }
        assert_eq!(n.endpoint.population().peers, MAX_SESSIONS);
        // One that is forgotten makes space for another.
        n.endpoint.remove_peer(NodeId(5));
        assert_eq!(n.endpoint.population().peers, MAX_SESSIONS - 1);
        assert_eq!(n.endpoint.add_peer(peer(2)), Ok(()));
    });
    let mut net = connected(2, LinkConfig::default());
    act(&mut net, A, |n, now| {
        n.endpoint.add_peer(peer(2)).unwrap();
        let session = n.session_with(2).unwrap();
        n.endpoint.close_session(now, session, net_mesh_core::CloseReason::Disconnected);
    });
    net.run_for(secs(1)).unwrap();
    assert_eq!(node(&net, A).endpoint.peer_addr(node_id(2)), Some(&peer(2)));
    assert!(config(2).secrets.previous.is_none());
}

#[test]
fn an_identity_with_the_node_id_of_another_is_not_taken_for_it() {
    // A key whose first eight bytes are node 2's. No node here has its secret half.
    let genuine = peer(2).entity_id;
    let alias = (0..=u8::MAX)
        .map(|i| {
            let mut id = genuine.0;
            id[20] ^= i;
            EntityId(id)
        })
        .find(|id| *id != genuine && net_crypto::check_entity_id(id.as_bytes()).is_ok())
        .unwrap();
    assert_eq!(alias.node_id(), genuine.node_id());
    let alias = PeerAddr::direct(alias, addr(9));
    let collides = Err(DialError::NodeIdCollision);
    let mut net = connected(3, LinkConfig::default());
    act(&mut net, A, |n, now| {
        // With a session, with a dial under way, and with nothing but an address.
        assert_eq!(n.endpoint.add_peer(alias.clone()), collides);
        assert_eq!(n.endpoint.dial(now, &alias), collides);
    });
    let mut net = nodes(4, LinkConfig::default(), 1);
    act(&mut net, A, |n, now| {
        n.endpoint.dial(now, &peer(2)).unwrap();
        assert_eq!(n.endpoint.dial(now, &alias), collides);
        n.endpoint.add_peer(peer(3)).unwrap();
    });
    let mut net = nodes(5, LinkConfig::default(), 1);
    act(&mut net, A, |n, now| {
        n.endpoint.add_peer(peer(2)).unwrap();
        assert_eq!(n.endpoint.dial(now, &alias), collides);
        n.endpoint.remove_peer(genuine.node_id());
        assert_eq!(n.endpoint.dial(now, &alias), Ok(()));
    });
}

#[test]
fn a_packet_that_names_another_origin_is_dropped_before_the_cipher() {
    let mut net = connected(6, LinkConfig::default());
    let own = |id| net_crypto::origin_hash(&node(&net, id).endpoint.entity_id()).0 as u32;
    let origins = [A, B].map(own);
    for id in [A, B] {
        act(&mut net, id, |n, _| n.sent = Some(Vec::new()));
    }
    net.run_for(secs(2)).unwrap();
    for (id, origin) in [(A, origins[0]), (B, origins[1])] {
        let sent = node(&net, id).sent.as_ref().unwrap();
        assert!(!sent.is_empty());
        assert!(sent.iter().all(|d| d.bytes[40..44] == origin.to_le_bytes()));
    }
    let mut forged = node(&net, A).sent.as_ref().unwrap()[0].bytes.clone();
    forged[40] ^= 1;
    act(&mut net, B, |n, now| n.feed(now, addr(1), &forged));
    let n = node(&net, B);
    assert_eq!((n.drops(DropReason::Origin), n.drops(DropReason::Authentication)), (1, 0));
}
