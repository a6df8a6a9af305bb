//! Every packet of a whole conversation is lost once: what was promised is delivered all the same.

use std::time::Duration;

use bytes::Bytes;
use net_mesh_core::{CloseReason, PeerEvent, ResetReason, StreamConfig, StreamEvent, StreamMode};
use net_sim::{HostId, LinkConfig, World};
use net_types::SessionId;
use net_types::limits::SESSION_TIMEOUT;

use crate::node::{Node, RECORDED, act, add_nodes, node_id, peer};

const A: HostId = HostId(0);
const B: HostId = HostId(1);

/// Time for anything that lost packets may delay.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

fn session(net: &World<Node>, id: HostId) -> Option<SessionId> {
    net.host(id).mesh.endpoint().live_session(node_id(2 - id.0 as u8))
}

fn config(window_bytes: u32) -> StreamConfig {
    let subprotocol = RECORDED;
    StreamConfig { mode: StreamMode::ORDERED, window_bytes, subprotocol, ..StreamConfig::default() }
}

/// Node 1 dials node 2, sends messages on a stream that it finishes, calls, resets another stream and closes
/// the session, while the packets with the numbers in `lost` are lost. Returns how many packets there were.
fn converse(messages: usize, lost: &[u64]) -> u64 {
    let mut net = World::new(1, LinkConfig::with_latency(Duration::from_millis(5)));
    net.network().lose(lost.iter().copied());
    add_nodes(&mut net, 2);
    act(&mut net, A, |n, now| n.mesh.endpoint_mut().dial(now, &peer(2)).unwrap());
    net.run_until(WAIT_TIMEOUT, |net| session(net, A).is_some()).unwrap();

    let of = session(&net, A).unwrap();
    let sent: Vec<Bytes> = (0..messages).map(|i| Bytes::from(vec![i as u8; 1_000])).collect();
    let body = Bytes::from(vec![7; 3_000]);
    let (whole, cut, reply) = act(&mut net, A, |n, now| {
        let endpoint = n.mesh.endpoint_mut();
        // The window holds three messages: the others wait for grants.
        let whole = endpoint.open_stream(now, of, config(3_300)).unwrap();
        let cut = endpoint.open_stream(now, of, config(3_300)).unwrap();
        for message in &sent {
            endpoint.send(now, of, whole, message.clone()).unwrap();
        }
        endpoint.finish_stream(now, of, whole);
        endpoint.send(now, of, cut, sent[0].clone()).unwrap();
        ((of, whole), (of, cut), n.call(now, node_id(2), &body).unwrap())
    });
    let events = |net: &World<Node>, id, stream| net.host(id).record().events.get(&stream).cloned();
    let mut result = None;
    let is_done = |net: &mut World<Node>| {
        result = result.take().or_else(|| reply.try_recv().ok());
        let ends = events(net, A, whole).map_or(0, |events| events.len());
        ends == 2 && result.is_some() && net.host(B).record().messages.contains_key(&cut)
    };
    net.run_until(WAIT_TIMEOUT, is_done).unwrap();
    assert_eq!(result.unwrap().unwrap().body, body);
    assert_eq!(net.host(B).record().messages[&whole], sent);

    act(&mut net, A, |n, now| {
        n.mesh.endpoint_mut().reset_stream(now, of, cut.1, ResetReason::Closed);
    });
    let reset = StreamEvent::Reset { reason: ResetReason::Closed, by_peer: true };
    let is_reset = |net: &mut World<Node>| events(net, B, cut).unwrap().last() == Some(&reset);
    net.run_until(WAIT_TIMEOUT, is_reset).unwrap();

    act(&mut net, A, |n, now| {
        n.mesh.endpoint_mut().close_session(now, of, CloseReason::Disconnected);
    });
    // A close message is not repeated: without it the silence tells.
    net.run_until(SESSION_TIMEOUT + WAIT_TIMEOUT, |net| session(net, B).is_none()).unwrap();
    let packets = net.network().counters().sent;
    net.run_for(SESSION_TIMEOUT).unwrap();
    check_end(&net);
    packets
}

/// Each node was told once of each thing, and holds nothing.
fn check_end(net: &World<Node>) {
    for id in [A, B] {
        let node = net.host(id);
        let population = node.mesh.endpoint().population();
        assert_eq!((population.sessions, population.dials, population.timers), (0, 0, 0));
        let count =
            |is: fn(&PeerEvent) -> bool| node.record().peers.iter().filter(|e| is(e)).count();
        let ups = count(|e| matches!(e, PeerEvent::Up { .. }));
        assert_eq!(
            ups,
            count(|e| matches!(e, PeerEvent::Down { .. })),
            "{:?}",
            node.record().peers
        );
        for (stream, events) in &node.record().events {
            let is_once = |e: &StreamEvent| events.iter().filter(|other| *other == e).count() == 1;
            assert!(events.iter().all(is_once), "{stream:?}: {events:?}");
        }
    }
}

/// Loses each packet of at least `least`, and each two of them.
fn lose_each(messages: usize, least: u64) {
    let packets = converse(messages, &[]);
    assert!(packets >= least, "{packets} packets");
    for first in 0..packets {
        let try_with = |lost: &[u64]| {
            let run = std::panic::catch_unwind(|| converse(messages, lost));
            assert!(run.is_ok(), "without packets {lost:?} of {packets}");
        };
        try_with(&[first]);
        (first + 1..packets).for_each(|second| try_with(&[first, second]));
    }
}

#[test]
fn any_two_packets_of_a_conversation_may_be_lost() {
    lose_each(8, 39);
}

#[test]
#[ignore = "cargo xtask test seeds"]
fn any_two_packets_of_two_hundred_may_be_lost() {
    lose_each(165, 200);
}
