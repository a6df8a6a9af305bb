//! Sessions through relays and the quicker ones beside them.

use net_sim::LinkConfig;
use net_types::PeerAddr;

use crate::node::{addr, keys, node_id, peer};
use crate::relay::relayed;
use crate::world::{
    A, B, Net, act, assert_same_messages, connect, dial, messages, millis, node, nodes, ordered,
    run_until_received, secs,
};

/// The relays, nodes 3 and 4, that the session of nodes 1 and 2 uses at both ends.
fn used(net: &Net) -> [u8; 2] {
    [(A, 2), (B, 1)].map(|(id, other)| {
        let endpoint = &node(net, id).endpoint;
        let way = endpoint.way(endpoint.live_session(node_id(other)).unwrap()).unwrap();
        if way.addr == addr(3) { 3 } else { 4 }
    })
}

/// A session through a relay, and the relay that it does not use.
fn with_another(seed: u64) -> (Net, u8) {
    let mut net = relayed(seed, LinkConfig::with_latency(millis(10)), &[3, 4]);
    [3, 4].iter().for_each(|relay| dial(&mut net, A, *relay));
    net.run_for(secs(2)).unwrap();
    let other = 7 - used(&net)[0];
    (net, other)
}

fn race(net: &mut Net) {
    act(net, A, |n, now| n.endpoint.race(now, n.session_with(2).unwrap()));
    net.run_for(secs(2)).unwrap();
}

#[test]
fn streams_continue_through_the_relay_that_answers_first() {
    net_sim::seeds!(4, |seed| {
        let (mut net, quick) = with_another(seed);
        let slow = LinkConfig::with_latency(millis(60));
        [1, 2].iter().for_each(|i| net.network().set_link_both(addr(*i), addr(7 - quick), slow));
        let sent = messages(seed, [300_000, 200_000, 10, 700_000]);
        for (id, i) in [(A, 2), (B, 1)] {
            act(&mut net, id, |n, now| n.send_all(now, i, ordered(256 << 10), &sent));
        }
        net.run_for(millis(300)).unwrap();
        assert_eq!(used(&net), [7 - quick; 2]);
        race(&mut net);
        assert_eq!(used(&net), [quick; 2]);
        for id in [A, B] {
            run_until_received(&mut net, id, sent.len(), secs(20));
            assert_same_messages(&sent, &node(&net, id).messages, true);
        }
    });
}

#[test]
fn asking_by_a_relay_that_is_no_quicker_moves_neither_end() {
    net_sim::seeds!(4, |seed| {
        let (mut net, other) = with_another(seed);
        for latency in [9, 11, 60] {
            let link = LinkConfig::with_latency(millis(latency));
            [1, 2].iter().for_each(|i| net.network().set_link_both(addr(*i), addr(other), link));
            race(&mut net);
            assert_eq!(used(&net), [7 - other; 2], "{latency} ms");
        }
    });
}

#[test]
fn a_transfer_leaves_a_dead_path_within_two_seconds_and_returns_after_a_proof() {
    net_sim::seeds!(2, |seed| {
        let link =
            LinkConfig { rate_bytes_per_s: Some(8 << 20), ..LinkConfig::with_latency(millis(10)) };
        let mut net = nodes(seed, link, 3);
        for (from, to, at) in [(A, 2, B), (B, 1, A)] {
            let relays = vec![keys(3).entity_id()];
            act(&mut net, from, |n, _| {
                n.endpoint.add_peer(PeerAddr { relays, ..peer(to) }).unwrap();
            });
            dial(&mut net, at, 3);
        }
        net.run_for(secs(1)).unwrap();
        connect(&mut net);
        let session = node(&net, A).session_with(2);
        let sent = messages(seed, [16 << 10; 640]);
        act(&mut net, A, |n, now| n.send_all(now, 2, ordered(4 << 20), &sent));
        let mut longest = millis(0);
        let mut last = net.now();
        let mut count = 0;
        while count < sent.len() {
            net.run_for(millis(10)).unwrap();
            let came = node(&net, B).messages.len();
            if count < 100 && came >= 100 {
                net.network().partition(&[addr(1)], &[addr(2)]);
            }
            if came > count {
                longest = longest.max(net.now().since(last));
                (last, count) = (net.now(), came);
            }
            assert!(net.now().since(last) < secs(5), "{count} came");
        }
        assert!(longest <= secs(2), "{longest:?}");
        assert_same_messages(&sent, &node(&net, B).messages, true);
        let is_routed = |net: &Net| {
            let endpoint = &node(net, A).endpoint;
            endpoint.way(session.unwrap()).unwrap().is_routed
        };
        let ask = |net: &mut Net| {
            act(net, A, |n, now| n.endpoint.challenge(now, session.unwrap(), addr(2)));
            net.run_for(secs(4)).unwrap();
        };
        ask(&mut net);
        assert!(is_routed(&net));
        net.network().heal_all();
        net.run_for(secs(10)).unwrap();
        assert!(is_routed(&net), "without a proof");
        ask(&mut net);
        assert!(!is_routed(&net));
        assert_eq!(node(&net, A).session_with(2), session);
    });
}

#[test]
fn dead_addresses_delay_no_dial_and_peers_no_other() {
    let mut net = nodes(1, LinkConfig::with_latency(millis(25)), 51);
    let dead = (0..7).map(|i| ([10, 9, 9, i], 1).into());
    let behind_dead = PeerAddr { addrs: dead.chain([addr(2)]).collect(), ..peer(2) };
    act(&mut net, A, |n, now| n.endpoint.dial(now, &behind_dead).unwrap());
    net.run_until(millis(500), |net| node(net, A).session_with(2).is_some()).unwrap();
    (3..52).for_each(|i| dial(&mut net, A, i));
    let are_up = |net: &mut Net| (3..52).all(|i| node(net, A).session_with(i).is_some());
    net.run_until(secs(2), are_up).unwrap();
}
