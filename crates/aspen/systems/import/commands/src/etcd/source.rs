//! The source of an import: a running etcd, or a snapshot.

use std::path::Path;

use aspen_command::Failure;
use bytes::Bytes;

use super::EtcdImport;
use super::proto::{Header, RangeResponse};
use super::server::Server;
use super::snapshot::Snapshot;

pub(super) enum Source {
    Server(Server),
    Snapshot(Snapshot),
}

impl Source {
    pub(super) async fn open(import: &EtcdImport) -> Result<Self, Failure> {
        let path = import.source.clone();
        if path.contains(':') && !Path::new(&path).exists() {
            return Server::connect(import).await.map(Self::Server);
        }
        if import.options.follow {
            return Err(Failure::usage(
                "--follow needs the URL of a running etcd, such as https://old:2379",
            ));
        }
        let prefix = import.prefix();
        let opened = net_task::spawn_blocking(move || Snapshot::open(&path, &prefix)).await;
        opened.map_err(|error| Failure::other(error.to_string()))?.map(Self::Snapshot).map_err(|error| {
            let path = &import.source;
            Failure::usage(format!("cannot read {path}: {error}. Pass a URL, or a file from `etcdctl snapshot save`"))
        })
    }

    /// The newest revision. The cluster id of a snapshot is 0.
    pub(super) async fn head(&self) -> Result<Header, Failure> {
        match self {
            Self::Server(server) => server.head().await,
            Self::Snapshot(snapshot) => Ok(Header { cluster_id: 0, revision: snapshot.revision }),
        }
    }

    /// The next keys in ascending order. The first page counts all keys.
    pub(super) async fn page(&self, from: Bytes, revision: u64) -> Result<RangeResponse, Failure> {
        match self {
            Self::Server(server) => server.page(from, revision).await,
            Self::Snapshot(snapshot) => snapshot
                .page(from)
                .map_err(|error| Failure::usage(format!("cannot read the snapshot: {error}"))),
        }
    }

    pub(super) async fn leases(&self) -> Result<Vec<u64>, Failure> {
        match self {
            Self::Server(server) => server.leases().await,
            Self::Snapshot(snapshot) => Ok(snapshot.leases.keys().copied().collect()),
        }
    }

    /// The whole life of a lease; 0 if it has ended.
    pub(super) async fn granted_seconds(&self, id: u64) -> Result<u64, Failure> {
        match self {
            Self::Server(server) => server.granted_seconds(id).await,
            Self::Snapshot(snapshot) => Ok(snapshot.leases.get(&id).copied().unwrap_or(0)),
        }
    }
}
