//! [`Node`]: the mesh node of an SDK program, with its start options and shutdown.
//!
//! Invariants:
//! - A node stops on [`Node::close`], or when it and all objects made from it are dropped.
//! - Before it stops, it finishes its running calls, and delivers its events to all responsive subscribers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, join_all};
use net_blobs::Blobs;
use net_crypto::load_or_create;
use net_daemons::DaemonHost;
use net_db::NetDb;
use net_host::machine::{Claim, Machine, MachineError, MachineSettings, new_seed};
use net_host::{Host, HostError, HostOptions};
use net_mesh_tools::MeshTools;
use net_node::{EntityId, EntityKeypair, MeshConfig, MeshNode, NodeId};
use net_redex::{Logs, StorageOptions};
use net_types::{Guard, lock};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::drain::RunningCalls;
use crate::events::Channel;
use crate::hardware::Hardware;
use crate::limits::DRAIN_TIMEOUT;
use crate::neighbours::Neighbours;
use crate::{Error, ErrorKind};

/// Which mesh a node joins, and as whom.
#[derive(Clone, Debug, Default)]
pub struct StartOptions {
    /// Name of the identity to use. It is created if it is missing, and stays the same between runs. Without
    /// a name, the node has an identity of its own that ends with it.
    pub identity: Option<String>,
    /// Folder with the mesh secret and identities. Without it, `NET_CONFIG_DIR`, or else `~/.config/net`.
    pub config_dir: Option<PathBuf>,
    /// Folder in which this node stores logs and blobs for the mesh. It also has the node's identity, unless
    /// one is named. Without it, the node stores nothing, and uses what others store.
    pub storage: Option<PathBuf>,
}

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

impl From<MachineError> for Error {
    fn from(error: MachineError) -> Self {
        let kind = match error {
            MachineError::NoFolder | MachineError::NoSecret(_) => ErrorKind::NotFound,
            MachineError::Settings { .. } | MachineError::Name(_) => ErrorKind::InvalidArgument,
            MachineError::File { ref source, .. }
                if source.kind() == std::io::ErrorKind::PermissionDenied =>
            {
                ErrorKind::Denied
            }
            MachineError::File { .. }
            | MachineError::Key(_)
            | MachineError::Secret { .. }
            | MachineError::Changing => ErrorKind::Internal,
        };
        Self::new(kind, error.to_string())
    }
}

/// The keys of an identity, which no other program uses meanwhile.
fn claim_identity(machine: &Machine, name: &str) -> Result<(EntityKeypair, Option<Claim>), Error> {
    let keys = machine.load_identity(name)?.keypair;
    let claim = machine.claim(&format!("{name}.lock"))?.ok_or_else(|| {
        let message = format!("another program uses the identity {name:?}");
        Error::new(ErrorKind::Conflict, message).with_hint("Choose another name")
    })?;
    Ok((keys, Some(claim)))
}

impl From<HostError> for Error {
    fn from(error: HostError) -> Self {
        match error {
            HostError::Logs(error) => error.into(),
            HostError::Blobs(error) => error.into(),
            HostError::Daemons(error) => error.into(),
            HostError::Mark(_) | HostError::Questions(_) => {
                Self::new(ErrorKind::Internal, error.to_string())
            }
        }
    }
}

/// What this node stores. Programs may end soon, so that they get no logs or blobs of others.
async fn store(mesh: &MeshNode, folder: &Path, secret: &Path) -> Result<Host, Error> {
    let logs = StorageOptions { is_steady: false, ..StorageOptions::default() };
    let secret = Some(secret.to_owned());
    let blobs = net_blobs::StorageOptions { is_steady: false, ..Default::default() };
    let options = HostOptions { logs, blobs, secret, ..HostOptions::default() };
    let mut host = Host::open(mesh, folder, options).await?;
    host.show(mesh, |_| true, net_host::health::HealthOptions::default())?;
    Ok(host)
}

/// Tells why a cluster has ended a node, if it has.
pub type Refusal = Box<dyn Fn() -> Option<Error> + Send + Sync>;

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
    /// Only a restricted node has it.
    refusal: Option<Refusal>,
    logs: Logs,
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

impl Drop for Inner {
    fn drop(&mut self) {
        if let Some(neighbours) = lock(&self.neighbours).take() {
            neighbours.abort();
        }
        if !self.is_closed.load(Ordering::Relaxed) {
            let mesh = self.mesh.clone();
            self.runtime.spawn(async move { mesh.shutdown().await });
        }
    }
}

impl Node {
    /// Joins the mesh of this machine. If no node runs here, starts the mesh; other programs then find it
    /// through this one. Runs on the present tokio runtime.
    #[net_task::boxed]
    pub async fn start(options: StartOptions) -> Result<Self, Error> {
        let machine = Machine::find(options.config_dir, MachineSettings::default())?;
        let (identity, claim) = match (&options.identity, &options.storage) {
            (None, Some(storage)) => (identity_of(storage)?, None),
            (Some(name), _) => claim_identity(&machine, name)?,
            (None, None) => (EntityKeypair::from_seed(new_seed()), None),
        };
        let is_first = machine.running().is_empty();
        let secret = machine.secret(is_first)?;
        let config = MeshConfig::new(identity, secret, (Ipv6Addr::UNSPECIFIED, 0).into());
        // The nodes of other machines are found through that of this one, or else on the local network.
        let config = MeshConfig { discovers: true, calls_on_lan: is_first, ..config };
        let mesh = MeshNode::bind(config)
            .map_err(|error| Error::new(ErrorKind::Internal, error.to_string()))?;
        let stored = match &options.storage {
            Some(folder) => Some(store(&mesh, folder, machine.secret_file()).await?),
            None => None,
        };
        let node = Self::new(&mesh, stored, claim, None);
        node.inner.machine.get_or_init(|| machine.clone());
        let followed = mesh.clone();
        let secrets = machine.clone();
        net_task::spawn(async move {
            secrets.follow_secret(&followed, |text| tracing::info!("{text}")).await;
        });
        let mut neighbours = Neighbours::new(mesh, machine);
        neighbours.join().await?;
        *lock(&node.inner.neighbours) = Some(net_task::spawn(neighbours.follow()));
        if node.inner.stored.is_some() {
            node.is_needed();
        }
        Ok(node)
    }

    /// The node of a program that a cluster has let in for events, calls and tools.
    pub fn restricted(mesh: &MeshNode, refusal: Refusal) -> Self {
        Self::new(mesh, None, None, Some(refusal))
    }

    fn new(
        mesh: &MeshNode,
        stored: Option<Host>,
        claim: Option<Claim>,
        refusal: Option<Refusal>,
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
                refusal,
                logs,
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

    pub(crate) fn refusal(&self) -> Option<Error> {
        self.inner.refusal.as_ref()?()
    }

    /// The same for work that needs the mesh secret.
    pub(crate) fn full_mesh(&self) -> Result<&MeshNode, Error> {
        if self.inner.refusal.is_some() {
            let message = "the node of a cluster has only events, calls and tools";
            let hint = "Use aspen for the cluster's members, logs, files and daemons";
            return Err(Error::new(ErrorKind::Denied, message).with_hint(hint));
        }
        self.mesh()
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

    pub(crate) fn logs(&self) -> Result<&Logs, Error> {
        self.full_mesh().map(|_| &self.inner.logs)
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
        let logs = self.logs()?;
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
        if let Some(stored) = &self.inner.stored {
            stored.stop().await;
        }
        let left = self.inner.mesh.shutdown().await;
        lock(&self.inner.channels).clear();
        drop(lock(&self.inner.identity).take());
        let itself = lock(&self.inner.needed).take();
        drop(itself);
        left.bytes
    }
}

/// The identity of a node that stores something: others know by it who has what.
fn identity_of(storage: &Path) -> Result<EntityKeypair, Error> {
    let broken = |error: &dyn std::fmt::Display| {
        let message = format!("cannot use the storage folder {}: {error}", storage.display());
        Error::new(ErrorKind::Internal, message)
    };
    std::fs::create_dir_all(storage).map_err(|error| broken(&error))?;
    let found = load_or_create(&storage.join("identity.key"), new_seed);
    found.map(|found| found.keypair).map_err(|error| broken(&error))
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("identity", &self.identity())
            .field("is_closed", &self.is_closed())
            .finish_non_exhaustive()
    }
}
