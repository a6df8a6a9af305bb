//! The packets that calls cost. `crates/net/runtime/node/tests/memory` counts their allocations.

use std::time::Duration;

use bytes::Bytes;
use net_sim::{HostId, LinkConfig, World};

use crate::node::{Node, act, add_nodes, node_id, peer};

const CALLER: HostId = HostId(0);
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
const ROUNDS: u64 = 100;

/// Makes `calls` calls at once, and waits for their replies.
fn round(net: &mut World<Node>, calls: usize, body: &Bytes) {
    let call = |node: &mut Node, now| node.call(now, node_id(2), body).unwrap();
    let mut replies: Vec<_> =
        act(net, CALLER, |node, now| (0..calls).map(|_| call(node, now)).collect());
    let is_done = |_: &mut World<Node>| {
        replies.retain(|reply| reply.try_recv().map(Result::unwrap).is_err());
        replies.is_empty()
    };
    net.run_until(WAIT_TIMEOUT, is_done).unwrap();
}

/// The packets of both nodes for [`ROUNDS`] rounds on a warm session.
fn packets(calls: usize, body_bytes: usize) -> u64 {
    let mut net = World::new(1, LinkConfig::with_latency(Duration::from_micros(100)));
    add_nodes(&mut net, 2);
    act(&mut net, CALLER, |node, now| node.mesh.endpoint_mut().dial(now, &peer(2)).unwrap());
    net.run_for(Duration::from_secs(1)).unwrap();
    let body = Bytes::from(vec![7; body_bytes]);
    (0..ROUNDS).for_each(|_| round(&mut net, calls, &body));
    let before = net.network().counters().sent;
    (0..ROUNDS).for_each(|_| round(&mut net, calls, &body));
    net.network().counters().sent - before
}

#[test]
fn a_small_call_is_one_packet_each_way_with_its_acknowledgements() {
    assert_eq!(packets(1, 32), 2 * ROUNDS);
}

#[test]
fn calls_that_start_together_share_their_packets() {
    assert_eq!(packets(10, 32), 2 * ROUNDS);
}

#[test]
fn a_large_call_fills_its_packets() {
    let packets = packets(1, 64 << 10);
    assert!(packets <= 19 * ROUNDS, "{packets} packets for 64 KiB each way");
}
