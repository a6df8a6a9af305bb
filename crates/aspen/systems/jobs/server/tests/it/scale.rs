//! What a backlog and a long log cost the store.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use aspen_api::codec::Wire;
use aspen_api::kv::{
    BatchRead, BatchReadResult, ChangesResult, ReadChanges, ReadKey, ReadResult, ScanKeys,
    ScanResult, Transact, TransactResult,
};
use aspen_api::lease::{
    LeaseGrant, LeaseGrantResult, LeaseKeepalive, LeaseKeepaliveResult, LeaseList, LeaseListResult,
    LeaseRevoke, LeaseRevokeResult, LeaseTimeToLive, LeaseTimeToLiveResult,
};
use aspen_api::{ApiError, KeyValueStore, RequestId, StoreFuture};
use aspen_jobs::requests::{Admission, CancelJob, GetJobStats, ReadJobLog, SubmitJobs};
use aspen_jobs::{JobId, JobStatus, NewJob, Start};
use aspen_jobs_server::Settings;
use aspen_jobs_server::limits::JOB_HEAD_JOBS;
use aspen_kv::MemoryStore;
use aspen_part::{AnyStore, Site};
use tokio::time::{Instant, sleep};

use crate::jobs::whole_log;
use crate::node::Node;
use crate::{completed, new_job, next, seconds, worker};

#[derive(Default)]
struct Counts {
    read_rows: AtomicUsize,
    written_bytes: AtomicUsize,
}

struct Counting(AnyStore, Arc<Counts>);

macro_rules! forward {
    ($($name:ident: $request:ty => $reply:ty;)*) => {$(
        fn $name(&self, request: $request) -> impl StoreFuture<$reply> {
            self.0.$name(request)
        }
    )*};
}

impl KeyValueStore for Counting {
    forward! {
        read: ReadKey => ReadResult;
        changes: ReadChanges => ChangesResult;
        grant_lease: LeaseGrant => LeaseGrantResult;
        revoke_lease: LeaseRevoke => LeaseRevokeResult;
        keep_lease_alive: LeaseKeepalive => LeaseKeepaliveResult;
        lease_time_to_live: LeaseTimeToLive => LeaseTimeToLiveResult;
        list_leases: LeaseList => LeaseListResult;
    }

    fn batch_read(&self, read: BatchRead) -> impl StoreFuture<BatchReadResult> {
        self.1.read_rows.fetch_add(read.keys.len(), Relaxed);
        self.0.batch_read(read)
    }

    async fn scan(&self, scan: ScanKeys) -> Result<ScanResult, ApiError> {
        let page = self.0.scan(scan).await?;
        self.1.read_rows.fetch_add(page.entries.len(), Relaxed);
        Ok(page)
    }

    fn transact_once(
        &self,
        id: Option<RequestId>,
        transaction: Transact,
    ) -> impl StoreFuture<TransactResult> {
        self.1.written_bytes.fetch_add(transaction.to_bytes().len(), Relaxed);
        self.0.transact_once(id, transaction)
    }
}

async fn start() -> (Arc<Node>, Arc<Counts>) {
    let counts = Arc::<Counts>::default();
    let begun = Instant::now();
    let part = |site: &Site| {
        let store = AnyStore::new(Counting(site.store.clone(), counts.clone()));
        aspen_jobs_server::part(&Site { store, ..site.clone() }, Settings::default()).unwrap()
    };
    let folder = tempfile::tempdir().unwrap();
    let memory = Arc::new(MemoryStore::new());
    (Node::start(folder, memory, move || begun.elapsed().as_millis() as u64, part).await, counts)
}

fn id(number: u64) -> JobId {
    JobId { job_type: new_job().job_type, number }
}

/// Changes the job with a number.
type Shape = fn(&mut NewJob, u64);

const SHAPES: [(&str, Shape); 8] = [
    ("plain", |_, _| {}),
    ("delayed", |job, _| job.start = Start::After { delay_ms: 30_000 }),
    ("one order key", |job, _| job.options.order_key = Some("k".to_owned())),
    ("many order keys", |job, number| job.options.order_key = Some((number / 2).to_string())),
    ("one limit key", |job, _| job.options.limit_key = Some("k".to_owned())),
    ("many limit keys", |job, number| job.options.limit_key = Some(number.to_string())),
    ("one dependency", |job, _| job.after = vec![id(1)]),
    ("chains", |job, number| job.after = vec![id(number.saturating_sub(50).max(1))]),
];

async fn submit(node: &Node, first: u64, count: u64, shape: Shape) {
    for first in (first..first + count).step_by(50) {
        let mut jobs = vec![new_job(); 50];
        jobs.iter_mut().zip(first..).for_each(|(job, number)| shape(job, number));
        node.ask(SubmitJobs { jobs }).await.unwrap();
    }
}

/// The rows that a new leader reads until it has started a job, which it then gets back.
async fn election_cost(node: &Node, counts: &Counts) -> usize {
    sleep(seconds(1)).await;
    counts.read_rows.store(0, Relaxed);
    node.new_term();
    sleep(seconds(1)).await;
    let worker = worker(&node.link(), 1);
    let task = next(&worker).await;
    let rows = counts.read_rows.load(Relaxed);
    worker.interrupt();
    drop(task);
    worker.finished().await;
    rows
}

async fn check_backlogs(more: u64) {
    for (name, shape) in SHAPES {
        let (node, counts) = start().await;
        node.submit(new_job()).await;
        submit(&node, 2, 300, shape).await;
        let small = election_cost(&node, &counts).await;
        submit(&node, 302, more, shape).await;
        let large = election_cost(&node, &counts).await;
        assert!(large <= small + 10 && large < 6 * JOB_HEAD_JOBS, "{name}: {small}, {large} rows");
        let worker = worker(&node.link(), 50);
        for _ in 0..=300 + more {
            drop(next(&worker).await.finish(completed("")));
        }
        sleep(seconds(1)).await;
        let done = node.ask(GetJobStats {}).await.unwrap().types.remove(0);
        assert_eq!([done.of(JobStatus::Completed), done.counts.iter().sum()], [301 + more; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_reads_no_more_rows_for_a_longer_backlog_and_all_jobs_run() {
    check_backlogs(700).await;
}

#[tokio::test(start_paused = true)]
async fn a_job_at_the_end_of_a_backlog_keeps_its_order_key_busy_until_it_is_cancelled() {
    let (node, _) = start().await;
    submit(&node, 1, 200, |_, _| {}).await;
    let mut job = NewJob { should_skip_if_busy: true, ..new_job() };
    job.options.order_key = Some("k".repeat(256));
    let id = node.submit(job.clone()).await;
    sleep(seconds(1)).await;
    let again = async || aspen_worker::submit(&node.link(), job.clone()).await.unwrap().admission;
    assert_eq!(again().await, Admission::Skipped);
    node.ask(CancelJob { id, reason: None }).await.unwrap();
    assert_eq!(again().await, Admission::Created);
}

/// Blobs need real time.
#[tokio::test]
async fn a_long_log_writes_little_to_the_store() {
    let (node, counts) = start().await;
    let id = node.submit(new_job()).await;
    let worker = worker(&node.link(), 1);
    let task = next(&worker).await;
    let text: Vec<u8> = (0..300_000).flat_map(|line| format!("{line}\n").into_bytes()).collect();
    for part in text.chunks(50_001) {
        task.log(part);
        task.log_space().await;
    }
    assert!(task.finish(completed("")).await);
    assert!(whole_log(&node, &id).await.1 == text);
    let written = counts.written_bytes.load(Relaxed);
    assert!(written < text.len() / 40, "{written} bytes for a log of {}", text.len());
}

#[tokio::test]
async fn a_log_below_one_page_goes_into_a_blob_and_grows_in_the_next_attempt() {
    let (node, counts) = start().await;
    let id = node.submit(new_job()).await;
    let worker = worker(&node.link(), 1);
    let text = [b'x'; 7_000];
    let again = aspen_jobs::work::Outcome::Postponed { delay_ms: 0 };
    for outcome in [again, completed("")] {
        let task = next(&worker).await;
        counts.written_bytes.store(0, Relaxed);
        task.log(&text);
        assert!(task.finish(outcome).await);
        let written = counts.written_bytes.load(Relaxed);
        assert!(written < 2_000, "{written} bytes");
    }
    let log = whole_log(&node, &id).await.1;
    assert!(
        log.starts_with(&text)
            && log[7_000..].starts_with(b"\n--- attempt")
            && log.ends_with(&text)
    );
}

#[tokio::test(start_paused = true)]
async fn live_output_costs_no_write_and_outlasts_the_leader_and_then_the_worker() {
    let (node, counts) = start().await;
    let id = node.submit(new_job()).await;
    let worker = worker(&node.link(), 1);
    let task = next(&worker).await;
    let read =
        async |from, wait_ms| node.ask(ReadJobLog { id: id.clone(), from, wait_ms }).await.unwrap();
    counts.written_bytes.store(0, Relaxed);
    for line in 0..20 {
        let write = async {
            sleep(seconds(1)).await;
            task.log(b"line\n");
        };
        assert_eq!(tokio::join!(read(5 * line, 20_000), write).0.bytes, "line\n");
    }
    assert_eq!(counts.written_bytes.load(Relaxed), 0);
    node.new_term();
    sleep(seconds(1)).await;
    assert_eq!(read(100, 0).await.from, 100, "a reader keeps its offset");
    assert_eq!(read(0, 20_000).await.bytes, "line\n".repeat(20));
    drop(worker);
    sleep(seconds(60)).await;
    let log = read(0, 0).await;
    assert_eq!((log.job.crashes, log.bytes), (1, "line\n".repeat(20).into()));
}

#[tokio::test(start_paused = true)]
async fn a_log_tells_of_output_that_was_lost_with_the_leader_and_the_worker() {
    let (node, _) = start().await;
    let id = node.submit(new_job()).await;
    let worker = worker(&node.link(), 1);
    let task = next(&worker).await;
    task.log(b"line\n");
    sleep(seconds(1)).await;
    drop(worker);
    node.new_term();
    sleep(seconds(60)).await;
    assert!(whole_log(&node, &id).await.1.starts_with(b"\n[output may be missing"));
}
