//! The engine's connection to its node, through which it reads all data.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use datafusion::error::Result;
use net_sql_wire::{Call, QueryResult, Reply, ToEngine, ToNode, read_frame, write_frame};
use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::net::unix::OwnedReadHalf;
use tokio::sync::{mpsc, oneshot, watch};

use crate::error::{unexpected_reply, wrap};
use crate::lock;

#[derive(Debug)]
pub(crate) struct Link {
    /// The operators of a plan bound it: each waits for its reply.
    outbox: mpsc::UnboundedSender<ToNode>,
    waiting: Mutex<HashMap<u64, oneshot::Sender<QueryResult<Reply>>>>,
    next_id: AtomicU64,
    /// Changes with each request to cancel.
    pub(crate) cancels: watch::Sender<()>,
}

/// The number of a call, cursor or statement. The node keeps its state until this is dropped.
#[derive(Debug)]
pub(crate) struct Handle {
    pub(crate) id: u64,
    link: Option<Arc<Link>>,
}

impl Handle {
    /// Saves a message if the node has dropped the state by itself.
    pub(crate) fn forget(mut self) {
        self.link = None;
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        if let Some(link) = &self.link {
            lock(&link.waiting).remove(&self.id);
            link.send(ToNode::Close(self.id));
        }
    }
}

impl Link {
    pub(crate) fn start(node: UnixStream) -> Arc<Self> {
        let (reader, mut writer) = node.into_split();
        let (outbox, mut queued) = mpsc::unbounded_channel();
        let (waiting, next_id, cancels) = Default::default();
        let link = Arc::new(Self { outbox, waiting, next_id, cancels });
        tokio::spawn(link.clone().receive(BufReader::new(reader)));
        tokio::spawn(async move {
            while let Some(message) = queued.recv().await
                && write_frame(&mut writer, message).await.is_ok()
            {}
        });
        link
    }

    /// Ends the process once the node is gone.
    async fn receive(self: Arc<Self>, mut node: BufReader<OwnedReadHalf>) {
        while let Ok(message) = read_frame(&mut node).await {
            match message {
                ToEngine::Reply(id, reply) => {
                    lock(&self.waiting).remove(&id).map(|caller| caller.send(reply));
                }
                ToEngine::Ping => self.send(ToNode::Pong),
                ToEngine::Cancel => {
                    self.cancels.send_replace(());
                    self.send(ToNode::Pong);
                }
            }
        }
        std::process::exit(1);
    }

    fn send(&self, message: ToNode) {
        // `receive` notices a lost node.
        let _ = self.outbox.send(message);
    }

    pub(crate) fn handle(self: &Arc<Self>) -> Handle {
        Handle { id: self.next_id.fetch_add(1, Ordering::Relaxed), link: Some(self.clone()) }
    }

    /// Sends a call at once. Dropping the future ends the node's work on it.
    pub(crate) fn call(
        self: &Arc<Self>,
        call: Call,
    ) -> impl Future<Output = Result<Reply>> + use<> {
        let handle = self.handle();
        let (sender, reply) = oneshot::channel();
        lock(&self.waiting).insert(handle.id, sender);
        self.send(ToNode::Call(handle.id, call));
        async move {
            let Ok(reply) = reply.await else { return unexpected_reply() };
            handle.forget();
            reply.map_err(wrap)
        }
    }
}
