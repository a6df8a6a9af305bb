//! Limits of HTTP pages.

/// Maximum size in bytes of a request's body, which is in memory until the handler ends. A page can allow more.
pub const MAX_WEB_BODY_BYTES: usize = 1 << 20;
