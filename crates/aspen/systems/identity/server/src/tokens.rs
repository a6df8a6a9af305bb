//! Signs, lists and revokes the tokens of names.

use std::sync::Arc;

use aspen_api::kv::{BatchRead, Consistency, Lifetime, WriteOperation};
use aspen_api::limits::MAX_SPONSORS;
use aspen_api::service::{Caller, Origin};
use aspen_api::{ApiError, ErrorCode, KeyValueStore, Lineage, Scope, invalid};
use aspen_auth::{Audience, Capability, Claims, LOGIN, Token, TokenId, has_ended, revocation_key};
use aspen_identity::limits::MAX_ISSUED_TOKENS;
use aspen_identity::{IssuedToken, ListedToken, Principal, RevokeListedToken, TokenList};
use aspen_part::TokenPolicy;
use data_encoding::HEXLOWER;
use rand_core::{OsRng, RngCore};

use crate::limits::MAX_ISSUED_TOKEN_SECONDS;
use crate::names::handed_to;
use crate::people::Welcome;
use crate::rows::{NAMES, TOKENS};
use crate::service::{Identities, guest_ticket};
use crate::sso::{SESSIONS, SSO, Session};

/// Time for which a token stays listed and revoked after its end, since clocks differ.
const GRACE_MS: u64 = 3_600_000;
/// Tokens that one request to the store names.
const BATCH: usize = 400;

fn token_id(digits: &str) -> Option<TokenId> {
    Some(TokenId(HEXLOWER.decode(digits.as_bytes()).ok()?.try_into().ok()?))
}

/// What a new token allows.
pub(crate) enum Terms<'t> {
    /// What its name may do at the time of a request.
    OfName,
    /// These capabilities.
    Fixed(Vec<Capability>),
    /// Like `OfName`, for a session of single sign-on with this address and this row.
    Session(&'t str, &'t Session),
    /// Like `OfName`, in exchange for an invitation.
    Invited(&'t Welcome),
}

pub(crate) fn check(capabilities: &[Capability], ttl_seconds: u64) -> Result<(), ApiError> {
    if !(1..=MAX_ISSUED_TOKEN_SECONDS).contains(&ttl_seconds) {
        return Err(invalid("a token is valid for at least one second and at most five years"));
    }
    if capabilities.is_empty() {
        return Err(invalid("the token would allow nothing; give it a role or a capability"));
    }
    capabilities.iter().try_for_each(check_capability)
}

/// Rejects the capabilities that would not do what they seem to.
pub(crate) fn check_capability(capability: &Capability) -> Result<(), ApiError> {
    let text = capability.to_string();
    if *capability == (Capability::Delegate {}) {
        return Err(invalid("a token for any bearer cannot be delegated; leave out delegate"));
    }
    if text.ends_with('*') {
        return Err(invalid(format!(
            "write {} without *: it is a prefix already",
            text.trim_end_matches('*')
        )));
    }
    if let Some((bucket, _)) = text.split_once('/').filter(|_| capability.is_in(&[Scope::Buckets]))
    {
        return Err(invalid(format!("a right to buckets names a whole bucket, such as {bucket}")));
    }
    Ok(())
}

impl Identities {
    /// The listed tokens that may still be valid. Deletes some of the others.
    async fn listed(&self, should_delete: bool) -> Result<Vec<(TokenId, ListedToken)>, ApiError> {
        let mut valid = Vec::new();
        let mut expired = Vec::new();
        let now = self.site.member.wall().0;
        for row in TOKENS.scan().all(&self.site.store).await?.complete()? {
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

    /// Signs a token of `owner`, and stores its row. Stores the name too if it `is_new`. The caller holds
    /// [`Identities::adding`].
    pub(crate) async fn issue(
        &self,
        caller: &Caller,
        (owner, is_new): (&Principal, bool),
        terms: Terms<'_>,
        ttl_seconds: u64,
    ) -> Result<IssuedToken, ApiError> {
        // A caller without a token must not get the rights to secrets that the name may gain later.
        let is_known = caller.token.is_some() || self.site.ports.tokens == TokenPolicy::Required;
        let (capabilities, follows_name) = match &terms {
            Terms::Fixed(own) => (own.clone(), false),
            _ => (owner.capabilities.clone(), is_known),
        };
        check(&capabilities, ttl_seconds)?;
        let issued_by = match terms {
            Terms::Session(..) => SSO.to_owned(),
            Terms::Invited(_) => owner.name.clone(),
            Terms::OfName | Terms::Fixed(_) => self.issuer(caller, &capabilities).await?,
        };
        self.ensure_roles_exist(&capabilities).await?;
        let creator = match terms {
            Terms::Invited(invitation) => invitation.lineage.clone(),
            _ => self.site.lineage(caller).await?,
        };
        let sponsors = self.sponsors(creator, owner).await?;
        let mut claims = self.claims(&owner.name, capabilities.clone(), ttl_seconds)?;
        if follows_name {
            claims = claims.following_name();
        }
        if let Terms::Session(address, _) = terms {
            claims = claims.for_session(address);
        }
        // Without sponsors a token needs no row, so this one tests the signer alone. It is dropped.
        self.ensure_trusted(&self.sign(claims.clone())?).await?;
        let token = self.sign(claims.sponsored(&sponsors))?;
        if self.listed(true).await?.len() >= MAX_ISSUED_TOKENS {
            let advice = "revoke some with \"aspen token revoke\"";
            let text = format!("the cluster has {MAX_ISSUED_TOKENS} tokens; {advice}");
            return Err(ApiError::new(ErrorCode::TooLarge, text));
        }
        let claims = token.claims();
        let listed = ListedToken {
            id: token.id().to_string(),
            lineage: sponsors,
            holder: owner.name.clone(),
            capabilities,
            expires_ms: claims.expires_at * 1_000,
            issued_ms: claims.issued_at * 1_000,
            issued_by,
            follows_name,
        };
        let login = guest_ticket(&self.site)
            .await?
            .map(|it| it.with_credential(LOGIN, token.to_text().expose()));
        let row = &listed;
        let terms = &terms;
        let store = |txn: aspen_table::Txn| async move {
            // Another leader may have added or removed the name meanwhile.
            if txn.get(&NAMES, &owner.name).await?.map(|it| it.id) != (!is_new).then_some(owner.id)
            {
                return Err(ApiError::new(
                    ErrorCode::Conflict,
                    "the name has just changed; try again",
                ));
            }
            // An administrator needs a token to free space.
            txn.allow_on_full_disk();
            if is_new {
                txn.set(&NAMES, &owner.name, owner);
            }
            txn.set(&TOKENS, &row.id, row);
            match terms {
                Terms::Session(_, session) => txn.set(&SESSIONS, &row.id, session),
                Terms::Invited(invitation) => invitation.spend(&txn, &owner.name).await?,
                Terms::OfName | Terms::Fixed(_) => {}
            }
            Ok(())
        };
        self.site.transactor().run(store).await?;
        Ok(IssuedToken { token: token.to_text(), login, listed })
    }

    /// Who asks for a token. Secrets need a token also where other requests need none, so a caller without one
    /// gets no right to them.
    pub(crate) async fn issuer(
        &self,
        caller: &Caller,
        wanted: &[Capability],
    ) -> Result<String, ApiError> {
        if let Some(token) = self.token_of(caller).await? {
            return Ok(token.holder);
        }
        let opens_secrets = |it: &Capability| {
            it.role_name().is_some()
                || it.is_in(&[Scope::Secrets])
                || matches!(it, Capability::Policy { .. })
        };
        if self.site.ports.tokens != TokenPolicy::Required && wanted.iter().any(opens_secrets) {
            let text = "roles, admin and policy:NAME give rights to secrets, so you need an administrator's token. \
                        Create it on a member: aspen token create --key-file DATA_DIR/node_key --capability admin";
            return Err(ApiError::new(ErrorCode::Forbidden, text));
        }
        Ok(String::new())
    }

    async fn sponsors(&self, creator: Lineage, owner: &Principal) -> Result<Lineage, ApiError> {
        // The signer is a sponsor with a date, so the revocation of its key can keep the token.
        let signed = creator.bound_to(self.site.mesh.entity_id());
        let sponsors = handed_to(signed.derive(self.site.member.latest_wall()), owner);
        // The credentials of the token need one more name.
        if sponsors.sponsors.len() >= MAX_SPONSORS {
            return Err(invalid(
                "your token descends from the keys of too many members. Create another one on a member, and use \
                 it here: aspen token create --key-file DATA_DIR/node_key --capability admin",
            ));
        }
        if has_ended(&sponsors, &self.site.store, Consistency::Linearizable).await? {
            let name = &owner.name;
            let text =
                format!("the removal of {name} has begun. Finish it with \"aspen user rm {name}\"");
            return Err(ApiError::new(ErrorCode::Conflict, text));
        }
        Ok(sponsors)
    }

    /// The claims of a token that begins now.
    pub(crate) fn claims(
        &self,
        holder: &str,
        capabilities: Vec<Capability>,
        ttl_seconds: u64,
    ) -> Result<Claims, ApiError> {
        let issuer = self.site.mesh.entity_id();
        let now = self.site.member.wall().0 / 1_000;
        let claims =
            Claims::root(issuer, Audience::Bearer {}, capabilities, now, now + ttl_seconds);
        let mut nonce = vec![0; 16];
        OsRng.fill_bytes(&mut nonce);
        let claims = Claims { nonce: Some(nonce.into()), ..claims }.named(holder);
        claims.map_err(|error| invalid(error.to_string()))
    }

    pub(crate) fn sign(&self, claims: Claims) -> Result<Token, ApiError> {
        Token::sign_with(claims, &*self.site.sign).map_err(|error| invalid(error.to_string()))
    }

    /// `FEATURE_DISABLED` if the cluster refuses a token that this node has just signed.
    pub(crate) async fn ensure_trusted(&self, token: &Token) -> Result<(), ApiError> {
        match (self.site.check_token)(Origin::Process, token.record().clone()).await {
            Err(error) if error.code == ErrorCode::Unauthorized => {
                let text = "the cluster trusts only the keys of --trusted-root-key; create the token with \
                            \"aspen token create NAME --key-file FILE\" and one of these keys";
                Err(ApiError::new(ErrorCode::FeatureDisabled, text))
            }
            checked => checked.map(drop),
        }
    }

    /// The tokens that are not revoked, by holder.
    pub(crate) async fn tokens(&self) -> Result<Vec<ListedToken>, ApiError> {
        let mut tokens = Vec::new();
        // The revocation of a token by its text leaves its row.
        for batch in self.listed(false).await?.chunks(BATCH) {
            let keys = batch.iter().map(|(id, _)| revocation_key(id)).collect();
            let read = BatchRead { keys, consistency: Consistency::Linearizable, revision: None };
            let marks = self.site.store.batch_read(read).await?.items;
            let valid = batch.iter().zip(marks).filter(|(_, mark)| mark.is_none());
            tokens.extend(valid.map(|((_, token), _)| token.clone()));
        }
        let names = self.names().await?;
        for token in tokens.iter_mut().filter(|token| token.follows_name) {
            if let Ok(at) = names.binary_search_by(|owner| owner.name.cmp(&token.holder)) {
                token.capabilities.clone_from(&names[at].capabilities);
            }
        }
        tokens.sort_by(|one, other| {
            (&one.holder, one.expires_ms).cmp(&(&other.holder, other.expires_ms))
        });
        Ok(tokens)
    }

    pub(crate) async fn revoke_token(
        self: Arc<Self>,
        _: Caller,
        RevokeListedToken { holder, id }: RevokeListedToken,
    ) -> Result<TokenList, ApiError> {
        let mut tokens = self.listed(true).await?;
        tokens.retain(|(_, token)| {
            token.holder == holder && !id.is_empty() && token.id.starts_with(&id)
        });
        let [(_, token)] = &tokens[..] else {
            let (code, count) = match tokens.len() {
                0 => (ErrorCode::NotFound, "no token"),
                _ => (ErrorCode::Conflict, "several tokens"),
            };
            let text =
                format!("{holder:?} has {count} with this id; list them with \"aspen token ls\"");
            return Err(ApiError::new(code, text));
        };
        self.end_token(token).await?;
        Ok(TokenList { tokens: vec![token.clone()] })
    }

    /// Revokes a token, and deletes its row.
    pub(crate) async fn end_token(&self, token: &ListedToken) -> Result<(), ApiError> {
        let id = &token_id(&token.id).ok_or_else(|| invalid("the row of the token is damaged"))?;
        // From its issue on at least, so that a clock which is ahead does not end the row too early.
        let left_ms =
            token.expires_ms.saturating_sub(token.issued_ms.min(self.site.member.wall().0));
        let lifetime = Lifetime::Ttl { ttl_ms: left_ms + GRACE_MS };
        let mark =
            WriteOperation::Set { key: revocation_key(id), value: Default::default(), lifetime };
        self.site.store.write(vec![mark, TOKENS.delete(&token.id)?]).await.map(drop)
    }
}
