//! Forks and skipped events, while nodes are killed and answers get lost.

use std::sync::Arc;
use std::time::Duration;

use net_types::lock;
use tokio::time::sleep;

use super::chaos::{Node, ask, create_group, kill, operator, start};
use super::sim::Shared;
use crate::forks::{first_records, lineage};
use crate::history::History;
use crate::operator::{create, read_history};
use crate::record::{DaemonCommand, Group, Skip, Spec};

async fn begin(seed: u64) -> (Arc<Shared>, Vec<Node>) {
    let shared = Shared::new(seed);
    let nodes = (0..3).map(|own| start(&shared, own)).collect();
    let group = Some(Group { standbys: 1, ..Group::default() });
    create_group(&shared, ("total", "counter"), &["in".to_owned()], "counter".to_owned(), group)
        .await;
    shared.append("in", "a".into());
    assert_totals(&shared, "counter", 1, 1).await;
    (shared, nodes)
}

async fn history(shared: &Arc<Shared>, name: &str) -> History {
    loop {
        if let Ok(history) = read_history(&operator(shared), name).await {
            return history;
        }
    }
}

async fn restart_host(shared: &Arc<Shared>, nodes: &mut [Node], name: &str) {
    let own = history(shared, name).await.host.unwrap_or(0);
    kill(shared, own, &mut nodes[own as usize]);
    sleep(Duration::from_millis(shared.below(4_000))).await;
    nodes[own as usize] = start(shared, own);
}

async fn assert_totals(shared: &Arc<Shared>, log: &str, first: u64, last: u64) {
    sleep(Duration::from_secs(90)).await;
    assert_eq!(
        shared.events(log),
        (first..=last).map(|total| total.to_string()).collect::<Vec<_>>()
    );
}

async fn fork(shared: &Arc<Shared>, parent: &str, name: &str) -> u64 {
    let spec = Spec { output: name.to_owned(), ..history(shared, parent).await.spec.unwrap() };
    loop {
        if let Ok((spec, records)) =
            first_records(&operator(shared), parent, name, spec.clone()).await
        {
            while create(&operator(shared), name, &spec, records.clone()).await.is_err() {}
            return spec.lineage[0].point.read[0];
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_fork_continues_at_its_event_and_proves_its_origin_without_its_parent() {
    for seed in 0..4 {
        let (shared, mut nodes) = begin(seed).await;
        let feeding = shared.clone();
        tokio::spawn(async move {
            for _ in 1..100 {
                feeding.append("in", "a".into());
                sleep(Duration::from_millis(100)).await;
            }
        });
        sleep(Duration::from_secs(2)).await;
        let child = fork(&shared, "counter", "child").await;
        shared.recreate("daemon/counter");
        restart_host(&shared, &mut nodes, "child").await;
        let grandchild = fork(&shared, "child", "grandchild").await;
        assert!((2..100).contains(&child), "seed {seed}");
        assert_totals(&shared, "child", child + 1, 100).await;
        assert_totals(&shared, "grandchild", grandchild + 1, 100).await;

        let mut proofs = history(&shared, "grandchild").await.spec.unwrap().lineage;
        let verdicts = async |name, proofs| {
            let ancestors = lineage(&operator(&shared), name, proofs).await;
            ancestors
                .iter()
                .map(|it| (it.is_present.unwrap(), it.fault.is_none()))
                .collect::<Vec<_>>()
        };
        assert_eq!(verdicts("grandchild", proofs.clone()).await, [(true, true), (false, true)]);
        proofs[1].point.read[0] += 1;
        assert_eq!(verdicts("outsider", proofs).await, [(true, false), (false, false)]);
        drop(nodes);
        lock(&shared.nodes).clear();
    }
}

#[tokio::test(start_paused = true)]
async fn all_nodes_agree_whether_an_event_was_skipped() {
    for seed in 0..6 {
        let (shared, mut nodes) = begin(seed).await;
        let log = history(&shared, "counter").await.inputs.remove(0);
        for sequence in 1..=30 {
            // The skip of a good event races with the host.
            shared.append("in", if sequence % 10 == 0 { "poison" } else { "a" }.into());
            sleep(Duration::from_millis(shared.below(60))).await;
            ask(&shared, DaemonCommand::Skip { skip: Skip { log: log.clone(), sequence } }).await;
            if sequence % 4 == 0 {
                restart_host(&shared, &mut nodes, "counter").await;
            }
            sleep(Duration::from_millis(shared.below(3_000))).await;
        }
        shared.append("in", "a".into());
        let skipped = history(&shared, "counter").await.skips().len() as u64;
        assert!((4..30).contains(&skipped), "seed {seed}: {skipped}");
        assert_totals(&shared, "counter", 1, 32 - skipped).await;
        drop(nodes);
        lock(&shared.nodes).clear();
    }
}
