//! Nodes that lose files, disks and messages, and nodes that send what they should not.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use net_node::Client;
use net_redex::{Log, LogsError, Manifest, Position, Settings};
use serde::Serialize;

use crate::mesh::{Mesh, read, texts};

async fn pause() {
    tokio::time::sleep(Duration::from_millis(50)).await;
}

/// The member that leads a log, as one of them sees it.
async fn leader(mesh: &Mesh, log: &Log) -> usize {
    loop {
        let found = log.status().await.unwrap().log.leader;
        let leads = |at: &usize| {
            mesh.members[*at].as_ref().is_some_and(|member| Some(member.node.node_id().0) == found)
        };
        match (0..mesh.members.len()).find(leads) {
            Some(leader) => return leader,
            None => pause().await,
        }
    }
}

async fn create(mesh: &Mesh, replicas: usize) -> Log {
    let logs = mesh.member(0).storage.logs();
    let log = logs.create("x", Settings::replicas(replicas)).await.unwrap();
    log.append("0").await.unwrap();
    log
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_that_was_interrupted_is_finished_at_the_next_start() {
    let mut mesh = Mesh::start(1).await;
    let log = create(&mesh, 1).await;
    mesh.stop(0).await;
    fs::write(mesh.folder(0).join("removed"), format!("{}\n", log.id())).unwrap();
    mesh.start_member(0).await;
    assert!(!mesh.folder(0).join("logs/x").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_without_its_events_does_not_decide_for_the_others() {
    let mut mesh = Mesh::start(3).await;
    let log = create(&mesh, 3).await;
    let leader = leader(&mesh, &log).await;
    let away = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    mesh.stop(away).await;
    let log = mesh.log(leader, "x").await;
    for number in 1..10 {
        log.append(number.to_string()).await.unwrap();
    }
    mesh.stop(leader).await;
    mesh.stop(other).await;
    fs::remove_dir_all(mesh.folder(other).join("logs/x/events")).unwrap();
    mesh.start_member(other).await;
    mesh.start_member(away).await;
    // Only the member that is away has all events.
    let logs = mesh.member(away).storage.logs().clone().with_timeout(Duration::from_secs(4));
    assert!(logs.open("x").await.unwrap().append("new").await.is_err());
    mesh.start_member(leader).await;
    assert_eq!(mesh.log(other, "x").await.append("new").await, Ok(10));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_continues_when_its_leaders_disk_fails() {
    let mesh = Mesh::start(3).await;
    let log = create(&mesh, 3).await;
    let leader = leader(&mesh, &log).await;
    let log = mesh.log((leader + 1) % 3, "x").await;
    let mut tail = mesh.log(leader, "x").await.tail(Position::Start);
    assert_eq!(&tail.next().await.unwrap().unwrap().data[..], b"0");
    // The next segment cannot be created.
    fs::remove_dir_all(mesh.folder(leader).join("logs/x/events")).unwrap();
    for _ in 0..3 {
        log.append(vec![7; 3 << 20]).await.unwrap();
    }
    let last = log.append("last").await.unwrap();
    while tail.next().await.unwrap().unwrap().seq < last {}
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_catches_up_hears_of_a_removal_too() {
    let mut mesh = Mesh::start(3).await;
    create(&mesh, 3).await;
    mesh.stop(2).await;
    fs::write(mesh.folder(2).join("logs/x/late"), "").unwrap();
    mesh.member(0).storage.logs().remove("x").await.unwrap();
    mesh.start_member(2).await;
    while mesh.folder(2).join("logs/x").exists() {
        pause().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_was_created_again_is_not_taken_for_the_old_one() {
    let mesh = Mesh::start(1).await;
    let old = create(&mesh, 1).await;
    let mut tail = old.tail(Position::Start);
    assert!(tail.next().await.unwrap().is_ok());
    mesh.member(0).storage.logs().remove("x").await.unwrap();
    let new = create(&mesh, 1).await;
    new.append("1").await.unwrap();
    let replaced = LogsError::Replaced { name: "x".to_owned() };
    assert_eq!(old.append("2").await, Err(replaced.clone()));
    assert_eq!(tail.next().await, Some(Err(replaced)));
    assert_eq!(texts(&read(&new, Position::Start).await), ["0", "1"]);
}

#[derive(Serialize)]
struct HostReplica {
    manifest: Manifest,
    is_late: bool,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_whose_name_is_a_folder_of_others_is_refused() {
    let mesh = Mesh::start(2).await;
    let own = mesh.member(0).node.node_id();
    let list = mesh.log(0, "sys/names").await.id().to_owned();
    let hold = async |name: &str, members: Vec<u64>| -> Result<(), LogsError> {
        let client: Client = mesh.member(1).node.client("net.storage").at(own);
        let name = name.to_owned();
        let settings = Settings::replicas(1);
        let format = 2;
        let id = "00".repeat(16);
        let created_ms = 0;
        let manifest =
            Manifest { format, id, name, members, created_ms, settings, ..Manifest::default() };
        let manifest = Manifest { list: list.clone(), ..manifest };
        client.call("hold-log", &HostReplica { manifest, is_late: false }).await.unwrap()
    };
    for name in ["", "..", "/", "a//b", "A"] {
        assert!(hold(name, vec![own.0]).await.is_err(), "{name:?}");
    }
    for members in [vec![], vec![7], vec![own.0, own.0]] {
        assert!(hold("a", members.clone()).await.is_err(), "{members:?}");
    }
    assert_eq!(hold("a", vec![own.0]).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn many_appends_at_once_are_stored_once() {
    const APPENDS: usize = 6_000;
    let mesh = Mesh::start(3).await;
    create(&mesh, 3).await;
    // A slow machine needs longer for all of them than a caller waits by default.
    let log = mesh.logs(0).clone().with_timeout(Duration::from_secs(120)).open("x").await.unwrap();
    let append = |number: usize| {
        let log = log.clone();
        tokio::spawn(async move { log.append(number.to_string()).await })
    };
    let tasks: Vec<_> = (0..APPENDS).map(append).collect();
    let mut acknowledged = Vec::new();
    for (number, task) in tasks.into_iter().enumerate() {
        match task.await.unwrap() {
            Ok(seq) => acknowledged.push((seq as usize, number.to_string())),
            // If a stall costs the leader its lead, all callers search at once, and some get no answer.
            Err(LogsError::Unreachable(text)) if text.starts_with("cannot find the log") => {}
            Err(error) => panic!("{error}"),
        }
    }
    let events = read(&log, Position::Start).await;
    let stored = texts(&events);
    assert_eq!(
        BTreeSet::from_iter(&stored[1..]).len(),
        stored.len() - 1,
        "an event is there twice"
    );
    assert!(!acknowledged.is_empty());
    assert!(acknowledged.iter().all(|(seq, text)| stored[*seq] == text));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_gets_its_manifest_again_and_the_only_one_says_that_it_is_missing() {
    let mut mesh = Mesh::start(3).await;
    let log = create(&mesh, 3).await;
    mesh.stop(2).await;
    fs::write(mesh.folder(2).join("logs/x/log.json"), "").unwrap();
    mesh.start_member(2).await;
    while log.status().await.unwrap().replicas.iter().any(|replica| replica.next != 1) {
        pause().await;
    }
    let mut alone = Mesh::start(1).await;
    create(&alone, 1).await;
    alone.stop(0).await;
    fs::write(alone.folder(0).join("logs/x/log.json"), "").unwrap();
    alone.start_member(0).await;
    let logs = alone.member(0).storage.logs();
    let again = logs.open_or_create("x", Settings::default()).await.unwrap();
    // Also once the node has looked which of its logs are missing.
    for _ in 0..3 {
        let error = again.append("1").await.unwrap_err().to_string();
        assert!(error.contains("log.json"), "{error}");
        tokio::time::sleep(Duration::from_millis(600)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_append_with_an_id_and_a_place_is_recognised_long_afterwards() {
    let mut mesh = Mesh::start(1).await;
    let log = mesh.member(0).storage.logs().create("x", Settings::default()).await.unwrap();
    log.append_once([1; 16], 0, vec!["same".into()]).await.unwrap();
    // More than a node reads again when it starts.
    for _ in 0..10 {
        log.append(vec![0; 1 << 20]).await.unwrap();
    }
    mesh.stop(0).await;
    mesh.start_member(0).await;
    let log = mesh.log(0, "x").await;
    assert_eq!(log.append_once([1; 16], 0, vec!["same".into()]).await.unwrap().first, 0);
    let other = log.append_once([2; 16], 0, vec!["same".into()]).await;
    assert!(matches!(other, Err(LogsError::Moved { next: 11, .. })), "{other:?}");
}
