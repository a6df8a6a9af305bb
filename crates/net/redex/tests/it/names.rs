//! Names that a majority decides, replicas that move, and meshes that meet.

use std::time::Duration;

use net_node::PeerAddr;
use net_redex::{LogsError, Position, Settings, StorageOptions};

use crate::mesh::{Mesh, read, texts};

async fn pause() {
    tokio::time::sleep(Duration::from_millis(50)).await;
}

/// Waits until a log has so many replicas, all of them with all events.
async fn wait_for_replicas(mesh: &Mesh, at: usize, name: &str, count: usize) {
    loop {
        let status = mesh.member(at).storage.logs().status(name).await;
        if let Ok(status) = status
            && status.log.manifest.members.len() == count
            && status.log.manifest.change.is_none_or(|change| change.next.is_empty())
            && status.replicas.len() == count
            && status.replicas.iter().all(|it| it.next == status.log.next && it.fault.is_none())
        {
            return;
        }
        pause().await;
    }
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
    wait_for_replicas(&mesh, 0, "x", 3).await;
    wait_for_replicas(&mesh, 0, "sys/names", 3).await;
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
    let logs = mesh.member(1).storage.logs().clone().patience(Duration::from_secs(2));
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
    wait_for_replicas(&mesh, 0, "x", 3).await;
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
async fn of_two_meshes_that_meet_both_keep_their_events() {
    let mut mesh = Mesh::start(3).await;
    mesh.member(0).storage.logs().create("x", Settings::replicas(3)).await.unwrap();
    mesh.log(1, "x").await.append("servers").await.unwrap();
    wait_for_replicas(&mesh, 0, "sys/names", 3).await;
    mesh.start_alone(3).await;
    let laptop = mesh.member(3).storage.logs().create("x", Settings::default()).await.unwrap();
    laptop.append("laptop").await.unwrap();
    for at in 0..3 {
        let other = &mesh.member(at).node;
        let place = PeerAddr::direct(other.entity_id(), other.local_addr());
        mesh.member(3).node.connect(&place).await.unwrap();
    }
    let both = |mesh: &Mesh| {
        let faults = mesh.member(3).storage.faults();
        faults.iter().any(|fault| fault.contains("two meshes have met"))
    };
    while !both(&mesh) {
        pause().await;
    }
    let name = async |at: usize, name: &str| {
        texts(&read(&mesh.log(at, name).await, Position::Start).await).join(",")
    };
    for at in 0..4 {
        assert_eq!(name(at, "x").await, "servers");
        // It takes a moment until all nodes know the laptop.
        while mesh.member(at).storage.logs().open(laptop.id()).await.is_err() {
            pause().await;
        }
        assert_eq!(name(at, laptop.id()).await, "laptop");
    }
    let refused = laptop.append("more").await.err().unwrap().to_string();
    assert!(refused.contains("can only be read"), "{refused}");
    let (listed, _) = mesh.member(1).storage.logs().list().await.unwrap();
    assert_eq!(listed.len(), 2);
    mesh.member(1).storage.logs().remove(laptop.id()).await.unwrap();
    assert!(!both(&mesh));
}

#[tokio::test(flavor = "multi_thread")]
async fn people_can_continue_with_the_only_copy_that_is_left() {
    let mut mesh = Mesh::start(3).await;
    let log = mesh.member(0).storage.logs().create("x", Settings::replicas(3)).await.unwrap();
    log.append("0").await.unwrap();
    wait_for_replicas(&mesh, 0, "x", 3).await;
    wait_for_replicas(&mesh, 0, "sys/names", 3).await;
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
    wait_for_replicas(&mesh, 1, "x", 3).await;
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
