//! The package for programs in Rust, and the core of the packages for all other languages.
//!
//! [`connect`] gives a [`Handle`] with everything that its token allows. Keys are text, values are bytes.
//! Errors are `net-sdk` errors with the cluster's own code. Bindings begin with [`Engine`].
//!
//! Invariants: dropping a future cancels its work; a write that fails with
//! [`ErrorKind::TimedOut`] may have happened, any other failed write has not.

mod backend;
mod cluster;
mod error;
mod handle;
mod job_worker;
pub mod jobs;
mod lease;
mod lock;
mod queue;
mod schedules;
mod secrets;
mod sql;
mod surface;
mod transaction;
mod users;
mod watch;
mod worker;

pub use cluster::{Cluster, Entry, Scan};
pub use handle::{Handle, connect};
pub use lease::Lease;
pub use lock::{Lock, LockOptions};
pub use net_sdk::{
    ConsumeOptions, Error, ErrorKind, GroupOptions, Metadata, Node, Outcome, Position,
    StartOptions, Use,
};
pub use queue::{EnqueueOptions, Message, Queue};
pub use surface::{Engine, Surface, job_surface, surface};
pub use transaction::{Committed, Condition, Step};
pub use watch::{Change, Watch};
pub use worker::Worker;
