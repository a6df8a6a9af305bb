//! The tokens that members have signed for people.
//!
//! The store lists each of them, under `_sys:issued-token/ID`. So a person's tokens can be revoked by name.
//! A token without its row is refused.

use aspen_api::kv::{Lifetime, WriteOperation};
use aspen_api::service::{Caller, Origin};
use aspen_api::{ApiError, ErrorCode, KeyValueStore, Scope};
use aspen_auth::{Audience, Claims, Token, TokenId, revocation_key};
use aspen_forge::limits::{MAX_ISSUED_TOKEN_SECONDS, MAX_ISSUED_TOKENS};
use aspen_forge::requests::{IssueToken, IssuedToken, ListedToken, RevokeTokens, TokenList};
use data_encoding::HEXLOWER;

use crate::rows::TOKENS;
use crate::{ApiResult, Forge, invalid, not_found, random, rows, too_large};

/// Time for which a token stays listed and revoked after its end, since clocks differ.
const GRACE_MS: u64 = 3_600_000;
/// Tokens that one transaction changes.
const BATCH: usize = 400;

fn token_id(digits: &str) -> Option<TokenId> {
    Some(TokenId(HEXLOWER.decode(digits.as_bytes()).ok()?.try_into().ok()?))
}

impl Forge {
    /// The listed tokens that may still be valid. Deletes some of the others.
    async fn listed(&self, should_delete: bool) -> ApiResult<Vec<(TokenId, ListedToken)>> {
        let (mut valid, mut expired, now) = (Vec::new(), Vec::new(), self.site.member.wall().0);
        for row in rows::all(&self.site.store, || TOKENS.scan()).await? {
            let token = row.value;
            match token_id(&row.key) {
                Some(id) if token.expires_ms.saturating_add(GRACE_MS) > now => {
                    valid.push((id, token));
                }
                _ if expired.len() < BATCH => expired.push(TOKENS.delete(&row.key)?),
                _ => {}
            }
        }
        if should_delete && !expired.is_empty() {
            self.site.store.write(expired).await?;
        }
        Ok(valid)
    }

    pub(crate) async fn issue_token(
        &self,
        caller: &Caller,
        request: IssueToken,
    ) -> ApiResult<IssuedToken> {
        let IssueToken { holder, capabilities, ttl_seconds } = request;
        if !(1..=MAX_ISSUED_TOKEN_SECONDS).contains(&ttl_seconds) {
            return Err(invalid("a token is valid for at least one second and at most five years"));
        }
        if !capabilities.iter().all(|own| own.is_in(&[Scope::Repos, Scope::Pipelines])) {
            return Err(invalid("a member signs only roles in repositories, and pipelines"));
        }
        let (issuer, now) = (self.site.mesh.entity_id(), self.site.member.wall().0 / 1_000);
        let claims =
            Claims::root(issuer, Audience::Bearer {}, capabilities.clone(), now, now + ttl_seconds);
        let nonce = Some([random(), random()].map(u64::to_le_bytes).concat().into());
        let claims = Claims { nonce, ..claims }.named(&holder);
        let claims = claims.map_err(|error| invalid(error.to_string()))?;
        let sign = |claims| {
            Token::sign_with(claims, &*self.site.sign).map_err(|error| invalid(error.to_string()))
        };
        // Without sponsors a token needs no row, so this one tests the signer alone. It is dropped.
        self.ensure_trusted(&sign(claims.clone())?).await?;
        let sponsors = self.site.lineage(caller).await?;
        let token = sign(claims.sponsored(&sponsors))?;
        let lineage = sponsors.bound_to(issuer);
        let _adding = self.creating.lock().await;
        if self.listed(true).await?.len() >= MAX_ISSUED_TOKENS {
            let advice = "revoke some with \"aspen-cli repo revoke\"";
            return Err(too_large(format!("the cluster has {MAX_ISSUED_TOKENS} tokens; {advice}")));
        }
        let (id, expires_ms) = (token.id(), (now + ttl_seconds) * 1_000);
        let listed = ListedToken { id: id.to_string(), lineage, holder, capabilities, expires_ms };
        self.site.store.write(vec![TOKENS.set(&listed.id, &listed)?]).await?;
        Ok(IssuedToken { token: token.to_text(), expires_ms })
    }

    async fn ensure_trusted(&self, token: &Token) -> ApiResult<()> {
        match (self.site.check_token)(Origin::Process, token.record().clone()).await {
            Err(error) if error.code == ErrorCode::Unauthorized => {
                let text = "the cluster trusts only the keys of --trusted-root-key; create the token with \
                            \"aspen-cli token create --name NAME\" and one of these keys";
                Err(ApiError::new(ErrorCode::FeatureDisabled, text))
            }
            checked => checked.map(drop),
        }
    }

    pub(crate) async fn list_tokens(&self) -> ApiResult<TokenList> {
        let mut tokens = Vec::new();
        // `token revoke` leaves the row of a token.
        for batch in self.listed(false).await?.chunks(BATCH) {
            let ids = batch.iter().map(|(id, _)| *id);
            let revoked = rows::revoked(&self.site.store, ids.collect()).await?;
            let valid = batch.iter().zip(revoked).filter(|(_, is_revoked)| !is_revoked);
            tokens.extend(valid.map(|((_, token), _)| token.clone()));
        }
        tokens.sort_by(|one, other| {
            (&one.holder, one.expires_ms).cmp(&(&other.holder, other.expires_ms))
        });
        Ok(TokenList { tokens })
    }

    pub(crate) async fn revoke_tokens(&self, request: &RevokeTokens) -> ApiResult<TokenList> {
        let (mut tokens, now) = (self.listed(true).await?, self.site.member.wall().0);
        let start = request.id.as_deref().unwrap_or_default();
        tokens.retain(|(_, token)| token.holder == request.holder && token.id.starts_with(start));
        if tokens.is_empty() {
            let text = format!(
                "{:?} has no such token; list the tokens with \"aspen-cli repo tokens\"",
                request.holder
            );
            return Err(not_found(text));
        }
        for batch in tokens.chunks(BATCH) {
            let revoke = |(id, token): &(TokenId, ListedToken)| {
                let lifetime =
                    Lifetime::Ttl { ttl_ms: token.expires_ms.saturating_sub(now) + GRACE_MS };
                let mark = WriteOperation::Set {
                    key: revocation_key(id),
                    value: Default::default(),
                    lifetime,
                };
                [Ok(mark), TOKENS.delete(&id.to_string())]
            };
            self.site.store.write(batch.iter().flat_map(revoke).collect::<ApiResult<_>>()?).await?;
        }
        Ok(TokenList { tokens: tokens.into_iter().map(|(_, token)| token).collect() })
    }
}
