//! Sessions through relays take the quickest ones, under the load that there is, and do not swing.

use std::net::IpAddr;

use net_discovery::limits::{
    HOLE_PUNCH_MAX_INTERVAL, PRESENCE_MIN_INTERVAL, RACE_INTERVAL, RACE_PAUSE,
};
use net_mesh_core::{EndpointConfig, SessionPath};
use net_sim::{HostId, LinkConfig, NatKind, World};
use net_types::SessionId;
use net_types::limits::HEARTBEAT_INTERVAL;

use crate::mesh::{Net, Node, act, addr, dial, id, join, secs};

fn with_ms(ms: u64) -> LinkConfig {
    LinkConfig::with_latency(secs(ms) / 1_000)
}

/// The session of two nodes and its way.
fn way(net: &Net, from: u16, to: u16) -> Option<(SessionId, SessionPath)> {
    let endpoint = net.host(HostId(from.into())).mesh.endpoint();
    let session = endpoint.live_session(id(to))?;
    Some((session, endpoint.way(session)?))
}

fn connect(net: &mut Net, from: u16, to: u16) -> SessionId {
    let is_known = |net: &mut Net| act(net, from, |n, _| n.discovery().node(id(to)).is_some());
    net.run_until(secs(20), is_known).unwrap();
    act(net, from, |node, now| {
        let peer = node.mesh.endpoint().address_of(id(to)).unwrap();
        node.mesh.endpoint_mut().dial(now, &peer).unwrap();
    });
    net.run_until(secs(5), |net| way(net, from, to).is_some()).unwrap();
    way(net, from, to).unwrap().0
}

fn path_changes(net: &Net, i: usize) -> u64 {
    net.host(HostId(i)).mesh.endpoint().counters().path_changes
}

#[test]
fn a_session_leaves_a_slow_relay_for_two_quick_ones_that_come_later() {
    net_sim::seeds!(1, |seed| {
        let link = LinkConfig { jitter: secs(3) / 1_000, ..with_ms(10) };
        let mut net: Net = World::new(seed, link);
        for (one, other) in [(0, 1), (0, 4), (1, 3), (2, 3), (2, 4)] {
            net.network().partition(&[addr(one)], &[addr(other)]);
        }
        (0..2).for_each(|end| net.network().set_link_both(addr(end), addr(2), with_ms(75)));
        (0..3).for_each(|i| join(&mut net, i, &(0..i).collect::<Vec<_>>()));
        let session = connect(&mut net, 0, 1);
        net.run_for(secs(60)).unwrap();
        assert_eq!(way(&net, 0, 1).unwrap().1.addr, addr(2));
        join(&mut net, 3, &[0]);
        join(&mut net, 4, &[1, 3]);
        // Once the way is known.
        let knows = |net: &mut Net| {
            act(net, 0, |node, _| node.discovery().node(id(1)).unwrap().next_hops[0] == id(3))
        };
        net.run_until(PRESENCE_MIN_INTERVAL * 3, knows).unwrap();
        let has_moved = |net: &mut Net| {
            [(0, 1, 3), (1, 0, 4)]
                .iter()
                .all(|(from, to, relay)| way(net, *from, *to).unwrap().1.addr == addr(*relay))
        };
        net.run_until(RACE_INTERVAL * 2, has_moved).unwrap();
        let before = path_changes(&net, 0);
        net.run_for(secs(600)).unwrap();
        assert_eq!(path_changes(&net, 0), before);
        let (same, way) = way(&net, 0, 1).unwrap();
        assert!(same == session && way.round_trip < secs(80) / 1_000, "{way:?}");
        // Neither relay is blamed for what it did not do.
        assert_eq!(net.host(HostId(0)).discovery().neighbour_statuses().count(), 0);
    });
}

fn fill_once(net: &mut Net, from: u16, to: u16) {
    let now = net.now();
    (0..4).for_each(|_| {
        net.network().send(now, addr(from), addr(to), &[0; 12_000]);
    });
}

/// Fills the queue of a link for a time, with what its receiver ignores.
fn fill(net: &mut Net, from: u16, to: u16, seconds: u64) {
    for _ in 0..seconds * 20 {
        fill_once(net, from, to);
        net.run_for(secs(50) / 1_000).unwrap();
    }
}

#[test]
fn a_relay_at_its_capacity_loses_sessions_and_gets_no_new_ones() {
    net_sim::seeds!(1, |seed| {
        let mut net: Net = World::new(seed, with_ms(20));
        net.network().partition(&[addr(0), addr(4)], &[addr(1)]);
        // Node 2 is near and has a thin link, which carries 75 datagrams of 12,000 bytes in a second.
        for end in [0, 1, 4] {
            let thin = LinkConfig { rate_bytes_per_s: Some(900_000), ..with_ms(5) };
            net.network().set_link_both(addr(end), addr(2), thin);
        }
        (0..5).for_each(|i| join(&mut net, i, &(0..i).collect::<Vec<_>>()));
        let session = connect(&mut net, 0, 1);
        net.run_for(secs(60)).unwrap();
        assert_eq!(way(&net, 0, 1).unwrap().1.addr, addr(2));
        let before = path_changes(&net, 0);
        fill(&mut net, 2, 1, 1);
        fill(&mut net, 2, 1, 2 * RACE_INTERVAL.as_secs());
        assert_eq!(way(&net, 0, 1).map(|(same, way)| (same, way.addr)), Some((session, addr(3))));
        connect(&mut net, 4, 1);
        assert_eq!(way(&net, 4, 1).unwrap().1.addr, addr(3));
        // The load comes and goes.
        let begun = net.now();
        for _ in 0..6 {
            net.run_for(secs(10)).unwrap();
            fill(&mut net, 2, 1, 10);
        }
        let most = net.now().since(begun).as_secs() / RACE_PAUSE.as_secs() + 1;
        let changes = path_changes(&net, 0) - before;
        assert!((1..=most).contains(&changes));
    });
}

/// Node 0 relays between 1 and 2, which are behind NATs, and 3 shows them their addresses.
fn behind(seed: u64, kind: NatKind) -> (Net, SessionId) {
    let mut net: Net = World::new(seed, with_ms(20));
    for i in 0..4u16 {
        if i == 1 || i == 2 {
            let public = IpAddr::from([10, 1, 1, i as u8]);
            net.network().translate(public, kind, &[addr(i)]);
        }
        let quick = |config| EndpointConfig { heartbeat_interval: HEARTBEAT_INTERVAL, ..config };
        let now = net.now();
        net.add_host(addr(i), Node::configured(now, i, quick));
        [0, 3].iter().filter(|other| **other < i).for_each(|other| dial(&mut net, i, *other));
    }
    let session = connect(&mut net, 1, 2);
    (net, session)
}

#[test]
fn ends_that_cannot_meet_keep_their_session_and_seldom_try() {
    let (mut net, session) = behind(1, NatKind::Symmetric);
    net.run_for(secs(600)).unwrap();
    assert_eq!(
        way(&net, 1, 2).map(|(session, way)| (session, way.is_routed)),
        Some((session, true))
    );
    assert_eq!(path_changes(&net, 1) + path_changes(&net, 2), 0);
    let tried = |i: usize, other: u8| {
        let sent = net.host(HostId(i)).sent_to.iter();
        sent.filter(|(to, _)| to.ip() == IpAddr::from([10, 1, 1, other]))
            .map(|(_, n)| n)
            .sum::<u64>()
    };
    assert!(tried(1, 2) + tried(2, 1) <= 8 * 4);
}

#[test]
fn a_session_takes_two_quick_hops_in_place_of_a_slow_one_until_that_is_quick() {
    net_sim::seeds!(1, |seed| {
        let mut net: Net = World::new(seed, with_ms(10));
        net.network().set_link_both(addr(0), addr(2), with_ms(150));
        (0..3).for_each(|i| join(&mut net, i, &(0..i).collect::<Vec<_>>()));
        let are = |net: &Net, is_routed: bool| {
            [(0, 2), (2, 0)].iter().all(|(from, to)| {
                way(net, *from, *to).is_some_and(|(_, way)| way.is_routed == is_routed)
            })
        };
        net.run_until(RACE_INTERVAL * 2, |net| are(net, true)).unwrap();
        let session = way(&net, 2, 0).unwrap().0;
        let changes = |net: &Net| path_changes(net, 0) + path_changes(net, 2);
        let before = changes(&net);
        net.run_for(secs(700)).unwrap();
        assert!(are(&net, true) && changes(&net) == before);
        net.network().set_link_both(addr(0), addr(2), with_ms(10));
        net.run_until(HOLE_PUNCH_MAX_INTERVAL * 3 / 2, |net| are(net, false)).unwrap();
        // The shortest round trip of the last two minutes counts.
        net.network().set_link_both(addr(0), addr(2), with_ms(150));
        net.run_until(secs(120) + RACE_INTERVAL * 2, |net| are(net, true)).unwrap();
        assert!(way(&net, 2, 0).unwrap().0 == session && changes(&net) == before + 4);
    });
}

#[test]
fn a_relay_that_forgets_its_sessions_carries_them_again_within_seconds() {
    let (mut net, _) = behind(1, NatKind::Symmetric);
    net.run_for(secs(30)).unwrap();
    net.crash(HostId(3));
    net.run_for(secs(30)).unwrap();
    net.crash(HostId(0));
    let now = net.now();
    net.restart(HostId(0), Node::new(now, 0, 0));
    net.run_for(secs(1)).unwrap();
    let hears = |net: &mut Net| {
        act(net, 2, |node, now| {
            let mut peers = node.mesh.endpoint().connected(now);
            peers.any(|(peer, status)| peer == id(1) && status.silence < HEARTBEAT_INTERVAL)
        })
    };
    net.run_until(secs(4), hears).unwrap();
}

#[test]
fn a_path_that_carries_only_small_packets_is_no_reason_to_leave_a_relay() {
    let mut net: Net = World::new(1, with_ms(20));
    net.network().partition(&[addr(1)], &[addr(2)]);
    (0..3).for_each(|i| join(&mut net, i, &(0..i).collect::<Vec<_>>()));
    let session = connect(&mut net, 1, 2);
    net.run_for(secs(20)).unwrap();
    assert!(way(&net, 1, 2).unwrap().1.is_routed);
    net.network().heal_all();
    net.network().set_link(addr(1), addr(2), LinkConfig { mtu_bytes: 300, ..with_ms(5) });
    net.run_for(secs(3_600)).unwrap();
    assert_eq!(path_changes(&net, 1) + path_changes(&net, 2), 0);
    net.network().set_link(addr(1), addr(2), with_ms(5));
    net.run_for(HOLE_PUNCH_MAX_INTERVAL * 2).unwrap();
    assert_eq!(way(&net, 1, 2).map(|(same, way)| (same, way.is_routed)), Some((session, false)));
}

#[test]
fn ends_meet_within_two_seconds_though_their_relay_is_full() {
    net_sim::seeds!(3, |seed| {
        let (mut net, session) = behind(seed, NatKind::PortRestricted);
        // The queue of the relay's link is full, and a tenth does not fit.
        for end in [1, 2] {
            let to = way(&net, 0, end).unwrap().1.addr;
            net.network().set_link(addr(0), to, LinkConfig { loss_ppm: 100_000, ..with_ms(280) });
        }
        let is_direct = |net: &mut Net| {
            way(net, 1, 2).is_some_and(|(same, way)| same == session && !way.is_routed)
        };
        net.run_until(secs(2), is_direct).unwrap();
    });
}
