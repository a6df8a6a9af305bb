//! Starts the storage and compute parts of a mesh node on one data folder: logs, blobs and daemons.
//!
//! ```text
//! DIR/logs/      logs, see net-redex
//! DIR/blobs/     blobs, see net-blobs
//! DIR/modules/   compiled programs of daemons
//! DIR/conditions what operators wanted when the node last heard of them, see net-operators
//! ```
//!
//! The nodes of meshes and clusters, and the programs of the SDKs all start a [`Host`].
//!
//! Invariant: a part stops before the parts that it uses.

pub mod activity;
mod drain_status;
mod failure;
pub mod health;
pub mod machine;
mod orders;
pub mod questions;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, Weak};

use net_blobs::{BlobError, BlobStorage};
pub use net_daemons::run_compiler;
use net_daemons::{DaemonHost, DaemonsError, Factory};
use net_node::{MeshNode, NodeId, ServeError, ServeHandle, Served};
use net_operators::Operators;
pub use net_operators::{MeshKey, RemainingWork};
use net_reconcile::{Audit, Note, NoteSink, Reconciler};
use net_redex::{LogsError, Storage, claim_new_mesh, mark_new_mesh};
use net_types::lock;
use thiserror::Error;

use crate::health::{HealthOptions, Monitor};

/// How a node stores logs and blobs, and runs daemons.
#[derive(Clone, Default)]
pub struct HostOptions {
    /// How it stores logs.
    pub logs: net_redex::StorageOptions,
    /// How it stores blobs.
    pub blobs: net_blobs::StorageOptions,
    /// How it runs daemons.
    pub daemons: net_daemons::HostOptions,
    /// The file with the mesh secret, if there is one. The first node of a new mesh begins its list of logs.
    pub secret: Option<PathBuf>,
    /// Names what else the node has to give away before a maintenance can begin.
    pub remains: Option<RemainingWork>,
}

/// Why a node cannot store or run something.
#[derive(Debug, Error)]
pub enum HostError {
    /// Its logs cannot be opened.
    #[error(transparent)]
    Logs(#[from] LogsError),
    /// Its blobs cannot be opened.
    #[error(transparent)]
    Blobs(#[from] BlobError),
    /// It cannot run daemons.
    #[error(transparent)]
    Daemons(#[from] DaemonsError),
    /// It cannot answer questions about the mesh.
    #[error(transparent)]
    Questions(#[from] ServeError),
    /// The mark of a new mesh cannot be removed.
    #[error("cannot note that the mesh has begun: {0}")]
    Mark(std::io::Error),
}

/// The logs, blobs and daemons of one node.
#[must_use = "the node stores and runs things until this is dropped"]
pub struct Host {
    logs: Storage,
    blobs: BlobStorage,
    daemons: net_daemons::HostOptions,
    reconciler: Reconciler,
    /// What operators command, until the node stops.
    operators: Mutex<Option<Operators>>,
    running: Option<Arc<DaemonHost>>,
    /// See [`HostOptions::remains`], until the daemons run.
    remains: Option<RemainingWork>,
    /// The same, or what [`Host::run_daemons`] gave to somebody else.
    supervisor: Arc<Mutex<Weak<DaemonHost>>>,
    questions: Option<ServeHandle>,
    shown: Option<[Served; 3]>,
    /// Present once the node shows the mesh.
    monitor: Arc<OnceLock<Monitor>>,
    folder: PathBuf,
}

impl Host {
    /// Opens a data folder, which is created if it is missing, and runs no daemons yet.
    #[net_task::boxed]
    pub async fn open(
        mesh: &MeshNode,
        folder: &Path,
        options: HostOptions,
    ) -> Result<Self, HostError> {
        let HostOptions { logs, blobs, daemons, secret, remains } = options;
        let claimed = secret.as_deref().map(claim_new_mesh).transpose().map_err(HostError::Mark)?;
        let new_secret = secret.filter(|_| claimed == Some(true));
        let is_first = logs.is_first || new_secret.is_some();
        let reconciler = Reconciler::default();
        // Storage begins its repairs before the node knows what operators want.
        let paused = reconciler.pause();
        let entry_check = Some(Operators::entry_check(mesh, logs.audit.holders.is_some()));
        // The audit is written to the logs, so it exists only after them, and they must not keep it alive.
        let notes = Arc::new(OnceLock::<Weak<dyn Fn(Note) + Send + Sync>>::new());
        let late = notes.clone();
        let sink: NoteSink = Arc::new(move |note| {
            if let Some(sink) = late.get().and_then(Weak::upgrade) {
                sink(note);
            }
        });
        let logs = net_redex::StorageOptions {
            is_first,
            entry_check,
            authority: Some(Operators::authority(mesh)),
            entry_stamp: Some(Operators::entry_stamp(mesh)),
            audit: Audit { sink: Some(sink.clone()), ..logs.audit },
            reconciler: reconciler.clone(),
            ..logs
        };
        let logs = Storage::start_with(mesh, folder, logs).await;
        if let (Err(_), Some(secret)) = (&logs, &new_secret) {
            // The next attempt begins the list.
            mark_new_mesh(secret).map_err(HostError::Mark)?;
        }
        let logs = logs?;
        let monitor = Arc::default();
        let file = folder.join("conditions");
        let objections = drain_status::objections(mesh.node_id(), &monitor);
        let supervisor = Arc::default();
        let executor = orders::executor(logs.logs().clone(), Arc::clone(&supervisor));
        let operators =
            Operators::start(mesh, logs.logs(), &reconciler, file, objections.clone(), executor);
        let kept = operators.notes();
        let _ = notes.set(Arc::downgrade(&kept));
        drop(paused);
        let audit = Audit { sink: Some(sink), ..blobs.audit };
        let blobs = net_blobs::StorageOptions { audit, reconciler: reconciler.clone(), ..blobs };
        let blobs = BlobStorage::start_with(mesh, &folder.join("blobs"), blobs).await?;
        let cache = daemons.cache.or_else(|| Some(folder.join("modules")));
        let daemons = net_daemons::HostOptions {
            cache,
            audit: Audit { sink: Some(kept), ..daemons.audit },
            objections: Some(objections),
            reconciler: reconciler.clone(),
            ..daemons
        };
        Ok(Self {
            logs,
            blobs,
            daemons,
            reconciler,
            operators: Mutex::new(Some(operators)),
            running: None,
            remains,
            supervisor,
            questions: None,
            shown: None,
            monitor,
            folder: folder.to_owned(),
        })
    }

    /// Opens a data folder and runs daemons.
    #[net_task::boxed]
    pub async fn start(
        mesh: &MeshNode,
        folder: &Path,
        options: HostOptions,
    ) -> Result<Self, HostError> {
        let mut host = Self::open(mesh, folder, options).await?;
        host.run(mesh).map(|()| host)
    }

    /// Runs the daemons of a host that was only opened.
    pub fn run(&mut self, mesh: &MeshNode) -> Result<(), HostError> {
        let daemons = self.run_daemons(mesh, BTreeMap::new())?;
        if let Some(operators) = &mut *lock(&self.operators) {
            let objections = drain_status::objections(mesh.node_id(), &self.monitor);
            operators.report(drain_status::of(
                &self.logs,
                &daemons,
                self.remains.take(),
                objections,
            ));
        }
        self.running = Some(daemons);
        Ok(())
    }

    /// Answers [`questions`] about the mesh, of nodes that `may_ask`.
    pub fn answer(
        &mut self,
        mesh: &MeshNode,
        may_ask: impl Fn(NodeId) -> bool + Send + Sync + 'static,
    ) -> Result<(), HostError> {
        self.questions = Some(questions::serve(mesh, may_ask, |_, _| None)?);
        Ok(())
    }

    /// Shows [`activity`] and [`health`] of the mesh to nodes that `may_watch`.
    pub fn show(
        &mut self,
        mesh: &MeshNode,
        may_watch: impl Fn(NodeId) -> bool + Send + Sync + 'static,
        options: HealthOptions,
    ) -> Result<Monitor, HostError> {
        let parts = health::Parts {
            logs: self.logs.logs().clone(),
            blobs: self.blobs.inventory().clone(),
            log_faults: Box::new(self.logs.health()),
            blob_faults: Box::new(self.blobs.health()),
            daemons: self.supervisor.clone(),
        };
        let new = || Monitor::new(mesh, &self.reconciler, parts, options);
        let monitor = self.monitor.get_or_init(new).clone();
        let parts = activity::Parts {
            led: Box::new(self.logs.led()),
            daemons: self.supervisor.clone(),
            reconciler: self.reconciler.clone(),
            folder: self.folder.clone(),
        };
        self.shown = Some(activity::serve(mesh, (parts, &monitor), may_watch)?);
        Ok(monitor)
    }

    /// Runs daemons beside those of [`Self::start`]: `natives` are types of this program, by their kinds.
    pub fn run_daemons(
        &self,
        mesh: &MeshNode,
        natives: BTreeMap<String, Factory>,
    ) -> Result<Arc<DaemonHost>, HostError> {
        let mut options = self.daemons.clone();
        options.natives.extend(natives);
        let host = DaemonHost::start(mesh, self.logs.logs(), self.blobs.blobs(), options)?;
        let host = Arc::new(host);
        *lock(&self.supervisor) = Arc::downgrade(&host);
        Ok(host)
    }

    /// What the node does to keep all this in order.
    pub fn reconciler(&self) -> &Reconciler {
        &self.reconciler
    }

    /// The logs that the node stores.
    pub fn logs(&self) -> &Storage {
        &self.logs
    }

    /// The blobs that the node stores.
    pub fn blobs(&self) -> &BlobStorage {
        &self.blobs
    }

    /// Lets other nodes have the daemons and logs of this one, and closes everything.
    #[net_task::boxed]
    pub async fn stop(&self) {
        lock(&self.operators).take();
        if let Some(daemons) = &self.running {
            daemons.stop().await;
        }
        self.blobs.stop();
        self.logs.stop().await;
    }
}
