//! The [`Fold`] trait, which turns the events of a log into state, and a state's position in its log.
//!
//! Invariant: the same events give the same state, on every node and from every snapshot.

use std::collections::BTreeSet;
use std::ops::Range;

use net_redex::Event;
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

use crate::{SavedState, SnapshotError};

/// Maximum number of skipped events that are remembered, the newest.
const MAX_SKIPPED: usize = 4_096;
/// Maximum number of recoveries of the log that are remembered, the newest.
const MAX_GAPS: usize = 64;

/// Why an event cannot be applied.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct FoldError(pub String);

/// State that events change.
///
/// It must depend on the events alone: no clock, no random numbers, nothing else that differs between nodes.
pub trait Fold: Default + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// Names the state in saved files.
    const NAME: &str;
    /// The version of the state's form. Raise it when saved states can no longer be read.
    const VERSION: u32 = 1;

    /// Applies an event. One that fails must leave the state as it was.
    fn apply(&mut self, event: &Event) -> Result<(), FoldError>;

    /// Whether the state can begin with this event although earlier ones were dropped from the log.
    fn begins_with(event: &Event) -> bool {
        event.seq == 0
    }
}

/// What happens with an event that cannot be applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnError {
    /// The state stays as it is before the event.
    #[default]
    Stop,
    /// The event is left out, and listed as skipped.
    Skip,
}

/// A state and its position in the log.
#[derive(Debug, Default)]
pub struct Positioned<F> {
    /// The state.
    pub state: F,
    /// Sequence number after the last event that was applied or skipped.
    pub next: u64,
    /// Events that were skipped, at most the newest 4,096.
    pub skipped: BTreeSet<u64>,
    /// Numbers that recoveries have left unused, as far as this process has seen them. They are not saved.
    pub gaps: Vec<Range<u64>>,
}

impl<F: Fold> Positioned<F> {
    /// Applies the next event. Earlier events are ignored. It is an error if the log has dropped events that
    /// the state lacks, or has lost events that the state has.
    pub fn take(&mut self, event: &Event, on_error: OnError) -> Result<(), FoldError> {
        if event.seq < self.next {
            return Ok(());
        }
        let next = self.next;
        let follows = event.follows;
        if follows > next && !F::begins_with(event) {
            return Err(FoldError(format!(
                "the events from {next} to {} were dropped",
                follows - 1
            )));
        }
        if follows < next && next < event.seq {
            return Err(FoldError(format!("a recovery has lost the events from {follows} on")));
        }
        if follows < event.seq {
            self.gaps.push(follows..event.seq);
            self.gaps.drain(..self.gaps.len().saturating_sub(MAX_GAPS));
        }
        if let Err(error) = self.state.apply(event) {
            if on_error == OnError::Stop {
                return Err(error);
            }
            self.skipped.insert(event.seq);
            if self.skipped.len() > MAX_SKIPPED {
                self.skipped.pop_first();
            }
        }
        self.next = event.seq + 1;
        Ok(())
    }

    /// The state in a form that every language reads; `log` is the id of its log.
    pub fn save(&self, log: &str) -> Result<SavedState, SnapshotError> {
        let state = serde_json::to_vec(&(&self.state, &self.skipped))
            .map_err(|error| SnapshotError::State(error.to_string()))?;
        let name = F::NAME.to_owned();
        let version = F::VERSION;
        Ok(SavedState { name, version, log: log.to_owned(), next: self.next, state: state.into() })
    }

    /// Continues from a saved state.
    pub fn load(saved: &SavedState) -> Result<Self, SnapshotError> {
        if (&saved.name[..], saved.version) != (F::NAME, F::VERSION) {
            return Err(SnapshotError::Form {
                found: format!("{} version {}", saved.name, saved.version),
                expected: format!("{} version {}", F::NAME, F::VERSION),
            });
        }
        let (state, skipped) = serde_json::from_slice(&saved.state)
            .map_err(|error| SnapshotError::State(error.to_string()))?;
        Ok(Self { state, next: saved.next, skipped, gaps: Vec::new() })
    }
}
