//! Binds a TCP port, and accepts connections on it.
//!
//! Invariants:
//! - A connection has a slot from the moment it is accepted.
//! - A stalled client blocks no other connection.
//! - No system error stops the accept loop.

use std::future::Future;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use prometheus::IntCounter;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use crate::client::SlotGuard;
use crate::connection::{Connection, Socket, Stream};
use crate::hosts::Hosts;
use crate::limits::{
    ACCEPT_RETRY_DELAY, ADMISSION_TIMEOUT, CONNECTION_IDLE_TIMEOUT, LISTEN_BACKLOG,
    MAX_LISTENER_CONNECTIONS, TLS_HANDSHAKE_TIMEOUT,
};
use crate::metrics::Meter;
use crate::slots::{Quota, Slots};
use crate::stop::Stop;

/// How much a listener takes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListenerLimits {
    /// Connections of authenticated clients. Unauthenticated clients of all listeners share other
    /// [limits](crate::limits).
    pub connections: usize,
    /// Time without a byte after which a connection is cut. A listener whose calls may wait longer than
    /// that has none. Unauthenticated clients always have a limit.
    pub idle: Option<Duration>,
}

impl Default for ListenerLimits {
    fn default() -> Self {
        Self { connections: MAX_LISTENER_CONNECTIONS, idle: Some(CONNECTION_IDLE_TIMEOUT) }
    }
}

/// The result of a handshake.
pub struct Encrypted {
    /// The decrypted bytes.
    pub stream: Box<dyn Stream>,
    /// Whether the client has shown a certificate that the listener trusts.
    pub is_certified: bool,
}

/// A handshake under way.
pub type Handshake = Pin<Box<dyn Future<Output = io::Result<Encrypted>> + Send>>;

/// Encrypts the connections of a listener, as TLS does.
pub trait Encrypt: Send + Sync {
    /// Does the handshake of an accepted connection. The listener ends it if it takes too long.
    fn handshake(&self, stream: Box<dyn Stream>) -> Handshake;
}

/// Where a listener listens and how.
#[derive(Clone)]
pub struct ListenerConfig {
    /// The address; port 0 is any free one.
    pub addr: SocketAddr,
    /// Whether it takes a free port if another program has this one.
    pub may_move: bool,
    /// TLS for every connection, or none.
    pub tls: Option<Arc<dyn Encrypt>>,
    /// Whether the server speaks first, so that the listener does not wait for a client's first byte.
    pub speaks_first: bool,
    /// What it takes on.
    pub limits: ListenerLimits,
    /// The names to which an HTTP server on it answers.
    pub hosts: Hosts,
}

impl ListenerConfig {
    /// This address with the default limits, without TLS, for clients that use an IP address or `localhost`.
    pub fn new(addr: SocketAddr) -> Self {
        Self {
            addr,
            may_move: false,
            speaks_first: false,
            tls: None,
            limits: ListenerLimits::default(),
            hosts: Hosts::new([]),
        }
    }
}

/// A listening socket that outlives a lack of descriptors.
struct Port {
    name: &'static str,
    tcp: TcpListener,
    pauses: IntCounter,
    /// Set while the system refuses to accept: when to try again.
    retry_at: Option<Instant>,
}

impl Port {
    /// The next connection. Cancelling it loses none and does not shorten a pause.
    async fn accept(&mut self) -> (TcpStream, SocketAddr) {
        loop {
            if let Some(at) = self.retry_at {
                sleep_until(at).await;
            }
            match self.tcp.accept().await {
                Ok(accepted) => {
                    if self.retry_at.take().is_some() {
                        tracing::info!(listener = self.name, "accepts connections again");
                    }
                    return accepted;
                }
                Err(error) if is_of_one_connection(&error) => {}
                Err(error) => {
                    if self.retry_at.is_none() {
                        self.pauses.inc();
                        tracing::warn!(listener = self.name, %error, "cannot accept connections");
                    }
                    self.retry_at = Some(Instant::now() + ACCEPT_RETRY_DELAY);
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

fn listen(addr: SocketAddr) -> io::Result<TcpListener> {
    let socket = if addr.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(addr)?;
    socket.listen(LISTEN_BACKLOG)
}

/// Accepts the connections of one listener.
pub struct Acceptor {
    socket: Port,
    tls: Option<Arc<dyn Encrypt>>,
    hosts: Hosts,
    idle: Option<Duration>,
    speaks_first: bool,
    slots: Arc<Slots>,
    quota: Arc<Quota>,
    /// Connections that are not ready for the protocol yet. Each ends with `None` if it fails.
    arriving: JoinSet<Option<Connection>>,
    stop: Stop,
}

impl Acceptor {
    pub(crate) fn bind(
        name: &'static str,
        config: ListenerConfig,
        slots: Arc<Slots>,
        meter: Meter,
        stop: Stop,
    ) -> io::Result<Self> {
        let tcp = match listen(config.addr) {
            Err(error) if config.may_move && error.kind() == ErrorKind::AddrInUse => {
                let tcp = listen((config.addr.ip(), 0).into())?;
                let taken = config.addr.port();
                let port = tcp.local_addr()?.port();
                tracing::warn!(listener = name, "port {taken} is in use; using port {port}");
                tcp
            }
            bound => bound?,
        };
        let ListenerLimits { connections: limit, idle } = config.limits;
        Ok(Self {
            socket: Port { name, tcp, pauses: meter.pauses.clone(), retry_at: None },
            hosts: config.hosts,
            tls: config.tls,
            speaks_first: config.speaks_first,
            idle,
            slots,
            quota: Arc::new(Quota { name, meter, limit, known: 0.into() }),
            arriving: JoinSet::new(),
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

    /// The next connection whose client has sent something, its TLS handshake done. Cancelling it loses no
    /// connection.
    pub async fn accept(&mut self) -> Connection {
        loop {
            tokio::select! {
                biased;
                Some(ended) = self.arriving.join_next() => if let Ok(Some(connection)) = ended {
                    return connection;
                },
                (tcp, peer) = self.socket.accept() => {
                    let slot = Arc::new(self.slots.enter(&self.quota, peer));
                    let tls = self.tls.clone();
                    let stop = self.stop.clone();
                    self.arriving.spawn(arrive(tcp, slot, tls, self.idle, self.speaks_first, stop));
                }
            }
        }
    }
}

/// Waits for the first byte of a client and for the memory to read it, and does the handshake.
async fn arrive(
    tcp: TcpStream,
    slot: Arc<SlotGuard>,
    tls: Option<Arc<dyn Encrypt>>,
    idle: Option<Duration>,
    speaks_first: bool,
    stop: Stop,
) -> Option<Connection> {
    let client = slot.0.clone();
    let listener = client.listener();
    let peer = client.peer();
    if !speaks_first {
        let mut first_byte = [0];
        let spoken = timeout(idle.unwrap_or(CONNECTION_IDLE_TIMEOUT), tcp.peek(&mut first_byte));
        tokio::select! {
            () = client.closed() => return None,
            len = spoken => len.ok()?.ok().filter(|len| *len > 0)?,
        };
    }
    if timeout(ADMISSION_TIMEOUT, client.admitted()).await.is_err() {
        listener.meter.refused.inc();
        return None;
    }
    if let Err(error) = tcp.set_nodelay(true) {
        tracing::debug!(listener = listener.name, %peer, %error, "TCP_NODELAY is not set");
    }
    let stream = Box::new(Socket::new(tcp, slot.clone(), idle, stop));
    let Some(tls) = tls else { return Some(Connection { stream, slot }) };
    let mut handshake = tls.handshake(stream);
    let encrypted = timeout(TLS_HANDSHAKE_TIMEOUT, client.run(handshake.as_mut())).await;
    match encrypted.unwrap_or_else(|_| Some(Err(ErrorKind::TimedOut.into())))? {
        Ok(Encrypted { stream, is_certified }) => {
            if is_certified {
                client.certify();
            }
            Some(Connection { stream, slot })
        }
        Err(error) => {
            listener.meter.tls_failures.inc();
            tracing::debug!(listener = listener.name, %peer, %error, "the TLS handshake failed");
            None
        }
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
