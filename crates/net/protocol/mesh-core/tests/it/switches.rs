//! Paths that change while much is under way, and packets that thousands of others overtake.

use net_mesh_core::{DropReason, EndpointConfig};
use net_sim::LinkConfig;

use crate::node::{SimNode, addr, config};
use crate::world::{
    A, B, Net, act, add, assert_same_messages, connect, connected, empty, messages, millis, node,
    ordered, reliable, run_until_received, secs,
};

/// The slower of two paths, with small packets, of which many are under way.
fn slow() -> LinkConfig {
    LinkConfig { mtu_bytes: 1_232, ..LinkConfig::with_latency(millis(100)) }
}

/// Moves node 1 to its address on the slow path to node 2 or on one of 5 ms, both otherwise like `link`.
fn switch(net: &mut Net, is_fast: bool, link: LinkConfig) {
    let (new, latency) = if is_fast { (addr(101), millis(5)) } else { (addr(1), millis(100)) };
    let b = net.addr(B);
    net.network().set_link_both(new, b, LinkConfig { latency, ..link });
    net.rebind(A, new);
}

fn packets_in_flight(net: &Net) -> u32 {
    let a = node(net, A);
    a.endpoint.session_stats(a.session_with(2).unwrap()).unwrap().in_flight_packets
}

#[test]
fn thousands_of_packets_on_a_path_that_is_left_are_taken() {
    let mut net = connected(1, slow());
    let session = node(&net, A).session_with(2);
    let sent = messages(1, [1 << 20; 32]);
    act(&mut net, A, |n, now| n.send_all(now, 2, reliable(16 << 20), &sent));
    net.run_until(secs(10), |net| packets_in_flight(net) > 9_500).unwrap();
    switch(&mut net, true, slow());
    run_until_received(&mut net, B, sent.len(), secs(60));
    assert_same_messages(&sent, &node(&net, B).messages, false);
    assert_eq!(node(&net, B).drops(DropReason::Replay), 0);
    assert_eq!(node(&net, A).session_with(2), session);
}

#[test]
fn a_packet_that_thousands_overtake_is_taken() {
    net_sim::seeds!(2, |seed| {
        let mut net = connected(seed, LinkConfig { reorder_ppm: 100, ..slow() });
        let sent = messages(seed, [1 << 20; 32]);
        act(&mut net, A, |n, now| n.send_all(now, 2, reliable(16 << 20), &sent));
        run_until_received(&mut net, B, sent.len(), secs(60));
        assert_same_messages(&sent, &node(&net, B).messages, false);
        assert_eq!(node(&net, B).drops(DropReason::Replay), 0);
    });
}

#[test]
fn transfers_survive_loss_copies_and_a_path_that_switches_all_the_time() {
    net_sim::seeds!(10, |seed| {
        let loss_ppm = 50_000;
        let duplicate_ppm = 20_000;
        let reorder_ppm = 20_000;
        let link = LinkConfig { loss_ppm, duplicate_ppm, reorder_ppm, ..slow() };
        let mut net = connected(seed, link);
        let ahead = messages(seed, [30_000; 30]);
        let back = messages(seed + 1, [30_000; 30]);
        act(&mut net, A, |n, now| n.send_all(now, 2, ordered(1 << 20), &ahead));
        act(&mut net, B, |n, now| n.send_all(now, 1, reliable(1 << 20), &back));
        for round in 0..20 {
            let pause = 50 + net.rng().below(900);
            net.run_for(millis(pause)).unwrap();
            switch(&mut net, round % 2 == 0, link);
        }
        run_until_received(&mut net, B, ahead.len(), secs(120));
        run_until_received(&mut net, A, back.len(), secs(120));
        assert_same_messages(&ahead, &node(&net, B).messages, true);
        assert_same_messages(&back, &node(&net, A).messages, false);
        assert_eq!(node(&net, A).connections().len(), 1, "the session is the first one");
    });
}

#[test]
fn a_peer_that_moves_to_a_much_slower_path_is_followed() {
    let mut net = connected(1, LinkConfig::with_latency(millis(1)));
    let sent = messages(1, [10_000; 20]);
    act(&mut net, A, |n, now| n.send_all(now, 2, reliable(1 << 20), &sent[..10]));
    run_until_received(&mut net, B, 10, secs(1));
    let b = net.addr(B);
    net.network().set_link_both(addr(101), b, LinkConfig::with_latency(millis(600)));
    net.rebind(A, addr(101));
    act(&mut net, B, |n, now| n.send_all(now, 1, reliable(1 << 20), &sent[10..]));
    act(&mut net, A, |n, now| n.send_all(now, 2, reliable(1 << 20), &sent[10..]));
    for id in [A, B] {
        run_until_received(&mut net, id, 10, secs(15));
    }
    run_until_received(&mut net, B, 20, secs(15));
}

/// Two nodes whose session was not used for long.
fn at_rest() -> Net {
    let mut net = empty(1, LinkConfig::with_latency(millis(5)));
    for i in [1, 2] {
        let config = EndpointConfig { may_idle: true, ..config(i) };
        add(&mut net, i, |now| SimNode::with_config(now, u64::from(i), config));
    }
    connect(&mut net);
    net.run_for(secs(300)).unwrap();
    net
}

#[test]
fn peers_at_rest_follow_a_node_that_says_that_it_moved_and_miss_one_that_does_not_answer() {
    let mut net = at_rest();
    let session = node(&net, A).session_with(2).unwrap();
    net.rebind(A, addr(101));
    act(&mut net, A, |n, now| n.endpoint.ask_all(now));
    net.run_for(millis(100)).unwrap();
    assert_eq!(node(&net, B).endpoint.way(session).unwrap().addr, addr(101));
    let is_silent = |net: &Net| {
        let peer = node(net, A).endpoint.connected(net.local_now(A)).next();
        peer.unwrap().1.is_silent
    };
    assert!(!is_silent(&net));
    net.network().isolate(addr(2));
    act(&mut net, A, |n, now| n.endpoint.ask_all(now));
    net.run_for(secs(2)).unwrap();
    assert!(is_silent(&net), "its next heartbeat would be due much later");
}

#[test]
fn a_peer_at_rest_from_which_something_is_expected_is_missed_within_seconds() {
    let mut net = at_rest();
    let peer = node(&net, B).endpoint.node_id();
    net.network().isolate(addr(2));
    let begun = net.local_now(A);
    let mut next = Some(begun);
    while let Some(at) = next {
        assert!(at < begun + secs(4), "its next heartbeat would be due much later");
        net.run_for(at.since(net.local_now(A))).unwrap();
        act(&mut net, A, |n, now| next = n.endpoint.expect(now, peer));
    }
}

#[test]
fn a_question_that_is_lost_ends_no_session_at_rest() {
    let mut net = at_rest();
    // The side that was dialled knows no other way to the peer.
    let session = node(&net, B).session_with(1);
    for _ in 0..10 {
        net.network().isolate(addr(1));
        act(&mut net, B, |n, now| n.endpoint.ask_all(now));
        net.run_for(millis(10)).unwrap();
        net.network().rejoin(addr(1));
        net.run_for(secs(21)).unwrap();
        assert_eq!(
            (node(&net, A).session_with(2), node(&net, B).session_with(1)),
            (session, session)
        );
    }
}
