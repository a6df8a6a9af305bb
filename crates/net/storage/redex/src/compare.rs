//! Reconciles the name list with this node's replicas. The two can disagree after a recovery of the list, a
//! crash during the creation of a log, or a loss of files.
//!
//! Invariants:
//! - A node acts only on a list that a majority has confirmed.
//! - It never lists a log that may have been removed.
//! - It never creates an empty replica of a log that has already started.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use net_types::lock;
use tokio::time::{Instant, timeout};

use crate::names::{Listed, NAMES};
use crate::protocol::{HostReplica, LogsResult};
use crate::registry::Registry;
use crate::store::{ReplicaHandle, Store};
use crate::{Logs, LogsError, Manifest};

/// Time that the list has to answer.
const ASK_TIME: Duration = Duration::from_secs(2);
/// Time between two questions to the list.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Where the list and the replicas of this node disagree.
#[derive(Default)]
pub(crate) struct Mismatch {
    /// Logs that this node leads, and that the list lacks.
    pub(crate) unlisted: Vec<Arc<Manifest>>,
    /// Logs that this node is to store, and lacks.
    pub(crate) missing: Vec<Listed>,
}

impl Mismatch {
    fn find(store: &Store, registry: &Registry) -> Self {
        let held = store.unsorted();
        let led = held.iter().filter(|held| held.running().is_ok_and(ReplicaHandle::leads));
        let names = registry.names();
        if names.closed.is_some() {
            return Self::default();
        }
        let is_unlisted = |log: &Arc<Manifest>| {
            log.name != NAMES && !log.has_ended() && !names.has(&log.id) && !names.is_displaced(log)
        };
        let is_missing = |log: &&Listed| {
            log.members.contains(&store.own().0) && store.look_up(&log.name, &log.id).is_none()
        };
        Self {
            unlisted: led.map(|held| held.manifest()).filter(is_unlisted).collect(),
            missing: names.all().filter(is_missing).cloned().collect(),
        }
    }

    fn ids(&self) -> BTreeSet<String> {
        let missing = self.missing.iter().map(|log| &log.id);
        self.unlisted.iter().map(|log| &log.id).chain(missing).cloned().collect()
    }
}

/// Compares the list of names with this node's replicas.
pub(crate) struct Comparison {
    /// The logs of the last look. A log that is being created or removed disagrees for a moment only.
    last: BTreeSet<String>,
    ask_at: Instant,
}

impl Comparison {
    pub(crate) fn new() -> Self {
        Self { last: BTreeSet::new(), ask_at: Instant::now() }
    }

    /// Fixes what can be fixed, and notes the rest for the node's health.
    pub(crate) async fn reconcile(&mut self, logs: &Logs, registry: &Registry) {
        let Some(found) = logs.store().map(|store| Mismatch::find(&store, registry)) else {
            return;
        };
        let last = std::mem::replace(&mut self.last, found.ids());
        if self.last.is_disjoint(&last) {
            *lock(&registry.mismatch) = Mismatch::default();
        } else if Instant::now() >= self.ask_at {
            match fix(logs, registry, &last).await {
                Ok(left) => *lock(&registry.mismatch) = left,
                Err(error) => {
                    tracing::debug!(target: "net::logs", %error, "cannot compare the list of names with the replicas");
                }
            }
            self.ask_at = Instant::now() + POLL_INTERVAL;
        }
    }
}

async fn in_time(work: impl Future<Output = LogsResult<()>>) -> LogsResult<()> {
    let late = |_| Err(LogsError::Timeout("the list of logs does not answer".to_owned()));
    timeout(ASK_TIME, work).await.unwrap_or_else(late)
}

/// Fixes the mismatches of the logs with these ids. Returns the mismatches that need a person.
async fn fix(logs: &Logs, registry: &Registry, ids: &BTreeSet<String>) -> LogsResult<Mismatch> {
    in_time(logs.catch_up(registry, "read the list of logs")).await?;
    let store = logs.store().ok_or(LogsError::Stopping)?;
    let mut found = Mismatch::find(&store, registry);
    found.unlisted.retain(|log| ids.contains(&log.id));
    found.missing.retain(|log| ids.contains(&log.id));
    for manifest in found.missing.iter().filter_map(|log| log.manifest.as_deref().cloned()) {
        // With other replicas, the log may have begun a moment ago.
        let is_late = manifest.members.len() > 1;
        if let Err(error) = store.hold(HostReplica { manifest, is_late }).await {
            tracing::debug!(target: "net::logs", %error, "a replica is missing");
        }
    }
    found.missing.retain(|log| store.look_up(&log.name, &log.id).is_none());
    // The list may be slow, and must not keep the data folder locked.
    drop(store);
    let list = registry.found().await?.id;
    let has_lost_entry = |log: &&Arc<Manifest>| {
        let names = registry.names();
        log.list == list && names.get(&log.name).is_none() && !names.may_have_removed(log)
    };
    let lost = found.unlisted.iter().filter(has_lost_entry);
    let lost: Vec<Listed> = lost.map(|log| Listed::new(log)).collect();
    if !lost.is_empty() {
        in_time(logs.enter(registry, lost)).await?;
        found.unlisted.retain(|log| !registry.names().has(&log.id));
    }
    Ok(found)
}
