//! Limits of plugins that authors see.

use core::time::Duration;

/// Maximum number of plugins per cluster.
pub const MAX_PLUGINS: usize = 64;
/// Maximum size of a plugin's name in bytes.
pub const MAX_PLUGIN_NAME_BYTES: usize = 128;
/// Maximum size in bytes of a manifest as JSON.
pub const MAX_MANIFEST_BYTES: usize = 64 << 10;
/// Maximum number of requests that a manifest lists.
pub const MAX_PLUGIN_HANDLES: usize = 64;
/// Maximum number of key prefixes, tags and dependencies of a manifest, each.
pub const MAX_PLUGIN_LIST: usize = 16;
/// Maximum size of a tag in bytes.
pub const MAX_PLUGIN_TAG_BYTES: usize = 64;
/// Maximum size of a manifest's description in bytes.
pub const MAX_PLUGIN_DESCRIPTION_BYTES: usize = 1_024;
/// Maximum number of versions of a plugin that can come back.
pub const MAX_PLUGIN_VERSIONS: usize = 5;
/// Maximum number of keys of authors that a cluster trusts.
pub const MAX_TRUSTED_KEYS: usize = 64;
/// Maximum fuel that a manifest may request for a call.
pub const MAX_PLUGIN_FUEL: u64 = 10_000_000_000;
/// Maximum memory that a manifest may request for an instance.
pub const MAX_PLUGIN_MEMORY_BYTES: u64 = 1 << 30;
/// The longest call that a manifest may request.
pub const MAX_PLUGIN_CALL_TIME: Duration = Duration::from_secs(300);
/// Maximum number of instances that a manifest may request.
pub const MAX_PLUGIN_INSTANCES: u32 = 32;
/// Maximum size in bytes of a custom request as JSON.
pub const MAX_PLUGIN_REQUEST_BYTES: usize = 1 << 20;
/// Maximum size in bytes of an answer as JSON.
pub const MAX_PLUGIN_PAYLOAD_BYTES: usize = 8 << 20;
/// Maximum number of lines of a plugin's log that a node keeps in memory.
pub const MAX_PLUGIN_LOG_LINES: usize = 500;
