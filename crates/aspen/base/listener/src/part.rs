//! [`WebPart`]: a system's part of the node, with its HTTP pages and its own listeners.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use aspen_api::service::{BoxFuture, Services};
use aspen_part::Part;
use net_listener::{Encrypt, Listener, ListenerConfig, Listeners, OpenError};

use crate::{ClientAuthority, Tls, Web};

/// A part with listeners or pages.
#[derive(Default)]
pub struct WebPart {
    /// Services and the like.
    pub part: Part,
    /// APIs and pages at the node's HTTP port.
    pub pages: Vec<Web>,
    /// Listeners with ports of their own.
    pub listeners: Vec<PartListener>,
}

/// A listener that the node opens once all services have started.
pub struct PartListener {
    /// The name in logs, metrics and flags.
    pub name: &'static str,
    /// The port, at the address of the node's HTTP port.
    pub port: u16,
    open: Box<Open>,
}

type Open = dyn for<'d> FnOnce(&'d mut Listeners, ListenerContext) -> Opened<'d> + Send;
type Opened<'d> = BoxFuture<'d, Result<SocketAddr, OpenError>>;

/// What a listener gets from the node when it opens.
pub struct ListenerContext {
    /// How the listener listens. It begins as a copy of the node's HTTP port, with another port number.
    pub config: ListenerConfig,
    /// The certificate of the node's HTTP port.
    pub tls: Option<Tls>,
    /// The address at which other machines reach a listener that listens on all addresses.
    pub outer_host: IpAddr,
    /// The number of the node's HTTP port.
    pub http_port: u16,
    /// The node's services with all rights.
    pub services: Services,
}

impl From<Part> for WebPart {
    fn from(part: Part) -> Self {
        Self { part, ..Self::default() }
    }
}

impl WebPart {
    /// Adds everything of another part.
    pub fn join(&mut self, other: Self) {
        self.part.join(other.part);
        self.pages.extend(other.pages);
        self.listeners.extend(other.listeners);
    }

    /// The part with one more page.
    #[must_use]
    pub fn page(mut self, page: Web) -> Self {
        self.pages.push(page);
        self
    }

    /// The part with one more listener. `make` may change how the listener listens.
    #[must_use]
    pub fn listener<D: Listener>(
        mut self,
        port: u16,
        make: impl FnOnce(&mut ListenerContext) -> D + Send + 'static,
    ) -> Self {
        let open: Box<Open> = Box::new(move |listeners, mut opening| {
            let server = make(&mut opening);
            Box::pin(listeners.open(server, opening.config))
        });
        self.listeners.push(PartListener { name: D::NAME, port, open });
        self
    }
}

impl PartListener {
    /// Opens the listener and returns the address that it listens on.
    #[net_task::boxed]
    pub async fn open(
        self,
        listeners: &mut Listeners,
        opening: ListenerContext,
    ) -> Result<SocketAddr, OpenError> {
        (self.open)(listeners, opening).await
    }
}

impl ListenerContext {
    /// Speaks these protocols with clients that use TLS, the preferred protocol first (ALPN), and accepts the
    /// client certificates of an authority.
    pub fn speak(&mut self, protocols: &[&str], clients: Option<&ClientAuthority>) {
        let tls = self.tls.as_ref().map(|tls| tls.with(protocols, clients));
        self.config.tls = tls.map(|tls| Arc::new(tls) as Arc<dyn Encrypt>);
    }

    /// The address at which clients reach the listener.
    pub fn host(&self) -> IpAddr {
        Some(self.config.addr.ip()).filter(|ip| !ip.is_unspecified()).unwrap_or(self.outer_host)
    }
}
