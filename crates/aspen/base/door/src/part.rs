//! [`WebPart`]: a system's part of the node, with its HTTP pages and its own listeners.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use aspen_api::service::{BoxFuture, Services};
use aspen_part::Part;
use net_door::{Door, DoorConfig, Doors, Encrypt, OpenError};

use crate::{ClientAuthority, Tls, Web};

/// A part with listeners or pages.
#[derive(Default)]
pub struct WebPart {
    /// Services and the like.
    pub part: Part,
    /// APIs and pages at the node's HTTP port.
    pub pages: Vec<Web>,
    /// Listeners with ports of their own.
    pub doors: Vec<PartDoor>,
}

/// A listener that the node opens once all services have started.
pub struct PartDoor {
    /// The name in logs, metrics and flags.
    pub name: &'static str,
    /// The port, at the address of the node's HTTP port.
    pub port: u16,
    open: Box<Open>,
}

type Open = dyn for<'d> FnOnce(&'d mut Doors, Opening) -> Opened<'d> + Send;
type Opened<'d> = BoxFuture<'d, Result<SocketAddr, OpenError>>;

/// What a listener gets from the node when it opens.
pub struct Opening {
    /// How the listener listens. It begins as a copy of the node's HTTP port, with another port number.
    pub config: DoorConfig,
    /// The certificate of the node's HTTP port.
    pub tls: Option<Tls>,
    /// The address at which other machines reach a listener that listens on all addresses.
    pub outer_host: IpAddr,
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
        self.doors.extend(other.doors);
    }

    /// The part with one more page.
    #[must_use]
    pub fn page(mut self, page: Web) -> Self {
        self.pages.push(page);
        self
    }

    /// The part with one more listener. `make` may change how the listener listens.
    #[must_use]
    pub fn door<D: Door>(
        mut self,
        port: u16,
        make: impl FnOnce(&mut Opening) -> D + Send + 'static,
    ) -> Self {
        let open: Box<Open> = Box::new(move |doors, mut opening| {
            let door = make(&mut opening);
            Box::pin(doors.open(door, opening.config))
        });
        self.doors.push(PartDoor { name: D::NAME, port, open });
        self
    }
}

impl PartDoor {
    /// Opens the listener and returns the address that it listens on.
    #[net_task::boxed]
    pub async fn open(self, doors: &mut Doors, opening: Opening) -> Result<SocketAddr, OpenError> {
        (self.open)(doors, opening).await
    }
}

impl Opening {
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
