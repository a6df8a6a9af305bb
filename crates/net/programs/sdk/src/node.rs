//! [`Node`]: the mesh node of an SDK program, and its shutdown.
//!
//! Invariants:
//! - A node stops on [`Node::close`], or when it and all objects made from it are dropped.
//! - Before it stops, it finishes its running calls, and delivers its events to all responsive subscribers.

mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, join_all};
use net_blobs::Blobs;
use net_daemons::DaemonHost;
use net_db::NetDb;
use net_host::Host;
use net_host::machine::{Claim, Machine, MachineError, MachineSettings};
use net_mesh_tools::MeshTools;
use net_node::{EntityId, MeshNode, NodeId};
use net_redex::Logs;
use net_types::{Guard, lock};
use tokio::runtime::Handle;
use tokio::sync::{OnceCell, watch};
use tokio::task::JoinHandle;

pub use self::start::StartOptions;
use crate::drain::RunningCalls;
use crate::events::Channel;
use crate::hardware::Hardware;
use crate::limits::DRAIN_TIMEOUT;
use crate::logs::OpenLogs;
use crate::{Backend, Error, ErrorKind};

/// Something that a node does until it is closed.
pub(crate) enum Task {
    /// Ends when it is dropped.
    Plain(#[expect(dead_code, reason = "it works until it is dropped")] Box<dyn Send>),
    /// Lets other nodes have its daemons before it ends.
    Daemons(Arc<DaemonHost>),
}

impl Task {
    pub(crate) async fn end(self) {
        if let Self::Daemons(host) = self {
            host.stop().await;
        }
    }
}

/// What a node does until it is closed, such as the services that it answers.
#[derive(Default)]
pub(crate) struct Kept {
    last: u64,
    work: BTreeMap<u64, Task>,
    /// Nodes that the program has connected to. A task keeps the session with each.
    pub(crate) peers: BTreeSet<NodeId>,
}

impl Kept {
    pub(crate) fn add(&mut self, work: Task) -> u64 {
        self.last += 1;
        self.work.insert(self.last, work);
        self.last
    }
}

/// A node of the mesh, as a program holds it. Clones are the same node.
#[derive(Clone)]
pub struct Node {
    inner: Arc<Inner>,
}

struct Inner {
    mesh: MeshNode,
    runtime: Handle,
    /// What follows the other nodes of this machine.
    neighbours: Mutex<Option<JoinHandle<()>>>,
    channels: Mutex<BTreeMap<String, Arc<Channel>>>,
    kept: Mutex<Kept>,
    calls: Arc<RunningCalls>,
    hardware: Mutex<Hardware>,
    /// The node of a cluster has none.
    machine: OnceLock<Machine>,
    stored: Option<Host>,
    backend: Option<Arc<dyn Backend>>,
    logs: OnceCell<Logs>,
    open_logs: Mutex<OpenLogs>,
    has_drained: watch::Sender<bool>,
    /// Each task of [`Node::before_close`] holds a receiver.
    last_tasks: watch::Sender<()>,
    db: OnceLock<Arc<NetDb>>,
    other_tools: OnceLock<MeshTools>,
    is_closed: AtomicBool,
    /// The end, once it has begun. Everyone who closes the node waits for it.
    closing: Mutex<Option<Shared<BoxFuture<'static, usize>>>>,
    /// This node itself, while others need what it serves or stores: it then ends only when it is closed.
    needed: Mutex<Option<Node>>,
    /// Keeps other programs from the identity.
    identity: Mutex<Option<Claim>>,
}

/// Finds a node as long as it is open, and does not keep it.
#[derive(Clone)]
pub struct WeakNode(Weak<Inner>);

impl WeakNode {
    /// The node, unless it has ended.
    pub fn upgrade(&self) -> Option<Node> {
        self.0.upgrade().map(|inner| Node { inner })
    }
}

/// The nodes that are not closed, each with its process. A forked process must leave those of its parent alone.
static OPEN: Mutex<Vec<(u32, Weak<Inner>)>> = Mutex::new(Vec::new());

/// Closes all nodes of this process, which deliver what was published. For the end of a program.
#[net_task::boxed]
pub async fn close_all() {
    let open = std::mem::take(&mut *lock(&OPEN));
    let own = open.iter().filter(|(process, _)| *process == std::process::id());
    let open = own.filter_map(|(_, inner)| inner.upgrade()).map(|inner| Node { inner });
    // The language runs no handlers any more.
    join_all(open.map(|node| async move { node.close_within(Duration::ZERO).await })).await;
}

impl Inner {
    /// A cluster's connection ends its own node.
    fn owns_mesh(&self) -> bool {
        self.backend.as_ref().is_none_or(|it| it.node().node_id() != self.mesh.node_id())
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if let Some(neighbours) = lock(&self.neighbours).take() {
            neighbours.abort();
        }
        if !self.is_closed.load(Ordering::Relaxed) && self.owns_mesh() {
            let mesh = self.mesh.clone();
            self.runtime.spawn(async move { mesh.shutdown().await });
        }
    }
}

impl Node {
    /// The node of a program with a token. `mesh` is its node for events and calls, or else that of the
    /// backend.
    pub fn of_cluster(mesh: &MeshNode, backend: Arc<dyn Backend>) -> Self {
        Self::new(mesh, None, None, Some(backend))
    }

    fn new(
        mesh: &MeshNode,
        stored: Option<Host>,
        claim: Option<Claim>,
        backend: Option<Arc<dyn Backend>>,
    ) -> Self {
        let logs = stored.as_ref().map_or_else(|| Logs::new(mesh), |own| own.logs().logs().clone());
        let node = Self {
            inner: Arc::new(Inner {
                mesh: mesh.clone(),
                runtime: Handle::current(),
                neighbours: Mutex::default(),
                channels: Mutex::default(),
                kept: Mutex::default(),
                calls: Arc::default(),
                hardware: Mutex::default(),
                machine: OnceLock::new(),
                stored,
                logs: OnceCell::new_with(backend.is_none().then_some(logs)),
                backend,
                open_logs: Mutex::default(),
                has_drained: watch::Sender::default(),
                last_tasks: watch::Sender::default(),
                db: OnceLock::new(),
                other_tools: OnceLock::new(),
                is_closed: AtomicBool::new(false),
                closing: Mutex::default(),
                needed: Mutex::default(),
                identity: Mutex::new(claim),
            }),
        };
        {
            let mut open = lock(&OPEN);
            open.retain(|(_, node)| node.strong_count() > 0);
            open.push((std::process::id(), Arc::downgrade(&node.inner)));
        }
        node
    }

    /// Finds this node as long as it is open.
    pub fn downgrade(&self) -> WeakNode {
        WeakNode(Arc::downgrade(&self.inner))
    }

    /// The node's identity, which other nodes see.
    pub fn identity(&self) -> EntityId {
        self.inner.mesh.entity_id()
    }

    /// Whether [`Node::close`] was called, and the running calls are over.
    pub fn is_closed(&self) -> bool {
        self.inner.is_closed.load(Ordering::Relaxed)
    }

    /// The mesh node underneath, unless this one is closed.
    pub fn mesh(&self) -> Result<&MeshNode, Error> {
        if self.is_closed() {
            Err(Error::closed())
        } else {
            self.refusal().map_or(Ok(&self.inner.mesh), Err)
        }
    }

    /// The same, once the program of a cluster knows the other programs.
    pub(crate) async fn entered(&self) -> Result<&MeshNode, Error> {
        if let Some(backend) = self.backend()? {
            backend.entered().await?;
        }
        self.mesh()
    }

    pub(crate) fn refusal(&self) -> Option<Error> {
        self.inner.backend.as_ref()?.enter().err()
    }

    /// The cluster, if the node is in one. Fails if the node is closed.
    pub(crate) fn backend(&self) -> Result<Option<&Arc<dyn Backend>>, Error> {
        if self.is_closed() { Err(Error::closed()) } else { Ok(self.inner.backend.as_ref()) }
    }

    /// The mesh node for work that needs the mesh secret.
    pub(crate) fn full_mesh(&self) -> Result<&MeshNode, Error> {
        if self.backend()?.is_some() {
            let message = "this needs a mesh, and the program is connected to a cluster";
            return Err(
                Error::new(ErrorKind::Unavailable, message).with_hint("Join a mesh with start()")
            );
        }
        self.mesh()
    }

    /// Runs a task for which [`Node::close`] waits. The task gets a future that ends when the node closes.
    pub(crate) fn before_close<F>(&self, task: impl FnOnce(BoxFuture<'static, ()>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let running = self.inner.last_tasks.subscribe();
        let task = task(self.closed());
        self.inner.runtime.spawn(task.map(|()| drop(running)));
    }

    /// Ends when the node is closed or dropped, after its running calls.
    pub(crate) fn closed(&self) -> BoxFuture<'static, ()> {
        let mut has_drained = self.inner.has_drained.subscribe();
        Box::pin(async move { drop(has_drained.wait_for(|it| *it).await) })
    }

    pub(crate) fn open_logs(&self) -> Guard<'_, OpenLogs> {
        lock(&self.inner.open_logs)
    }

    /// The channels that this node publishes, by name.
    pub(crate) fn channels(&self) -> &Mutex<BTreeMap<String, Arc<Channel>>> {
        &self.inner.channels
    }

    /// Keeps the node open until it is closed, whatever the program forgets.
    pub(crate) fn is_needed(&self) {
        if !self.is_closed() {
            *lock(&self.inner.needed) = Some(self.clone());
        }
    }

    /// Ends something that the node does. What then serves and stores nothing ends when the program forgets it.
    pub(crate) fn stop_task(&self, number: u64) -> Option<Task> {
        let (task, is_idle) = {
            let mut kept = self.kept();
            (kept.work.remove(&number), kept.work.is_empty())
        };
        if is_idle && self.inner.stored.is_none() {
            let itself = lock(&self.inner.needed).take();
            drop(itself);
        }
        task
    }

    pub(crate) fn hardware(&self) -> Guard<'_, Hardware> {
        lock(&self.inner.hardware)
    }

    /// The configuration that the node was started with, or else the default one.
    pub(crate) fn machine(&self) -> Result<Machine, MachineError> {
        self.inner
            .machine
            .get()
            .cloned()
            .map_or_else(|| Machine::find(None, MachineSettings::default()), Ok)
    }

    pub(crate) fn calls(&self) -> &Arc<RunningCalls> {
        &self.inner.calls
    }

    pub(crate) fn kept(&self) -> Guard<'_, Kept> {
        lock(&self.inner.kept)
    }

    /// The logs of the mesh or of the cluster.
    pub async fn logs(&self) -> Result<&Logs, Error> {
        let backend = self.backend()?;
        let open = async || {
            let backend = backend.ok_or_else(Error::closed)?;
            Ok(Logs::through(backend.node(), backend.gate().await?))
        };
        self.inner.logs.get_or_try_init(open).await
    }

    /// What this node stores, if it stores something.
    pub(crate) fn host(&self) -> Option<&Host> {
        self.inner.stored.as_ref()
    }

    /// The blobs as this node stores them, if it does.
    pub(crate) fn own_blobs(&self) -> Option<Blobs> {
        self.host().map(|host| host.blobs().blobs().clone())
    }

    /// The tasks and memories of the mesh.
    pub(crate) fn db(&self) -> Result<Arc<NetDb>, Error> {
        self.full_mesh()?;
        let logs = self.inner.logs.get().ok_or_else(Error::closed)?;
        let db = || Arc::new(NetDb::new(logs, &self.identity()));
        Ok(self.inner.db.get_or_init(db).clone())
    }

    pub(crate) fn other_tools(&self) -> &OnceLock<MeshTools> {
        &self.inner.other_tools
    }

    /// [`Node::close_within`] with ten seconds for running calls.
    #[net_task::boxed]
    pub async fn close(&self) -> usize {
        self.close_within(DRAIN_TIMEOUT).await
    }

    /// Ends the node. Running calls get the time `grace`, and subscribers then get a second to receive the last
    /// events. Returns how many bytes they did not acknowledge. The end continues if this future is dropped.
    #[net_task::boxed]
    pub async fn close_within(&self, grace: Duration) -> usize {
        let begin = || {
            // Running handlers may still use the node.
            self.inner.is_closed.store(!self.calls().has_callers(), Ordering::Relaxed);
            let node = self.clone();
            let ending = self.inner.runtime.spawn(async move { node.end(grace).await });
            ending.map(|left| left.unwrap_or(0)).boxed().shared()
        };
        let closing = lock(&self.inner.closing).get_or_insert_with(begin).clone();
        closing.await
    }

    async fn end(&self, grace: Duration) -> usize {
        let neighbours = lock(&self.inner.neighbours).take();
        if let Some(neighbours) = neighbours {
            neighbours.abort();
            // Programs that look for a node from now on do not find this one.
            let _ = neighbours.await;
        }
        *self.hardware() = Hardware::default();
        let kept = std::mem::take(&mut *self.kept());
        join_all(kept.work.into_values().map(Task::end)).await;
        let _ = tokio::time::timeout(grace, self.calls().drain()).await;
        self.inner.is_closed.store(true, Ordering::Relaxed);
        self.inner.has_drained.send_replace(true);
        self.inner.last_tasks.closed().await;
        if let Some(stored) = &self.inner.stored {
            stored.stop().await;
        }
        let left = if self.inner.owns_mesh() { self.inner.mesh.shutdown().await.bytes } else { 0 };
        lock(&self.inner.channels).clear();
        drop(lock(&self.inner.identity).take());
        let itself = lock(&self.inner.needed).take();
        drop(itself);
        left
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("identity", &self.identity())
            .field("is_closed", &self.is_closed())
            .finish_non_exhaustive()
    }
}
