//! The bus as a whole: what becomes of events under load, errors and every way to end.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod accounts;
mod consumers;
mod rig;

use std::collections::BTreeMap;

use net_bus::{Bus, ConsumeRequest, Event, Stats};

/// Everything that the bus has stored, page by page.
async fn read_all(bus: &Bus) -> Vec<Event> {
    let mut events = Vec::new();
    let mut from_id = None;
    loop {
        let request = ConsumeRequest { from_id, limit: 1_700, ..ConsumeRequest::default() };
        let response = bus.poll(request).await.unwrap();
        assert!(response.failed_shards.is_empty(), "{:?}", response.failed_shards);
        events.extend(response.events);
        from_id = Some(response.next_id);
        if !response.has_more {
            return events;
        }
    }
}

/// Checks the counts at rest against what consumers see.
fn assert_balanced(stats: &Stats, read: &[Event]) {
    let counts = stats.events;
    assert_eq!(counts.ingested, counts.dispatched + counts.dropped, "{stats:?}");
    assert_eq!(counts.dispatched, read.len() as u64, "{stats:?}");
    let mut sequences = BTreeMap::new();
    for event in read {
        let before = sequences.insert(event.shard, event.stored.sequence);
        assert!(before.is_none_or(|before| before < event.stored.sequence), "{event:?}");
    }
}
