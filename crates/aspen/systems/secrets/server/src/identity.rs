//! Identifies the caller: finds the token of a call and its policies.

use aspen_api::service::Origin;
use aspen_api::{ErrorCode, Lineage, NamedRight, Scope, SecretText};
use aspen_auth::{Grant, TokenId};

use crate::Failure;
use crate::policy;
use crate::random::is_hash_of;
use crate::revocation::is_any_revoked;
use crate::rows::SealedTxn;
use crate::state::View;
use crate::system::{System, Task};
use crate::token::{self, DEFAULT, Known, ROOT, TOKENS, Token};

/// A caller with a valid token.
pub(crate) struct Identity {
    /// The accessor, or the id of a capability token.
    pub(crate) name: String,
    /// The holder of a capability token.
    pub(crate) holder: Option<String>,
    pub(crate) text: SecretText,
    pub(crate) policies: Vec<String>,
    /// Capabilities such as `secret-read:PREFIX`.
    pub(crate) granted: Vec<NamedRight>,
    /// The token, if it is one of this system.
    pub(crate) known: Option<Known>,
    /// A capability token and the tokens that it was delegated from.
    pub(crate) issuers: Vec<String>,
    /// The keys that the token ends with.
    pub(crate) lineage: Lineage,
    /// Seconds for which a capability token is still valid.
    pub(crate) seconds_left: u64,
    /// The start and the end of a capability token, in Unix seconds.
    pub(crate) valid: (u64, u64),
    /// Whether it is a session of single sign-on.
    pub(crate) is_session: bool,
}

/// The policies and the capabilities that a token of the cluster has here.
pub(crate) fn rights_of(grant: &Grant) -> (Vec<String>, Vec<NamedRight>) {
    let Some(named) = grant.named_rights() else {
        return (policy::names([ROOT, DEFAULT]), Vec::new());
    };
    let mut policies = policy::names(grant.policies().chain([DEFAULT]));
    // Else a policy named "root" would allow everything.
    policies.retain(|name| name != ROOT);
    (policies, named.iter().filter(|own| own.scope == Scope::Secrets).cloned().collect())
}

impl Identity {
    pub(crate) fn acl<'a>(&'a self, view: &'a View) -> policy::Acl<'a> {
        policy::Acl::new(&view.policies.rules, &self.policies, self.alias()).with(&self.granted)
    }

    pub(crate) fn alias(&self) -> Option<&policy::Alias> {
        self.known.as_ref()?.token.alias.as_ref()
    }

    pub(crate) fn is_root(&self) -> bool {
        self.policies.iter().any(|name| name == ROOT)
    }

    /// Whether the token stands for a wrapped answer.
    pub(crate) fn is_wrapping(&self) -> bool {
        self.known.as_ref().is_some_and(|known| known.token.wrapped.is_some())
    }
}

/// How a call names a token.
#[derive(Clone, Copy)]
pub(crate) enum TokenSelector<'c> {
    Text(&'c str),
    Accessor(&'c str),
}

/// The refusal of a caller. It does not say whether a path exists.
pub(crate) fn denied() -> Failure {
    Failure { status: 403, text: "permission denied".to_owned() }
}

fn refused(text: &str) -> Failure {
    Failure { status: 403, text: text.to_owned() }
}

impl System {
    /// Finds out who calls, and reads the state for the call. Changes nothing.
    pub(crate) async fn identify(
        &self,
        text: Option<&SecretText>,
        task: &Task<'_>,
    ) -> Result<(Identity, View), Failure> {
        let origin = task.trail().origin;
        let now_ms = self.latest_ms(task.now_ms);
        let text = text.filter(|text| !text.expose().is_empty());
        let text = text.ok_or_else(|| refused("missing client token"))?;
        if let Ok(capability) = text.expose().parse::<aspen_auth::Token>() {
            let view = self.view().await?;
            return Ok((self.capability(&capability, text, origin, now_ms).await?, view));
        }
        let accessor = accessor(text.expose()).ok_or_else(denied)?;
        let txn = self.rows.begin();
        let accessor = accessor.to_owned();
        let view = self.state.view(&txn, Some(TOKENS.key(&accessor)?)).await?;
        let known = find(&txn, accessor).await?;
        let known = known.filter(|known| known.token.is_valid(text.expose(), now_ms));
        let known = known.filter(|known| known.token.networks.allow(task.trail().address));
        let known = known.ok_or_else(denied)?;
        if known.token.has_lost_method(&view.mounts)
            || !self.has_valid_ancestors(&known.token, now_ms).await?
        {
            return Err(denied());
        }
        let identity = Identity {
            name: known.accessor.clone(),
            holder: None,
            granted: Vec::new(),
            text: text.clone(),
            policies: known.token.policies.clone(),
            seconds_left: known.token.seconds_left(now_ms),
            valid: (0, 0),
            is_session: false,
            issuers: known.token.issuers.clone(),
            lineage: known.token.lineage.clone(),
            known: Some(known),
        };
        Ok((identity, view))
    }

    /// Whether a token is valid, without counting it as a use.
    pub(crate) async fn is_known(
        &self,
        text: Option<&SecretText>,
        origin: Origin,
        now_ms: u64,
    ) -> Result<bool, Failure> {
        let Some(text) = text else { return Ok(false) };
        if let Ok(capability) = text.expose().parse::<aspen_auth::Token>() {
            return Ok((self.check_token)(origin, capability.record().clone()).await.is_ok());
        }
        Ok(self
            .live(&self.rows.begin(), TokenSelector::Text(text.expose()), now_ms)
            .await?
            .is_some())
    }

    /// A caller with a capability token of the cluster.
    async fn capability(
        &self,
        capability: &aspen_auth::Token,
        text: &SecretText,
        origin: Origin,
        now_ms: u64,
    ) -> Result<Identity, Failure> {
        let verified = (self.check_token)(origin, capability.record().clone()).await;
        let verified = verified.map_err(|error| match error.code {
            ErrorCode::Unauthorized => Failure { status: 403, text: error.message },
            _ => error.into(),
        })?;
        let issuers: Vec<_> = verified.chain.iter().map(TokenId::to_string).collect();
        // The node has asked its own copy of the store, which may lag.
        if is_any_revoked(&self.rows, &issuers).await? {
            return Err(refused("the token was revoked"));
        }
        let (policies, granted) = rights_of(&verified.grant);
        let has_policy = verified.grant.policies().any(|name| policy::name(name) != ROOT);
        if !has_policy && granted.is_empty() && !verified.grant.is_admin() {
            return Err(refused(
                "the capability token gives no rights to secrets: it needs secret-read:PREFIX, policy:NAME or admin",
            ));
        }
        Ok(Identity {
            name: capability.id().to_string(),
            holder: Some(verified.holder.clone()),
            text: text.clone(),
            policies,
            granted,
            known: None,
            issuers,
            valid: verified.valid,
            is_session: verified.is_session,
            lineage: verified.lineage(),
            seconds_left: verified.valid.1.saturating_sub(now_ms / 1_000),
        })
    }

    /// Reads a token that works: it has not ended, and neither has a token that it descends from.
    pub(crate) async fn live(
        &self,
        txn: &SealedTxn,
        which: TokenSelector<'_>,
        now_ms: u64,
    ) -> Result<Option<Known>, Failure> {
        let known = which.read(txn).await?;
        let now_ms = self.latest_ms(now_ms);
        let Some(known) = known.filter(|known| known.token.is_alive(now_ms)) else {
            return Ok(None);
        };
        if known.token.alias.is_some() && known.token.has_lost_method(&self.view().await?.mounts) {
            return Ok(None);
        }
        Ok(self.has_valid_ancestors(&known.token, now_ms).await?.then_some(known))
    }

    /// A token is worth nothing once a token or a key that it descends from has ended or was revoked.
    async fn has_valid_ancestors(&self, token: &Token, now_ms: u64) -> Result<bool, Failure> {
        let keys = token.ancestors.iter().map(|accessor| TOKENS.key(accessor));
        let txn = self.rows.begin();
        txn.load(keys.collect::<Result<_, _>>()?).await?;
        for accessor in &token.ancestors {
            if !txn.get(&TOKENS, accessor).await?.is_some_and(|token| token.is_alive(now_ms)) {
                return Ok(false);
            }
        }
        Ok(!is_any_revoked(&self.rows, &token.issuers).await?
            && !self.rows.has_ended(&token.lineage).await?)
    }

    /// Counts a call of a token that is good for some calls only. The last one deletes it.
    pub(crate) async fn count_use(&self, known: Known, now_ms: u64) -> Result<Known, Failure> {
        if known.token.uses.is_none() {
            return Ok(known);
        }
        let accessor = &known.accessor;
        let count = |txn: SealedTxn| async move {
            let mut known = find(&txn, accessor.clone()).await?.ok_or_else(denied)?;
            let left = known.token.uses.and_then(|uses| uses.checked_sub(1)).ok_or_else(denied)?;
            known.token.uses = Some(left);
            match left {
                0 => txn.delete(&TOKENS, accessor),
                _ => known.token.save(&txn, accessor, now_ms)?,
            }
            Ok(known)
        };
        self.rows.update(count).await
    }
}

impl TokenSelector<'_> {
    /// Reads the row of a token, whether or not the token still works.
    pub(crate) async fn read(self, txn: &SealedTxn) -> Result<Option<Known>, Failure> {
        match self {
            TokenSelector::Accessor(accessor) => find(txn, accessor.to_owned()).await,
            TokenSelector::Text(text) => {
                let Some(accessor) = accessor(text) else { return Ok(None) };
                let known = find(txn, accessor.to_owned()).await?;
                Ok(known.filter(|known| is_hash_of(&known.token.hash, text)))
            }
        }
    }
}

/// Reads a token by its accessor.
async fn find(txn: &SealedTxn, accessor: String) -> Result<Option<Known>, Failure> {
    Ok(txn.get(&TOKENS, &accessor).await?.map(|token| Known { accessor, token }))
}

/// The accessor in the text of a token.
fn accessor(text: &str) -> Option<&str> {
    crate::random::Ticket::accessor_of(token::PREFIX, text)
}
