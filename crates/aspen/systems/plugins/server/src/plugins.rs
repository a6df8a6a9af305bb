//! The set of plugins that a node runs, and the routing of requests to them.
//!
//! The node follows its own copy of the store, so it needs no leader for it: after a restart or a change of
//! leader the same plugins run.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant};

use aspen_api::kv::Consistency;
use aspen_api::{ApiError, ErrorCode, KeySet};
use aspen_plugin_api::{Call, resolve};
use bytes::Bytes;

use crate::admin::{Stores, purge};
use crate::catalog::{Catalog, Plugin};
use crate::modules::{check_signature, remove_others};
use crate::running::{CallError, Purpose};
use crate::site::Shared;
use crate::supervisor::{Slot, Target};

/// Pause after an error of the store, as before the node belongs to a cluster.
const PAUSE: Duration = Duration::from_secs(1);

/// The plugins of this node.
pub(crate) struct Plugins {
    pub(crate) site: Arc<Shared>,
    /// The revision of the catalog that the node follows.
    pub(crate) revision: AtomicU64,
    slots: RwLock<BTreeMap<String, Arc<Slot>>>,
}

impl Plugins {
    pub(crate) fn new(site: Arc<Shared>) -> Self {
        Self { site, revision: AtomicU64::new(0), slots: RwLock::default() }
    }

    /// The plugins of this node, by name.
    pub(crate) fn slots(&self) -> Vec<(String, Arc<Slot>)> {
        let slots = self.slots.read().unwrap_or_else(PoisonError::into_inner);
        slots.iter().map(|(name, slot)| (name.clone(), slot.clone())).collect()
    }

    pub(crate) fn slot(&self, name: &str) -> Option<Arc<Slot>> {
        self.slots.read().unwrap_or_else(PoisonError::into_inner).get(name).cloned()
    }

    /// The plugin that has declared the prefix of a key, if there is one. It may not be running.
    pub(crate) fn owner(&self, key: &[u8]) -> Option<(String, Arc<Slot>)> {
        let slots = self.slots.read().unwrap_or_else(PoisonError::into_inner);
        let found = slots.iter().find(|(_, slot)| slot.owns(key));
        found.map(|(name, slot)| (name.clone(), slot.clone()))
    }

    /// Follows the catalog for as long as the node runs.
    pub(crate) async fn follow(self: Arc<Self>) {
        let mut watch = Catalog::watch(&self.site.own_store);
        let mut leads = None;
        loop {
            tokio::select! {
                () = watch.changed() => {}
                // A new leader finishes what the last one has begun.
                term = self.site.node.member.leadership(leads) => leads = term,
            }
            while let Err(error) = self.catch_up().await {
                tracing::debug!(%error, "the list of plugins cannot be read; retrying");
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// Runs what the catalog says. The leader also deletes the keys of removed plugins.
    async fn catch_up(&self) -> Result<(), ApiError> {
        self.read().await?;
        if self.site.node.member.is_leader() {
            purge::finish(&Stores::of(&self.site), usize::MAX).await
        } else {
            Ok(())
        }
    }

    /// Reads the catalog and runs what it says.
    pub(crate) async fn read(&self) -> Result<(), ApiError> {
        let catalog = Catalog::read(&self.site.own_store, Consistency::Stale).await?;
        self.apply(self.targets(&catalog));
        self.revision.store(catalog.revision.0, Ordering::Relaxed);
        self.clean_up(&catalog).await;
        Ok(())
    }

    fn apply(&self, mut targets: BTreeMap<String, Target>) {
        let hears = |target: &&Target| target.plugin.installed.manifest.permissions.hooks;
        let hearing = targets.values().filter(hears);
        let prefixes = hearing.flat_map(|target| target.plugin.installed.manifest.prefixes());
        *self.site.hearing.write().unwrap_or_else(PoisonError::into_inner) = prefixes.collect();
        let mut slots = self.slots.write().unwrap_or_else(PoisonError::into_inner);
        slots.retain(|name, slot| {
            let target = targets.remove(name);
            let is_kept = target.is_some();
            slot.wanted.send_if_modified(|old| {
                let is_new = *old != target;
                *old = target;
                is_new
            });
            is_kept
        });
        let new = |(name, target)| (name, Slot::start(self.site.clone(), target));
        slots.extend(targets.into_iter().map(new));
    }

    /// What the node is to run: every enabled plugin, or why it must not run it.
    fn targets(&self, catalog: &Catalog) -> BTreeMap<String, Target> {
        let enabled = || catalog.plugins.iter().filter(|(_, plugin)| plugin.installed.enabled);
        let resolution = resolve(enabled().map(|(_, plugin)| &plugin.installed.manifest));
        let policy = self.site.signatures;
        let each = enabled().map(|(name, plugin)| {
            let needed = resolution.problems.get(name).map(|problems| CallError {
                code: "PLUGIN_NOT_READY",
                message: problems.join("; "),
            });
            let refusal = check_signature(policy, plugin, catalog).err().or(needed);
            // Nodes need not load a plugin again because a waiting version has changed.
            let plugin = Plugin { pending: None, previous: Vec::new(), ..plugin.clone() };
            (name.clone(), Target { plugin, refusal })
        });
        each.collect()
    }

    async fn clean_up(&self, catalog: &Catalog) {
        let all = catalog.plugins.values().flat_map(|plugin| {
            [&plugin.installed].into_iter().chain(&plugin.pending).chain(&plugin.previous)
        });
        let needed: Vec<_> = all.map(|installed| installed.wasm_hash.clone()).collect();
        if let Err(error) = remove_others(&self.site.folder, &needed).await {
            tracing::warn!(%error, "cannot remove the modules of old plugins");
        }
    }

    /// Ends all plugins.
    pub(crate) async fn stop(&self, within: Duration) {
        let running = self.slots().into_iter().filter_map(|(_, slot)| slot.running());
        let ends: Vec<_> = running.map(|running| net_task::spawn(running.end(within))).collect();
        for end in ends {
            // A plugin that fails while it ends has ended.
            let _ = end.await;
        }
    }
}

/// Refuses a lease to callers with rights over some keys only. The plugin writes with the rights of the node,
/// so nothing would judge whether they may use that lease.
pub(crate) fn check_lease(call: &Call, reach: Option<&KeySet>) -> Result<(), ApiError> {
    if reach.is_none() || call.lease().is_none() {
        return Ok(());
    }
    let text = "only a token for all keys can give a plugin's key a lease; use a time to live";
    Err(ApiError::new(ErrorCode::Forbidden, text))
}

/// Asks a plugin.
pub(crate) async fn ask(
    name: &str,
    slot: &Slot,
    call: Call,
) -> Result<Result<Bytes, CallError>, ApiError> {
    let Some(running) = slot.running() else {
        let status = slot.status(name);
        let text = format!(
            "the plugin {name} does not run here yet ({}): {}",
            status.state.name(),
            status.reason
        );
        return Err(ApiError::new(ErrorCode::PluginLoading, text));
    };
    let handle = call.handle();
    let lease = call.lease();
    if !running.plugin.installed.manifest.handles.contains(&handle) {
        let message = format!("the plugin {name} does not handle {handle}");
        return Ok(Err(CallError { code: "UNHANDLED", message }));
    }
    let input = match call.into_json() {
        Ok(input) => input,
        Err(message) => return Ok(Err(CallError { code: "INVALID_REQUEST", message })),
    };
    let counts = running.counts();
    counts.active_requests.fetch_add(1, Ordering::Relaxed);
    let active = Active(&counts.active_requests);
    let started = Instant::now();
    let answer = running.call("handle_request", input, Purpose::Request(lease)).await;
    counts.finish(started.elapsed(), answer.is_ok());
    drop(active);
    Ok(answer)
}

/// A request under way, also if its caller gives up.
struct Active<'c>(&'c AtomicU64);

impl Drop for Active<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
