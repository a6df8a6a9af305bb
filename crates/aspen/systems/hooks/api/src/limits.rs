//! Limits of hooks.

use core::time::Duration;

/// Maximum number of hooks per cluster. Each has two tasks on the leader and a type of jobs.
pub const MAX_HOOKS: usize = 128;
/// Maximum size in bytes of the name of a hook. `hook:NAME` and `hook=NAME` must be valid names for jobs.
pub const MAX_HOOK_NAME_BYTES: usize = 64;
/// Maximum size in bytes of a source, such as `kv:app/*`.
pub const MAX_HOOK_SOURCE_BYTES: usize = 1 << 10;
/// Maximum size in bytes of the URL of a webhook.
pub const MAX_WEBHOOK_URL_BYTES: usize = 2 << 10;
/// Maximum number of headers of a webhook that its user sets.
pub const MAX_WEBHOOK_HEADERS: usize = 16;
/// Maximum size in bytes of the name of such a header, and of its value.
pub const MAX_WEBHOOK_HEADER_BYTES: usize = 4 << 10;
/// Maximum size in bytes of the name of a plugin, and of its request.
pub const MAX_HOOK_PLUGIN_BYTES: usize = 128;
/// Maximum size of a hook's script in bytes. Each unfinished job of the hook stores a copy.
pub const MAX_HOOK_SCRIPT_BYTES: usize = 64 << 10;
/// Maximum size in bytes of the data of a trigger, and of the body of a request to a hook's URL.
pub const MAX_HOOK_DATA_BYTES: usize = 64 << 10;
/// Maximum size in bytes of a text about a failure.
pub const MAX_HOOK_TEXT_BYTES: usize = 1 << 10;
/// Maximum number of uRLs that trigger one hook; a row of about 100 bytes each.
pub const MAX_HOOK_URLS: usize = 64;
/// Maximum size in bytes of the id of such a URL.
pub const MAX_HOOK_URL_ID_BYTES: usize = 16;
/// Maximum lifetime of such a URL.
pub const MAX_HOOK_URL_LIFETIME: Duration = Duration::from_secs(5 * 365 * 86_400);

const _: () = assert!(MAX_HOOK_NAME_BYTES + 5 <= aspen_jobs::limits::MAX_JOB_NAME_BYTES);
