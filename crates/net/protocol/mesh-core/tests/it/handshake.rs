//! Handshakes: who gets a session, what is remembered, and what replays and forgeries do.

use std::collections::BTreeSet;

use net_crypto::{MeshSecret, MeshSecrets};
use net_mesh_core::{DialError, DropReason, Endpoint, EndpointConfig, Event, PeerPolicy};
use net_sim::{Host, LinkConfig};
use net_types::{EntityId, Instant, PeerAddr};
use net_wire::Kind;

use crate::node::{SentDatagram, SimNode, addr, config, keys, node_id, peer};
use crate::world::{
    A, B, Net, act, add, agree, assert_quiet, connected, dial, empty, message, millis, node, nodes,
    reliable, run_until_received, secs,
};

fn dial_failures(net: &Net) -> Vec<DialError> {
    let error = |e: &Event| match e {
        Event::DialFailed { error, .. } => Some(*error),
        _ => None,
    };
    node(net, A).events.iter().filter_map(error).collect()
}

/// An Init of node `i` to node 2, made by an endpoint of its own.
fn init(i: u8, seed: u64) -> Vec<u8> {
    init_with(config(i), seed)
}

fn init_with(config: EndpointConfig, seed: u64) -> Vec<u8> {
    let now = Instant::ZERO + secs(1_000);
    let mut node = SimNode::with_config(now, seed, config);
    node.endpoint.dial(now, &peer(2)).unwrap();
    node.take_datagrams(now).remove(0).bytes
}

fn kinds_sent(net: &Net, kind: Kind) -> usize {
    node(net, B).sent.as_ref().unwrap().iter().filter(|d| d.kind() == kind).count()
}

#[test]
fn a_handshake_gives_both_sides_one_session() {
    net_sim::seeds!(3, |seed| {
        let mut net = connected(seed, LinkConfig::with_latency(millis(10)));
        assert_eq!(net.now(), Instant::ZERO + millis(30), "one round trip and the proof");
        net.run_for(secs(20)).unwrap();
        assert!(agree(&net));
        assert_quiet(&net);
        let session = node(&net, A).session_with(2).unwrap();
        for (id, other, is_initiator) in [(A, 2, true), (B, 1, false)] {
            let n = node(&net, id);
            let peer = node_id(other);
            let entity = keys(other).entity_id();
            let connected = Event::Connected { peer, entity, session, is_initiator };
            let events = [Event::Dialling { peer }, connected];
            assert_eq!(n.events, events[usize::from(!is_initiator)..]);
            assert_eq!(n.counters().handshakes_ok, 1);
            let now = net.local_now(id);
            let (_, status) = n.endpoint.connected(now).next().unwrap();
            assert!(status.rtt.abs_diff(millis(20)) < millis(2), "{:?}", status.rtt);
            assert!(status.silence <= millis(520), "{:?}", status.silence);
        }
    });
}

#[test]
fn handshakes_get_through_loss_copies_reordering_and_damage() {
    net_sim::seeds!(40, |seed| {
        let link = LinkConfig {
            loss_ppm: 200_000,
            duplicate_ppm: 200_000,
            reorder_ppm: 200_000,
            corrupt_ppm: 50_000,
            jitter: millis(30),
            ..LinkConfig::with_latency(millis(20))
        };
        let mut net = nodes(seed, link, 2);
        dial(&mut net, A, 2);
        net.run_until(secs(5), |net| agree(net)).unwrap();
        let m = message(seed, 100);
        act(&mut net, A, |n, now| n.send_all(now, 2, reliable(1 << 16), &[m]));
        run_until_received(&mut net, B, 1, secs(10));
        net.run_for(secs(6)).unwrap();
        assert!(agree(&net));
        assert_eq!(node(&net, A).connections().len(), 1);
        assert_eq!(node(&net, B).connections().len(), 1);
    });
}

#[test]
fn replayed_handshakes_change_nothing_on_a_live_session() {
    net_sim::seeds!(5, |seed| {
        let mut net = nodes(seed, LinkConfig::default(), 2);
        for id in [A, B] {
            act(&mut net, id, |n, _| n.sent = Some(Vec::new()));
        }
        dial(&mut net, A, 2);
        net.run_until(secs(5), |net| agree(net)).unwrap();
        net.run_for(secs(2)).unwrap();
        let first = |id, kind| {
            let sent = node(&net, id).sent.as_ref().unwrap();
            sent.iter().find(|d| d.kind() == kind).unwrap().bytes.clone()
        };
        let init = first(A, Kind::HandshakeInit);
        let response = first(B, Kind::HandshakeResponse);
        let before = node(&net, A).session_with(2);
        for from in [addr(1), addr(9)] {
            for round in 0..20 {
                act(&mut net, B, |n, now| n.feed(now, from, &init));
                act(&mut net, A, |n, now| n.feed(now, from, &response));
                // Not even while the other end is silent.
                if round == 10 {
                    let a = net.addr(A);
                    let b = net.addr(B);
                    net.network().partition(&[a], &[b]);
                    net.run_for(secs(3)).unwrap();
                    net.network().heal_all();
                }
            }
        }
        net.run_for(secs(10)).unwrap();
        assert!(agree(&net));
        assert_eq!(node(&net, A).session_with(2), before);
        assert_eq!(kinds_sent(&net, Kind::HandshakeResponse), 1);
        assert_eq!(node(&net, B).drops(DropReason::HandshakeReplay), 40);
        assert_eq!(node(&net, A).drops(DropReason::HandshakeReplay), 40);
        assert_quiet(&net);
    });
}

#[test]
fn an_init_is_answered_again_where_it_comes_from_and_only_while_unproved() {
    net_sim::seeds!(3, |seed| {
        let mut net = nodes(seed, LinkConfig::default(), 2);
        act(&mut net, B, |n, _| n.sent = Some(Vec::new()));
        let init = init(1, seed);
        for i in 0..3 {
            act(&mut net, B, |n, now| n.feed(now, addr(1), &init));
            act(&mut net, B, |n, now| n.feed(now, addr(9), &init));
            net.run_for(millis(100)).unwrap();
            assert_eq!(kinds_sent(&net, Kind::HandshakeResponse), 2 * (i + 1));
        }
        let n = node(&net, B);
        let responses = n.sent.as_ref().unwrap();
        let is_same = |(i, d): (usize, &SentDatagram)| {
            d.to == addr([1, 9][i % 2]) && d.bytes == responses[0].bytes
        };
        assert!(responses.iter().enumerate().all(is_same));
        assert_eq!(n.endpoint.population().provisional, 1);
        // The proof never comes: nothing else is ever sent, and nothing stays.
        net.run_for(secs(6)).unwrap();
        assert_eq!(node(&net, B).sent.as_ref().unwrap().len(), 6);
        let population = node(&net, B).endpoint.population();
        assert_eq!((population.sessions, population.peers, population.timers), (0, 0, 0));
        assert_eq!(node(&net, B).counters().handshakes_failed, 1);
        act(&mut net, B, |n, now| n.feed(now, addr(1), &init));
        net.run_for(secs(1)).unwrap();
        assert_eq!(kinds_sent(&net, Kind::HandshakeResponse), 6);
    });
}

#[test]
fn an_identity_has_two_unproved_sessions_at_most_and_the_newest_ones() {
    net_sim::seeds!(3, |seed| {
        let mut net = nodes(seed, LinkConfig::default(), 2);
        for i in 0..6 {
            act(&mut net, B, |n, now| n.feed(now, addr(1), &init(1, seed + i)));
            let population = node(&net, B).endpoint.population();
            assert_eq!(population.provisional, (i as usize + 1).min(2));
            assert_eq!(population.sessions, population.provisional);
        }
        assert_eq!(node(&net, B).counters().handshakes_failed, 4);
        // A genuine handshake still gets through and the rest goes away.
        dial(&mut net, A, 2);
        net.run_until(secs(5), |net| agree(net)).unwrap();
        net.run_for(secs(6)).unwrap();
        assert_quiet(&net);
    });
}

#[test]
fn outsiders_and_wrong_addresses_get_no_answer_at_all() {
    net_sim::seeds!(3, |seed| {
        let other_secret = || EndpointConfig::new(keys(1), MeshSecret::from_cookie("other"));
        for (config, target) in [
            (other_secret(), peer(2)),
            // Node 2's address under node 3's identity.
            (config(1), PeerAddr::direct(keys(3).entity_id(), addr(2))),
        ] {
            let mut net = empty(seed, LinkConfig::default());
            add(&mut net, 1, |now| SimNode::with_config(now, seed, config));
            add(&mut net, 2, |now| SimNode::new(now, seed, 2));
            act(&mut net, B, |n, _| n.sent = Some(Vec::new()));
            act(&mut net, A, |n, now| n.endpoint.dial(now, &target).unwrap());
            net.run_for(secs(6)).unwrap();
            assert_eq!(dial_failures(&net), [DialError::Timeout]);
            assert!(node(&net, B).drops(DropReason::HandshakeMac) >= 5);
            assert!(node(&net, B).sent.as_ref().unwrap().is_empty());
            for id in [A, B] {
                let population = node(&net, id).endpoint.population();
                assert_eq!((population.sessions, population.dials, population.peers), (0, 0, 0));
                assert_eq!(population.timers, 0);
            }
        }
    });
}

#[test]
fn a_policy_refuses_members_on_both_sides() {
    net_sim::seeds!(3, |seed| {
        let only = |i: u8| {
            let allowed: BTreeSet<EntityId> = [keys(i).entity_id()].into();
            EndpointConfig { policy: PeerPolicy::Only(allowed), ..config(2) }
        };
        let mut net = empty(seed, LinkConfig::default());
        add(&mut net, 1, |now| SimNode::new(now, seed, 1));
        add(&mut net, 2, |now| SimNode::with_config(now, seed, only(3)));
        let third = add(&mut net, 3, |now| SimNode::new(now, seed, 3));
        dial(&mut net, A, 2);
        dial(&mut net, third, 2);
        net.run_for(secs(6)).unwrap();
        assert_eq!(dial_failures(&net), [DialError::Timeout]);
        assert!(node(&net, B).drops(DropReason::HandshakeRefused) >= 5);
        assert!(node(&net, B).session_with(1).is_none());
        assert!(node(&net, B).session_with(3).is_some());
        let refused = act(&mut net, B, |n, now| n.endpoint.dial(now, &peer(1)));
        assert_eq!(refused, Err(DialError::Refused));
    });
}

#[test]
fn dials_that_cannot_succeed_are_refused_at_once() {
    let mut net = nodes(1, LinkConfig::default(), 1);
    let nowhere = PeerAddr { addrs: Vec::new(), ..peer(2) };
    let mut weak = [0; 32];
    weak[0] = 1;
    let weak = PeerAddr::direct(EntityId(weak), addr(2));
    act(&mut net, A, |n, now| {
        assert_eq!(n.endpoint.dial(now, &peer(1)), Err(DialError::Own));
        assert_eq!(n.endpoint.dial(now, &nowhere), Err(DialError::NoAddress));
        assert!(matches!(n.endpoint.dial(now, &weak), Err(DialError::Identity(_))));
        assert!(n.take_datagrams(now).is_empty());
        assert_eq!(n.endpoint.population().dials, 0);
    });
}

#[test]
fn two_secrets_at_once_let_a_mesh_change_its_secret() {
    net_sim::seeds!(3, |seed| {
        let old = MeshSecret::from_cookie("old");
        let new = MeshSecret::from_cookie("new");
        let with = |i: u8, secrets: &[&MeshSecret]| EndpointConfig {
            secrets: MeshSecrets {
                previous: secrets.get(1).copied().cloned(),
                ..secrets[0].clone().into()
            },
            ..config(i)
        };
        let mut net = empty(seed, LinkConfig::default());
        add(&mut net, 1, |now| SimNode::with_config(now, 1, with(1, &[&old])));
        add(&mut net, 2, |now| SimNode::with_config(now, 2, with(2, &[&new, &old])));
        let third = add(&mut net, 3, |now| SimNode::with_config(now, 3, with(3, &[&new])));
        dial(&mut net, A, 2);
        dial(&mut net, third, 2);
        net.run_for(secs(1)).unwrap();
        assert!(node(&net, B).session_with(1).is_some() && node(&net, B).session_with(3).is_some());
        dial(&mut net, A, 3);
        net.run_for(secs(6)).unwrap();
        assert_eq!(dial_failures(&net), [DialError::Timeout]);
        // A node that shows the new secret first tries the old one too.
        act(&mut net, B, |n, now| n.endpoint.disconnect(now, node_id(1)));
        net.run_for(secs(1)).unwrap();
        dial(&mut net, B, 1);
        net.run_for(secs(1)).unwrap();
        assert!(node(&net, B).session_with(1).is_some());
    });
}

#[test]
fn running_nodes_change_their_secret_without_a_gap() {
    net_sim::seeds!(3, |seed| {
        let mut net = nodes(seed, LinkConfig::default(), 3);
        for (host, peer) in [(A, 2), (A, 3), (B, 3)] {
            dial(&mut net, host, peer);
        }
        net.run_for(secs(1)).unwrap();
        let old = node(&net, A).endpoint.secrets().current.clone();
        let new = MeshSecrets {
            current: MeshSecret::from_cookie("new"),
            previous: Some(old.clone()),
            first: old,
        };
        let settled = MeshSecrets { previous: None, ..new.clone() };
        let set = |net: &mut _, host, secrets: &MeshSecrets| {
            act(net, host, |n, now| n.endpoint.set_secrets(now, secrets.clone()).unwrap());
        };
        // Node 3 was stolen, and gets no new secret.
        for host in [A, B] {
            set(&mut net, host, &new);
            for _ in 0..20 {
                net.run_for(millis(100)).unwrap();
                let are_connected = [(A, 2), (A, 3), (B, 1), (B, 3)];
                assert!(
                    are_connected
                        .iter()
                        .all(|(host, peer)| { node(&net, *host).session_with(*peer).is_some() })
                );
            }
        }
        for host in [A, B] {
            set(&mut net, host, &settled);
            net.run_for(secs(1)).unwrap();
            assert!(node(&net, A).session_with(2).is_some());
        }
        assert!(node(&net, A).session_with(3).is_none() && node(&net, B).session_with(3).is_none());
    });
}

#[test]
fn nodes_that_get_a_new_secret_at_nearly_the_same_time_end_with_it() {
    for (first, second) in [(A, B), (B, A)] {
        for gap_ms in (0..500).step_by(4) {
            let mut net = nodes(gap_ms, LinkConfig::with_latency(millis(5)), 2);
            dial(&mut net, A, 2);
            net.run_for(secs(1)).unwrap();
            let old = node(&net, A).endpoint.secrets().current.clone();
            let current = MeshSecret::from_cookie("new");
            let new = MeshSecrets { current, previous: Some(old.clone()), first: old };
            for (host, wait) in [(first, millis(gap_ms)), (second, secs(7))] {
                act(&mut net, host, |n, now| n.endpoint.set_secrets(now, new.clone()).unwrap());
                net.run_for(wait).unwrap();
            }
            for (host, peer) in [(A, 2), (B, 1)] {
                assert!(node(&net, host).endpoint.has_current_secret(node_id(peer)), "{gap_ms} ms");
            }
        }
    }
}

#[test]
fn a_mesh_without_a_secret_must_be_meant() {
    let open = || EndpointConfig::new(keys(1), MeshSecret::new([0; 32]));
    let error = Endpoint::new(Instant::ZERO, open(), [1; 32]).err().unwrap();
    assert_eq!(error.field, "secrets");
    let meant = EndpointConfig { allow_open_mesh: true, ..open() };
    assert!(Endpoint::new(Instant::ZERO, meant, [1; 32]).is_ok());
    let mixed = EndpointConfig {
        secrets: MeshSecrets {
            previous: Some(MeshSecret::new([0; 32])),
            ..MeshSecret::from_cookie("x").into()
        },
        ..config(1)
    };
    assert!(Endpoint::new(Instant::ZERO, mixed, [1; 32]).is_err());
}

#[test]
fn a_response_from_elsewhere_does_not_steer_the_session() {
    net_sim::seeds!(3, |seed| {
        let mut net = nodes(seed, LinkConfig::default(), 2);
        act(&mut net, B, |n, _| n.sent = Some(Vec::new()));
        dial(&mut net, A, 2);
        // The genuine Response is held up; a copy from the attacker's address comes first.
        let a = net.addr(A);
        let b = net.addr(B);
        net.network().cut_one_way(b, a);
        net.run_for(millis(50)).unwrap();
        let response = node(&net, B).sent.as_ref().unwrap()[0].bytes.clone();
        act(&mut net, A, |n, _| n.sent = Some(Vec::new()));
        act(&mut net, A, |n, now| n.feed(now, addr(66), &response));
        net.network().heal_all();
        net.run_until(secs(5), |net| agree(net)).unwrap();
        net.run_for(secs(5)).unwrap();
        let sent = node(&net, A).sent.as_ref().unwrap();
        let astray: Vec<_> = sent.iter().filter(|d| d.to == addr(66)).collect();
        assert!(astray.iter().all(|d| d.kind() == Kind::PathChallenge), "{astray:?}");
        assert!(astray.iter().map(|d| d.bytes.len()).sum::<usize>() < 3 * response.len());
        assert_eq!(node(&net, A).counters().path_changes, 0);
    });
}

#[test]
fn recorded_inits_that_are_sent_again_keep_nobody_out() {
    let mut net = nodes(3, LinkConfig::with_latency(millis(5)), 2);
    let record = |seed| {
        let mut past = SimNode::new(Instant::ZERO, seed, 1);
        past.endpoint.dial(Instant::ZERO, &peer(2)).unwrap();
        past.take_datagrams(Instant::ZERO).remove(0).bytes
    };
    let recorded: Vec<Vec<u8>> = (0..4).map(record).collect();
    net.run_for(millis(10)).unwrap();
    dial(&mut net, A, 2);
    // Its Init is there, and the proof of its keys is on the way.
    net.run_for(millis(6)).unwrap();
    let now = net.local_now(B);
    for (source, init) in (60..).zip(&recorded) {
        act(&mut net, B, |n, _| n.feed(now, addr(source), init));
    }
    net.run_for(millis(20)).unwrap();
    assert!(node(&net, B).session_with(1).is_some());
}

#[test]
fn a_peer_is_reached_although_the_way_back_from_its_first_address_is_dead() {
    let at = |ms| Instant::ZERO + millis(ms);
    let mut a = SimNode::new(at(0), 7, 1);
    let mut b = SimNode::new(at(0), 7, 2);
    let both = PeerAddr { addrs: vec![addr(20), addr(21)], ..peer(2) };
    a.endpoint.dial(at(0), &both).unwrap();
    for init in a.take_datagrams(at(0)) {
        let from = if init.to == addr(20) { addr(101) } else { addr(102) };
        b.feed(at(5), from, &init.bytes);
    }
    let responses = b.take_datagrams(at(5));
    assert_eq!(responses.iter().map(|d| d.to).collect::<Vec<_>>(), [addr(101), addr(102)]);
    a.feed(at(10), addr(21), &responses[1].bytes);
    assert!(a.session_with(2).is_some());
    for datagram in a.take_datagrams(at(10)) {
        assert_eq!(datagram.to, addr(21));
        b.feed(at(15), addr(102), &datagram.bytes);
    }
    assert!(b.session_with(1).is_some());
    let sent = [message(1, 100)];
    b.send_all(at(15), 1, reliable(1 << 16), &sent);
    for ms in [15, 25] {
        for datagram in b.take_datagrams(at(ms)) {
            assert_eq!(datagram.to, addr(102));
            a.feed(at(ms + 5), addr(21), &datagram.bytes);
        }
        for datagram in a.take_datagrams(at(ms + 5)) {
            b.feed(at(ms + 10), addr(102), &datagram.bytes);
        }
    }
    assert_eq!(a.messages, sent);
}

#[test]
fn a_peer_that_names_a_foreign_address_first_floods_it_with_nothing() {
    let victim = addr(66);
    let own = addr(1);
    let mut a = SimNode::new(Instant::ZERO, 7, 1);
    let mut b = SimNode::new(Instant::ZERO, 7, 2);
    let mut now = Instant::ZERO + secs(1);
    a.endpoint.dial(now, &peer(2)).unwrap();
    let init = a.take_datagrams(now).remove(0).bytes;
    b.feed(now, victim, &init);
    b.feed(now, own, &init);
    let mut to_victim = 0;
    let mut from_victim = init.len();
    let mut is_sent = false;
    for _ in 0..1_000 {
        now += millis(10);
        for datagram in b.take_datagrams(now) {
            if datagram.to == victim {
                to_victim += datagram.bytes.len();
            } else if datagram.kind() == Kind::PathChallenge {
                // The attacker has the keys, and leaves every question open.
            } else {
                a.feed(now, addr(2), &datagram.bytes);
            }
        }
        for datagram in a.take_datagrams(now) {
            from_victim += datagram.bytes.len();
            b.feed(now, victim, &datagram.bytes);
        }
        if !is_sent && b.session_with(1).is_some() {
            b.send_all(now, 1, reliable(1 << 20), &[message(1, 1 << 20)]);
            is_sent = true;
        }
        a.handle_timeout(now);
        b.handle_timeout(now);
    }
    assert!(is_sent && to_victim < 3 * from_victim, "{to_victim} bytes for {from_victim}");
}

#[test]
fn a_peer_that_was_dialled_at_two_addresses_gets_data_where_it_answers_a_challenge() {
    let mut a = SimNode::new(Instant::ZERO, 7, 1);
    let mut b = SimNode::new(Instant::ZERO, 7, 2);
    let victim = addr(66);
    let now = Instant::ZERO + secs(1);
    a.endpoint.dial(now, &PeerAddr { addrs: vec![victim, addr(2)], ..peer(2) }).unwrap();
    b.feed(now, addr(1), &a.take_datagrams(now)[1].bytes);
    a.feed(now, victim, &b.take_datagrams(now)[0].bytes);
    let sent = [message(1, 100_000)];
    a.send_all(now, 2, reliable(1 << 20), &sent);
    let to_victim = a.take_datagrams(now);
    let kinds: Vec<_> = to_victim.iter().map(|d| (d.to, d.kind())).collect();
    assert_eq!(kinds, [(victim, Kind::PathChallenge), (victim, Kind::Heartbeat)]);
    // The peer is heard from its own address, by packets that a foreigner's loss does not hold up.
    b.feed(now, addr(1), &to_victim[1].bytes);
    let give = |now, from: &mut SimNode, to: &mut SimNode, address| {
        from.handle_timeout(now);
        for datagram in from.take_datagrams(now) {
            assert_ne!(datagram.to, victim);
            to.feed(now, address, &datagram.bytes);
        }
    };
    for ms in 0..500 {
        give(now + millis(ms), &mut b, &mut a, addr(2));
        give(now + millis(ms), &mut a, &mut b, addr(1));
    }
    assert_eq!(b.messages, sent);
}

#[test]
fn a_peer_is_offline_from_a_failed_dial_until_its_next_session() {
    let mut net = empty(1, LinkConfig::default());
    let is_offline = |net: &Net| node(net, A).endpoint.is_offline(node_id(2));
    add(&mut net, 1, |now| SimNode::new(now, 1, 1));
    act(&mut net, A, |n, _| n.endpoint.add_peer(peer(2)).unwrap());
    dial(&mut net, A, 2);
    assert!(!is_offline(&net));
    net.run_for(secs(6)).unwrap();
    assert!(is_offline(&net));
    add(&mut net, 2, |now| SimNode::new(now, 1, 2));
    dial(&mut net, B, 1);
    net.run_until(secs(5), |net| agree(net)).unwrap();
    assert!(!is_offline(&net));
}
