//! [`Client`]: the address and the authentication state of a connection, for its listener and handlers.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize};

use tokio::sync::Notify;

use crate::ledger::Source;
use crate::limits::{MAX_UNAUTHENTICATED_CONNECTION_BYTES, UNAUTHENTICATED_READ_BYTES};
use crate::slots::{Quota, Slots};

/// The stages of a connection, in their order. They change under the lock of [`Slots`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// An unauthenticated client that the listener does not read from yet.
    Unread,
    /// An unauthenticated client that is charged for its memory.
    Unauthenticated,
    /// It has shown valid credentials.
    Known,
    /// The listener has taken its slot away.
    Closed,
    /// Its connection and all its requests have ended.
    Gone,
}

/// The client of one connection. HTTP handlers find it in the extensions of their request.
///
/// A client is unauthenticated until its listener calls [`Client::prove`]. Unauthenticated clients share little
/// memory, and a full listener closes their connections first.
#[derive(Clone)]
pub struct Client(Arc<State>);

struct State {
    id: u64,
    peer: SocketAddr,
    listener: Arc<Quota>,
    slots: Arc<Slots>,
    stage: AtomicU8,
    changed: Notify,
    is_certified: AtomicBool,
    /// All charges of an unauthenticated client, in bytes.
    charges: AtomicUsize,
    /// Bytes that the listener may still read from an unauthenticated client before it yields.
    turn: AtomicUsize,
    /// Requests that are not answered yet.
    requests: AtomicUsize,
    /// The value of [`Slots::uses`] when the client was last active.
    last_use: AtomicU64,
}

impl Client {
    pub(crate) fn new(id: u64, peer: SocketAddr, listener: Arc<Quota>, slots: Arc<Slots>) -> Self {
        let (stage, changed, is_certified, charges, requests, last_use) = Default::default();
        let turn = AtomicUsize::new(UNAUTHENTICATED_READ_BYTES);
        Self(Arc::new(State {
            id,
            peer,
            listener,
            slots,
            stage,
            changed,
            is_certified,
            charges,
            turn,
            requests,
            last_use,
        }))
    }

    /// The address of the client.
    pub fn peer(&self) -> SocketAddr {
        self.0.peer
    }

    /// The address by which clients share limits: an IPv4 address, or an IPv6 network of 64 bits.
    pub fn network(&self) -> IpAddr {
        self.source().0
    }

    /// Closes the connection, to free a slot for other clients.
    pub fn evict(&self) {
        self.0.slots.remove(self);
    }

    /// Whether the client has shown a TLS certificate that the listener trusts.
    pub fn is_certified(&self) -> bool {
        self.0.is_certified.load(Relaxed)
    }

    /// Whether the client has proven itself.
    pub fn is_known(&self) -> bool {
        self.stage() == Stage::Known
    }

    /// Tells the listener that the client has shown valid credentials, or needs none. Call it before you read a
    /// large body. This gives the client a lasting slot, and no rights.
    pub fn prove(&self) {
        if self.stage() == Stage::Unauthenticated {
            self.note_use();
            self.0.slots.prove(self);
        }
    }

    /// Charges an unauthenticated client for memory that it makes the program hold. The listener itself charges
    /// for received bytes, and for HTTP requests and their answers.
    pub fn charge(&self, bytes: usize) {
        if !self.is_known() {
            self.0.slots.charge(self, bytes);
        }
    }

    /// Whether the client is unauthenticated that has used up its allowance. End its connection after the
    /// answer.
    pub fn is_spent(&self) -> bool {
        !self.is_known() && self.charges() > MAX_UNAUTHENTICATED_CONNECTION_BYTES
    }

    /// Returns once the listener has given the client's slot to another client.
    pub(crate) async fn closed(&self) {
        self.reaches(Stage::Closed).await;
    }

    /// Waits for the memory to read from the client.
    pub(crate) async fn admitted(&self) {
        self.0.slots.request_memory(self);
        self.reaches(Stage::Unauthenticated).await;
    }

    pub(crate) async fn reaches(&self, stage: Stage) {
        loop {
            let changed = self.0.changed.notified();
            if self.stage() >= stage {
                return;
            }
            changed.await;
        }
    }

    pub(crate) fn certify(&self) {
        self.0.is_certified.store(true, Relaxed);
        self.prove();
    }

    pub(crate) fn id(&self) -> u64 {
        self.0.id
    }

    pub(crate) fn source(&self) -> Source {
        self.0.peer.ip().into()
    }

    pub(crate) fn listener(&self) -> &Arc<Quota> {
        &self.0.listener
    }

    pub(crate) fn slots(&self) -> &Slots {
        &self.0.slots
    }

    pub(crate) fn stage(&self) -> Stage {
        use Stage::{Closed, Gone, Known, Unauthenticated, Unread};
        [Unread, Unauthenticated, Known, Closed, Gone][usize::from(self.0.stage.load(Relaxed))]
    }

    pub(crate) fn set_standing(&self, stage: Stage) {
        self.0.stage.store(stage as u8, Relaxed);
        self.0.changed.notify_waiters();
    }

    pub(crate) fn note_charge(&self, bytes: usize) {
        self.0.charges.fetch_add(bytes, Relaxed);
    }

    pub(crate) fn charges(&self) -> usize {
        self.0.charges.load(Relaxed)
    }

    /// Resets the charges and returns them.
    pub(crate) fn take_charges(&self) -> usize {
        self.0.charges.swap(0, Relaxed)
    }

    /// Lets the listener read an unauthenticated client's next bytes.
    pub(crate) fn begin_turn(&self) {
        self.0.turn.store(UNAUTHENTICATED_READ_BYTES, Relaxed);
    }

    pub(crate) fn is_turn_over(&self) -> bool {
        self.0.turn.load(Relaxed) == 0
    }

    /// Counts bytes from an unauthenticated client. Buffers grow by doubling, and the bytes pass two of them.
    pub(crate) fn note_received(&self, bytes: usize) {
        self.0.turn.store(self.0.turn.load(Relaxed).saturating_sub(bytes), Relaxed);
        self.charge(4 * bytes);
    }

    fn note_use(&self) {
        self.0.last_use.store(self.0.slots.uses.fetch_add(1, Relaxed), Relaxed);
    }

    /// When an authenticated client without open requests was last active.
    pub(crate) fn idle_since(&self) -> Option<u64> {
        let is_idle = self.is_known() && self.0.requests.load(Relaxed) == 0;
        is_idle.then(|| self.0.last_use.load(Relaxed))
    }
}

/// Holds the slot and the memory of a connection until it is dropped.
pub(crate) struct SlotGuard(pub(crate) Client);

impl SlotGuard {
    pub(crate) fn begin_request(self: &Arc<Self>) -> OpenRequest {
        self.0.0.requests.fetch_add(1, Relaxed);
        OpenRequest(self.clone())
    }
}

impl Drop for SlotGuard {
    fn drop(&mut self) {
        self.0.slots().leave(&self.0);
    }
}

/// Keeps a client from counting as idle. It also holds the slot, since a request may outlive its connection.
pub(crate) struct OpenRequest(Arc<SlotGuard>);

impl Drop for OpenRequest {
    fn drop(&mut self) {
        let SlotGuard(client) = &*self.0;
        client.note_use();
        client.0.requests.fetch_sub(1, Relaxed);
    }
}
