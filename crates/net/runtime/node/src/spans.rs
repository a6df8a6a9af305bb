//! Spans of the work that a node does for traced requests. An exporter takes them from here.
//!
//! Invariants: a node begins no trace, and records only traces that their caller samples. Recording never
//! waits: a full queue drops the span.

use std::sync::OnceLock;
use std::sync::mpsc::SyncSender;
use std::time::SystemTime;

use crate::TraceContext;

static EXPORTER: OnceLock<SyncSender<Span>> = OnceLock::new();

/// A step of a trace.
#[derive(Clone, Debug)]
pub struct Span {
    /// The span that has caused it.
    pub parent: TraceContext,
    /// The operation and its object, such as `store orders`.
    pub name: String,
    /// When it began.
    pub start: SystemTime,
    /// When it ended.
    pub end: SystemTime,
    /// Why it failed.
    pub error: Option<String>,
}

/// Sends the spans of this process to an exporter. Only the first call counts.
pub fn export_to(queue: SyncSender<Span>) {
    EXPORTER.get_or_init(|| queue);
}

/// Whether spans are exported. Otherwise callers need not look for traces.
pub fn is_enabled() -> bool {
    EXPORTER.get().is_some()
}

/// Records a span that ends now, below the span that a W3C `traceparent` names.
pub fn record(traceparent: &str, name: String, start: SystemTime, error: Option<String>) {
    if let Some(exporter) = EXPORTER.get()
        && let Ok(parent) = TraceContext::parse(traceparent)
        && parent.flags & 1 == 1
    {
        let end = SystemTime::now();
        // The start may come from the clock of another node.
        let _ = exporter.try_send(Span { parent, name, start: start.min(end), end, error });
    }
}
