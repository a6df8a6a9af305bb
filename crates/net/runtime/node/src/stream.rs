//! Bidirectional message streams for applications, with flow control.
//!
//! Invariants:
//! - A message's credit returns to the peer when the application reads the message.
//! - A stream that is dropped before the peer's end was read is reset, after its finished data has arrived.
//!   Otherwise it is finished.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net_mesh_core::{SendError, StreamConfig, Subprotocol};
use net_types::NodeId;
use tokio::sync::mpsc;

use crate::shared::Shared;
use crate::stream_table::{Item, Parts, StreamError};
use crate::{ConnectError, MeshNode};

/// Receives the streams that peers open under one subprotocol.
pub struct StreamListener {
    shared: Arc<Shared>,
    subprotocol: Subprotocol,
    id: u64,
    incoming: mpsc::Receiver<Parts>,
}

impl StreamListener {
    /// The next stream, or `None` when the node is shut down.
    pub async fn accept(&mut self) -> Option<MeshStream> {
        let parts = self.incoming.recv().await?;
        Some(MeshStream { shared: self.shared.clone(), parts, is_over: false })
    }
}

impl Drop for StreamListener {
    fn drop(&mut self) {
        let now = self.shared.now();
        let mut core = self.shared.lock();
        core.streams(now, |streams, _| streams.unlisten(self.subprotocol, self.id));
        drop(core);
        // A stream that was not accepted ends like a stream that is dropped.
        self.incoming.close();
        while let Ok(parts) = self.incoming.try_recv() {
            drop(MeshStream { shared: self.shared.clone(), parts, is_over: false });
        }
    }
}

/// A stream of messages with one peer. Dropping it resets what is not finished.
pub struct MeshStream {
    shared: Arc<Shared>,
    parts: Parts,
    is_over: bool,
}

impl MeshStream {
    /// The other end.
    pub fn peer(&self) -> NodeId {
        self.parts.peer
    }

    /// Queues a message, waiting while the stream's queue is full.
    pub async fn send(&self, message: Bytes) -> Result<(), StreamError> {
        let Parts { session, id, changed, .. } = &self.parts;
        loop {
            let mut writable = std::pin::pin!(changed.notified());
            writable.as_mut().enable();
            {
                let now = self.shared.now();
                let mut core = self.shared.lock();
                if core.is_ending {
                    return Err(StreamError::SessionClosed);
                }
                match core.streams(now, |_, cx| cx.send(*session, *id, message.clone())) {
                    Ok(()) => {
                        core.wake();
                        return Ok(());
                    }
                    Err(SendError::Backpressure) => {}
                    Err(SendError::TooLarge) => return Err(StreamError::TooLarge),
                    Err(SendError::StreamClosed) => return Err(StreamError::Finished),
                    Err(SendError::SessionClosed) => return Err(StreamError::SessionClosed),
                }
            }
            writable.await;
        }
    }

    /// The next message, or `None` after the peer finished.
    pub async fn receive(&mut self) -> Result<Option<Bytes>, StreamError> {
        if self.is_over {
            return Ok(None);
        }
        match self.parts.inbox.recv().await {
            Some(Item::Message(message, credit)) => {
                self.parts.took(&message);
                if credit > 0 {
                    let now = self.shared.now();
                    let mut core = self.shared.lock();
                    let session = self.parts.session;
                    let id = self.parts.id;
                    core.streams(now, |_, cx| cx.consume(session, id, credit));
                    core.wake();
                }
                Ok(Some(message))
            }
            Some(Item::Finished) => {
                self.is_over = true;
                Ok(None)
            }
            Some(Item::Failed(error)) => Err(error),
            None => Err(StreamError::SessionClosed),
        }
    }

    /// Ends the sending half after everything queued, which arrives even if the stream is dropped.
    pub fn finish(&self) {
        let now = self.shared.now();
        let mut core = self.shared.lock();
        core.streams(now, |streams, cx| streams.finish(cx, self.parts.session, self.parts.id));
        core.wake();
    }

    /// Ends the sending half and waits until the peer has everything, for `time` at most. What it has not
    /// acknowledged by then is named, and still under way.
    pub async fn finish_and_wait(&self, time: Duration) -> Result<(), StreamError> {
        self.finish();
        tokio::time::timeout(time, self.flushed()).await.unwrap_or_else(|_| {
            let session = self.parts.session;
            let id = self.parts.id;
            let core = self.shared.lock();
            let left = core.mesh.endpoint().undelivered_on(session, id);
            Err(StreamError::Undelivered { bytes: left.bytes })
        })
    }

    async fn flushed(&self) -> Result<(), StreamError> {
        loop {
            let mut change = std::pin::pin!(self.parts.changed.notified());
            change.as_mut().enable();
            let is_flushed = {
                let core = self.shared.lock();
                core.mesh.get(core.streams).is_flushed(self.parts.session, self.parts.id)
            };
            match is_flushed {
                Some(true) => return Ok(()),
                Some(false) => {}
                None => return Err(StreamError::SessionClosed),
            }
            change.await;
        }
    }
}

impl Drop for MeshStream {
    fn drop(&mut self) {
        let now = self.shared.now();
        let session = self.parts.session;
        let id = self.parts.id;
        let is_over = self.is_over;
        let mut core = self.shared.lock();
        core.streams(now, |streams, cx| streams.release(cx, session, id, is_over));
        core.mesh.process(now);
        core.wake();
    }
}

impl MeshNode {
    /// Opens a stream to a peer that is connected or that [`MeshNode::add_peer`] knows.
    #[net_task::boxed]
    pub async fn open_stream(
        &self,
        peer: NodeId,
        config: StreamConfig,
    ) -> Result<MeshStream, StreamError> {
        self.check_number(config.subprotocol)?;
        self.ensure_session(peer).await?;
        let now = self.shared.now();
        let mut core = self.shared.lock();
        if core.is_ending {
            return Err(ConnectError::Closed.into());
        }
        let parts = core.streams(now, |streams, cx| {
            let session = cx.live_session(peer).ok_or(StreamError::SessionClosed)?;
            let id = cx.open_stream(session, config)?;
            Ok::<_, StreamError>(streams.add(peer, session, id, config.mode))
        })?;
        drop(core);
        Ok(MeshStream { shared: self.shared.clone(), parts, is_over: false })
    }

    /// Accepts streams that peers open under `subprotocol`; replaces an earlier listener.
    pub fn listen(&self, subprotocol: Subprotocol) -> Result<StreamListener, StreamError> {
        self.check_number(subprotocol)?;
        let now = self.shared.now();
        let mut core = self.shared.lock();
        if core.is_ending {
            return Err(ConnectError::Closed.into());
        }
        let (id, incoming) = core.streams(now, |streams, _| streams.listen(subprotocol));
        Ok(StreamListener { shared: self.shared.clone(), subprotocol, id, incoming })
    }

    fn check_number(&self, subprotocol: Subprotocol) -> Result<(), StreamError> {
        let core = self.shared.lock();
        let is_free = core.mesh.has(core.streams, subprotocol);
        is_free.then_some(()).ok_or(StreamError::Reserved(subprotocol))
    }
}
