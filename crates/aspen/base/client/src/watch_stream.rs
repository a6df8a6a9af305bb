//! The client's end of a watch stream. All watches at a member share one stream.
//!
//! A stream knows nothing of retries. If it fails, its [`Subscription`]s end, and each watch subscribes again
//! after the last page that it has read.
//!
//! Invariants:
//! - The stream never waits for a watcher: a member pushes no more than a watcher's buffer holds.
//! - A subscription yields pages without a gap, or ends.
//! - A stream ends with its last subscription.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use aspen_api::codec::{DecodeError, Wire};
use aspen_api::kv::{WatchCommand, WatchPage};
use aspen_api::limits::{MAX_WATCHES_PER_CLIENT, WATCH_WINDOW_BYTES};
use aspen_api::{EncodedReply, Response, service};
use bytes::Bytes;
use futures_util::stream::poll_fn;
use net_node::{MeshNode, RpcError, RpcStream};
use net_types::{NodeId, lock};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::limits::{MAX_UNREAD_WATCH_PAGES, MAX_UNSENT_WATCH_COMMANDS};

/// The open streams of a client, by member.
#[derive(Default)]
pub(crate) struct WatchStreams(Mutex<HashMap<NodeId, Weak<WatchStream>>>);

struct WatchStream {
    commands: mpsc::Sender<Bytes>,
    table: Arc<Mutex<Table>>,
    task: JoinHandle<()>,
}

/// The watches of a stream.
#[derive(Default)]
struct Table {
    last_id: u64,
    /// Each takes the pages of a watch, with their cost.
    watches: HashMap<u64, mpsc::Sender<(Response<EncodedReply>, u32)>>,
    /// Why the stream has ended.
    error: Option<RpcError>,
}

/// One watch on a stream. Dropping it ends the watch at the member.
pub(crate) struct Subscription {
    pub(crate) member: NodeId,
    stream: Arc<WatchStream>,
    id: u64,
    pages: mpsc::Receiver<(Response<EncodedReply>, u32)>,
    /// The cost of pages that were read since the last credit.
    read_bytes: u32,
}

impl WatchStreams {
    /// Starts a watch at a member. `request` is the frame of the request for its first page.
    pub(crate) fn subscribe(
        &self,
        node: &MeshNode,
        member: NodeId,
        request: Bytes,
    ) -> Result<Subscription, RpcError> {
        let stream = self.stream_to(node, member);
        let (sender, pages) = mpsc::channel(MAX_UNREAD_WATCH_PAGES);
        let mut table = lock(&stream.table);
        if let Some(error) = &table.error {
            return Err(error.clone());
        }
        if table.watches.len() >= MAX_WATCHES_PER_CLIENT {
            return Err(RpcError::TooLarge(format!(
                "this client has {MAX_WATCHES_PER_CLIENT} watches already; watch a prefix, or use more clients"
            )));
        }
        table.last_id += 1;
        let id = table.last_id;
        table.watches.insert(id, sender);
        stream.send(&mut table, &WatchCommand::Open { id, request });
        drop(table);
        Ok(Subscription { member, stream, id, pages, read_bytes: 0 })
    }

    fn stream_to(&self, node: &MeshNode, member: NodeId) -> Arc<WatchStream> {
        let mut streams = lock(&self.0);
        let open = streams.get(&member).and_then(Weak::upgrade);
        open.filter(|stream| lock(&stream.table).error.is_none()).unwrap_or_else(|| {
            let stream = Arc::new(WatchStream::open(node.clone(), member));
            streams.retain(|_, other| other.strong_count() > 0);
            streams.insert(member, Arc::downgrade(&stream));
            stream
        })
    }
}

impl WatchStream {
    fn open(node: MeshNode, member: NodeId) -> Self {
        let (commands, unsent) = mpsc::channel(MAX_UNSENT_WATCH_COMMANDS);
        let table = Arc::<Mutex<Table>>::default();
        let shared = table.clone();
        let task = net_task::spawn(async move {
            let ended = tokio::select! {
                biased;
                ended = run(&node, member, unsent, &shared) => ended,
                () = node.silence(member) => Ok(()),
            };
            lock(&shared).end(ended.err().unwrap_or(RpcError::Transport));
        });
        Self { commands, table, task }
    }

    /// The lock of the table keeps the commands in the order of its changes.
    fn send(&self, table: &mut Table, command: &WatchCommand) {
        // A closed channel is no news: the task ends the table itself, with the real reason.
        if let Err(mpsc::error::TrySendError::Full(_)) = self.commands.try_send(command.to_bytes())
        {
            self.task.abort();
            table.end(RpcError::Transport);
        }
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Sends commands and receives pages until the call ends.
async fn run(
    node: &MeshNode,
    member: NodeId,
    mut unsent: mpsc::Receiver<Bytes>,
    table: &Mutex<Table>,
) -> Result<(), RpcError> {
    let client = node.client(service::CLIENT).at(member);
    let (mut commands, pages) = client.duplex(service::WATCH_METHOD).await?;
    tokio::select! {
        biased;
        ended = receive(pages, table) => ended,
        ended = commands.send_all(poll_fn(|cx| unsent.poll_recv(cx))) => ended,
    }
}

async fn receive(mut pages: RpcStream<Bytes>, table: &Mutex<Table>) -> Result<(), RpcError> {
    let unreadable = |error: DecodeError| RpcError::BadReply(error.to_string());
    while let Some(page) = pages.next().await {
        let page = WatchPage::from_newer(page?).map_err(unreadable)?;
        let response = Response::decode(page.response.clone()).map_err(unreadable)?;
        let table = lock(table);
        for watch in page.ids.iter().filter_map(|id| table.watches.get(id)) {
            watch
                .try_send((response.clone(), page.cost()))
                .map_err(|_| RpcError::BadReply("a watch got pages beyond its credit".into()))?;
        }
    }
    Ok(())
}

impl Table {
    /// Ends all subscriptions, after the pages that they have.
    fn end(&mut self, error: RpcError) {
        self.error.get_or_insert(error);
        self.watches.clear();
    }
}

impl Subscription {
    /// The next page, or why the stream has ended. It is safe to cancel.
    pub(crate) async fn next(&mut self) -> Result<Response<EncodedReply>, RpcError> {
        let Some((response, cost)) = self.pages.recv().await else {
            return Err(lock(&self.stream.table).error.clone().unwrap_or(RpcError::Transport));
        };
        self.read_bytes += cost;
        if self.read_bytes >= WATCH_WINDOW_BYTES / 2 {
            let bytes = std::mem::take(&mut self.read_bytes);
            let credit = WatchCommand::Credit { id: self.id, bytes };
            self.stream.send(&mut lock(&self.stream.table), &credit);
        }
        Ok(response)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut table = lock(&self.stream.table);
        if table.watches.remove(&self.id).is_some() {
            self.stream.send(&mut table, &WatchCommand::Close { id: self.id });
        }
    }
}
