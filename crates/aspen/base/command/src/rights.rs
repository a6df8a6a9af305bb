//! Asks the cluster what a caller may do.

use aspen_api::kv::Consistency;
use aspen_api::{Action, ApiError, KeyRange, KeySet, Prefix};
use aspen_auth::rights::GetRights;
use aspen_auth::{Grant, Token};
use aspen_client::Client;

/// The rights of a name, or of the caller.
pub async fn grant_of(client: &Client, name: Option<String>) -> Result<Grant, ApiError> {
    client.send(GetRights { name, consistency: Consistency::Linearizable }).await.map(Grant::of)
}

/// Cuts the protected keys that the caller may not read out of the ranges of a list. A list of all keys shows
/// those that the caller may read. If nothing would be left, the ranges stay, so that the node explains its
/// refusal.
pub async fn without_protected(
    client: &Client,
    ranges: Vec<KeyRange>,
) -> Result<Vec<KeyRange>, ApiError> {
    let token = client.token().and_then(|record| Token::decode(record).ok());
    if !token.is_some_and(|it| it.claims().needs_resolving()) {
        return Ok(ranges);
    }
    // A stale list must work without a quorum.
    let rights = client.send(GetRights { name: None, consistency: Consistency::Stale }).await?;
    let is_whole = ranges.iter().any(|range| range.start().is_empty());
    let protected =
        KeySet::under(if is_whole { vec![Prefix::ALL] } else { rights.protected.prefixes.clone() });
    let closed = protected.and(&Grant::of(rights).keys(Action::Read).complement());
    let open = KeySet::of(ranges.clone()).and(&closed.complement());
    Ok(if open.is_empty() { ranges } else { open.into_ranges() })
}
