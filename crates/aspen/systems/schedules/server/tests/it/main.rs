//! Schedules and jobs in one process, on a clock that tests move.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

#[path = "../../../../jobs/server/tests/it/node.rs"]
mod node;
#[path = "../../../../jobs/api/tests/it/pins.rs"]
mod pins;

use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;

use aspen_api::cluster::Done;
use aspen_api::{ErrorCode, Request};
use aspen_jobs::requests::{Admission, Admitted, CancelJob, ListJobs};
use aspen_jobs::{Job, JobOptions, Tag};
use aspen_jobs_server::Settings;
use aspen_kv::MemoryStore;
use aspen_schedules::*;
use aspen_schedules_server::part;
use tokio::task::yield_now;

use crate::node::Node;
use crate::pins::Pins;

const HOUR_MS: u64 = 3_600_000;
const BERLIN: &str = "Europe/Berlin";

async fn start() -> Arc<Node> {
    start_with(Arc::default()).await
}

/// A node whose wall clock is off by `error_ms`.
async fn start_with(error_ms: Arc<AtomicI64>) -> Arc<Node> {
    let memory = Arc::new(MemoryStore::new());
    memory.advance_ms(parse_time("2027-01-01T00:00", BERLIN).unwrap() - memory.log_time_ms());
    let clock = memory.clone();
    let years = std::time::Duration::from_secs(1 << 26);
    let parts = |site: &_| {
        let mut all = aspen_jobs_server::part(
            site,
            Settings { job_retention: years, failed_job_retention: years, ..Settings::default() },
        )
        .unwrap();
        all.join(part(site, ()).unwrap());
        all
    };
    let wall = move || clock.log_time_ms().saturating_add_signed(error_ms.load(Relaxed));
    Node::start(tempfile::tempdir().unwrap(), memory, wall, parts).await
}

fn name(text: &str) -> Tag {
    text.parse().unwrap()
}

fn set(text: &str, when: When, overlap: Overlap) -> SetSchedule {
    let job_type = text.parse().unwrap();
    let options = JobOptions::default();
    let spec =
        ScheduleSpec { name: name(text), when, job_type, options, overlap, missed: Missed::Once };
    SetSchedule { spec, data: "d".into(), file: "f".into() }
}

fn cron(expression: &str) -> When {
    When::Cron { expression: expression.to_owned(), timezone: BERLIN.to_owned() }
}

fn hourly() -> When {
    When::Every { interval_ms: HOUR_MS }
}

impl Node {
    /// Waits until a schedule has no run that is due.
    async fn settled(&self, text: &str) -> Schedule {
        for _ in 0..10_000 {
            let schedule = self.ask(GetSchedule { name: name(text) }).await.unwrap();
            if schedule.is_paused
                || schedule.next_ms.is_none_or(|ms| ms > self.site.member.wall().0)
            {
                return schedule;
            }
            yield_now().await;
            // A run that found no job service yet is tried again a second later.
            self.memory.advance_ms(10);
        }
        panic!("a run of {text} does not start");
    }

    /// The jobs of a schedule, the oldest first.
    async fn jobs(&self, text: &str) -> Vec<Job> {
        let mut list =
            Some(ListJobs { tag: Some(name(&format!("schedule={text}"))), ..ListJobs::default() });
        let mut jobs = Vec::new();
        while let Some(asked) = list {
            let page = self.ask(asked.clone()).await.unwrap();
            list = asked.next(&page);
            jobs.extend(page.jobs);
        }
        jobs.reverse();
        jobs
    }
}

#[tokio::test]
#[ignore = "cargo xtask test storms"]
async fn in_a_year_with_both_clock_changes_and_new_leaders_each_run_has_one_job() {
    let node = start().await;
    node.ask(set("night", cron("30 2 * * *"), Overlap::Allow)).await.unwrap();
    node.ask(set("hours", cron("0 * 28,31 3,10 *"), Overlap::Allow)).await.unwrap();
    for hour in 0..365 * 24 {
        node.memory.advance_ms(HOUR_MS - node.site.member.wall().0 % HOUR_MS);
        // The leader changes at each point between reading a schedule and moving it on.
        if [2, 3].contains(&(hour % 24)) {
            for _ in 0..hour / 24 % 6 {
                yield_now().await;
            }
            node.new_term();
        }
        node.settled("night").await;
        node.settled("hours").await;
    }
    for (text, runs) in [("night", 365), ("hours", 23 + 24 + 24 + 25)] {
        let schedule = node.settled(text).await;
        assert_eq!(
            (schedule.runs, schedule.missed, node.jobs(text).await.len() as u64),
            (runs, 0, runs)
        );
    }
}

#[tokio::test]
async fn a_run_is_skipped_or_queued_while_the_last_one_is_unfinished() {
    let node = start().await;
    node.ask(set("skips", hourly(), Overlap::Skip)).await.unwrap();
    node.ask(set("queues", hourly(), Overlap::Queue)).await.unwrap();
    for hour in 1..=4 {
        node.memory.advance_ms(HOUR_MS);
        node.settled("queues").await;
        let id = node.settled("skips").await.last.unwrap().job;
        if hour == 3 {
            node.ask(CancelJob { id, reason: None }).await.unwrap();
        }
    }
    let skips = node.settled("skips").await;
    assert_eq!((skips.runs, skips.skipped, node.jobs("skips").await.len()), (2, 2, 2));
    let queued = node.jobs("queues").await;
    assert!(queued.len() == 4 && queued.iter().all(|job| job.options.order_key.is_some()));
    let extra = node.ask(RunSchedule { name: name("skips") }).await.unwrap();
    assert_eq!(extra.admission, Admission::Skipped);
}

#[tokio::test]
async fn an_outage_is_made_up_for_and_a_pause_is_not() {
    let node = start().await;
    for (text, missed) in [
        ("once", Missed::Once),
        ("skip", Missed::Skip),
        ("all", Missed::All),
        ("paused", Missed::All),
    ] {
        let mut set = set(text, hourly(), Overlap::Skip);
        set.spec.missed = missed;
        node.ask(set).await.unwrap();
    }
    node.ask(PauseSchedule { name: name("paused"), is_paused: true }).await.unwrap();
    node.memory.advance_ms(10 * HOUR_MS + HOUR_MS / 2);
    node.ask(PauseSchedule { name: name("paused"), is_paused: false }).await.unwrap();
    for (text, runs, missed) in [("once", 1, 9), ("skip", 0, 10), ("all", 10, 0), ("paused", 0, 0)]
    {
        let schedule = node.settled(text).await;
        assert_eq!((schedule.missed, node.jobs(text).await.len()), (missed, runs), "{text}");
    }
    let next_ms = node.settled("all").await.next_ms.unwrap();
    let times: Vec<u64> = node.jobs("all").await.iter().map(|job| job.scheduled_ms).collect();
    assert_eq!(times, Vec::from_iter((1..=10).rev().map(|hours| next_ms - hours * HOUR_MS)));
}

#[tokio::test]
async fn setting_a_schedule_again_keeps_its_next_run() {
    let node = start().await;
    let first = node.ask(set("sync", hourly(), Overlap::Skip)).await.unwrap();
    node.memory.advance_ms(HOUR_MS / 2);
    assert_eq!(
        node.ask(set("sync", hourly(), Overlap::Queue)).await.unwrap().next_ms,
        first.next_ms
    );
    let once = When::Once { time_ms: first.next_ms.unwrap() + 1 };
    node.ask(set("sync", once, Overlap::Skip)).await.unwrap();
    node.memory.advance_ms(5 * HOUR_MS);
    let done = node.settled("sync").await;
    assert_eq!((done.runs, done.next_ms), (1, None));
    for when in [When::Once { time_ms: 1 }, cron("0 0 31 4 *"), cron("soon")] {
        let refused = node.ask(set("never", when, Overlap::Skip)).await;
        assert_eq!(refused.unwrap_err().code, ErrorCode::InvalidRequest);
    }
}

#[tokio::test]
async fn a_schedule_continues_after_its_clock_was_ahead_or_behind_and_makes_up_for_nothing() {
    for (error_ms, runs) in [(24 * HOUR_MS as i64, 1), (-1_000 * HOUR_MS as i64, 0)] {
        let error = Arc::new(AtomicI64::new(0));
        let node = start_with(error.clone()).await;
        node.ask(set("a", hourly(), Overlap::Allow)).await.unwrap();
        for error_ms in [error_ms, 0] {
            error.store(error_ms, Relaxed);
            let is_near = |next_ms| {
                let now_ms = node.site.member.wall().0;
                (now_ms..=now_ms + HOUR_MS).contains(&next_ms)
            };
            for looks in 0.. {
                if node.settled("a").await.next_ms.is_some_and(is_near) {
                    break;
                }
                assert!(
                    looks < 10_000,
                    "the schedule ignores a clock that is off by {error_ms} ms"
                );
                node.memory.advance_ms(10);
                yield_now().await;
            }
        }
        assert_eq!(node.settled("a").await.runs, runs);
        node.memory.advance_ms(HOUR_MS);
        assert_eq!(node.settled("a").await.runs, runs + 1);
    }
}

#[test]
fn requests_are_pinned() {
    let mut pins = Pins::default();
    let id = || "a-1".parse().unwrap();
    let set = |when| set("a", when, Overlap::Queue);
    let schedule = |when| Schedule {
        spec: set(when).spec,
        is_paused: true,
        next_ms: Some(1),
        last: Some(Run { time_ms: 2, job: id() }),
        runs: 3,
        skipped: 4,
        missed: 5,
        error: Some("e".to_owned()),
    };
    pins.pin(&set(cron("c")), &schedule(hourly()));
    pins.pin(&GetSchedule { name: name("a") }, &schedule(When::Once { time_ms: 6 }));
    let page = SchedulePage { schedules: Vec::new(), after: Some(name("b")) };
    pins.pin(&ListSchedules { after: Some(name("a")) }, &page);
    pins.pin(&PauseSchedule { name: name("a"), is_paused: true }, &schedule(hourly()));
    pins.pin(
        &RunSchedule { name: name("a") },
        &Admitted { id: id(), admission: Admission::Duplicate },
    );
    pins.pin(&RemoveSchedule { name: name("a") }, &Done {});
    each_request(&mut pins);
    pins.check(include_str!("requests.txt"));
}
