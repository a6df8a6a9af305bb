//! What an idle node costs.

use net_mesh_core::{EndpointConfig, StreamConfig};
use net_sim::{HostId, LinkConfig, World};
use net_types::limits::HEARTBEAT_INTERVAL;

use crate::mesh::{Net, Node, act, addr, dial, id, secs};

/// Eleven nodes that all know each other and may rest.
fn resting() -> Net {
    let mut net = World::new(1, LinkConfig::with_latency(secs(1) / 100));
    for i in 0..11u16 {
        let now = net.now();
        let rests = |config| EndpointConfig {
            may_idle: true,
            heartbeat_interval: HEARTBEAT_INTERVAL,
            ..config
        };
        net.add_host(addr(i), Node::configured(now, i, rests));
        (0..i).for_each(|other| dial(&mut net, i, other));
    }
    net.run_for(secs(900)).unwrap();
    net
}

#[test]
fn a_node_at_rest_with_ten_peers_sends_less_than_forty_packets_a_minute() {
    let mut net = resting();
    let peers = net.host(HostId(0)).discovery().neighbours().count();
    assert_eq!(peers, 10);
    (0..11).for_each(|i| act(&mut net, i, |node, _| node.sent = (0, 0)));
    net.run_for(secs(1_200)).unwrap();
    for i in 0..11 {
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
    net.crash(HostId(10));
    net.run_for(secs(20)).unwrap();
    assert!(session(&mut net, 0, 10).is_some() && session(&mut net, 1, 10).is_some());
    // Node 0 sends something, and node 1 does not.
    act(&mut net, 0, |node, now| {
        let endpoint = node.mesh.endpoint_mut();
        let session = endpoint.live_session(id(10)).unwrap();
        let stream = endpoint.open_stream(now, session, StreamConfig::default()).unwrap();
        endpoint.send(now, session, stream, bytes::Bytes::from_static(b"?")).unwrap();
    });
    let dials = |net: &mut Net, i| act(net, i, |node, _| node.mesh.endpoint().population().dials);
    net.run_for(secs(3)).unwrap();
    assert_eq!((dials(&mut net, 0), dials(&mut net, 1)), (1, 0));
    net.run_for(secs(120)).unwrap();
    assert!(session(&mut net, 0, 10).is_none() && session(&mut net, 1, 10).is_none());
}
