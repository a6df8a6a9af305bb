//! The worker of one hook: it calls the hook's URL or plugin for each job of the type `hook:NAME`.
//!
//! Invariant: every attempt calls the target, so a dead letter that a user retries is really sent again.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aspen_api::Key;
use aspen_hooks::Target;
use aspen_jobs::work::{Offer, Outcome};
use aspen_jobs::{Policy, shortened};
use aspen_jobs_server::NodeLink;
use aspen_part::Site;
use aspen_plugin_api::Call;
use aspen_plugin_api::requests::CallPlugin;
use aspen_wasm_guest_sdk::Response;
use aspen_worker::{Task, Worker, WorkerOptions};
use net_types::lock;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::limits::{
    MAX_HOOK_CALL_TIME, MAX_HOOK_CALLS, MAX_QUICK_HOOK_CALLS, SLOW_HOOK_CALL_TIME,
};
use crate::rows::Stored;
use crate::supervisor::Health;
use crate::webhook::{Failure, Message, Secret};
use crate::{BACKOFF, Hooks};

/// Why the jobs of a removed hook end.
pub(crate) const REMOVED: &str = "its hook was removed";

/// Time after which the next leader takes over the calls of a leader that has died.
pub(crate) const LEASE: Duration = Duration::from_secs(5);
/// Failures in a row after which the target counts as down, and the pause before each retry from then on. A
/// large backlog then costs the target and the cluster four retries a second. First attempts never pause, and
/// retries get only some of the calls, so keys that the target rejects hold up no other key.
const DOWN: (u32, Duration) = (32, Duration::from_secs(1));

/// Time for which a new worker retries even old events: they may have aged during an outage or a pause.
const RETRIES_AFTER_OUTAGE: Duration = Duration::from_secs(3_600);

/// Takes jobs until the sender of `stop` is dropped, and then gives back the jobs that run.
pub(crate) async fn run(
    hooks: Arc<Hooks>,
    stored: Arc<Stored>,
    health: Arc<Health>,
    mut stop: oneshot::Receiver<()>,
) {
    // The age of a job ends its retries, and not their number. Leaders die for other reasons than a delivery.
    let policy =
        Policy { retries: Some(u32::MAX), max_crashes: Some(u32::MAX), ..Policy::default() };
    let options = WorkerOptions {
        offers: vec![Offer { job_type: stored.hook.name.job_type(), policy }],
        slots: MAX_HOOK_CALLS,
        name: Some(format!("node-{}", hooks.site.member.id())),
        lease: LEASE,
        sandbox: None,
    };
    let mut calls = JoinSet::new();
    let mut backoff = BACKOFF;
    let begun = Instant::now();
    let quick = Arc::new(Semaphore::new(MAX_QUICK_HOOK_CALLS));
    loop {
        let worker = Worker::start(NodeLink(hooks.site.clone()), options.clone());
        let worker = worker.expect("the options are constants within their limits");
        let work = async {
            loop {
                match worker.next().await {
                    Ok(Some(task)) => calls.spawn(attempt(
                        hooks.clone(),
                        stored.clone(),
                        health.clone(),
                        quick.clone(),
                        task,
                        begun,
                    )),
                    Ok(None) => break,
                    Err(error) => break *lock(&health.last_error) = Some(error.message),
                };
                while calls.try_join_next().is_some() {}
            }
            tokio::time::sleep(backoff.pause()).await;
        };
        let is_stopped = tokio::select! {
            biased;
            _ = &mut stop => true,
            () = work => false,
        };
        worker.interrupt();
        let _ = tokio::time::timeout(LEASE, worker.finished()).await;
        if is_stopped {
            return;
        }
    }
}

/// Runs a call once it has a permit. A slow call gives its permit away, so that it holds up no other key.
async fn with_permit<T>(permits: &Semaphore, call: impl Future<Output = T>) -> T {
    let permit = permits.acquire().await;
    let mut call = pin!(call);
    if let Ok(done) = tokio::time::timeout(SLOW_HOOK_CALL_TIME, &mut call).await {
        return done;
    }
    drop(permit);
    call.await
}

async fn attempt(
    hooks: Arc<Hooks>,
    stored: Arc<Stored>,
    health: Arc<Health>,
    quick: Arc<Semaphore>,
    task: Task,
    begun: Instant,
) {
    let Some(id) = stored.event_id(task.job()) else {
        // An earlier hook had the name. Its events are not meant for this target.
        return drop(task.finish(Outcome::Failed { error: REMOVED.to_owned(), is_final: true }));
    };
    let call = async {
        if task.job().failures > 0 && health.failures.load(Ordering::Relaxed) >= DOWN.0 {
            tokio::time::sleep(DOWN.1).await;
        }
        // The time for the call begins with its permit.
        let call = async {
            tokio::time::timeout(MAX_HOOK_CALL_TIME, call(&hooks, &stored, id, task.data())).await
        };
        with_permit(&quick, call)
            .await
            .unwrap_or_else(|_| Err(format!("no answer within {MAX_HOOK_CALL_TIME:?}").into()))
    };
    let called = tokio::select! {
        called = call => called,
        // Dropping the task gives the job back.
        _ = task.interrupted() => return,
    };
    *lock(&health.last_error) =
        called.as_ref().err().map(|failure| shortened(failure.text.clone()));
    let outcome = match called {
        Ok(()) => {
            health.failures.store(0, Ordering::Relaxed);
            Outcome::Completed { result: Default::default() }
        }
        Err(Failure { text: error, retry_after }) => {
            health.failures.fetch_add(1, Ordering::Relaxed);
            let age_ms = hooks.site.member.wall().0.saturating_sub(task.job().created_ms);
            let is_old = Duration::from_millis(age_ms) >= hooks.retry_time
                && begun.elapsed() >= hooks.retry_time.min(RETRIES_AFTER_OUTAGE);
            match retry_after.filter(|_| !is_old) {
                Some(pause) => Outcome::Throttled { error, delay_ms: pause.as_millis() as u64 },
                None => Outcome::Failed { error, is_final: true },
            }
        }
    };
    drop(task.finish(outcome));
}

async fn call(hooks: &Hooks, stored: &Stored, id: &str, body: &[u8]) -> Result<(), Failure> {
    match &stored.hook.target {
        Target::Webhook { url } => {
            let now_ms = hooks.site.member.wall().0;
            let retired = stored.retired.iter().filter(|retired| now_ms < retired.until_ms);
            let salts: Vec<_> =
                [&stored.salt].into_iter().chain(retired.map(|of| &of.salt)).collect();
            let mut secrets = Vec::new();
            for salt in salts {
                secrets.push(Secret::of(&hooks.site, salt).await.map_err(|error| error.message)?);
            }
            // The receiver compares the time with its own clock.
            let message = Message { id, seconds: now_ms / 1_000, headers: &stored.headers, body };
            hooks.webhooks.post(url, &secrets, &message).await
        }
        Target::Plugin { plugin, request } => {
            Ok(call_plugin(&hooks.site, plugin, request, body).await?)
        }
        Target::Job { .. } => Err("the hook has no URL and no plugin".to_owned().into()),
    }
}

async fn call_plugin(site: &Site, plugin: &str, request: &str, body: &[u8]) -> Result<(), String> {
    let plugin = Key::new(plugin.to_owned()).map_err(|error| error.to_string())?;
    let call = Call::Custom {
        name: request.to_owned(),
        payload: String::from_utf8_lossy(body).into_owned(),
    };
    let answer =
        site.others.ask(&CallPlugin { plugin, call }).await.map_err(|error| error.message)?;
    match serde_json::from_str(&answer.response) {
        Ok(Response::Error { code, message }) => {
            Err(format!("the plugin answered {}: {}", code.escape_debug(), message.escape_debug()))
        }
        Ok(_) => Ok(()),
        Err(error) => Err(format!("the answer of the plugin is invalid: {error}")),
    }
}
