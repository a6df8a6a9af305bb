//! Where replicas go, and when they move.

use std::collections::BTreeSet;
use std::time::Duration;

use net_node::NodeId;
use net_redex::{Position, Settings, StorageOptions};

use crate::mesh::{Mesh, read, texts, until};

/// A mesh that looks for better nodes all the time.
async fn start(zones: &[&'static str], size: usize) -> Mesh {
    let balance_interval = Duration::from_millis(200);
    let options = StorageOptions { balance_interval, ..StorageOptions::default() };
    let mesh = Mesh::start_in(size, zones, options).await;
    let knows_all = async || mesh.logs(0).usage().await.unwrap().values().flatten().count() == size;
    until("all nodes", knows_all).await;
    mesh
}

/// The members that vote for a log.
async fn holders(mesh: &Mesh, name: &str) -> BTreeSet<usize> {
    let mut members = Vec::new();
    until(name, async || {
        let status = mesh.logs(0).status(name).await;
        status.map(|status| members = status.log.manifest.members).is_ok()
    })
    .await;
    (0..mesh.members.len()).filter(|at| members.contains(&mesh.id(*at))).collect()
}

async fn create(mesh: &Mesh, names: &[&str], replicas: usize) {
    for name in names {
        let log = mesh.logs(0).create(name, Settings::replicas(replicas)).await.unwrap();
        log.append("before").await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn six_nodes_in_three_zones_lose_one_zone() {
    let zones = ["a", "a", "b", "b", "c", "c"];
    let mut mesh = start(&zones, 6).await;
    let is_spread = async |mesh: &Mesh, name: &str| {
        holders(mesh, name).await.iter().map(|at| zones[*at]).collect::<BTreeSet<_>>().len() == 3
    };
    // The list began on the first nodes, so it has to move.
    until("a list in three zones", async || is_spread(&mesh, "sys/names").await).await;
    let names = ["p", "q", "r", "s"];
    create(&mesh, &names, 3).await;
    for name in names {
        mesh.wait_for_replicas(0, name, 3).await;
        assert!(is_spread(&mesh, name).await);
    }
    mesh.wait_for_replicas(0, "sys/names", 3).await;
    mesh.stop(2).await;
    mesh.stop(3).await;
    for name in names {
        let log = mesh.log(5, name).await;
        log.append("after").await.unwrap();
        assert_eq!(texts(&read(&log, Position::Start).await), ["before", "after"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_node_gets_logs_from_several_leaders_and_nothing_else_moves() {
    let mut mesh = start(&[], 3).await;
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
    create(&mesh, &names, 3).await;
    mesh.start_member(3).await;
    let new = NodeId(mesh.id(3));
    until("logs on the new node", async || {
        let usage = mesh.logs(0).usage().await.unwrap();
        usage.get(&new).is_some_and(|usage| usage.as_ref().is_ok_and(|usage| usage.logs >= 4))
    })
    .await;
    for name in names {
        assert_eq!(texts(&read(&mesh.log(3, name).await, Position::Start).await), ["before"]);
    }
    // All members have the same reconciler.
    let actions = mesh.options.reconciler.actions();
    let moves: Vec<_> = actions.iter().filter(|it| it.what == "move a replica").collect();
    assert!(
        moves.iter().all(|it| it.reason.ends_with(&format!("than of node {new}"))),
        "{moves:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_moves_to_its_readers() {
    let mesh = start(&[], 4).await;
    create(&mesh, &["x"], 3).await;
    let before = holders(&mesh, "x").await;
    let reader = (0..4).find(|at| !before.contains(at)).unwrap();
    let log = mesh.log(reader, "x").await;
    let mut tail = log.tail(Position::Start);
    assert_eq!(tail.next().await.unwrap().unwrap().data, "before");
    until("a replica on the reader", async || {
        for _ in 0..20 {
            assert_eq!(texts(&read(&log, Position::Start).await), ["before"]);
        }
        holders(&mesh, "x").await.contains(&reader)
    })
    .await;
    mesh.wait_for_replicas(0, "x", 3).await;
    for event in ["one", "two"] {
        log.append(event).await.unwrap();
        assert_eq!(tail.next().await.unwrap().unwrap().data, event);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_returns_to_a_node_is_not_taken_for_damage() {
    let mesh = start(&[], 2).await;
    create(&mesh, &["x"], 1).await;
    let home = holders(&mesh, "x").await.pop_first().unwrap();
    for (from, to) in [(home, 1 - home), (1 - home, home)] {
        mesh.logs(0).move_replica("x", NodeId(mesh.id(from)), NodeId(mesh.id(to))).await.unwrap();
        until("the move", async || holders(&mesh, "x").await == [to].into()).await;
        until("its end", async || !mesh.folder(from).join("logs/x/events").exists()).await;
    }
    assert_eq!(texts(&read(&mesh.log(0, "x").await, Position::Start).await), ["before"]);
    assert!(!mesh.folder(home).join("damaged").exists());
}
