//! A plugin's counters and log.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aspen_plugin_api::limits::MAX_PLUGIN_LOG_LINES;
use aspen_plugin_api::requests::{Count, LogLine};
use net_node::wall_clock;
use net_types::lock;
use net_wasm::Level;

macro_rules! counts {
    ($($name:ident,)*) => {
        /// The counters of one plugin.
        #[derive(Debug, Default)]
        pub(crate) struct Counts {
            $(pub(crate) $name: AtomicU64,)*
        }

        impl Counts {
            /// All of them, with their names.
            pub(crate) fn all(&self) -> Vec<(&'static str, u64)> {
                vec![$((stringify!($name), self.$name.load(Ordering::Relaxed))),*]
            }
        }
    };
}

counts! {
    request_count,
    success_count,
    error_count,
    total_duration_ns,
    max_duration_ns,
    last_request_epoch_ms,
    active_requests,
    traps,
    timeouts,
    fuel_exhausted,
    overloaded,
    permission_denied,
    prefix_denied,
    events_delivered,
    events_failed,
    events_dropped,
    timers_fired,
    instances,
    loads,
}

/// Adds one.
pub(crate) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

impl Counts {
    /// Notes the end of a request.
    pub(crate) fn finish(&self, took: Duration, is_success: bool) {
        let took = took.as_nanos() as u64;
        self.total_duration_ns.fetch_add(took, Ordering::Relaxed);
        self.max_duration_ns.fetch_max(took, Ordering::Relaxed);
        self.last_request_epoch_ms.store(wall_clock().0, Ordering::Relaxed);
        count(&self.request_count);
        count(if is_success { &self.success_count } else { &self.error_count });
    }

    /// All counts, and the mean time of a request.
    pub(crate) fn listed(&self) -> Vec<Count> {
        let requests = self.request_count.load(Ordering::Relaxed);
        let total = self.total_duration_ns.load(Ordering::Relaxed);
        let mean = ("avg_duration_ns", total.checked_div(requests).unwrap_or(0));
        let all = self.all().into_iter().chain([mean]);
        all.map(|(name, value)| Count { name: name.into(), value }).collect()
    }
}

/// The last lines that a plugin has logged on this node.
#[derive(Debug, Default)]
pub(crate) struct Log(Mutex<Lines>);

#[derive(Debug, Default)]
struct Lines {
    kept: VecDeque<LogLine>,
    written: u64,
}

impl Log {
    pub(crate) fn write(&self, level: Level, text: &str) {
        let level = match level {
            Level::Error => "error",
            Level::Warn => "warn",
            Level::Info => "info",
            Level::Debug => "debug",
        };
        let mut lines = lock(&self.0);
        lines.written += 1;
        let number = lines.written;
        let at_ms = wall_clock().0;
        let level = level.into();
        lines.kept.push_back(LogLine { number, at_ms, level, text: text.into() });
        if lines.kept.len() > MAX_PLUGIN_LOG_LINES {
            lines.kept.pop_front();
        }
    }

    /// The lines after a number.
    pub(crate) fn after(&self, number: u64) -> Vec<LogLine> {
        lock(&self.0).kept.iter().filter(|line| line.number > number).cloned().collect()
    }
}
