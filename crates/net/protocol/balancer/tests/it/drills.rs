//! What a service's failures do to its calls, and its calls to what fails.

use std::time::Duration;

use net_balancer::{Outcome, Plan, Pool, Routing};
use net_types::{Instant, NodeId};

use crate::service::{Mood, Service};

const SECOND: Duration = Duration::from_secs(1);
const SOON: Duration = Duration::from_millis(1);
const WELL: Mood = Mood::Well(Duration::from_millis(5));

#[test]
fn a_provider_that_fails_quickly_attracts_no_calls() {
    for routing in [Routing::RoundRobin, Routing::Random, Routing::LowestLatency] {
        net_sim::seeds!(3, |seed| {
            let mut service = Service::new(seed, 10);
            service.routing = routing;
            service.run(SECOND);
            service.set(3, Mood::Sick(SOON));
            service.run(SECOND * 5);
            let (_, load) = service.run(SECOND * 10);
            let fraction = load.get(&NodeId(3)).copied().unwrap_or_default();
            assert!(fraction <= 200, "{routing:?}: {fraction} of 10,000");
        });
    }
}

#[test]
fn a_new_provider_gets_no_more_than_twice_its_share() {
    for routing in [Routing::RoundRobin, Routing::Random, Routing::LowestLatency] {
        net_sim::seeds!(3, |seed| {
            let mut service = Service::new(seed, 9);
            service.routing = routing;
            service.run(SECOND * 5);
            service.set(10, WELL);
            let (_, load) = service.run(SECOND * 10);
            let fraction = load[&NodeId(10)];
            assert!((500..=2_000).contains(&fraction), "{routing:?}: {fraction} of 10,000");
        });
    }
}

#[test]
fn a_provider_that_was_slow_or_silent_for_a_while_gets_its_share_again() {
    for routing in [Routing::RoundRobin, Routing::Random, Routing::LowestLatency] {
        for mood in [Mood::Dead, Mood::Well(SECOND / 2)] {
            let mut service = Service::new(1, 2);
            service.routing = routing;
            service.run(SECOND);
            service.set(2, mood);
            service.run(SECOND * 3);
            service.set(2, WELL);
            service.run(SECOND * 10);
            let (_, load) = service.run(SECOND * 10);
            let fraction = load.get(&NodeId(2)).copied().unwrap_or_default();
            assert!(fraction > 3_000, "{routing:?} {mood:?}: {fraction} of 10,000");
        }
    }
}

#[test]
fn however_a_probe_ends_another_one_follows_and_none_beside_it() {
    let ends = [Outcome::Answered, Outcome::Failed, Outcome::Silent, Outcome::Unknown].map(Some);
    for end in ends.into_iter().chain([None]) {
        for candidates in [&[NodeId(1)][..], &[NodeId(1), NodeId(2)]] {
            let mut pool = Pool::default();
            let mut now = Instant::ZERO;
            let pick = |pool: &mut Pool, now| {
                let picked = pool.pick(now, 0, Routing::RoundRobin, candidates, &[]).ok()?;
                pool.check_invariants();
                if picked.provider == NodeId(1) {
                    return Some(picked);
                }
                pool.end(now, picked, Outcome::Answered, now);
                None
            };
            for _ in 0..20 {
                if let Some(picked) = pick(&mut pool, now) {
                    pool.end(now, picked, Outcome::Failed, now);
                }
            }
            let mut next_probe = |pool: &mut Pool| {
                let start = now;
                loop {
                    now += SECOND / 10;
                    assert!(now.since(start) <= SECOND * 31, "{end:?}: it is not probed");
                    if let Some(probe) = pick(pool, now) {
                        return (now, probe);
                    }
                }
            };
            let (at, probe) = next_probe(&mut pool);
            assert_eq!((0..100).filter(|_| pick(&mut pool, at).is_some()).count(), 0, "{end:?}");
            if let Some(outcome) = end {
                pool.end(at, probe, outcome, at);
            }
            let (at, probe) = next_probe(&mut pool);
            pool.end(at, probe, Outcome::Unknown, at);
        }
    }
}

#[test]
fn a_service_that_fails_entirely_gets_few_calls() {
    net_sim::seeds!(3, |seed| {
        let mut service = Service::new(seed, 3);
        service.plan = Plan { attempts: 5, is_idempotent: true, hedge_after: None };
        service.run(SECOND * 5);
        (1..=3).for_each(|id| service.set(id, Mood::Sick(SOON)));
        let (tally, load) = service.run(SECOND * 60);
        assert!(load.values().sum::<u32>() <= tally.calls / 10, "{load:?}");
        assert!(tally.refused_at_once > tally.calls / 2);
    });
}

#[test]
fn once_the_cause_of_all_failures_is_gone_calls_are_answered_within_two_seconds() {
    net_sim::seeds!(3, |seed| {
        let mut service = Service::new(seed, 10);
        service.run(SECOND);
        (1..=10).for_each(|id| service.set(id, Mood::Sick(SOON)));
        let (tally, load) = service.run(SECOND * 30);
        assert!(tally.refused_at_once > 25_000, "{tally:?}");
        assert!(load.values().sum::<u32>() < 500, "{load:?}");
        (1..=10).for_each(|id| service.set(id, WELL));
        service.run(SECOND * 2);
        let (tally, load) = service.run(SECOND);
        assert!(tally.answered >= tally.calls - 10, "{tally:?}");
        assert!(load.values().all(|count| *count < 300), "{load:?}");
    });
}

#[test]
fn half_of_the_providers_at_most_are_left_alone_for_errors() {
    net_sim::seeds!(3, |seed| {
        let mut service = Service::new(seed, 10);
        (1..=8).for_each(|id| service.set(id, Mood::Sick(SOON)));
        service.run(SECOND * 10);
        let (_, load) = service.run(SECOND * 10);
        assert!(load.values().filter(|count| **count > 500).count() >= 5, "{load:?}");
    });
}

#[test]
fn only_the_calls_under_way_fail_with_a_provider_that_vanishes() {
    net_sim::seeds!(3, |seed| {
        let mut service = Service::new(seed, 3);
        service.run(SECOND);
        service.set(2, Mood::Dead);
        service.run(SECOND * 3);
        let (tally, load) = service.run(SECOND * 10);
        assert!(tally.answered + 20 >= tally.calls, "{tally:?}");
        assert!(load.get(&NodeId(2)).copied().unwrap_or_default() < 10);
    });
}

#[test]
fn a_key_stays_with_its_provider_while_others_come_and_go() {
    let mut service = Service::new(1, 5);
    service.routing = Routing::Sticky(77);
    let (_, load) = service.run(SECOND);
    let (home, _) = load.into_iter().next().unwrap();
    let other = service.moods.keys().copied().find(|id| *id != home).unwrap();
    service.moods.remove(&other);
    let (_, load) = service.run(SECOND);
    assert_eq!(load.into_keys().collect::<Vec<_>>(), [home]);
    service.moods.remove(&home);
    let (_, load) = service.run(SECOND);
    assert_eq!(load.len(), 1);
}

#[test]
fn further_attempts_are_a_tenth_of_the_first_and_ten_a_second_at_most() {
    let mut pool = Pool::default();
    let mut now = Instant::ZERO;
    let mut retries = 0;
    let provider = [NodeId(1)];
    for _ in 0..60_000 {
        now += SOON;
        let pick = pool.pick(now, 0, Routing::RoundRobin, &provider, &[]).unwrap();
        pool.end(now, pick, Outcome::Answered, now);
        retries += u32::from(pool.may_retry(now));
    }
    assert!((6_000..=6_000 + 620).contains(&retries), "{retries}");
}
