//! Runs the passes of a store.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use net_reconcile::Task;
use net_types::UnixMillis;
use tokio::time::{Instant, timeout};

use crate::limits::{LEAST_SCRUBBED_BYTES, SCRUB_BYTES_PER_SECOND};
use crate::{Control, State};

/// Time between two looks whether a pass is due, and until the next attempt after an error.
const LOOK: Duration = Duration::from_secs(60);
/// Time between two writes of the position.
const SAVE_TIME: Duration = Duration::from_secs(10);
/// Bytes between two pauses.
const BURST_BYTES: u64 = 1 << 20;

/// A store that can be scrubbed.
pub trait Source: Send + Sync + 'static {
    /// Where a pass continues.
    type Position: Clone + Default + Send + Sync + 'static;
    /// Why a step failed. It is repeated after a minute.
    type Error: Display + Send;

    /// Reads and repairs a little, and moves the position on. Returns whether there is more.
    fn step(
        &self,
        pass: &mut Pass<Self::Position>,
    ) -> impl Future<Output = Result<bool, Self::Error>> + Send;

    /// Writes the state to the disk, and returns whether it did. A scrub works on a full disk too, and then
    /// begins again after a restart.
    fn save(&self, state: State<Self::Position>) -> impl Future<Output = bool> + Send;
}

/// A running pass.
pub struct Pass<P> {
    /// Its counts and its position. Others see them after each read and each step.
    pub state: State<P>,
    control: Arc<Control<P>>,
    /// Bytes since the last pause.
    burst_bytes: u64,
}

impl<P: Clone + Default> Pass<P> {
    /// Counts a read, and keeps the pace. Returns `false` if another pass has taken the place of this one.
    pub async fn read(&mut self, bytes: u64) -> bool {
        let control = self.control.clone();
        let asked = control.asked.notified();
        self.state.status.bytes += bytes;
        if !self.show() {
            return false;
        }
        self.burst_bytes += bytes.max(LEAST_SCRUBBED_BYTES);
        if self.state.is_urgent || self.burst_bytes < BURST_BYTES {
            return true;
        }
        let us = std::mem::take(&mut self.burst_bytes) * 1_000_000 / SCRUB_BYTES_PER_SECOND;
        timeout(Duration::from_micros(us), asked).await.is_err()
    }

    fn show(&self) -> bool {
        self.control.with(|shown| {
            let is_current = shown.pass == self.state.pass;
            if is_current {
                shown.clone_from(&self.state);
            }
            is_current
        })
    }
}

/// The task that scrubs a store.
pub struct Scrub<S: Source> {
    source: S,
    pass: Pass<S::Position>,
    clock: fn() -> UnixMillis,
    started: Instant,
    saved: Option<Instant>,
}

impl<S: Source> Task for Scrub<S> {
    async fn reconcile(&mut self) -> Duration {
        let control = self.pass.control.clone();
        let asked = control.asked.notified();
        let has_more = self.step().await.unwrap_or_else(|error| {
            tracing::warn!(target: "net::scrub", %error, "the scrub cannot read; retrying in a minute");
            false
        });
        if !has_more {
            let _ = timeout(LOOK, asked).await;
        }
        Duration::ZERO
    }
}

impl<S: Source> Scrub<S> {
    /// A task that takes the date from `clock`.
    pub fn new(source: S, control: Arc<Control<S::Position>>, clock: fn() -> UnixMillis) -> Self {
        let pass = Pass { state: control.with(|state| state.clone()), control, burst_bytes: 0 };
        Self { source, pass, clock, started: Instant::now(), saved: None }
    }

    /// Does the next step of a pass, if one is due. Returns whether the pass continues.
    async fn step(&mut self) -> Result<bool, S::Error> {
        let now_ms = (self.clock)().0;
        self.pass.state = self.pass.control.with(|state| {
            state.begin_if_due(now_ms);
            state.clone()
        });
        if !self.pass.state.status.is_running {
            // The time until the first pass must not begin again with each start.
            if self.saved.is_none() && self.started.elapsed() >= LOOK {
                self.save().await;
            }
            return Ok(false);
        }
        let has_more = self.source.step(&mut self.pass).await?;
        if !has_more {
            self.pass.state.end((self.clock)().0);
        }
        let is_save_due = !has_more || self.saved.is_none_or(|at| at.elapsed() >= SAVE_TIME);
        if self.pass.show() && is_save_due {
            self.save().await;
        }
        Ok(true)
    }

    async fn save(&mut self) {
        if self.source.save(self.pass.state.clone()).await {
            self.saved = Some(Instant::now());
        }
    }
}
