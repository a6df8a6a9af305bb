//! The processor time and the memory of a node and its daemons (proc(5)).
//!
//! Nodes report counters. A reader derives rates from two reports, so an idle node measures nothing.

use std::fs::read_to_string;
use std::sync::LazyLock;

use net_daemons::{DaemonHost, Progress};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// `USER_HZ` is 100 on Linux.
const TICK_MS: u64 = 10;

static FIRST_REPORT: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The resources of a node's process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    /// The time of the report, in milliseconds of a monotonic clock.
    pub clock_ms: u64,
    /// Processor time since the start. Absent without `/proc`.
    pub cpu_ms: Option<u64>,
    /// Resident memory. Absent without `/proc`.
    pub memory_bytes: Option<u64>,
    /// The daemons that run here.
    pub daemons: Vec<DaemonUsage>,
}

/// The resources of a daemon, as its host counts them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DaemonUsage {
    /// Its name.
    pub name: String,
    /// Thousandths of a core, over the last half minute.
    pub millicores: u64,
    /// Bytes of the state that this host has saved last; 0 before that.
    pub state_bytes: u64,
    /// Events that this host has handled.
    pub events: u64,
    /// Events of all inputs that it has passed.
    pub read: u64,
}

/// The resident memory of this process, where Linux tells it.
pub fn memory_bytes() -> Option<u64> {
    let status = read_to_string("/proc/self/status").ok()?;
    let kib: u64 = status.split_once("\nVmRSS:")?.1.split_whitespace().next()?.parse().ok()?;
    Some(kib * 1_024)
}

fn cpu_ms() -> Option<u64> {
    let stat = read_to_string("/proc/self/stat").ok()?;
    let user_and_system = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    user_and_system.map(|ticks| Some(ticks.parse::<u64>().ok()? * TICK_MS)).sum()
}

impl Usage {
    pub(super) fn measure(host: Option<&DaemonHost>) -> Self {
        let daemon = |(name, progress): (String, Progress)| DaemonUsage {
            name: super::short(&name),
            millicores: (progress.cpu_percent * 10.0) as u64,
            state_bytes: progress.state_bytes,
            events: progress.events,
            read: progress.read.into_iter().fold(0, u64::saturating_add),
        };
        let hosted = host.into_iter().flat_map(DaemonHost::hosted);
        Self {
            clock_ms: FIRST_REPORT.elapsed().as_millis() as u64,
            cpu_ms: cpu_ms(),
            memory_bytes: memory_bytes(),
            daemons: hosted
                .filter(|(_, progress)| progress.phase != "standby")
                .map(daemon)
                .collect(),
        }
    }
}
