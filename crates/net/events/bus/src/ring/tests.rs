//! A shard's books: full shards, flushes and every way that events settle.

use super::*;
use crate::limits::MAX_BUS_EVENT_BYTES;

fn ring(mode: BackpressureMode) -> Ring {
    let config = BusConfig { ring_events: 10, backpressure_mode: mode, ..BusConfig::default() };
    let mut ring = Ring::new(&config);
    ring.state = ShardState::Active;
    ring
}

/// Offers events `from` to `to`, each named by its number, and returns those that were not taken.
fn offer(ring: &mut Ring, from: u8, to: u8) -> Vec<(u8, IngestError)> {
    (from..to).filter_map(|n| ring.push(&[n], Instant::ZERO).err().map(|e| (n, e))).collect()
}

/// Takes what waits. Far in the future every batch is due.
fn take(ring: &mut Ring) -> Vec<u8> {
    let Step::Store(events) = ring.step(Instant::FAR_FUTURE) else { return Vec::new() };
    events
        .into_batches(3)
        .flat_map(|events| batch(events).iter().collect::<Vec<_>>())
        .map(|e| e.payload[0])
        .collect()
}

fn batch(events: crate::batch::Events) -> crate::batch::Batch {
    crate::batch::Batch { shard: 0, nonce: 0, first: 0, events }
}

fn balanced(ring: &Ring) -> (u64, u64, u64, u64) {
    let c = ring.counts;
    assert_eq!(c.pending(), ring.pending_before(u64::MAX), "{c:?}");
    (c.ingested, c.dispatched, c.dropped, c.refused)
}

#[test]
fn a_full_shard_does_what_its_mode_says() {
    use BackpressureMode::*;
    let full = |from: u8, to: u8| (from..to).map(|n| (n, IngestError::Backpressure)).collect();

    let mut newest = ring(DropNewest);
    let lost: Vec<_> = full(10, 13);
    assert_eq!(offer(&mut newest, 0, 13), lost);
    assert_eq!(balanced(&newest), (13, 0, 3, 0));
    assert_eq!(take(&mut newest), (0..10).collect::<Vec<_>>());

    let mut producer = ring(FailProducer);
    assert_eq!(offer(&mut producer, 0, 13), lost);
    assert_eq!(balanced(&producer), (10, 0, 0, 3));

    let mut oldest = ring(DropOldest);
    assert_eq!(offer(&mut oldest, 0, 200), []);
    assert_eq!(balanced(&oldest), (200, 0, 190, 0));
    assert_eq!(take(&mut oldest), (190..200).collect::<Vec<_>>());

    let mut sample = ring(Sample { rate: 3 });
    let lost = offer(&mut sample, 0, 16);
    assert_eq!(take(&mut sample), [0, 1, 2, 3, 4, 5, 6, 7, 8, 11]);
    assert_eq!(lost.iter().filter(|(_, e)| *e == IngestError::Sampled).count(), 5);
    assert_eq!(lost.last(), Some(&(15, IngestError::Sampled)));
    assert_eq!(balanced(&sample), (16, 0, 6, 0));
}

#[test]
fn bytes_fill_a_shard_as_events_do() {
    let config = BusConfig { ring_bytes: MAX_BUS_EVENT_BYTES, ..BusConfig::default() };
    let mut ring = Ring::new(&config);
    let half = vec![0; MAX_BUS_EVENT_BYTES / 2];
    assert_eq!(ring.push(&half, Instant::ZERO), Ok(()));
    assert_eq!(ring.push(&half, Instant::ZERO), Ok(()));
    assert_eq!(ring.push(&[1], Instant::ZERO), Err(IngestError::Backpressure));
    assert_eq!(ring.push(&[], Instant::ZERO), Ok(()), "an empty event needs no space");
}

#[test]
fn times_rise_strictly_also_when_the_clock_stands() {
    let mut ring = ring(BackpressureMode::DropNewest);
    offer(&mut ring, 0, 3);
    ring.push(&[3], Instant::from_nanos(100)).expect("space");
    ring.push(&[4], Instant::from_nanos(50)).expect("space");
    let Step::Store(events) = ring.step(Instant::FAR_FUTURE) else { panic!("events wait") };
    let batch = batch(events.into_batches(9).next().expect("events"));
    assert_eq!(batch.iter().map(|e| e.unix_nanos).collect::<Vec<_>>(), [1, 2, 3, 100, 101]);
}

#[test]
fn a_flush_learns_what_became_of_the_events_before_it_alone() {
    let mut ring = ring(BackpressureMode::DropOldest);
    offer(&mut ring, 0, 4);
    assert_eq!(take(&mut ring).len(), 4);
    offer(&mut ring, 4, 14);
    offer(&mut ring, 14, 16); // 4 and 5 are lost before the flush begins.
    let flush = ring.begin_flush();
    assert_eq!(flush.events, 4 + 10);
    offer(&mut ring, 16, 19); // These push out 6 to 8, of which the flush hears.
    assert_eq!((ring.flush(flush).lost, ring.pending_before(flush.until)), (3, 11));
    ring.settle(1, true);
    ring.settle(3, false);
    assert_eq!((ring.flush(flush).lost, ring.pending_before(flush.until)), (6, 7));
    assert_eq!(take(&mut ring).len(), 10);
    ring.settle(7, true);
    assert_eq!((ring.flush(flush).lost, ring.pending_before(flush.until)), (6, 0));
    ring.settle(3, false);
    assert_eq!(ring.flush(flush).lost, 6, "events after the flush are none of its own");
    assert_eq!(balanced(&ring), (19, 8, 11, 0));
}

#[test]
fn what_is_given_up_settles_once() {
    let mut ring = ring(BackpressureMode::DropNewest);
    offer(&mut ring, 0, 4);
    take(&mut ring);
    offer(&mut ring, 4, 6);
    ring.settle(1, true);
    ring.abandon();
    assert_eq!(balanced(&ring), (6, 1, 5, 0));
    // A worker that did not hear of it finishes its batch.
    ring.settle(3, true);
    ring.abandon();
    assert_eq!(balanced(&ring), (6, 1, 5, 0));
}

#[test]
fn a_batch_leaves_when_it_is_worth_it_or_due_or_wanted() {
    let config = BusConfig::default();
    let batch = crate::config::BatchConfig { min_size: 3, ..config.batch };
    let mut ring = Ring::new(&BusConfig { batch, ..config });
    ring.state = ShardState::Active;
    let start = Instant::from_nanos(5);
    let due = Instant::from_nanos(5) + batch.max_delay;
    assert!(matches!(ring.step(start), Step::Wait));
    let push = |ring: &mut Ring| {
        let before = ring.waiting();
        ring.push(&[0], start).expect("space");
        ring.wakes(before, false)
    };
    assert!(push(&mut ring), "the first event starts the timer");
    assert!(matches!(ring.step(start), Step::WaitUntil(at) if at == due));
    assert!(!push(&mut ring));
    assert!(push(&mut ring), "three are worth a batch");
    assert!(matches!(ring.step(start), Step::Store(_)));
    ring.settle(3, true);
    push(&mut ring);
    assert!(matches!(ring.step(due + batch.max_delay), Step::Store(_)));
    ring.settle(1, true);
    push(&mut ring);
    let flush = ring.begin_flush();
    assert!(matches!(ring.step(start), Step::Store(_)));
    ring.end_flush(flush);
    ring.state = ShardState::Draining;
    assert!(matches!(ring.step(start), Step::End));
}
