//! Groups of replicas whose number changes, and standbys, while nodes are killed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use net_types::lock;

use super::chaos::{Node, ask, create_from, create_group, kill, operator, start};
use super::sim::Shared;
use crate::operator::read_history;
use crate::record::{DaemonCommand, Group, LogName, Spec};

const NODES: u64 = 5;
const EVENTS: usize = 300;

fn begin(seed: u64) -> (Arc<Shared>, Vec<Node>) {
    let shared = Shared::new(seed);
    let nodes = (0..NODES).map(|own| start(&shared, own)).collect();
    (shared, nodes)
}

async fn restart(shared: &Arc<Shared>, nodes: &mut [Node]) {
    let own = shared.below(NODES);
    kill(shared, own, &mut nodes[own as usize]);
    tokio::time::sleep(Duration::from_millis(shared.below(5_000))).await;
    nodes[own as usize] = start(shared, own);
}

/// How often each event was handled.
fn handled(shared: &Arc<Shared>) -> BTreeMap<usize, u32> {
    let mut counts = BTreeMap::new();
    for output in shared.events("small") {
        let event = std::str::from_utf8(&output).unwrap().parse().unwrap();
        *counts.entry(event).or_default() += 1;
    }
    counts
}

#[tokio::test(start_paused = true)]
async fn one_replica_handles_each_event_while_their_number_changes() {
    change_numbers(6).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "cargo xtask test mesh-storms"]
async fn one_replica_handles_each_event_with_many_seeds() {
    change_numbers(300).await;
}

async fn change_numbers(seeds: u64) {
    for seed in 0..seeds {
        let (shared, mut nodes) = begin(seed);
        let group = Group { replicas: 3, change: 1, held: Some(1), ..Group::default() };
        let key = if seed % 2 == 0 { "" } else { "user" }.to_owned();
        let inputs = vec![LogName { name: "images".to_owned() }];
        let output = "small".to_owned();
        let spec = Spec {
            program: "echo".to_owned(),
            inputs,
            output,
            key,
            is_running: true,
            ..Spec::default()
        };
        create_from(&shared, "counter", &spec, Some(group)).await;
        for number in 0..EVENTS {
            let field = if number % 10 == 0 { "other" } else { "user" };
            shared.append("images", format!(r#"{{"{field}":{}}}"#, shared.below(7)).into());
            tokio::time::sleep(Duration::from_millis(shared.below(100))).await;
            match shared.below(30) {
                0 => {
                    let replicas = 1 + shared.below(5) as u32;
                    ask(&shared, DaemonCommand::Scale { replicas, standbys: 0 }).await;
                }
                1 => restart(&shared, &mut nodes).await,
                _ => {}
            }
        }
        for _ in 0..600 {
            if handled(&shared).len() >= EVENTS {
                break;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        let handled = handled(&shared);
        let missing: Vec<_> = (0..EVENTS).filter(|event| !handled.contains_key(event)).collect();
        let doubled: Vec<_> = handled.iter().filter(|(_, count)| **count > 1).collect();
        if !missing.is_empty() || !doubled.is_empty() {
            let mut groups = Vec::new();
            for index in 0..5 {
                let found =
                    read_history(&operator(&shared), &crate::group::replica("counter", index))
                        .await;
                groups
                    .push(found.map(|found| (found.host, found.read, found.group, found.stopped)));
            }
            let hosts = lock(&shared.nodes).clone();
            let doing: Vec<_> = hosts.iter().map(|(node, hosts)| (node, hosts.list())).collect();
            let actions = shared.reconciler.actions();
            panic!(
                "seed {seed}: missing {missing:?}, doubled {doubled:?}, {groups:?} on {doing:#?} after {actions:#?}"
            );
        }
        drop(nodes);
        lock(&shared.nodes).clear();
    }
}

#[tokio::test(start_paused = true)]
async fn a_standby_takes_over_and_another_one_is_found() {
    for seed in 0..10 {
        let (shared, mut nodes) = begin(seed);
        shared.is_calm.store(true, Ordering::Relaxed);
        let group = Group { standbys: 2, ..Group::default() };
        let inputs = ["images".to_owned()];
        let output = "small".to_owned();
        create_group(&shared, ("echo", "counter"), &inputs, output, Some(group)).await;
        let phases = |phase: &str| {
            let nodes = lock(&shared.nodes).clone();
            let is_meant = |hosts: &Arc<crate::hosts::Hosts<_>>| {
                hosts.list().get("counter").is_some_and(|local| local.phase == phase)
            };
            nodes.iter().filter(|(_, hosts)| is_meant(hosts)).map(|(node, _)| *node).collect()
        };
        let settled = async || {
            for _ in 0..300 {
                let hosts: Vec<u64> = phases("running");
                let standbys: Vec<u64> = phases("standby");
                if hosts.len() == 1 && standbys.len() == 2 {
                    return (hosts[0], standbys);
                }
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            panic!("seed {seed}: {:?} run, {:?} stand by", phases("running"), phases("standby"));
        };
        for round in 0..5 {
            let (host, standbys) = settled().await;
            shared.append("images", round.to_string().into());
            kill(&shared, host, &mut nodes[host as usize]);
            let next = loop {
                if let Some(next) = phases("running").first() {
                    break *next;
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            };
            assert!(standbys.contains(&next), "seed {seed}: node {next} had no state");
            nodes[host as usize] = start(&shared, host);
        }
        settled().await;
        // A new standby may be ready before the new host has handled the last event.
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert!((0..5).all(|event| handled(&shared).get(&event) == Some(&1)), "seed {seed}");
        drop(nodes);
        lock(&shared.nodes).clear();
    }
}
