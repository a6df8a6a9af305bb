//! Checks that a quiet log is still reachable. A waiting reader cannot tell an idle log from an unreachable
//! log.
//!
//! Invariant: at most one probe per log is in flight, and only while no events arrive.

use tokio::task::JoinSet;

use crate::world::{Fault, Journal};

/// Tells a quiet log from an unreachable log.
#[derive(Default)]
pub(crate) struct Probe {
    /// Asks whether the log has events from a position on.
    asked: JoinSet<Result<bool, Fault>>,
    answer: Option<Result<bool, Fault>>,
    /// The reader's position at the last look.
    next: Option<u64>,
}

impl Probe {
    /// Whether the last answer was that the reader has all events.
    pub(crate) fn is_at_end(&self) -> bool {
        self.answer == Some(Ok(false))
    }

    /// Looks at a log whose reader has got the events before `next`, and has none ready if it `is_idle`.
    /// Returns why they do not arrive. Time must pass between two checks.
    pub(crate) fn check<L: Journal>(&mut self, log: &L, next: u64, is_idle: bool) -> Option<Fault> {
        if self.next.replace(next) != Some(next) || !is_idle {
            (self.asked, self.answer) = (JoinSet::new(), None);
            return None;
        }
        // The reader had the time between two checks to get them.
        let is_late = self.answer == Some(Ok(true));
        if let Some(Ok(answer)) = self.asked.try_join_next() {
            self.answer = Some(answer);
        }
        if self.asked.is_empty() {
            let log = log.clone();
            self.asked.spawn(async move {
                // Events may have been dropped before they were read.
                Ok(log.end().await? > next && log.first().await? < log.end().await?)
            });
        }
        match &self.answer {
            Some(Err(fault)) => Some(fault.clone()),
            Some(Ok(true)) if is_late => {
                Some(Fault::Passing(format!("event {next} does not arrive")))
            }
            Some(Ok(_)) | None => None,
        }
    }
}
