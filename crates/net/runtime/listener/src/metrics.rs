//! The metrics of listeners, one set for each listener under the label `listener`.

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts};

/// The metrics of all listeners.
#[derive(Clone)]
pub(crate) struct ListenerMetrics {
    connections: IntGaugeVec,
    accepted: IntCounterVec,
    refused: IntCounterVec,
    evicted: IntCounterVec,
    pauses: IntCounterVec,
    tls_failures: IntCounterVec,
    received: IntCounterVec,
    sent: IntCounterVec,
    pub(crate) unauthenticated_bytes: IntGauge,
}

/// The metrics of one listener.
#[derive(Clone)]
pub(crate) struct Meter {
    /// Connections that hold a slot.
    pub(crate) connections: IntGauge,
    /// Connections that got a slot.
    pub(crate) accepted: IntCounter,
    /// Connections that were closed because all slots were busy.
    pub(crate) refused: IntCounter,
    /// Connections of unauthenticated clients and of idle clients that were closed to free a slot.
    pub(crate) evicted: IntCounter,
    /// Times that the system took no connections, as without a descriptor.
    pub(crate) pauses: IntCounter,
    /// TLS handshakes that failed or took too long.
    pub(crate) tls_failures: IntCounter,
    /// Bytes from clients, TLS included.
    pub(crate) received: IntCounter,
    /// Bytes to clients, TLS included.
    pub(crate) sent: IntCounter,
}

const LABEL: [&str; 1] = ["listener"];
const VALID: &str = "names and labels are constants that Prometheus allows";

fn counter(name: &str, help: &str) -> IntCounterVec {
    IntCounterVec::new(Opts::new(format!("net_listener_{name}"), help), &LABEL).expect(VALID)
}

impl ListenerMetrics {
    pub(crate) fn new() -> Self {
        let open = Opts::new("net_listener_connections", "Open connections.");
        let unauthenticated = "Memory charged to clients that have shown no credentials.";
        Self {
            connections: IntGaugeVec::new(open, &LABEL).expect(VALID),
            accepted: counter("accepted_total", "Connections accepted."),
            refused: counter("refused_total", "Connections closed because all slots were busy."),
            evicted: counter("evicted_total", "Unproven or idle connections closed to make space."),
            pauses: counter("accept_pauses_total", "Times that the system took no connections."),
            tls_failures: counter("tls_failures_total", "TLS handshakes that failed."),
            received: counter("received_bytes_total", "Bytes from clients."),
            sent: counter("sent_bytes_total", "Bytes to clients."),
            unauthenticated_bytes: IntGauge::new(
                "net_listener_unauthenticated_bytes",
                unauthenticated,
            )
            .expect(VALID),
        }
    }

    pub(crate) fn of(&self, listener: &str) -> Meter {
        let label = [listener];
        Meter {
            connections: self.connections.with_label_values(&label),
            accepted: self.accepted.with_label_values(&label),
            refused: self.refused.with_label_values(&label),
            evicted: self.evicted.with_label_values(&label),
            pauses: self.pauses.with_label_values(&label),
            tls_failures: self.tls_failures.with_label_values(&label),
            received: self.received.with_label_values(&label),
            sent: self.sent.with_label_values(&label),
        }
    }

    fn all(&self) -> [&dyn Collector; 9] {
        [
            &self.connections,
            &self.accepted,
            &self.refused,
            &self.evicted,
            &self.unauthenticated_bytes,
            &self.pauses,
            &self.tls_failures,
            &self.received,
            &self.sent,
        ]
    }
}

impl Collector for ListenerMetrics {
    fn desc(&self) -> Vec<&Desc> {
        self.all().into_iter().flat_map(Collector::desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        self.all().into_iter().flat_map(Collector::collect).collect()
    }
}
