//! Computes a caller's [`Lineage`], checks it for revoked keys, and builds the row that revokes a key.

use aspen_api::codec::Wire;
use aspen_api::kv::{BatchRead, Consistency, Item};
use aspen_api::service::Origin;
use aspen_api::{ApiError, Key, KeyValueStore, Lineage};
use net_types::EntityId;

use crate::{TokenId, Verified, revocation_key};

/// The keys that the rights of a caller depend on. A member needs no token, so a caller without one depends on
/// the identity of its session, or on the `own` identity of the node whose machine it is on.
pub fn lineage_of(token: Option<&Verified>, origin: Origin, own: EntityId) -> Lineage {
    match (token, origin) {
        (Some(token), _) => token.lineage(),
        (None, Origin::Mesh(caller)) => Lineage::default().bound_to(caller),
        (None, Origin::Process | Origin::Listener(_)) => Lineage::default().bound_to(own),
    }
}

/// The key of the row that revokes a signing key. Its value is a time: see [`kept_before`].
pub fn key_revocation(key: &EntityId) -> Key {
    revocation_key(&TokenId::of_issuer(key))
}

/// The Unix milliseconds before which a revoked key's credentials are kept. A damaged row keeps none.
pub fn kept_before(revocation: &Item) -> u64 {
    u64::from_newer(revocation.value.clone()).unwrap_or(0)
}

/// Whether the revocation of a key has ended a credential. Ask at each use of the credential.
pub async fn has_ended(
    lineage: &Lineage,
    store: &impl KeyValueStore,
    consistency: Consistency,
) -> Result<bool, ApiError> {
    if lineage.sponsors.is_empty() {
        return Ok(false);
    }
    let keys = lineage.sponsors.iter().map(|sponsor| key_revocation(&sponsor.key)).collect();
    let rows = store.batch_read(BatchRead { keys, consistency, revision: None }).await?.items;
    let mut pairs = lineage.sponsors.iter().zip(rows);
    Ok(pairs.any(|(sponsor, row)| row.is_some_and(|row| sponsor.ends(kept_before(&row)))))
}
