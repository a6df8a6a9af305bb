//! How a list of names begins, and what happens when two lists meet.

use std::fs;
use std::time::Duration;

use net_redex::{Listed, LogsError, Manifest, NameChange, Position, Settings};
use tokio::time::timeout;

use crate::mesh::{Mesh, read, texts, until};

const MET: &str = "two meshes have met";
const LONG: Duration = Duration::from_secs(60);

async fn write(mesh: &Mesh, at: usize, name: &str, text: &'static str) {
    let log = mesh.logs(at).open_or_create(name, Settings::default()).await.unwrap();
    log.append(text).await.unwrap();
}

async fn content(mesh: &Mesh, at: usize, name: &str) -> String {
    texts(&read(&mesh.log(at, name).await, Position::Start).await).join(",")
}

async fn list_id(mesh: &Mesh, at: usize) -> Option<String> {
    Some(mesh.logs(at).open("sys/names").await.ok()?.id().to_owned())
}

async fn connect(mesh: &Mesh, ones: &[usize], others: &[usize]) {
    for (one, other) in ones.iter().flat_map(|one| others.iter().map(move |other| (one, other))) {
        mesh.member(*one).node.connect(&mesh.address(*other)).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_wait_for_a_list_until_a_person_begins_one() {
    let mut mesh = Mesh::start(0).await;
    mesh.start_near(0, &[]).await;
    mesh.start_near(1, &[0]).await;
    let refused = mesh.logs(1).create("x", Settings::default()).await.err().unwrap();
    assert!(
        matches!(&refused, LogsError::Unreachable(text) if text.contains("aspen mesh init-logs"))
    );
    until("the advice", async || (0..2).all(|at| mesh.has_fault(at, "aspen mesh init-logs"))).await;
    mesh.logs(0).init(false).await.unwrap();
    assert!(mesh.logs(1).init(false).await.is_err());
    write(&mesh, 1, "x", "a").await;
    until("health", async || (0..2).all(|at| mesh.member(at).storage.faults().is_empty())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_with_logs_stay_apart_until_a_person_merges_them() {
    // The smaller mesh is the one in use.
    let mut mesh = Mesh::start(1).await;
    write(&mesh, 0, "x", "paid").await;
    mesh.start_alone(1).await;
    mesh.start_near(2, &[1]).await;
    mesh.start_near(3, &[1, 2]).await;
    write(&mesh, 1, "x", "test").await;
    write(&mesh, 1, "y", "a").await;
    mesh.wait_for_replicas(1, "sys/names", 3).await;
    let test = mesh.log(3, "x").await;
    let mut tail = test.tail(Position::Start);
    assert_eq!(tail.next().await.unwrap().unwrap().data, "test");
    connect(&mesh, &[0], &[1, 2, 3]).await;
    until("both sides to say so", async || (0..4).all(|at| mesh.has_fault(at, MET))).await;
    assert_eq!([content(&mesh, 0, "x").await, content(&mesh, 2, "x").await], ["paid", "test"]);
    let refused = mesh.logs(0).create("z", Settings::replicas(2)).await.err();
    assert!(matches!(refused, Some(LogsError::TooFewNodes { .. })), "{refused:?}");

    let into = mesh.member(0).node.node_id();
    assert_eq!(mesh.logs(2).merge(into, true).await.unwrap(), ["x"]);
    assert_eq!(content(&mesh, 2, "x").await, "test", "a trial changes nothing");
    // A writer that creates missing logs never finds the name free.
    let original = mesh.log(3, "y").await;
    let writer = mesh.logs(3).clone();
    let has_merged = async || (0..4).all(|at| !mesh.has_fault(at, MET));
    let writing = until("the merge", async || {
        let found = writer.open_or_create("y", Settings::default()).await;
        assert!(found.ok().is_none_or(|log| log.id() == original.id()));
        has_merged().await
    });
    let (taken, ()) = tokio::join!(mesh.logs(2).merge(into, false), writing);
    assert_eq!(taken.unwrap(), ["x"]);
    for at in 0..4 {
        assert_eq!([content(&mesh, at, "x").await, content(&mesh, at, "y").await], ["paid", "a"]);
        assert_eq!(content(&mesh, at, test.id()).await, "test");
    }
    write(&mesh, 0, "y", "b").await;
    // A reader of the name hears that it has another log now.
    let replaced = LogsError::Replaced { name: "x".to_owned() };
    assert_eq!(timeout(LONG, tail.next()).await, Ok(Some(Err(replaced.clone()))));
    let by_id = mesh.log(3, test.id()).await;
    assert_eq!(test.append("more").await, Err(replaced));
    assert!(by_id.append("more").await.unwrap_err().to_string().contains("can only be read"));
    assert!((1..4).any(|at| mesh.has_fault(at, test.id())));
    mesh.logs(0).remove(test.id()).await.unwrap();
    until("health", async || (0..4).all(|at| mesh.member(at).storage.faults().is_empty())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_without_logs_give_way_by_themselves() {
    let mut mesh = Mesh::start(1).await;
    write(&mesh, 0, "x", "paid").await;
    mesh.start_alone(1).await;
    mesh.start_alone(2).await;
    connect(&mesh, &[1], &[2]).await;
    until("one new list", async || list_id(&mesh, 1).await == list_id(&mesh, 2).await).await;
    let used = list_id(&mesh, 0).await;
    connect(&mesh, &[0], &[1, 2]).await;
    for at in 0..3 {
        until("one list", async || list_id(&mesh, at).await == used).await;
    }
    mesh.wait_for_replicas(0, "sys/names", 3).await;
    assert_eq!(content(&mesh, 2, "x").await, "paid");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_that_is_forced_on_cut_off_nodes_never_replaces_the_list_in_use() {
    let mut mesh = Mesh::start(1).await;
    write(&mesh, 0, "x", "paid").await;
    let used = list_id(&mesh, 0).await;
    mesh.options.is_steady = false;
    for at in 1..3 {
        mesh.start_member(at).await;
        assert_eq!(content(&mesh, at, "x").await, "paid");
    }
    for at in 0..3 {
        mesh.stop(at).await;
    }
    mesh.options.is_steady = true;
    mesh.start_near(1, &[]).await;
    mesh.start_near(2, &[1]).await;
    let is_known = async || mesh.logs(1).list_known().await.is_ok() && mesh.has_fault(2, "list");
    until("both nodes to miss the list", is_known).await;
    mesh.logs(1).init(true).await.unwrap();
    write(&mesh, 2, "y", "a").await;
    assert_ne!(list_id(&mesh, 1).await, used);
    assert_eq!(list_id(&mesh, 1).await, list_id(&mesh, 2).await);

    mesh.start_near(0, &[1, 2]).await;
    until("both sides to say so", async || (0..3).all(|at| mesh.has_fault(at, MET))).await;
    assert_eq!(content(&mesh, 0, "x").await, "paid");
    mesh.logs(1).merge(mesh.member(0).node.node_id(), false).await.unwrap();
    until("health", async || (0..3).all(|at| mesh.member(at).storage.faults().is_empty())).await;
    assert_eq!([content(&mesh, 2, "x").await, content(&mesh, 0, "y").await], ["paid", "a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_in_use_does_not_end_because_another_list_says_so() {
    let mut mesh = Mesh::start(1).await;
    write(&mesh, 0, "x", "paid").await;
    let used = list_id(&mesh, 0).await.unwrap();
    mesh.start_alone(1).await;
    write(&mesh, 1, "x", "test").await;
    let claim = format!(r#"{{"Merged":{{"lists":["{used}"],"logs":[]}}}}"#);
    mesh.log(1, "sys/names").await.append(claim).await.unwrap();
    mesh.logs(1).list().await.unwrap();
    connect(&mesh, &[0], &[1]).await;
    let has_met = async || mesh.has_fault(0, MET) || list_id(&mesh, 0).await != Some(used.clone());
    until("the meeting", has_met).await;
    // The node decides in the round in which it hears of a list. A third list marks a later round.
    mesh.start_alone(2).await;
    write(&mesh, 2, "x", "other").await;
    connect(&mesh, &[0], &[2]).await;
    let third = mesh.member(2).node.node_id().to_string();
    until("another round", async || mesh.has_fault(0, &third)).await;
    assert_eq!(content(&mesh, 0, "x").await, "paid");
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_whose_files_were_deleted_do_not_begin_again() {
    let mut mesh = Mesh::start(1).await;
    for name in ["x", "y"] {
        write(&mesh, 0, name, "a").await;
    }
    mesh.stop(0).await;
    let logs = mesh.folder(0).join("logs");
    fs::remove_dir_all(logs.join("x")).unwrap();
    fs::remove_dir_all(logs.join("y/events")).unwrap();
    mesh.start_member(0).await;
    until("word of the log", async || mesh.has_fault(0, "lacks its replicas of these logs: x"))
        .await;
    assert!(mesh.has_fault(0, &format!("{}. Restore", logs.join("y").display())));
    assert!(!logs.join("x").exists());
    mesh.stop(0).await;
    fs::remove_dir_all(logs.join("sys%2Fnames")).unwrap();
    mesh.start_member(0).await;
    until("word of the list", async || mesh.has_fault(0, "mesh init-logs --force")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_begins_although_its_creator_has_failed() {
    let mesh = Mesh::start(1).await;
    write(&mesh, 0, "x", "a").await;
    let mut manifest = mesh.logs(0).status("x").await.unwrap().log.manifest;
    (manifest.name, manifest.id) = ("y".to_owned(), "11".repeat(16));
    let Manifest { name, id, members, .. } = manifest.clone();
    let listed = Listed {
        name,
        id,
        members,
        epoch: [0; 3],
        manifest: Some(Box::new(manifest)),
        policy: None,
    };
    let list = mesh.log(0, "sys/names").await;
    list.append(serde_json::to_vec(&NameChange::Created(listed)).unwrap()).await.unwrap();
    until("the replica", async || mesh.folder(0).join("logs/y").exists()).await;
    assert_eq!(mesh.log(0, "y").await.append("a").await, Ok(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn small_files_that_are_damaged_are_replaced_or_named() {
    let mut mesh = Mesh::start(1).await;
    for name in ["x", "y", "z"] {
        write(&mesh, 0, name, "a").await;
    }
    mesh.stop(0).await;
    for file in ["names", "starts", "removed", "logs/y/known", "logs/z/log.json"] {
        fs::write(mesh.folder(0).join(file), b"\xff{").unwrap();
    }
    mesh.start_near(0, &[]).await;
    assert_eq!(content(&mesh, 0, "x").await, "a");
    for (file, advice) in [("logs/y/known", "delete it"), ("logs/z/log.json", "restore the file")] {
        let path = mesh.folder(0).join(file).display().to_string();
        let faults = mesh.member(0).storage.faults();
        assert!(faults.iter().any(|it| it.contains(&path) && it.contains(advice)), "{faults:?}");
    }
    mesh.stop(0).await;
    fs::remove_file(mesh.folder(0).join("logs/y/known")).unwrap();
    mesh.start_near(0, &[]).await;
    assert_eq!(content(&mesh, 0, "y").await, "a");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_follows_the_list_before_it_holds_a_replica() {
    let mut mesh = Mesh::start(1).await;
    for at in 1..3 {
        mesh.start_member(at).await;
    }
    mesh.logs(0).create("x", Settings::replicas(3)).await.unwrap();
    for at in 0..3 {
        assert!(!mesh.folder(at).join("logs/x").exists() || mesh.follows_list(at), "node {at}");
    }
}
