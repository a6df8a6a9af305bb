//! The hooks that `aspen hook create` creates.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::json;
use crate::{HostError, functions};

/// A hook. Plugins do not see its URL, script or secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookInfo {
    /// Its name.
    pub name: String,
    /// Its source, such as `kv:app/*` or `manual`.
    pub pattern: String,
    /// The types of events that it gets from its source.
    pub events: Vec<String>,
    /// `webhook`, `job` or `plugin`.
    pub handler_type: String,
    /// False while it is paused.
    pub enabled: bool,
}

/// The counts of a hook. A hook that submits jobs has no counts of deliveries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookMetrics {
    /// Its name.
    pub name: String,
    /// Events of its source. Triggers do not count.
    pub event_count: u64,
    /// How often its source dropped events before the hook had read them.
    pub gap_count: u64,
    /// Deliveries that wait or run.
    pub pending: Option<u64>,
    /// Deliveries that have succeeded.
    pub delivered: Option<u64>,
    /// Deliveries that have no retries left.
    pub failed: Option<u64>,
}

/// The result of [`trigger_hook`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookTriggerResult {
    /// Hooks that have stored the event. They deliver it later.
    pub dispatched_count: usize,
    /// Hooks that could not store it: the name and the reason.
    pub handler_failures: Vec<(String, String)>,
}

/// Lists all hooks. Needs `hooks`.
pub fn list_hooks() -> Result<Vec<HookInfo>, HostError> {
    json(functions::hook_list())
}

/// The counts of one hook, or of all hooks if the name is empty. `NOT_FOUND` for an unknown name. Needs
/// `hooks`.
pub fn get_hook_metrics(name: &str) -> Result<Vec<HookMetrics>, HostError> {
    json(functions::hook_metrics(name.as_bytes()))
}

/// Starts the hook with this name, or all hooks that watch this type of events, like `aspen hook trigger`.
/// The payload has at most 64 KiB. Needs `hooks`, and `hook:NAME` in the manifest's `services`.
pub fn trigger_hook(name: &str, payload: &Value) -> Result<HookTriggerResult, HostError> {
    json(functions::hook_trigger(name.as_bytes(), &serde_json::to_vec(payload)?))
}
