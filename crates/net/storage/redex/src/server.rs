//! [`Storage`] and its options: starts and stops the storage of logs on a node, and reports its health.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use net_disk::{DiskQuotas, Teams};
use net_node::{MeshNode, ServeError, Served};
use net_reconcile::{Audit, Reconciler, Running};
use net_types::lock;
use prometheus::core::Collector;
use tokio::task::AbortHandle;

use crate::access::Guard;
use crate::balance::Balancer;
use crate::list_exchange::{ListExchange, describe_others};
use crate::logs::Logs;
use crate::maintenance::Maintainer;
use crate::names::NAMES;
use crate::registry::Registry;
use crate::store::{Store, scrub};
use crate::{
    Admission, EntryCheck, EntryStamp, LedLog, LogsError, Manifest, Members, NameStore,
    ReadAuthority, services,
};

/// Time after which a machine that is gone counts as lost.
const REPLACE_AFTER: Duration = Duration::from_secs(600);
/// See [`StorageOptions::balance_interval`].
const BALANCE_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum number of logs that a fault names.
const MAX_NAMED: usize = 8;

/// How a node stores logs.
#[derive(Clone)]
pub struct StorageOptions {
    /// Whether the node begins the list of logs, unless its folder names one: right for the first node of a new
    /// mesh, and for no other.
    pub is_first: bool,
    /// Whether the node is meant to stay. It then gets replicas of logs that others have created before.
    pub is_steady: bool,
    /// Time after which the replicas of a node that is gone are given to others.
    pub replace_after: Duration,
    /// Time between two checks for better nodes for healthy logs. A node takes part in such moves once it has
    /// run for so long.
    pub balance_interval: Duration,
    /// What each node may do here. By default, all nodes of the mesh may do everything.
    pub admission: Option<Admission>,
    /// The team of each node that creates logs. By default there are no teams.
    pub teams: Option<Teams>,
    /// The disk's quotas, against which the logs of each team count. By default there are no
    /// limits.
    pub disk_quotas: DiskQuotas,
    /// The nodes that store logs together. By default, all that say that they store logs.
    pub members: Option<Members>,
    /// Decides about names, where a consistent store does.
    pub names: Option<Arc<dyn NameStore>>,
    /// Checks events for the logs of operators before they are appended. By default, all are valid.
    pub entry_check: Option<EntryCheck>,
    /// Names the sender of such events, if it is none of the `members`.
    pub entry_stamp: Option<EntryStamp>,
    /// Tells whether operators forbid a merge of two lists. By default, a mesh has no operators.
    pub authority: Option<ReadAuthority>,
    /// Notes what callers change.
    pub audit: Audit,
    /// Whether the caller has locked the data folder.
    pub has_lock: bool,
    /// Runs what the node does for logs without being asked.
    pub reconciler: Reconciler,
}

impl Default for StorageOptions {
    fn default() -> Self {
        Self {
            is_first: false,
            is_steady: true,
            replace_after: REPLACE_AFTER,
            balance_interval: BALANCE_INTERVAL,
            admission: None,
            teams: None,
            disk_quotas: DiskQuotas::default(),
            members: None,
            names: None,
            entry_check: None,
            entry_stamp: None,
            authority: None,
            audit: Audit::default(),
            has_lock: false,
            reconciler: Reconciler::default(),
        }
    }
}

/// The logs that this node holds for the mesh, until it is stopped.
#[must_use = "the node holds logs until this is dropped"]
pub struct Storage {
    store: Arc<Store>,
    logs: Logs,
    served: Mutex<Vec<Served>>,
    tasks: Vec<AbortHandle>,
    care: Mutex<Vec<Running>>,
}

impl Drop for Storage {
    fn drop(&mut self) {
        self.tasks.iter().for_each(AbortHandle::abort);
    }
}

fn refused(error: ServeError) -> LogsError {
    LogsError::Storage(error.to_string())
}

impl Storage {
    /// Opens the logs of a data folder, which is created if it is missing, and offers to hold others. The mesh
    /// finds this node within a second or two. The node follows the list of logs that it finds in the mesh.
    #[net_task::boxed]
    pub async fn start(node: &MeshNode, folder: &Path) -> Result<Self, LogsError> {
        Self::start_with(node, folder, StorageOptions::default()).await
    }

    /// The same for the first node of a new mesh, which begins the list of logs unless its folder names one.
    #[net_task::boxed]
    pub async fn start_first(node: &MeshNode, folder: &Path) -> Result<Self, LogsError> {
        Self::start_with(node, folder, StorageOptions { is_first: true, ..Default::default() })
            .await
    }

    /// Does so with other options.
    #[net_task::boxed]
    pub async fn start_with(
        node: &MeshNode,
        folder: &Path,
        options: StorageOptions,
    ) -> Result<Self, LogsError> {
        let names = Arc::default();
        let store = Store::open(node, folder, &options, &names).await?;
        let registry = Registry::open(folder, &store, names, options.names.clone());
        if let Some(home) = registry.home() {
            // It replaces a damaged file. A node with a full disk must start all the same.
            let _ = registry.write(&home).await;
        }
        let logs = Logs::of_storage(node, &store, registry, &options);
        let guard = Guard {
            admission: options.admission.clone(),
            teams: options.teams.clone(),
            entry_stamp: options.entry_stamp.clone(),
            logs: logs.clone(),
        };
        let served = services::start(node, &store, guard, options.is_steady).map_err(refused)?;
        let mut tasks = Vec::new();
        if let Some(registry) = &logs.registry {
            tasks.push(net_task::spawn(registry.clone().run(logs.clone())).abort_handle());
            if options.is_first && registry.home().is_none() {
                logs.begin(registry, None).await?;
            }
            if !registry.has_store() {
                let meeting = ListExchange::new(logs.clone(), registry.clone());
                tasks.push(net_task::spawn(meeting.run()).abort_handle());
            }
        }
        let care = Mutex::new(vec![
            options.reconciler.run(Maintainer::new(logs.clone(), &options)),
            options.reconciler.run(Balancer::new(logs.clone())),
            options.reconciler.run(scrub::task(&store, folder)),
        ]);
        Ok(Self { store, logs, served: Mutex::new(served), tasks, care })
    }

    /// The logs of the mesh.
    pub fn logs(&self) -> &Logs {
        &self.logs
    }

    pub(crate) fn weak_store(&self) -> std::sync::Weak<Store> {
        Arc::downgrade(&self.store)
    }

    /// What is wrong with the logs of this node, in words.
    pub fn faults(&self) -> Vec<String> {
        faults(&self.store, &self.logs)
    }

    /// The same for later, while the node stores logs.
    pub fn health(&self) -> impl Fn() -> Vec<String> + Send + Sync + 'static {
        let store = Arc::downgrade(&self.store);
        let logs = self.logs.clone();
        move || store.upgrade().map(|store| faults(&store, &logs)).unwrap_or_default()
    }

    /// Tells the logs that this node leads, while it stores logs.
    pub fn led(&self) -> impl Fn() -> Vec<LedLog> + Send + Sync + 'static {
        let store = Arc::downgrade(&self.store);
        move || store.upgrade().map(|store| store.led()).unwrap_or_default()
    }

    /// Counts for Prometheus.
    pub fn collector(&self) -> Box<dyn Collector> {
        let store = Arc::downgrade(&self.store);
        net_metrics::collector("logs", move |out| {
            if let Some(store) = store.upgrade() {
                store.measure(out);
            }
        })
    }

    /// Hands over what this node leads and closes its logs.
    #[net_task::boxed]
    pub async fn stop(&self) {
        self.tasks.iter().for_each(AbortHandle::abort);
        lock(&self.care).clear();
        lock(&self.served).clear();
        self.store.stop().await;
    }
}

fn faults(store: &Store, logs: &Logs) -> Vec<String> {
    let mut faults = store.faults();
    let registry = logs.registry.as_ref();
    faults.extend(registry.into_iter().flat_map(|registry| lock(&registry.gone).clone()));
    let conditions = logs.reconciler.conditions();
    faults.extend(conditions.freeze.iter().map(|freeze| {
        format!("{freeze}. Nothing is moved or repaired. End that with `aspen admin thaw`")
    }));
    faults.extend(conditions.warnings.iter().cloned());
    let Some(registry) = registry else { return faults };
    faults.extend(lock(&registry.fault).clone());
    faults.extend(describe_others(registry));
    faults.extend(name_faults(store, registry));
    faults
}

/// Says which replicas have no name, and which names have no replica.
fn name_faults(store: &Store, registry: &Registry) -> Vec<String> {
    let held = store.all();
    let mismatch = lock(&registry.mismatch);
    let names = registry.names();
    let lacks_name = |log: &Arc<Manifest>| {
        let is_unlisted = mismatch.unlisted.iter().any(|it| it.id == log.id);
        log.name != NAMES
            && !log.id.is_empty()
            && (is_unlisted || names.is_taken(&log.name, &log.id) || names.is_displaced(log))
    };
    let nameless = held.iter().map(|held| held.manifest()).filter(lacks_name).take(MAX_NAMED);
    let nameless: Vec<String> = nameless.map(|log| format!("{} ({})", log.name, log.id)).collect();
    let missing: Vec<&str> = mismatch.missing.iter().take(MAX_NAMED).map(|it| &*it.name).collect();
    let mut faults = Vec::new();
    if !nameless.is_empty() {
        faults.push(format!(
            "these logs have lost their names, and can only be reached by their ids: {}. Copy what you need, then \
             remove them with `aspen log rm ID`",
            nameless.join(", ")
        ));
    }
    if !missing.is_empty() {
        faults.push(format!(
            "the data folder lacks its replicas of these logs: {}. Start their other replicas. If no node has a copy, \
             restore the folder from a backup, or give a log up with `aspen log rm NAME`",
            missing.join(", ")
        ));
    }
    faults
}
