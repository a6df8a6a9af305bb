//! Jobs of the type `wasm`: a node runs the job's module once, with the limits of a plugin.
//!
//! The module exports `run_job`, which gets the job's data. The first byte of its answer is 0 before a result,
//! and 1 before the text of an error. The module can log, and reaches nothing else.
//!
//! Invariant: a node is a worker only while the cluster keeps such jobs.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::kv::ReadChanges;
use aspen_api::{ApiError, KeyValueStore, Revision};
use aspen_jobs::work::Outcome;
use aspen_jobs::{JobType, type_key};
use aspen_worker::{Task, Worker, WorkerOptions};
use bytes::Bytes;
use net_wasm::{Host, Level, Limits, WasmError};
use tokio::task::spawn_blocking;

use crate::limits::{MAX_JOB_MODULE_BYTES, PLUGIN_CALL_TIME, PLUGIN_FUEL, PLUGIN_MEMORY_BYTES};
use crate::site::Shared;

const EXPORT: &str = "run_job";
/// Pause after an error.
const PAUSE: Duration = Duration::from_secs(1);

/// Runs up to `slots` jobs at a time, until it is dropped.
pub(crate) async fn run<S: KeyValueStore + Clone>(site: Arc<Shared<S>>, slots: u32) {
    loop {
        if let Err(error) = work(&site, slots).await {
            tracing::debug!(%error, "this node takes WebAssembly jobs later");
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Waits until the cluster keeps jobs of this type, or keeps none any more.
async fn until(store: &impl KeyValueStore, has_jobs: bool) -> Result<(), ApiError> {
    let key = type_key(&JobType::wasm());
    loop {
        let found = store.get_local(key.clone()).await?;
        if found.item.is_some() == has_jobs {
            return Ok(());
        }
        let next = ReadChanges::since(&key, Revision(found.revision.0 + 1));
        store.changes(ReadChanges { wait_ms: u64::MAX, limit: Some(1), ..next }).await?;
    }
}

/// Is a worker for as long as there are jobs.
async fn work<S: KeyValueStore + Clone>(site: &Arc<Shared<S>>, slots: u32) -> Result<(), ApiError> {
    until(&site.node.store, true).await?;
    let name = Some(format!("node {}", site.node.member.id()));
    let worker = Worker::start(
        site.node.clone(),
        WorkerOptions { slots, name, ..WorkerOptions::of(JobType::wasm()) },
    )?;
    let take = async {
        while let Some(task) = worker.next().await? {
            let (site, task) = (site.clone(), Arc::new(JobHost(task)));
            spawn_blocking(move || drop(task.0.finish(outcome(call(&site, &task)))));
        }
        Ok(())
    };
    let ended = tokio::select! {
        ended = take => ended,
        ended = until(&site.node.store, false) => ended,
    };
    worker.finished().await;
    ended
}

/// What the module of a job sees of the node.
struct JobHost(Task);

impl Host for JobHost {
    fn log(&self, _: Level, text: &str) {
        self.0.log(format!("{text}\n").as_bytes());
    }

    fn is_ended(&self) -> bool {
        self.0.interruption().is_some()
    }
}

fn call<S>(site: &Shared<S>, host: &Arc<JobHost>) -> Result<Bytes, WasmError> {
    let (found, limit) = (host.0.file().len(), MAX_JOB_MODULE_BYTES);
    if found > limit {
        return Err(WasmError::TooLarge { what: "the module", found, limit });
    }
    let limits = Limits {
        memory_bytes: PLUGIN_MEMORY_BYTES as usize,
        call_time: PLUGIN_CALL_TIME,
        fuel: Some(PLUGIN_FUEL),
    };
    site.engine()?.load(host.0.file())?.start(host.clone(), limits)?.call(EXPORT, host.0.data())
}

fn outcome(answer: Result<Bytes, WasmError>) -> Outcome {
    let failed = |error| Outcome::Failed { error, is_final: false };
    match answer {
        Ok(answer) if answer.starts_with(&[0]) => Outcome::Completed { result: answer.slice(1..) },
        Ok(answer) if answer.starts_with(&[1]) => {
            failed(String::from_utf8_lossy(&answer[1..]).into_owned())
        }
        Ok(_) => failed(format!("the answer of `{EXPORT}` begins with neither 0 nor 1")),
        // Its text names a path of the node.
        Err(error @ WasmError::Cache { .. }) => {
            tracing::warn!(%error, "cannot run a WebAssembly job");
            failed("the node cannot store compiled modules".to_owned())
        }
        Err(error) => failed(error.to_string()),
    }
}
