//! Checks a call's capability condition on the server, because the caller may have a stale announcement.
//!
//! Invariants:
//! - No handler runs for a call whose condition fails.
//! - The limits of predicates bound the time of a check, and the check runs outside the node's lock.

use bytes::Bytes;
use net_directory::caps::{CapabilitySet, Predicate, WHERE_HEADER};
use net_rpc::{RpcFailure, Status};

/// The kind of the refusal by a node that does not meet the condition of a call. The handler has not run.
pub const NO_MATCH: &str = "no_match";

/// Reads the condition of a call. Regular expressions are rejected: a hostile one could stop a node for
/// seconds.
pub fn parse_condition(text: &str) -> Result<Predicate, String> {
    if text.contains("=~") {
        return Err("the condition of a call cannot have =~. Use =, ^= or *=".to_owned());
    }
    text.parse().map_err(|error| format!("invalid condition {error}"))
}

/// The condition among the headers of a call.
#[inline]
pub(crate) fn find(headers: &[(String, Bytes)]) -> Option<&Bytes> {
    headers.iter().find(|(name, _)| name == WHERE_HEADER).map(|(_, value)| value)
}

/// Fails unless this node's capabilities meet a condition.
pub(crate) fn check(condition: &[u8], own: &CapabilitySet) -> Result<(), RpcFailure> {
    match parse_condition(&String::from_utf8_lossy(condition)) {
        Ok(condition) if condition.matches(own) => Ok(()),
        Ok(_) => Err(RpcFailure::new(
            Status::NOT_FOUND,
            NO_MATCH,
            "the node does not meet the condition",
        )),
        Err(why) => Err(RpcFailure::new(Status::TYPED_BAD_REQUEST, "bad_condition", why)),
    }
}
