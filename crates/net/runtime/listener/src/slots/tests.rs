//! Floods, bursts and full listeners, without sockets.

use super::*;
use crate::metrics::ListenerMetrics;

struct Program {
    slots: Arc<Slots>,
    metrics: ListenerMetrics,
}

impl Program {
    fn new(descriptors: usize) -> Self {
        let metrics = ListenerMetrics::new();
        let slots = Arc::new(Slots::new(descriptors, metrics.unauthenticated_bytes.clone()));
        Self { slots, metrics }
    }

    fn listener(&self, name: &'static str, limit: usize) -> Arc<Quota> {
        Arc::new(Quota { name, meter: self.metrics.of(name), limit, known: AtomicUsize::new(0) })
    }

    /// A connection from 10.0.0.`host` that has sent nothing.
    fn silent(&self, listener: &Arc<Quota>, host: u8) -> SlotGuard {
        self.slots.enter(listener, ([10, 0, 0, host], 1).into())
    }

    /// A connection that has sent something.
    fn unauthenticated_client(&self, listener: &Arc<Quota>, host: u8) -> SlotGuard {
        let slot = self.silent(listener, host);
        self.slots.request_memory(&slot.0);
        slot
    }

    fn known(&self, listener: &Arc<Quota>) -> SlotGuard {
        let slot = self.unauthenticated_client(listener, 1);
        slot.0.prove();
        slot
    }
}

fn count(slots: &[SlotGuard], stage: Stage) -> usize {
    slots.iter().filter(|slot| slot.0.stage() == stage).count()
}

#[test]
fn a_flood_from_one_address_closes_only_its_own_oldest_connections() {
    let program = Program::new(100);
    let first = program.listener("a", 10);
    let second = program.listener("b", 10);
    let known = program.known(&first);
    let honest = program.silent(&first, 1);
    let flood: Vec<_> = (0..200).map(|_| program.silent(&second, 2)).collect();
    assert_eq!((known.0.stage(), honest.0.stage()), (Stage::Known, Stage::Unread));
    assert_eq!(count(&flood[..122], Stage::Closed), 122);
    assert_eq!(count(&flood[122..], Stage::Unread), 78);
    assert_eq!((first.meter.evicted.get(), second.meter.evicted.get()), (0, 122));
}

#[test]
fn an_honest_burst_waits_and_loses_no_connection() {
    let program = Program::new(20_000);
    let listener = program.listener("a", 10_000);
    let burst: Vec<_> = (0..10_000).map(|_| program.unauthenticated_client(&listener, 1)).collect();
    assert_eq!(count(&burst, Stage::Unauthenticated), MAX_ACTIVE_UNAUTHENTICATED);
    while count(&burst, Stage::Unauthenticated) > 0 {
        program.slots.next_round();
        burst.iter().for_each(|slot| slot.0.prove());
    }
    assert_eq!(count(&burst, Stage::Known), 10_000);
}

#[test]
fn outsiders_that_stall_give_way_at_once_to_another_address_and_after_the_grace_to_their_own() {
    let program = Program::new(20_000);
    let listener = program.listener("a", 10);
    let stalled: Vec<_> =
        (0..5_000).map(|_| program.unauthenticated_client(&listener, 2)).collect();
    let other = program.unauthenticated_client(&listener, 1);
    let same = program.unauthenticated_client(&listener, 2);
    assert_eq!((other.0.stage(), same.0.stage()), (Stage::Unauthenticated, Stage::Unread));
    assert_eq!(count(&stalled, Stage::Closed), 0);
    (0..GRACE_ROUNDS).for_each(|_| program.slots.next_round());
    assert_eq!((other.0.stage(), same.0.stage()), (Stage::Unauthenticated, Stage::Unauthenticated));
    assert_eq!(count(&stalled, Stage::Closed), MAX_ACTIVE_UNAUTHENTICATED);
}

#[test]
fn a_greedy_outsider_is_closed_first_and_its_memory_counts_until_it_has_left() {
    let program = Program::new(100);
    let listener = program.listener("a", 10);
    let honest = program.unauthenticated_client(&listener, 1);
    let greedy = program.unauthenticated_client(&listener, 1);
    let known = program.known(&listener);
    known.0.charge(usize::MAX);
    greedy.0.charge(usize::MAX);
    assert_eq!((honest.0.stage(), greedy.0.stage()), (Stage::Unauthenticated, Stage::Closed));
    greedy.0.charge(1);
    assert!(program.slots.is_crowded());
    drop((honest, greedy, known));
    assert_eq!(program.slots.leaving_bytes.load(Relaxed), 0);
    assert_eq!(
        (program.metrics.unauthenticated_bytes.get(), listener.meter.connections.get()),
        (0, 0)
    );
}

#[test]
fn a_full_listener_closes_its_longest_idle_client_and_never_a_busy_one() {
    let program = Program::new(100);
    let listener = program.listener("a", 2);
    let other_listener = program.listener("b", 2);
    let elsewhere = program.known(&other_listener);
    let first = Arc::new(program.known(&listener));
    let second = program.known(&listener);
    drop(first.begin_request());
    let third = Arc::new(program.known(&listener));
    assert_eq!((first.0.stage(), second.0.stage()), (Stage::Known, Stage::Closed));
    let _busy = (first.begin_request(), third.begin_request());
    assert_eq!(program.known(&listener).0.stage(), Stage::Closed);
    assert_eq!((elsewhere.0.stage(), listener.meter.refused.get()), (Stage::Known, 1));
}

#[test]
fn busy_clients_of_one_address_give_way_to_another_address_and_another_listener() {
    let program = Program::new(100);
    let first = program.listener("a", 1_000);
    let second = program.listener("b", 1_000);
    let crowd: Vec<_> = (0..60).map(|_| Arc::new(program.known(&first))).collect();
    let _busy: Vec<_> = crowd.iter().map(SlotGuard::begin_request).collect();
    assert_eq!(program.known(&first).0.stage(), Stage::Closed);
    let other_listener = Arc::new(program.known(&second));
    let _busy_too = other_listener.begin_request();
    let other_address = program.unauthenticated_client(&first, 2);
    other_address.0.prove();
    assert!(other_listener.0.is_known() && other_address.0.is_known());
}

#[test]
fn a_lone_client_goes_first_beside_floods_that_have_grown_or_come_from_many_addresses() {
    for (hosts, charge, rounds) in
        [(1, 4 * UNAUTHENTICATED_CONNECTION_BYTES, 0), (100, 0, GRACE_ROUNDS)]
    {
        let program = Program::new(20_000);
        let listener = program.listener("a", 10);
        let flood = || -> Vec<_> {
            (0..5_000)
                .map(|n| program.unauthenticated_client(&listener, 2 + (n % hosts) as u8))
                .collect()
        };
        let earlier = flood();
        earlier.iter().for_each(|slot| slot.0.charge(charge));
        let lone = program.unauthenticated_client(&listener, 1);
        let _later = flood();
        (0..rounds).for_each(|_| program.slots.next_round());
        assert_eq!(lone.0.stage(), Stage::Unauthenticated, "{hosts} addresses");
    }
}

#[test]
fn one_address_holds_half_of_the_large_bodies() {
    let program = Program::new(20_000);
    let listener = program.listener("a", 1_000);
    let large = hyper::HeaderMap::from_iter([(hyper::header::CONTENT_LENGTH, 1_000_000.into())]);
    let clients: Vec<_> = (0..MAX_LARGE_BODIES).map(|_| program.known(&listener)).collect();
    let permits: Vec<_> = clients.iter().flat_map(|slot| slot.0.admit_body(&large)).collect();
    assert_eq!(permits.len(), MAX_LARGE_BODIES / 2);
    let last = &clients[MAX_LARGE_BODIES - 1];
    let other = program.unauthenticated_client(&listener, 2);
    other.0.prove();
    assert!(
        other.0.admit_body(&large).is_ok() && last.0.admit_body(&hyper::HeaderMap::new()).is_ok()
    );
    drop(permits);
    assert!(last.0.admit_body(&large).is_ok());
}

#[test]
fn known_clients_of_all_listeners_leave_descriptors_for_new_clients() {
    let program = Program::new(100);
    let first = program.listener("a", 1_000);
    let second = program.listener("b", 1_000);
    let crowd: Vec<_> = (0..100).map(|_| program.known(&first)).collect();
    let late = program.known(&second);
    assert_eq!((count(&crowd, Stage::Known), late.0.stage()), (59, Stage::Known));
}
