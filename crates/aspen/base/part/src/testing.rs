//! A site for tests of parts: a node that leads a cluster of one. No program uses it.

use std::future::{pending, ready};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;

use aspen_api::service::{BoxFuture, Member, Others};
use aspen_api::{ApiError, ErrorCode, KeyValueStore, MemberId};
use aspen_api::{LogTime, UnixMillis};
use aspen_auth::{Rejection, Verifier};
use net_blobs::{BlobError, BlobStorage, Blobs};
use net_node::{BindError, EntityKeypair, MeshConfig, MeshNode, MeshSecret};
use thiserror::Error;

use crate::{AnyStore, Ports, Site, Tables, TokenPolicy};

/// Leads in term 1. Its clock stands still.
#[derive(Clone, Copy, Debug)]
pub struct SingleNode;

impl Member for SingleNode {
    fn id(&self) -> MemberId {
        MemberId(7)
    }

    fn leader_id(&self) -> Option<MemberId> {
        Some(self.id())
    }

    fn log_time(&self) -> LogTime {
        LogTime(1)
    }

    fn wall(&self) -> UnixMillis {
        UnixMillis(self.log_time().0)
    }

    fn leadership(&self, known: Option<u64>) -> BoxFuture<'static, Option<u64>> {
        match known {
            Some(1) => Box::pin(pending()),
            _ => Box::pin(ready(Some(1))),
        }
    }
}

/// Why a site does not start.
#[derive(Debug, Error)]
pub enum SiteError {
    /// The node does not start.
    #[error(transparent)]
    Node(#[from] BindError),
    /// Its blobs cannot be stored.
    #[error(transparent)]
    Blobs(#[from] BlobError),
}

/// Starts a node on this machine with a store and a folder, which are dropped with the site. So a temporary
/// folder is removed then.
pub async fn site(
    store: impl KeyValueStore,
    folder: impl AsRef<Path> + Send + Sync + 'static,
) -> Result<Site, SiteError> {
    let key = EntityKeypair::from_seed([1; 32]);
    let addr = (Ipv4Addr::LOCALHOST, 0).into();
    let mesh = MeshNode::bind(MeshConfig::new(key.clone(), MeshSecret::new([1; 32]), addr))?;
    let roots = [key.entity_id()];
    let storage = BlobStorage::start(&mesh, &folder.as_ref().join("blobs")).await?;
    let store = AnyStore::new(store);
    Ok(Site {
        guarded_store: store.clone(),
        store,
        freeze_rows: Arc::new(|| {
            Box::pin(ready(Err(aspen_api::invalid("only a node makes backups"))))
        }),
        blobs: Blobs::through(&mesh, mesh.node_id()),
        logs: Arc::default(),
        disk_quotas: net_disk::DiskQuotas::default(),
        pool: tokio::runtime::Handle::current(),
        ports: Ports {
            host: Ipv4Addr::LOCALHOST.into(),
            has_tls: false,
            tokens: TokenPolicy::Ignored,
        },
        tables: Tables::default(),
        shareables: crate::Shareables::default(),
        others: Others::default(),
        mesh,
        folder: folder.as_ref().to_owned(),
        cache_folder: folder.as_ref().to_owned(),
        member: Arc::new(SingleNode),
        sign: Arc::new(move |domain, statement| {
            let _kept = (&storage, &folder);
            key.sign(domain, statement)
        }),
        check_token: Arc::new(move |_, token| {
            let verified = Verifier { roots: &roots, caller: None, now: 1 }.verify(token);
            let refuse =
                |error: Rejection| ApiError::new(ErrorCode::Unauthorized, error.to_string());
            Box::pin(ready(verified.map_err(refuse)))
        }),
    })
}
