//! `ingested = dispatched + dropped`, whatever happens.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use net_bus::{AdapterError, BackpressureMode, Bus, BusConfig, FlushReport, IngestError, Ingested};

use crate::rig::{Rig, StoreOutcome, away, broken};
use crate::{assert_balanced, read_all};

const LONG: Duration = Duration::from_secs(600);

fn small(mode: BackpressureMode) -> BusConfig {
    BusConfig {
        shards: 2,
        max_shards: 4,
        ring_events: 300,
        backpressure_mode: mode,
        ..BusConfig::default()
    }
}

/// Three threads offer 20,000 events each, one by one and in batches. Returns those that were accepted, and
/// those that were dropped in their producers' sight.
async fn flood(bus: &Arc<Bus>) -> (u64, u64) {
    let accepted = Arc::new(AtomicU64::new(0));
    let dropped = Arc::new(AtomicU64::new(0));
    let producers = (0..3u8).map(|producer| {
        let bus = bus.clone();
        let accepted = accepted.clone();
        let dropped = dropped.clone();
        tokio::task::spawn_blocking(move || {
            for n in 0..10_000u32 {
                let payload = [&[producer][..], &n.to_le_bytes()].concat();
                match bus.ingest_raw(&payload) {
                    Ok(()) => accepted.fetch_add(1, Ordering::Relaxed),
                    Err(_) => dropped.fetch_add(1, Ordering::Relaxed),
                };
                if n % 100 == 0 {
                    let done = bus.ingest_batch(&[producer], (0..100).map(|_| &payload[..]));
                    accepted.fetch_add(done.accepted as u64, Ordering::Relaxed);
                    dropped.fetch_add(100 - done.accepted as u64, Ordering::Relaxed);
                }
            }
        })
    });
    for producer in producers.collect::<Vec<_>>() {
        producer.await.unwrap();
    }
    (accepted.load(Ordering::Relaxed), dropped.load(Ordering::Relaxed))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counts_add_up_under_load_in_every_mode() {
    use BackpressureMode::*;
    for mode in [DropNewest, DropOldest, FailProducer, Sample { rate: 7 }] {
        let rig = Rig::new(|attempt, _| match attempt % 16 {
            3 => broken(),
            5 => StoreOutcome::Panic,
            _ => StoreOutcome::Store,
        });
        let bus = Arc::new(Bus::start(small(mode), rig).await.unwrap());
        let (accepted, lost) = flood(&bus).await;
        let stats = bus.shutdown().await;
        assert_balanced(&stats, &read_all(&bus).await);
        let counts = stats.events;
        assert_eq!(accepted + lost, 60_000);
        match mode {
            // A batch ends at the first event that is refused.
            FailProducer => assert!(counts.ingested == accepted && counts.refused <= lost),
            _ => assert_eq!((counts.ingested, counts.refused), (60_000, 0), "{mode:?}"),
        }
        assert!(mode != DropOldest || lost == 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counts_add_up_while_shards_come_and_go() {
    let config = BusConfig { ring_events: 100_000, ..small(BackpressureMode::DropNewest) };
    let bus = Arc::new(Bus::start(config, Rig::new(|_, _| StoreOutcome::Store)).await.unwrap());
    let flood = tokio::spawn({
        let bus = bus.clone();
        async move { flood(&bus).await }
    });
    while !flood.is_finished() {
        bus.manual_scale_up().unwrap();
        tokio::task::yield_now().await;
        bus.manual_scale_up().unwrap();
        bus.manual_scale_down().await.unwrap();
        bus.manual_scale_down().await.unwrap();
    }
    // An event finds no shard if its own stops twice while it is routed.
    let (accepted, unrouted) = flood.await.unwrap();
    let stats = bus.shutdown().await;
    assert_balanced(&stats, &read_all(&bus).await);
    assert_eq!((stats.events.dispatched, stats.events.dropped), (accepted, 0));
    assert_eq!(accepted + unrouted, 60_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn producers_that_outlive_a_shutdown_are_refused() {
    let bus = Arc::new(
        Bus::start(small(BackpressureMode::FailProducer), Rig::new(|_, _| StoreOutcome::Store))
            .await
            .unwrap(),
    );
    let flood = tokio::spawn({
        let bus = bus.clone();
        async move { flood(&bus).await }
    });
    while bus.stats().events.ingested == 0 {
        tokio::task::yield_now().await;
    }
    let stats = bus.shutdown().await;
    let (accepted, _) = flood.await.unwrap();
    assert_balanced(&stats, &read_all(&bus).await);
    assert_eq!((stats.events.dispatched, stats.shutdown_was_lossy), (accepted, false));
    assert_eq!(bus.ingest_raw(b"late"), Err(IngestError::NotConnected));
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_counts_what_a_silent_adapter_keeps() {
    let rig =
        Rig::new(|attempt, _| if attempt == 0 { StoreOutcome::Store } else { StoreOutcome::Hang });
    let config = BusConfig { shards: 1, ..small(BackpressureMode::DropNewest) };
    let bus = Bus::start(config, rig).await.unwrap();
    bus.ingest_raw(b"stored").unwrap();
    assert_eq!(bus.flush(LONG).await.acknowledged, 1);
    bus.ingest_batch(b"", [&b"in hand"[..]; 7]);
    let report = bus.flush(Duration::from_secs(1)).await;
    assert_eq!(report, FlushReport { pending: 7, ..FlushReport::default() });
    bus.ingest_batch(b"", [&b"waits"[..]; 5]);
    let stats = bus.shutdown().await;
    assert!(stats.shutdown_was_lossy);
    assert_eq!(stats.events.dropped, 12);
    assert_balanced(&stats, &read_all(&bus).await);
    assert_eq!(bus.shutdown().await, stats);
}

#[test]
fn a_bus_that_loses_its_runtime_or_is_dropped_counts_what_it_had() {
    let counted = |keeps_runtime: bool, has_begun: bool| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let hang = Rig::new(|_, _| StoreOutcome::Hang);
        let bus = runtime.block_on(Bus::start(small(BackpressureMode::DropNewest), hang)).unwrap();
        bus.ingest_batch(b"", [&b"lost"[..]; 9]);
        if has_begun {
            runtime.block_on(tokio::task::yield_now());
        }
        let collector = bus.collector();
        if keeps_runtime {
            drop(bus);
        } else {
            drop(runtime);
            assert!(bus.ingest_raw(b"late").is_err());
        }
        collector.collect().iter().find(|f| f.name() == "bus_events_total").unwrap().get_metric()[2]
            .get_counter()
            .get_value()
    };
    for (keeps_runtime, has_begun) in [(true, true), (true, false), (false, true), (false, false)] {
        assert_eq!(counted(keeps_runtime, has_begun), 9.0, "{keeps_runtime} {has_begun}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_cannot_be_stored_for_the_moment_is_offered_again() {
    let rig = Rig::new(|attempt, batch| {
        assert_eq!((batch.first, batch.len()), (0, 3), "the ids stay the same");
        if attempt < 4 { away() } else { StoreOutcome::Store }
    });
    let config = BusConfig { shards: 1, ..small(BackpressureMode::DropNewest) };
    let bus = Bus::start(config, rig.clone()).await.unwrap();
    bus.ingest_batch(b"", [&b"event"[..]; 3]);
    let stored = FlushReport { acknowledged: 3, is_synced: true, ..FlushReport::default() };
    assert_eq!(bus.flush(LONG).await, stored);
    assert_eq!((rig.attempts(), bus.stats().last_loss), (5, None));
}

#[tokio::test(start_paused = true)]
async fn a_loss_names_the_reason_of_each_attempt() {
    let rig = Rig::new(|attempt, _| match attempt {
        0 => away(),
        1 => StoreOutcome::Hang,
        _ => StoreOutcome::Fail(AdapterError::LostData { from: 9, to: 2 }),
    });
    let config = BusConfig { shards: 1, ..small(BackpressureMode::DropNewest) };
    let bus = Bus::start(config, rig).await.unwrap();
    bus.ingest_batch(b"", [&b"event"[..]; 3]);
    assert_eq!(bus.flush(LONG).await.lost, 3);
    let loss = "3 events of shard 0: away; no answer within 5s; \
        the backend lost data: it had 9 and has 2";
    assert_eq!(bus.stats().last_loss.as_deref(), Some(loss));
}

#[tokio::test(start_paused = true)]
async fn an_event_that_is_too_large_stays_with_its_producer() {
    let bus = Bus::start(BusConfig::default(), Rig::new(|_, _| StoreOutcome::Store)).await.unwrap();
    let limit = 1 << 20;
    let fits = vec![0; limit];
    let large = vec![0; limit + 1];
    assert_eq!(bus.ingest_raw(&fits), Ok(()));
    let refused = IngestError::TooLarge { bytes: limit + 1, limit };
    assert_eq!(bus.ingest_raw(&large), Err(refused));
    let done = bus.ingest_batch(b"", [&fits[..], &large, &fits]);
    assert_eq!(done, Ingested { accepted: 1, dropped: 0, refused: Some(refused) });
    assert_eq!(bus.shutdown().await.events.ingested, 2);
}

#[tokio::test(start_paused = true)]
async fn a_loaded_bus_gets_more_shards() {
    let config = BusConfig { shards: 1, max_shards: 2, ..small(BackpressureMode::DropNewest) };
    let bus = Bus::start(config, Rig::new(|_, _| StoreOutcome::Hang)).await.unwrap();
    bus.ingest_batch(b"", [&b"event"[..]; 200]);
    assert_eq!(bus.stats().active_shards, 1);
    assert_eq!(bus.flush(Duration::from_secs(3)).await.pending, 200);
    assert_eq!(bus.stats().active_shards, 2);
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_starts_again_does_not_repeat_the_ids_of_what_it_gave_up() {
    let ids = Arc::new(Mutex::new(Vec::new()));
    let rig = Rig::new({
        let ids = ids.clone();
        move |_, batch| {
            if batch.shard == 0 {
                return StoreOutcome::Store;
            }
            ids.lock().unwrap().push((batch.nonce, batch.first));
            StoreOutcome::Hang
        }
    });
    let config = BusConfig { shards: 1, ..small(BackpressureMode::DropNewest) };
    let bus = Bus::start(config, rig).await.unwrap();
    for _ in 0..2 {
        bus.manual_scale_up().unwrap();
        (0..100u32).for_each(|n| bus.ingest(&n).unwrap());
        bus.manual_scale_down().await.unwrap();
    }
    let mut ids = ids.lock().unwrap().clone();
    ids.dedup();
    assert!(matches!(ids[..], [(a, 0), (b, 0)] if a != b), "{ids:?}");
    assert!(bus.shutdown().await.events.dropped > 0);
}
