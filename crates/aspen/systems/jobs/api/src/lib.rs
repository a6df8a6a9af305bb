//! Jobs: work that completes, whichever worker or node dies.
//!
//! Users submit jobs ([`requests`]); workers take them, keep them with heartbeats and finish them ([`work`]).
//! `aspen-worker` does both for programs.
//!
//! Invariants: a job is stored before its submit is answered; it has one attempt at a time, and only the worker
//! of that attempt can finish it. So a job completes once. It may *run* twice, if a worker that counts as lost
//! still works on it.

mod id;
mod job;
pub mod limits;
pub mod requests;
mod rules;
pub mod shell;
mod team;
pub mod work;

use aspen_api::RequestVisitor;

pub use id::{InvalidName, JobId, JobType, Tag};
pub use job::{
    IfFailed, Job, JobOptions, JobStatus, NewJob, Policy, Priority, Progress, Start, shortened,
};
pub use rules::{Limit, Rate, Rules};
pub use team::Team;

/// Visits every request of the crate, so that tests and fuzzing forget none.
pub fn each_request(visitor: &mut impl RequestVisitor) {
    requests::each_request(visitor);
    work::each_request(visitor);
}
