//! The node's state behind its lock: the mesh, and the driver's waker.
//!
//! Invariant: a change from outside the driver wakes the driver, unless the change leaves it nothing to do.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Weak};
use std::task::Waker;
use std::time::Duration;

use net_channels::Channels;
use net_crypto::{RngCore, Seeded};
use net_directory::{Callers, Directory};
use net_discovery::Discovery;
use net_mesh_core::{Cx, Endpoint, Entry, Mesh, Protocols, Subprotocol, Undelivered};
use net_rpc::{CallResult, RpcHandler, ServiceName, Waiter};
use net_types::{Instant, NodeId};
use tokio::sync::oneshot;

use crate::budget::Inner;
use crate::descriptions::Described;
use crate::dials::Dials;
use crate::inbox::Inbox;
use crate::offers::Memberships;
use crate::partitions::Partitions;
use crate::stream_table::StreamTable;
use crate::wall_clock;

/// What answers the calls of a service, and for whom. It goes with each call, so that a waiting call is judged
/// as when it came, also once the service has stopped.
#[derive(Clone)]
pub(crate) struct Handler {
    pub(crate) answers: Arc<dyn RpcHandler>,
    /// `None` if all may call.
    pub(crate) callers: Option<Arc<Callers>>,
    pub(crate) serves_guests: bool,
    /// The name that callers need a right to; only on a restricted node.
    pub(crate) restricted_as: Option<ServiceName>,
}

impl Handler {
    /// One that answers every node.
    pub(crate) fn for_all(answers: Arc<dyn RpcHandler>) -> Self {
        Self { answers, callers: None, serves_guests: false, restricted_as: None }
    }
}

pub(crate) type Rpc = net_rpc::Rpc<ResultSender, Handler>;

/// Tells the future that waits for a call.
pub(crate) struct ResultSender(pub(crate) oneshot::Sender<CallResult>);

impl Waiter for ResultSender {
    fn finish(self, result: CallResult) {
        // A caller that dropped its future needs no reply.
        let _ = self.0.send(result);
    }
}

/// Age of the wall clock's reading after which it is read again: the monotonic clock that continues it may be
/// adjusted less, and stands still while the machine sleeps.
const CLOCK_AGE: Duration = Duration::from_secs(1);

/// What a node knows of its local networks.
#[derive(Default)]
pub(crate) struct Lan {
    /// This node's addresses on local networks that carry discovery.
    pub(crate) addrs: Vec<Ipv4Addr>,
    /// When another node was heard last.
    pub(crate) heard_at: Option<Instant>,
    /// Nodes that were dialled and did not answer yet.
    pub(crate) dialled: BTreeMap<NodeId, Instant>,
}

pub(crate) struct Core {
    pub(crate) mesh: Mesh,
    pub(crate) rpc: Entry<Rpc>,
    pub(crate) streams: Entry<StreamTable>,
    pub(crate) dials: Entry<Dials>,
    /// Of a node that takes part.
    pub(crate) discovery: Option<Entry<Discovery>>,
    pub(crate) channels: Entry<Channels<Inbox>>,
    pub(crate) directory: Entry<Directory>,
    pub(crate) memberships: Memberships,
    /// Of the methods that are served, by name.
    pub(crate) descriptions: BTreeMap<String, Described>,
    /// See [`crate::MeshConfig::guest_services`].
    pub(crate) guest_services: &'static [&'static str],
    /// Of a node that calls on local networks.
    pub(crate) lan: Option<Lan>,
    pub(crate) partitions: Entry<Partitions>,
    /// The earliest deadline of a call, or an earlier time.
    pub(crate) watched_until: Instant,
    /// When the wall clock was read last.
    clock_read: Instant,
    /// What handlers charge, for the metrics.
    pub(crate) budgets: Vec<Weak<Inner>>,
    /// Tasks that wait for the end of a turn.
    pub(crate) watchers: usize,
    /// The driver, while it waits.
    waker: Option<Waker>,
    /// Whether the node takes nothing new, since it shuts down.
    pub(crate) is_ending: bool,
    pub(crate) is_closed: bool,
}

impl Core {
    /// A node with `protocols` and those that every node has.
    pub(crate) fn new(
        endpoint: Endpoint,
        mut rng: Seeded,
        mut protocols: Protocols,
        discovery: Option<Discovery>,
    ) -> Self {
        let own = endpoint.entity_id();
        let rpc =
            protocols.add([Subprotocol::RPC..=Subprotocol::RPC], Rpc::new(own, rng.next_u64()));
        let of_applications = [
            Subprotocol::EVENTS..=Subprotocol::EVENTS,
            Subprotocol::FIRST_APPLICATION..=Subprotocol(u16::MAX),
        ];
        let streams = protocols.add(of_applications, StreamTable::default());
        let dials = protocols.add([], Dials::default());
        let partitions = protocols.add([], Partitions::default());
        let channels = Channels::new(endpoint.identity().clone(), Instant::ZERO, wall_clock());
        let channels = protocols.add([Subprotocol::CHANNELS..=Subprotocol::CHANNELS], channels);
        let directory = protocols.add([], Directory::default());
        let numbers = Subprotocol::DISCOVERY..=Subprotocol::DISCOVERY;
        let discovery = discovery.map(|discovery| protocols.add([numbers], discovery));
        Self {
            mesh: Mesh::new(endpoint, rng, protocols),
            rpc,
            streams,
            dials,
            discovery,
            channels,
            directory,
            memberships: Memberships::new(),
            descriptions: BTreeMap::new(),
            guest_services: &[],
            lan: None,
            partitions,
            watched_until: Instant::FAR_FUTURE,
            clock_read: Instant::ZERO,
            budgets: Vec::new(),
            watchers: 0,
            waker: None,
            is_ending: false,
            is_closed: false,
        }
    }

    /// Acts on the calls.
    #[inline]
    pub(crate) fn rpc<T>(
        &mut self,
        now: Instant,
        act: impl FnOnce(&mut Rpc, &mut Cx<'_>) -> T,
    ) -> T {
        self.mesh.with(now, self.rpc, act)
    }

    /// Acts on the streams of applications.
    pub(crate) fn streams<T>(
        &mut self,
        now: Instant,
        act: impl FnOnce(&mut StreamTable, &mut Cx<'_>) -> T,
    ) -> T {
        self.mesh.with(now, self.streams, act)
    }

    /// Acts on the channels.
    #[inline]
    pub(crate) fn channels<T>(
        &mut self,
        now: Instant,
        act: impl FnOnce(&mut Channels<Inbox>, &mut Cx<'_>) -> T,
    ) -> T {
        self.mesh.with(now, self.channels, act)
    }

    /// Sends what was published and has space now; true if there was anything.
    pub(crate) fn flush_channels(&mut self, now: Instant) -> bool {
        self.channels(now, Channels::flush)
    }

    /// Wakes the driver. Only the first call between two turns costs anything.
    pub(crate) fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// A turn of the driver begins; it is woken through `waker` for the next one.
    pub(crate) fn begin_turn(&mut self, now: Instant, waker: &Waker) {
        if now.since(self.clock_read) >= CLOCK_AGE {
            let clock = wall_clock();
            self.clock_read = now;
            self.mesh.endpoint_mut().set_clock(now, clock.0 * 1_000);
            self.channels(now, |channels, _| channels.set_clock(now, clock));
        }
        match &mut self.waker {
            Some(known) => known.clone_from(waker),
            None => self.waker = Some(waker.clone()),
        }
    }

    /// Takes nothing new from here on, neither from the application nor from callers.
    pub(crate) fn begin_end(&mut self, now: Instant) {
        self.is_ending = true;
        self.rpc(now, |rpc, _| rpc.stop());
        if let Some(discovery) = self.discovery {
            self.mesh.with(now, discovery, |discovery, cx| discovery.leave(cx));
            self.wake();
        }
    }

    /// What peers have not acknowledged, replies and events that did not fit yet included.
    pub(crate) fn undelivered(&self) -> Undelivered {
        let sent = self.mesh.endpoint().undelivered();
        let waiting = self.mesh.get(self.rpc).waiting_reply_bytes()
            + self.mesh.get(self.channels).waiting_bytes();
        Undelivered { bytes: sent.bytes + waiting, ..sent }
    }

    /// Whether nothing is left that a peer has to acknowledge.
    pub(crate) fn is_delivered(&self) -> bool {
        !self.mesh.get(self.rpc).is_answering() && self.undelivered() == Undelivered::NONE
    }

    /// Ends everything: sessions close, open calls and waiting dials fail.
    pub(crate) fn close(&mut self, now: Instant) {
        (self.is_ending, self.is_closed) = (true, true);
        self.mesh.close(now);
        self.wake();
    }
}
