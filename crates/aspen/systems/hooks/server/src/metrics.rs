//! The leader's metrics for hooks. The metrics of the jobs `hook:NAME` count their deliveries.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use net_types::lock;
use prometheus::core::Collector;

use crate::Hooks;
use crate::supervisor::Health;

pub(crate) fn collector(hooks: Arc<Hooks>) -> Box<dyn Collector> {
    net_metrics::collector("aspen_hooks", move |families| {
        if !hooks.site.member.is_leader() {
            return;
        }
        let all = lock(&hooks.health);
        let each = |value: fn(&Health) -> u64| {
            all.iter().map(move |(name, of)| (name.as_str(), value(of)))
        };
        let gauge = |value| each(value).map(|(name, value)| (name, value as f64));
        let help = "Events that have become jobs. Only the leader reports hooks.";
        families.counters(
            "aspen_hook_events_total",
            help,
            "hook",
            each(|of| of.events.load(Relaxed)),
        );
        let help = "How often the source dropped events before the hook had read them.";
        families.counters("aspen_hook_gaps_total", help, "hook", each(|of| of.gaps.load(Relaxed)));
        let help = "1 while the hook reads no events.";
        families.gauges(
            "aspen_hook_waiting",
            help,
            "hook",
            gauge(|of| lock(&of.problem).is_some().into()),
        );
        let help = "Calls that have failed since the last success.";
        families.gauges(
            "aspen_hook_failures",
            help,
            "hook",
            gauge(|of| of.failures.load(Relaxed).into()),
        );
    })
}
