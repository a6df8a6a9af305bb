//! Revokes capability tokens. They can give rights to secrets, so clients cannot write the rows that revoke
//! them.

use std::time::Duration;

use aspen_api::cluster::Done;
use aspen_api::kv::Lifetime;
use aspen_api::limits::MAX_TIME_TO_LIVE;
use aspen_api::{ApiError, ErrorCode, KeyValueStore, SecretText};
use aspen_auth::Token;
use aspen_table::{AnyStore, Table};
use bytes::Bytes;

use crate::{Failure, Rows};

/// An empty row for each revoked token, by its id. The node reads them by [`aspen_auth::revocation_key`].
pub(crate) const REVOKED_TOKENS: Table<String, Bytes> =
    Table::raw("revoked_tokens", "_sys:revoked-token/{}");

/// Seconds for which a token stays revoked after its end, since clocks differ.
const GRACE_SECONDS: u64 = 3_600;

/// Writes the row that revokes a token. The row ends after the token.
pub(crate) async fn revoke(
    store: &AnyStore,
    token: &SecretText,
    now_ms: u64,
) -> Result<Done, ApiError> {
    let token = token.expose().parse::<Token>();
    let token =
        token.map_err(|error| ApiError::new(ErrorCode::InvalidRequest, error.to_string()))?;
    // From its issue on at least, so that a clock which is ahead does not end the row too early.
    let claims = token.claims();
    let left = claims.expires_at.saturating_sub(claims.issued_at.min(now_ms / 1_000));
    let seconds = left.saturating_add(GRACE_SECONDS);
    let lifetime = if Duration::from_secs(seconds) <= MAX_TIME_TO_LIVE {
        Lifetime::Ttl { ttl_ms: seconds * 1_000 }
    } else {
        Lifetime::Forever {}
    };
    let key = REVOKED_TOKENS.key(&token.id().to_string())?;
    store.set_with_lifetime(key, Bytes::new(), lifetime).await.map(|_| Done {})
}

/// Whether one of these capability tokens, by their ids, was revoked.
pub(crate) async fn is_any_revoked(rows: &Rows, ids: &[String]) -> Result<bool, Failure> {
    if ids.is_empty() {
        return Ok(false);
    }
    let txn = rows.begin();
    txn.load(ids.iter().map(|id| REVOKED_TOKENS.key(id)).collect::<Result<_, _>>()?).await?;
    Ok(ids.iter().any(|id| txn.written(&REVOKED_TOKENS, id).is_some()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_the_keys_that_the_node_reads() {
        let id = aspen_auth::TokenId([7; 32]);
        assert_eq!(REVOKED_TOKENS.key(&id.to_string()), Ok(aspen_auth::revocation_key(&id)));
    }
}
