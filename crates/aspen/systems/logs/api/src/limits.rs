//! Limits of access to a cluster's logs and daemons that clients know too.

/// Maximum number of things that a client asks for at once. A list of logs asks for each right of a token.
pub const MAX_WANTS: usize = aspen_api::limits::MAX_TOKEN_CAPABILITIES;
