//! The metrics of an MCP server.

use core::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::Arc;

use net_metrics::collector;
use prometheus::core::Collector;

use crate::McpServer;

#[derive(Default)]
pub(crate) struct Counts {
    /// Calls by their end.
    pub(crate) succeeded: AtomicU64,
    pub(crate) failed: AtomicU64,
    pub(crate) cancelled: AtomicU64,
    /// Calls that were refused as too many.
    pub(crate) busy: AtomicU64,
    /// Requests over HTTP from a foreign host or page, or without the token.
    pub(crate) foreign: AtomicU64,
    /// Sessions that were refused as too many.
    pub(crate) sessions: AtomicU64,
}

impl McpServer {
    /// The counts for Prometheus; it outlives the server.
    pub fn collector(&self) -> Box<dyn Collector> {
        let shared = Arc::clone(&self.shared);
        collector("mcp", move |out| {
            let counts = &shared.counts;
            let rows = [
                ("succeeded", &counts.succeeded),
                ("failed", &counts.failed),
                ("cancelled", &counts.cancelled),
                ("busy", &counts.busy),
            ];
            let rows = rows.map(|(end, count)| (end, count.load(Relaxed)));
            out.counters("mcp_calls_total", "Calls of tools.", "end", rows);
            let rows = [("foreign", &counts.foreign), ("session", &counts.sessions)];
            let rows = rows.map(|(reason, count)| (reason, count.load(Relaxed)));
            out.counters(
                "mcp_refused_total",
                "Requests over HTTP that were refused.",
                "reason",
                rows,
            );
        })
    }
}
