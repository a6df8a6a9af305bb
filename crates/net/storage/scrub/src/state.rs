//! The progress of a scrub: the position on disk, and the status for operators.

use std::sync::Mutex;

use net_metrics::Families;
use net_types::lock;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::limits::SCRUB_INTERVAL;

/// The pass that runs on a node, or else its last pass. An item is a blob or the replica of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubStatus {
    /// The number of the pass, from 1 on.
    pub pass: u64,
    /// Whether a pass runs.
    pub is_running: bool,
    /// When the last whole pass ended, Unix milliseconds.
    pub ended_ms: Option<u64>,
    /// Items that the pass has read.
    pub items: u64,
    /// Bytes that it has read.
    pub bytes: u64,
    /// Items that it has found damaged.
    pub damaged: u64,
    /// How many of these are repaired.
    pub repaired: u64,
}

impl ScrubStatus {
    /// Whether this is the pass with a number, or a later one. A restart may bring an earlier pass back, whose
    /// counts say nothing about new damage.
    pub fn covers(self, pass: u64) -> bool {
        self.pass >= pass
    }

    /// Adds the metrics whose names begin with `PREFIX_scrub_`.
    pub fn measure(self, prefix: &str, out: &mut Families) {
        let ended = self.ended_ms.unwrap_or(0) as f64 / 1e3;
        for (name, help, value) in [
            ("running", "1 while a scrub runs.", f64::from(self.is_running)),
            ("repaired", "Repairs of the running or the last scrub.", self.repaired as f64),
            ("timestamp_seconds", "When the last whole scrub ended, or 0.", ended),
        ] {
            out.gauge(&format!("{prefix}_scrub_{name}"), help, value);
        }
    }
}

/// The scrub as a store saves it. `P` is the position of a pass, and begins with its default.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct State<P> {
    /// The counts of the pass.
    pub status: ScrubStatus,
    /// Where the pass continues.
    pub position: P,
    /// Whether an operator has asked for the pass.
    pub(crate) is_urgent: bool,
    /// When the time until the next pass began, Unix milliseconds.
    since_ms: u64,
}

impl<P: Default> State<P> {
    /// The state of a store that was created at this time, Unix milliseconds.
    pub fn new(since_ms: u64) -> Self {
        let status = ScrubStatus::default();
        Self { status, position: P::default(), is_urgent: false, since_ms }
    }

    fn begin(&mut self, is_urgent: bool) {
        let pass = self.status.pass.saturating_add(1);
        let ended_ms = self.status.ended_ms;
        let status = ScrubStatus { pass, is_running: true, ended_ms, ..ScrubStatus::default() };
        *self = Self { status, is_urgent, ..Self::new(self.since_ms) };
    }

    /// A time far in the future came from a wrong clock, so it makes a pass due as well.
    pub(crate) fn begin_if_due(&mut self, now_ms: u64) {
        let is_due = u128::from(now_ms.abs_diff(self.since_ms)) >= SCRUB_INTERVAL.as_millis();
        if is_due && !self.status.is_running {
            self.begin(false);
        }
    }

    pub(crate) fn end(&mut self, now_ms: u64) {
        self.since_ms = now_ms;
        (self.status.is_running, self.status.ended_ms) = (false, Some(now_ms));
    }
}

/// The scrub of a store, as others see and start it.
pub struct Control<P> {
    state: Mutex<State<P>>,
    pub(crate) asked: Notify,
}

impl<P: Default> Control<P> {
    /// Continues from a state.
    pub fn new(state: State<P>) -> Self {
        Self { state: state.into(), asked: Notify::new() }
    }

    /// Begins a pass at full speed, in place of any other. Returns its number, for [`ScrubStatus::covers`].
    pub fn start(&self) -> u64 {
        let mut state = lock(&self.state);
        state.begin(true);
        self.asked.notify_waiters();
        state.status.pass
    }

    /// The counts of the running or the last pass.
    pub fn status(&self) -> ScrubStatus {
        lock(&self.state).status
    }

    /// Reads or changes the state. A running pass overwrites a change with its next step.
    pub fn with<T>(&self, change: impl FnOnce(&mut State<P>) -> T) -> T {
        change(&mut lock(&self.state))
    }
}
