//! The status that a node reports for a daemon that it hosts or stands by for.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::protocol::DaemonInfo;
use crate::record::Spec;

/// Seconds after which earlier work counts about a third.
const FADE_SECS: f64 = 30.0;

/// What a node does for a daemon.
#[derive(Clone, Debug, Default)]
pub(crate) struct Local {
    /// `starting`, `standby`, `running`, `degraded`, `unhealthy`, `waiting`, `crash loop` or `failed`.
    pub(crate) phase: &'static str,
    /// What was wrong last.
    pub(crate) reason: Option<String>,
    /// Events that were handled here as the host.
    pub(crate) events: u64,
    /// Whether the program has crashed here.
    pub(crate) has_crashed: bool,
    /// The reason of the last crash, until the next start has shown it.
    pub(crate) last_crash: Option<String>,
    /// The input and the event of its last crash, if that is known.
    pub(crate) crashed_at: Option<(u32, u64)>,
    /// Number of the last record of the history whose events the program has handled.
    pub(crate) done: Option<u64>,
    /// For each input, the next event. The history lags behind it where other replicas get the events.
    pub(crate) read: Vec<u64>,
    /// Bytes of the last state that was saved here.
    pub(crate) state_bytes: u64,
    /// Since when this node is the host, and what is wanted of the daemon.
    pub(crate) hosting: Option<(Instant, Arc<Spec>)>,
    pub(crate) busy: BusyTime,
    /// The status of the daemon while it sleeps.
    pub(crate) asleep: Option<Arc<DaemonInfo>>,
}

/// The time that a program has worked lately, as an exponential moving average.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BusyTime {
    begun: Instant,
    at: Instant,
    secs: f64,
}

impl Default for BusyTime {
    fn default() -> Self {
        Self { begun: Instant::now(), at: Instant::now(), secs: 0.0 }
    }
}

fn fade(time: Duration) -> f64 {
    (-time.as_secs_f64() / FADE_SECS).exp()
}

impl BusyTime {
    pub(super) fn add(&mut self, from: Instant, now: Instant) {
        (self.secs, self.at) = (self.secs * fade(now - self.at) + (now - from).as_secs_f64(), now);
    }

    /// Percent of one core.
    pub(crate) fn percent(&self, now: Instant) -> f64 {
        let window = (FADE_SECS * (1.0 - fade(now - self.begun))).max(1.0);
        (100.0 * self.secs * fade(now - self.at) / window).min(100.0)
    }
}
