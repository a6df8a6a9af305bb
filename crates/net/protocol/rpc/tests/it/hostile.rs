//! Holders of the secret that do what the protocol allows, without end: the node holds no more than its
//! budget, and serves another peer as before.

use std::time::Duration;

use bytes::Bytes;
use net_mesh_core::limits::{MAX_DRAINING_PER_PEER, MAX_PROVISIONAL_PER_PEER};
use net_mesh_core::{PeerEvent, ResetReason, StreamConfig};
use net_rpc::limits::REFUSE_CALLS_ABOVE_REPLY_BYTES;
use net_sim::{HostId, LinkConfig, World};
use net_types::limits::MAX_PEER_STREAMS;
use net_types::{Instant, SessionId, StreamId};

use crate::node::{MEMORY_BYTES, Node, RECORDED, act, add_nodes, node_id, peer};

const VICTIM: HostId = HostId(0);
const HONEST: HostId = HostId(1);
const HOSTILE: HostId = HostId(2);

/// Turns of an attack, each a round trip long.
const ROUNDS: u8 = 200;
const ROUND_TRIP: Duration = Duration::from_millis(2);

fn session(node: &Node) -> Option<SessionId> {
    node.mesh.endpoint().live_session(node_id(1))
}

fn dial(net: &mut World<Node>, id: HostId) {
    act(net, id, |n, now| n.mesh.endpoint_mut().dial(now, &peer(1)).unwrap());
}

fn open(node: &mut Node, now: Instant, window_bytes: u32, message: &Bytes) -> Option<StreamId> {
    let of = session(node)?;
    let config = StreamConfig { subprotocol: RECORDED, window_bytes, ..StreamConfig::default() };
    let stream = node.mesh.endpoint_mut().open_stream(now, of, config).ok()?;
    // What does not fit is left out.
    let _ = node.mesh.endpoint_mut().send(now, of, stream, message.clone());
    Some(stream)
}

/// Lets node 3 act in each turn, while node 2 calls node 1 and has to be answered within a round trip. A
/// session that ends for what node 3 does is dialled again.
fn attack(mut each: impl FnMut(&mut World<Node>, u8)) -> World<Node> {
    let mut net = World::new(1, LinkConfig::with_latency(ROUND_TRIP / 2));
    add_nodes(&mut net, 3);
    dial(&mut net, HONEST);
    dial(&mut net, HOSTILE);
    net.run_for(Duration::from_secs(1)).unwrap();
    for round in 0..ROUNDS {
        if session(net.host(HOSTILE)).is_none() {
            dial(&mut net, HOSTILE);
        } else {
            each(&mut net, round);
        }
        let body = Bytes::from(vec![round; 100]);
        let reply = act(&mut net, HONEST, |n, now| n.call(now, node_id(1), &body).unwrap());
        net.run_for(ROUND_TRIP).unwrap();
        assert_eq!(reply.try_recv().expect("an answer in time").unwrap().body, body, "{round}");
        let (held, replies) = net.host(VICTIM).held_bytes();
        assert!(held <= MEMORY_BYTES, "{held} bytes in turn {round}");
        assert!(replies < 2 * REFUSE_CALLS_ABOVE_REPLY_BYTES, "{replies} bytes in turn {round}");
        net.host(VICTIM).mesh.check_invariants();
    }
    net
}

fn streams_of_hostile(net: &World<Node>) -> usize {
    let endpoint = net.host(VICTIM).mesh.endpoint();
    let of = endpoint.live_session(node_id(3));
    of.and_then(|of| endpoint.session_stats(of)).map_or(0, |stats| stats.streams)
}

/// Sessions that node 3 has had.
fn sessions_of_hostile(net: &World<Node>) -> usize {
    let is_up = |event: &&PeerEvent| matches!(event, PeerEvent::Up { .. });
    net.host(HOSTILE).record().peers.iter().filter(is_up).count()
}

#[test]
fn streams_that_are_opened_and_reset_leave_nothing() {
    let message = Bytes::from_static(b"hello");
    let mut streams = Vec::new();
    let mut net = attack(|net, _| {
        act(net, HOSTILE, |n, now| {
            let of = session(n).unwrap();
            for stream in streams.drain(..) {
                n.mesh.endpoint_mut().reset_stream(now, of, stream, ResetReason::Closed);
            }
            streams.extend((0..200).filter_map(|_| open(n, now, 1 << 16, &message)));
        });
    });
    let opened = net.host(VICTIM).record().messages.len();
    assert!(opened > 10_000, "{opened} streams");
    assert!(streams_of_hostile(&net) <= MAX_PEER_STREAMS + 10);
    net.run_for(Duration::from_secs(10)).unwrap();
    assert!(streams_of_hostile(&net) < 210, "those of the last turn and of calls are left");
}

#[test]
fn data_that_is_not_read_costs_its_sender_the_session() {
    let message = Bytes::from(vec![0; 1 << 20]);
    let net = attack(|net, _| {
        let record = net.host(VICTIM).record;
        act(net, VICTIM, |n, now| n.mesh.with(now, record, |r, _| r.is_resting = true));
        act(net, HOSTILE, |n, now| open(n, now, 2 << 20, &message));
    });
    assert!(sessions_of_hostile(&net) > 2);
}

#[test]
fn replies_that_are_never_acknowledged_cost_their_caller_the_session() {
    let body = Bytes::from(vec![0; 100_000]);
    let net = attack(|net, _| {
        act(net, HOSTILE, |n, now| {
            n.is_deaf = true;
            (0..5).for_each(|_| drop(n.call(now, node_id(1), &body)));
        });
    });
    assert!(sessions_of_hostile(&net) > 1);
}

#[test]
fn dials_without_end_leave_a_few_sessions() {
    let net = attack(|net, _| dial(net, HOSTILE));
    let sessions = net.host(VICTIM).mesh.endpoint().population().sessions;
    assert!(sessions <= 2 + MAX_DRAINING_PER_PEER + MAX_PROVISIONAL_PER_PEER, "{sessions}");
}

#[test]
fn a_peer_that_moves_without_end_gets_few_challenges() {
    let net = attack(|net, round| {
        net.rebind(HOSTILE, ([10, 1, 0, round], 1).into());
        act(net, HOSTILE, |n, now| open(n, now, 1 << 16, &Bytes::from_static(b"hello")));
    });
    let out = net.host(VICTIM).mesh.endpoint().counters().packets_out;
    assert!(out < 3 * u64::from(ROUNDS), "{out} packets");
}
