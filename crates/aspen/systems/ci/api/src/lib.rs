//! The client API of CI pipelines. `aspen-ci-server` runs them.
//!
//! A [`Pipeline`] is the content of `.aspen/ci.json`. A [`Run`] is one execution of it for a commit.
//! [`Pipeline::advance`] decides what a run does next.
//!
//! Invariant: nothing here performs I/O or reads a clock.

mod fields;
mod glob;
pub mod limits;
mod parse;
mod pipeline;
mod plan;
pub mod requests;
mod run;

pub use glob::Glob;
pub use parse::DEFAULT_NAME;
pub use pipeline::{Cache, JobSpec, NixBuild, Pipeline, Triggers};
pub use plan::Stop;
pub use run::{
    Archive, CacheLevel, FileError, JobState, Run, RunJob, RunStatus, RunSummary, SavedCache,
    Trigger, cut, short_name,
};
