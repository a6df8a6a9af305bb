//! Supervises one plugin on this node: switches between versions, and restarts it after failures.
//!
//! Invariants: a new version takes over only once it serves, so some version always answers; calls of the old
//! version end there.

use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::{Duration, Instant};

use aspen_api::limits::MAX_ERROR_MESSAGE_BYTES;
use aspen_plugin_api::requests::{PluginStatus, State};
use net_types::{Backoff, lock};
use tokio::sync::watch;

use crate::catalog::Plugin;
use crate::counts::{Counts, Log, count};
use crate::modules::load;
use crate::running::{CallError, Purpose, Running, Task, outcome};
use crate::site::Shared;
use crate::{events, timers};

/// Time for the calls of an old version to end.
const DRAIN: Duration = Duration::from_secs(30);
/// The same if no new version takes over, as when the plugin is disabled because of what it does.
const STOP: Duration = Duration::from_secs(2);
/// Pauses between attempts to start a plugin.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(300));
/// Time after which a plugin counts as sound: its next pause is short again.
const BACKOFF_RESET_TIME: Duration = Duration::from_secs(600);
/// Attempts to start a new version while the old one serves.
const ATTEMPTS: u32 = 5;
/// Time between two health checks, and for the answer.
const HEALTH: (Duration, Duration) = (Duration::from_secs(30), Duration::from_secs(5));

/// A plugin that this node is to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) plugin: Plugin,
    /// Why it must not run.
    pub(crate) refusal: Option<CallError>,
}

/// The keys and requests that a plugin answers for.
#[derive(Clone, Debug, Default)]
struct Routes {
    prefixes: Vec<String>,
    handles: Vec<String>,
}

impl Routes {
    /// Only prefixes that the author has declared: the usual one is for the plugin alone.
    fn of(plugin: &Plugin) -> Self {
        let manifest = &plugin.installed.manifest;
        Self { prefixes: manifest.kv_prefixes.clone(), handles: manifest.handles.clone() }
    }
}

/// One plugin on this node, across its versions and restarts.
pub(crate) struct Slot {
    pub(crate) wanted: watch::Sender<Option<Target>>,
    pub(crate) log: Arc<Log>,
    counts: Arc<Counts>,
    running: RwLock<Option<Arc<Running>>>,
    /// The routes of the running version. Until a version serves, the routes of the starting version.
    routes: RwLock<Routes>,
    state: Mutex<(State, String)>,
    /// What the state is about. Something newer may be wanted already.
    tried: Mutex<Option<Target>>,
}

impl Slot {
    /// Runs a plugin from now on.
    pub(crate) fn start(site: Arc<Shared>, target: Target) -> Arc<Self> {
        let routes = RwLock::new(Routes::of(&target.plugin));
        let slot = Arc::new(Self {
            wanted: watch::Sender::new(Some(target)),
            log: Arc::default(),
            counts: Arc::default(),
            running: RwLock::new(None),
            routes,
            state: Mutex::new((State::Loading, String::new())),
            tried: Mutex::default(),
        });
        site.node.pool.spawn(slot.clone().keep(site.clone()));
        slot
    }

    /// The version that serves.
    pub(crate) fn running(&self) -> Option<Arc<Running>> {
        self.running.read().map_or(None, |running| running.clone())
    }

    /// Whether the plugin has declared the prefix of a key.
    pub(crate) fn owns(&self, key: &[u8]) -> bool {
        let routes = self.routes.read().unwrap_or_else(PoisonError::into_inner);
        routes.prefixes.iter().any(|prefix| key.starts_with(prefix.as_bytes()))
    }

    /// Whether the plugin answers a kind of request.
    pub(crate) fn handles(&self, handle: &str) -> bool {
        let routes = self.routes.read().unwrap_or_else(PoisonError::into_inner);
        routes.handles.iter().any(|own| own == handle)
    }

    fn replace(&self, new: Option<Arc<Running>>) -> Option<Arc<Running>> {
        if let Some(new) = &new {
            let mut routes = self.routes.write().unwrap_or_else(PoisonError::into_inner);
            *routes = Routes::of(&new.plugin);
        }
        let mut running = self.running.write().unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut *running, new)
    }

    fn set_state(&self, state: State, reason: impl Into<String>) {
        *lock(&self.state) = (state, reason.into());
    }

    /// The plugin's status.
    pub(crate) fn status(&self, name: &str) -> PluginStatus {
        // Read first: the state is written before `tried`, on another thread.
        let is_settled = *lock(&self.tried) == *self.wanted.borrow();
        let (mut state, mut reason) = lock(&self.state).clone();
        if let Some(Err(why)) = self.running().map(|running| running.health.borrow().clone())
            && state == State::Ready
        {
            (state, reason) = (State::Degraded, why);
        }
        while reason.len() > MAX_ERROR_MESSAGE_BYTES {
            reason.pop();
        }
        let running = self.running().map(|running| running.plugin.installed.clone());
        let wanted = || Some(self.wanted.borrow().as_ref()?.plugin.installed.clone());
        let shown = running.or_else(wanted);
        PluginStatus {
            name: name.into(),
            version: shown.as_ref().map_or_else(String::new, |one| one.manifest.version.clone()),
            wasm_hash: shown.map_or_else(String::new, |one| one.wasm_hash),
            state,
            is_settled,
            reason,
            counts: self.counts.listed(),
        }
    }

    pub(crate) fn all_counts(&self) -> Vec<(&'static str, u64)> {
        self.counts.all()
    }

    async fn keep(self: Arc<Self>, site: Arc<Shared>) {
        let mut wanted = self.wanted.subscribe();
        let mut backoff = Backoff::new(PAUSES);
        let mut attempts = 0;
        loop {
            let target = wanted.borrow_and_update().clone();
            let Some(Target { plugin, refusal }) = target.clone() else {
                return self.retire(None).await;
            };
            let may_repeat = if let Some(refusal) = refusal {
                self.retire(None).await;
                self.set_state(State::Failed, refusal.to_string());
                *lock(&self.tried) = target;
                false
            } else {
                let loaded = tokio::select! {
                    loaded = self.load(&site, plugin) => loaded,
                    // The earlier target is obsolete.
                    Ok(()) = wanted.changed() => continue,
                };
                match loaded {
                    Ok(running) => {
                        let started = Instant::now();
                        self.retire(Some(running.clone())).await;
                        self.set_state(State::Ready, "");
                        *lock(&self.tried) = target;
                        tokio::select! {
                            () = running.is_broken.notified() => self.retire(None).await,
                            _ = wanted.changed() => {
                                (backoff, attempts) = (Backoff::new(PAUSES), 0);
                                continue;
                            }
                        }
                        let text = "too many calls failed within a minute; it starts again soon";
                        self.set_state(State::Failed, text);
                        if started.elapsed() > BACKOFF_RESET_TIME {
                            backoff.reset();
                        }
                        true
                    }
                    Err(error) => {
                        self.fail(&error);
                        *lock(&self.tried) = target;
                        attempts += 1;
                        // An update that fails again and again is given up, unless nothing else serves.
                        self.running().is_none() || attempts < ATTEMPTS
                    }
                }
            };
            tokio::select! {
                () = tokio::time::sleep(backoff.pause()), if may_repeat => {}
                _ = wanted.changed() => (backoff, attempts) = (Backoff::new(PAUSES), 0),
            }
        }
    }

    async fn load(&self, site: &Arc<Shared>, plugin: Plugin) -> Result<Arc<Running>, CallError> {
        if self.running().is_none() {
            self.set_state(State::Loading, "");
        }
        count(&self.counts.loads);
        let running = Arc::new(load(site, plugin, self.counts.clone(), self.log.clone()).await?);
        let weak = || Arc::downgrade(&running);
        let tasks = [
            Task(net_task::spawn(timers::run(weak()))),
            Task(net_task::spawn(events::run(weak()))),
            Task(net_task::spawn(self_check(weak()))),
        ];
        lock(&running.tasks).extend(tasks);
        Ok(running)
    }

    /// Notes that a version does not start. An old version keeps serving.
    fn fail(&self, error: &CallError) {
        let is_serving = self.running().is_some();
        let state = match (is_serving, error.code) {
            (true, _) => State::Ready,
            (false, "PLUGIN_LOADING") => State::Loading,
            (false, _) => State::Failed,
        };
        let text = if is_serving {
            format!(
                "the new version does not start; the old one serves until the node restarts: {error}"
            )
        } else {
            error.to_string()
        };
        tracing::warn!("a plugin does not start: {}", text.escape_debug());
        self.set_state(state, text);
    }

    /// Replaces the current version, which finishes its calls.
    async fn retire(&self, new: Option<Arc<Running>>) {
        let is_replaced = new.is_some();
        let Some(old) = self.replace(new) else { return };
        if is_replaced {
            net_task::spawn(old.end(DRAIN));
        } else {
            self.set_state(State::Stopping, "");
            old.end(STOP).await;
        }
    }
}

/// Asks a plugin from time to time how it is.
async fn self_check(running: std::sync::Weak<Running>) {
    loop {
        tokio::time::sleep(HEALTH.0).await;
        let Some(running) = running.upgrade() else { return };
        if !running.has_export("plugin_health") {
            return;
        }
        let call = running.call("plugin_health", Vec::new(), Purpose::Background);
        let health = match tokio::time::timeout(HEALTH.1, call).await {
            Ok(Ok(answer)) => outcome(&answer),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("the health check takes longer than 5 s".into()),
        };
        drop(running.health.send_replace(health));
    }
}
