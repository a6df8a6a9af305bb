//! A counter that is moved, updated and stopped while its hosts are killed and cut off: each event is counted
//! once, and each total is put out once.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net_chain::Ledger;
use net_reconcile::Running;
use net_types::lock;

use super::sim::{Shared, SimWorld, sum};
use crate::hosts::Hosts;
use crate::placement::Balancer;
use crate::record::{DaemonCommand, Group, LogName, Record, Spec};
use crate::supervisor::{Seen, Supervisor};
use crate::{letter, operator};

const NODES: u64 = 4;
const EVENTS: usize = 400;
/// Something that others append to the log of outputs.
const STRANGE: &str = "hello";
const INPUTS: [&str; 2] = ["clicks", "keys"];

pub(super) struct Node(Option<[Running; 2]>);

pub(super) fn start(shared: &Arc<Shared>, own: u64) -> Node {
    let world = SimWorld { own, shared: shared.clone() };
    lock(&shared.nodes).insert(own, Arc::new(Hosts::new(world.clone())));
    let balancer = shared.reconciler.run(Balancer::new(world.clone()));
    Node(Some([balancer, shared.reconciler.run(Supervisor::new(world, Seen::default()))]))
}

pub(super) fn kill(shared: &Arc<Shared>, own: u64, node: &mut Node) {
    node.0.take();
    if let Some(hosts) = lock(&shared.nodes).remove(&own) {
        hosts.clear();
    }
}

/// An operator who reaches the mesh.
pub(super) fn operator(shared: &Arc<Shared>) -> SimWorld {
    SimWorld { own: 99, shared: shared.clone() }
}

async fn create(shared: &Arc<Shared>, name: &str) {
    let inputs = INPUTS.map(|input| format!("{name}/{input}"));
    create_with(shared, name, &inputs, format!("{name}/totals")).await;
}

pub(super) async fn create_with(
    shared: &Arc<Shared>,
    name: &str,
    inputs: &[String],
    output: String,
) {
    create_group(shared, ("1", name), inputs, output, None).await;
}

pub(super) async fn create_group(
    shared: &Arc<Shared>,
    (program, name): (&str, &str),
    inputs: &[String],
    output: String,
    group: Option<Group>,
) {
    let spec = Spec {
        program: program.to_owned(),
        inputs: inputs.iter().map(|name| LogName { name: name.clone() }).collect(),
        output,
        is_running: true,
        ..Spec::default()
    };
    create_from(shared, name, &spec, group).await;
}

pub(super) async fn create_from(
    shared: &Arc<Shared>,
    name: &str,
    spec: &Spec,
    group: Option<Group>,
) {
    let group: Vec<_> = group.into_iter().map(|group| Record::Grouped { group }).collect();
    // The answer may have been lost.
    while operator::create(&operator(shared), name, spec, group.clone()).await.is_err() {}
}

pub(super) async fn ask(shared: &Arc<Shared>, ask: DaemonCommand) {
    while operator::ask(&operator(shared), "counter", ask.clone()).await.is_err() {}
}

/// Does something to the nodes or the daemon.
async fn disturb(shared: &Arc<Shared>, nodes: &mut [Node]) {
    let own = shared.below(NODES);
    match shared.below(10) {
        0..3 => ask(shared, DaemonCommand::move_to(own, "test")).await,
        3..5 => {
            let hosts = lock(&shared.nodes).get(&own).cloned();
            if let Some(hosts) = hosts.filter(|_| shared.below(2) == 0) {
                // It has some time to stop.
                let _ = tokio::time::timeout(Duration::from_secs(2), hosts.leave()).await;
            }
            kill(shared, own, &mut nodes[own as usize]);
            tokio::time::sleep(Duration::from_millis(shared.below(6_000))).await;
            nodes[own as usize] = start(shared, own);
        }
        5..8 => {
            lock(&shared.cut).insert(own);
            tokio::time::sleep(Duration::from_millis(shared.below(8_000))).await;
            lock(&shared.cut).remove(&own);
        }
        8 => {
            // Nodes refuse a program that does not start. Before the first run there is none to return to.
            let has_run = !shared.events("counter/totals").is_empty();
            let program = ["1", "2", "broken"][shared.below(2 + u64::from(has_run)) as usize];
            ask(shared, DaemonCommand::Program { program: program.to_owned() }).await;
        }
        _ => {
            ask(shared, DaemonCommand::Stop {}).await;
            tokio::time::sleep(Duration::from_millis(shared.below(2_000))).await;
            ask(shared, DaemonCommand::Start {}).await;
        }
    }
}

/// Each output follows from the one before by the next event of either input, so that none is missing, doubled
/// or out of order.
pub(super) fn check(seed: u64, outputs: &[Bytes]) {
    let mut next = [0, 0];
    let mut before = 0;
    for (number, output) in outputs.iter().enumerate() {
        let text = String::from_utf8(output.to_vec()).unwrap();
        let found: u64 = text.split(' ').nth(1).unwrap().parse().unwrap();
        let input = (0..2).find(|input| sum(before, *input, next[*input as usize]) == found);
        let input = input.unwrap_or_else(|| panic!("seed {seed}: output {number} does not follow"));
        next[input as usize] += 1;
        before = found;
    }
}

async fn run(seed: u64) {
    let shared = Shared::new(seed);
    let mut nodes: Vec<Node> = (0..NODES).map(|own| start(&shared, own)).collect();
    create(&shared, "counter").await;
    let feeding = shared.clone();
    let feeder = tokio::spawn(async move {
        for number in 0..EVENTS {
            let input = INPUTS[feeding.below(2) as usize];
            feeding.append(&format!("counter/{input}"), number.to_string().into());
            if feeding.below(20) == 0 {
                feeding.append("counter/totals", STRANGE.into());
            }
            tokio::time::sleep(Duration::from_millis(feeding.below(200))).await;
        }
    });
    while !feeder.is_finished() {
        tokio::time::sleep(Duration::from_millis(shared.below(2_000))).await;
        disturb(&shared, &mut nodes).await;
    }
    let outputs = || {
        let mut outputs = shared.events("counter/totals");
        outputs.retain(|output| output != STRANGE);
        outputs
    };
    let totals = || outputs().len();
    for _ in 0..600 {
        if totals() >= EVENTS {
            break;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    if totals() < EVENTS {
        let mut history = operator::read_history(&operator(&shared), "counter").await.unwrap();
        history.steps.clear();
        let hosts = lock(&shared.nodes).clone();
        let doing: Vec<_> = hosts.iter().map(|(node, hosts)| (node, hosts.list())).collect();
        panic!("seed {seed}: {} outputs, and then {history:#?} on {doing:#?}", totals());
    }
    check(seed, &outputs());
    let mut ledger = Ledger::default();
    let chained = |event: &Bytes| !letter::is_letter(event);
    for event in shared.events("daemon/counter").into_iter().filter(chained) {
        ledger.take(&event).unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
    }
    let (_, chain) = ledger.chains().next().unwrap();
    assert!(chain.forks().is_empty() && ledger.unsigned() == 0, "seed {seed}");
    drop(nodes);
    lock(&shared.nodes).clear();
}

#[tokio::test(start_paused = true)]
async fn every_event_is_counted_once_whatever_happens() {
    for seed in 0..8 {
        run(seed).await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "cargo xtask test mesh-storms"]
async fn every_event_is_counted_once_with_many_seeds() {
    for seed in (8..30).chain(1_000..1_200) {
        run(seed).await;
    }
}

/// Ten nodes that come and go, and five daemons for each.
#[tokio::test(start_paused = true)]
async fn fifty_daemons_survive_the_churn_of_ten_nodes() {
    const EACH: usize = 10;
    let shared = Shared::new(7);
    let mut nodes: Vec<Node> = (0..10).map(|own| start(&shared, own)).collect();
    let names: Vec<String> = (0..50).map(|number| format!("counter-{number}")).collect();
    for name in &names {
        create(&shared, name).await;
    }
    for round in 0..EACH {
        for name in &names {
            let input = INPUTS[shared.below(2) as usize];
            shared.append(&format!("{name}/{input}"), round.to_string().into());
        }
        let own = shared.below(10);
        kill(&shared, own, &mut nodes[own as usize]);
        tokio::time::sleep(Duration::from_millis(shared.below(4_000))).await;
        nodes[own as usize] = start(&shared, own);
    }
    let outputs = |name: &String| shared.events(&format!("{name}/totals"));
    for _ in 0..600 {
        if names.iter().all(|name| outputs(name).len() >= EACH) {
            break;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    for name in &names {
        assert_eq!(outputs(name).len(), EACH, "{name}");
        check(7, &outputs(name));
    }
    drop(nodes);
    lock(&shared.nodes).clear();
}
