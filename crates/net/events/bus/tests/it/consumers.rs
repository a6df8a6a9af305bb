//! What consumers read, and how they continue.

use std::sync::Arc;
use std::time::Duration;

use net_bus::{
    Bus, BusConfig, CompositeCursor, ConsumeRequest, MemoryAdapter, PollError, Position, ReadError,
};
use serde_json::json;

use crate::rig::{Rig, StoreOutcome};
use crate::{assert_balanced, read_all};

const LONG: Duration = Duration::from_secs(600);

#[tokio::test]
async fn events_come_back_byte_for_byte_and_in_the_order_of_their_key() {
    let bus = Bus::start(BusConfig::default(), Rig::new(|_, _| StoreOutcome::Store)).await.unwrap();
    for n in 0..1_000u32 {
        let event = format!("{{ \"n\" :{n} }}");
        bus.ingest_keyed(&(n % 10).to_le_bytes(), event.as_bytes()).unwrap();
    }
    bus.flush(LONG).await;
    let events = read_all(&bus).await;
    for key in 0..10 {
        let all = (0..1_000u32).filter(|n| n % 10 == key).map(|n| format!("{{ \"n\" :{n} }}"));
        let all: Vec<String> = all.collect();
        let read = events.iter().map(|e| std::str::from_utf8(&e.stored.payload).unwrap());
        let read: Vec<&str> = read.filter(|text| all.iter().any(|a| a == text)).collect();
        assert_eq!(read, all);
    }
    assert_balanced(&bus.shutdown().await, &events);
}

#[tokio::test]
async fn a_second_bus_continues_the_shards_of_the_first() {
    let memory = Arc::new(MemoryAdapter::default());
    let first = BusConfig { shards: 3, max_shards: 3, ..BusConfig::default() };
    let bus = Bus::start(first, memory.clone()).await.unwrap();
    (0..50u32).for_each(|n| bus.ingest(&n).unwrap());
    bus.shutdown().await;
    let cursor = bus.poll(ConsumeRequest::default()).await.unwrap().next_id;

    let bus = Bus::start(BusConfig { shards: 1, max_shards: 1, ..first }, memory).await.unwrap();
    (50..60u32).for_each(|n| bus.ingest(&n).unwrap());
    bus.flush(LONG).await;
    assert_eq!(read_all(&bus).await.len(), 60);
    let request = ConsumeRequest { from_id: Some(cursor), ..ConsumeRequest::default() };
    let rest = bus.poll(request).await.unwrap();
    let rest: Vec<_> = rest.events.iter().map(|e| e.stored.payload.clone()).collect();
    assert_eq!(rest, (50..60).map(|n| n.to_string()).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_cursor_that_is_ahead_or_foreign_is_told_and_can_be_reset() {
    let config = BusConfig { shards: 1, max_shards: 1, ..BusConfig::default() };
    let bus = Bus::start(config, Rig::new(|_, _| StoreOutcome::Store)).await.unwrap();
    bus.ingest(&json!(1)).unwrap();
    bus.flush(LONG).await;
    let mut cursor: CompositeCursor = "memory/0:0-1000".parse().unwrap();
    let request = |cursor: &CompositeCursor| ConsumeRequest {
        from_id: Some(cursor.clone()),
        ..ConsumeRequest::default()
    };
    let response = bus.poll(request(&cursor)).await.unwrap();
    let end = Position(0, 1);
    assert_eq!(response.failed_shards, [(0, ReadError::CursorAhead { end })]);
    assert_eq!(response.next_id, cursor);

    cursor.set(0, Some(end));
    assert!(bus.poll(request(&cursor)).await.unwrap().events.is_empty());
    cursor.set(0, None);
    assert_eq!(bus.poll(request(&cursor)).await.unwrap().events.len(), 1);

    let foreign = bus.poll(request(&CompositeCursor::start("redis"))).await;
    assert!(matches!(foreign, Err(PollError::OtherBackend { bus: "memory", .. })), "{foreign:?}");
}
