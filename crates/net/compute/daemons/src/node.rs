//! [`NodeWorld`]: gives daemon hosts the logs, blobs and peers of a real node.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use net_blobs::{BlobError, Blobs, KeepOptions};
use net_daemon::MeshDaemon;
use net_node::{MeshNode, NodeId};
use net_reconcile::Reconciler;
use net_redex::{Log, Logs, LogsError, Position, Settings, Tail};
use net_types::lock;

use crate::hosts::Hosts;
use crate::limits::MAX_DAEMON_STATE_BYTES;
use crate::modules::Modules;
use crate::placement::CpuMeter;
use crate::program::{Crash, Native, Program};
use crate::protocol::{CONTROL, DaemonsError, DaemonsResult};
use crate::record::State;
use crate::world::{Events, Fault, Follow, Journal, World};
use crate::{Admission, HostOptions, Intent};

/// Bytes of a state that is in the history itself.
const INLINE_BYTES: usize = 256 << 10;
/// Bytes that are kept of a history.
const HISTORY_BYTES: u64 = 1 << 30;
/// Time for a node to say that it looks after a daemon.
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// Time until a log is read again that could not be.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Start of the names of programs that are types of the node's own program.
pub(crate) const NATIVE: &str = "native:";

/// The method by which a node says that it has a kind of daemon.
pub(crate) fn native(kind: &str) -> String {
    // Rights often end with a slash, which the names of methods cannot have.
    if kind.contains('/') {
        format!("native_{:x}", net_crypto::channel_hash(kind).0)
    } else {
        format!("native-{kind}")
    }
}

/// Makes a daemon.
pub type Factory = Arc<dyn Fn() -> Box<dyn MeshDaemon> + Send + Sync>;

/// The logs, blobs and peers of a real node.
#[derive(Clone)]
pub(crate) struct NodeWorld(Arc<Parts>);

pub(crate) struct Parts {
    pub(crate) node: MeshNode,
    pub(crate) logs: Logs,
    pub(crate) blobs: Blobs,
    /// Empty once the node runs no daemons any more: what makes them may hold much.
    pub(crate) natives: Mutex<BTreeMap<String, Factory>>,
    pub(crate) clients: Mutex<crate::remote::Clients>,
    pub(crate) modules: Modules,
    pub(crate) fork_lock: tokio::sync::Mutex<()>,
    pub(crate) cpu: Mutex<CpuMeter>,
    admission: Option<Admission>,
    pub(crate) teams: Option<net_blobs::Teams>,
    pub(crate) reconciler: Reconciler,
    pub(crate) audit: net_reconcile::Audit,
    pub(crate) objections: Option<net_reconcile::Objections>,
    /// The daemons of this node, once it has begun.
    pub(crate) hosts: OnceLock<Hosts<NodeWorld>>,
}

impl std::ops::Deref for NodeWorld {
    type Target = Parts;

    fn deref(&self) -> &Parts {
        &self.0
    }
}

impl From<LogsError> for Fault {
    fn from(error: LogsError) -> Self {
        match error {
            LogsError::Moved { next, .. } => Self::Moved(next),
            LogsError::Lost { .. } => Self::Lost,
            LogsError::NotLeader { .. }
            | LogsError::UnderReplicated { .. }
            | LogsError::TooFewNodes { .. }
            | LogsError::Timeout(_)
            | LogsError::Uncertain(_)
            | LogsError::Unreachable(_)
            | LogsError::Storage(_)
            | LogsError::DiskFull
            | LogsError::QuotaExceeded(_)
            | LogsError::Stopping => Self::Passing(error.to_string()),
            LogsError::NotFound { .. } | LogsError::Replaced { .. } => Self::Missing,
            LogsError::Name(_)
            | LogsError::Denied(_)
            | LogsError::NoGroup { .. }
            | LogsError::Exists { .. }
            | LogsError::TooLarge { .. }
            | LogsError::Settings(_) => Self::Final(error.to_string()),
        }
    }
}

impl From<BlobError> for Fault {
    fn from(error: BlobError) -> Self {
        match error {
            BlobError::Unreachable(_)
            | BlobError::TooFewReplicas { .. }
            | BlobError::QuotaExceeded(_)
            | BlobError::DiskFull(_) => Self::Passing(error.to_string()),
            error => Self::Final(error.to_string()),
        }
    }
}

impl From<Crash> for Fault {
    fn from(crash: Crash) -> Self {
        Self::Final(crash.0)
    }
}

impl Journal for Log {
    type Tail = Reader;

    fn id(&self) -> &str {
        Self::id(self)
    }

    fn is_replaced(&self) -> bool {
        Self::is_replaced(self)
    }

    fn live_holders(&self) -> Vec<NodeId> {
        Self::live_holders(self)
    }

    async fn append_at(&self, at: u64, events: Vec<Bytes>) -> Result<u64, Fault> {
        Ok(Self::append_at(self, at, events).await?.first)
    }

    async fn append(&self, event: Bytes) -> Result<(), Fault> {
        Ok(Self::append(self, event).await.map(drop)?)
    }

    async fn end(&self) -> Result<u64, Fault> {
        Ok(Self::end(self).await?)
    }

    async fn first(&self) -> Result<u64, Fault> {
        Ok(self.status().await?.log.first)
    }

    fn tail(&self, from: u64) -> Reader {
        Reader::new(self, from, |log, from| Self::tail(log, Position::Event(from)))
    }

    fn follow(&self, next: u64) -> Reader {
        Reader::new(self, next, Self::follow)
    }
}

/// Reads a log whatever fails meanwhile.
pub(crate) struct Reader {
    log: Log,
    tail: Tail,
    next: u64,
    open: fn(&Log, u64) -> Tail,
}

impl Reader {
    fn new(log: &Log, next: u64, open: fn(&Log, u64) -> Tail) -> Self {
        Self { log: log.clone(), tail: open(log, next), next, open }
    }
}

impl Follow for Reader {
    async fn next(&mut self) -> Result<Events, Fault> {
        loop {
            let fault = match self.tail.next_batch().await {
                Some(Ok(events)) => {
                    self.next = events.back().map_or(self.next, |event| event.seq + 1);
                    return Ok(events.into());
                }
                Some(Err(error)) => Fault::from(error),
                None => Fault::Passing("the log has ended".to_owned()),
            };
            self.tail = (self.open)(&self.log, self.next);
            match fault {
                Fault::Passing(_) => tokio::time::sleep(RETRY_DELAY).await,
                fault => return Err(fault),
            }
        }
    }
}

impl NodeWorld {
    /// The kinds of daemons that are types of this program.
    pub(crate) fn kinds(&self) -> Vec<String> {
        lock(&self.natives).keys().cloned().collect()
    }

    pub(crate) fn new(
        (node, logs, blobs): (&MeshNode, &Logs, &Blobs),
        options: HostOptions,
    ) -> Self {
        Self(Arc::new(Parts {
            node: node.clone(),
            logs: logs.clone(),
            blobs: blobs.clone(),
            natives: Mutex::new(options.natives),
            clients: Mutex::default(),
            modules: Modules::new(options.cache),
            admission: options.admission,
            teams: options.teams,
            reconciler: options.reconciler,
            audit: options.audit,
            objections: options.objections,
            cpu: Mutex::new(CpuMeter::new()),
            fork_lock: tokio::sync::Mutex::default(),
            hosts: OnceLock::new(),
        }))
    }

    /// Checks a caller.
    pub(crate) fn check(&self, caller: NodeId, want: Intent<'_>) -> DaemonsResult<()> {
        match &self.admission {
            Some(admission) if !admission(caller, want) => {
                Err(DaemonsError::Denied(format!("the node {caller} may not {want}")))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Names of all daemons of the mesh.
    pub(crate) async fn daemons(&self) -> Result<Vec<String>, Fault> {
        let daemon = |log: String| log.strip_prefix("daemon/").map(str::to_owned);
        Ok(self.logs.names().await?.into_iter().filter_map(daemon).collect())
    }

    /// Asks a node something about its daemons.
    pub(crate) async fn call<Q, A>(&self, node: u64, method: &str, request: &Q) -> DaemonsResult<A>
    where
        Q: serde::Serialize + Sync,
        A: serde::de::DeserializeOwned,
    {
        self.call_within((node, method), request, ANSWER_TIME).await
    }

    /// The same for work that takes longer.
    pub(crate) async fn call_within<Q, A>(
        &self,
        (node, method): (u64, &str),
        request: &Q,
        time: Duration,
    ) -> DaemonsResult<A>
    where
        Q: serde::Serialize + Sync,
        A: serde::de::DeserializeOwned,
    {
        let peer = NodeId(node);
        let client = self.node.client(CONTROL).at(peer).deadline(time);
        let answer =
            self.node.while_alive(peer, client.call::<Q, DaemonsResult<A>>(method, request));
        let silent = || Fault::Passing(format!("node {peer} does not answer")).into();
        match answer.await {
            Some(Ok(answer)) => answer,
            Some(Err(_)) | None => Err(silent()),
        }
    }
}

impl World for NodeWorld {
    type Log = Log;

    fn own(&self) -> u64 {
        self.node.node_id().0
    }

    fn seed(&self, daemon: &str) -> [u8; 32] {
        self.node.derive_key(b"net-daemon-v1", daemon.as_bytes())
    }

    async fn open(&self, name: &str) -> Result<Log, Fault> {
        Ok(self.logs.open(name).await?)
    }

    async fn log(&self, name: &str, team: &str) -> Result<Log, Fault> {
        match self.open(name).await {
            Err(Fault::Missing) => {
                let settings = if name.starts_with("daemon/") {
                    // States are saved so often that the last one is always there.
                    Settings { keep_bytes: HISTORY_BYTES, ..Settings::default() }
                } else {
                    Settings::default()
                };
                let logs = self.logs.for_team(Some(team).filter(|team| !team.is_empty()));
                Ok(logs.open_or_create(name, settings).await?)
            }
            found => found,
        }
    }

    async fn append_once(
        &self,
        log: &Log,
        id: [u8; 16],
        at: u64,
        events: Vec<Bytes>,
    ) -> Result<(), Fault> {
        Ok(log.append_once(id, at, events).await.map(drop)?)
    }

    async fn start(&self, program: &str) -> Result<Box<dyn Program>, Fault> {
        if let Some(kind) = program.strip_prefix(NATIVE) {
            let native = lock(&self.natives).get(kind).cloned();
            if let Some(native) = native {
                return Ok(Box::new(Native(native())));
            }
            let remote = lock(&self.clients).start(kind);
            return remote
                .ok_or_else(|| Fault::Final(format!("no program hosts the kind {kind:?} here")));
        }
        self.modules.start(self, program, None).await
    }

    async fn save(&self, daemon: &str, team: &str, state: Bytes) -> Result<State, Fault> {
        if state.len() <= INLINE_BYTES {
            return Ok(State::Inline { bytes: state });
        }
        if state.len() > MAX_DAEMON_STATE_BYTES {
            let text = format!(
                "the state has {} bytes; {MAX_DAEMON_STATE_BYTES} are allowed",
                state.len()
            );
            return Err(Fault::Final(text));
        }
        let bytes = state.len() as u64;
        let options = KeepOptions::named(&format!("state of {daemon}"));
        let blobs = self.blobs.for_team(Some(team).filter(|team| !team.is_empty()));
        let stored = match blobs.put(std::io::Cursor::new(state), &options).await {
            Err(full @ BlobError::QuotaExceeded(_)) => return Err(Fault::Full(full.to_string())),
            stored => stored?,
        };
        Ok(State::Blob { hash: stored.hash.to_string(), bytes })
    }

    async fn load(&self, state: &State) -> Result<Bytes, Fault> {
        match state {
            State::Initial {} => Ok(Bytes::new()),
            State::Inline { bytes } => Ok(bytes.clone()),
            State::Blob { hash, .. } => {
                let blob =
                    hash.parse().map_err(|_| Fault::Final("bad hash of a state".to_owned()))?;
                Ok(self.blobs.get_bytes(blob, MAX_DAEMON_STATE_BYTES as u64).await?.into())
            }
        }
    }

    async fn release(&self, name: &str, hash: &str) {
        if let Ok(blob) = hash.parse() {
            // A name that stays costs space, and no state.
            let _ = self.blobs.release(blob, Some(name)).await;
        }
    }

    async fn work<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        match net_task::spawn_blocking(work).await {
            Ok(done) => done,
            Err(error) => match error.try_into_panic() {
                Ok(panic) => std::panic::resume_unwind(panic),
                // The runtime ends, and all of this with it.
                Err(_) => std::future::pending().await,
            },
        }
    }
}
