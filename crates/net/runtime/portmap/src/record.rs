//! The node's mapping in a file. A process that is killed leaves its mapping at the gateway; the next process
//! reads the file and removes the mapping.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use tokio::fs;

use crate::gateway::{Lease, Network};
use crate::mapper::Mapping;

/// A mapping, and what is needed to remove it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    own: Ipv4Addr,
    router: Option<Ipv4Addr>,
    pub(crate) protocol: Protocol,
    pub(crate) outside: SocketAddr,
    /// The port of this machine.
    pub(crate) port: u16,
}

/// How the gateway was asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Protocol {
    /// With the secret of the mapping.
    Pcp([u32; 3]),
    NatPmp,
    Upnp,
}

impl Record {
    pub(crate) fn new(network: Network, lease: &Lease, mapping: Mapping) -> Self {
        let protocol = match lease {
            Lease::Pcp(nonce) => Protocol::Pcp(*nonce),
            Lease::NatPmp => Protocol::NatPmp,
            Lease::Igd(_) => Protocol::Upnp,
        };
        let Network { own, router, .. } = network;
        Self { own, router, protocol, outside: mapping.outside, port: mapping.port }
    }

    /// Whether the gateway of this network has the mapping.
    pub(crate) fn is_of(&self, network: Network) -> bool {
        (self.own, self.router) == (network.own, network.router)
    }
}

/// Where the record is kept.
pub(crate) struct RecordFile(pub(crate) PathBuf);

impl RecordFile {
    /// The last record, if it can be read.
    pub(crate) async fn read(&self) -> Option<Record> {
        serde_json::from_slice(&fs::read(&self.0).await.ok()?).ok()
    }

    pub(crate) async fn write(&self, record: &Record) {
        let write = async {
            if let Some(folder) = self.0.parent() {
                fs::create_dir_all(folder).await?;
            }
            fs::write(&self.0, serde_json::to_vec(record)?).await
        };
        self.report(write.await);
    }

    pub(crate) async fn remove(&self) {
        let removed = fs::remove_file(&self.0).await;
        self.report(removed.or_else(|error| match error.kind() {
            ErrorKind::NotFound => Ok(()),
            _ => Err(error),
        }));
    }

    /// The mapping works without the file.
    fn report(&self, result: std::io::Result<()>) {
        if let Err(error) = result {
            let file = self.0.display();
            tracing::warn!(target: "net::portmap", %file, %error, "cannot record the gateway's mapping");
        }
    }
}
