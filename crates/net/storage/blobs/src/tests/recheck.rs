//! Which nodes the periodic checks of a large mesh ask.

use std::collections::BTreeSet;
use std::time::Duration;

use net_node::NodeId;
use net_node::limits::POLLED_NODES;
use tokio::time::{Instant, sleep};

use super::rig::Rig;
use crate::Usage;
use crate::recheck::Notifier;

const NODES: usize = 12;

/// The other nodes that a node asks, if its last round began at `since`.
fn due(rig: &Rig, at: usize, since: Instant) -> BTreeSet<NodeId> {
    let due = rig.peers(at).due(Some(since), |_| true);
    due.into_iter().filter(|node| *node != rig.id(at)).collect()
}

/// Repeats something until it has worked: on a loaded machine, a node may be silent for a moment.
async fn until(what: &str, mut attempt: impl AsyncFnMut() -> bool) {
    for _ in 0..600 {
        if attempt().await {
            return;
        }
        sleep(Duration::from_millis(100)).await;
    }
    panic!("{what}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_round_asks_two_nodes_and_those_that_have_changed_or_all_after_a_failure() {
    let mut rig = Rig::new();
    rig.add(&"a".repeat(NODES)).await;
    until("idle nodes ask more than a few", async || {
        let asked = (0..NODES).flat_map(|at| due(&rig, at, Instant::now()));
        let asked: Vec<NodeId> = asked.collect();
        let watchers = |at| asked.iter().filter(|node| **node == rig.id(at)).count();
        (0..NODES).all(|at| watchers(at) == POLLED_NODES)
    })
    .await;

    let mut notifier = Notifier::default();
    let mut usage = Usage::default();
    let mut are_told = async |is_changed: bool| {
        let since = Instant::now();
        usage.piece_bytes += u64::from(is_changed);
        notifier.report_changes(rig.peers(0), &usage).await;
        (1..NODES).all(|at| due(&rig, at, since).contains(&rig.id(0)))
    };
    until("a change is not told", async || are_told(true).await).await;
    until("the same state is told again", async || !are_told(false).await).await;

    // The node stays a member.
    let polled = rig.peers(0).node.polled(&rig.peers(0).nodes());
    let dead = (0..NODES).find(|at| rig.id(*at) == polled[0]).unwrap();
    let dead_id = rig.id(dead);
    until("the node is not polled", async || {
        notifier.report_failures(rig.peers(0)).await;
        !rig.peers(0).is_away(dead_id)
    })
    .await;
    let since = Instant::now();
    rig.peers(dead).node.shutdown().await;
    let mut living = (0..NODES).filter(|at| *at != dead);
    let answer = rig.peers(0).ask::<_, Usage>(dead_id, "usage", &(), Duration::from_secs(1)).await;
    assert!(answer.is_err());
    notifier.report_failures(rig.peers(0)).await;
    let is_present = |at: &usize| !rig.peers(0).is_away(rig.id(*at));
    let asks_all = |at: usize| due(&rig, at, since).len() == NODES - 1;
    assert!(living.by_ref().filter(is_present).all(asks_all));
}
