//! Where a door accepts connections.
//!
//! Invariants: no more connections are open than the limit, unfinished handshakes included; a
//! handshake never holds up another connection; no error of the system ends accepting.

use std::future::Future;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use prometheus::IntCounter;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use crate::connection::{Connection, Stream};
use crate::hosts::Hosts;
use crate::limits::{
    DOOR_ACCEPT_PAUSE, DOOR_HANDSHAKE_TIMEOUT, DOOR_IDLE_TIMEOUT, MAX_DOOR_CONNECTIONS,
    MAX_DOOR_HANDSHAKES,
};
use crate::metrics::Meter;
use crate::seat::{SilentClients, SlotPermit};
use crate::stop::Stop;

/// How much a door takes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DoorLimits {
    /// Open connections, unfinished handshakes included.
    pub connections: usize,
    /// Unfinished TLS handshakes.
    pub handshakes: usize,
    /// Time without a byte after which a connection is cut. A door whose calls may wait longer than
    /// that has none.
    pub idle: Option<Duration>,
}

impl Default for DoorLimits {
    fn default() -> Self {
        Self {
            connections: MAX_DOOR_CONNECTIONS,
            handshakes: MAX_DOOR_HANDSHAKES,
            idle: Some(DOOR_IDLE_TIMEOUT),
        }
    }
}

/// A handshake, which ends with the encrypted stream.
pub type Handshake = Pin<Box<dyn Future<Output = io::Result<Box<dyn Stream>>> + Send>>;

/// Encrypts the connections of a door, as TLS does.
pub trait Encrypt: Send + Sync {
    /// Does the handshake of an accepted connection. The door ends it if it takes too long.
    fn handshake(&self, tcp: TcpStream) -> Handshake;
}

/// Where a door listens and how.
#[derive(Clone)]
pub struct DoorConfig {
    /// The address; port 0 is any free one.
    pub addr: SocketAddr,
    /// Whether it takes a free port if another program has this one.
    pub may_move: bool,
    /// TLS for every connection, or none.
    pub tls: Option<Arc<dyn Encrypt>>,
    /// What it takes on.
    pub limits: DoorLimits,
    /// The names to which an HTTP server on it answers.
    pub hosts: Hosts,
}

impl DoorConfig {
    /// This address with the default limits, without TLS, for clients that use an IP address or `localhost`.
    pub fn new(addr: SocketAddr) -> Self {
        Self {
            addr,
            may_move: false,
            tls: None,
            limits: DoorLimits::default(),
            hosts: Hosts::new([]),
        }
    }
}

/// A listening socket that outlives a lack of descriptors.
struct Socket {
    name: &'static str,
    tcp: TcpListener,
    pauses: IntCounter,
    /// Set while the system refuses to accept: when to try again.
    retry_at: Option<Instant>,
}

impl Socket {
    /// The next connection. Cancelling it loses none and does not shorten a pause.
    async fn accept(&mut self) -> (TcpStream, SocketAddr) {
        loop {
            if let Some(at) = self.retry_at {
                sleep_until(at).await;
            }
            match self.tcp.accept().await {
                Ok(accepted) => {
                    if self.retry_at.take().is_some() {
                        tracing::info!(door = self.name, "accepts connections again");
                    }
                    return accepted;
                }
                Err(error) if is_of_one_connection(&error) => {}
                Err(error) => {
                    if self.retry_at.is_none() {
                        self.pauses.inc();
                        tracing::warn!(door = self.name, %error, "cannot accept connections");
                    }
                    self.retry_at = Some(Instant::now() + DOOR_ACCEPT_PAUSE);
                }
            }
        }
    }
}

/// Whether an error of `accept` concerns a connection that ended in the queue, so that the next one can
/// be accepted at once. Linux passes errors of the network on too (accept(2)).
fn is_of_one_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::ConnectionAborted
            | ErrorKind::ConnectionReset
            | ErrorKind::ConnectionRefused
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkUnreachable
            | ErrorKind::Interrupted
    )
}

/// Accepts the connections of one door.
pub struct Listener {
    socket: Socket,
    tls: Option<Arc<dyn Encrypt>>,
    hosts: Hosts,
    limits: DoorLimits,
    slots: Arc<Semaphore>,
    silent: SilentClients,
    /// Whether the last connection got no slot.
    is_full: bool,
    /// Ends with `None` where a handshake failed.
    handshakes: JoinSet<Option<Connection>>,
    meter: Meter,
    stop: Stop,
}

impl Listener {
    pub(crate) async fn bind(
        name: &'static str,
        config: DoorConfig,
        meter: Meter,
        stop: Stop,
    ) -> io::Result<Self> {
        let tcp = match TcpListener::bind(config.addr).await {
            Err(error) if config.may_move && error.kind() == ErrorKind::AddrInUse => {
                let tcp = TcpListener::bind((config.addr.ip(), 0)).await?;
                let (taken, port) = (config.addr.port(), tcp.local_addr()?.port());
                tracing::warn!(door = name, "port {taken} is in use; using port {port}");
                tcp
            }
            bound => bound?,
        };
        Ok(Self {
            socket: Socket { name, tcp, pauses: meter.pauses.clone(), retry_at: None },
            hosts: config.hosts,
            tls: config.tls,
            limits: config.limits,
            slots: Arc::new(Semaphore::new(config.limits.connections)),
            silent: SilentClients::default(),
            is_full: false,
            handshakes: JoinSet::new(),
            meter,
            stop,
        })
    }

    /// The address that it listens on.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.tcp.local_addr()
    }

    /// Whether its connections are encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.tls.is_some()
    }

    /// The names to which an HTTP server on it answers.
    pub fn hosts(&self) -> &Hosts {
        &self.hosts
    }

    /// The next connection that is ready for the protocol, its TLS handshake done. Connections beyond
    /// the limits are closed and counted meanwhile. Cancelling it loses no connection.
    pub async fn accept(&mut self) -> Connection {
        loop {
            let ready = tokio::select! {
                Some(ended) = self.handshakes.join_next() => ended.ok().flatten(),
                (tcp, peer) = self.socket.accept() => self.admit(tcp, peer),
            };
            self.check_invariants();
            if let Some(connection) = ready {
                self.silent.add(connection.seat(), self.limits.connections);
                return connection;
            }
        }
    }

    /// A free slot, or that of a client that has sent nothing. Every connection that gets none is counted.
    fn slot(&mut self) -> Option<SlotPermit> {
        let free = SlotPermit::acquire(&self.slots, &self.meter);
        if free.is_none() {
            self.meter.refused.inc();
        }
        let slot = free.or_else(|| self.silent.take_slot())?;
        self.meter.accepted.inc();
        Some(slot)
    }

    /// Gives a connection a slot, and begins its handshake if there is one.
    fn admit(&mut self, tcp: TcpStream, peer: SocketAddr) -> Option<Connection> {
        if self.handshakes.len() >= self.limits.handshakes {
            self.meter.refused.inc();
            return None;
        }
        let slot = self.slot();
        if slot.is_none() && !self.is_full {
            let (door, limit) = (self.socket.name, self.limits.connections);
            tracing::warn!(door, limit, %peer, "closes new connections: it has as many as it may");
        }
        self.is_full = slot.is_none();
        let slot = slot?;
        if let Err(error) = tcp.set_nodelay(true) {
            tracing::debug!(door = self.socket.name, %peer, %error, "TCP_NODELAY is not set");
        }
        let (idle, stop) = (self.limits.idle, self.stop.clone());
        let Some(tls) = &self.tls else {
            return Some(Connection::new(Box::new(tcp), peer, slot, idle, stop));
        };
        let (handshake, meter) = (tls.handshake(tcp), self.meter.clone());
        let name = self.socket.name;
        self.handshakes.spawn(async move {
            let error = match timeout(DOOR_HANDSHAKE_TIMEOUT, handshake).await {
                Ok(Ok(stream)) => return Some(Connection::new(stream, peer, slot, idle, stop)),
                Ok(Err(error)) => error,
                Err(_) => ErrorKind::TimedOut.into(),
            };
            meter.tls_failures.inc();
            tracing::debug!(door = name, %peer, %error, "the TLS handshake failed");
            None
        });
        None
    }

    /// Checks the limits in debug builds.
    fn check_invariants(&self) {
        debug_assert!(self.slots.available_permits() <= self.limits.connections);
        debug_assert!(self.handshakes.len() <= self.limits.handshakes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_descriptors_pauses_and_a_lost_connection_does_not() {
        // ECONNABORTED and EHOSTUNREACH; EMFILE, ENFILE, ENOBUFS and ENOMEM.
        for (code, is_of_one) in
            [(103, true), (113, true), (24, false), (23, false), (105, false), (12, false)]
        {
            assert_eq!(
                is_of_one_connection(&io::Error::from_raw_os_error(code)),
                is_of_one,
                "{code}"
            );
        }
    }
}
