//! Sessions through nodes that pass packets on and cannot read them.

use std::time::Duration;

use net_mesh_core::limits::RELAYED_PACKETS_PER_SEC;
use net_mesh_core::{DropReason, EndpointConfig, RelayPolicy, Relayed, Route};
use net_sim::{HostId, LinkConfig};
use net_types::{Instant, NodeId, PeerAddr, SessionId};
use net_wire::{Header, Kind, ROUTING_TAG, RoutingHeader};

use crate::node::{SentDatagram, SimNode, addr, config, keys, node_id, peer};
use crate::world::{
    A, B, Net, act, add, agree, assert_same_messages, bad_link, dial, empty, messages, millis,
    node, nodes, ordered, run_until_received, secs,
};

/// Nodes 3 and 4.
pub(crate) const RELAYS: [HostId; 2] = [HostId(2), HostId(3)];

/// Node 2 as one that only relays reach.
fn behind(relays: &[u8]) -> PeerAddr {
    let relays = relays.iter().map(|i| keys(*i).entity_id()).collect();
    PeerAddr { entity_id: keys(2).entity_id(), addrs: Vec::new(), relays }
}

/// Nodes 1 and 2 that do not reach each other. Both have addresses of the relays, node 2 sessions too.
fn apart(seed: u64, link: LinkConfig, relays: &[u8]) -> Net {
    let mut net = nodes(seed, link, 4);
    net.network().partition(&[addr(1)], &[addr(2)]);
    act(&mut net, A, |n, _| n.endpoint.add_peer(behind(relays)).unwrap());
    for relay in relays {
        act(&mut net, A, |n, _| n.endpoint.add_peer(peer(*relay)).unwrap());
        dial(&mut net, B, *relay);
    }
    let is_ready = |net: &mut Net| relays.iter().all(|r| node(net, B).session_with(*r).is_some());
    net.run_until(secs(5), is_ready).unwrap();
    net
}

/// The same once node 1 has dialled node 2.
pub(crate) fn relayed(seed: u64, link: LinkConfig, relays: &[u8]) -> Net {
    let mut net = apart(seed, link, relays);
    act(&mut net, A, |n, now| n.endpoint.dial(now, &behind(relays)).unwrap());
    net.run_until(secs(5), |net| agree(net)).unwrap();
    net
}

/// One more node dials node 2 through a relay.
pub(crate) fn join(net: &mut Net, from: HostId, relay: u8) {
    act(net, from, |n, now| {
        n.endpoint.add_peer(peer(relay)).unwrap();
        n.endpoint.dial(now, &behind(&[relay])).unwrap();
    });
    net.run_until(secs(5), |net| node(net, from).session_with(2).is_some()).unwrap();
}

fn passed_on(net: &Net, relay: HostId) -> u64 {
    node(net, relay).counters().relayed_packets
}

fn is_routed(datagram: &&SentDatagram) -> bool {
    datagram.bytes[0] == ROUTING_TAG
}

#[test]
fn handshake_and_data_pass_a_relay_both_ways() {
    net_sim::seeds!(6, |seed| {
        let mut net = relayed(seed, bad_link(), &[3]);
        let sent = messages(seed, [10, 2_000, 100_000, 300, 500_000]);
        for (id, i) in [(A, 2), (B, 1)] {
            act(&mut net, id, |n, now| n.send_all(now, i, ordered(256 << 10), &sent));
        }
        for id in [A, B] {
            run_until_received(&mut net, id, sent.len(), secs(200));
            assert_same_messages(&sent, &node(&net, id).messages, true);
            assert_eq!(node(&net, id).drops(DropReason::NotForUs), 0);
        }
        assert!(passed_on(&net, RELAYS[0]) > 500);
    });
}

#[test]
fn a_dial_waits_for_its_relay_and_continues_at_once() {
    let mut net = apart(1, LinkConfig::with_latency(millis(10)), &[3]);
    let begun = net.local_now(A);
    assert_eq!(node(&net, A).session_with(3), None);
    act(&mut net, A, |n, now| n.endpoint.dial(now, &behind(&[3])).unwrap());
    net.run_until(secs(5), |net| agree(net)).unwrap();
    // Two round trips, one to the relay and one through it, and the proof of the keys.
    assert_eq!(net.local_now(A).since(begun), millis(20 + 1 + 40 + 20));
}

#[test]
fn relayed_packets_carry_the_routing_header_and_the_largest_size() {
    net_sim::seeds!(2, |seed| {
        let mut net = apart(seed, LinkConfig::default(), &[3]);
        act(&mut net, A, |n, _| n.sent = Some(Vec::new()));
        act(&mut net, A, |n, now| n.endpoint.dial(now, &behind(&[3])).unwrap());
        net.run_until(secs(5), |net| agree(net)).unwrap();
        net.run_for(secs(1)).unwrap();
        let sent = messages(seed, [100_000]);
        act(&mut net, A, |n, now| n.send_all(now, 2, ordered(256 << 10), &sent));
        run_until_received(&mut net, B, 1, secs(5));
        let datagrams = node(&net, A).sent.as_ref().unwrap();
        let routed: Vec<_> = datagrams.iter().filter(is_routed).collect();
        assert!(routed.iter().any(|d| d.kind() == Kind::HandshakeInit));
        assert_eq!(routed.iter().map(|d| d.bytes.len()).max(), Some(8_210));
        for d in routed {
            assert_eq!(d.to, addr(3));
            let header = RoutingHeader::decode(&d.bytes).unwrap();
            let destination = node_id(2);
            let source = node_id(1);
            assert_eq!(header, RoutingHeader { ttl: 16, destination, source });
        }
    });
}

#[test]
fn when_a_relay_dies_another_takes_over_under_the_same_streams() {
    net_sim::seeds!(6, |seed| {
        let mut net = relayed(seed, LinkConfig::with_latency(millis(5)), &[3, 4]);
        net.run_for(secs(1)).unwrap();
        let session = node(&net, A).session_with(2).unwrap();
        let before = RELAYS.map(|relay| passed_on(&net, relay));
        let sent = messages(seed, [20_000; 8]);
        let stream = act(&mut net, A, |n, now| n.send_all(now, 2, ordered(1 << 20), &sent[..4]));
        run_until_received(&mut net, B, 4, secs(5));
        let used = (0..2).max_by_key(|i| passed_on(&net, RELAYS[*i]) - before[*i]).unwrap();
        net.network().partition(&[addr(3 + used as u8)], &[addr(1), addr(2)]);
        act(&mut net, A, |n, now| {
            for message in &sent[4..] {
                n.endpoint.send(now, session, stream, message.clone()).unwrap();
            }
        });
        run_until_received(&mut net, B, 8, secs(4));
        assert_same_messages(&sent, &node(&net, B).messages, true);
        assert_eq!(node(&net, A).session_with(2), Some(session));
    });
}

#[test]
fn a_direct_dial_takes_over_from_a_relayed_session() {
    net_sim::seeds!(3, |seed| {
        let mut net = relayed(seed, LinkConfig::default(), &[3]);
        let first = node(&net, A).session_with(2);
        net.network().heal_all();
        dial(&mut net, A, 2);
        net.run_until(secs(5), |net| agree(net) && node(net, A).session_with(2) != first).unwrap();
        net.run_for(secs(2)).unwrap();
        let before = passed_on(&net, RELAYS[0]);
        let sent = messages(seed, [10, 30_000]);
        act(&mut net, A, |n, now| n.send_all(now, 2, ordered(1 << 16), &sent));
        run_until_received(&mut net, B, 2, secs(5));
        net.run_for(millis(100)).unwrap();
        assert_eq!(passed_on(&net, RELAYS[0]), before);
    });
}

/// What node 3, a neighbour of nodes 1 and 2, makes of a packet from an address.
fn judged(
    (relay, now): (&mut SimNode, Instant),
    from: u8,
    ttl: u8,
    source: u8,
    destination: u8,
) -> Relayed {
    let source = node_id(source);
    let destination = node_id(destination);
    let mut packet = RoutingHeader { ttl, destination, source }.encode().to_vec();
    let counter = relay.counters().relayed_packets;
    packet.extend_from_slice(&Header::new(Kind::Data, SessionId(7), counter).encode());
    let judged = relay.endpoint.relay(now, addr(from), &mut packet);
    if matches!(judged, Relayed::To(_)) {
        assert_eq!(packet[1], ttl - 1);
    }
    judged
}

#[test]
fn only_neighbours_have_packets_passed_on_and_only_to_neighbours() {
    let mut net = relayed(1, LinkConfig::default(), &[3]);
    act(&mut net, RELAYS[0], |relay, now| {
        assert_eq!(judged((relay, now), 1, 16, 1, 2), Relayed::To(addr(2)));
        assert_eq!(judged((relay, now), 1, 16, 1, 3), Relayed::Own);
        for (from, ttl, source, destination, reason) in [
            (1, 16, 1, 9, DropReason::NoRoute),
            (9, 16, 1, 2, DropReason::NotForUs),
            (2, 16, 1, 2, DropReason::NoRoute),
            (1, 16, 3, 2, DropReason::PassedBefore),
            (9, 16, 9, 2, DropReason::NotForUs),
            (1, 0, 1, 2, DropReason::HopsExhausted),
        ] {
            let before = relay.drops(reason);
            assert_eq!(judged((relay, now), from, ttl, source, destination), Relayed::Dropped);
            assert_eq!(relay.drops(reason), before + 1);
        }
        for cut in 1..18 {
            let mut packet = vec![ROUTING_TAG; cut];
            let judged = relay.endpoint.relay(now, addr(1), &mut packet);
            assert_eq!(judged, Relayed::Dropped);
        }
    });
}

#[test]
fn a_neighbour_has_so_much_passed_on_and_no_more() {
    let mut net = relayed(1, LinkConfig::default(), &[3]);
    act(&mut net, RELAYS[0], |relay, now| {
        let passed =
            (0..).take_while(|_| judged((relay, now), 1, 16, 1, 2) != Relayed::Dropped).count();
        assert!(passed as u64 <= RELAYED_PACKETS_PER_SEC / 50 + 1, "{passed} at once");
        assert_eq!(relay.drops(DropReason::RelayPaced), 1);
        assert_eq!(judged((relay, now), 2, 16, 2, 1), Relayed::To(addr(1)), "each has a pace");
    });
}

#[test]
fn a_packet_that_comes_again_is_passed_on_once_but_handshakes_repeat() {
    let mut net = relayed(1, LinkConfig::default(), &[3]);
    act(&mut net, RELAYS[0], |relay, now| {
        for (kind, times) in [(Kind::Data, 1), (Kind::Heartbeat, 1), (Kind::HandshakeInit, 3)] {
            let header = RoutingHeader { ttl: 5, destination: node_id(2), source: node_id(1) };
            let packet =
                [&header.encode()[..], &Header::new(kind, SessionId(9), kind as u64).encode()];
            let mut judge = |_: &_| relay.endpoint.relay(now, addr(1), &mut packet.concat());
            let passed = (0..3).filter(|i| judge(i) == Relayed::To(addr(2))).count();
            assert_eq!(passed, times, "{kind:?}");
        }
    });
}

#[test]
fn a_forged_packet_does_not_keep_the_one_with_its_number_out() {
    let mut net = relayed(1, LinkConfig::default(), &[3]);
    act(&mut net, RELAYS[0], |relay, now| {
        let header = RoutingHeader { ttl: 5, destination: node_id(2), source: node_id(1) };
        for tag in [[1; 16], [2; 16]] {
            let sealed = Header::new(Kind::Data, SessionId(9), 7).encode();
            let mut packet = [&header.encode()[..], &sealed, &tag].concat();
            assert_eq!(relay.endpoint.relay(now, addr(1), &mut packet), Relayed::To(addr(2)));
        }
    });
}

fn route(to: u8, next_hops: Vec<NodeId>) -> Route {
    Route { entity: keys(to).entity_id(), addrs: Vec::new(), next_hops }
}

/// Nodes 1, 3, 4 and 2 in a line, and the routes that the ends and relays have.
fn line(seed: u64, link: LinkConfig) -> Net {
    let mut net = nodes(seed, link, 4);
    for (one, other) in [(1, 2), (1, 4), (3, 2)] {
        net.network().partition(&[addr(one)], &[addr(other)]);
    }
    for (from, to) in [(A, 3), (RELAYS[0], 4), (B, 4)] {
        dial(&mut net, from, to);
    }
    net.run_for(secs(1)).unwrap();
    for (id, to, next_hop) in [(0, 2, 3), (2, 2, 4), (3, 1, 3), (1, 1, 4)] {
        let next_hops = vec![node_id(next_hop)];
        let route = route(to, next_hops);
        act(&mut net, HostId(id), |n, _| assert!(n.endpoint.set_route(route)));
    }
    net
}

#[test]
fn a_session_crosses_several_relays_by_their_routes() {
    net_sim::seeds!(6, |seed| {
        let mut net = line(seed, bad_link());
        let unknown = PeerAddr { addrs: Vec::new(), ..peer(2) };
        act(&mut net, A, |n, now| n.endpoint.dial(now, &unknown).unwrap());
        net.run_until(secs(5), |net| agree(net)).unwrap();
        let sent = messages(seed, [10, 100_000, 300_000]);
        for (id, i) in [(A, 2), (B, 1)] {
            act(&mut net, id, |n, now| n.send_all(now, i, ordered(256 << 10), &sent));
        }
        for id in [A, B] {
            run_until_received(&mut net, id, sent.len(), secs(200));
            assert_same_messages(&sent, &node(&net, id).messages, true);
        }
        assert!(RELAYS.iter().all(|relay| passed_on(&net, *relay) > 100));
    });
}

#[test]
fn a_relay_that_hangs_at_rest_is_passed_by_by_the_one_before_it() {
    let mut net = empty(1, LinkConfig::with_latency(millis(5)));
    for i in 1..=5 {
        let config = EndpointConfig { may_idle: true, ..config(i) };
        add(&mut net, i, |now| SimNode::with_config(now, u64::from(i), config));
    }
    // Node 1 reaches node 3 alone, and that node 2 by nodes 4 and 5.
    net.network().partition(&[addr(1)], &[addr(2), addr(4), addr(5)]);
    net.network().partition(&[addr(3)], &[addr(2)]);
    for (from, to) in [(1, 3), (3, 4), (3, 5), (2, 4), (2, 5)] {
        dial(&mut net, HostId(from - 1), to);
    }
    net.run_for(secs(1)).unwrap();
    for (at, to, hops) in
        [(1, 2, vec![3]), (3, 2, vec![4, 5]), (2, 1, vec![4, 5]), (4, 1, vec![3]), (5, 1, vec![3])]
    {
        let route = route(to, hops.into_iter().map(node_id).collect());
        act(&mut net, HostId(at - 1), |n, _| assert!(n.endpoint.set_route(route)));
    }
    let unknown = PeerAddr { addrs: Vec::new(), ..peer(2) };
    act(&mut net, A, |n, now| n.endpoint.dial(now, &unknown).unwrap());
    net.run_until(secs(5), |net| agree(net)).unwrap();
    net.run_for(secs(300)).unwrap();
    net.stop(HostId(3));
    let sent = messages(1, [10_000; 10]);
    act(&mut net, A, |n, now| n.send_all(now, 2, ordered(256 << 10), &sent));
    run_until_received(&mut net, B, sent.len(), secs(6));
    assert_same_messages(&sent, &node(&net, B).messages, true);
}

#[test]
fn a_circle_of_relays_ends_each_packet() {
    let mut net = line(1, LinkConfig::default());
    // Node 4 sends back what is for node 2 by node 1, which node 3 then gets again.
    net.network().heal_all();
    dial(&mut net, RELAYS[1], 1);
    net.run_for(secs(1)).unwrap();
    for (id, next_hop) in [(A, 3), (RELAYS[1], 1)] {
        let next_hops = vec![node_id(next_hop)];
        let route = route(9, next_hops);
        act(&mut net, id, |n, _| assert!(n.endpoint.set_route(route)));
    }
    let route = route(9, vec![node_id(4)]);
    act(&mut net, RELAYS[0], |n, _| assert!(n.endpoint.set_route(route)));
    let before = RELAYS.map(|relay| passed_on(&net, relay));
    let mut packet =
        RoutingHeader { ttl: 16, destination: node_id(9), source: node_id(7) }.encode().to_vec();
    packet.extend_from_slice(&Header::new(Kind::Data, SessionId(7), 3).encode());
    act(&mut net, RELAYS[0], |n, now| n.feed(now, addr(1), &packet));
    net.run_for(secs(1)).unwrap();
    assert_eq!(RELAYS.map(|relay| passed_on(&net, relay)), before.map(|count| count + 1));
    assert_eq!(node(&net, RELAYS[0]).drops(DropReason::PassedBefore), 1);
}

#[test]
fn a_node_can_refuse_to_relay() {
    let settings = EndpointConfig { relay: RelayPolicy::Off, ..config(3) };
    let mut net = nodes(1, LinkConfig::default(), 2);
    add(&mut net, 3, |now| SimNode::with_config(now, 3, settings));
    for id in [A, B] {
        dial(&mut net, id, 3);
    }
    net.run_for(secs(1)).unwrap();
    act(&mut net, RELAYS[0], |relay, now| {
        assert_eq!(judged((relay, now), 1, 16, 1, 2), Relayed::Dropped);
    });
}

/// Time without a message at node 2 once the relay that carries them dies.
fn outage(seed: u64, heartbeat_interval: Duration) -> Duration {
    let mut net = empty(seed, LinkConfig::with_latency(millis(2)));
    for i in 1..=4 {
        let config = EndpointConfig { heartbeat_interval, ..config(i) };
        add(&mut net, i, |now| SimNode::with_config(now, seed ^ u64::from(i), config));
    }
    net.network().partition(&[addr(1)], &[addr(2)]);
    act(&mut net, A, |n, _| n.endpoint.add_peer(behind(&[3, 4])).unwrap());
    for relay in [3, 4] {
        dial(&mut net, A, relay);
        dial(&mut net, B, relay);
    }
    net.run_for(secs(1)).unwrap();
    act(&mut net, A, |n, now| n.endpoint.dial(now, &behind(&[3, 4])).unwrap());
    net.run_until(secs(5), |net| agree(net)).unwrap();
    net.run_for(secs(1)).unwrap();
    let way = node(&net, A).endpoint.way(node(&net, A).session_with(2).unwrap()).unwrap();
    let used = RELAYS.into_iter().find(|relay| net.addr(*relay) == way.addr).unwrap();
    net.crash(used);
    let killed = net.now();
    act(&mut net, A, |n, now| n.send_all(now, 2, ordered(1 << 16), &messages(seed, [100])));
    run_until_received(&mut net, B, 1, secs(5));
    net.now().since(killed)
}

#[test]
fn another_relay_carries_on_after_three_heartbeats() {
    net_sim::seeds!(6, |seed| {
        let outages = [500, 50].map(|interval| outage(seed, millis(interval)));
        assert!(outages[0] < secs(2) && outages[1] < millis(250), "{outages:?}");
    });
}
