//! Many nodes and daemons: what users asked for is reached, and then nothing moves.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use net_types::lock;

use super::chaos::{Node, create_with, kill, start};
use super::sim::Shared;
use crate::group::group_of;

const NODES: u64 = 50;
const DAEMONS: usize = 500;
/// Nodes that say that they run daemons and do not.
const LIARS: [u64; 3] = [3, 17, 40];

/// The nodes that run each daemon.
fn hosts(shared: &Arc<Shared>) -> BTreeMap<String, Vec<u64>> {
    let mut found = BTreeMap::<String, Vec<u64>>::new();
    let nodes = lock(&shared.nodes).clone();
    for (node, hosts) in nodes {
        for (name, _) in hosts.list().into_iter().filter(|(_, local)| local.phase == "running") {
            found.entry(name).or_default().push(node);
        }
    }
    found
}

pub(super) async fn settle(shared: &Arc<Shared>, daemons: usize) -> BTreeMap<String, Vec<u64>> {
    for _ in 0..600 {
        let found = hosts(shared);
        if found.len() == daemons && found.values().all(|nodes| nodes.len() == 1) {
            return found;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let found = hosts(shared);
    let doubled = found.iter().filter(|(_, nodes)| nodes.len() > 1).collect::<Vec<_>>();
    panic!("{} of {daemons} daemons run, {doubled:?} more than once", found.len());
}

#[tokio::test(start_paused = true)]
#[ignore = "cargo xtask test mesh-storms"]
async fn five_hundred_daemons_settle_on_fifty_nodes_and_then_nothing_happens() {
    let shared = Shared::new(11);
    lock(&shared.liars).extend(LIARS);
    let mut nodes: Vec<Node> = (0..NODES).map(|own| start(&shared, own)).collect();
    for number in 0..DAEMONS {
        let name = format!("daemon-{number}");
        create_with(&shared, &name, &[format!("{name}/clicks")], format!("{name}/totals")).await;
    }
    for _ in 0..30 {
        let own = shared.below(NODES);
        match shared.below(3) {
            0 => {
                lock(&shared.cut).insert(own);
                tokio::time::sleep(Duration::from_millis(shared.below(8_000))).await;
                lock(&shared.cut).remove(&own);
            }
            _ => {
                kill(&shared, own, &mut nodes[own as usize]);
                tokio::time::sleep(Duration::from_millis(shared.below(8_000))).await;
                nodes[own as usize] = start(&shared, own);
            }
        }
    }
    shared.is_calm.store(true, Ordering::Relaxed);
    settle(&shared, DAEMONS).await;
    // The balancer would try a node with false reports again every few minutes.
    lock(&shared.liars).clear();
    tokio::time::sleep(Duration::from_secs(1_200)).await;
    let before = settle(&shared, DAEMONS).await;
    let actions = shared.reconciler.actions();
    let calls = shared.calls.load(Ordering::Relaxed);
    tokio::time::sleep(Duration::from_secs(600)).await;
    assert_eq!(settle(&shared, DAEMONS).await, before, "a daemon has moved");
    assert_eq!(shared.reconciler.actions().last(), actions.last(), "a node did something");
    let calls = shared.calls.load(Ordering::Relaxed) - calls;
    assert!(calls == 0, "{calls} calls in ten quiet minutes");
    let mut loads = BTreeMap::<u64, usize>::new();
    before.values().flatten().for_each(|node| *loads.entry(*node).or_default() += 1);
    let most = loads.values().max().copied().unwrap_or(0);
    assert!(most <= 3 * DAEMONS / NODES as usize, "{loads:?}");
    assert!(before.keys().all(|name| group_of(name).1 == 0));
    drop(nodes);
    lock(&shared.nodes).clear();
}
