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

/// Of the last change of rights, and of the grants of an application's user.
type Revisions = [Option<Revision>; 2];

/// Resolved tokens, each with the state that it was resolved in.
#[derive(Default)]
pub(super) struct RightsCache(Mutex<HashMap<TokenId, (Revisions, Verified)>>);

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
        if !token.needs_resolving() {
            return Ok(token);
        }
        let id = token.id;
        let state = consensus.store.view().map_err(unreadable)?;
        let read = |key| {
            let read = ReadKey { key, consistency: Consistency::Stale, revision: None };
            state.view().read(&read).map(|found| found.item).map_err(unreadable)
        };
        // Grants change often, so they leave the tokens of all others in the cache.
        let grants = token.app_user.as_ref().map(|user| read(user.grants_key())).transpose()?;
        let changed = [read(change_key())?, grants.flatten()].map(|row| Some(row?.mod_revision));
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
