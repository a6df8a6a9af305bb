//! Daemons whose logs drop events, or are recovered.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::chaos::{Node, ask, create_group, kill, operator, start};
use super::logs::{begin, end, read_history, until};
use super::sim::Shared;
use crate::record::{DaemonCommand, Group};
use crate::{journal, operator};

const LOGS: [&str; 3] = ["clicks", "totals", "daemon/counter"];

fn outputs(shared: &Shared) -> Vec<u64> {
    let number = |output: &bytes::Bytes| std::str::from_utf8(output).unwrap().parse().unwrap();
    shared.events("totals").iter().map(number).collect()
}

fn has_line(shared: &Shared, text: &str) -> bool {
    let history = shared.events("daemon/counter");
    history.iter().filter_map(journal::line_of).any(|line| line.contains(text))
}

/// Appends events, and waits until the log of outputs has so many.
async fn count(shared: &Shared, events: usize, total: usize) {
    (0..events).for_each(|_| shared.append("clicks", "one".into()));
    until("an output is missing", || outputs(shared).len() >= total).await;
}

/// A counter that has handled five events, which no saved state has.
async fn counter(seed: u64) -> (Arc<Shared>, Vec<Node>) {
    let (shared, nodes) = begin(seed);
    // Lost answers would give the host time to save its state.
    shared.is_calm.store(true, Ordering::Relaxed);
    let inputs = ["clicks".to_owned()];
    create_group(&shared, ("total", "counter"), &inputs, "totals".to_owned(), None).await;
    count(&shared, 5, 5).await;
    (shared, nodes)
}

/// Kills the host, and starts its node again.
async fn kill_host(shared: &Arc<Shared>, nodes: &mut [Node], meanwhile: impl FnOnce()) {
    let host = read_history(shared).await.host.unwrap();
    kill(shared, host, &mut nodes[host as usize]);
    meanwhile();
    nodes[host as usize] = start(shared, host);
}

#[tokio::test(start_paused = true)]
async fn a_daemon_stops_when_handled_events_are_dropped_before_its_state_is_saved() {
    for seed in 0..10 {
        let (shared, mut nodes) = counter(seed).await;
        kill_host(&shared, &mut nodes, || shared.trim("clicks", 4)).await;
        shared.append("clicks", "one".into());
        until("it does not stop", || {
            has_line(&shared, "stopped: the log clicks has dropped its events 0 to 3")
        })
        .await;
        let history = read_history(&shared).await;
        assert!(
            history.stopped.unwrap().contains("daemon start counter") && history.host.is_none()
        );
        assert_eq!(outputs(&shared), [1, 2, 3, 4, 5], "seed {seed}");
        ask(&shared, DaemonCommand::Start {}).await;
        count(&shared, 0, 6).await;
        assert!(has_line(&shared, "continues although"));
        // The loss is accepted once.
        kill_host(&shared, &mut nodes, || ()).await;
        count(&shared, 1, 7).await;
        assert_eq!(outputs(&shared)[5..], [2, 3], "seed {seed}");
        end(&shared, &mut nodes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_daemon_whose_quota_is_full_can_be_stopped_and_loses_nothing() {
    for seed in 0..10 {
        let (shared, mut nodes) = counter(seed).await;
        shared.is_full.store(true, Ordering::Relaxed);
        tokio::time::sleep(Duration::from_secs(120)).await;
        count(&shared, 1, 6).await;
        ask(&shared, DaemonCommand::Stop {}).await;
        until("it does not stop", || has_line(&shared, "ended without saving its state")).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!(read_history(&shared).await.host, None);
        ask(&shared, DaemonCommand::Start {}).await;
        count(&shared, 1, 7).await;
        assert_eq!(outputs(&shared), [1, 2, 3, 4, 5, 6, 7], "seed {seed}");
        end(&shared, &mut nodes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_does_not_start_a_replica_that_lacks_events() {
    let (shared, mut nodes) = begin(1);
    shared.is_calm.store(true, Ordering::Relaxed);
    let group = Group { replicas: 2, change: 1, held: Some(1), ..Group::default() };
    let inputs = ["clicks".to_owned()];
    create_group(&shared, ("total", "counter"), &inputs, "totals".to_owned(), Some(group)).await;
    count(&shared, 1, 1).await;
    // After a pause, each replica saves its state with its next event. The event after that stays unsaved.
    tokio::time::sleep(Duration::from_secs(120)).await;
    count(&shared, 2, 3).await;
    count(&shared, 1, 4).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    end(&shared, &mut nodes);
    shared.append("clicks", "one".into());
    shared.trim("clicks", 4);
    nodes = (0..3).map(|own| start(&shared, own)).collect();
    for _ in 0..2 {
        tokio::time::sleep(Duration::from_secs(120)).await;
        // A new leader of the group's history visits all replicas.
        end(&shared, &mut nodes);
        nodes = (0..3).map(|own| start(&shared, own)).collect();
    }
    let replica = operator::read_history(&operator(&shared), "counter/1").await.unwrap();
    assert!(replica.needs_person() && !replica.is_wanted());
    assert!(read_history(&shared).await.is_wanted());
    end(&shared, &mut nodes);
}

#[tokio::test(start_paused = true)]
async fn events_that_were_dropped_before_they_were_read_stop_no_later_host() {
    for seed in 0..10 {
        let (shared, mut nodes) = counter(seed).await;
        tokio::time::sleep(Duration::from_secs(120)).await;
        (0..4).for_each(|_| shared.append("clicks", "one".into()));
        shared.trim("clicks", 8);
        count(&shared, 0, 6).await;
        assert!(has_line(&shared, "has dropped its events 5 to 7"));
        kill_host(&shared, &mut nodes, || ()).await;
        count(&shared, 1, 7).await;
        assert_eq!(outputs(&shared), [1, 2, 3, 4, 5, 6, 7], "seed {seed}");
        end(&shared, &mut nodes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_daemon_continues_after_a_recovery_of_all_its_logs() {
    for seed in 0..10 {
        let (shared, mut nodes) = counter(seed).await;
        shared.is_calm.store(false, Ordering::Relaxed);
        let recover = || LOGS.iter().for_each(|log| shared.recover(log, 0));
        match seed % 2 {
            0 => recover(),
            _ => kill_host(&shared, &mut nodes, recover).await,
        }
        count(&shared, 1, 6).await;
        kill_host(&shared, &mut nodes, recover).await;
        count(&shared, 2, 8).await;
        assert_eq!(outputs(&shared), [1, 2, 3, 4, 5, 6, 7, 8], "seed {seed}");
        end(&shared, &mut nodes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_daemon_continues_and_says_so_when_a_recovery_loses_its_events() {
    for seed in 0..10 {
        let (shared, mut nodes) = counter(seed).await;
        kill_host(&shared, &mut nodes, || shared.recover("clicks", 2)).await;
        until("it says nothing", || has_line(&shared, "continues although the log clicks was"))
            .await;
        count(&shared, 1, 6).await;
        assert_eq!(outputs(&shared), [1, 2, 3, 4, 5, 4], "seed {seed}");

        // The running host is ahead of its history now.
        shared.recover("daemon/counter", 1);
        count(&shared, 1, 8).await;
        assert_eq!(outputs(&shared)[5..], [4, 4, 5], "seed {seed}");
        assert!(has_line(&shared, "writes their outputs twice"));
        end(&shared, &mut nodes);
    }
}
