//! The Rust core of the SDKs for all languages: a cluster's keys, locks, leases, queues and jobs.
//!
//! [`Cluster::connect`] uses the current context, or takes a ticket. Keys are text, values
//! are bytes. Errors are `net-sdk` errors with the cluster's own code. Bindings begin with [`Engine`].
//!
//! Invariants: dropping a future cancels its work; a write that fails with
//! [`ErrorKind::TimedOut`](net_sdk::ErrorKind::TimedOut) may have happened, any other failed write has not.

mod cluster;
mod error;
mod job_worker;
mod jobs;
mod lease;
mod lock;
mod queue;
mod schedules;
mod sql;
mod surface;
mod transaction;
mod watch;
mod worker;

pub use cluster::{Cluster, Entry, Scan};
pub use lease::Lease;
pub use lock::{Lock, LockOptions};
pub use queue::{EnqueueOptions, Message, Queue};
pub use surface::{Engine, Surface, job_surface, surface};
pub use transaction::{Committed, Condition, Step};
pub use watch::{Change, Watch};
pub use worker::Worker;
