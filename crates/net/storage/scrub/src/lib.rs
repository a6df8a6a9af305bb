//! Schedules scrubs: passes that read all data of a store to find damage.
//!
//! A store implements [`Source`], which reads and repairs, and runs a [`Scrub`]. A pass runs once a week at a
//! limited rate, or at full speed after [`Control::start`]. Its position is stored on disk, so a node that
//! restarts often still reads everything.
//!
//! Invariant: a pass that a newer pass has replaced changes neither the status nor the position.

pub mod limits;
mod state;
mod task;
#[cfg(test)]
mod tests;

pub use state::{Control, ScrubStatus, State};
pub use task::{Pass, Scrub, Source};
