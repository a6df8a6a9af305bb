//! Nodes that are stopped for a while, as a process by a signal or a machine by its owner.

use net_mesh_core::{CloseCause, DialError, Event};
use net_sim::{HostId, LinkConfig};
use net_types::limits::SESSION_TIMEOUT;

use crate::node::peer;
use crate::world::{
    A, B, Net, act, agree, assert_same_messages, connected, dial, messages, millis, node, nodes,
    ordered, run_until_received, secs,
};

/// Whether a node was told that a peer did not answer.
fn accuses(net: &Net, id: HostId) -> bool {
    node(net, id).events.iter().any(|event| match event {
        Event::Disconnected { cause, .. } => *cause == CloseCause::Timeout,
        Event::DialFailed { error, .. } => *error == DialError::Timeout,
        _ => false,
    })
}

/// Two nodes with messages under way in both directions, some of which are stopped for a time. The clocks of
/// those run on or stand still.
fn stopped(seed: u64, who: &[HostId], seconds: u64, has_clock_run: bool, is_known: bool) -> Net {
    let mut net = connected(seed, LinkConfig::with_latency(millis(20)));
    let sent = messages(seed, [40_000; 10]);
    for (id, i) in [(A, 2), (B, 1)] {
        act(&mut net, id, |n, now| {
            if is_known {
                n.endpoint.add_peer(peer(i)).unwrap();
            }
            n.send_all(now, i, ordered(1 << 20), &sent);
        });
    }
    net.run_for(millis(50)).unwrap();
    who.iter().for_each(|id| net.stop(*id));
    net.run_for(secs(seconds)).unwrap();
    who.iter().for_each(|id| net.resume(*id, has_clock_run));
    net
}

fn each_way_to_stop(mut check: impl FnMut(u64, bool, bool)) {
    for seconds in [1, 10, 60, 600] {
        for (has_clock_run, is_known) in
            [(true, true), (true, false), (false, true), (false, false)]
        {
            check(seconds, has_clock_run, is_known);
        }
    }
}

#[test]
fn nodes_that_were_stopped_together_continue_where_they_were() {
    each_way_to_stop(|seconds, has_clock_run, is_known| {
        let mut net = stopped(1, &[A, B], seconds, has_clock_run, is_known);
        for id in [A, B] {
            run_until_received(&mut net, id, 10, secs(10));
            assert_same_messages(&messages(1, [40_000; 10]), &node(&net, id).messages, true);
        }
        net.run_for(SESSION_TIMEOUT).unwrap();
        assert!(agree(&net) && !accuses(&net, A) && !accuses(&net, B), "{seconds} s");
        assert_eq!(node(&net, A).connections().len(), 1, "{seconds} s");
    });
}

#[test]
fn a_node_that_was_stopped_alone_is_found_again_and_accuses_nothing_but_silence() {
    each_way_to_stop(|seconds, has_clock_run, is_known| {
        for (id, other) in [(A, B), (B, A)] {
            let mut net = stopped(2, &[id], seconds, has_clock_run, is_known);
            let is_short = secs(seconds) < SESSION_TIMEOUT;
            if is_short {
                for id in [A, B] {
                    run_until_received(&mut net, id, 10, secs(10));
                    assert_same_messages(
                        &messages(2, [40_000; 10]),
                        &node(&net, id).messages,
                        true,
                    );
                }
            }
            net.run_for(SESSION_TIMEOUT - secs(1)).unwrap();
            assert!(!accuses(&net, id), "{seconds} s");
            net.run_for(secs(3)).unwrap();
            // The other one has ended the session in its time; without an address that is all.
            let ended = |net: &Net, id| node(net, id).session_with(2 - id.0 as u8).is_none();
            assert!(if is_short || is_known {
                agree(&net)
            } else {
                ended(&net, id) && ended(&net, other)
            });
        }
    });
}

#[test]
fn a_dial_that_a_stop_interrupts_has_its_whole_time() {
    for before in [10, 70] {
        let mut net = nodes(3, LinkConfig::with_latency(millis(50)), 2);
        act(&mut net, A, |n, _| n.endpoint.add_peer(peer(2)).unwrap());
        // The answer is lost, or waits in the socket until the peer no longer knows of it.
        let a = net.addr(A);
        let b = net.addr(B);
        net.network().cut_one_way(b, a);
        dial(&mut net, A, 2);
        net.run_for(millis(before)).unwrap();
        net.network().heal_all();
        net.stop(A);
        net.run_for(secs(60)).unwrap();
        net.resume(A, true);
        net.run_until(secs(3), |net| agree(net)).unwrap();
        assert!(!accuses(&net, A));
    }
}
