//! Four consumers share a backlog and acknowledge each event, beside a pull consumer of JetStream.
//!
//! Both have three replicas, and send acknowledgements without waiting. A round ends when the servers have all
//! of them. Ours goes through a member, as in a cluster, and syncs its state to disk; JetStream does not.

use std::time::{Duration, Instant};

use async_nats::jetstream::consumer::pull::Config;
use async_nats::jetstream::stream::Stream;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::join_all;
use net_redex::consumers::{self, ConsumeOptions};
use net_redex::limits::{MAX_FETCH_EVENTS, MAX_UNACKNOWLEDGED};
use net_redex::{Log, Logs, Settings};
use tokio::task::JoinSet;

use super::{REPLICATED_BYTES, jetstream, members, node, runtime};
use crate::measure::{Outcome, Plan, Series};

const CONSUMERS: usize = 4;
const EVENTS: u64 = 200_000;
/// Events of a round in which each consumer waits for each acknowledgement.
const AWAITED_EVENTS: u64 = 5_000;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

async fn ours(log: &Log, waits: bool) -> f64 {
    let events = if waits { AWAITED_EVENTS } else { EVENTS };
    let options =
        ConsumeOptions { start: net_redex::Position::Last(events), ..ConsumeOptions::default() };
    let group = join_all((0..CONSUMERS).map(|_| log.consume("bench", options.clone()))).await;
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for consumer in group.into_iter().map(Result::unwrap) {
        tasks.spawn(async move {
            while let Some(message) = consumer.next().await.unwrap() {
                consumer.settle(message.receipt, consumers::Outcome::Ack);
                if waits {
                    consumer.flush().await.unwrap();
                }
            }
        });
    }
    while log.groups().await.unwrap()[0].lag > 0 {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let rate = events as f64 / start.elapsed().as_secs_f64();
    tasks.shutdown().await;
    log.remove_group("bench").await.unwrap();
    rate
}

async fn theirs(stream: &Stream, name: String) -> f64 {
    let config = Config {
        durable_name: Some(name.clone()),
        max_ack_pending: MAX_UNACKNOWLEDGED as i64,
        ..Config::default()
    };
    let mut consumer = stream.create_consumer(config).await.unwrap();
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for _ in 0..CONSUMERS {
        let mut messages =
            consumer.stream().max_messages_per_batch(MAX_FETCH_EVENTS).messages().await.unwrap();
        tasks.spawn(async move {
            while let Some(message) = messages.next().await {
                message.unwrap().ack().await.unwrap();
            }
        });
    }
    while consumer.info().await.unwrap().ack_floor.stream_sequence < EVENTS {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let rate = EVENTS as f64 / start.elapsed().as_secs_f64();
    tasks.shutdown().await;
    stream.delete_consumer(&name).await.unwrap();
    rate
}

pub(crate) fn run(plan: &Plan) -> Outcome {
    let (_members, peers) = members();
    runtime().block_on(async {
        let logs = Logs::through(&node(9, &peers).await, peers[0].entity_id.node_id());
        let log = logs.create("orders", Settings::replicas(3)).await.unwrap();
        let (_cluster, context) = jetstream().await;
        let events = vec![Bytes::from_static(&[7; REPLICATED_BYTES]); 100];
        for _ in 0..EVENTS / 100 {
            log.append_batch(events.clone()).await.unwrap();
            let publish = async |event: &Bytes| {
                context.publish("bench", event.clone()).await.unwrap().await.unwrap()
            };
            join_all(events.iter().map(publish)).await;
        }
        let stream = context.get_stream("bench").await.unwrap();
        let [mut rates, mut base, mut awaited] = [(); 3].map(|()| Series::default());
        for round in 0..plan.rounds {
            rates.push(ours(&log, false).await);
            base.push(theirs(&stream, format!("round{round}")).await);
            awaited.push(ours(&log, true).await);
        }
        let notes = vec![(
            "ours, waiting for each acknowledgement".to_owned(),
            awaited.median(),
            "events/s",
        )];
        let n = EVENTS * plan.rounds as u64;
        Outcome {
            ours: rates,
            base,
            base_name: "JetStream, three servers",
            unit: "events/s",
            n,
            notes,
        }
    })
}
