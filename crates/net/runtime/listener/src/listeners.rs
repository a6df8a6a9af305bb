//! Opens the listeners of a program, and closes them together.
//!
//! Invariant: an open listener has one task, which ends before [`Listeners::close`] returns.

use core::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use prometheus::core::Collector;
use rustix::process::{Resource, getrlimit};
use thiserror::Error;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::acceptor::{Acceptor, ListenerConfig};
use crate::metrics::ListenerMetrics;
use crate::slots::Slots;
use crate::stop::{Phase, Stop};

/// A listener for one foreign protocol.
pub trait Listener: Send + 'static {
    /// Its name in logs, metrics and flags.
    const NAME: &'static str;

    /// Opens what the listener needs beside its TCP socket, such as a UDP socket at the same address.
    fn bind(&mut self, _addr: SocketAddr) -> io::Result<()> {
        Ok(())
    }

    /// Serves connections until `stop` is requested, then finishes those that are open and returns.
    fn serve(self, acceptor: Acceptor, stop: Stop) -> impl Future<Output = io::Result<()>> + Send;
}

/// Why a listener does not open.
#[derive(Debug, Error)]
#[error("the {name} server cannot listen on {addr}: {source}")]
pub struct OpenError {
    /// The listener.
    pub name: &'static str,
    /// The address that it was to have.
    pub addr: SocketAddr,
    /// Why.
    pub source: io::Error,
}

/// The open listeners of a program. Dropping them closes all at once.
pub struct Listeners {
    metrics: ListenerMetrics,
    phase: watch::Sender<Phase>,
    slots: Arc<Slots>,
    open: JoinSet<()>,
    /// Runs [`Slots::count_rounds`] once a listener is open.
    rounds: JoinSet<()>,
    /// Serves the listeners, if not the runtime that opens them.
    runtime: Option<Handle>,
}

impl Default for Listeners {
    fn default() -> Self {
        Self::new()
    }
}

impl Listeners {
    /// None is open yet. The listeners share the descriptors that the process may have at this moment.
    pub fn new() -> Self {
        let phase = watch::Sender::new(Phase::Serving);
        let metrics = ListenerMetrics::new();
        let descriptors = getrlimit(Resource::Nofile).current.and_then(|most| most.try_into().ok());
        let slots =
            Slots::new(descriptors.unwrap_or(usize::MAX), metrics.unauthenticated_bytes.clone());
        let (open, rounds) = Default::default();
        Self { metrics, phase, slots: Arc::new(slots), open, rounds, runtime: None }
    }

    /// Has another runtime serve all listeners that open from now on.
    #[must_use]
    pub fn on(self, runtime: Handle) -> Self {
        Self { runtime: Some(runtime), ..self }
    }

    /// The number of authenticated clients that all listeners together have descriptors for.
    pub fn capacity(&self) -> usize {
        self.slots.known
    }

    /// The metrics of all listeners, those that open later included.
    pub fn collector(&self) -> Box<dyn Collector> {
        Box::new(self.metrics.clone())
    }

    /// Opens a listener and returns the address that it listens on.
    pub async fn open<D: Listener>(
        &mut self,
        mut listener: D,
        config: ListenerConfig,
    ) -> Result<SocketAddr, OpenError> {
        // Sockets and tasks belong to the runtime in which they are made.
        let runtime = self.runtime.clone();
        let _entered = runtime.as_ref().map(Handle::enter);
        let addr = config.addr;
        let failed = |source| OpenError { name: D::NAME, addr, source };
        let stop = Stop::new(self.phase.subscribe());
        let meter = self.metrics.of(D::NAME);
        let acceptor = Acceptor::bind(D::NAME, config, self.slots.clone(), meter, stop.clone());
        let acceptor = acceptor.map_err(failed)?;
        let addr = acceptor.local_addr().map_err(failed)?;
        listener.bind(addr).map_err(failed)?;
        if self.rounds.is_empty() {
            self.rounds.spawn(self.slots.clone().count_rounds());
        }
        self.open.spawn(async move {
            if let Err(error) = listener.serve(acceptor, stop).await {
                tracing::error!(name = D::NAME, %error, "the listener failed");
            }
        });
        Ok(addr)
    }

    /// Stops accepting, gives open connections the time `within` to finish, then cuts them. Returns
    /// whether all finished.
    pub async fn close(mut self, within: Duration) -> bool {
        self.phase.send_replace(Phase::Draining);
        let all = async { while self.open.join_next().await.is_some() {} };
        let have_finished = timeout(within, all).await.is_ok();
        self.phase.send_replace(Phase::Closed);
        self.open.shutdown().await;
        have_finished
    }
}
