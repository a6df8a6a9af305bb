//! The interface of a plugin.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Request, Response};

/// A plugin. All functions are without `self`: a node runs several instances and may end each at any time, so a
/// plugin keeps nothing in memory that it cannot lose.
pub trait AspenPlugin: 'static {
    /// The plugin's manifest: `include_str!("../plugin.json")`.
    const MANIFEST: &'static str;

    /// Answers a request. A caller may repeat a request whose answer was lost, so a repetition must do no harm.
    fn handle(request: Request) -> Result<Response, HostError>;

    /// Prepares an instance, before anything else: registers timers and subscriptions. A node may call it
    /// several times, once for each instance.
    fn init() -> Result<(), HostError> {
        Ok(())
    }

    /// Tells whether the plugin can do its work. Nodes ask every 30 s.
    fn health() -> Result<(), HostError> {
        Ok(())
    }

    /// A timer has fired.
    fn on_timer(_name: &str) -> Result<(), HostError> {
        Ok(())
    }

    /// Something happened that the plugin has subscribed to.
    fn on_hook_event(_event: &Event) -> Result<(), HostError> {
        Ok(())
    }

    /// The instance ends, after its last request.
    fn shutdown() {}
}

/// Something that happened in the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// What happened, such as `hooks.kv.write_committed`.
    pub topic: String,
    /// The revision that did it, if one did.
    pub revision: Option<u64>,
    /// When, in Unix milliseconds.
    pub timestamp_ms: u64,
    /// The node that tells of it.
    pub node_id: u64,
    /// More about it. For a write: `key`, `size` in bytes, `is_create`, and `value` if it has at most 4 KiB.
    pub payload: Value,
}

/// Why the host or a plugin could not do something.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostError {
    /// A name for programs, such as `PERMISSION_DENIED`.
    pub code: String,
    /// Text for people.
    pub message: String,
}

impl HostError {
    /// An error with a code and a text.
    pub fn new(code: &str, message: impl Into<String>) -> Self {
        Self { code: code.into(), message: message.into() }
    }

    /// For requests that the plugin does not know.
    pub fn unhandled() -> Self {
        Self::new("UNHANDLED_REQUEST", "the plugin does not handle this request")
    }
}

impl fmt::Display for HostError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

impl std::error::Error for HostError {}

impl From<serde_json::Error> for HostError {
    fn from(error: serde_json::Error) -> Self {
        Self::new("INVALID_REQUEST", error.to_string())
    }
}

/// What a node compares between a module and the manifest that it was installed with.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Identity {
    /// The plugin's name.
    pub name: String,
    /// Its version.
    #[serde(default = "first_version")]
    pub version: String,
    /// The requests that it handles.
    pub handles: Vec<String>,
}

fn first_version() -> String {
    "0.1.0".into()
}
