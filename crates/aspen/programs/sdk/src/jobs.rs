//! Submitting jobs, and asking about them.

use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::Request;
use aspen_jobs::limits::{MAX_JOB_DEPENDENCIES, MAX_JOB_KEY_BYTES, MAX_JOB_TAGS, MAX_JOB_WAIT};
use aspen_jobs::requests::{CancelJob, GetJob, ListJobs, ReadJobLog, RemoveJob, RetryJob};
use aspen_jobs::{
    IfFailed, InvalidName, Job, JobId, JobOptions, JobStatus, Priority, Start, shortened,
};
use aspen_schedules::{Missed, Overlap, RemoveSchedule, ScheduleSpec};
use aspen_worker::{Link, retry};
use bytes::Bytes;
use futures_util::{TryStreamExt, stream};
use net_sdk::{Argument, Error, ErrorKind, Items, Json, Label, Value, operations, record};

use crate::Cluster;
use crate::cluster::invalid;
use crate::job_worker::JobWorker;
use crate::queue::ms;
use crate::schedules;

pub use aspen_jobs::work::{Offer, Outcome};
pub use aspen_jobs::{NewJob, Policy};
pub use aspen_worker::{Task, Worker, WorkerOptions, submit, wait};

/// The jobs of a cluster.
pub(crate) struct Jobs(pub(crate) Cluster);

/// How a job is doing. Times are Unix seconds.
pub(crate) struct JobInfo {
    id: String,
    job_type: String,
    status: &'static str,
    priority: &'static str,
    tags: Vec<String>,
    attempts: u64,
    percent: Option<u64>,
    message: Option<String>,
    error: Option<String>,
    worker: Option<String>,
    created: f64,
    started: Option<f64>,
    finished: Option<f64>,
}

record! {
    JobInfo {
        id, job_type, status, priority, tags, attempts, percent, message, error, worker, created, started, finished,
    }
}

impl From<Job> for JobInfo {
    fn from(job: Job) -> Self {
        let seconds = |time_ms: u64| time_ms as f64 / 1_000.0;
        let (percent, message) = job.progress.map(|at| (u64::from(at.percent), at.message)).unzip();
        Self {
            id: job.id.to_string(),
            job_type: job.id.job_type.to_string(),
            status: job.status.name(),
            priority: job.options.priority.name(),
            tags: job.options.tags.iter().map(ToString::to_string).collect(),
            attempts: job.attempts.into(),
            percent,
            message,
            error: job.error,
            worker: job.worker,
            created: seconds(job.created_ms),
            started: job.started_ms.map(seconds),
            finished: job.finished_ms.map(seconds),
        }
    }
}

/// A [`Policy`] as languages pass it.
struct PolicyArgument(Policy);

impl Argument for PolicyArgument {
    const EXPECTED: &'static str = "a whole number of retries, a timeout, two backoffs and a whole number of crashes, none of them negative";

    fn read(value: Value) -> Option<Self> {
        let Value::List(values) = value else { return None };
        let [retries, timeout, backoff, max_backoff, max_crashes] =
            <[Value; 5]>::try_from(values).ok()?;
        let time = |value| Some(Option::<Duration>::read(value)?.map(ms));
        let count = |value| Option::<u64>::read(value)?.map(u32::try_from).transpose().ok();
        Some(Self(Policy {
            retries: count(retries)?,
            max_crashes: count(max_crashes)?,
            timeout_ms: time(timeout)?,
            backoff_ms: time(backoff)?,
            max_backoff_ms: time(max_backoff)?,
        }))
    }
}

fn name<T: FromStr<Err = InvalidName>>(text: &str) -> Result<T, Error> {
    text.parse().map_err(invalid)
}

fn names<T: FromStr<Err = InvalidName>>(
    what: &str,
    texts: &[String],
    most: usize,
) -> Result<Vec<T>, Error> {
    if texts.len() > most {
        return Err(invalid(format!("a job has at most {most} {what}")));
    }
    texts.iter().map(|text| name(text)).collect()
}

/// The choice with a name, if the program names one.
fn chosen<T: Copy>(
    what: &str,
    text: Option<String>,
    all: &[T],
    name: fn(T) -> &'static str,
) -> Result<Option<T>, Error> {
    let Some(text) = text else { return Ok(None) };
    let found = all.iter().copied().find(|choice| name(*choice) == text);
    found.map(Some).ok_or_else(|| {
        let names: Vec<_> = all.iter().copied().map(name).collect();
        invalid(format!("invalid {what} {text:?}: use one of {}", names.join(", ")))
    })
}

fn job_key(text: Option<Label>) -> Result<Option<String>, Error> {
    match text.map(|label| label.0) {
        Some(text) if text.len() > MAX_JOB_KEY_BYTES => {
            Err(invalid(format!("the key of a job has at most {MAX_JOB_KEY_BYTES} bytes")))
        }
        text => Ok(text),
    }
}

fn start(delay: Option<Duration>, at: Option<Duration>) -> Result<Start, Error> {
    match (delay, at) {
        (Some(_), Some(_)) => Err(invalid("a job starts after a delay or at a time, not both")),
        (None, Some(time)) => Ok(Start::At { time_ms: ms(time) }),
        (delay, None) => Ok(Start::After { delay_ms: delay.map_or(0, ms) }),
    }
}

/// Removes the text from bytes. A character that is cut off at their end stays, unless no more bytes follow.
fn take_text(bytes: &mut Vec<u8>, is_last: bool) -> String {
    let cut = match bytes.utf8_chunks().last() {
        Some(chunk) if !is_last => chunk.invalid().len(),
        _ => 0,
    };
    let rest = bytes.split_off(bytes.len() - cut);
    String::from_utf8_lossy(&std::mem::replace(bytes, rest)).into_owned()
}

impl Jobs {
    async fn send<R: Request>(&self, request: R) -> Result<R::Reply, Error> {
        self.0.answer(self.0.client().send(request)).await
    }

    /// The finished job and its result.
    async fn wait(&self, id: JobId, timeout: Option<Duration>) -> Result<Vec<Value>, Error> {
        let finished = self.0.answer(wait(self.0.client(), id.clone()));
        let finished = tokio::time::timeout(timeout.unwrap_or(Duration::MAX), finished).await;
        let details = finished.map_err(|_| {
            Error::new(ErrorKind::TimedOut, format!("the job {id} did not finish in time"))
                .with_hint("The job continues. Check that a worker takes its type, or wait longer")
        })??;
        Ok(vec![JobInfo::from(details.job).into(), details.result.into()])
    }

    /// The input of a job that has not completed.
    async fn data(&self, id: JobId) -> Result<Bytes, Error> {
        let details = self.send(GetJob { should_include_data: true, ..GetJob::now(id) }).await?;
        if details.job.status == JobStatus::Completed {
            let message = format!("the job {} has completed, so its data is gone", details.job.id);
            return Err(Error::new(ErrorKind::NotFound, message));
        }
        self.0.answer(Link::load(self.0.client(), details.data)).await
    }

    /// The log in parts: what it has now, or everything until the job is finished.
    fn log(self: Arc<Self>, id: JobId, should_follow: bool) -> Arc<Items> {
        let wait_ms = if should_follow { ms(MAX_JOB_WAIT) } else { 0 };
        let first = (Some(ReadJobLog { id, from: 0, wait_ms }), Vec::new());
        let parts = stream::try_unfold(first, move |(read, mut bytes)| {
            let jobs = self.clone();
            async move {
                let Some(read) = read else { return Ok(None) };
                let log = if should_follow {
                    jobs.0.answer(retry(jobs.0.client(), read.clone())).await?
                } else {
                    jobs.send(read.clone()).await?
                };
                bytes.extend(log.gap(read.from).unwrap_or_default().bytes());
                bytes.extend_from_slice(&log.bytes);
                let from = log.from + log.bytes.len() as u64;
                let is_last =
                    from >= log.job.log_bytes && (!should_follow || log.job.status.is_final());
                let text = take_text(&mut bytes, is_last);
                Ok(Some((text, ((!is_last).then_some(ReadJobLog { from, ..read }), bytes))))
            }
        });
        Items::new(parts.try_filter(|text| std::future::ready(!text.is_empty())))
    }

    fn list(&self, list: ListJobs) -> Arc<Items> {
        let first = (self.0.clone(), self.0.client().pages(list));
        let pages = stream::try_unfold(first, |(cluster, mut pages)| async {
            let page = cluster.answer(async { pages.next().await.transpose() }).await?;
            let jobs = page.map(|page| page.jobs.into_iter().map(JobInfo::from).map(Ok));
            Ok::<_, Error>(jobs.map(|jobs| (stream::iter(jobs), (cluster, pages))))
        });
        Items::new(pages.try_flatten())
    }
}

operations! {
    "Jobs": Jobs as jobs {
        submit(
            job_type: String,
            data: Json,
            policy: PolicyArgument,
            priority: Option<String>,
            delay: Option<Duration>,
            at: Option<Duration>,
            tags: Vec<String>,
            after: Vec<String>,
            if_failed: Option<String>,
            idempotency_key: Option<Label>,
            order_key: Option<Label>,
            skip_if_busy: bool,
            limit_key: Option<Label>,
            traceparent: Option<Label>,
        ) => {
            let priority = chosen("priority", priority, Priority::ALL, Priority::name)?;
            let if_failed = chosen("if_failed", if_failed, IfFailed::ALL, IfFailed::name)?;
            let job = NewJob {
                job_type: name(&job_type)?,
                data: data.0,
                file: Bytes::new(),
                options: JobOptions {
                    priority: priority.unwrap_or_default(),
                    policy: policy.0,
                    tags: names("tags", &tags, MAX_JOB_TAGS)?,
                    order_key: job_key(order_key)?,
                    limit_key: job_key(limit_key)?,
                    traceparent: job_key(traceparent)?,
                },
                start: start(delay, at)?,
                after: names("dependencies", &after, MAX_JOB_DEPENDENCIES)?,
                if_failed: if_failed.unwrap_or_default(),
                idempotency_key: job_key(idempotency_key)?,
                should_skip_if_busy: skip_if_busy,
                team: None,
            };
            let admitted = jobs.0.answer(submit(jobs.0.client(), job)).await?;
            Ok(vec![admitted.id.to_string(), admitted.admission.name().to_owned()])
        };
        wait(id: String, timeout: Option<Duration>) => jobs.wait(name(&id)?, timeout).await;
        status(id: String) => Ok(JobInfo::from(jobs.send(GetJob::now(name(&id)?)).await?.job));
        data(id: String) => jobs.data(name(&id)?).await;
        log(id: String, follow: bool) => Ok(jobs.log(name(&id)?, follow));
        cancel(id: String, reason: Option<String>) => {
            let cancel = CancelJob { id: name(&id)?, reason: reason.map(shortened) };
            jobs.send(cancel).await.map(JobInfo::from)
        };
        retry(id: String) => jobs.send(RetryJob { id: name(&id)? }).await.map(JobInfo::from);
        remove(id: String) => jobs.send(RemoveJob { id: name(&id)? }).await.map(drop);
        list(job_type: Option<String>, status: Option<String>, tag: Option<String>) => {
            Ok(jobs.list(ListJobs {
                job_type: job_type.as_deref().map(name).transpose()?,
                status: chosen("status", status, JobStatus::ALL, JobStatus::name)?,
                tag: tag.as_deref().map(name).transpose()?,
                ..ListJobs::default()
            }))
        };
        schedule(
            schedule: String,
            job_type: String,
            data: Json,
            policy: PolicyArgument,
            priority: Option<String>,
            cron: Option<String>,
            timezone: Option<String>,
            every: Option<Duration>,
            overlap: Option<String>,
            missed: Option<String>,
        ) => {
            let priority = chosen("priority", priority, Priority::ALL, Priority::name)?.unwrap_or_default();
            let spec = ScheduleSpec {
                name: name(&schedule)?,
                when: schedules::when(cron, timezone, every)?,
                job_type: name(&job_type)?,
                options: JobOptions { priority, policy: policy.0, ..JobOptions::default() },
                overlap: chosen("overlap", overlap, Overlap::ALL, Overlap::name)?.unwrap_or_default(),
                missed: chosen("missed", missed, Missed::ALL, Missed::name)?.unwrap_or_default(),
            };
            schedules::set(&jobs.0, spec, data.0).await
        };
        remove_schedule(schedule: String) => jobs.send(RemoveSchedule { name: name(&schedule)? }).await.map(drop);
        work(
            offers: Vec<(String, PolicyArgument)>,
            slots: u64,
            worker_name: Option<String>,
            lease: Option<Duration>,
            grace: Duration,
        ) => {
            let offer = |(job_type, tries): (String, PolicyArgument)| {
                Ok(Offer { job_type: name(&job_type)?, policy: tries.0 })
            };
            let options = WorkerOptions {
                offers: offers.into_iter().map(offer).collect::<Result<_, Error>>()?,
                slots: u32::try_from(slots).unwrap_or(u32::MAX),
                name: worker_name,
                lease: lease.unwrap_or(WorkerOptions::default().lease),
                sandbox: None,
            };
            JobWorker::start(jobs.0.clone(), options, grace).map(Arc::new)
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_character_that_is_split_between_two_parts_stays_whole() {
        let mut bytes = b"a\xff\xe2\x82".to_vec();
        assert_eq!(take_text(&mut bytes, false), "a\u{fffd}");
        bytes.extend_from_slice(b"\xac\xe2");
        assert_eq!(take_text(&mut bytes, true), "\u{20ac}\u{fffd}");
        assert!(bytes.is_empty());
    }
}
