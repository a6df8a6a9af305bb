//! Limits of plugins that authors see.

use core::time::Duration;

/// Plugins of a cluster.
pub const MAX_PLUGINS: usize = 64;
/// Bytes of a plugin's name.
pub const MAX_PLUGIN_NAME_BYTES: usize = 128;
/// Bytes of a manifest as JSON.
pub const MAX_MANIFEST_BYTES: usize = 64 << 10;
/// Requests that a manifest lists.
pub const MAX_PLUGIN_HANDLES: usize = 64;
/// Key prefixes, tags and dependencies of a manifest, each.
pub const MAX_PLUGIN_LIST: usize = 16;
/// Bytes of a tag.
pub const MAX_PLUGIN_TAG_BYTES: usize = 64;
/// Bytes of a manifest's description.
pub const MAX_PLUGIN_DESCRIPTION_BYTES: usize = 1_024;
/// Versions of a plugin that can come back.
pub const MAX_PLUGIN_VERSIONS: usize = 5;
/// Keys of authors that a cluster trusts.
pub const MAX_TRUSTED_KEYS: usize = 64;
/// The most fuel that a manifest may request for a call.
pub const MAX_PLUGIN_FUEL: u64 = 10_000_000_000;
/// The most memory that a manifest may request for an instance.
pub const MAX_PLUGIN_MEMORY_BYTES: u64 = 1 << 30;
/// The longest call that a manifest may request.
pub const MAX_PLUGIN_CALL_TIME: Duration = Duration::from_secs(300);
/// The most instances that a manifest may request.
pub const MAX_PLUGIN_INSTANCES: u32 = 32;
/// Bytes of a custom request as JSON.
pub const MAX_PLUGIN_REQUEST_BYTES: usize = 1 << 20;
/// Bytes of an answer as JSON.
pub const MAX_PLUGIN_PAYLOAD_BYTES: usize = 8 << 20;
/// Lines of a plugin's log that a node keeps in memory.
pub const MAX_PLUGIN_LOG_LINES: usize = 500;
