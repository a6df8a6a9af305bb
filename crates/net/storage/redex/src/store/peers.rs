//! The replication transport: one stream to each peer carries the Raft frames of all logs.
//!
//! Invariants:
//! - Frames arrive in order or not at all.
//! - Frames for a slow peer are dropped, and the replicas resend them.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use net_node::{MeshNode, NodeId, RpcError, RpcSender, RpcStream};
use net_types::lock;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use super::Store;
use super::greet::greet;
use super::heartbeats::Heartbeats;
use super::runs::Runs;
use crate::limits::{MAX_WAITING_REPLICATION, MAX_WAITING_REPLICATION_BYTES};
use crate::logs::ask;
use crate::protocol::{
    Entries, FoundEntries, HOLD, HostReplica, LOGS, LogsResult, REPLICATE, STORAGE,
};
use crate::{LogsError, Manifest};

/// Time between two attempts to reach a node.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Time after which a stream without frames is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The frame that stands for the heartbeats of all sleeping logs.
const HEARTBEAT: &[u8] = &[0];

/// The store, once it has opened all its logs. No frame leaves before, since a greeting may concern them all.
type LateStore = Arc<OnceLock<Weak<Store>>>;

/// Frames for a node.
struct FrameSender {
    frames: mpsc::Sender<Bytes>,
    /// Bytes that wait.
    bytes: Arc<AtomicUsize>,
}

impl FrameSender {
    fn start(node: &MeshNode, store: &LateStore, to: NodeId) -> Self {
        let (sender, frames) = mpsc::channel(MAX_WAITING_REPLICATION);
        let bytes = Arc::new(AtomicUsize::new(0));
        let queue = FrameReceiver { frames, bytes: bytes.clone() };
        net_task::spawn(carry(node.clone(), store.clone(), to, queue));
        Self { frames: sender, bytes }
    }

    /// Queues a frame; false if there is no space, and `None` if the line has ended.
    fn send(&self, frame: Bytes) -> Option<bool> {
        let len = frame.len();
        if self.bytes.load(Ordering::Relaxed) > MAX_WAITING_REPLICATION_BYTES {
            return Some(false);
        }
        match self.frames.try_send(frame) {
            Ok(()) => {
                self.bytes.fetch_add(len, Ordering::Relaxed);
                Some(true)
            }
            Err(mpsc::error::TrySendError::Full(_)) => Some(false),
            Err(mpsc::error::TrySendError::Closed(_)) => None,
        }
    }
}

/// The other end of a line.
struct FrameReceiver {
    frames: mpsc::Receiver<Bytes>,
    bytes: Arc<AtomicUsize>,
}

impl FrameReceiver {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        let frame = ready!(self.frames.poll_recv(cx));
        let len = frame.as_ref().map_or(0, Bytes::len);
        self.bytes.fetch_sub(len, Ordering::Relaxed);
        Poll::Ready(frame)
    }
}

/// The streams to other nodes that hold replicas.
pub(crate) struct Peers {
    node: MeshNode,
    pub(super) starts: Arc<Runs>,
    pub(super) heartbeats: Heartbeats,
    store: LateStore,
    lines: Mutex<BTreeMap<NodeId, FrameSender>>,
    /// Nodes that this one keeps a session with, and sends heartbeats to.
    kept: Mutex<BTreeMap<NodeId, AbortHandle>>,
    /// Frames of logs.
    sent: AtomicU64,
    /// Frames that did not fit.
    dropped: AtomicU64,
}

impl Drop for Peers {
    fn drop(&mut self) {
        lock(&self.kept).values().for_each(AbortHandle::abort);
    }
}

impl Peers {
    pub(super) fn new(node: MeshNode, starts: Runs) -> Self {
        Self {
            node,
            starts: Arc::new(starts),
            heartbeats: Heartbeats::default(),
            store: Arc::default(),
            lines: Mutex::default(),
            kept: Mutex::default(),
            sent: AtomicU64::new(0),
            dropped: AtomicU64::new(0),
        }
    }

    /// Lets frames leave.
    pub(super) fn begin(&self, store: Weak<Store>) {
        let _ = self.store.set(store);
    }

    pub(super) fn node(&self) -> &MeshNode {
        &self.node
    }

    pub(super) fn own(&self) -> NodeId {
        self.node.node_id()
    }

    /// The members of this node's logs with which it has a session.
    pub(super) fn connected(&self) -> Vec<NodeId> {
        let peers = self.node.peers();
        let kept = lock(&self.kept);
        peers.into_iter().map(|(peer, _)| peer).filter(|peer| kept.contains_key(peer)).collect()
    }

    /// Keeps a session with each member of a log. Followers need each other only when the leader fails, and may
    /// not find each other then.
    pub(crate) fn keep(&self, members: impl Iterator<Item = NodeId>) {
        let mut kept = lock(&self.kept);
        for member in members.filter(|member| *member != self.node.node_id()) {
            let node = self.node.clone();
            let keep =
                || net_task::spawn(async move { node.keep_session(member).await }).abort_handle();
            kept.entry(member).or_insert_with(keep);
        }
    }

    /// Stops keeping the nodes that are no `members`, and that the last call has returned. Returns the other
    /// nodes that are no members: they may belong to a log that is just being opened.
    pub(super) fn release(
        &self,
        members: &BTreeSet<NodeId>,
        unused: &BTreeSet<NodeId>,
    ) -> BTreeSet<NodeId> {
        let mut kept = lock(&self.kept);
        unused.difference(members).filter_map(|node| kept.remove(node)).for_each(|it| it.abort());
        kept.keys().filter(|node| !members.contains(node)).copied().collect()
    }

    pub(super) fn send_heartbeats(&self) {
        let kept: Vec<NodeId> = lock(&self.kept).keys().copied().collect();
        kept.into_iter().for_each(|node| self.queue(node, Bytes::from_static(HEARTBEAT)));
    }

    /// Sends a frame of a log to a node, unless too many wait for it.
    pub(crate) fn send(&self, to: NodeId, frame: Bytes) {
        self.sent.fetch_add(1, Ordering::Relaxed);
        self.queue(to, frame);
    }

    fn queue(&self, to: NodeId, frame: Bytes) {
        let mut lines = lock(&self.lines);
        let sent = lines.get(&to).and_then(|line| line.send(frame.clone()));
        let is_sent = sent.or_else(|| {
            let line = FrameSender::start(&self.node, &self.store, to);
            let sent = line.send(frame);
            lines.insert(to, line);
            sent
        });
        if is_sent != Some(true) {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Frames that were dropped because too many waited for their node.
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    /// Asks a member of a log for entries, as long as its node gives signs of life.
    pub(crate) async fn entries(
        &self,
        member: NodeId,
        wanted: &Entries,
    ) -> LogsResult<FoundEntries> {
        let client = self.node.client(LOGS).at(member);
        let answer = self.node.while_alive(member, ask(&client, "entries", wanted)).await;
        answer.unwrap_or_else(|| Err(LogsError::Unreachable(format!("node {member} is silent"))))
    }

    /// Has a member of a log hold it, which was away when the log was created, or lost its disk.
    pub(crate) fn have_held(&self, member: NodeId, manifest: &Manifest) {
        let client = self.node.client(STORAGE).at(member);
        let hold = HostReplica { manifest: manifest.clone(), is_late: true };
        net_task::spawn(async move {
            let answer: Result<LogsResult<()>, RpcError> = client.call(HOLD, &hold).await;
            if let Ok(Err(error)) = answer {
                tracing::warn!(target: "net::logs", log = %hold.manifest.name, %member, %error, "a replica is missing");
            }
        });
    }
}

/// Sends frames until none come for a while.
async fn carry(node: MeshNode, store: LateStore, to: NodeId, mut queue: FrameReceiver) {
    while let Ok(Some(first)) =
        tokio::time::timeout(IDLE_TIMEOUT, poll_fn(|cx| queue.poll(cx))).await
    {
        if let Err(error) = stream(&node, &store, to, first, &mut queue).await {
            tracing::debug!(target: "net::logs", %to, %error, "cannot send to a replica");
            tokio::time::sleep(RETRY_DELAY).await;
            // What waited is old by now.
            while poll_fn(|cx| queue.poll(cx)).now_or_never().flatten().is_some() {}
        }
    }
}

async fn stream(
    node: &MeshNode,
    store: &LateStore,
    to: NodeId,
    first: Bytes,
    queue: &mut FrameReceiver,
) -> LogsResult<()> {
    let opening = greet(node, store.get().ok_or(LogsError::Stopping)?, to).await?;
    let client = node.client(LOGS).at(to);
    let (mut sender, mut answers): (RpcSender<Bytes>, RpcStream<()>) =
        client.duplex(REPLICATE).await?;
    sender.send(&opening).await?;
    sender.send(&first).await?;
    tokio::select! {
        sent = sender.send_all(futures_util::stream::poll_fn(|cx| queue.poll(cx))) => sent?,
        // The peer ends the stream when it needs another greeting.
        _ = answers.next() => return Err(RpcError::Transport.into()),
    }
    sender.finish();
    Ok(())
}
