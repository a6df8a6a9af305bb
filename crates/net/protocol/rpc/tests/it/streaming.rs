//! Calls with chunks between simulated nodes, which lose packets and change their sessions.

mod node;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use net_mesh_core::CloseReason;
use net_rpc::limits::CALL_WINDOW_CHUNKS;
use net_rpc::{RpcError, Shape};
use net_sim::{HostClock, HostId, LinkConfig, SimRng, World};
use net_types::limits::SESSION_TIMEOUT;
use net_types::{Instant, PeerAddr};

use node::{Node, Plan, SHAPES, addr, keys, node_id};

const A: HostId = HostId(0);
const B: HostId = HostId(1);

fn act<T>(net: &mut World<Node>, id: HostId, act: impl FnOnce(&mut Node, Instant) -> T) -> T {
    let now = net.local_now(id);
    act(net.host_mut(id), now)
}

/// Node A with a session with node B.
fn connected(seed: u64) -> World<Node> {
    connected_over(seed, Duration::from_millis(5))
}

fn connected_over(seed: u64, latency: Duration) -> World<Node> {
    let mut net = World::new(seed, LinkConfig::with_latency(latency));
    for i in 1..=2 {
        net.add_host(addr(i), Node::new(net.now(), i));
    }
    dial(&mut net, A);
    net
}

/// Has a node dial the next one.
fn dial(net: &mut World<Node>, from: HostId) {
    let i = from.0 as u8 + 2;
    let to = PeerAddr::direct(keys(i).entity_id(), addr(i));
    act(net, from, |n, now| n.mesh.endpoint_mut().dial(now, &to).unwrap());
    let is_up =
        |net: &mut World<Node>| net.host(from).mesh.endpoint().live_session(node_id(i)).is_some();
    net.run_until(Duration::from_secs(60), is_up).unwrap();
}

/// Neither node holds anything of a call.
fn check_rest(net: &mut World<Node>) {
    for id in [A, B] {
        act(net, id, |node, now| {
            for at in 0..node.calls.len() {
                node.drop_call(now, at);
            }
            assert!(node.served.is_empty(), "handlers run on");
            assert_eq!((node.rpc().open_calls(), node.rpc().in_flight()), (0, 0));
        });
    }
    net.run_for(Duration::from_secs(5)).unwrap();
    for id in [A, B] {
        let (memory, _) = net.host(id).mesh.endpoint().memory();
        assert_eq!((memory.unread, memory.unsent, memory.incomplete), (0, 0, 0));
    }
}

#[test]
fn every_shape_delivers_everything_in_order_and_ends() {
    let mut net = connected(1);
    for shape in SHAPES {
        // More than a window of chunks, and of bytes.
        let count = 3 * u64::from(CALL_WINDOW_CHUNKS);
        let deadline = Duration::MAX;
        let call = (shape, Plan::Answer);
        let at = act(&mut net, A, |n, now| n.call(now, node_id(2), call, count, deadline).unwrap());
        let is_over = |net: &mut World<Node>| !net.host(A).calls[at].outcomes.is_empty();
        net.run_until(Duration::from_secs(60), is_over).unwrap();
        let call = &net.host(A).calls[at];
        assert_eq!(call.outcomes, [Ok(())], "{shape:?}");
        call.check(count);
    }
    check_rest(&mut net);
}

#[test]
fn a_node_streams_to_itself() {
    let mut net = connected(1);
    for shape in SHAPES {
        let call = (shape, Plan::Answer);
        let me = node_id(1);
        act(&mut net, A, |n, now| {
            let at = n.call(now, me, call, 3_000, Duration::MAX).unwrap();
            assert_eq!(n.calls[at].outcomes, [Ok(())], "{shape:?}");
            n.calls[at].check(3_000);
            let at = n.call(now, me, (shape, Plan::Rest), 3_000, Duration::MAX).unwrap();
            n.drop_call(now, at);
        });
    }
    check_rest(&mut net);
}

/// How a call is to end.
#[derive(Clone, Copy, Debug)]
enum Ending {
    Dropped,
    Deadline,
    SessionClosed,
    Silence,
    ServerFails,
}

#[test]
fn each_ending_of_each_shape_is_seen_on_both_sides() {
    use Ending::{Deadline, Dropped, ServerFails, SessionClosed, Silence};
    for shape in SHAPES {
        for ending in [Dropped, Deadline, SessionClosed, Silence, ServerFails] {
            let mut net = connected(1);
            let deadline = match ending {
                Deadline => Duration::from_millis(300),
                Dropped | SessionClosed | Silence | ServerFails => Duration::MAX,
            };
            let plan = if let ServerFails = ending { Plan::Fail(3) } else { Plan::Rest };
            let call = (shape, plan);
            let at = act(&mut net, A, |n, now| n.call(now, node_id(2), call, 5_000, deadline));
            let at = at.unwrap();
            net.run_for(Duration::from_millis(100)).unwrap();
            assert_eq!(net.host(B).started.len(), 1);
            match ending {
                Dropped => act(&mut net, A, |n, now| n.drop_call(now, at)),
                SessionClosed => act(&mut net, A, |n, now| {
                    let session = n.mesh.endpoint().live_session(node_id(2)).unwrap();
                    let reason = CloseReason::Disconnected;
                    n.mesh.endpoint_mut().close_session(now, session, reason);
                    n.work(now);
                }),
                Silence => {
                    let alone = net.addr(B);
                    net.network().isolate(alone);
                    net.run_for(SESSION_TIMEOUT * 2).unwrap();
                }
                Deadline | ServerFails => {}
            }
            net.run_for(Duration::from_millis(300)).unwrap();
            let expected = match ending {
                Dropped => None,
                Deadline => Some("timeout"),
                SessionClosed | Silence => Some("transport"),
                ServerFails => Some("server_error"),
            };
            let outcomes = &net.host(A).calls[at].outcomes;
            let kinds: Vec<_> = outcomes.iter().map(|o| o.as_ref().unwrap_err().kind()).collect();
            assert_eq!(kinds, Vec::from_iter(expected), "{shape:?} {ending:?}");
            assert!(net.host(B).served.is_empty(), "{shape:?} {ending:?}");
            net.network().heal_all();
            check_rest(&mut net);
        }
    }
}

#[test]
fn a_reader_that_rests_holds_its_sender_back_and_not_the_other_direction() {
    let mut net = connected(1);
    let call = (Shape::ServerStream, Plan::Answer);
    let at = act(&mut net, A, |n, now| n.call(now, node_id(2), call, 6_000, Duration::MAX));
    let at = at.unwrap();
    act(&mut net, A, |n, now| n.set_resting(now, at, true));
    net.run_for(Duration::from_secs(10)).unwrap();
    let sent = net.host(B).rpc().counts().chunks_sent;
    assert!((100..=u64::from(CALL_WINDOW_CHUNKS)).contains(&sent), "{sent} chunks");
    let call = (Shape::Duplex, Plan::Answer);
    let other = act(&mut net, A, |n, now| n.call(now, node_id(2), call, 5_000, Duration::MAX));
    let other = other.unwrap();
    net.run_for(Duration::from_secs(10)).unwrap();
    assert_eq!(net.host(A).calls[other].outcomes, [Ok(())]);
    act(&mut net, A, |n, now| n.set_resting(now, at, false));
    net.run_for(Duration::from_secs(30)).unwrap();
    assert_eq!(net.host(A).calls[at].outcomes, [Ok(())]);
    net.host(A).calls[at].check(6_000);
    check_rest(&mut net);
}

#[test]
fn a_deadline_holds_over_three_nodes_whose_clocks_are_hours_apart() {
    let mut net = World::new(1, LinkConfig::with_latency(Duration::from_millis(10)));
    for i in 1..=3 {
        let hours = Duration::from_secs(3_600 * u64::from(i));
        let clock = HostClock { offset: hours, ..HostClock::default() };
        let now = clock.local(net.now());
        net.add_host_with_clock(addr(i), clock, Node::new(now, i));
    }
    dial(&mut net, A);
    dial(&mut net, B);
    let whole = Duration::from_millis(300);
    let rests = (Shape::ServerStream, Plan::Rest);
    act(&mut net, A, |n, now| n.call(now, node_id(2), rests, 1, whole).unwrap());
    net.run_for(Duration::from_millis(110)).unwrap();
    // The handler of the first call makes another one, a hundred milliseconds after it began.
    let left = net.host(B).served[0].budget;
    assert!((280..=291).contains(&left.as_millis()), "{left:?} without the time of the request");
    let left = left - Duration::from_millis(100);
    act(&mut net, B, |n, now| n.call(now, node_id(3), rests, 1, left).unwrap());
    net.run_for(Duration::from_millis(150)).unwrap();
    let c = HostId(2);
    let working = |net: &World<Node>| [B, c].map(|id| net.host(id).served.len());
    assert_eq!(working(&net), [1, 1]);
    net.run_for(Duration::from_millis(80)).unwrap();
    assert_eq!(working(&net), [0, 0]);
    for id in [A, B] {
        assert_eq!(net.host(id).calls[0].outcomes, [Err(RpcError::Timeout)]);
    }
}

#[test]
fn a_call_that_is_longer_on_its_way_than_its_caller_waits_does_not_begin() {
    let mut net = connected_over(1, Duration::from_millis(100));
    // Time to measure the way.
    net.run_for(Duration::from_secs(2)).unwrap();
    for shape in SHAPES {
        let call = (shape, Plan::Answer);
        let time = Duration::from_millis(60);
        let at = act(&mut net, A, |n, now| n.call(now, node_id(2), call, 1, time)).unwrap();
        net.run_for(Duration::from_secs(1)).unwrap();
        assert_eq!(net.host(A).calls[at].outcomes, [Err(RpcError::Timeout)]);
    }
    assert_eq!((net.host(B).started.len(), net.host(B).rpc().expired()), (0, 3));
    check_rest(&mut net);
}

#[test]
fn frames_that_do_not_fit_together_leave_nothing_behind() {
    net_sim::seeds!(4, |seed| {
        let mut net = connected(seed);
        let mut rng = SimRng::new(seed, "strange");
        for _ in 0..200 {
            let frames: Vec<u64> = (0..rng.below(6)).map(|_| rng.below(1 << 16)).collect();
            act(&mut net, A, |n, now| n.send_strange(now, node_id(2), &frames));
            net.run_for(Duration::from_millis(20)).unwrap();
        }
        assert!(net.host(B).started.len() > 10, "{} calls began", net.host(B).started.len());
        // Handlers that wait for credit have their deadline, or the end of the session.
        act(&mut net, A, |n, now| n.mesh.endpoint_mut().disconnect(now, node_id(2)));
        net.run_for(Duration::from_secs(5)).unwrap();
        check_rest(&mut net);
    });
}

#[test]
fn whatever_happens_each_call_has_one_outcome_and_each_handler_begins_once() {
    net_sim::seeds!(6, |seed| {
        let mut net = connected(seed);
        let mut rng = SimRng::new(seed, "streams");
        let mut expected = BTreeMap::new();
        let mut dropped = BTreeSet::new();
        for _ in 0..100 {
            let id = HostId(rng.below(2) as usize);
            let peer = node_id(2 - id.0 as u8);
            match rng.below(12) {
                0..=6 => {
                    let shape = SHAPES[rng.below(3) as usize];
                    let plans = [Plan::Answer, Plan::Answer, Plan::Fail(3), Plan::Rest];
                    let plan = plans[rng.below(4) as usize];
                    let deadline = Duration::from_millis(1 + rng.below(20_000));
                    let count = rng.below(300);
                    let call = (shape, plan);
                    let at = act(&mut net, id, |n, now| n.call(now, peer, call, count, deadline));
                    expected.extend(at.map(|at| ((id, at), count)));
                }
                7 => {
                    let count = net.host(id).calls.len() as u64;
                    if count > 0 {
                        let at = rng.below(count) as usize;
                        act(&mut net, id, |n, now| n.drop_call(now, at));
                        dropped.insert((id, at));
                    }
                }
                8 => {
                    act(&mut net, id, |n, now| {
                        if let Some(of) = n.mesh.endpoint().live_session(peer) {
                            let reason = CloseReason::Disconnected;
                            n.mesh.endpoint_mut().close_session(now, of, reason);
                        }
                        n.work(now);
                    });
                    dial(&mut net, A);
                }
                // Another session takes over, and the calls on the old one continue.
                9 => dial(&mut net, A),
                _ => {
                    let link = LinkConfig {
                        loss_ppm: [0, 10_000, 200_000][rng.below(3) as usize],
                        duplicate_ppm: [0, 50_000][rng.below(2) as usize],
                        reorder_ppm: [0, 50_000][rng.below(2) as usize],
                        ..LinkConfig::with_latency(Duration::from_millis(1 + rng.below(50)))
                    };
                    net.network().set_default_link(link);
                }
            }
            net.run_for(Duration::from_millis([0, 1, 20, 300][rng.below(4) as usize])).unwrap();
        }
        let link = LinkConfig::with_latency(Duration::from_millis(5));
        net.network().set_default_link(link);
        net.run_for(Duration::from_secs(60)).unwrap();
        let mut complete = 0;
        for ((id, at), count) in expected {
            let call = &net.host(id).calls[at];
            complete += usize::from(call.outcomes == [Ok(())]);
            let is_dropped = dropped.contains(&(id, at));
            assert!(call.outcomes.len() == 1 || is_dropped, "{:?} {:?}", call.id, call.outcomes);
            call.check(count);
        }
        assert!(complete > 5, "{complete} calls were complete");
        check_rest(&mut net);
    });
}
