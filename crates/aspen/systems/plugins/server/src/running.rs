//! A running plugin: its pool of instances, and the calls to them.
//!
//! An instance takes one call at a time, on a thread that may block. There are up to as many as the manifest
//! says, started when they are needed.
//!
//! Invariants: an instance that failed is dropped; timers, events and health checks together leave one instance
//! to requests, if there are several; no call waits in a queue without a limit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use aspen_api::LeaseId;
use aspen_api::limits::MAX_ERROR_MESSAGE_BYTES;
use aspen_plugin_api::limits::MAX_PLUGIN_PAYLOAD_BYTES;
use aspen_wasm_guest_sdk::Identity;
use aspen_wasm_guest_sdk::host::TimerConfig;
use bytes::Bytes;
use net_types::lock;
use net_wasm::{Instance, Limits, Module, WasmError};
use serde::Deserialize;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinHandle;

use crate::catalog::Plugin;
use crate::counts::{Counts, count};
use crate::host::{Context, InstanceHost, Registration};
use crate::json;
use crate::limits::{
    MAX_PLUGIN_QUEUE, MAX_PLUGIN_TIMERS, PLUGIN_CALL_TIME, PLUGIN_FUEL, PLUGIN_INSTANCES,
    PLUGIN_MEMORY_BYTES,
};

/// So many failed calls within a minute end a plugin; the node starts it again later.
const FAULTS: usize = 5;
const FAULT_TIME: Duration = Duration::from_secs(60);

/// Why a plugin did not answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub(crate) struct CallError {
    /// A name for programs.
    pub(crate) code: &'static str,
    /// Text for people.
    pub(crate) message: String,
}

/// What a call is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A client waits for the answer. Its request may name a lease that the plugin can use for it.
    Request(Option<LeaseId>),
    /// A timer, an event or a health check.
    Background,
}

/// The timers and subscriptions of a plugin.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Registrations {
    pub(crate) timers: BTreeMap<String, TimerConfig>,
    pub(crate) patterns: BTreeSet<String>,
}

/// Work of a plugin that ends with this value.
pub(crate) struct Task(pub(crate) JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The instances of one version of a plugin.
pub(crate) struct Running {
    pub(crate) plugin: Plugin,
    pub(crate) context: Arc<Context>,
    pub(crate) registrations: watch::Sender<Registrations>,
    /// What the last health check said.
    pub(crate) health: watch::Sender<Result<(), String>>,
    /// Told once too many calls have failed.
    pub(crate) is_broken: Notify,
    pub(crate) tasks: Mutex<Vec<Task>>,
    module: Module,
    limits: Limits,
    idle: Mutex<Vec<Worker>>,
    permits: Arc<Semaphore>,
    background: Arc<Semaphore>,
    queued: AtomicUsize,
    faults: Mutex<Vec<Instant>>,
}

/// An instance with its host.
struct Worker {
    instance: Instance,
    host: Arc<InstanceHost>,
}

/// What most exports answer.
#[derive(Deserialize)]
struct Outcome {
    ok: bool,
    #[serde(default)]
    error: Option<String>,
    #[serde(default)]
    message: Option<String>,
}

/// Whether an export that answers with `{"ok": ..}` has succeeded.
pub(crate) fn outcome(answer: &[u8]) -> Result<(), String> {
    match serde_json::from_slice::<Outcome>(answer) {
        Ok(Outcome { ok: true, .. }) => Ok(()),
        Ok(Outcome { error, message, .. }) => {
            let mut text = error.or(message).unwrap_or_default();
            // It is kept as the state of the plugin.
            text.truncate(text.floor_char_boundary(MAX_ERROR_MESSAGE_BYTES));
            Err(text)
        }
        Err(error) => Err(format!("the answer is not {{\"ok\": true}}: {error}")),
    }
}

/// Does work that blocks, without keeping the tasks of this thread waiting.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let task = match Handle::current().runtime_flavor() {
        // The task keeps its thread, and another one takes over the rest: cheaper than a change of threads.
        RuntimeFlavor::MultiThread => {
            tokio::spawn(async move { tokio::task::block_in_place(work) })
        }
        _ => tokio::task::spawn_blocking(work),
    };
    task.await.ok()
}

impl Plugin {
    /// The time for each of its calls.
    pub(crate) fn call_time(&self) -> Duration {
        self.installed.manifest.execution_timeout_secs.map_or(PLUGIN_CALL_TIME, Duration::from_secs)
    }
}

impl Running {
    /// Starts the first instance. This blocks.
    pub(crate) fn start(
        plugin: Plugin,
        context: Arc<Context>,
        module: Module,
    ) -> Result<Self, CallError> {
        let manifest = &plugin.installed.manifest;
        let instances = manifest.max_instances.unwrap_or(PLUGIN_INSTANCES) as usize;
        let limits = Limits {
            memory_bytes: manifest.memory_limit.unwrap_or(PLUGIN_MEMORY_BYTES) as usize,
            call_time: context.call_time,
            fuel: Some(manifest.fuel_limit.unwrap_or(PLUGIN_FUEL)),
        };
        let running = Self {
            plugin,
            context,
            registrations: watch::Sender::default(),
            health: watch::Sender::new(Ok(())),
            is_broken: Notify::new(),
            tasks: Mutex::default(),
            module,
            limits,
            idle: Mutex::default(),
            permits: Arc::new(Semaphore::new(instances)),
            background: Arc::new(Semaphore::new(instances.saturating_sub(1).max(1))),
            queued: AtomicUsize::new(0),
            faults: Mutex::default(),
        };
        let mut first = running.worker()?;
        let info =
            first.instance.call("plugin_info", b"").map_err(|error| running.explain(error))?;
        running.check_identity(&info)?;
        lock(&running.idle).push(first);
        Ok(running)
    }

    /// Refuses a module that is not the plugin of the manifest.
    fn check_identity(&self, info: &[u8]) -> Result<(), CallError> {
        let wrong = |message: String| Err(CallError { code: "ABI_MISMATCH", message });
        let own: Identity = match json::read(info) {
            Ok(own) => own,
            Err(error) => return wrong(format!("plugin_info gives no manifest: {error}")),
        };
        let installed = &self.plugin.installed;
        let manifest = &installed.manifest;
        let name = installed.guest_name.as_ref().unwrap_or(&manifest.name);
        if own.name != *name {
            return wrong(format!("the module is the plugin {:?}, not {name:?}", own.name));
        }
        if own.version != manifest.version {
            let found = &own.version;
            let expected = &manifest.version;
            return wrong(format!(
                "the module has version {found}, and the manifest {expected}; build it again"
            ));
        }
        match manifest.handles.iter().find(|handle| !own.handles.contains(handle)) {
            Some(handle) => wrong(format!("the module does not handle {handle}")),
            None => Ok(()),
        }
    }

    fn worker(&self) -> Result<Worker, CallError> {
        let host = Arc::new(InstanceHost::new(self.context.clone()));
        let started = self.module.start(host.clone(), self.limits);
        let mut instance = started.map_err(|error| self.explain(error))?;
        count(&self.context.counts.instances);
        if self.module.has_export("plugin_init") {
            let answer = instance.call("plugin_init", b"").map_err(|error| self.explain(error))?;
            let failed = |message| CallError { code: "PLUGIN_NOT_READY", message };
            outcome(&answer).map_err(failed)?;
            self.register(host.finish())?;
        }
        Ok(Worker { instance, host })
    }

    /// Whether the module has an export.
    pub(crate) fn has_export(&self, export: &str) -> bool {
        self.module.has_export(export)
    }

    /// Calls an export and returns its answer.
    pub(crate) async fn call(
        self: &Arc<Self>,
        export: &'static str,
        input: Vec<u8>,
        purpose: Purpose,
    ) -> Result<Bytes, CallError> {
        // Both are held until the call is over, also if its caller gives up before.
        let background = match purpose {
            Purpose::Request(_) => None,
            Purpose::Background => self.background.clone().acquire_owned().await.ok(),
        };
        let permit = self.permit(purpose).await?;
        let running = self.clone();
        let work = move || {
            let answer = running.work(export, &input, purpose);
            drop((permit, background));
            answer
        };
        let ended = "the node stopped, or the host of the plugin has a defect";
        let lost = || Err(CallError { code: "PLUGIN_NOT_READY", message: ended.into() });
        blocking(work).await.unwrap_or_else(lost)
    }

    /// Slots for calls, one for each instance.
    #[cfg(test)]
    pub(crate) fn permits(&self) -> Arc<Semaphore> {
        self.permits.clone()
    }

    /// Requests that wait for an instance.
    #[cfg(test)]
    pub(crate) fn queued(&self) -> usize {
        self.queued.load(Ordering::Relaxed)
    }

    /// Waits for an instance. Requests that find a full queue are refused; events and timers are few, and wait.
    async fn permit(&self, purpose: Purpose) -> Result<OwnedSemaphorePermit, CallError> {
        if let Ok(permit) = self.permits.clone().try_acquire_owned() {
            return Ok(permit);
        }
        let full = || {
            count(&self.context.counts.overloaded);
            let message = format!("{MAX_PLUGIN_QUEUE} requests wait for this plugin; retry later");
            CallError { code: "OVERLOADED", message }
        };
        let queued = match purpose {
            Purpose::Request(_) => Some(Queued::join(&self.queued).ok_or_else(full)?),
            Purpose::Background => None,
        };
        let permit = self.permits.clone().acquire_owned().await;
        drop(queued);
        permit.map_err(|_| CallError { code: "PLUGIN_NOT_READY", message: "it has ended".into() })
    }

    fn work(&self, export: &str, input: &[u8], purpose: Purpose) -> Result<Bytes, CallError> {
        let idle = lock(&self.idle).pop();
        let mut worker = match idle {
            Some(worker) => worker,
            None => self.worker()?,
        };
        worker.host.begin(match purpose {
            Purpose::Request(lease) => lease,
            Purpose::Background => None,
        });
        let answer = worker.instance.call(export, input).map_err(|error| self.explain(error))?;
        let registered = self.register(worker.host.finish());
        lock(&self.idle).push(worker);
        registered?;
        if answer.len() > MAX_PLUGIN_PAYLOAD_BYTES {
            let limit = MAX_PLUGIN_PAYLOAD_BYTES >> 20;
            let message = format!("the answer has more than {limit} MiB");
            return Err(CallError { code: "RESULT_TOO_LARGE", message });
        }
        Ok(answer)
    }

    /// Changes timers and subscriptions. What stays the same is not begun again, since each instance registers
    /// everything when it starts.
    pub(crate) fn register(&self, changes: Vec<Registration>) -> Result<(), CallError> {
        if changes.is_empty() {
            return Ok(());
        }
        // Several instances may register at once.
        let mut result = Ok(());
        self.registrations.send_if_modified(|old| match Self::changed(old.clone(), changes) {
            Ok(new) => std::mem::replace(old, new) != *old,
            Err(error) => {
                result = Err(error);
                false
            }
        });
        result
    }

    fn changed(
        mut new: Registrations,
        changes: Vec<Registration>,
    ) -> Result<Registrations, CallError> {
        for change in changes {
            match change {
                Registration::Schedule(timer) => drop(new.timers.insert(timer.name.clone(), timer)),
                Registration::Cancel(name) => drop(new.timers.remove(&name)),
                Registration::Subscribe(pattern) => drop(new.patterns.insert(pattern)),
                Registration::Unsubscribe(pattern) => drop(new.patterns.remove(&pattern)),
            }
        }
        for (code, len) in
            [("TIMER_LIMIT", new.timers.len()), ("SUBSCRIPTION_LIMIT", new.patterns.len())]
        {
            if len > MAX_PLUGIN_TIMERS {
                let message = format!("at most {MAX_PLUGIN_TIMERS} are possible");
                return Err(CallError { code, message });
            }
        }
        Ok(new)
    }

    /// Says why a call failed, and notes it.
    fn explain(&self, error: WasmError) -> CallError {
        let counts = &self.context.counts;
        let code = match &error {
            WasmError::OutOfTime { .. } => {
                count(&counts.timeouts);
                "EXECUTION_TIMEOUT"
            }
            WasmError::OutOfFuel { .. } => {
                count(&counts.fuel_exhausted);
                "FUEL_EXHAUSTED"
            }
            WasmError::TooManyInstances => "OVERLOADED",
            WasmError::Ended { .. } => "PLUGIN_NOT_READY",
            WasmError::Bounds { .. } => "ABI_BOUNDS",
            WasmError::AbiMismatch { .. } | WasmError::MissingExport { .. } => "ABI_MISMATCH",
            WasmError::TooLarge { .. } => "RESULT_TOO_LARGE",
            _ => {
                count(&counts.traps);
                "PLUGIN_TRAP"
            }
        };
        let message = error.to_string();
        tracing::warn!(plugin = self.context.name, code, "{}", message.escape_debug());
        let now = Instant::now();
        let mut faults = lock(&self.faults);
        faults.retain(|at| now.duration_since(*at) < FAULT_TIME);
        faults.push(now);
        if faults.len() >= FAULTS && !matches!(error, WasmError::TooManyInstances) {
            self.is_broken.notify_one();
        }
        CallError { code, message }
    }

    /// Ends the plugin once its calls are over. After a timeout it ends the calls that still run.
    pub(crate) async fn end(self: Arc<Self>, within: Duration) {
        lock(&self.tasks).clear();
        if tokio::time::timeout(within, self.shut_down()).await.is_err() {
            self.context.is_ended.store(true, Ordering::Relaxed);
            tracing::warn!(plugin = self.context.name, "ended before its calls were over");
        }
    }

    async fn shut_down(&self) {
        let all = self.plugin.installed.manifest.max_instances.unwrap_or(PLUGIN_INSTANCES);
        // The slots are never closed.
        let _permits = self.permits.acquire_many(all).await;
        let workers = std::mem::take(&mut *lock(&self.idle));
        if self.has_export("plugin_shutdown") {
            let shut_down = move || {
                for mut worker in workers {
                    // Whatever it answers, the instance ends here.
                    let _ = worker.instance.call("plugin_shutdown", b"");
                }
            };
            blocking(shut_down).await;
        }
    }

    /// The counts of the plugin.
    pub(crate) fn counts(&self) -> &Counts {
        &self.context.counts
    }
}

/// A slot in the queue of a plugin.
struct Queued<'q>(&'q AtomicUsize);

impl<'q> Queued<'q> {
    fn join(queue: &'q AtomicUsize) -> Option<Self> {
        let joined = Self(queue);
        (queue.fetch_add(1, Ordering::Relaxed) < MAX_PLUGIN_QUEUE).then_some(joined)
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
