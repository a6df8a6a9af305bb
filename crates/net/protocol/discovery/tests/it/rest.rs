//! What an idle node costs.

use std::time::Duration;

use net_discovery::limits::KEPT_NEIGHBOURS;
use net_mesh_core::{EndpointConfig, StreamConfig};
use net_sim::{HostId, LinkConfig, World};
use net_types::limits::HEARTBEAT_INTERVAL;

use crate::mesh::{Net, Node, act, addr, broken_pairs, dial, id, secs};

/// Heartbeats before a session rests. Fewer make a large simulation quicker.
const SLOW_HEARTBEAT: Duration = Duration::from_secs(4);

fn add_resting(net: &mut Net, i: u16, heartbeat_interval: Duration) {
    let rests = |config| EndpointConfig { may_idle: true, heartbeat_interval, ..config };
    net.add_host(addr(i), Node::configured(net.now(), i, rests));
}

/// One network, whose round trips are all alike.
fn lan() -> Net {
    let jitter = Duration::from_micros(300);
    let mut net = World::new(1, LinkConfig { jitter, ..LinkConfig::with_latency(jitter) });
    net.trace().stop();
    net.set_budget(u64::MAX);
    net
}

fn neighbours(net: &Net, i: u16) -> usize {
    net.host(HostId(i.into())).discovery().neighbours().count()
}

/// Nine nodes that all know each other and may rest.
fn resting() -> Net {
    let mut net = World::new(1, LinkConfig::with_latency(secs(1) / 100));
    for i in 0..9 {
        add_resting(&mut net, i, HEARTBEAT_INTERVAL);
        (0..i).for_each(|other| dial(&mut net, i, other));
    }
    net.run_for(secs(900)).unwrap();
    net
}

#[test]
fn a_node_at_rest_with_eight_peers_keeps_them_and_sends_less_than_forty_packets_a_minute() {
    let mut net = resting();
    assert!((0..9).all(|i| neighbours(&net, i) == 8));
    (0..9).for_each(|i| act(&mut net, i, |node, _| node.sent = (0, 0)));
    net.run_for(secs(1_200)).unwrap();
    for i in 0..9 {
        let (_, packets) = act(&mut net, i, |node, _| node.sent);
        assert!(packets / 20 < 40, "{i}: {} a minute", packets / 20);
    }
}

#[test]
fn a_peer_that_is_gone_is_missed_when_it_is_needed_or_after_two_minutes() {
    let mut net = resting();
    let session = |net: &mut Net, i, other| {
        act(net, i, |node, _| node.mesh.endpoint().live_session(id(other)))
    };
    net.crash(HostId(8));
    net.run_for(secs(20)).unwrap();
    assert!(session(&mut net, 0, 8).is_some() && session(&mut net, 1, 8).is_some());
    // Node 0 sends something, and node 1 does not.
    act(&mut net, 0, |node, now| {
        let endpoint = node.mesh.endpoint_mut();
        let session = endpoint.live_session(id(8)).unwrap();
        let stream = endpoint.open_stream(now, session, StreamConfig::default()).unwrap();
        endpoint.send(now, session, stream, bytes::Bytes::from_static(b"?")).unwrap();
    });
    let dials = |net: &mut Net, i| act(net, i, |node, _| node.mesh.endpoint().population().dials);
    net.run_for(secs(3)).unwrap();
    assert_eq!((dials(&mut net, 0), dials(&mut net, 1)), (1, 0));
    net.run_for(secs(120)).unwrap();
    assert!(session(&mut net, 0, 8).is_none() && session(&mut net, 1, 8).is_none());
}

#[test]
fn twenty_eight_nodes_that_all_met_keep_a_few_sessions_and_send_little() {
    const NODES: u16 = 28;
    let mut net = lan();
    for i in 0..NODES {
        add_resting(&mut net, i, SLOW_HEARTBEAT);
        // As after its beacon.
        let wants = |other: &u16| {
            let discovery = net.host(HostId((*other).into())).discovery();
            discovery.wants_neighbour(id(i), net_types::mix(u64::from(i * NODES + other)))
        };
        let dialling: Vec<u16> = (0..i).filter(wants).collect();
        assert!(dialling.len() <= 2 * KEPT_NEIGHBOURS, "{i}: {dialling:?}");
        dialling.into_iter().for_each(|other| dial(&mut net, other, i));
        net.run_for(secs(1)).unwrap();
    }
    net.run_for(secs(10)).unwrap();
    // As after a command that asks all nodes.
    let session = |net: &Net, i: u16, other| {
        net.host(HostId(i.into())).mesh.endpoint().live_session(id(other))
    };
    let pairs = (0..NODES).flat_map(|i| (0..i).map(move |other| (i, other)));
    let new: Vec<_> = pairs.filter(|(i, other)| session(&net, *i, *other).is_none()).collect();
    new.iter().for_each(|(i, other)| dial(&mut net, *i, *other));
    net.run_for(secs(10)).unwrap();
    assert!((0..NODES).all(|i| neighbours(&net, i) == 27));

    // One end alone needs one of the new sessions.
    let (needy, needed) = *new.last().unwrap();
    let kept = session(&net, needy, needed);
    for _ in 0..10 {
        act(&mut net, needy, |node, now| node.mesh.endpoint_mut().note_needed(now, id(needed)));
        net.run_for(secs(30)).unwrap();
    }
    assert_eq!(session(&net, needy, needed), kept);
    let sessions: usize = (0..NODES).map(|i| neighbours(&net, i)).sum();
    assert!(sessions <= 14 * usize::from(NODES), "{sessions}");
    assert_eq!(broken_pairs(&net, &[(0..NODES).collect()]), []);

    (0..NODES).for_each(|i| act(&mut net, i, |node, _| node.sent = (0, 0)));
    net.run_for(secs(300)).unwrap();
    assert_eq!(session(&net, needy, needed), None);
    assert_eq!(broken_pairs(&net, &[(0..NODES).collect()]), []);
    for i in 0..NODES {
        let node = net.host(HostId(i.into()));
        let bits_per_second = 8 * node.sent.0 / 300;
        assert!(bits_per_second < 10_000, "{i}: {bits_per_second} bit/s");
        assert!(node.discovery().partition().is_none() && node.known().len() == usize::from(NODES));
    }
}

#[test]
fn the_only_session_between_two_networks_stays() {
    let mut net = lan();
    for i in 0..20 {
        add_resting(&mut net, i, SLOW_HEARTBEAT);
        (i / 10 * 10..i).for_each(|other| dial(&mut net, i, other));
    }
    net.run_for(secs(30)).unwrap();
    // Both ends have all their kept neighbours by now.
    dial(&mut net, 0, 10);
    net.run_for(secs(300)).unwrap();
    assert_eq!(broken_pairs(&net, &[(0..20).collect()]), []);
}
