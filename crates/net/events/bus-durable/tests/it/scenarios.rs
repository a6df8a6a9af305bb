//! What holds for every adapter.

use std::sync::Arc;
use std::time::Duration;

use net_bus::{
    Adapter, AdapterError, Batch, Bus, BusConfig, CompositeCursor, ConsumeRequest, Event, Position,
    ReadError,
};

use crate::server::Server;

pub(crate) const LONG: Duration = Duration::from_secs(120);

pub(crate) fn batch(nonce: u64, first: u64, events: u64) -> Batch {
    let payloads: Vec<String> = (first..first + events).map(|n| n.to_string()).collect();
    let events = payloads.iter().zip(first + 1..).map(|(text, at)| (at, text.as_bytes()));
    Batch::from_events(0, nonce, first, events)
}

/// The numbers of all events of shard 0.
pub(crate) async fn numbers(adapter: &dyn Adapter) -> Vec<u64> {
    let mut numbers = Vec::new();
    let mut from = None;
    loop {
        let page = adapter.poll_shard(0, from, 700).await.unwrap();
        for (event, next) in page.events {
            let number = std::str::from_utf8(&event.payload).unwrap().parse().unwrap();
            assert_eq!((event.sequence, event.unix_nanos), (number, number + 1));
            numbers.push(number);
            from = Some(next);
        }
        if !page.has_more {
            return numbers;
        }
    }
}

/// A batch whose answer was lost comes again, to the same adapter and to one that has just connected.
pub(crate) async fn a_retried_batch_is_stored_once(adapters: [Arc<dyn Adapter>; 2]) {
    let [adapter, other] = adapters;
    assert_eq!(adapter.init().await, Ok(0));
    assert_eq!(adapter.resume(0).await, Ok(0));
    for (first, events) in [(0, 3), (3, 2_000), (2_003, 1)] {
        adapter.on_batch(batch(7, first, events)).await.unwrap();
        assert_eq!(adapter.resume(0).await, Ok(first + events));
    }
    assert_eq!(other.init().await, Ok(1));
    other.on_batch(batch(7, 2_003, 1)).await.unwrap();
    other.on_batch(batch(7, 2_004, 1)).await.unwrap();
    assert_eq!(numbers(&*other).await, (0..2_005).collect::<Vec<_>>());
}

/// The server is killed again and again while events flow.
pub(crate) async fn no_event_is_lost_or_doubled_by_crashes(
    mut server: Server,
    adapter: Arc<dyn Adapter>,
) {
    let config = BusConfig { shards: 2, max_shards: 2, ..BusConfig::default() };
    let bus = Bus::start(config, adapter).await.unwrap();
    let mut sent = 0u32;
    let mut add = || {
        for _ in 0..100 {
            bus.ingest_keyed(&[sent as u8 % 8], sent.to_string().as_bytes()).unwrap();
            sent += 1;
        }
        sent
    };
    for _ in 0..3 {
        let dispatched = bus.stats().events.dispatched;
        // Some are stored, some are under way and some wait when the server ends.
        while bus.stats().events.dispatched < dispatched + 500 {
            if bus.stats().events.pending() < 1_000 {
                add();
            }
            tokio::task::yield_now().await;
        }
        server.kill();
        add();
        server.restart();
        let report = bus.flush(LONG).await;
        assert_eq!((report.lost, report.pending), (0, 0), "{:?}", bus.stats());
    }
    let mut read: Vec<u32> = read_all(&bus).await.iter().map(number).collect();
    let in_order = |key| read.iter().filter(move |n| **n % 8 == key).is_sorted();
    assert!((0..8).all(in_order));
    read.sort_unstable();
    assert_eq!(read, (0..add() - 100).collect::<Vec<_>>());
    assert!(!bus.shutdown().await.shutdown_was_lossy);
}

fn number(event: &Event) -> u32 {
    std::str::from_utf8(&event.stored.payload).unwrap().parse().unwrap()
}

async fn read_all(bus: &Bus) -> Vec<Event> {
    let mut events = Vec::new();
    let mut from_id = None;
    loop {
        let response =
            bus.poll(ConsumeRequest { from_id, ..ConsumeRequest::default() }).await.unwrap();
        assert!(response.failed_shards.is_empty(), "{:?}", response.failed_shards);
        events.extend(response.events);
        from_id = Some(response.next_id);
        // A busy machine may keep a shard from answering in time.
        if !response.has_more && response.stalled_shards.is_empty() {
            return events;
        }
    }
}

/// A server that says nothing keeps no caller, and what it did not answer in time is stored once.
pub(crate) async fn a_silent_server_is_given_up(server: Server, adapter: Arc<dyn Adapter>) {
    let adapter_timeout = Duration::from_millis(300);
    let config = BusConfig { shards: 1, max_shards: 1, adapter_timeout, ..BusConfig::default() };
    let bus = Bus::start(config, adapter).await.unwrap();
    let add = |from: u32| (from..from + 50).for_each(|n| bus.ingest(&n).unwrap());
    add(0);
    assert_eq!(bus.flush(LONG).await.acknowledged, 50);
    server.freeze(true);
    add(50);
    let response = bus.poll(ConsumeRequest::default()).await.unwrap();
    assert_eq!((response.events.len(), response.stalled_shards), (0, vec![0]));
    assert_eq!(bus.flush(3 * adapter_timeout).await.pending, 50);
    assert!(!bus.is_healthy().await);
    server.freeze(false);
    add(100);
    let report = bus.flush(LONG).await;
    assert_eq!((report.lost, report.pending), (0, 0), "{:?}", bus.stats());
    let read: Vec<u32> = read_all(&bus).await.iter().map(number).collect();
    assert_eq!(read, (0..150).collect::<Vec<_>>());
}

/// The server comes back empty: nothing is stored until a person has decided, and consumers that had read more
/// are told.
pub(crate) async fn lost_data_stops_the_shard(
    mut server: Server,
    adapter: Arc<dyn Adapter>,
    accept_loss: impl Fn(),
) {
    adapter.init().await.unwrap();
    adapter.on_batch(batch(7, 0, 900)).await.unwrap();
    let page = adapter.poll_shard(0, None, 900).await.unwrap();
    let read = page.events.last().unwrap().1;
    server.kill();
    server.wipe();
    server.restart();
    // Attempts may fail for the moment until the connection is there again.
    let offer = async |first| loop {
        match adapter.on_batch(batch(7, first, 1)).await {
            Err(AdapterError::Transient(_)) => tokio::task::yield_now().await,
            result => return result,
        }
    };
    for _ in 0..2 {
        let lost = offer(900).await;
        assert!(matches!(lost, Err(AdapterError::LostData { from: 1.., to: 0 })), "{lost:?}");
    }
    assert!(adapter.poll_shard(0, None, 1).await.is_ok_and(|page| page.events.is_empty()));
    accept_loss();
    assert_eq!(offer(900).await, Ok(()));
    assert_eq!(numbers(&*adapter).await, [900]);
    let ahead = adapter.poll_shard(0, Some(Position(read.0 + 1_000, read.1)), 1).await;
    let Err(ReadError::CursorAhead { end }) = ahead else { panic!("{ahead:?}") };
    let after = adapter.poll_shard(0, Some(end), 1).await.unwrap();
    assert!(after.events.is_empty() && !after.has_more);
}

/// The server is emptied between two lives of the process.
pub(crate) async fn a_loss_is_found_out_after_a_restart(
    mut server: Server,
    adapters: [Arc<dyn Adapter>; 2],
) {
    let [before, after] = adapters;
    let config = BusConfig { shards: 1, max_shards: 1, ..BusConfig::default() };
    let bus = Bus::start(config, before).await.unwrap();
    bus.ingest(&1).unwrap();
    assert!(!bus.shutdown().await.shutdown_was_lossy);
    server.kill();
    server.wipe();
    server.restart();
    let bus = Bus::start(config, after).await.unwrap();
    bus.ingest(&2).unwrap();
    assert_eq!(bus.flush(LONG).await.lost, 1);
    let loss = bus.stats().last_loss.unwrap();
    assert!(loss.contains("the backend lost data: it had 1 and has 0"), "{loss}");
}

/// The backend keeps fewer events than a consumer has left to read.
pub(crate) async fn trimmed_events_are_counted(adapter: Arc<dyn Adapter>) {
    let config = BusConfig { shards: 1, max_shards: 1, ..BusConfig::default() };
    let bus = Bus::start(config, adapter).await.unwrap();
    let payload = [b'x'; 1_000];
    let add = async |events: usize| {
        for _ in 0..events / 100 {
            assert_eq!(bus.ingest_batch(b"", [&payload[..]; 100]).accepted, 100);
            assert_eq!(bus.flush(LONG).await.acknowledged, 100);
        }
    };
    add(100).await;
    let request = |from_id: Option<CompositeCursor>, limit| ConsumeRequest {
        from_id,
        limit,
        ..ConsumeRequest::default()
    };
    let first = bus.poll(request(None, 50)).await.unwrap();
    assert_eq!((first.events.len(), first.missing), (50, 0));
    add(3_000).await;
    let mut read = 50;
    let mut missing = 0;
    let mut from = first.next_id;
    loop {
        let response = bus.poll(request(Some(from), 1_000)).await.unwrap();
        read += response.events.len() as u64;
        missing += response.missing;
        from = response.next_id;
        if !response.has_more {
            break;
        }
    }
    assert!(missing > 0);
    assert_eq!(read + missing, 3_100);
}
