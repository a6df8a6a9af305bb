//! The server side of the forge: git over HTTP, issues, patches and merges. `pijul.rs` has Pijul repositories.
//!
//! The cluster stores all durable data: each pushed pack is a blob, and refs are keys (`rows.rs`). Every change
//! of a repository is one transaction, which checks that the repository's row is unchanged (`edit.rs`). The
//! installed `git` reads and writes packs, in a bare repository that is only a cache (`cache.rs`).
//!
//! Invariants:
//! - A cache has only objects that the cluster has. New objects wait in a quarantine until their transaction is
//!   committed (`quarantine.rs`).
//! - A pack is accepted only if all objects that it refers to exist. So every ref has its whole history.
//! - A pack's row is written only after a majority of its replicas have stored the blob.

mod amend;
mod approvals;
mod bases;
mod cache;
mod depth;
mod diff;
mod edit;
mod events;
mod federation;
mod fixes;
mod git;
mod http;
mod lfs;
pub mod limits;
mod maintenance;
mod merge;
mod mesh;
mod options;
mod packet;
mod person;
mod pijul;
mod preview;
mod process;
mod program;
mod push;
mod quarantine;
mod quotas;
mod receive;
mod repos;
mod reviewed_diff;
mod reviews;
mod rows;
mod rules;
mod scrub;
mod service;
mod steps;
mod tags;
mod transfer;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use aspen_api::{ApiError, ErrorCode, invalid};
use aspen_forge::{Repo, RepoName};
use aspen_listener::WebPart;
use aspen_part::{Part, Site};
use net_task::KeyedMutex;
use rand_core::{OsRng, RngCore};

pub use diff::{Diff, FileDiff, Hunk};
pub use events::{Cause, EVENTS, Event, PIPELINE_FILE};
pub use git::{Git, GitCall, GitOutput};
pub use http::PasswordRefusal;
pub use person::Person;
pub use pijul::decode_change;
pub use preview::Preview;
pub use receive::decode_push;
pub use rows::{REMOVED, REPOS};

use crate::edit::Edit;
use crate::program::Program;

/// The result of what the forge is asked.
pub type ApiResult<T> = Result<T, ApiError>;

/// The forge of a node. Its methods check no rights: ask [`Person::ensure`] first.
pub struct Forge {
    /// The node.
    pub site: Site,
    program: Arc<Program>,
    /// Has the caches and the quarantines.
    folder: PathBuf,
    /// Ready once the temporary files of an earlier process are gone.
    cleared: tokio::sync::OnceCell<()>,
    /// A lock for each repository in use, held while its row is read and its cache changes.
    locks: KeyedMutex<RepoName>,
    /// Held while repositories or tokens are counted and one is added.
    creating: tokio::sync::Mutex<()>,
    caches: quotas::Caches,
    chores: maintenance::MaintenanceQueue,
    grants: mesh::Grants,
}

/// A repository whose cache has everything that was pushed before it was opened.
#[derive(Clone)]
pub struct OpenRepo {
    /// The repository.
    pub repo: Repo,
    /// Runs git in the cache. Run only commands that write nothing.
    pub git: Git,
}

impl Forge {
    /// The forge of a node. It touches no file and needs no git until a repository is used.
    pub fn new(site: &Site) -> Arc<Self> {
        Arc::new(Self {
            site: site.clone(),
            program: Arc::default(),
            folder: site.cache_folder.join("forge"),
            cleared: tokio::sync::OnceCell::new(),
            locks: KeyedMutex::default(),
            creating: tokio::sync::Mutex::default(),
            caches: quotas::Caches::new(site.disk_quotas.clone()),
            chores: maintenance::MaintenanceQueue::default(),
            grants: mesh::Grants::default(),
        })
    }

    /// Its service, git at `/git`, Pijul at `/pijul`, and its work in the background.
    pub fn part(self: &Arc<Self>) -> WebPart {
        let service = service::ForgeService::new(self.clone());
        let part = Part::service(service).tables(rows::TABLES);
        self.site.tables.restorable(rows::KIND, repos::restore);
        let shared = Arc::new(federation::SharedRepos(self.clone()));
        self.site.shareables.add(&shared);
        // The work holds `shared`, and so keeps it registered.
        let work = async move { maintenance::run(shared.0.clone()).await };
        WebPart::from(part.work(work))
            .page(http::page(self.clone()))
            .page(pijul::page(self.clone()))
    }

    /// Brings the cache of a repository up to date, on any member. `NOT_FOUND` if there is no such repository.
    ///
    /// The first call on a node fetches all packs. That continues if the caller gives up.
    pub async fn open(self: &Arc<Self>, name: &RepoName) -> ApiResult<OpenRepo> {
        let edit = Edit::begin(self, name, random()).await?;
        let git = edit.sync().await?;
        Ok(OpenRepo { repo: edit.row.repo, git })
    }
}

fn conflict(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::Conflict, text)
}

fn not_found(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::NotFound, text)
}

fn too_large(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::TooLarge, text)
}

fn unavailable(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, text)
}

/// An error of a file in the forge's folder.
fn file_error(error: io::Error) -> ApiError {
    if net_disk::is_full(&error) {
        let text = "the disk of this node is almost full; free space, or use another member";
        ApiError::new(ErrorCode::DiskFull, text)
    } else {
        tracing::warn!(%error, "cannot use the folder \"forge\" of the data folder");
        unavailable(format!("this node cannot use its cache of repositories: {}", error.kind()))
    }
}

/// Does work on files, on a thread that may wait.
async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> ApiResult<T> {
    let done = net_task::spawn_blocking(work).await;
    done.map_err(|_| unavailable("the node stops"))?.map_err(file_error)
}

/// Runs work to its end, also if the caller is dropped.
async fn to_the_end<T: Send + 'static>(
    work: impl Future<Output = ApiResult<T>> + Send + 'static,
) -> ApiResult<T> {
    net_task::spawn(work).await.map_err(|_| unavailable("the node stops"))?
}

fn random() -> u64 {
    OsRng.next_u64()
}
