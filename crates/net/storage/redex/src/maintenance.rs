//! A node's background maintenance of logs: moves replicas (see the module `replicate`), updates the name list,
//! and applies that list to the local replicas.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use net_reconcile::Task;
use net_replica::Message;
use net_types::lock;
use tokio::time::{Instant, timeout};

use crate::compare::Comparison;
use crate::names::{Change, Listed, NAMES};
use crate::registry::Registry;
use crate::replicate::Replication;
use crate::store::{LocalLog, ReplicaHandle, Store, id_bytes};
use crate::{Logs, Manifest, StorageOptions};

/// Time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The same while logs move one after the other.
const BUSY_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A check looks at each log. So the time between two checks has one more interval for so many logs.
const LOGS_PER_INTERVAL: usize = 1_000;
/// Time that one look spends on telling the list where logs have moved.
const LIST_UPDATE_TIMEOUT: Duration = Duration::from_secs(1);
/// Time until the list is told again that did not answer, and between two searches for lost leaders.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// This node's background work for logs.
pub(crate) struct Maintainer {
    logs: Logs,
    replication: Replication,
    comparison: Comparison,
    /// The merged lists at the last look.
    merged: BTreeSet<String>,
    tell_at: Instant,
    search_at: Instant,
}

impl Task for Maintainer {
    async fn reconcile(&mut self) -> Duration {
        let (Some(store), Some(registry)) = (self.logs.store(), self.logs.registry.clone()) else {
            return Duration::MAX;
        };
        let held = store.all();
        self.replication.reconcile(&held);
        *lock(&registry.gone) = self.replication.describe();
        self.apply_name_list(&store, &registry).await;
        let list = registry.home().and_then(|home| store.find(NAMES, &home.id).ok());
        // These wait for other nodes, and must not keep the data folder locked meanwhile.
        drop(store);
        self.comparison.reconcile(&self.logs, &registry).await;
        self.tell_moves(&held, &registry).await;
        wake_outdated(&held, &registry);
        self.find_newer_members(&held).await;
        if list.is_some_and(|held| held.running().is_ok_and(ReplicaHandle::leads))
            && let Err(error) = self.logs.shorten(&registry).await
        {
            tracing::debug!(target: "net::logs", %error, "cannot shorten the list of names");
        }
        let interval =
            if self.replication.is_busy() { BUSY_CHECK_INTERVAL } else { CHECK_INTERVAL };
        interval * (1 + held.len() / LOGS_PER_INTERVAL) as u32
    }
}

/// Wakes the replicas that have slept through a move of their log. They then hear of it from the others.
fn wake_outdated(held: &[Arc<LocalLog>], registry: &Registry) {
    for handle in held.iter().filter_map(|held| held.running().ok()).filter(|it| it.is_asleep()) {
        let known = handle.manifest();
        if registry.names().by_id(&known.id).is_some_and(|listed| listed.epoch > known.epoch()) {
            handle.wake();
        }
    }
}

impl Maintainer {
    pub(crate) fn new(logs: Logs, options: &StorageOptions) -> Self {
        let replication = Replication::new(logs.clone(), options);
        let now = Instant::now();
        let comparison = Comparison::new();
        let merged = BTreeSet::new();
        Self { logs, replication, comparison, merged, tell_at: now, search_at: now }
    }

    /// Removes the replicas of removed logs and of merged lists.
    async fn apply_name_list(&mut self, store: &Store, registry: &Registry) {
        let (removed, merged) = {
            let mut names = registry.names();
            (names.take_removed(), names.merged.clone())
        };
        if self.merged != merged {
            self.merged.clone_from(&merged);
            store.note_leading();
        }
        for id in removed.into_iter().chain(merged) {
            if id_bytes(&id).is_some_and(|id| store.get(&id).is_some())
                && let Err(error) = store.remove(&id).await
            {
                tracing::warn!(target: "net::logs", %error, "cannot remove a log");
            }
        }
    }

    /// Tells the list the new replicas of the logs that this node leads, and that they have begun.
    async fn tell_moves(&mut self, held: &[Arc<LocalLog>], registry: &Registry) {
        let has_moved = |manifest: &Arc<Manifest>| {
            let nodes = |members: &[u64]| members.iter().copied().collect::<BTreeSet<_>>();
            let names = registry.names();
            !manifest.is_changing()
                && names.by_id(&manifest.id).is_some_and(|listed| {
                    let is_news = nodes(&listed.members) != nodes(&manifest.members);
                    (is_news || listed.manifest.is_some())
                        && Listed::new(manifest).supersedes(listed)
                })
        };
        let begun = Instant::now();
        let led = held.iter().filter(|held| held.running().is_ok_and(ReplicaHandle::leads));
        let moved: Vec<_> = led.map(|held| held.manifest()).filter(has_moved).collect();
        for manifest in moved {
            if begun < self.tell_at || begun.elapsed() > LIST_UPDATE_TIMEOUT {
                return;
            }
            let change = Change::Moved(Listed::new(&manifest));
            let told =
                timeout(LIST_UPDATE_TIMEOUT, self.logs.decide(registry, "note a move", &change));
            if !matches!(told.await, Ok(Ok(()))) {
                self.tell_at = Instant::now() + RETRY_DELAY;
            }
        }
    }

    /// Asks all nodes about the logs that have no leader here. If a log has moved twice while this node was
    /// away, none of the members that it knows can tell it.
    async fn find_newer_members(&mut self, held: &[Arc<LocalLog>]) {
        let keepers = held.iter().filter_map(|held| held.running().ok());
        let keepers: Vec<&ReplicaHandle> = keepers.filter(|handle| handle.lacks_leader()).collect();
        if keepers.is_empty() || Instant::now() < self.search_at {
            return;
        }
        let (found, _) = self.logs.gather().await;
        self.search_at = Instant::now() + RETRY_DELAY;
        let own = self.logs.node.node_id();
        for handle in keepers {
            let known = handle.manifest();
            if let Some(newer) = found.get(&known.id).map(|log| &log.manifest)
                && newer.epoch() > known.epoch()
                && let Some(from) = newer.members().find(|member| *member != own)
            {
                handle.deliver(from, Message::Members { term: 0, members: newer.replicas() });
            }
        }
    }
}
