//! Consumer groups, and the ids of appends.

use std::collections::BTreeSet;

use bytes::Bytes;
use net_node::Metadata;
use net_redex::consumers::{ConsumeOptions, Consumer, GroupOptions, Message, Outcome};
use net_redex::{LogsError, Position, Settings};

use crate::mesh::Mesh;

async fn next(consumer: &Consumer) -> Message {
    let next = tokio::time::timeout(std::time::Duration::from_secs(60), consumer.next());
    next.await.unwrap().unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_coordinator_continues_from_the_snapshot_and_repeats_nothing() {
    const EVENTS: usize = 60_000;
    let mut mesh = Mesh::start(3).await;
    let log = mesh.logs(0).create("orders", Settings::replicas(3)).await.unwrap();
    log.append_batch(vec![Bytes::new(); EVENTS]).await.unwrap();
    log.consume("billing", ConsumeOptions::default()).await.unwrap().close().await;
    let state = format!("sys/consumers/{}", log.id());
    mesh.wait_for_replicas(0, &state, 3).await;
    let leader = mesh.logs(0).status(&state).await.unwrap().log.leader;
    let leader = (0..3).find(|at| Some(mesh.id(*at)) == leader).unwrap();
    let other = (leader + 1) % 3;
    let log = mesh.log(other, "orders").await;
    let consumer = log.consume("billing", ConsumeOptions::default()).await.unwrap();
    let mut seen = BTreeSet::new();
    while seen.len() < EVENTS {
        let message = next(&consumer).await;
        assert!(seen.insert(message.event.seq), "{message:?}");
        consumer.settle(message.receipt, Outcome::Ack);
        if seen.len() == 50_000 {
            assert!(mesh.logs(other).status(&state).await.unwrap().log.first > 0);
            mesh.stop(leader).await;
        }
    }
    consumer.flush().await.unwrap();
    let status = &log.groups().await.unwrap()[0];
    assert_eq!((status.position, status.lag), (EVENTS as u64, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_filters_hears_of_trims_and_ends_with_its_log() {
    let mesh = Mesh::start(1).await;
    let log = mesh.logs(0).create("orders", Settings::default()).await.unwrap();
    let append = async |subject: &str| {
        let metadata = Metadata { subject: subject.to_owned(), ..Metadata::default() };
        log.append_with(&metadata, Some(subject), vec!["data".into()]).await.unwrap().first
    };
    let only = |subject: &str| ConsumeOptions {
        group: GroupOptions { subject: Some(subject.to_owned()), ..GroupOptions::default() },
        ..ConsumeOptions::default()
    };
    let consumer = log.consume("europe", only("eu.*")).await.unwrap();
    for subject in ["eu.a", "eu.b", "us.c", "eu.d"] {
        append(subject).await;
    }
    log.trim(2).await.unwrap();
    assert_eq!(append("eu.a").await, 0, "an id outlives its event");
    let first = next(&consumer).await;
    assert_eq!((first.event.seq, first.lost), (3, 2));
    assert!(log.consume("europe", only("us.*")).await.is_err());

    consumer.settle(first.receipt, Outcome::Retry { delay_ms: Some(0), reason: String::new() });
    let second = next(&consumer).await;
    assert_eq!((second.attempt, second.event), (2, first.event));
    consumer.ack(second.receipt).await.unwrap();
    assert_eq!(log.reset_group("europe", Position::Time(0)).await, Ok(2));
    assert_eq!(next(&consumer).await.attempt, 1);

    mesh.logs(0).remove("orders").await.unwrap();
    assert_eq!(consumer.next().await, Err(LogsError::NotFound { name: "orders".to_owned() }));
    assert!(mesh.logs(0).open(&format!("sys/consumers/{}", log.id())).await.is_err());
}
