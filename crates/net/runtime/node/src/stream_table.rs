//! The table of application streams. It handles the subprotocol numbers that no other protocol of the node has.
//!
//! Invariants:
//! - An entry lives from the stream's opening until its owner drops it or it is reset.
//! - Unread data is bounded by the stream's window or by [`MAX_UNREAD_UNRELIABLE_BYTES`]. It counts until it is
//!   read, even after the stream and its session have ended.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use net_channels::limits::MAX_UNREAD_UNRELIABLE_BYTES;
use net_mesh_core::{
    Cx, DropReason, Message, OpenError, PeerEvent, Protocol, ResetReason, StreamEvent, StreamMode,
    StreamRef, Subprotocol,
};
use net_types::limits::{MAX_MESSAGE_BYTES, MESSAGE_OVERHEAD_BYTES};
use net_types::{IdMap, NodeId, SessionId, StreamId};
use thiserror::Error;
use tokio::sync::{Notify, mpsc};

use crate::ConnectError;
use crate::limits::{MAX_UNREAD_UNRELIABLE_BYTES_PER_NODE, REFUSE_STREAMS_ABOVE_UNREAD_BYTES};

/// Maximum number of streams that peers opened and no task accepted yet, per listener; more are refused.
const MAX_UNACCEPTED: usize = 1_024;

/// Why a stream has ended.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum StreamError {
    /// There is no session with the peer.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The stream was not opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The number belongs to a protocol of the mesh.
    #[error("the subprotocol {:#06x} belongs to the mesh; an application's is 0x8000 or above", .0.0)]
    Reserved(Subprotocol),
    /// One side ended the stream by force.
    #[error("the stream was reset: {0:?}")]
    Reset(ResetReason),
    /// The session ended.
    #[error("the session ended")]
    SessionClosed,
    /// The stream's sending half is finished.
    #[error("the stream is finished")]
    Finished,
    /// The peer did not acknowledge everything in time.
    #[error("{bytes} bytes and the stream's end are not acknowledged in time")]
    Undelivered {
        /// What is left, the frames around messages included.
        bytes: usize,
    },
    /// The message is longer than a message may be.
    #[error("the message is longer than a message may be")]
    TooLarge,
}

/// What a stream's reader gets.
pub(crate) enum Item {
    Message(Bytes, u32),
    Finished,
    Failed(StreamError),
}

/// Bytes of a stream and of all streams that are as reliable, which their readers have not taken.
struct Unread {
    own: AtomicUsize,
    all: Arc<AtomicUsize>,
}

impl Unread {
    fn own(&self) -> usize {
        self.own.load(Ordering::Relaxed)
    }

    /// Whether there is space for a message of a stream that is not reliable. A single message of any length
    /// fits.
    fn has_space(&self, cost: usize) -> bool {
        let own = self.own();
        let all = self.all.load(Ordering::Relaxed);
        (own == 0 || own + cost <= MAX_UNREAD_UNRELIABLE_BYTES)
            && (all == 0 || all + cost <= MAX_UNREAD_UNRELIABLE_BYTES_PER_NODE)
    }

    fn add(&self, cost: usize) {
        self.own.fetch_add(cost, Ordering::Relaxed);
        self.all.fetch_add(cost, Ordering::Relaxed);
    }

    fn remove(&self, cost: usize) {
        self.own.fetch_sub(cost, Ordering::Relaxed);
        self.all.fetch_sub(cost, Ordering::Relaxed);
    }
}

impl Drop for Unread {
    /// What was never taken is gone with the stream.
    fn drop(&mut self) {
        self.remove(self.own());
    }
}

struct Entry {
    inbox: mpsc::UnboundedSender<Item>,
    changed: Arc<Notify>,
    /// Whether the sending half was ended.
    is_finished: bool,
    is_flushed: bool,
    /// Whether its owner dropped it before everything arrived.
    is_released: bool,
    is_reliable: bool,
    unread: Arc<Unread>,
}

/// The streams of applications. Inboxes of reliable streams are
/// bounded by the streams' windows, since credit returns only when a message is taken. Those of
/// others have a bound of their own, above which messages are dropped.
#[derive(Default)]
pub(crate) struct StreamTable {
    /// By session, so that the end of one concerns no others.
    entries: IdMap<SessionId, IdMap<StreamId, Entry>>,
    listeners: BTreeMap<Subprotocol, Listener>,
    /// Unread bytes of all streams that are not reliable, and of those that are.
    unread: [Arc<AtomicUsize>; 2],
    /// Distinguishes a listener from the one that replaced it.
    next_listener: u64,
}

struct Listener {
    id: u64,
    incoming: mpsc::Sender<Parts>,
}

/// A stream as its owner holds it.
pub(crate) struct Parts {
    pub(crate) peer: NodeId,
    pub(crate) session: SessionId,
    pub(crate) id: StreamId,
    pub(crate) inbox: mpsc::UnboundedReceiver<Item>,
    pub(crate) changed: Arc<Notify>,
    unread: Arc<Unread>,
}

impl Parts {
    /// Frees the space of a message that the reader has taken.
    pub(crate) fn took(&self, message: &Bytes) {
        self.unread.remove(MESSAGE_OVERHEAD_BYTES + message.len());
    }
}

impl StreamTable {
    /// Takes streams that peers open under a subprotocol from now on; an earlier listener gets no
    /// more.
    pub(crate) fn listen(&mut self, subprotocol: Subprotocol) -> (u64, mpsc::Receiver<Parts>) {
        let (sender, incoming) = mpsc::channel(MAX_UNACCEPTED);
        self.next_listener += 1;
        let id = self.next_listener;
        self.listeners.insert(subprotocol, Listener { id, incoming: sender });
        (id, incoming)
    }

    /// Ends a listener that has not been replaced.
    pub(crate) fn unlisten(&mut self, subprotocol: Subprotocol, id: u64) {
        if self.listeners.get(&subprotocol).is_some_and(|listener| listener.id == id) {
            self.listeners.remove(&subprotocol);
        }
    }

    /// Adds a stream that is open.
    pub(crate) fn add(
        &mut self,
        peer: NodeId,
        session: SessionId,
        id: StreamId,
        mode: StreamMode,
    ) -> Parts {
        let (sender, inbox) = mpsc::unbounded_channel();
        let all = self.unread[usize::from(mode.is_reliable)].clone();
        let unread = Unread { own: AtomicUsize::new(0), all };
        let changed = Arc::new(Notify::new());
        let unread = Arc::new(unread);
        let entry = Entry {
            inbox: sender,
            changed: changed.clone(),
            is_finished: false,
            is_flushed: false,
            is_released: false,
            is_reliable: mode.is_reliable,
            unread: unread.clone(),
        };
        self.entries.entry(session).or_default().insert(id, entry);
        Parts { peer, session, id, inbox, changed, unread }
    }

    /// A peer opened a stream; false when nothing listens, or when readers are far behind.
    fn opened(&mut self, stream: StreamRef, mode: StreamMode) -> bool {
        if self.unread[1].load(Ordering::Relaxed) > REFUSE_STREAMS_ABOVE_UNREAD_BYTES {
            return false;
        }
        let Some(listener) = self.listeners.get(&stream.subprotocol) else { return false };
        let incoming = listener.incoming.clone();
        let parts = self.add(stream.peer, stream.session, stream.id, mode);
        let is_accepted = incoming.try_send(parts).is_ok();
        if !is_accepted {
            self.forget(stream.session, stream.id);
        }
        is_accepted
    }

    /// Bytes of streams that are not reliable, which their readers have not taken.
    pub(crate) fn unread_bytes(&self) -> usize {
        self.unread[0].load(Ordering::Relaxed)
    }

    fn get(&self, session: SessionId, id: StreamId) -> Option<&Entry> {
        self.entries.get(&session)?.get(&id)
    }

    fn get_mut(&mut self, session: SessionId, id: StreamId) -> Option<&mut Entry> {
        self.entries.get_mut(&session)?.get_mut(&id)
    }

    fn forget(&mut self, session: SessionId, id: StreamId) {
        if let Some(streams) = self.entries.get_mut(&session) {
            streams.remove(&id);
        }
    }

    /// Whether the peer has all of a stream that was finished; `None` if the stream is gone.
    pub(crate) fn is_flushed(&self, session: SessionId, id: StreamId) -> Option<bool> {
        self.get(session, id).map(|entry| entry.is_flushed)
    }

    /// Ends the sending half of a stream.
    pub(crate) fn finish(&mut self, cx: &mut Cx<'_>, session: SessionId, id: StreamId) {
        if let Some(entry) = self.get_mut(session, id) {
            entry.is_finished = true;
        }
        cx.finish_stream(session, id);
    }

    /// The owner drops a stream; `is_over` is whether it read the peer's end.
    pub(crate) fn release(
        &mut self,
        cx: &mut Cx<'_>,
        session: SessionId,
        id: StreamId,
        is_over: bool,
    ) {
        let Some(entry) = self.get_mut(session, id) else { return };
        if entry.is_finished && !entry.is_flushed && !is_over {
            // A reset would take back what is under way; it follows when that has arrived.
            entry.is_released = true;
            return;
        }
        let is_flushed = entry.is_flushed;
        self.forget(session, id);
        if !is_over {
            cx.reset_stream(session, id, ResetReason::Closed);
        } else if is_flushed {
            // Both halves are done, and the last acknowledgements end it.
        } else {
            cx.finish_stream(session, id);
        }
    }
}

impl Entry {
    /// Tells the reader; one that is gone resets the stream by its drop.
    fn push(&self, item: Item) {
        let _ = self.inbox.send(item);
    }

    fn fail(&self, error: StreamError) {
        self.push(Item::Failed(error));
        self.changed.notify_waiters();
    }
}

impl Protocol for StreamTable {
    /// Hands a message to its reader. One of a stream that is not reliable is dropped when the
    /// reader does not keep up.
    fn on_message(&mut self, cx: &mut Cx<'_>, stream: StreamRef, message: Message) {
        // The rest of a stream that was dropped is of no use.
        let entry = self.get(stream.session, stream.id).filter(|entry| !entry.is_released);
        let Some(entry) = entry else { return };
        let cost = MESSAGE_OVERHEAD_BYTES + message.bytes.len();
        if !entry.is_reliable && !entry.unread.has_space(cost) {
            return cx.count_dropped(DropReason::QueueFull);
        }
        entry.unread.add(cost);
        entry.push(Item::Message(message.bytes, message.credit));
    }

    fn on_stream(&mut self, cx: &mut Cx<'_>, stream: StreamRef, event: StreamEvent) {
        match (event, self.get_mut(stream.session, stream.id)) {
            (StreamEvent::Opened { mode }, _) => {
                // No right covers a stream of an application.
                if cx.is_restricted() || !self.opened(stream, mode) {
                    cx.reset_stream(stream.session, stream.id, ResetReason::Refused);
                }
            }
            (StreamEvent::Finished, Some(entry)) => entry.push(Item::Finished),
            (StreamEvent::Flushed, Some(entry)) if entry.is_released => {
                self.forget(stream.session, stream.id);
                cx.reset_stream(stream.session, stream.id, ResetReason::Closed);
            }
            (StreamEvent::Flushed, Some(entry)) => {
                entry.is_flushed = true;
                entry.changed.notify_waiters();
            }
            (StreamEvent::Writable, Some(entry)) => entry.changed.notify_waiters(),
            (StreamEvent::Reset { reason, .. }, Some(entry)) => {
                entry.fail(StreamError::Reset(reason));
                self.forget(stream.session, stream.id);
            }
            // The application has dropped the stream.
            (
                StreamEvent::Finished
                | StreamEvent::Flushed
                | StreamEvent::Writable
                | StreamEvent::Reset { .. },
                None,
            ) => {}
        }
    }

    fn on_peer(&mut self, _cx: &mut Cx<'_>, event: &PeerEvent) {
        let PeerEvent::Down { session, .. } = *event else { return };
        let ended = self.entries.remove(&session).unwrap_or_default();
        ended.values().for_each(|entry| entry.fail(StreamError::SessionClosed));
    }

    /// A stream stays on the session that it was opened on.
    fn needs_session(&self, session: SessionId) -> bool {
        self.entries.get(&session).is_some_and(|streams| !streams.is_empty())
    }

    fn on_close(&mut self, _cx: &mut Cx<'_>) {
        self.listeners.clear();
        let left = core::mem::take(&mut self.entries);
        left.values().flat_map(IdMap::values).for_each(|e| e.fail(StreamError::SessionClosed));
    }

    /// Asserts the bound of what unread streams hold; one message of any length may be alone above it.
    fn check_invariants(&self) {
        let alone = MESSAGE_OVERHEAD_BYTES + MAX_MESSAGE_BYTES;
        for (key, entry) in self.entries.values().flatten().filter(|(_, e)| !e.is_reliable) {
            let unread = entry.unread.own();
            assert!(
                unread <= MAX_UNREAD_UNRELIABLE_BYTES.max(alone),
                "{key:?} holds {unread} bytes"
            );
        }
        assert!(self.listeners.values().all(|listener| listener.id <= self.next_listener));
    }
}

#[cfg(test)]
mod tests;
