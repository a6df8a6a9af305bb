//! A job worker whose handlers are functions of another language.
//!
//! The language asks for the next job, runs its function, and reports how it has ended. Timeouts and the
//! stop of the worker are decided here, so that they also work while the language is blocked.
//!
//! Invariants: a function that ignores an interruption for [`STOP_TIME`] is stuck. Its attempt then ends
//! without it, unless other jobs must not run beside it ([`Task::keeps_slot`]). A stuck function keeps
//! its slot until it returns, so such functions do not pile up. A worker whose slots are all stuck ends.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_jobs::work::Outcome;
use aspen_worker::{Interruption, Task, Worker, WorkerOptions};
use bytes::Bytes;
use net_sdk::{Error, ErrorKind, Json, Value, operations};
use net_types::lock;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::Cluster;
use crate::error::of_cluster;

/// Time for a function to return after a timeout or a cancellation. The attempt then ends without it.
const STOP_TIME: Duration = Duration::from_secs(5);
/// The same when the worker stops: other workers wait for the job.
const SHUTDOWN_TIME: Duration = Duration::from_secs(1);
/// Time for the cluster to take the last outcomes.
const REPORT_TIME: Duration = Duration::from_secs(3);

/// How far the stop of a worker has come.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Working,
    /// It takes no more jobs.
    Draining,
    /// Its functions are asked to stop.
    Interrupting,
    /// Its attempts end without their functions.
    Abandoning,
}

/// What the language and the worker's task share.
struct Control {
    worker: Worker,
    phase: watch::Sender<Phase>,
    stuck: Stuck,
}

/// The functions of a worker that are stuck.
#[derive(Clone)]
struct Stuck {
    count: watch::Sender<u32>,
    /// The id of each job whose function gets stuck, for a language that wants to say where.
    news: mpsc::Sender<String>,
}

/// Counts a function as stuck until it is dropped.
struct StuckFunction(watch::Sender<u32>);

impl Stuck {
    fn add(&self, task: &Task) -> StuckFunction {
        self.count.send_modify(|count| *count += 1);
        let _ = self.news.try_send(task.job().id.to_string());
        StuckFunction(self.count.clone())
    }

    /// Waits until all slots have been stuck for a time without a break.
    async fn all_for(&self, slots: u32, time: Duration) -> Error {
        let mut count = self.count.subscribe();
        while count.wait_for(|count| *count >= slots).await.is_ok()
            && timeout(time, count.wait_for(|count| *count < slots)).await.is_ok()
        {}
        let message =
            "the worker ends: in all its slots, functions ignore a timeout or a cancellation";
        Error::new(ErrorKind::Unavailable, message).with_code("STUCK").with_hint(
            "Give the calls in these functions a timeout. In Python, you can use Worker(processes=True)",
        )
    }
}

impl Drop for StuckFunction {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

/// A job for the language, or why the worker has ended.
type Next = Result<Arc<RunningJob>, Error>;

/// A worker that hands its jobs to another language. Dropping it is like a crash.
pub(crate) struct JobWorker {
    control: Arc<Control>,
    jobs: tokio::sync::Mutex<mpsc::UnboundedReceiver<Next>>,
    stuck: tokio::sync::Mutex<mpsc::Receiver<String>>,
    _work: JoinSet<()>,
}

impl JobWorker {
    /// Begins to take jobs. When the worker stops, jobs that run have `grace` to finish. When all slots are
    /// stuck, their functions have as long to return.
    pub(crate) fn start(
        cluster: Cluster,
        options: WorkerOptions,
        grace: Duration,
    ) -> Result<Self, Error> {
        let slots = options.slots;
        let worker = Worker::start(cluster.client().clone(), options).map_err(of_cluster)?;
        let (news, stuck_jobs) = mpsc::channel(slots as usize);
        let stuck = Stuck { count: watch::Sender::new(0), news };
        let control =
            Arc::new(Control { worker, phase: watch::Sender::new(Phase::Working), stuck });
        // The slots bound it.
        let (sender, jobs) = mpsc::unbounded_channel();
        let shared = control.clone();
        let mut work = JoinSet::new();
        work.spawn(async move {
            let run = async {
                let taken = tokio::select! {
                    taken = shared.take(&sender) => taken,
                    error = shared.stuck.all_for(slots, grace) => {
                        shared.enter(Phase::Abandoning);
                        Err(error)
                    }
                };
                taken.and(shared.drain(grace).await)
            };
            let ended = cluster.unless_closed(run).await.flatten();
            shared.enter(Phase::Abandoning);
            if let Err(error) = ended {
                let _ = sender.send(Err(error));
            }
        });
        Ok(Self { control, jobs: jobs.into(), stuck: stuck_jobs.into(), _work: work })
    }

    /// The next job with its id, type, attempt, data, scheduled time and trace; nothing after the stop.
    async fn next(&self) -> Result<Option<Vec<Value>>, Error> {
        let mut jobs = self.jobs.lock().await;
        while let Some(running) = jobs.recv().await.transpose()? {
            // Dropping a job that has not begun gives it back.
            let is_working = *self.control.phase.borrow() == Phase::Working;
            if is_working && running.task.interruption().is_none() {
                let job = running.task.job();
                let data = running.task.data().clone();
                let id = job.id.to_string();
                let job_type = job.id.job_type.to_string();
                let scheduled = job.scheduled_ms as f64 / 1_000.0;
                let traceparent = job.options.traceparent.clone().into();
                let attempt = u64::from(job.attempts).into();
                return Ok(Some(vec![
                    running.into(),
                    id.into(),
                    job_type.into(),
                    attempt,
                    data.into(),
                    scheduled.into(),
                    traceparent,
                ]));
            }
        }
        Ok(None)
    }
}

impl Control {
    fn enter(&self, phase: Phase) {
        self.worker.close();
        if phase >= Phase::Interrupting {
            self.worker.interrupt();
        }
        self.phase.send_modify(|present| *present = phase.max(*present));
    }

    async fn reached(&self, phase: Phase) {
        // The sender lives as long as this.
        let _ = self.phase.subscribe().wait_for(|present| *present >= phase).await;
    }

    /// Hands jobs to the language until the worker stops, or the cluster rejects it.
    async fn take(&self, jobs: &mpsc::UnboundedSender<Next>) -> Result<(), Error> {
        loop {
            let task = tokio::select! {
                () = self.reached(Phase::Draining) => None,
                task = self.worker.next() => task.map_err(of_cluster)?,
            };
            let Some(task) = task else { return Ok(()) };
            let _ =
                jobs.send(Ok(RunningJob::start(task, self.phase.subscribe(), self.stuck.clone())));
        }
    }

    /// Lets the jobs finish, gives the rest back, and waits until the cluster knows that.
    async fn drain(&self, grace: Duration) -> Result<(), Error> {
        self.enter(Phase::Draining);
        let escalate = async {
            let _ = timeout(grace, self.reached(Phase::Interrupting)).await;
            self.enter(Phase::Interrupting);
            tokio::time::sleep(SHUTDOWN_TIME).await;
            self.enter(Phase::Abandoning);
            tokio::time::sleep(REPORT_TIME).await;
        };
        // Without jobs, an outage of the cluster is no reason to wait for the grace time.
        let idle = async {
            self.worker.idle().await;
            tokio::time::sleep(REPORT_TIME).await;
        };
        tokio::select! {
            () = self.worker.finished() => Ok(()),
            () = idle => Ok(()),
            () = escalate => {
                let message = "the worker has stopped, but the cluster does not answer";
                Err(Error::new(ErrorKind::Unavailable, message)
                    .with_hint("Other workers get its jobs when its lease ends"))
            }
        }
    }
}

operations! {
    "JobWorker": JobWorker as worker {
        name() => Ok(worker.control.worker.name().to_owned());
        next() => worker.next().await;
        next_stuck() => Ok(worker.stuck.lock().await.recv().await);
        stop(at_once: bool) => {
            worker.control.enter(if at_once { Phase::Interrupting } else { Phase::Draining });
            Ok(())
        };
    }
}

/// A job whose function runs. Dropping it gives the job back.
pub(crate) struct RunningJob {
    task: Arc<Task>,
    slot: Mutex<Option<Box<dyn Send>>>,
    has_returned: watch::Sender<bool>,
}

impl RunningJob {
    fn start(task: Task, phase: watch::Receiver<Phase>, stuck: Stuck) -> Arc<Self> {
        let slot = Mutex::new(Some(Box::new(task.hold_slot()) as Box<dyn Send>));
        let task = Arc::new(task);
        let (has_returned, mut returned) = watch::channel(false);
        let watched = task.clone();
        net_task::spawn(async move {
            tokio::select! {
                biased;
                _ = returned.wait_for(|has_returned| *has_returned) => {}
                () = abandon(&watched, phase, &stuck) => {}
            }
        });
        Arc::new(Self { task, slot, has_returned })
    }

    /// The function has returned.
    fn end(&self, outcome: Outcome) {
        drop(self.task.finish(outcome));
        lock(&self.slot).take();
        self.has_returned.send_replace(true);
    }

    /// Waits until the function is to stop, and says why. Nothing if it returns before, or the time is over.
    async fn interrupted(&self, time: Option<Duration>) -> Option<&'static str> {
        let mut returned = self.has_returned.subscribe();
        tokio::select! {
            biased;
            _ = returned.wait_for(|has_returned| *has_returned) => None,
            reason = timeout(time.unwrap_or(Duration::MAX), self.task.interrupted()) => reason.ok().map(word),
        }
    }
}

/// Ends an attempt whose function ignores its interruption. Lasts until the function returns.
async fn abandon(task: &Task, mut phase: watch::Receiver<Phase>, stuck: &Stuck) {
    let reason = word(task.interrupted().await);
    let note = |text: &str| {
        task.log(format!("[{reason}: the function did not stop, and {text}]\n").as_bytes());
    };
    let is_over = |phase: &Phase| *phase == Phase::Abandoning;
    let is_stuck = timeout(STOP_TIME, phase.wait_for(is_over)).await.is_err();
    let _counted = is_stuck.then(|| stuck.add(task));
    if is_stuck && task.keeps_slot() {
        note(match task.job().options.order_key {
            Some(_) => "the next job of its order key waits for it",
            None => "it keeps its slot in the limit on running jobs",
        });
        let _ = phase.wait_for(is_over).await;
    }
    note("its result is ignored");
    drop(task.finish(Outcome::Released {}));
    std::future::pending::<()>().await;
}

fn word(reason: Interruption) -> &'static str {
    match reason {
        Interruption::Cancelled => "cancelled",
        Interruption::TimedOut => "timeout",
        Interruption::Replaced => "replaced",
        Interruption::Shutdown => "shutdown",
    }
}

operations! {
    "RunningJob": RunningJob as job {
        log(text: Bytes) => {
            job.task.log(&text);
            Ok(())
        };
        progress(percent: u64, message: String) => {
            job.task.progress(percent.min(100) as u8, message);
            Ok(())
        };
        interruption() => Ok(job.task.interruption().map(word));
        interrupted(timeout: Option<Duration>) => Ok(job.interrupted(timeout).await);
        complete(result: Json) => {
            job.end(Outcome::Completed { result: result.0 });
            Ok(())
        };
        postpone(delay: Duration) => {
            job.end(Outcome::Postponed { delay_ms: crate::queue::ms(delay) });
            Ok(())
        };
        release() => {
            job.end(Outcome::Released {});
            Ok(())
        };
        fail(error: Bytes, is_final: bool) => {
            job.end(Outcome::Failed { error: String::from_utf8_lossy(&error).into_owned(), is_final });
            Ok(())
        };
    }
}
