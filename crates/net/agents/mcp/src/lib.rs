//! A server for the Model Context Protocol (MCP), through which editors and chat programs call tools.
//!
//! [`McpServer`] serves any [`ToolHost`] in two ways: over the standard streams of a
//! process that the client starts, and over HTTP on this machine. Both speak all revisions from 2024-11-05 to
//! 2026-07-28, the last of which has no sessions.
//!
//! Invariants:
//! - A client first sees at most 40 tools, and finds the others by a search.
//! - A tool's failure is a result for the model to read. A client's mistake is a protocol error.
//! - Only protocol messages are written to the client's stream.
//! - The process exits soon after the client.

mod background_calls;
mod call;
mod counts;
mod http;
pub mod limits;
mod lines;
mod service;
mod stdio;
mod tool_list;

use core::sync::atomic::AtomicBool;
use std::sync::Arc;

use net_tools::ToolHost;
use tokio::sync::{OnceCell, Semaphore};

use crate::background_calls::Started;
use crate::counts::Counts;
pub use crate::http::{HttpListener, HttpOptions};
use crate::limits::MAX_MCP_CALLS;
use crate::tool_list::ToolList;

/// A host of tools as clients of the protocol see it. Clones serve the same host.
#[derive(Clone)]
pub struct McpServer {
    shared: Arc<Shared>,
}

struct Shared {
    host: Arc<dyn ToolHost>,
    name: String,
    version: String,
    /// The first list of a host that never changes.
    tool_list: OnceCell<Arc<ToolList>>,
    /// Whether a client got a list before the host had looked for its tools.
    listed_early: AtomicBool,
    calls: Semaphore,
    started: Started,
    counts: Counts,
}

impl McpServer {
    /// A server that calls itself `name` and `version`.
    pub fn new(host: impl ToolHost, name: impl Into<String>, version: impl Into<String>) -> Self {
        let shared = Shared {
            host: Arc::new(host),
            name: name.into(),
            version: version.into(),
            tool_list: OnceCell::new(),
            listed_early: AtomicBool::new(false),
            calls: Semaphore::new(MAX_MCP_CALLS),
            started: Started::default(),
            counts: Counts::default(),
        };
        Self { shared: Arc::new(shared) }
    }
}
