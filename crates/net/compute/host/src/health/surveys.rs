//! Lists all datasets in the background, so that many health requests share one listing.
//!
//! Invariant: a result is reused only while the set of responsive nodes is unchanged.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use net_health::{Dataset, Question, Survey};
use net_types::lock;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};

use super::Report;
use super::limits::{MAX_SURVEYS, REUSE_PER_UNIT, SURVEY_WAIT};

/// A result that no question has seen waits so long for the next one.
const UNSEEN_TIME: Duration = Duration::from_secs(5);

/// Each node, and its number of faults if it answers.
type Nodes = Vec<(u64, Option<usize>)>;
/// A survey, and when it ended.
type Done = (Arc<Survey>, Instant);

/// The newest listing for a question.
struct Run {
    nodes: Nodes,
    result: watch::Receiver<Option<Done>>,
    /// What it has found so far.
    partial: Arc<Mutex<Survey>>,
    /// The result before, with the same nodes.
    earlier: Option<Done>,
    is_seen: bool,
    asked: Instant,
    task: AbortHandle,
}

impl Drop for Run {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Default)]
pub(super) struct Surveys(Mutex<BTreeMap<Question, Run>>);

impl Run {
    fn start(datasets: &[Arc<dyn Dataset>], question: &Question, nodes: Nodes) -> Self {
        let ids: Vec<u64> = nodes.iter().map(|(node, _)| *node).collect();
        let offline = nodes.iter().filter(|(_, faults)| faults.is_none()).map(|(node, _)| *node);
        let empty = Survey::new(question.clone(), &ids).with_offline(offline.collect());
        let partial = Arc::new(Mutex::new(empty));
        let survey = partial.clone();
        let counts =
            |dataset: &&Arc<dyn Dataset>| !question.is_for_good || dataset.needs_handover();
        let datasets: Vec<_> = datasets.iter().filter(counts).cloned().collect();
        let (done, result) = watch::channel(None);
        let task = net_task::spawn(async move {
            join_all(datasets.iter().map(|dataset| list(&**dataset, &survey))).await;
            done.send_replace(Some((Arc::new(lock(&survey).clone()), Instant::now())));
        });
        let asked = Instant::now();
        let task = task.abort_handle();
        Self { nodes, result, partial, earlier: None, is_seen: false, asked, task }
    }

    /// Whether it still runs, or its result will do. A step that relies on the answer gets a new one.
    fn is_current(&self, question: &Question) -> bool {
        self.result.borrow().as_ref().is_none_or(|(survey, ended)| {
            let units = if question.without.is_empty() { survey.units } else { 0 };
            // Repairs end faults without any sign.
            let divisor = if survey.faults().is_empty() { 1 } else { 4 };
            let time = REUSE_PER_UNIT * u32::try_from(units).unwrap_or(u32::MAX) / divisor;
            ended.elapsed() < if self.is_seen { time } else { time.max(UNSEEN_TIME) }
        })
    }

    /// Whether its result may stand in while the next listing runs: it is at most twice as old as it may be.
    fn is_lasting(&self) -> bool {
        self.result.borrow().as_ref().is_some_and(|(survey, ended)| {
            ended.elapsed() < 2 * REUSE_PER_UNIT * u32::try_from(survey.units).unwrap_or(u32::MAX)
        })
    }
}

async fn list(dataset: &dyn Dataset, survey: &Mutex<Survey>) {
    let mut after = None;
    loop {
        match dataset.list(after).await {
            Ok(page) => {
                lock(survey).add(dataset.name(), &page);
                after = page.next;
            }
            Err(why) => return lock(survey).fail(dataset.name(), &why),
        }
        if after.is_none() {
            return;
        }
    }
}

impl Surveys {
    /// The answer to a question with its age, or `None` while the listing runs.
    pub(super) async fn get(
        &self,
        datasets: &[Arc<dyn Dataset>],
        question: &Question,
        reports: &BTreeMap<u64, Option<Report>>,
    ) -> Option<(Arc<Survey>, Duration)> {
        let state = |(node, report): (&u64, &Option<Report>)| {
            (*node, report.as_ref().map(|report| report.faults.len()))
        };
        let (mut result, earlier) =
            self.run(datasets, question, reports.iter().map(state).collect());
        // It fails if another listing has replaced this one.
        let _ = timeout(SURVEY_WAIT, result.wait_for(Option::is_some)).await;
        let done = result.borrow().clone();
        if let Some(run) =
            lock(&self.0).get_mut(question).filter(|it| it.result.same_channel(&result))
        {
            run.is_seen |= done.is_some();
        }
        done.or(earlier).map(|(survey, ended)| (survey, ended.elapsed()))
    }

    /// The faults that a listing has found so far. One slow dataset must not hide those of the others.
    pub(super) fn found_so_far(&self, question: &Question) -> Vec<net_health::Fault> {
        lock(&self.0).get(question).map(|run| lock(&run.partial).faults()).unwrap_or_default()
    }

    /// Finds or begins the listing for a question.
    fn run(
        &self,
        datasets: &[Arc<dyn Dataset>],
        question: &Question,
        nodes: Nodes,
    ) -> (watch::Receiver<Option<Done>>, Option<Done>) {
        let mut all = lock(&self.0);
        let answering = |nodes: &Nodes| -> Vec<_> {
            nodes.iter().map(|(node, faults)| (*node, faults.is_some())).collect()
        };
        let known = all.remove(question).filter(|run| answering(&run.nodes) == answering(&nodes));
        let mut run = match known {
            // Faults that come and go must not keep a long listing from its end.
            Some(run) if run.result.borrow().is_none() => run,
            Some(run) if run.nodes == nodes && run.is_current(question) => run,
            known => {
                let mut run = Run::start(datasets, question, nodes);
                let known = known.filter(|it| question.without.is_empty() && it.is_lasting());
                run.earlier = known.and_then(|known| known.result.borrow().clone());
                run
            }
        };
        run.asked = Instant::now();
        if all.len() >= MAX_SURVEYS {
            let oldest = all.iter().min_by_key(|(_, run)| run.asked).map(|(key, _)| key.clone());
            all.retain(|key, _| Some(key) != oldest.as_ref());
        }
        let found = (run.result.clone(), run.earlier.clone());
        all.insert(question.clone(), run);
        found
    }
}
