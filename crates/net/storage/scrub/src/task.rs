//! The background task that runs the scrub passes of a store.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use net_reconcile::Task;
use net_types::UnixMillis;
use tokio::time::{Instant, timeout};

use crate::limits::{LEAST_SCRUBBED_BYTES, SCRUB_BYTES_PER_SECOND};
use crate::{Control, State};

/// Time between two checks whether a pass is due, and until the next attempt after an error.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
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
    saved: Option<Instant>,
}

impl<P: Clone + Default> Pass<P> {
    /// Counts a read, saves the position now and then, and keeps the pace. Returns `false` if another pass has
    /// replaced this one.
    pub async fn read(&mut self, source: &impl Source<Position = P>, bytes: u64) -> bool {
        let control = self.control.clone();
        let asked = control.asked.notified();
        self.state.status.bytes += bytes;
        if !self.show() {
            return false;
        }
        if self.saved.is_none_or(|at| at.elapsed() >= SAVE_TIME) {
            self.save(source).await;
        }
        self.burst_bytes += bytes.max(LEAST_SCRUBBED_BYTES);
        if self.state.is_urgent || self.burst_bytes < BURST_BYTES {
            return true;
        }
        let us = std::mem::take(&mut self.burst_bytes) * 1_000_000 / SCRUB_BYTES_PER_SECOND;
        timeout(Duration::from_micros(us), asked).await.is_err()
    }

    /// A failed write is not repeated at once, since a full disk would slow each read down.
    async fn save(&mut self, source: &impl Source<Position = P>) -> bool {
        self.saved = Some(Instant::now());
        source.save(self.state.clone()).await
    }

    fn show(&self) -> bool {
        self.control.with(|shown| {
            let is_current = shown.status.pass == self.state.status.pass;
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
    /// Whether the disk has the time of the next pass.
    is_saved: bool,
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
            let _ = timeout(CHECK_INTERVAL, asked).await;
        }
        Duration::ZERO
    }
}

impl<S: Source> Scrub<S> {
    /// A task that takes the date from `clock`.
    pub fn new(source: S, control: Arc<Control<S::Position>>, clock: fn() -> UnixMillis) -> Self {
        let state = control.with(|state| state.clone());
        let pass = Pass { state, control, burst_bytes: 0, saved: None };
        Self { source, pass, clock, started: Instant::now(), is_saved: false }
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
            if !self.is_saved && self.started.elapsed() >= CHECK_INTERVAL {
                self.is_saved = self.pass.save(&self.source).await;
            }
            return Ok(false);
        }
        let has_more = self.source.step(&mut self.pass).await?;
        if !has_more {
            self.pass.state.end((self.clock)().0);
        }
        if self.pass.show() && !has_more {
            self.is_saved = self.pass.save(&self.source).await;
        }
        Ok(true)
    }
}
