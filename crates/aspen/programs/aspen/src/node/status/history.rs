//! Records the last day of this member, for the charts of the console.
//!
//! Invariants: it sends nothing and writes no row; a step in which the node did not run has no point; points
//! leave by their count, so a clock that jumps ahead erases no history.

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use aspen_api::codec::Wire;
use aspen_api::service::Member;
use aspen_console::limits::{HISTORY_POINTS, HISTORY_STEPS_MS};
use aspen_console::{History, Point, Timeline};
use net_types::lock;
use prometheus::TextEncoder;
use prometheus::core::Collector;

use super::ClusterAccess;
use super::sample::Sample;

/// The file in the data folder.
pub(super) const FILE: &str = "charts";
/// Time between two writes of the file, and so the history that a crash loses.
const SAVE: Duration = Duration::from_secs(120);
/// After so long without a sample, the process was stopped.
const PAUSE: Duration = Duration::from_secs(30);
/// Queues are counted for at most one part in so many of the time.
const COUNTING_DIVISOR: u32 = 200;

/// Turns samples into points.
struct Recorder {
    last: Sample,
    /// For each timeline, its current step and the last sample before that step.
    bases: [Option<(u64, Sample)>; HISTORY_STEPS_MS.len()],
}

impl Recorder {
    /// `gauges` has the numbers that no sample has.
    fn add(&mut self, history: &mut History, now_ms: u64, sample: Sample, gauges: &Point) {
        let before = std::mem::replace(&mut self.last, sample);
        if self.last.at.duration_since(before.at) > PAUSE {
            self.bases = Default::default();
            return;
        }
        history.timelines.resize_with(self.bases.len(), Timeline::default);
        for ((timeline, base), step_ms) in
            history.timelines.iter_mut().zip(&mut self.bases).zip(HISTORY_STEPS_MS)
        {
            let step = now_ms / step_ms;
            let now = &self.last;
            base.take_if(|(known, _)| *known != step);
            let (_, base) = &*base.get_or_insert_with(|| (step, before.clone()));
            let [read_p99_us, write_p99_us] = [0, 1].map(|kind| {
                let times = now.latencies[kind].since(Some(&base.latencies[kind]));
                times.quantile_ms(0.99).map(|ms| (ms * 1e3) as u64)
            });
            let request_rate = (now.rates_since(base).requests * 1e3) as u64;
            let free_bytes = now.free_bytes;
            insert(
                timeline,
                Point {
                    step,
                    request_rate,
                    read_p99_us,
                    write_p99_us,
                    free_bytes,
                    ..gauges.clone()
                },
            );
        }
    }
}

/// Replaces the point of the same step, and keeps its extremes.
fn insert(Timeline { points }: &mut Timeline, mut new: Point) {
    if let Some(old) = points.iter().find(|old| old.step == new.step) {
        new.free_bytes = new.free_bytes.into_iter().chain(old.free_bytes).min();
        new.queued_items = new.queued_items.max(old.queued_items);
        new.pending_jobs = new.pending_jobs.max(old.pending_jobs);
    }
    points.retain(|old| old.step != new.step);
    points.push(new);
    points.drain(..points.len().saturating_sub(HISTORY_POINTS));
}

/// The history and its file. Charts are not worth a sync, or a failure of the node.
pub(super) struct Stored {
    pub(super) history: Mutex<History>,
    file: PathBuf,
}

impl Stored {
    /// A damaged file begins a new history.
    pub(super) fn open(file: PathBuf) -> Self {
        let history = fs::read(&file).ok().and_then(|bytes| History::from_bytes(bytes.into()).ok());
        Self { history: Mutex::new(history.unwrap_or_default()), file }
    }

    fn save(&self) {
        let bytes = lock(&self.history).to_bytes();
        let unfinished = self.file.with_extension("tmp");
        if let Err(error) =
            fs::write(&unfinished, bytes).and_then(|()| fs::rename(&unfinished, &self.file))
        {
            tracing::debug!(%error, "cannot save the history of the charts");
        }
    }
}

/// Saves when the node stops.
struct LastSave(Arc<Stored>);

impl Drop for LastSave {
    fn drop(&mut self) {
        self.0.save();
    }
}

/// The items of queues, counted again only after a write.
#[derive(Default)]
struct Queues {
    items: Option<u64>,
    applied: Option<u64>,
    not_before: Option<Instant>,
}

impl Queues {
    async fn count(&mut self, reach: &ClusterAccess, sample: &Sample) -> Option<u64> {
        if sample.applied != self.applied && self.not_before < Some(sample.at) {
            let begun = Instant::now();
            let items = reach.survey().await.map(|all| {
                all.first_queues
                    .iter()
                    .map(|it| it.status.ready + it.status.delayed + it.status.in_flight)
                    .sum()
            });
            let not_before = Some(begun + begun.elapsed() * COUNTING_DIVISOR);
            *self = Self { items, applied: sample.applied, not_before };
        }
        self.items
    }
}

/// Never returns. It reads only some `collectors`, since a scrape of all metrics checks the health of all data.
pub(super) async fn record(
    stored: Arc<Stored>,
    reach: ClusterAccess,
    collectors: Vec<Box<dyn Collector>>,
) {
    let measure = || {
        let all = collectors.iter().flat_map(|it| it.collect());
        let all: Vec<_> = all.filter(|family| !family.get_metric().is_empty()).collect();
        Sample::read(&TextEncoder::new().encode_to_string(&all).unwrap_or_default(), Instant::now())
    };
    let mut recorder = Recorder { last: measure(), bases: Default::default() };
    let mut queues = Queues::default();
    let mut saved = Instant::now();
    let _last = LastSave(stored.clone());
    let [step_ms, ..] = HISTORY_STEPS_MS;
    let mut pause_ms = 1_000;
    loop {
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        let sample = measure();
        let now_ms = reach.node.wall().0;
        let gauges = Point {
            stored_bytes: sample.data_bytes.map(|rows| rows + sample.blob_bytes),
            queued_items: queues.count(&reach, &sample).await,
            pending_jobs: Member::is_leader(&reach.node).then_some(sample.pending_jobs),
            ..Point::default()
        };
        recorder.add(&mut lock(&stored.history), now_ms, sample, &gauges);
        if saved.elapsed() >= SAVE {
            let stored = stored.clone();
            let _ = net_task::spawn_blocking(move || stored.save()).await;
            saved = Instant::now();
        }
        // A little into the next step, so that a timer which is early skips none.
        pause_ms = step_ms - reach.node.wall().0 % step_ms + 200;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The history of a member with two requests a second. Each sample has its uptime and its date, in seconds.
    fn recorded(times: impl IntoIterator<Item = (u64, u64)>) -> History {
        let begun = Instant::now();
        let sample = |seconds: u64| {
            let text = format!("aspen_request_seconds_count{{kind=\"read\"}} {}", 2 * seconds);
            Sample::read(&text, begun + Duration::from_secs(seconds))
        };
        let mut recorder = Recorder { last: sample(0), bases: Default::default() };
        let mut history = History::default();
        for (uptime, date) in times {
            recorder.add(&mut history, date * 1_000, sample(uptime), &Point::default());
        }
        history
    }

    #[test]
    fn a_history_is_bounded_and_has_the_same_rate_in_all_steps() {
        let history = recorded((1..10_000).map(|at| (at * 10, at * 10)));
        let points: Vec<_> = history.timelines.iter().flat_map(|it| &it.points).collect();
        assert_eq!(points.len(), 3 * HISTORY_POINTS);
        assert!(points.iter().all(|point| point.request_rate == 2_000));
    }

    #[test]
    fn a_pause_leaves_a_gap_and_a_wrong_clock_erases_nothing() {
        let history = recorded([(10, 10), (20, 900_000), (30, 30), (100, 100), (110, 110)]);
        let steps: Vec<_> = history.timelines[0].points.iter().map(|point| point.step).collect();
        assert_eq!(steps, [1, 90_000, 3, 11]);
    }
}
