//! Binary caches for Nix, under `/nix/NAME` of each member's HTTP port.
//!
//! Nix uploads a path in two steps. The member that gets the archive unpacks, checks and stores it
//! (`upload.rs`). The leader compares the narinfo with these findings, signs it and adds the path (`paths.rs`).
//! `docs/design/nix.md` has the reasons.

mod caches;
mod collect;
mod download;
mod graph;
mod http;
mod keys;
pub mod limits;
mod paths;
mod rows;
#[cfg(test)]
mod tests;
mod unpack;
mod upload;
mod uses;

use std::sync::Arc;

use aspen_api::service::{Family, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, family};
use aspen_listener::WebPart;
use aspen_part::{InvalidSetting, Part, Site};
use aspen_transfers::Transfers;
use net_task::{KeyedMutex, WeakMap};
use tokio::sync::Mutex;

use crate::limits::{NIX_DOWNLOADS_MIB, NIX_PUBLIC_DOWNLOADS_MIB, NIX_UPLOADS_MIB};

/// The caches on one member.
struct Caches {
    site: Site,
    uploads: Arc<Transfers>,
    /// The memory of each team that uploads now. Stalled uploads give way, which a semaphore could not do.
    team_uploads: WeakMap<String, Transfers>,
    downloads: Arc<Transfers>,
    /// For callers without a token, so that they cannot delay the others.
    public_downloads: Arc<Transfers>,
    uses: uses::Pending,
    /// Held while a cache's row is written. It only avoids conflicts: transactions keep the rows right.
    locks: KeyedMutex<String>,
    /// Held while caches are counted and one is added.
    creating: Mutex<()>,
    /// Held while the graph of a cache is in memory.
    collecting: Arc<Mutex<()>>,
}

impl Caches {
    fn new(site: &Site) -> Self {
        Self {
            site: site.clone(),
            uploads: Transfers::new(NIX_UPLOADS_MIB).into(),
            downloads: Transfers::new(NIX_DOWNLOADS_MIB).into(),
            public_downloads: Transfers::new(NIX_PUBLIC_DOWNLOADS_MIB).into(),
            team_uploads: WeakMap::default(),
            uses: uses::Pending::default(),
            locks: KeyedMutex::default(),
            creating: Mutex::default(),
            collecting: Arc::default(),
        }
    }

    fn now_ms(&self) -> u64 {
        self.site.member.wall().0
    }
}

fn unavailable(why: impl core::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, format!("{why}; try again"))
}

fn conflict(text: String) -> ApiError {
    ApiError::new(ErrorCode::Conflict, text)
}

impl Service for Caches {
    fn family(&self) -> Family {
        Family { number: family::NIX, name: "nix", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default()
            .on(&self, caches::create)
            .on(&self, caches::change)
            .on(&self, caches::show)
            .on(&self, caches::list)
            .on(&self, caches::remove)
            .on(&self, caches::rotate)
            .on(&self, caches::check_access)
            .on(&self, caches::endpoint)
            .on(&self, paths::add)
            .on(&self, paths::list)
            .on(&self, paths::pin)
            .on(&self, collect::collect)
            .on(&self, collect::remove_path)
    }
}

/// Each cache has its own settings, and the node has none.
pub type Settings = ();

/// Nix caches as a part of a node.
pub fn part(site: &Site, (): Settings) -> Result<WebPart, InvalidSetting> {
    let caches = Arc::new(Caches::new(site));
    let part = Part { services: vec![caches.clone()], ..Part::default() }
        .tables(&[&rows::CACHES, &rows::PATHS, &rows::USES, &rows::UPLOADS])
        .work(uses::write_pending(caches.clone()))
        .work(collect::run(caches.clone()));
    Ok(WebPart::from(part).page(http::page(caches)))
}
