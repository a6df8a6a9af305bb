//! A volume as a FUSE file system. `docs/design/volumes.md` gives the reasons.
//!
//! The kernel caches names and attributes for a second. `open` and each lock ask the leader, so they see all
//! that another machine has closed or unlocked. Writes wait in memory until `close`, `fsync`, an unlock or a
//! timer.
//!
//! Invariants: `close` and `fsync` succeed only once the cluster has all earlier writes; the cluster hears of
//! an unlock only after the writes under that lock; each future may be dropped at any point.

mod changes;
mod errors;
mod files;
mod folders;
mod fuse;
mod interrupts;
pub mod limits;
mod lock_table;
mod locks;
mod names;
mod node;
mod pages;
mod paths;
mod reads;
mod session;
mod unsent;
mod writes;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex, OnceLock};

use aspen_api::ApiError;
use aspen_client::Client;
use aspen_volumes::{ROOT, ReadInode, VolumeClient};
use fuser::{Errno, Notifier};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::Instant;

pub use aspen_volumes::{Retries, is_in_doubt};
pub use errors::errno;
pub use interrupts::{abandonable, interruptible};

type Result<T> = std::result::Result<T, Errno>;

struct Mount {
    volume: VolumeClient,
    /// The error of each change, if none is allowed.
    refusal: Option<Errno>,
    free_slots: changes::FreeSlots,
    nodes: node::Nodes,
    handles: Mutex<files::Handles>,
    chunks: reads::Chunks,
    prefetches: Arc<Semaphore>,
    /// Memory of all writes that the cluster does not have yet.
    unsent_bytes: Arc<AtomicUsize>,
    session: session::Session,
    /// By the ids of threads.
    retries: Mutex<HashMap<u32, paths::Retry>>,
    /// Whether the kernel can map a file whose reads bypass its cache; since Linux 6.6.
    can_bypass_cache: AtomicBool,
    notifier: OnceLock<Notifier>,
    background: Mutex<JoinSet<()>>,
}

/// A volume for [`fuser::asynchronous::AsyncAdapter`]. Mount it with `default_permissions`. Cheap to clone.
#[derive(Clone)]
pub struct MountedVolume(Arc<Mount>);

impl MountedVolume {
    /// Begins a session with a volume. System calls wait through an outage if `is_unlimited`, and else
    /// fail after the client's deadline.
    #[net_task::boxed]
    pub async fn open(
        client: Client,
        name: &str,
        is_read_only: bool,
        is_unlimited: bool,
    ) -> std::result::Result<Self, ApiError> {
        let (volume, info) = VolumeClient::open(client, name).await?;
        let asked = Instant::now();
        let root = volume.send(ReadInode::of(volume.id(), ROOT)).await?;
        let mount = Arc::new(Mount {
            volume,
            refusal: is_read_only
                .then_some(Errno::EROFS)
                .or((!info.may_write).then_some(Errno::EACCES)),
            free_slots: Arc::default(),
            nodes: node::Nodes::default(),
            handles: Mutex::default(),
            chunks: reads::chunks(),
            prefetches: Arc::new(Semaphore::new(limits::MAX_PREFETCHES)),
            unsent_bytes: Arc::default(),
            session: session::Session::default(),
            retries: Mutex::default(),
            can_bypass_cache: AtomicBool::new(false),
            notifier: OnceLock::new(),
            background: Mutex::default(),
        });
        mount.nodes.acquire(root.inode.ok_or(aspen_volumes::Fault::Gone)?, asked);
        mount.renew().await?;
        mount.volume.retries().set_unlimited(is_unlimited);
        mount.start();
        Ok(Self(mount))
    }

    /// Lets the mount drop the kernel's caches. Call it before the first request.
    pub fn set_notifier(&self, notifier: Notifier) {
        self.0.notifier.get_or_init(|| notifier);
    }

    /// Sends the remaining writes, and ends the session with its locks. Failures are logged. An outage
    /// delays this by the client's deadline.
    #[net_task::boxed]
    pub async fn close(&self) {
        self.0.close().await;
    }
}
