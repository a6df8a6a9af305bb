//! Daemons whose logs others write, remove and create again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use net_types::lock;

use super::chaos::{Node, ask, create_with, kill, operator, start};
use super::sim::Shared;
use crate::history::History;
use crate::host::Local;
use crate::operator;
use crate::record::DaemonCommand;

pub(super) const NODES: u64 = 3;

pub(super) fn begin(seed: u64) -> (Arc<Shared>, Vec<Node>) {
    let shared = Shared::new(seed);
    let nodes = (0..NODES).map(|own| start(&shared, own)).collect();
    (shared, nodes)
}

/// Waits until something is true. The clock runs as fast as the world does.
pub(super) async fn until(what: &str, is_true: impl Fn() -> bool) {
    for _ in 0..3_000 {
        if is_true() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    panic!("{what}");
}

pub(super) async fn read_history(shared: &Arc<Shared>) -> History {
    loop {
        if let Ok(history) = operator::read_history(&operator(shared), "counter").await {
            return history;
        }
    }
}

/// Kills a node and starts it again.
async fn restart(shared: &Arc<Shared>, nodes: &mut [Node]) {
    let own = shared.below(NODES);
    kill(shared, own, &mut nodes[own as usize]);
    tokio::time::sleep(Duration::from_millis(shared.below(6_000))).await;
    nodes[own as usize] = start(shared, own);
}

pub(super) fn end(shared: &Arc<Shared>, nodes: &mut [Node]) {
    (0..).zip(nodes).for_each(|(own, node)| kill(shared, own, node));
}

/// Both count the same events, so that their outputs are equal, and are to be at the same positions.
#[tokio::test(start_paused = true)]
async fn daemons_never_take_equal_outputs_of_others_for_theirs() {
    const EVENTS: usize = 40;
    for seed in 0..10 {
        let (shared, mut nodes) = begin(seed);
        for name in ["one", "two"] {
            create_with(&shared, name, &["clicks".to_owned()], "alerts".to_owned()).await;
        }
        for number in 0..EVENTS {
            shared.append("clicks", number.to_string().into());
            tokio::time::sleep(Duration::from_millis(shared.below(500))).await;
            if number % 10 == 9 {
                restart(&shared, &mut nodes).await;
            }
        }
        until("an output is missing", || shared.events("alerts").len() >= 2 * EVENTS).await;
        let mut counts = BTreeMap::new();
        for output in shared.events("alerts") {
            *counts.entry(output).or_insert(0) += 1;
        }
        assert!(counts.len() == EVENTS && counts.values().all(|count| *count == 2), "seed {seed}");
        end(&shared, &mut nodes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_daemon_stops_when_its_input_is_created_again_and_starts_with_its_first_event() {
    for seed in 0..10 {
        let (shared, mut nodes) = begin(seed);
        let outputs = || shared.events("totals").len();
        create_with(&shared, "counter", &["clicks".to_owned()], "totals".to_owned()).await;
        (0..5).for_each(|_| shared.append("clicks", "old".into()));
        until("events are not handled", || outputs() == 5).await;
        shared.recreate("clicks");
        (0..7).for_each(|_| shared.append("clicks", "new".into()));
        if seed % 2 == 0 {
            restart(&shared, &mut nodes).await;
        }
        let reason = loop {
            let history = read_history(&shared).await;
            if let Some(reason) = history.stopped.filter(|_| history.host.is_none()) {
                break reason;
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        };
        assert!(reason.contains("clicks was removed and created again"), "{reason}");
        assert_eq!(outputs(), 5, "seed {seed}");
        ask(&shared, DaemonCommand::Start {}).await;
        until("the new events are not handled", || outputs() == 12).await;
        restart(&shared, &mut nodes).await;
        shared.append("clicks", "new".into());
        until("the next event is not handled", || outputs() == 13).await;
        assert_eq!(read_history(&shared).await.stopped, None);
        end(&shared, &mut nodes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_daemon_writes_to_another_output_log_only_once_it_is_started_again() {
    let (shared, mut nodes) = begin(1);
    create_with(&shared, "counter", &["clicks".to_owned()], "totals".to_owned()).await;
    (0..5).for_each(|_| shared.append("clicks", "one".into()));
    until("events are not handled", || shared.events("totals").len() == 5).await;
    let before = shared.events("totals");
    shared.recreate("totals");
    shared.append("clicks", "one".into());
    let is_stopped = || !is_any(&shared, |_| true);
    until("the daemon does not stop", is_stopped).await;
    assert!(read_history(&shared).await.stopped.unwrap().contains("the output log totals"));
    assert!(shared.events("totals").is_empty());
    ask(&shared, DaemonCommand::Start {}).await;
    until("the next event is not handled", || !shared.events("totals").is_empty()).await;
    assert!(shared.events("totals").iter().all(|output| !before[..4].contains(output)));
    end(&shared, &mut nodes);
}

/// Whether a node does something for the daemon.
fn is_any(shared: &Arc<Shared>, is_meant: impl Fn(&Local) -> bool) -> bool {
    let hosts = lock(&shared.nodes).clone();
    hosts.values().any(|hosts| hosts.list().get("counter").is_some_and(&is_meant))
}

#[tokio::test(start_paused = true)]
async fn a_daemon_says_why_it_waits_and_moves_all_the_same() {
    for seed in 0..10 {
        let (shared, mut nodes) = begin(seed);
        create_with(&shared, "counter", &["clicks".to_owned()], "totals".to_owned()).await;
        let outputs = || shared.events("totals").len();
        shared.append("clicks", "one".into());
        until("the event is not handled", || outputs() == 1).await;
        let waits = |reason: &str| {
            is_any(&shared, |local| {
                local.phase == "waiting" && local.reason.as_deref() == Some(reason)
            })
        };
        for (log, reason) in [
            ("clicks", "the input log \"clicks\": no node leads it"),
            ("totals", "the output log \"totals\": no node leads it"),
        ] {
            lock(&shared.faults).insert(log.to_owned(), "no node leads it");
            shared.append("clicks", "one".into());
            until(reason, || waits(reason)).await;
            let host = read_history(&shared).await.host.unwrap();
            let next = (host + 1) % NODES;
            if log == "totals" {
                ask(&shared, DaemonCommand::move_to(next, "test")).await;
                while read_history(&shared).await.host != Some(next) {}
                until(reason, || waits(reason)).await;
            }
            lock(&shared.faults).clear();
            let runs = || is_any(&shared, |local| local.phase == "running");
            until("the daemon does not run on", runs).await;
        }
        until("an output is missing", || outputs() == 3).await;
        end(&shared, &mut nodes);
    }
}
