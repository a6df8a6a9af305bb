//! Calls that are admitted, refused, cancelled and answered.

use std::sync::atomic::{AtomicUsize, Ordering};

use net_types::limits::MAX_UNARY_BODY_BYTES;

use super::*;

const SESSION: SessionId = SessionId(1);
const WAITS: Option<Status> = Some(Status::OK);

fn one() -> (Services<u8>, ServiceName) {
    let name = ServiceName::new("echo").unwrap();
    let mut services = Services::new(5);
    assert!(services.add(name.clone(), 7));
    assert!(!services.add(name.clone(), 8));
    (services, name)
}

/// What an admission says: the handler, the status of a refusal, or none if it is ignored.
fn outcome<T>(admission: Admission<T>) -> Result<T, Option<Status>> {
    match admission {
        Admission::Run(handler) => Ok(handler),
        Admission::Wait(_) => Err(WAITS),
        Admission::Refuse(failure) => Err(Some(failure.status)),
        Admission::Ignore => Err(None),
    }
}

fn admit(services: &mut Services<u8>, call: u64, name: &ServiceName) -> bool {
    outcome(services.admit(SESSION, CallId(call), name.hash(), 1, 0)) == Ok(7)
}

fn begin(services: &mut Services<u8>, call: u64) -> Result<(), Option<Status>> {
    outcome(services.begin(SESSION, CallId(call)))
}

#[test]
fn a_handler_runs_only_when_its_call_has_a_slot() {
    let (mut services, name) = one();
    let limit = MAX_IN_FLIGHT_PER_CALLER as u64;
    // All of a batch are admitted before the first handler runs.
    assert!((0..limit).all(|call| admit(&mut services, call, &name)));
    for call in [limit, limit + 1] {
        let admission = services.admit(SESSION, CallId(call), name.hash(), 1, 0);
        assert_eq!(outcome(admission), Err(WAITS));
        assert_eq!(begin(&mut services, call), Err(WAITS));
    }
    assert!(services.finish(SESSION, CallId(0), true));
    assert_eq!(begin(&mut services, limit), Ok(()));
    services.check_invariants();
    assert!(services.has_undecided());
    // No other handler answers at once.
    assert!((1..=limit).all(|call| services.keep(SESSION, CallId(call))));
    assert_eq!(begin(&mut services, limit + 1), Err(Some(Status::BACKPRESSURE)));
    assert_eq!(services.in_flight(), MAX_IN_FLIGHT_PER_CALLER);
    assert!(!services.has_undecided());
    assert!(services.has_session(SESSION) && !services.has_session(SessionId(2)));
    services.fail_session(SESSION);
    assert_eq!((services.in_flight(), services.callers.len()), (0, 0));
}

#[test]
fn a_call_that_was_cancelled_during_the_first_turn_of_its_handler_does_not_continue() {
    let (mut services, name) = one();
    assert!(admit(&mut services, 1, &name));
    services.cancel(SESSION, CallId(1));
    assert!(!services.keep(SESSION, CallId(1)));
    assert!(!services.finish(SESSION, CallId(1), true));
    services.check_invariants();
}

#[test]
fn a_call_that_comes_after_its_cancel_does_not_begin() {
    let (mut services, name) = one();
    let limit = MAX_EARLY_CANCELS as u64;
    for call in 0..=limit {
        services.cancel(SESSION, CallId(call));
        services.cancel(SESSION, CallId(call));
        services.check_invariants();
    }
    assert!(!services.has_session(SESSION) && !services.has_undecided());
    assert!((1..=limit).all(|call| !admit(&mut services, call, &name)));
    assert!(!services.keep(SESSION, CallId(1)) && !services.finish(SESSION, CallId(1), true));
    assert_eq!((services.in_flight(), services.expired()), (0, limit));
    // The oldest is forgotten.
    assert!(admit(&mut services, 0, &name));
    services.check_invariants();
}

#[test]
fn names_are_checked() {
    for good in ["a", "kv.v1", "a-b_c.9"] {
        assert!(ServiceName::new(good).is_ok(), "{good}");
    }
    for bad in ["", ".a", "a.", "a..b", "A", "a/b", &"x".repeat(97)] {
        assert!(ServiceName::new(bad).is_err(), "{bad}");
    }
}

#[test]
fn requests_are_admitted_in_order_of_the_checks() {
    let (mut services, name) = one();
    let admit = |s: &mut Services<u8>, call, hash, budget| {
        outcome(s.admit(SESSION, CallId(call), hash, budget, 0))
    };
    assert_eq!(admit(&mut services, 1, ChannelHash(9), 0), Err(Some(Status::NOT_FOUND)));
    assert_eq!(admit(&mut services, 1, name.hash(), 0), Err(Some(Status::TIMEOUT)));
    for call in 1..=MAX_IN_FLIGHT_PER_CALLER as u64 {
        assert_eq!(admit(&mut services, call, name.hash(), 1), Ok(7));
        assert_eq!(admit(&mut services, call, name.hash(), 1), Err(None));
        assert!(services.keep(SESSION, CallId(call)));
    }
    assert_eq!(admit(&mut services, 0, name.hash(), 1), Err(Some(Status::BACKPRESSURE)));
    assert!(services.finish(SESSION, CallId(2), true));
    assert_eq!(admit(&mut services, 0, name.hash(), 1), Ok(7));
    services.check_invariants();
}

#[test]
fn callers_that_take_all_slots_leave_some_for_the_next() {
    let (mut services, name) = one();
    let mut taken = Vec::new();
    for session in 1..=60 {
        let admits = |call: &u64| {
            let session = SessionId(session);
            let call = CallId(*call);
            let is_admitted = outcome(services.admit(session, call, name.hash(), 1, 0)) == Ok(7);
            is_admitted && services.keep(session, call)
        };
        taken.push((0..).take_while(admits).count());
    }
    services.check_invariants();
    assert_eq!(taken[..4], [MAX_IN_FLIGHT_PER_CALLER; 4]);
    assert!(taken.iter().sum::<usize>() < MAX_IN_FLIGHT_PER_SERVICE);
    // A client of a cluster has up to 100 requests at once.
    assert!(taken[41] > 100 && taken[59] > 0, "{taken:?}");
}

#[test]
fn a_refusal_names_the_limit_that_was_reached() {
    let (mut services, echo) = one();
    let other = ServiceName::new("other").unwrap();
    assert!(services.add(other.clone(), 7));
    let refusal =
        |services: &mut Services<u8>, session, service: &ServiceName, bytes| match services.admit(
            SessionId(session),
            CallId(u64::MAX),
            service.hash(),
            1,
            bytes,
        ) {
            Admission::Refuse(failure) => failure.detail,
            Admission::Run(_) | Admission::Wait(_) | Admission::Ignore => panic!("it is admitted"),
        };
    let mut fill = |session, service: &ServiceName| {
        for call in 0..MAX_IN_FLIGHT_PER_CALLER as u64 {
            let session = SessionId(session);
            let call = CallId(call);
            if outcome(services.admit(session, call, service.hash(), 1, 0)) != Ok(7) {
                return;
            }
            assert!(services.keep(session, call));
        }
    };
    fill(1, &echo);
    (2..100).for_each(|session| fill(session, &other));
    // The calls of the first caller are all to another service.
    let detail = refusal(&mut services, 1, &other, 0);
    assert!(detail.contains("1024 calls of this caller") && !detail.contains("other"), "{detail}");
    let detail = refusal(&mut services, 99, &other, 0);
    assert!(detail.starts_with("other works on too many calls of all callers"), "{detail}");
    let detail = refusal(&mut services, 100, &echo, MAX_WORKING_BYTES + 1);
    assert!(detail.contains("memory"), "{detail}");
}

#[test]
fn requests_are_bounded_by_their_bytes() {
    const BODY: usize = MAX_WORKING_BYTES >> 10;
    let (mut services, name) = one();
    // Each takes all that it gets, in the order in which they come.
    let taken: Vec<usize> = (0..40)
        .map(|session| {
            let mut admit = |call| {
                outcome(services.admit(SessionId(session), CallId(call), name.hash(), 1, BODY))
            };
            (0..).take_while(|call| admit(*call) == Ok(7)).count() * BODY
        })
        .collect();
    assert_eq!(taken[0], MAX_WORKING_BYTES / (1 + FREE_BYTES_PER_BYTE));
    assert!(taken.is_sorted_by(|a, b| a >= b) && taken[8] >= MAX_UNARY_BODY_BYTES, "{taken:?}");
    assert_eq!(services.working_bytes(), taken.iter().sum());
    services.check_invariants();
}

#[test]
fn a_lost_session_stops_its_handlers_and_no_others() {
    let (mut services, name) = one();
    let stopped = Arc::new(AtomicUsize::new(0));
    for (session, call) in [(1, 1), (1, 2), (2, 1)] {
        let session = SessionId(session);
        let call = CallId(call);
        assert_eq!(outcome(services.admit(session, call, name.hash(), 1, 0)), Ok(7));
        assert!(services.keep(session, call));
        let stopped = stopped.clone();
        services.set_stop(session, call, move || {
            stopped.fetch_add(1, Ordering::Relaxed);
        });
    }
    services.fail_session(SessionId(1));
    assert_eq!((stopped.load(Ordering::Relaxed), services.in_flight()), (2, 1));
    assert!(!services.finish(SessionId(1), CallId(1), true));
}

#[test]
fn a_call_with_less_time_than_any_took_lately_is_refused_at_once() {
    let (mut services, name) = one();
    let at = |ms| Instant::ZERO + Duration::from_millis(ms);
    let admit = |services: &mut Services<u8>, call, budget_ms| {
        outcome(services.admit(SESSION, CallId(call), name.hash(), budget_ms, 0))
    };
    services.set_now(at(0));
    assert_eq!(admit(&mut services, 1, 50), Ok(7));
    assert!(services.keep(SESSION, CallId(1)));
    services.set_now(at(80));
    assert!(services.finish(SESSION, CallId(1), true));
    assert_eq!(admit(&mut services, 2, 50), Err(Some(Status::TIMEOUT)));
    assert_eq!(admit(&mut services, 3, 80), Ok(7));
    // One that answers at once shows that it can.
    assert!(services.finish(SESSION, CallId(3), true));
    assert_eq!(admit(&mut services, 4, 1), Ok(7));
    services.check_invariants();
}
