//! Jobs of the type `wasm`: a node runs the job's module once, with the limits of a plugin.
//!
//! The module exports `run_job`, which gets the job's data. The first byte of its answer is 0 before a result,
//! and 1 before the text of an error. The module can log, and reaches nothing else.
//!
//! Invariants: a node is a worker only while the cluster keeps such jobs; a module that cannot be loaded fails
//! its job permanently, and trouble of the node uses up no retry.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::kv::Consistency;
use aspen_api::{ApiError, KeyValueStore};
use aspen_jobs::JobType;
use aspen_jobs::work::Outcome;
use aspen_jobs_server::{NodeLink, type_key};
use aspen_table::{AnyStore, Watch};
use aspen_worker::{Task, Worker, WorkerOptions};
use bytes::Bytes;
use net_task::spawn_blocking;
use net_wasm::{Host, Level, Limits, Module, WasmError};

use crate::limits::{MAX_JOB_MODULE_BYTES, PLUGIN_CALL_TIME, PLUGIN_FUEL, PLUGIN_MEMORY_BYTES};
use crate::site::Shared;

const EXPORT: &str = "run_job";
/// Pause after an error.
const PAUSE: Duration = Duration::from_secs(1);
/// Time for which a node keeps a job that it cannot run now. The job may come straight back to this node.
const BACKOFF: Duration = Duration::from_secs(5);

/// Runs up to `slots` jobs at a time, until it is dropped.
pub(crate) async fn run(site: Arc<Shared>, slots: u32) {
    loop {
        if let Err(error) = work(&site, slots).await {
            tracing::debug!(%error, "this node takes WebAssembly jobs later");
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Waits until the cluster keeps jobs of this type, or keeps none any more.
async fn until(store: &AnyStore, has_jobs: bool) -> Result<(), ApiError> {
    let key = type_key(&JobType::wasm());
    let watch = Watch::new(store.clone(), (&key).into(), |_, _| Some(()));
    let mut watch = watch.consistency(Consistency::Stale);
    while store.get_local(key.clone()).await?.item.is_some() != has_jobs {
        watch.changed().await;
    }
    Ok(())
}

/// Is a worker for as long as there are jobs.
async fn work(site: &Arc<Shared>, slots: u32) -> Result<(), ApiError> {
    until(&site.node.store, true).await?;
    let name = Some(format!("node {}", site.node.member.id()));
    let worker = Worker::start(
        NodeLink(site.node.clone()),
        WorkerOptions { slots, name, ..WorkerOptions::of(JobType::wasm()) },
    )?;
    let take = async {
        while let Some(task) = worker.next().await? {
            net_task::spawn(attempt(site.clone(), Arc::new(JobHost(task))));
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

async fn attempt(site: Arc<Shared>, host: Arc<JobHost>) {
    let task = &host.0;
    let running = host.clone();
    // If the node stops meanwhile, dropping the task gives the job back.
    let Ok(outcome) = spawn_blocking(move || outcome(&site, running)).await else { return };
    match outcome {
        Ok(outcome) => drop(task.finish(outcome)),
        Err(error) => {
            tracing::warn!(job = %task.job().id, %error, "this node gives a WebAssembly job back");
            let reason = match error {
                // Its text names a path of the node.
                WasmError::Cache { .. } => "the node cannot store compiled modules".to_owned(),
                error => error.to_string(),
            };
            task.log(format!("[{reason}. The job will run later]\n").as_bytes());
            let _ = tokio::time::timeout(BACKOFF, task.interrupted()).await;
            drop(task.finish(Outcome::Released {}));
        }
    }
}

/// Runs a job. An error is trouble of the node.
fn outcome(site: &Shared, host: Arc<JobHost>) -> Result<Outcome, WasmError> {
    let failed = |error: WasmError, is_final| {
        if error.is_of_machine() {
            Err(error)
        } else {
            Ok(Outcome::Failed { error: error.to_string(), is_final })
        }
    };
    let module = match load(site, &host) {
        Ok(module) => module,
        // Another node may have been built with what this one lacks.
        Err(error @ (WasmError::NoRuntime | WasmError::NoCompiler)) => return failed(error, false),
        Err(error) => return failed(error, true),
    };
    let limits = Limits {
        memory_bytes: PLUGIN_MEMORY_BYTES as usize,
        call_time: PLUGIN_CALL_TIME,
        fuel: Some(PLUGIN_FUEL),
    };
    let answer = module.start(host.clone(), limits);
    let answer = answer.and_then(|mut instance| instance.call(EXPORT, host.0.data()));
    answer.map_or_else(|error| failed(error, false), |answer| Ok(read(&answer)))
}

fn load(site: &Shared, host: &JobHost) -> Result<Module, WasmError> {
    let found = host.0.file().len();
    let limit = MAX_JOB_MODULE_BYTES;
    if found > limit {
        return Err(WasmError::TooLarge { what: "the module", found, limit });
    }
    let owner = format!("jobs of {}", host.0.team());
    site.engine()?.load(host.0.file(), &owner, &|| host.is_ended())
}

fn read(answer: &Bytes) -> Outcome {
    let error = match answer.first() {
        Some(0) => return Outcome::Completed { result: answer.slice(1..) },
        Some(1) => String::from_utf8_lossy(&answer[1..]).into_owned(),
        _ => format!("the answer of `{EXPORT}` begins with neither 0 nor 1"),
    };
    Outcome::Failed { error, is_final: false }
}
