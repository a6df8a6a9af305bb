//! [`MeshNode`], the public API of a node: start, connect to peers, and shut down.
//!
//! Invariants:
//! - A method holds the lock for bounded work only, and never while it waits.
//! - A method that may queue packets wakes the driver.
//! - No session is created after [`MeshNode::shutdown`].

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use net_crypto::{MeshSecrets, RngCore, SIGNATURE_BYTES, Seeded};
use net_discovery::Discovery;
use net_mesh_core::{
    ConfigError, Cx, DialError, Endpoint, EndpointConfig, Entry, Protocol, Undelivered,
};
use net_rpc::Shape;
use net_types::{Backoff, EntityId, Instant, NodeId, PeerAddr, lock};
use rand_core::OsRng;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::call::watch_deadlines;
use crate::driver::Driver;
use crate::limits::{KEEP_SESSION_RETRY, KEEP_SESSION_RETRY_MAX, OFFLINE_PEER_WAIT};
use crate::shared::Shared;
use crate::socket::MeshSocket;
use crate::state::Core;
use crate::{
    BindError, ConnectError, MeshConfig, PeerStatus, channel_names, lan, networks, reachability,
    serve,
};

/// One node of the mesh: an identity, a UDP port, sessions to peers. Cheap to clone. Dropping
/// the last clone does not stop the node, [`MeshNode::shutdown`] does.
#[derive(Clone)]
pub struct MeshNode {
    pub(crate) shared: Arc<Shared>,
    driver: Arc<Mutex<Option<JoinHandle<()>>>>,
    entity: EntityId,
    linger: Duration,
}

impl MeshNode {
    /// Binds the port and starts the driver on the present tokio runtime.
    pub fn bind(config: MeshConfig) -> Result<Self, BindError> {
        let addr = config.bind;
        let socket = MeshSocket::bind(addr, config.socket_buffer_bytes)
            .map_err(|source| BindError::Socket { addr, source })?;
        Self::start_on(config, socket)
    }

    /// Starts the driver on a socket that is bound.
    pub(crate) fn start_on(config: MeshConfig, socket: MeshSocket) -> Result<Self, BindError> {
        let mut seed = [0u8; 32];
        OsRng.try_fill_bytes(&mut seed).map_err(|e| BindError::Random(e.to_string()))?;
        let mut rng = Seeded::from_seed(seed);
        let entity = config.endpoint.identity.entity_id();
        let created_at_us = net_clock::since_epoch().as_micros() as u64;
        let admits_guests = !config.guest_services.is_empty();
        let settings = EndpointConfig { created_at_us, admits_guests, ..config.endpoint };
        let endpoint = Endpoint::new(Instant::ZERO, settings, rng.seed_32())?;
        let discovery = config.discovers.then(|| Discovery::new(config.public_addrs));
        let mut core = Core::new(endpoint, rng, config.protocols, discovery);
        core.guest_services = config.guest_services;
        let shared = Arc::new(Shared::new(core, socket.local_addr()));
        let reach = config.discovers.then(|| reachability::service(&shared)).flatten();
        let channels = channel_names::service(&shared);
        let descriptions = crate::descriptions::service(&shared);
        for (name, handler) in
            reach.into_iter().chain(serve::echo()).chain(channels).chain(descriptions)
        {
            shared.lock().rpc(Instant::ZERO, |rpc, _| rpc.serve(name, Shape::Unary, handler));
        }
        tokio::spawn(watch_deadlines(shared.clone()));
        let driver = tokio::spawn(Driver::new(shared.clone(), socket));
        let driver = Arc::new(Mutex::new(Some(driver)));
        let node = Self { shared, driver, entity, linger: config.linger };
        if !node.local_addr().ip().is_loopback() {
            tokio::spawn(networks::watch(node.clone()));
        }
        if config.calls_on_lan {
            tokio::spawn(lan::run(node.clone()));
        }
        Ok(node)
    }

    /// Where the node listens.
    pub fn local_addr(&self) -> SocketAddr {
        self.shared.addr
    }

    /// The node's identity.
    pub fn entity_id(&self) -> EntityId {
        self.entity
    }

    /// The node's routing address.
    pub fn node_id(&self) -> NodeId {
        self.entity.node_id()
    }

    /// Keeps a peer's address. Calls to it dial when there is no session, and a session whose
    /// peer goes silent is dialled again. Without effect, beside a warning in the log, when another
    /// identity has the peer's node id or when the address book is full.
    pub fn add_peer(&self, addr: PeerAddr) {
        let entity = addr.entity_id;
        if let Err(error) = self.shared.lock().mesh.endpoint_mut().add_peer(addr) {
            tracing::warn!(target: "net::node", %entity, %error, "the peer's address is not kept");
        }
    }

    /// Forgets a peer's address. A session with it stays until it ends.
    pub fn remove_peer(&self, peer: NodeId) {
        self.shared.lock().mesh.endpoint_mut().remove_peer(peer);
    }

    /// Peers with a session in use, by node id.
    pub fn peers(&self) -> Vec<(NodeId, PeerStatus)> {
        let now = self.shared.now();
        self.shared.lock().mesh.endpoint().connected(now).collect()
    }

    /// Where the packets of a peer come from, if it has a session without relays.
    pub fn seen_at(&self, peer: NodeId) -> Option<SocketAddr> {
        let core = self.shared.lock();
        let endpoint = core.mesh.endpoint();
        endpoint.way(endpoint.live_session(peer)?).filter(|way| !way.is_routed).map(|way| way.addr)
    }

    /// The node's port at each address of this machine that it listens at.
    pub fn local_addrs(&self) -> Vec<SocketAddr> {
        let bound = self.local_addr();
        if !bound.ip().is_unspecified() {
            return vec![bound];
        }
        let ips = networks::addrs().into_iter().filter(|ip| ip.is_ipv4() || bound.is_ipv6());
        ips.map(|ip| SocketAddr::new(ip, bound.port())).collect()
    }

    /// Asks all peers whether they are there, also those at rest. [`MeshNode::peers`] tells two seconds later
    /// which did not answer.
    pub fn ask_peers(&self) {
        let now = self.shared.now();
        let mut core = self.shared.lock();
        core.mesh.endpoint_mut().ask_all(now);
        core.wake();
    }

    /// Waits until a peer says nothing for three heartbeats although it should. An idle peer is probed, so
    /// that its end shows soon.
    #[net_task::boxed]
    pub async fn silence(&self, peer: NodeId) {
        loop {
            let now = self.shared.now();
            let next = {
                let mut core = self.shared.lock();
                let next = core.mesh.endpoint_mut().expect(now, peer);
                core.wake();
                next
            };
            let Some(next) = next else { return };
            tokio::time::sleep_until(self.shared.to_tokio(next)).await;
        }
    }

    /// Waits for something of a peer as long as it gives signs of life.
    pub async fn while_alive<T>(&self, peer: NodeId, answer: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            answer = answer => Some(answer),
            () = self.absence(peer) => None,
        }
    }

    /// Like [`MeshNode::silence`], but does not wait for another whole dial of a peer that is offline.
    #[net_task::boxed]
    async fn absence(&self, peer: NodeId) {
        let is_offline = || self.shared.lock().mesh.endpoint().is_offline(peer);
        if is_offline() {
            tokio::time::sleep(OFFLINE_PEER_WAIT).await;
            if is_offline() {
                return;
            }
        }
        self.silence(peer).await;
    }

    /// Whether a peer says nothing although it should.
    pub fn is_silent(&self, peer: NodeId) -> bool {
        let now = self.shared.now();
        self.shared.lock().mesh.endpoint().is_silent(now, peer)
    }

    /// A key that all nodes of the mesh derive from the same bytes, and no one outside of it.
    pub fn derive_key(&self, domain: &'static [u8], bytes: &[u8]) -> [u8; 32] {
        self.shared.lock().mesh.endpoint().derive_key(domain, bytes)
    }

    /// Signs a statement as this node. [`net_crypto::EntityKeypair::sign`] says what a domain is.
    pub fn sign(&self, domain: &'static [u8], message: &[u8]) -> [u8; SIGNATURE_BYTES] {
        let keys = self.shared.lock().mesh.endpoint().identity().clone();
        keys.sign(domain, message)
    }

    /// The secrets of the mesh that the node knows.
    pub fn secrets(&self) -> MeshSecrets {
        self.shared.lock().mesh.endpoint().secrets().clone()
    }

    /// Whether a peer may have no secret but one that the mesh is about to end. Such a peer is not to get the
    /// new one.
    pub fn lacks_new_secret(&self, peer: NodeId) -> bool {
        // Most of the time the mesh has one secret, and this does not lock the node.
        let accepts_old = *self.shared.accepts_old.borrow();
        accepts_old && !self.shared.lock().mesh.endpoint().has_current_secret(peer)
    }

    /// Whether a peer may know only the guest key. It is then not to learn a secret of the mesh.
    pub fn is_guest(&self, peer: NodeId) -> bool {
        self.shared.lock().mesh.endpoint().is_guest_peer(peer)
    }

    /// Opens a text that was sealed for this node; see [`net_crypto::seal_for`].
    pub fn open_sealed(&self, domain: &'static [u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let keys = self.shared.lock().mesh.endpoint().identity().clone();
        keys.open(domain, sealed)
    }

    /// Replaces the secrets of the mesh while the node runs; see [`Endpoint::set_secrets`].
    pub fn set_secrets(&self, secrets: MeshSecrets) -> Result<(), ConfigError> {
        let now = self.shared.now();
        let accepts_old = secrets.previous.is_some();
        let mut core = self.shared.lock();
        core.mesh.endpoint_mut().set_secrets(now, secrets)?;
        core.mesh.process(now);
        core.wake();
        drop(core);
        self.shared.accepts_old.send_replace(accepts_old);
        Ok(())
    }

    /// Tells when the secrets change, and whether an old one is accepted too.
    pub fn watch_secrets(&self) -> watch::Receiver<bool> {
        self.shared.accepts_old.subscribe()
    }

    /// Whether there is a session with a peer.
    pub fn has_session(&self, peer: NodeId) -> bool {
        self.shared.lock().mesh.endpoint().live_session(peer).is_some()
    }

    /// Whether the node shuts down, or has.
    pub fn is_ending(&self) -> bool {
        self.shared.lock().is_ending
    }

    /// Waits for a session with a peer, dialling it if there is none.
    #[net_task::boxed]
    pub async fn connect(&self, addr: &PeerAddr) -> Result<NodeId, ConnectError> {
        self.shared.lock().mesh.endpoint_mut().add_peer(addr.clone())?;
        let peer = addr.entity_id.node_id();
        self.ensure_session(peer).await?;
        // A peer that called meanwhile may have the same node id.
        let live = self.shared.lock().mesh.endpoint().live_entity(peer);
        if live.is_some_and(|entity| entity != addr.entity_id) {
            return Err(DialError::NodeIdCollision.into());
        }
        Ok(peer)
    }

    /// Waits for a session with a peer that [`MeshNode::add_peer`] knows.
    pub(crate) async fn ensure_session(&self, peer: NodeId) -> Result<(), ConnectError> {
        self.ensure_looked_up(peer).await;
        let waiter = {
            let now = self.shared.now();
            let mut core = self.shared.lock();
            if core.is_ending {
                return Err(ConnectError::Closed);
            }
            let endpoint = core.mesh.endpoint_mut();
            if endpoint.live_session(peer).is_some() {
                return Ok(());
            }
            let addr = endpoint.address_of(peer).ok_or(DialError::NoAddress)?;
            endpoint.dial(now, &addr)?;
            let dials = core.dials;
            let waiter = core.mesh.with(now, dials, |dials, _| dials.wait(peer));
            core.wake();
            waiter
        };
        waiter.await.map_err(|_| ConnectError::Closed)?.map_err(ConnectError::Dial)
    }

    /// Has a session with a peer that [`MeshNode::add_peer`] or [`MeshNode::add_peer_at`] knows, and another
    /// one whenever it ends, until the node shuts down.
    #[net_task::boxed]
    pub async fn keep_session(&self, peer: NodeId) {
        let mut backoff = Backoff::new((KEEP_SESSION_RETRY, KEEP_SESSION_RETRY_MAX));
        let mut networks = self.shared.networks.subscribe();
        let mut is_logged = false;
        loop {
            // Of many that lose one peer, not all return at once, neither at first nor later.
            let jitter = f64::from(OsRng.next_u32()) / f64::from(u32::MAX);
            match self.ensure_session(peer).await {
                Ok(()) => {
                    let now = self.shared.now();
                    self.shared.lock().mesh.endpoint_mut().note_needed(now, peer);
                    backoff.reset();
                    is_logged = false;
                }
                Err(ConnectError::Closed) => return,
                Err(_) if is_logged => {}
                Err(error) => {
                    tracing::info!(target: "net::node", %peer, %error, "no session yet; retrying");
                    is_logged = true;
                }
            }
            let pause = backoff.pause();
            tokio::select! {
                () = tokio::time::sleep(KEEP_SESSION_RETRY / 2 + pause.mul_f64(jitter)) => {}
                _ = networks.changed() => backoff.reset(),
            }
        }
    }

    /// Acts on a protocol of [`MeshConfig::protocols`], under the node's lock: `act` must neither wait
    /// nor use the node.
    pub fn with_protocol<P: Protocol, T>(
        &self,
        entry: Entry<P>,
        act: impl FnOnce(&mut P, &mut Cx<'_>) -> T,
    ) -> T {
        let now = self.shared.now();
        let mut core = self.shared.lock();
        let out = core.mesh.with(now, entry, act);
        core.mesh.process(now);
        core.wake();
        out
    }

    /// Ends the session with a peer; its calls and streams fail.
    pub fn disconnect(&self, peer: NodeId) {
        let now = self.shared.now();
        let mut core = self.shared.lock();
        core.mesh.endpoint_mut().disconnect(now, peer);
        core.mesh.process(now);
        core.wake();
    }

    /// Takes nothing new, waits for [`MeshConfig::linger`] at most until the peers have what they were sent,
    /// replies to their calls among it, then tells them, fails what is open and stops the driver. Returns what
    /// they did not acknowledge.
    #[net_task::boxed]
    pub async fn shutdown(&self) -> Undelivered {
        self.shared.lock().begin_end(self.shared.now());
        // What is left after the time is counted below.
        let _ = tokio::time::timeout(self.linger, self.delivered()).await;
        let left = {
            let mut core = self.shared.lock();
            let left = core.undelivered();
            core.close(self.shared.now());
            left
        };
        let driver = lock(&self.driver).take();
        if let Some(driver) = driver {
            // The driver contains panics of handlers; its own end is all that is waited for.
            let _ = driver.await;
        }
        left
    }

    async fn delivered(&self) {
        loop {
            let mut turn = std::pin::pin!(self.shared.turned.notified());
            turn.as_mut().enable();
            {
                let core = self.shared.lock();
                if core.is_closed || core.is_delivered() {
                    return;
                }
            }
            turn.await;
        }
    }
}

impl std::fmt::Debug for MeshNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MeshNode")
            .field("entity", &self.entity)
            .field("addr", &self.local_addr())
            .finish_non_exhaustive()
    }
}
