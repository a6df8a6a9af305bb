//! Gives a verified token the rights that it has in this node's copy of the store. See [`aspen_auth::rights`].

use std::collections::HashMap;
use std::sync::Mutex;

use aspen_api::kv::{Consistency, ReadKey};
use aspen_api::{ApiError, Revision};
use aspen_auth::rights::change_key;
use aspen_auth::{TokenId, Verified};
use net_types::lock;

use super::consensus::Consensus;
use crate::condition::unavailable;
use crate::limits::MAX_REMEMBERED_TOKENS;

/// Resolved tokens, each with the revision of the last change of rights before it.
#[derive(Default)]
pub(super) struct RightsCache(Mutex<HashMap<TokenId, (Option<Revision>, Verified)>>);

fn unreadable<E>(_: E) -> ApiError {
    unavailable("this node cannot read the rights of the token: ask another member")
}

impl RightsCache {
    /// Costs one read while no rights change.
    pub(super) fn resolve(
        &self,
        consensus: &Consensus,
        token: Verified,
    ) -> Result<Verified, ApiError> {
        let Some(&id) = token.chain.first().filter(|_| token.needs_resolving()) else {
            return Ok(token);
        };
        let state = consensus.store.view().map_err(unreadable)?;
        let read = |key| {
            let read = ReadKey { key, consistency: Consistency::Stale, revision: None };
            state.view().read(&read).map(|found| found.item).map_err(unreadable)
        };
        let changed = read(change_key())?.map(|item| item.mod_revision);
        if let Some((_, known)) =
            lock(&self.0).get(&id).filter(|(revision, _)| *revision == changed)
        {
            return Ok(known.clone());
        }
        let token = token.resolve(&|key| Ok(read(key)?.map(|item| item.value)))?;
        let mut all = lock(&self.0);
        if all.len() >= MAX_REMEMBERED_TOKENS {
            all.clear();
        }
        all.insert(id, (changed, token.clone()));
        Ok(token)
    }
}
