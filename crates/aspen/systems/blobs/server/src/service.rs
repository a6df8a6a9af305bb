//! The blob service: grants clients access to the node's blobs, and starts their garbage collection.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::cluster::Done;
use aspen_api::service::{Caller, Family, Origin, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, family};
use aspen_blobs::{
    HOLDS, HoldBlob, OpenBlobs, Opened, ReleaseBlobs, Released, Rights, SWEEP_FENCE, write_hold,
};
use aspen_part::{Part, Site};
use net_blobs::Sweep;
use net_blobs::limits::MAX_PIECE_BYTES;
use net_disk::DiskUsage;

use crate::{Clients, sweep};

/// A member with a full disk answers writers so much later. A client uses the first member that answers, so it
/// finds one with space. It is not refused, since the member may have the pieces of its upload already.
const FULL_DELAY: Duration = Duration::from_secs(1);

/// The blobs of clients and the large values of keys, as a part of a node. `clients` decides who may use the
/// node's blobs. A blob that no row needs is released once it is older than `retention`.
pub fn part(site: &Site, clients: Clients, retention: Duration) -> Part {
    let service = BlobService { site: site.clone(), clients: clients.clone() };
    Part::service(service)
        .tables(&[&HOLDS, &SWEEP_FENCE, &crate::pins::PINS, &sweep::PAUSES])
        .work(sweep::run(site.clone(), retention))
        .work(clients.follow_revocations(site.clone()))
}

struct BlobService {
    site: Site,
    clients: Clients,
}

impl Service for BlobService {
    fn family(&self) -> Family {
        Family { number: family::BLOB, name: "blob", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        let site = Arc::new(self.site.clone());
        Routes::default().on(&self, open).on(&site, release).on(&site, hold)
    }
}

async fn open(
    service: Arc<BlobService>,
    caller: Caller,
    request: OpenBlobs,
) -> Result<Opened, ApiError> {
    let BlobService { site, clients } = &*service;
    let is_full = |disk| site.disk_quotas.for_files(disk).spare_bytes() < MAX_PIECE_BYTES as u64;
    if request.rights == Rights::Write && DiskUsage::of(&site.folder).is_ok_and(is_full) {
        tokio::time::sleep(FULL_DELAY).await;
    }
    match caller.origin {
        Origin::Mesh(entity) => {
            clients.admit(site, entity.node_id(), request.rights.into(), &caller).await
        }
        Origin::Process | Origin::Listener(_) => {
            Err(ApiError::new(ErrorCode::InvalidRequest, "only nodes of the mesh use blobs"))
        }
    }
}

async fn hold(site: Arc<Site>, _: Caller, request: HoldBlob) -> Result<Done, ApiError> {
    write_hold(&site.store, request).await.map(|()| Done {})
}

async fn release(site: Arc<Site>, _: Caller, request: ReleaseBlobs) -> Result<Released, ApiError> {
    let released = sweep::release(&site, Sweep::of(Duration::from_millis(request.age_ms))).await;
    released.map(|lost_count| Released { lost_count })
}
