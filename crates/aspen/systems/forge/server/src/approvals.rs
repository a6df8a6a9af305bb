//! Invalidates an approval when the token that gave the reviewer the role ends.
//!
//! Another token of the same person does not keep an approval alive: the revoked token may have been stolen.
//! Sessions of single sign-on end every day, so their approvals last while the person has a name with rights.

use aspen_api::KeyValueStore;
use aspen_api::kv::Consistency;
use aspen_auth::rights::Principal;
use aspen_auth::{TokenId, Verified, has_ended, issued_key};
use aspen_forge::{Credential, State, Summary};
use aspen_identity::NAMES;

use crate::edit::retry;
use crate::{ApiResult, Forge, rows};

/// What an approval remembers of a token.
pub(crate) fn credential(token: &Verified) -> Credential {
    if token.is_session {
        return Credential {
            chain: Default::default(),
            expires_ms: u64::MAX,
            sponsors: token.sponsors.clone(),
        };
    }
    let chain = token.chain.iter().flat_map(|id| id.0).collect();
    let expires_ms = token.valid.1.saturating_add(1).saturating_mul(1_000);
    Credential { chain, expires_ms, sponsors: token.sponsors.clone() }
}

impl Forge {
    /// Marks the approvals of an open patch whose tokens are revoked or expired.
    pub(crate) async fn mark_lapsed(&self, summary: &mut Summary) -> ApiResult<()> {
        let (State::Open, Some(patch)) = (summary.state, &mut summary.patch) else { return Ok(()) };
        let chains = patch.approvals.iter().flat_map(|own| own.credential.chain.as_chunks().0);
        let tokens = chains.map(|id| TokenId(*id)).collect();
        let mut marks = rows::revoked(&self.site.store, tokens).await?.into_iter();
        // The mark of a revocation expires with its token, so the clock is read afterwards.
        let now_ms = self.site.member.latest_wall().0;
        for approval in &mut patch.approvals {
            let Credential { chain, expires_ms, sponsors } = &approval.credential;
            let revoked =
                marks.by_ref().take(chain.len() / size_of::<TokenId>()).filter(|is| *is).count();
            let has_ended = || has_ended(sponsors, &self.site.store, Consistency::Linearizable);
            approval.is_lapsed = revoked > 0 || *expires_ms <= now_ms || retry(has_ended).await?;
            // The tokens of a name that has handed its credentials over only lose their rows.
            if let Some(id) = chain.first_chunk().filter(|_| !sponsors.sponsors.is_empty()) {
                let row = retry(|| self.site.store.get(issued_key(&TokenId(*id)))).await?;
                approval.is_lapsed |= row.item.is_none();
            } else if chain.is_empty() && !sponsors.sponsors.is_empty() {
                let name = approval.reviewer.as_str().to_owned();
                let row = retry(|| NAMES.get(&self.site.store, &name)).await?;
                let is_here = |it: &Principal| sponsors.has(it.id) && !it.capabilities.is_empty();
                approval.is_lapsed |= !row.is_some_and(|row| is_here(&row.value));
            }
        }
        Ok(())
    }
}
