//! The clusters that this cluster follows.

use serde::{Deserialize, Serialize};

use super::json;
use crate::{HostError, functions};

/// A cluster that this cluster follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FederationSource {
    /// Its name here.
    pub name: String,
    /// Its state as `aspen federation status` prints it, such as `current` or `failing`.
    pub state: String,
    /// The source with the lower number wins a key.
    pub priority: u32,
    /// Time since this cluster last had everything; `None` if it never had.
    pub lag_ms: Option<u64>,
    /// The date of its last answer, in Unix milliseconds.
    pub contact_ms: u64,
    /// Keys, refs and documents that differ here.
    pub conflicts: u64,
}

/// The followed cluster that wrote the value of one of the plugin's keys; `None` for a local value. `NOT_FOUND`
/// without the key. Needs `federation_info` and `kv_read`.
pub fn federation_key_origin(key: impl AsRef<[u8]>) -> Result<Option<String>, HostError> {
    json(functions::federation_key_origin(key.as_ref()))
}

/// The clusters that this cluster follows. Needs `federation_info`.
pub fn federation_sources() -> Result<Vec<FederationSource>, HostError> {
    json(functions::federation_sources())
}
