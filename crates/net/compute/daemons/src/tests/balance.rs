//! A mesh through a rolling restart, growth and a slow zone: its load evens out, and then nothing moves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use net_reconcile::{Conditions, Freeze};
use net_types::{UnixMillis, lock};
use tokio::time::sleep;

use super::chaos::{Node, check, create_with, kill, start};
use super::fleet::settle;
use super::nodes::zone;
use super::sim::Shared;

struct Fleet {
    shared: Arc<Shared>,
    names: Vec<String>,
    events: BTreeMap<String, usize>,
}

impl Fleet {
    /// Lets time pass while events arrive. Fails if two daemons move at once.
    async fn work(&mut self, seconds: u64) {
        for _ in 0..seconds {
            let name = &self.names[self.shared.below(self.names.len() as u64) as usize];
            self.shared.append(&format!("{name}/in"), "click".into());
            *self.events.entry(name.clone()).or_default() += 1;
            sleep(Duration::from_millis(997)).await;
            let all: Vec<_> =
                lock(&self.shared.nodes).values().flat_map(|it| it.list().into_values()).collect();
            let moving = all.iter().filter_map(|it| it.hosting.as_ref()?.1.target);
            assert!(moving.count() <= 1, "two daemons move at once");
        }
    }

    async fn loads(&self) -> BTreeMap<u64, usize> {
        let mut loads = BTreeMap::new();
        let hosts = settle(&self.shared, self.names.len()).await;
        hosts.into_values().flatten().for_each(|node| *loads.entry(node).or_default() += 1);
        loads
    }

    /// Fails unless just these nodes have daemons, each within a fifth of the mean.
    async fn assert_even(&self, nodes: impl Iterator<Item = u64>) {
        let nodes: BTreeSet<_> = nodes.collect();
        let loads = self.loads().await;
        let mean = self.names.len() as f64 / nodes.len() as f64;
        let is_even = loads.values().all(|load| (*load as f64 - mean).abs() <= mean / 5.0);
        assert!(is_even && loads.keys().eq(&nodes), "{loads:?}");
    }
}

async fn run(count: u64, daemons: usize) {
    let shared = Shared::new(5);
    let first = count * 3 / 5;
    shared.is_calm.store(true, Ordering::Relaxed);
    let mut nodes: Vec<Node> = (0..first).map(|own| start(&shared, own)).collect();
    let names: Vec<_> = (0..daemons).map(|number| format!("d{number}")).collect();
    for name in &names {
        create_with(&shared, name, &[format!("{name}/in")], format!("{name}/out")).await;
    }
    let mut fleet = Fleet { shared: shared.clone(), names, events: BTreeMap::new() };
    for own in 0..first {
        kill(&shared, own, &mut nodes[own as usize]);
        fleet.work(10).await;
        nodes[own as usize] = start(&shared, own);
    }
    fleet.work(900).await;
    fleet.assert_even(0..first).await;

    let freeze =
        Some(Freeze { reason: String::new(), by: String::new(), until: UnixMillis(u64::MAX) });
    shared.reconciler.set_conditions(Conditions { freeze, ..Conditions::default() });
    nodes.extend((first..count).map(|own| start(&shared, own)));
    fleet.work(120).await;
    fleet.assert_even(0..first).await;
    shared.reconciler.set_conditions(Conditions::default());
    fleet.work(600).await;
    fleet.assert_even(0..count).await;

    // The balancer itself is in this zone.
    *lock(&shared.slow_zone) = Some(0);
    fleet.work(600).await;
    fleet.assert_even((0..count).filter(|node| zone(*node) != 0)).await;
    *lock(&shared.slow_zone) = None;
    fleet.work(900).await;
    fleet.assert_even(0..count).await;

    let hosts = settle(&shared, daemons).await;
    let action = shared.reconciler.actions().pop();
    fleet.work(3_600).await;
    assert_eq!(
        (settle(&shared, daemons).await, shared.reconciler.actions().pop()),
        (hosts, action)
    );
    for (name, events) in &fleet.events {
        let outputs = shared.events(&format!("{name}/out"));
        assert_eq!(outputs.len(), *events, "{name}");
        check(5, &outputs);
    }
    drop(nodes);
    lock(&shared.nodes).clear();
}

#[tokio::test(start_paused = true)]
async fn daemons_do_not_pile_up_while_nodes_stall_and_spread_again_afterwards() {
    let shared = Shared::new(5);
    shared.is_calm.store(true, Ordering::Relaxed);
    let mut nodes: Vec<Node> = (0..4).map(|own| start(&shared, own)).collect();
    let names: Vec<_> = (0..12).map(|number| format!("d{number}")).collect();
    for name in &names {
        create_with(&shared, name, &[format!("{name}/in")], format!("{name}/out")).await;
    }
    let mut fleet = Fleet { shared: shared.clone(), names, events: BTreeMap::new() };
    fleet.work(600).await;
    fleet.assert_even(0..4).await;

    kill(&shared, 1, &mut nodes[1]);
    fleet.work(8).await;
    nodes[1] = start(&shared, 1);
    for stalled in [2, 3] {
        lock(&shared.cut).insert(stalled);
        fleet.work(8).await;
        lock(&shared.cut).clear();
    }
    let loads = fleet.loads().await;
    assert!(loads.values().all(|load| *load <= 8), "{loads:?}");
    fleet.work(90).await;
    fleet.assert_even(0..4).await;
    for (name, events) in &fleet.events {
        assert_eq!(shared.events(&format!("{name}/out")).len(), *events, "{name}");
    }
    drop(nodes);
    lock(&shared.nodes).clear();
}

#[tokio::test(start_paused = true)]
async fn five_nodes_even_their_load() {
    run(5, 20).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "cargo xtask test mesh-storms"]
async fn fifty_nodes_even_their_load() {
    run(50, 500).await;
}
