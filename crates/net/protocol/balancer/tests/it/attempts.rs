//! Every order in which the attempts of a call can end.

use std::time::Duration;

use net_balancer::{Attempts, Failure, Plan, Step};
use net_types::Instant;

const HEDGE_AFTER: Duration = Duration::from_millis(50);
const DEADLINE: Duration = Duration::from_millis(400);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Answer,
    Transient,
    Final,
    Never,
}

const ENDS: [End; 4] = [End::Answer, End::Transient, End::Final, End::Never];

/// Runs a call whose attempts end so, each after its time; returns when the call ended, and how.
fn run(plan: Plan, ends: [(End, Duration); 3]) -> (Duration, Option<End>) {
    let start = Instant::ZERO;
    let mut now = Instant::ZERO;
    let mut attempts = Attempts::new(start, plan, start + DEADLINE);
    let mut running: Vec<(Instant, End)> = Vec::new();
    let mut last = None;
    loop {
        match attempts.step(now, || true) {
            Step::Start => {
                let (end, time) = ends[attempts.started() as usize - 1];
                let at = if end == End::Never { Instant::FAR_FUTURE } else { now + time };
                running.push((at, end));
            }
            Step::Fail => return (now.since(start), last),
            Step::Wait(until) => {
                assert!(until > now && until <= start + DEADLINE);
                running.sort_by_key(|(at, _)| *at);
                match running.first().copied().filter(|(at, _)| *at <= until) {
                    None => now = until,
                    Some((at, end)) => {
                        running.remove(0);
                        (now, last) = (at, Some(end));
                        let failure = match end {
                            End::Answer => return (now.since(start), last),
                            End::Final => Failure::Final,
                            End::Transient => Failure::Uncertain,
                            End::Never => unreachable!("it has no end"),
                        };
                        attempts.on_failure(now, failure, 0, || true);
                    }
                }
            }
        }
    }
}

#[test]
fn a_call_with_hedges_ends_with_its_first_answer_or_its_last_failure() {
    let plan = Plan { attempts: 3, is_idempotent: true, hedge_after: Some(HEDGE_AFTER) };
    let times = [1, 30, 90].map(Duration::from_millis);
    let mut count = 0;
    let each = || ENDS.into_iter().flat_map(|end| times.map(|time| (end, time)));
    for (first, second) in each().flat_map(|first| each().map(move |second| (first, second))) {
        for third in each() {
            let ends = [first, second, third];
            let (time, end) = run(plan, ends);
            count += 1;
            let is_all = |what: End| ends.iter().all(|(end, _)| *end == what);
            if is_all(End::Transient) {
                // The last begins as soon as one before it has failed, and nothing waits behind it.
                assert!(time <= HEDGE_AFTER * 2 + times[2], "{ends:?}: {time:?}");
                assert_eq!(end, Some(End::Transient));
            }
            if first.0 == End::Answer {
                assert!(time <= first.1, "{ends:?}: {time:?}");
            }
            if is_all(End::Never) {
                assert_eq!((time, end), (DEADLINE, None));
            }
            assert!(time <= DEADLINE, "{ends:?}");
        }
    }
    assert_eq!(count, 12 * 12 * 12);
}

#[test]
fn what_may_have_been_worked_on_is_repeated_only_if_that_does_no_harm() {
    let soon = Duration::from_millis(1);
    let ends = [(End::Transient, soon), (End::Answer, soon), (End::Answer, soon)];
    assert_eq!(run(Plan::default(), ends), (soon, Some(End::Transient)));
    let idempotent = Plan { is_idempotent: true, ..Plan::default() };
    assert_eq!(run(idempotent, ends).1, Some(End::Answer));
    let mut attempts = Attempts::new(Instant::ZERO, Plan::default(), Instant::ZERO + DEADLINE);
    assert_eq!(attempts.step(Instant::ZERO, || false), Step::Start);
    attempts.on_failure(Instant::ZERO, Failure::NotStarted, 0, || true);
    assert_eq!(attempts.step(Instant::ZERO, || false), Step::Start);
}

#[test]
fn without_the_right_to_retry_the_first_failure_is_the_last() {
    let plan = Plan { is_idempotent: true, ..Plan::default() };
    let mut attempts = Attempts::new(Instant::ZERO, plan, Instant::ZERO + DEADLINE);
    assert_eq!(attempts.step(Instant::ZERO, || true), Step::Start);
    attempts.on_failure(Instant::ZERO, Failure::Declined, 0, || false);
    assert_eq!(attempts.step(Instant::ZERO, || true), Step::Start, "nothing is tried again");
    attempts.on_failure(Instant::ZERO, Failure::Uncertain, 0, || false);
    assert_eq!(attempts.step(Instant::ZERO, || true), Step::Fail);
}

#[test]
fn another_provider_is_asked_beside_a_silent_one_only_if_that_does_no_harm() {
    let start = Instant::ZERO;
    let deadline = Instant::ZERO + DEADLINE;
    for (is_idempotent, next) in [(false, Step::Wait(deadline)), (true, Step::Start)] {
        let plan = Plan { is_idempotent, ..Plan::default() };
        let mut attempts = Attempts::new(start, plan, deadline);
        assert_eq!(attempts.step(start, || true), Step::Start);
        attempts.hedge(start);
        assert_eq!(attempts.step(start, || true), next);
    }
}
