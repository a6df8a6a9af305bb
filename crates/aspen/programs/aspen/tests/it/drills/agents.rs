//! Drills with agents, which hold the logs and files and run the daemons of all probes.

use tempfile::TempDir;

use super::cluster::{Cluster, NODES, Shells};
use super::harness::Drill;

/// The five share one of three zones. Copies on five machines of all zones could be a log's majority.
#[test]
#[ignore = "cargo xtask test thirty"]
fn five_of_27_agents_and_the_leader_are_killed() {
    let folder = TempDir::new().unwrap();
    let mut drill =
        Drill::start_on(&folder, |flags| Cluster::init(folder.path(), flags, Shells::default()));
    let agents = 4..=30;
    for id in agents.clone() {
        drill.cluster.add_agent(id, id % 3);
    }
    let cluster = &drill.cluster;
    for id in NODES {
        cluster.admin(&format!("admin drain --force --node {id}"));
        cluster.admin(&format!("admin drop-replicas --yes --node {id}"));
    }
    drill.write_all();
    let lost: Vec<u64> = agents.step_by(3).take(5).chain([cluster.leader()]).collect();
    drill.while_writing(|| {
        lost.iter().for_each(|id| cluster.kill(*id));
        drill.wait_for_writes();
        lost.iter().for_each(|id| cluster.restart(*id));
    });
    for id in NODES {
        cluster.admin(&format!("admin uncordon --node {id}"));
    }
    drill.check();
}
