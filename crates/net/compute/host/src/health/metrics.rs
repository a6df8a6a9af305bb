//! Exports the health verdict as Prometheus metrics.
//!
//! A scrape cannot wait for other nodes. So the first scrape reports `unknown`, and the node then refreshes the
//! verdict in the background while scrapes continue.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use net_health::{LastBackup, Question, Status, Verdict};
use net_metrics::Families;
use net_types::lock;
use prometheus::core::Collector;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use super::limits::{METRICS_DEMAND, METRICS_INTERVAL};
use super::{Inner, Monitor};

#[derive(Default)]
pub(super) struct Scrapes {
    /// The last reading, while a task keeps the verdict up to date.
    last: Option<Instant>,
    verdict: Verdict,
}

impl Monitor {
    /// The verdict as metrics. Call it within a tokio runtime.
    pub fn collector(&self) -> Box<dyn Collector> {
        let weak = Arc::downgrade(&self.0);
        let runtime = Handle::current();
        net_metrics::collector("health", move |out| {
            let Some(inner) = weak.upgrade() else { return };
            let mut scrapes = lock(&inner.scrapes);
            if scrapes.last.replace(Instant::now()).is_none() {
                runtime.spawn(refresh(weak.clone()));
            }
            measure(&scrapes.verdict, out);
        })
    }
}

async fn refresh(weak: Weak<Inner>) {
    while let Some(monitor) = weak.upgrade().map(Monitor) {
        let verdict = monitor.verdict(&Question::default()).await;
        {
            let mut scrapes = lock(&monitor.0.scrapes);
            if scrapes.last.is_none_or(|last| last.elapsed() > METRICS_DEMAND) {
                *scrapes = Scrapes::default();
                return;
            }
            scrapes.verdict = verdict;
        }
        drop(monitor);
        sleep(METRICS_INTERVAL).await;
    }
}

fn measure(verdict: &Verdict, out: &mut Families) {
    let states = Status::ALL.map(|status| (status.name(), f64::from(status == verdict.status)));
    out.gauges(
        "net_health_status",
        "The verdict about all nodes: 1 for its status.",
        "status",
        states,
    );
    let mut faults = BTreeMap::<&str, f64>::new();
    verdict.faults.iter().for_each(|fault| *faults.entry(&fault.system).or_default() += 1.0);
    out.gauges("net_health_faults", "Faults of each system that has some.", "system", faults);
    let nodes = verdict.nodes.iter().map(|node| (&*node.name, f64::from(node.is_up)));
    out.gauges("net_health_node_up", "Whether a node answers this one.", "machine", nodes);
    if let Some(count) = verdict.machines_may_fail() {
        let help = "Machines that may fail now without stopping the cluster.";
        out.gauge("net_health_machines_may_fail", help, count as f64);
    }
    let seconds = match verdict.last_backup {
        LastBackup::Unknown => return,
        LastBackup::Never => f64::INFINITY,
        LastBackup::AgeMs(ms) => (ms / 1_000) as f64,
    };
    let help = "Age of the last complete backup; infinite if there is none.";
    out.gauge("net_health_backup_age_seconds", help, seconds);
}
