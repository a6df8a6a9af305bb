//! Jobs for programs: submitting them, waiting for them, and working on them.
//!
//! ```no_run
//! # async fn example(client: aspen_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! use aspen_jobs::work::Outcome;
//! use aspen_worker::{Worker, WorkerOptions};
//!
//! let worker = Worker::start(client, WorkerOptions::of("resize".parse()?))?;
//! while let Some(task) = worker.next().await? {
//!     task.log(b"resizing\n");
//!     let result = task.data().clone();
//!     task.finish(Outcome::Completed { result }).await;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! The same code runs in a client and in a node ([`Link`]).
//!
//! Invariants: a worker keeps each job that it has got with heartbeats, until the cluster has its outcome; it
//! outlasts any outage of the cluster, and never has more jobs than slots.

mod archives;
mod clock;
mod jobs;
pub mod limits;
mod link;
mod packer;
mod task;
mod worker;

pub use archives::{store_archive, store_image};
pub use jobs::{submit, wait};
pub use link::{Link, retry};
pub use packer::{Packer, explained};
pub use task::{Interruption, Task};
pub use worker::{Worker, WorkerOptions};
