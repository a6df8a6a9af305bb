//! Events that the settings drop, and those that they keep.

use std::time::Duration;

use bytes::Bytes;
use net_redex::{Position, Settings};

use crate::mesh::{Mesh, read, until};

#[tokio::test(flavor = "multi_thread")]
async fn trimmed_events_are_gone_on_all_replicas_and_the_rest_keeps_its_numbers() {
    let mut mesh = Mesh::start(3).await;
    let log = mesh.member(0).storage.logs().create("x", Settings::replicas(3)).await.unwrap();
    let batch = vec![Bytes::from(vec![7; 1 << 20]); 2];
    for _ in 0..10 {
        log.append_batch(batch.clone()).await.unwrap();
    }
    log.trim(11).await.unwrap();
    let numbers = async |at| {
        let events = read(&mesh.log(at, "x").await, Position::Start).await;
        events.iter().map(|event| event.seq).collect::<Vec<_>>()
    };
    for at in 0..3 {
        while numbers(at).await.first() != Some(&11) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(numbers(at).await, (11..20).collect::<Vec<_>>());
    }
    // A replica that missed it all continues where the others do.
    mesh.stop(2).await;
    log.append_batch(batch).await.unwrap();
    log.trim(20).await.unwrap();
    mesh.start_member(2).await;
    let log = mesh.log(2, "x").await;
    while log.status().await.unwrap().replicas.iter().any(|replica| replica.next != 22) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(log.append("22").await, Ok(22));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_of_a_trimmed_log_comes_to_its_end() {
    let mesh = Mesh::start(1).await;
    let log = mesh.member(0).storage.logs().create("x", Settings::replicas(1)).await.unwrap();
    for number in 0..3 {
        log.append(number.to_string()).await.unwrap();
    }
    assert!(log.trim(4).await.is_err(), "a mistyped number drops nothing");
    assert_eq!(log.trim(3).await, Ok(3));
    for from in [Position::Start, Position::Event(0), Position::Last(10), Position::Time(0)] {
        assert_eq!(read(&log, from).await.len(), 0);
    }
    assert!(read(&log, Position::Time(u64::MAX)).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_drops_nothing_that_is_young_enough() {
    let mut mesh = Mesh::start(1).await;
    let settings = Settings::replicas(1).keep(Duration::from_secs(3_600));
    let log = mesh.member(0).storage.logs().create("x", settings).await.unwrap();
    for _ in 0..10 {
        log.append(vec![7; 1 << 20]).await.unwrap();
    }
    mesh.stop(0).await;
    mesh.start_member(0).await;
    assert_eq!(read(&mesh.log(0, "x").await, Position::Start).await.len(), 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn trims_and_changed_limits_are_exact_within_one_append() {
    let mut mesh = Mesh::start(1).await;
    let log = mesh.logs(0).create("orders", Settings::default()).await.unwrap();
    log.append_batch(["a", "b", "c", "d"].map(Into::into).into()).await.unwrap();
    assert_eq!(log.trim(1).await, Ok(1));
    mesh.stop(0).await;
    mesh.start_member(0).await;
    let log = mesh.log(0, "orders").await;
    let kept = async || crate::mesh::texts(&read(&log, Position::Event(0)).await).concat();
    assert_eq!((&*kept().await, log.status().await.unwrap().log.events), ("bcd", 3));
    let retention = net_redex::Retention { events: Some(2), ..Default::default() };
    mesh.logs(0).set_retention("orders", retention).await.unwrap();
    until("the new limit", async || kept().await == "cd").await;
    assert_eq!((log.trim(4).await, &*kept().await), (Ok(4), ""));
}
