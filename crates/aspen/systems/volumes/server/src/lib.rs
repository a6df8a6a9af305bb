//! The server side of volumes. The leader carries out each change of a tree in one transaction.
//!
//! Invariants: each entry names an inode; each folder but the root has one entry, and is below the root; an
//! inode without entries is listed as an orphan; each change of a folder's entries or a file's chunks also
//! writes its inode, so reading the inode guards a scan of them.

mod compaction;
mod contents;
mod history;
pub mod limits;
mod mounts;
mod reads;
mod reaper;
mod rows;
mod snapshots;
#[cfg(test)]
mod tests;
mod transaction;
mod tree;
mod undo;
mod volumes;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use aspen_api::kv::Consistency;
use aspen_api::service::{Family, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, family};
use aspen_part::{InvalidSetting, Part, Site};
use aspen_table::Transactor;
use aspen_volumes::limits::LIVE_INODE_BITS;
use aspen_volumes::{SNAPSHOTS_FOLDER, random};
use net_task::KeyedMutex;
use tokio::sync::Semaphore;

/// The leader reads within its lease. A round to the followers would double the time of each `open`.
const READS: Consistency = Consistency::Lease;

struct Volumes {
    site: Site,
    /// Queues the changes of one inode, so that they do not conflict and repeat. Safety does not depend on it.
    /// The key has the volume's name, since a caller may state any id. Lock inodes in ascending order.
    inode_locks: KeyedMutex<(String, u64)>,
    compactions: Semaphore,
    /// Begins at a random number, so that no leader and no restored cluster repeats a number.
    next_inode: AtomicU64,
    uptime: Mutex<Option<reaper::Uptime>>,
}

impl Volumes {
    fn new(site: Site) -> Arc<Self> {
        // The upper half of the live numbers leaves space to count.
        let first_inode = SNAPSHOTS_FOLDER + 1 + random() % (1 << (LIVE_INODE_BITS - 1));
        Arc::new(Self {
            site,
            inode_locks: KeyedMutex::default(),
            compactions: Semaphore::new(limits::MAX_COMPACTIONS),
            next_inode: AtomicU64::new(first_inode),
            uptime: Mutex::default(),
        })
    }

    fn transactor(&self) -> Transactor {
        self.site.transactor().consistency(READS)
    }
}

impl Service for Volumes {
    fn family(&self) -> Family {
        Family { number: family::VOLUME, name: "volumes", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default()
            .on(&self, volumes::create)
            .on(&self, volumes::set_quota)
            .on(&self, volumes::remove)
            .on(&self, volumes::show)
            .on(&self, volumes::list)
            .on(&self, reads::inode)
            .on(&self, reads::folder)
            .on(&self, reads::xattrs)
            .on(&self, transaction::change)
            .on(&self, mounts::renew)
            .on(&self, mounts::end)
            .on(&self, mounts::set_locks)
            .on(&self, snapshots::create)
            .on(&self, snapshots::remove)
            .on(&self, snapshots::list)
            .on(&self, snapshots::schedules::set)
    }
}

fn stopped(_: tokio::task::JoinError) -> ApiError {
    ApiError::new(ErrorCode::Timeout, "the node has stopped during the request")
}

/// Runs work whose rows count for no team. A team with a full quota can so mount its volume and make space.
async fn outside_quota<T: Send + 'static>(
    work: impl Future<Output = Result<T, ApiError>> + Send + 'static,
) -> Result<T, ApiError> {
    net_task::spawn(work).await.map_err(stopped)?
}

/// Volumes have no settings.
pub type Settings = ();

/// What volumes add to a node.
pub fn part(site: &Site, (): Settings) -> Result<Part, InvalidSetting> {
    let volumes = Volumes::new(site.clone());
    let weak = Arc::downgrade(&volumes);
    site.tables.restorable(rows::KIND, move |undo| undo::restore(weak.clone(), undo));
    let part = Part { services: vec![volumes.clone()], ..Part::default() };
    Ok(part
        .tables(rows::TABLES)
        .work(snapshots::schedules::run(volumes.clone()))
        .work(reaper::run(volumes)))
}
