//! Counts DNS queries for metrics.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aspen_api::service::{Family, Routes, Service};
use aspen_dns::DnsService;
use net_metrics::collector;
use prometheus::core::Collector;

/// The numbers of queries, for metrics.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) udp: AtomicU64,
    pub(crate) tcp: AtomicU64,
    /// Queries that resolvers were asked about.
    pub(crate) forwarded: AtomicU64,
    /// Queries without an answer, as too many were waiting.
    pub(crate) dropped: AtomicU64,
}

pub(crate) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

/// The service with the metrics of the DNS port.
pub(crate) struct CountedService {
    pub(crate) service: Arc<DnsService>,
    pub(crate) counts: Arc<Counts>,
}

impl Service for CountedService {
    fn family(&self) -> Family {
        self.service.family()
    }

    fn routes(self: Arc<Self>) -> Routes {
        self.service.clone().routes()
    }

    fn collectors(&self) -> Vec<Box<dyn Collector>> {
        let counts = self.counts.clone();
        vec![collector("aspen_dns", move |families| {
            let value = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
            let transports = [("udp", value(&counts.udp)), ("tcp", value(&counts.tcp))];
            families.counters("aspen_dns_queries_total", "DNS queries.", "transport", transports);
            let forwarded = "DNS queries that resolvers were asked about.";
            families.counter("aspen_dns_forwarded_total", forwarded, value(&counts.forwarded));
            let dropped = "DNS queries without an answer, as too many were waiting.";
            families.counter("aspen_dns_dropped_total", dropped, value(&counts.dropped));
        })]
    }
}
