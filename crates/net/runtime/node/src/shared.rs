//! The node's lock and clock, which the driver, the application and handler tasks share.
//!
//! Invariant: no code of applications runs, and nothing waits, while the lock is held.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};

use net_types::{Guard, Instant, lock};

use tokio::sync::{Notify, watch};

use crate::any::Pools;
use crate::networks;
use crate::state::Core;
use crate::typed::Watch;

/// What the driver, the application and handler tasks share.
pub(crate) struct Shared {
    core: Mutex<Core>,
    /// Where the node listens.
    pub(crate) addr: SocketAddr,
    origin: tokio::time::Instant,
    /// The driver made a turn while the node shuts down, or while a task waits for it.
    pub(crate) turned: Notify,
    /// A call ends before [`Core::watched_until`].
    pub(crate) earlier_deadline: Notify,
    /// See [`networks::addrs`].
    pub(crate) networks: watch::Sender<Vec<IpAddr>>,
    /// Whether an old mesh secret is accepted too. Is sent whenever the secrets change.
    pub(crate) accepts_old: watch::Sender<bool>,
    /// How the providers of services fare; held for a moment, and never together with the state.
    pub(crate) pools: Mutex<Pools>,
    pub(crate) watch: Arc<Watch>,
}

impl Shared {
    pub(crate) fn new(core: Core, addr: SocketAddr) -> Self {
        let accepts_old = core.mesh.endpoint().secrets().previous.is_some();
        Self {
            core: Mutex::new(core),
            addr,
            origin: tokio::time::Instant::now(),
            turned: Notify::new(),
            earlier_deadline: Notify::new(),
            networks: watch::Sender::new(networks::addrs()),
            accepts_old: watch::Sender::new(accepts_old),
            pools: Mutex::new(Pools::new()),
            watch: Arc::default(),
        }
    }

    pub(crate) fn lock(&self) -> Guard<'_, Core> {
        // No code of applications runs under the lock; a panic there is a fault of the mesh, after
        // which the node can still shut down.
        lock(&self.core)
    }

    pub(crate) fn now(&self) -> Instant {
        let since = tokio::time::Instant::now().saturating_duration_since(self.origin);
        Instant::ZERO + since
    }

    pub(crate) fn to_tokio(&self, at: Instant) -> tokio::time::Instant {
        self.origin + at.since(Instant::ZERO).min(MAX_TIMER)
    }
}

/// The farthest alarm, which every system's clock can express: thirty years.
const MAX_TIMER: std::time::Duration = std::time::Duration::from_secs(30 * 365 * 86_400);
