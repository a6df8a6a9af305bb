//! Runs the commands of jobs, in a sandbox and within limits.
//!
//! ```text
//! worker ─┬─ keeper ── bwrap ── init ── the job's processes
//!         └─ janitor
//! ```
//!
//! A [`Runner`] lives in the worker. It fetches secrets, archives and images, and passes output on to the job's
//! log. For each attempt it starts the same program again as a *keeper*, so `main` must call [`keep_if_asked`]
//! first. The keeper has no token. It builds the sandbox, watches the limits and packs the results. The
//! *janitor* is a shell script that cleans up if the keeper or the worker is killed.
//!
//! Invariants: a submitted command runs without a sandbox only if [`Options::sandbox`] is `None`; a runner with
//! a sandbox has tested it; [`Runner::description`] names each limit that the kernel does not enforce.

mod archive;
mod attempt;
mod boot;
mod cgroup;
mod files;
mod images;
mod janitor;
mod keeper;
mod keeper_handle;
pub mod limits;
mod mask;
mod options;
mod paths;
mod runner;
mod user;

pub use keeper::{GRACE, is_termination, keep_if_asked};
pub use options::{Isolation, Limits, Mount, Options, Sandbox};
pub use runner::{Runner, StartError};
pub use user::User;
