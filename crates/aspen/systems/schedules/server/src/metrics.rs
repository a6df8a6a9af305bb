//! The leader's metrics for schedules. There may be thousands of schedules, so no metric names one.

use std::collections::BTreeMap;
use std::sync::Mutex;

use aspen_jobs::Tag;
use aspen_schedules::Schedule;
use net_metrics::Families;
use net_types::lock;

const STATES: [&str; 4] = ["active", "paused", "failing", "finished"];
const OUTCOMES: [&str; 3] = ["started", "skipped", "missed"];

/// One schedule.
struct Seen {
    state: &'static str,
    /// Its next run, unless it is paused.
    next_ms: Option<u64>,
    /// Its runs for each of [`OUTCOMES`].
    runs: [u64; OUTCOMES.len()],
}

#[derive(Default)]
struct State {
    /// Absent while this node does not run the schedules.
    schedules: Option<BTreeMap<Tag, Seen>>,
    /// The runs that this node has seen, for each of [`OUTCOMES`].
    runs: [u64; OUTCOMES.len()],
}

/// The states and runs of all schedules, summed up.
#[derive(Default)]
pub(crate) struct Metrics(Mutex<State>);

/// Reports schedules until it is dropped.
pub(crate) struct Watched<'m>(&'m Metrics);

impl Metrics {
    pub(crate) fn watch(&self) -> Watched<'_> {
        lock(&self.0).schedules = Some(BTreeMap::new());
        Watched(self)
    }

    pub(crate) fn collect(&self, families: &mut Families, now_ms: u64) {
        let State { schedules: Some(schedules), runs } = &*lock(&self.0) else { return };
        let count = |state| schedules.values().filter(|seen| seen.state == state).count() as f64;
        let help = "Schedules in this state. Only the leader reports them.";
        families.gauges(
            "aspen_schedules",
            help,
            "state",
            STATES.map(|state| (state, count(state))),
        );
        let oldest_ms = schedules.values().filter_map(|seen| seen.next_ms).min().unwrap_or(now_ms);
        let help = "Time since the oldest run that has no job yet became due.";
        families.gauge(
            "aspen_schedules_late_seconds",
            help,
            now_ms.saturating_sub(oldest_ms) as f64 / 1_000.0,
        );
        let help =
            "Runs that got a job, were skipped for an unfinished job, or were missed in an outage.";
        families.counters(
            "aspen_schedule_runs_total",
            help,
            "outcome",
            OUTCOMES.into_iter().zip(*runs),
        );
    }
}

impl Watched<'_> {
    /// Notes a schedule as it is now; `None` if it was removed.
    pub(crate) fn note(&self, name: &Tag, schedule: Option<&Schedule>) {
        let State { schedules: Some(schedules), runs } = &mut *lock(&self.0.0) else { return };
        let Some(schedule) = schedule else {
            schedules.remove(name);
            return;
        };
        let state = match schedule {
            Schedule { is_paused: true, .. } => "paused",
            Schedule { error: Some(_), .. } => "failing",
            Schedule { next_ms: None, .. } => "finished",
            Schedule { .. } => "active",
        };
        let own = [schedule.runs, schedule.skipped, schedule.missed];
        let seen =
            Seen { state, next_ms: schedule.next_ms.filter(|_| !schedule.is_paused), runs: own };
        let before = schedules.insert(name.clone(), seen).map_or(own, |before| before.runs);
        for (total, (now, before)) in runs.iter_mut().zip(own.into_iter().zip(before)) {
            *total += now.saturating_sub(before);
        }
    }
}

impl Drop for Watched<'_> {
    fn drop(&mut self) {
        lock(&self.0.0).schedules = None;
    }
}
