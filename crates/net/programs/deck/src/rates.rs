//! Rates from the counters of two answers, and the lag of daemons.
//!
//! Invariant: a silent node, a restart or a move gives no rate, and never the rate 0.

use std::collections::BTreeMap;

use net_host::activity::{DaemonRow, DaemonUsage};

use crate::Id;
use crate::mesh::Mesh;

#[derive(Clone, Debug)]
struct Sample {
    clock_ms: u64,
    count: u64,
    per_second: Option<u64>,
}

/// The numbers of the nodes that answer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rates {
    /// By the node that counts: its processor time in milliseconds, and the events of its daemons and logs.
    samples: BTreeMap<(u64, Id), Sample>,
    daemons: BTreeMap<(u64, String), DaemonUsage>,
    /// The next event of each log, by name.
    ends: BTreeMap<String, u64>,
}

impl Sample {
    fn rate_until(&self, clock_ms: u64, count: u64) -> Option<u64> {
        match clock_ms.checked_sub(self.clock_ms)? {
            // The node has repeated its answer.
            0 => self.per_second,
            ms => Some(
                count.checked_sub(self.count)?.saturating_mul(1_000).saturating_add(ms / 2) / ms,
            ),
        }
    }
}

impl Rates {
    /// The numbers after the next answer.
    pub(crate) fn after(&self, mesh: &Mesh) -> Self {
        let mut next = Self::default();
        for node in &mesh.nodes {
            let Some(activity) = node.current() else { continue };
            let usage = &activity.usage;
            let clock_ms = activity.usage.clock_ms;
            let daemons = usage.daemons.iter().map(|it| (Id::Daemon(it.name.clone()), it.events));
            let logs =
                activity.logs.iter().filter_map(|it| Some((Id::Log(it.id.clone()), it.next?)));
            for (id, count) in
                daemons.chain(logs).chain(usage.cpu_ms.map(|ms| (Id::Node(node.id), ms)))
            {
                let key = (node.id, id);
                let per_second =
                    self.samples.get(&key).and_then(|last| last.rate_until(clock_ms, count));
                next.samples.insert(key, Sample { clock_ms, count, per_second });
            }
            next.daemons
                .extend(usage.daemons.iter().map(|it| ((node.id, it.name.clone()), it.clone())));
            next.ends
                .extend(activity.logs.iter().filter_map(|it| Some((it.name.clone(), it.next?))));
        }
        next
    }

    /// Events per second of a daemon or a log on a node; thousandths of a core for the node itself.
    pub(crate) fn of(&self, node: u64, id: Id) -> Option<u64> {
        self.samples.get(&(node, id))?.per_second
    }

    pub(crate) fn usage(&self, daemon: &DaemonRow) -> Option<&DaemonUsage> {
        self.daemons.get(&(daemon.host?, daemon.name.clone()))
    }

    /// Events that wait for a daemon. Nodes answer at different moments, so a busy daemon's lag is an estimate.
    pub(crate) fn lag(&self, daemon: &DaemonRow) -> Option<u64> {
        let end = daemon
            .inputs
            .iter()
            .try_fold(0_u64, |sum, log| sum.checked_add(*self.ends.get(log)?))?;
        let read = daemon.read.max(self.usage(daemon).map_or(0, |usage| usage.read));
        (daemon.more_inputs == 0).then_some(end.saturating_sub(read))
    }
}
