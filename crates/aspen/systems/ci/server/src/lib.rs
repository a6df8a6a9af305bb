//! The server side of CI pipelines. The leader does all the work (`leader.rs`), and keeps nothing that is not
//! in rows (`rows.rs`).
//!
//! The forge writes an event for each commit that may need a run. The leader turns it into a run (`intake.rs`,
//! `create.rs`), and drives each unfinished run (`driver.rs`). Each job of a run is a `shell` job (`task.rs`).
//!
//! Invariants:
//! - An event causes at most one run: one transaction deletes the event and creates the run.
//! - Only a person with the capability `pipelines` starts commands. Only a trusted run names secrets
//!   (`trust.rs`), and each ref writes only its own caches (`caches.rs`).
//! - The runs of a branch or a tag start in their order, each after the one before has ended.
//! - A job is stored as queued before it is submitted, and has an idempotency key. So a new leader finds every
//!   job that an earlier one has submitted, and starts none twice.

mod blobs;
mod caches;
mod commit;
mod create;
mod driver;
mod intake;
mod leader;
pub mod limits;
mod reads;
mod rows;
mod service;
mod task;
mod trust;

use std::sync::Arc;

use aspen_api::{ApiError, ErrorCode};
use aspen_forge_server::{ApiResult, Forge};
use aspen_part::{Part, Site};
use tokio::sync::{Mutex, Semaphore};

use crate::limits::{MAX_ARCHIVING_RUNS, MAX_HANDLED_EVENTS};

/// The pipelines of a node.
struct Pipelines {
    forge: Arc<Forge>,
    site: Site,
    /// Turns for reading the commits of events.
    handling: Semaphore,
    /// Turns for storing the files of a commit.
    archiving: Semaphore,
    /// Held while caches are counted and one is added.
    saving: Mutex<()>,
}

/// Pipelines as a part of a node.
pub fn part(forge: &Arc<Forge>) -> Part {
    let pipelines = Arc::new(Pipelines {
        forge: forge.clone(),
        site: forge.site.clone(),
        handling: Semaphore::new(MAX_HANDLED_EVENTS),
        archiving: Semaphore::new(MAX_ARCHIVING_RUNS),
        saving: Mutex::default(),
    });
    let part = Part { services: vec![pipelines.clone()], ..Part::default() }.tables(rows::TABLES);
    part.work(async move { pipelines.site.while_active(|_| pipelines.lead()).await })
}

fn not_found(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::NotFound, text)
}

fn unavailable(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, text)
}

/// Makes `NOT_FOUND` an answer.
fn if_found<T>(answer: ApiResult<T>) -> ApiResult<Option<T>> {
    match answer {
        Err(error) if error.code == ErrorCode::NotFound => Ok(None),
        answer => answer.map(Some),
    }
}
