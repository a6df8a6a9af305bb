//! Names that a majority decides, replicas that move, and nodes that are cut off.

use std::time::Duration;

use net_redex::{Listed, LogSummary, LogsError, NameChange, Position, Settings, StorageOptions};

use crate::mesh::{Mesh, read, texts, until};

async fn pause() {
    tokio::time::sleep(Duration::from_millis(50)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_of_one_node_grows_when_others_come_and_outlives_it() {
    let mut mesh = Mesh::start(1).await;
    let log = mesh.member(0).storage.logs().create("x", Settings::default()).await.unwrap();
    for number in 0..50 {
        log.append(number.to_string()).await.unwrap();
    }
    mesh.start_member(1).await;
    mesh.start_member(2).await;
    mesh.wait_for_replicas(0, "x", 3).await;
    mesh.wait_for_replicas(0, "sys/names", 3).await;
    mesh.stop(0).await;
    assert_eq!(mesh.log(1, "x").await.append("50").await, Ok(50));
    let logs = mesh.member(2).storage.logs();
    assert_eq!(read(&mesh.log(2, "x").await, Position::Start).await.len(), 51);
    // The others decide about names without it.
    logs.create("y", Settings::replicas(2)).await.unwrap().append("0").await.unwrap();
    let again = mesh.member(1).storage.logs().create("x", Settings::default()).await.err();
    assert_eq!(again, Some(LogsError::Exists { name: "x".to_owned() }));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_log_is_created_twice_while_those_that_know_are_away() {
    let mut mesh = Mesh::start(1).await;
    mesh.options = StorageOptions { is_steady: false, ..StorageOptions::default() };
    let log = mesh.member(0).storage.logs().create("x", Settings::replicas(1)).await.unwrap();
    log.append("ann").await.unwrap();
    mesh.start_member(1).await;
    assert!(mesh.member(1).storage.logs().open("x").await.is_ok());
    mesh.stop(0).await;
    let logs = mesh.member(1).storage.logs().clone().with_timeout(Duration::from_secs(2));
    let refused = logs.create("y", Settings::default()).await.err().unwrap().to_string();
    assert!(refused.contains("cannot create \"y\""), "{refused}");
    assert!(
        logs.open_or_create("x", Settings::default()).await.unwrap().append("bob").await.is_err()
    );
    mesh.start_member(0).await;
    assert_eq!(mesh.log(1, "x").await.append("bob").await, Ok(1));
    assert_eq!(mesh.member(1).storage.logs().list().await.unwrap().0.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_replica_of_a_lost_machine_moves_and_its_old_copy_goes() {
    let mut mesh = Mesh::start(3).await;
    let log = mesh.member(0).storage.logs().create("x", Settings::replicas(3)).await.unwrap();
    for number in 0..100 {
        log.append(number.to_string()).await.unwrap();
    }
    for at in 0..3 {
        mesh.stop(at).await;
    }
    let replace_after = Duration::from_millis(100);
    mesh.options = StorageOptions { replace_after, ..StorageOptions::default() };
    for at in [0, 1, 3, 4] {
        mesh.start_member(at).await;
    }
    let lost = mesh.id(2);
    loop {
        let status = mesh.member(0).storage.logs().status("x").await.unwrap();
        if !status.log.manifest.members.contains(&lost) && status.replicas.len() == 3 {
            break;
        }
        pause().await;
    }
    mesh.wait_for_replicas(0, "x", 3).await;
    mesh.log(3, "x").await.append("100").await.unwrap();
    mesh.start_member(2).await;
    while mesh.folder(2).join("logs/x/events").exists() {
        pause().await;
    }
    let events = read(&mesh.log(2, "x").await, Position::Start).await;
    let expected: Vec<String> = (0..101).map(|number| number.to_string()).collect();
    assert_eq!(texts(&events), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_machine_that_returns_stops_no_log_and_gives_up_its_copy() {
    let mut mesh = Mesh::start(0).await;
    mesh.options.replace_after = Duration::from_millis(100);
    for at in 0..3 {
        mesh.start_member(at).await;
    }
    mesh.logs(0).create("x", Settings::replicas(3)).await.unwrap().append("a").await.unwrap();
    mesh.wait_for_replicas(0, "sys/names", 3).await;
    for at in 3..6 {
        mesh.start_member(at).await;
    }
    for at in 0..3 {
        mesh.stop(at).await;
        for name in ["x", "sys/names"] {
            let is_replaced = |log: LogSummary| !log.manifest.members.contains(&mesh.id(at));
            until(name, async || {
                mesh.logs(5).status(name).await.is_ok_and(|it| is_replaced(it.log))
            })
            .await;
            mesh.wait_for_replicas(5, name, 3).await;
        }
    }
    let list = mesh.log(5, "sys/names").await;
    until("the list to follow the log", async || {
        let last = read(&list, Position::Last(1)).await.remove(0);
        let is_new = |log: &Listed| (3..6).all(|at| log.members.contains(&mesh.id(at)));
        matches!(serde_json::from_slice(&last.data), Ok(NameChange::Moved(log)) if is_new(&log))
    })
    .await;
    mesh.start_member(0).await;
    for (at, text) in [(0, "b"), (4, "c")] {
        mesh.log(at, "x").await.append(text).await.unwrap();
    }
    until("the old copy to go", async || !mesh.folder(0).join("logs/x/events").exists()).await;
    assert_eq!(texts(&read(&mesh.log(0, "x").await, Position::Start).await), ["a", "b", "c"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_cut_off_cannot_tell_which_logs_there_are() {
    let mut mesh = Mesh::start(1).await;
    mesh.logs(0).create("x", Settings::replicas(1)).await.unwrap();
    mesh.start_member(1).await;
    let known = mesh.log(1, "x").await;
    mesh.stop(0).await;
    until("word of the list", async || mesh.has_fault(1, "keep the list of logs")).await;
    let logs = mesh.logs(1);
    let (listed, appended, opened) = tokio::join!(logs.list(), known.append("a"), logs.open("y"));
    for error in [listed.err(), appended.err(), opened.err()] {
        assert!(matches!(error, Some(LogsError::Unreachable(_))), "{error:?}");
    }
    let (found, silent) = logs.list_known().await.unwrap();
    assert_eq!((found.len(), silent[0].0), (1, mesh.id(0)));
}

#[tokio::test(flavor = "multi_thread")]
async fn people_can_continue_with_the_only_copy_that_is_left() {
    let mut mesh = Mesh::start(3).await;
    let log = mesh.member(0).storage.logs().create("x", Settings::replicas(3)).await.unwrap();
    log.append("0").await.unwrap();
    mesh.wait_for_replicas(0, "x", 3).await;
    mesh.wait_for_replicas(0, "sys/names", 3).await;
    let logs = mesh.member(1).storage.logs().clone();
    let own = mesh.member(1).node.node_id();
    assert!(matches!(logs.recover("x", own).await, Err(LogsError::Settings(_))), "it is led");
    mesh.stop(0).await;
    mesh.stop(2).await;
    for name in ["x", "sys/names"] {
        while logs.recover(name, own).await.is_err() {
            pause().await;
        }
    }
    // Readers may have seen events that are lost: their numbers are not given again.
    assert!(mesh.log(1, "x").await.append("1").await.unwrap() > 1_000_000);
    logs.create("y", Settings::replicas(1)).await.unwrap();
    // Those that come back get the log from it.
    mesh.start_member(0).await;
    mesh.start_member(2).await;
    mesh.wait_for_replicas(1, "x", 3).await;
    assert_eq!(texts(&read(&mesh.log(2, "x").await, Position::Start).await), ["0", "1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_which_no_copy_is_left_begins_again_if_people_say_so() {
    let mut mesh = Mesh::start(1).await;
    mesh.member(0).storage.logs().create("x", Settings::replicas(1)).await.unwrap();
    mesh.start_member(1).await;
    let logs = mesh.member(1).storage.logs().clone();
    logs.create("y", Settings::replicas(2)).await.unwrap().append("0").await.unwrap();
    assert!(matches!(logs.init(true).await, Err(LogsError::Settings(_))), "there is one");
    mesh.stop(0).await;
    std::fs::remove_dir_all(mesh.folder(0)).unwrap();
    while logs.init(false).await.is_ok_and(|_| true) || logs.init(true).await.is_err() {
        pause().await;
    }
    logs.create("z", Settings::replicas(1)).await.unwrap().append("1").await.unwrap();
    assert_eq!(logs.open("y").await.unwrap().name(), "y");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_its_leader_shortens_the_list_and_nobody_removes_it() {
    let mesh = Mesh::start(1).await;
    let logs = mesh.member(0).storage.logs();
    logs.create("kept", Settings::default()).await.unwrap();
    let list = logs.open("sys/names").await.unwrap();
    assert!(matches!(list.trim(1).await, Err(LogsError::Denied(_))));
    assert!(matches!(list.append("junk").await, Err(LogsError::Denied(_))));
    assert!(matches!(logs.remove(list.id()).await, Err(LogsError::Denied(_))));
    list.append_batch(vec![r#"{"Removed":{"id":"0"}}"#.into(); 1_100]).await.unwrap();
    while list.status().await.unwrap().log.first == 0 {
        pause().await;
    }
    logs.open("kept").await.unwrap();
}
