//! How streams end, which one sends next, and when a long message may begin.

use core::time::Duration;

use bytes::Bytes;
use net_types::limits::MAX_MESSAGE_BYTES;
use net_wire::{Class, Header, Kind};

use super::ended::MAX_ENDED;
use super::schedule::CLASS_RUN;
use super::*;
use crate::limits::MAX_REASSEMBLY_BYTES;
use crate::rtt::Rtt;

fn open_and_end(streams: &mut Streams, id: u64, by_force: bool) {
    let id = StreamId(id);
    let slot = streams.accept(id, StreamConfig::default()).unwrap();
    let window = streams.get(slot).unwrap().recv.window(id);
    streams.remove(slot, if by_force { gone(id) } else { window });
    streams.check_invariants();
}

/// Takes the next packet; returns its slot.
fn take(streams: &mut Streams) -> Option<usize> {
    let mut header = Header::new(Kind::Data, net_types::SessionId(1), 0);
    with_context(Instant::ZERO, |ctx| {
        streams.next_packet(ctx, true, Instant::ZERO.into(), &mut header).map(|p| p.slot)
    })
}

fn with_context<T>(now: Instant, act: impl FnOnce(&mut Context<'_>) -> T) -> T {
    let mut counters = crate::Counters::default();
    let mut events = VecDeque::new();
    let mut rng = net_crypto::Seeded::from_u64(0);
    act(&mut Context { now, rng: &mut rng, counters: &mut counters, events: &mut events })
}

#[test]
fn an_ended_stream_stays_ended_however_many_follow() {
    // The peer is the initiator: its streams are odd.
    let mut streams = Streams::new(false);
    open_and_end(&mut streams, 17, false);
    open_and_end(&mut streams, 19, true);
    assert_eq!(streams.ended_window(StreamId(19), 5).map(|w| w.ack_seq), Some(GONE));
    for i in 0..5 * MAX_ENDED as u64 {
        open_and_end(&mut streams, 21 + 2 * i, false);
    }
    assert!(streams.ended.is_full());
    let late = streams.ended_window(StreamId(17), 5);
    assert_eq!(late.map(|w| (w.ack_seq, w.total_consumed)), Some((6, 0)));
    let by_force = streams.ended_window(StreamId(19), 5);
    assert_eq!(by_force, Some(gone(StreamId(19))), "what it lost was never received");
    let next = StreamId(21 + 10 * MAX_ENDED as u64);
    assert_eq!(streams.ended_window(next, 0), None);
    assert_eq!((streams.len(), streams.from_peer), (0, 0));
}

#[test]
fn a_stream_that_ended_before_it_came_never_opens() {
    let mut streams = Streams::new(false);
    streams.never_open(StreamId(17));
    streams.never_open(StreamId(16));
    assert_eq!(streams.ended_window(StreamId(17), 0), Some(gone(StreamId(17))));
    // Even ids are this side's, and it has opened none.
    assert_eq!(streams.ended_window(StreamId(16), 0), None);
    let own = streams.open(StreamConfig::default()).unwrap();
    assert_eq!(own, StreamId(16));
    assert!(streams.ended_window(own, 0).is_none_or(|w| w.ack_seq != GONE));
    let slot = streams.find(own).unwrap();
    streams.remove(slot, gone(own));
    assert_eq!(streams.ended_window(own, 0), Some(gone(own)));
}

#[test]
fn a_class_gives_way_only_to_one_that_can_send() {
    let mut streams = Streams::new(true);
    let mut queue = |class| {
        let id = streams.open(StreamConfig { class, ..StreamConfig::default() }).unwrap();
        let message = Bytes::from(vec![0; 60_000]);
        streams.send(id, 60_000, |send| send.queue_bytes(message, 1_134)).unwrap();
        streams.find(id).unwrap()
    };
    let urgent = queue(Class::Realtime);
    let idle = queue(Class::Background);
    // In line, but with nothing to send any more.
    let stream = streams.get_mut(idle).unwrap();
    while stream.send.take(Instant::ZERO).is_some() {}
    for _ in 0..3 * CLASS_RUN {
        assert_eq!(streams.next_ready(), Some(urgent));
    }
}

#[test]
fn messages_begin_when_the_peer_has_space_for_them() {
    let mut streams = Streams::new(true);
    let message = Bytes::from(vec![0; MAX_MESSAGE_BYTES]);
    for _ in 0..6 {
        let config = StreamConfig { window_bytes: u32::MAX, ..StreamConfig::default() };
        let id = streams.open(config).unwrap();
        // Beside the limit of the session's queue, which holds less than five of them.
        let slot = streams.find(id).unwrap();
        streams.get_mut(slot).unwrap().send.queue_bytes(message.clone(), 8_112).unwrap();
        streams.settle(slot);
    }
    let send_all = |streams: &mut Streams| {
        while take(streams).is_some() {}
        streams.check_invariants();
        assert!(streams.sums.begun_bytes <= MAX_REASSEMBLY_BYTES);
        streams.iter().filter(|s| s.send.has_unacked()).count()
    };
    assert_eq!(send_all(&mut streams), 3);
    // One message is there.
    let slot = streams.find(StreamId(17)).unwrap();
    let send = &mut streams.get_mut(slot).unwrap().send;
    let end = (0..).find(|sequence| send.packet(*sequence).is_none()).unwrap();
    send.on_window(Instant::ZERO, end, 0).unwrap();
    streams.settle(slot);
    assert_eq!(send_all(&mut streams), 3);
    // One stream is reset.
    let slot = streams.find(StreamId(19)).unwrap();
    streams.remove(slot, gone(StreamId(19)));
    assert_eq!(send_all(&mut streams), 3);
    // The one that still waits is reset.
    let slot = streams.find(StreamId(27)).unwrap();
    assert!(streams.get(slot).unwrap().is_waiting);
    streams.remove(slot, gone(StreamId(27)));
    assert_eq!(send_all(&mut streams), 3);
}

#[test]
fn space_for_one_message_wakes_one_stream() {
    let mut streams = Streams::new(true);
    let message = Bytes::from(vec![0; MAX_MESSAGE_BYTES]);
    for _ in 0..200 {
        let config = StreamConfig { window_bytes: u32::MAX, ..StreamConfig::default() };
        let id = streams.open(config).unwrap();
        let slot = streams.find(id).unwrap();
        streams.get_mut(slot).unwrap().send.queue_bytes(message.clone(), 8_112).unwrap();
        streams.settle(slot);
    }
    while take(&mut streams).is_some() {}
    let in_line = |streams: &Streams| streams.schedule.in_line().count();
    assert_eq!(in_line(&streams), 0);
    let slot = streams.find(StreamId(17)).unwrap();
    streams.remove(slot, gone(StreamId(17)));
    assert_eq!(in_line(&streams), 1);
    streams.check_invariants();
}

#[test]
fn a_stream_is_told_of_space_although_the_reader_of_another_one_rests() {
    let mut streams = Streams::new(true);
    let open = |streams: &mut Streams, window_bytes| {
        streams.open(StreamConfig { window_bytes, ..StreamConfig::default() }).unwrap()
    };
    let resting = open(&mut streams, 1);
    let other = open(&mut streams, u32::MAX);
    let send = |streams: &mut Streams, id, len| {
        let message = Bytes::from(vec![0; len]);
        streams.send(id, len, |send| send.queue_bytes(message, 8_112))
    };
    for _ in 0..3 {
        send(&mut streams, resting, 14 << 20).unwrap();
    }
    // Too many messages for the stream, and then too many bytes for the session.
    for len in [9_000, 14 << 20] {
        while send(&mut streams, other, len).is_ok() {}
        let is_told = |streams: &Streams| {
            let slot = streams.find(other).unwrap();
            streams.get(slot).unwrap().send.refused.is_none()
        };
        assert!(!is_told(&streams));
        while take(&mut streams).is_some() {}
        assert!(is_told(&streams));
        assert!(streams.sums.queued_bytes > MAX_SESSION_QUEUE_BYTES / 2);
    }
}

#[test]
fn a_peer_that_leaves_gaps_everywhere_gets_a_report_for_each_of_its_packets() {
    const PACKETS: usize = 100;
    let mut streams = Streams::new(false);
    let rtt = Rtt::new(Duration::from_millis(1));
    let open = StreamConfig::default().open_block();
    let mut now = Instant::ZERO;
    let reports = |streams: &mut Streams, now| {
        streams.check_invariants();
        core::iter::from_fn(|| streams.next_nack(now)).count()
    };
    let mut sent = 0;
    for packet in 0..PACKETS {
        for id in 0..50 {
            let mut header = Header::new(Kind::Data, net_types::SessionId(1), 0);
            header.stream_id = StreamId(17 + 2 * id);
            header.sequence = 2 * packet as u64 + 1;
            streams.note_received();
            with_context(now, |ctx| streams.on_data(ctx, &rtt, &header, Some(open), &[]));
        }
        sent += reports(&mut streams, now);
    }
    assert!(streams.memory().incomplete >= 50 * PACKETS * 16);
    // The peer fills none of them.
    for _ in 0..1_000 {
        now += Duration::from_secs(1);
        with_context(now, |ctx| streams.check_gaps(ctx, &rtt));
        sent += reports(&mut streams, now);
    }
    assert!((50 * PACKETS / 2..=50 * PACKETS).contains(&sent), "{sent} reports");
    streams.note_received();
    assert_eq!(reports(&mut streams, now), 1);
}

#[test]
fn a_stream_whose_credit_is_enough_for_smaller_packets_sends_them() {
    let mut streams = Streams::new(true);
    let id =
        streams.open(StreamConfig { window_bytes: 20_000, ..StreamConfig::default() }).unwrap();
    for _ in 0..2 {
        let message = Bytes::from(vec![0; 16_000]);
        streams.send(id, 16_000, |send| send.queue_bytes(message, 8_112)).unwrap();
    }
    while take(&mut streams).is_some() {}
    streams.check_invariants();
    streams.refit(1_134);
    streams.check_invariants();
    assert!(take(&mut streams).is_some());
}
