//! Short events of one publisher to one subscriber, beside what the kernel and the cipher charge for their
//! bytes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use net_node::{ChannelConfig, Item, MeshNode, PeerAddr, Publisher, StreamMode, SubscribeOptions};

use crate::limits::sealed_packets;
use crate::measure::{Outcome, Plan, Series};
use crate::rpc::node;
use crate::stream::on_its_thread;

const EVENT_BYTES: usize = 64;
const CHANNEL: &str = "bench/events";
/// Events between two looks at what the subscriber has space for.
const STEP: usize = 512;

/// Counts the events that come.
async fn count(node: MeshNode, received: Arc<AtomicU64>) {
    let mut subscription = node.subscribe(CHANNEL, SubscribeOptions::default()).await.unwrap();
    let mut events = 0;
    while let Some(item) = subscription.next().await {
        match item {
            Item::Event { sequence, payload, .. } => {
                assert_eq!(payload.len(), EVENT_BYTES);
                events += 1;
                if sequence % 64 == 0 {
                    received.store(events, Ordering::Relaxed);
                }
            }
            Item::Lost { count, .. } => panic!("{count} events are lost"),
            Item::Joined { .. } | Item::Left { .. } | Item::Refused { .. } => {}
        }
    }
}

/// Publishes for `time`; events per second that came meanwhile.
async fn publish(
    publisher: &Publisher,
    received: &AtomicU64,
    is_many: bool,
    time: Duration,
) -> f64 {
    let event = Bytes::from_static(&[7; EVENT_BYTES]);
    let events = vec![event.clone(); STEP];
    let start = Instant::now();
    let before = received.load(Ordering::Relaxed);
    while start.elapsed() < time {
        publisher.ready().await;
        if is_many {
            publisher.publish_many(&events).unwrap();
        } else {
            for _ in 0..STEP {
                publisher.publish(&event).unwrap();
            }
        }
        tokio::task::yield_now().await;
    }
    (received.load(Ordering::Relaxed) - before) as f64 / start.elapsed().as_secs_f64()
}

/// 64-byte events in any order, publisher and subscriber on a thread each.
pub(crate) fn small(plan: &Plan) -> Outcome {
    let received = Arc::new(AtomicU64::new(0));
    let subscriber = {
        let received = received.clone();
        on_its_thread(|| async move {
            let node = node(2);
            tokio::spawn(count(node.clone(), received));
            node
        })
    };
    let to = PeerAddr::direct(subscriber.entity_id(), subscriber.local_addr());
    crate::rpc::runtime().block_on(async {
        let a = node(1);
        let config = ChannelConfig {
            delivery: StreamMode::RELIABLE,
            ..ChannelConfig::new(CHANNEL).unwrap()
        };
        let publisher = a.publisher(config).unwrap();
        a.connect(&to).await.unwrap();
        while publisher.publish([0; EVENT_BYTES]).unwrap().subscribers == 0 {
            tokio::task::yield_now().await;
        }
        publish(&publisher, &received, false, plan.round_time / 4).await;
        let packet_bytes = a.peers()[0].1.packet_bytes;
        let mut ours = Series::default();
        let mut many = Series::default();
        let mut base = Series::default();
        for _ in 0..plan.rounds {
            ours.push(publish(&publisher, &received, false, plan.round_time).await);
            many.push(publish(&publisher, &received, true, plan.round_time).await);
            publisher.flush(Duration::from_secs(5)).await;
            let megabytes = sealed_packets(packet_bytes, plan.round_time).await;
            base.push(megabytes * 1e6 / EVENT_BYTES as f64);
        }
        let n = received.load(Ordering::Relaxed);
        let notes = vec![("publish_many, 512 at a time".to_owned(), many.median(), "events/s")];
        let base_name = "the same bytes, sealed, bare UDP";
        Outcome { ours, base, base_name, unit: "events/s", n, notes }
    })
}
