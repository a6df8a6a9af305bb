//! Verifies a token: its signatures, lifetime and audience, and that its chain only narrows from a trusted
//! root.

use std::sync::Arc;

use aspen_api::Lineage;
use bytes::Bytes;
use net_crypto::limits::TOKEN_CLOCK_SKEW;
use net_types::EntityId;
use thiserror::Error;

use crate::limits::MAX_DELEGATION_DEPTH;
use crate::{AppUser, Audience, Capability, Grant, Token, TokenError, TokenId};

/// Why a token is not accepted.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Rejection {
    /// The token, or a token in its chain, is malformed.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// It begins later than now.
    #[error("the token is not valid yet")]
    TooEarly,
    /// Its time is over.
    #[error("the token has expired")]
    Expired,
    /// It is for another identity than the session's.
    #[error("the token belongs to another identity")]
    ForAnother,
    /// Its issuer is not trusted here.
    #[error("the token's issuer is not trusted here")]
    Untrusted,
    /// The chain is too long, or its tokens do not belong to each other.
    #[error("the token was not delegated correctly: {0}")]
    Chain(&'static str),
    /// It, a token that it was delegated from, or the key of its issuer or sponsor was revoked.
    #[error("the token was revoked")]
    Revoked,
    /// A member has signed it for a caller, and the cluster has no row for it.
    #[error(
        "the cluster does not list the token: it was revoked, or issued after the backup of a restore"
    )]
    Unlisted,
}

/// A token that holds for one session, and for how long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verified {
    /// What it allows.
    pub grant: Grant,
    /// All that can be revoked to end it: the token, the tokens that it was delegated from, and last the key of
    /// the trusted issuer, unless that key is among the [`Self::sponsors`]. For an application's user, the
    /// backend's chain comes first.
    pub chain: Vec<TokenId>,
    /// First and last Unix second at which it holds, clock skew included.
    pub valid: (u64, u64),
    /// The trusted issuer at the end of the chain.
    pub root: EntityId,
    /// Who holds it: the name that the trusted issuer gave, or `token-` and the start of that token's id. Names
    /// in delegated tokens follow after `/`, so a holder cannot take the name of another person.
    pub holder: String,
    /// The team whose quotas it uses: the name or the id of the widest token in its chain that is no
    /// administrator's. So a holder gets no further quota by handing its token on. `None` for an administrator.
    pub team: Option<String>,
    /// The lineage of the caller for whom a member has signed it, with that member; empty for other tokens. A
    /// signer can claim any times, so a token with sponsors counts only if the cluster has recorded it.
    pub sponsors: Lineage,
    /// See [`Claims::follows_name`](crate::Claims::follows_name).
    pub follows_name: bool,
    /// The token's own id.
    pub id: TokenId,
    /// Whether it is a session of single sign-on.
    pub is_session: bool,
    /// Who holds it, if that is a user of an application.
    pub app_user: Option<Arc<AppUser>>,
}

impl Verified {
    /// The same token for a user of an application.
    fn of_app_user(mut self, user: AppUser, expires_at: u64) -> Self {
        let backend = user.chain.as_chunks().0.iter().map(|id| TokenId(*id));
        // The token has no row that could vouch for its date, so it ends with its signer in any case.
        self.chain = backend.chain([self.id, TokenId::of_issuer(&self.root)]).collect();
        // The cluster's clock has dated it, so it needs no tolerance.
        self.valid.1 = self.valid.1.min(expires_at);
        self.holder = format!("{}/{}", user.backend, user.user);
        self.team = Some(user.backend.clone());
        self.app_user = Some(Arc::new(user));
        self
    }

    /// All keys that the token depends on. A signer can name any sponsors, but cannot leave itself out.
    pub fn lineage(&self) -> Lineage {
        let sponsors = self.sponsors.clone();
        if sponsors.has(self.root) { sponsors } else { sponsors.bound_to(self.root) }
    }
}

/// Whom to trust, and when and by whom a token is used.
#[derive(Clone, Copy, Debug)]
pub struct Verifier<'a> {
    /// Issuers of tokens that rest on no other.
    pub roots: &'a [EntityId],
    /// The identity of the session that the token came through.
    pub caller: Option<EntityId>,
    /// Unix seconds.
    pub now: u64,
}

impl Verifier<'_> {
    /// Checks the record of a token and all tokens in its chain. Whether one of them was revoked is the
    /// caller's to look up, by [`Verified::chain`] and [`Verified::sponsors`].
    ///
    /// Signatures come last, the root's first: a forged chain costs one signature check, however long it is.
    pub fn verify(&self, record: Bytes) -> Result<Verified, Rejection> {
        let mut chain = vec![Token::unchecked(record)?];
        if let Audience::Key { key } = &chain[0].claims().audience
            && Some(*key) != self.caller
        {
            return Err(Rejection::ForAnother);
        }
        let mut valid = self.in_time(&chain[0], (0, u64::MAX))?;
        while let Some(child) = chain.last()
            && let Some(proof) = child.claims().proof.clone()
        {
            if chain.len() > usize::from(MAX_DELEGATION_DEPTH) {
                return Err(Rejection::Chain("it was delegated too often"));
            }
            let parent = Token::unchecked(proof)?;
            is_narrower(child, &parent)?;
            valid = self.in_time(&parent, valid)?;
            chain.push(parent);
        }
        let root = chain[chain.len() - 1].claims();
        if root.delegation_depth != 0 {
            return Err(Rejection::Chain("its depth does not match its chain"));
        }
        if !self.roots.contains(&root.issuer) {
            return Err(Rejection::Untrusted);
        }
        chain.iter().rev().try_for_each(Token::check_signature)?;
        let sponsors = root.sponsors()?;
        let signer = (!sponsors.has(root.issuer)).then(|| TokenId::of_issuer(&root.issuer));
        let verified = Verified {
            grant: Grant::new(chain[0].claims().capabilities.clone()),
            chain: chain.iter().map(Token::id).chain(signer).collect(),
            valid,
            root: root.issuer,
            holder: holder(&chain),
            team: team(&chain),
            sponsors,
            follows_name: chain[0].claims().follows_name(),
            id: chain[0].id(),
            is_session: chain[0].claims().session().is_some(),
            app_user: None,
        };
        match root.app_user()? {
            Some(_) if self.now > root.expires_at => Err(Rejection::Expired),
            Some(user) => Ok(verified.of_app_user(user, root.expires_at)),
            None => Ok(verified),
        }
    }

    /// The first and last second of `valid` at which a token holds too, if it does now.
    fn in_time(&self, token: &Token, valid: (u64, u64)) -> Result<(u64, u64), Rejection> {
        let skew = TOKEN_CLOCK_SKEW.as_secs();
        let from = token.claims().issued_at.saturating_sub(skew);
        let until = token.claims().expires_at.saturating_add(skew);
        if self.now < from {
            return Err(Rejection::TooEarly);
        }
        if self.now >= until {
            return Err(Rejection::Expired);
        }
        Ok((valid.0.max(from), valid.1.min(until - 1)))
    }
}

impl Token {
    /// Whether `parent` let its holder hand this on.
    pub fn narrows(&self, parent: &Token) -> Result<(), Rejection> {
        is_narrower(self, parent)
    }
}

/// See [`Verified::holder`]. The chain ends with the token of the trusted issuer.
fn holder(chain: &[Token]) -> String {
    let names = chain.iter().rev().enumerate().filter_map(|(hand, token)| {
        let unnamed = || (hand == 0).then(|| format!("token-{:.8}", token.id().to_string()));
        token.claims().holder().map(str::to_owned).or_else(unnamed)
    });
    names.collect::<Vec<_>>().join("/")
}

/// See [`Verified::team`].
fn team(chain: &[Token]) -> Option<String> {
    let is_narrow =
        |token: &&Token| !token.claims().capabilities.contains(&Capability::ClusterAdmin {});
    chain.iter().rev().find(is_narrow).map(|token| holder(std::slice::from_ref(token)))
}

/// Whether `parent` let its holder hand on `child`.
fn is_narrower(child: &Token, parent: &Token) -> Result<(), Rejection> {
    let child = child.claims();
    let parent = parent.claims();
    // A bearer's token is never handed on: it travels in the proof, so a holder of the narrower
    // one would hold it too.
    match parent.audience {
        Audience::Key { key } if key == child.issuer => {}
        _ => return Err(Rejection::Chain("its issuer does not own its parent")),
    }
    if child.delegation_depth.checked_sub(1) != Some(parent.delegation_depth) {
        return Err(Rejection::Chain("its depth does not match its chain"));
    }
    if !parent.capabilities.contains(&Capability::Delegate {}) {
        return Err(Rejection::Chain("its parent may not be delegated"));
    }
    if child.expires_at > parent.expires_at {
        return Err(Rejection::Chain("it expires later than its parent"));
    }
    let is_held = |wanted: &Capability| parent.capabilities.iter().any(|own| own.contains(wanted));
    if child.capabilities.iter().all(is_held) {
        Ok(())
    } else {
        Err(Rejection::Chain("it allows more than its parent"))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use net_crypto::EntityKeypair;
    use proptest::prelude::*;

    use super::*;
    use crate::Claims;

    const NOW: u64 = 1_000_000;

    fn key(n: u8) -> EntityKeypair {
        EntityKeypair::from_seed([n; 32])
    }

    fn entity(n: u8) -> EntityId {
        key(n).entity_id()
    }

    fn claims(audience: Audience, capabilities: &[&str]) -> Claims {
        let capabilities = capabilities.iter().map(|text| text.parse().unwrap()).collect();
        Claims::root(entity(0), audience, capabilities, NOW - 10, NOW + 100)
    }

    fn held_by(n: u8, capabilities: &[&str]) -> Claims {
        claims(Audience::Key { key: entity(n) }, capabilities)
    }

    fn verify(token: &Token, caller: u8, now: u64) -> Result<Verified, Rejection> {
        Verifier { roots: &[entity(1)], caller: Some(entity(caller)), now }
            .verify(token.record().clone())
    }

    #[test]
    fn a_roots_token_holds_for_its_audience_in_its_time() {
        let token = Token::sign(&key(1), held_by(2, &["read:"])).unwrap();
        let verified = verify(&token, 2, NOW).unwrap();
        assert_eq!(verified.chain, [token.id(), TokenId::of_issuer(&entity(1))]);
        assert_eq!(verified.valid, (NOW - 70, NOW + 159), "a minute of skew on both ends");
        assert_eq!(verify(&token, 3, NOW), Err(Rejection::ForAnother));
        assert!(verify(&token, 2, NOW - 70).is_ok() && verify(&token, 2, NOW + 159).is_ok());
        assert_eq!(verify(&token, 2, NOW - 71), Err(Rejection::TooEarly));
        assert_eq!(verify(&token, 2, NOW + 160), Err(Rejection::Expired));
        let other = Token::sign(&key(9), held_by(2, &["read:"])).unwrap();
        assert_eq!(verify(&other, 2, NOW), Err(Rejection::Untrusted));
        let bearer = Token::sign(&key(1), claims(Audience::Bearer {}, &["read:"])).unwrap();
        assert!(verify(&bearer, 77, NOW).is_ok());
    }

    #[test]
    fn a_signer_cannot_hide_behind_a_sponsor() {
        let other = Lineage::default().bound_to(entity(7)).derive(aspen_api::UnixMillis(5));
        let claims = held_by(2, &["admin", "delegate"]).sponsored(&other);
        let root = Token::sign(&key(1), claims).unwrap();
        let child = held_by(3, &["admin"]).sponsored(&Lineage::default());
        let verified = verify(&root.delegate(&key(2), child).unwrap(), 3, NOW).unwrap();
        assert_eq!(verified.lineage(), other.bound_to(entity(1)));
    }

    #[test]
    fn a_chain_only_narrows() {
        let root = Token::sign(&key(1), held_by(2, &["full:app/", "delegate"])).unwrap();
        let narrower = root.delegate(&key(2), held_by(3, &["read:app/x"])).unwrap();
        let verified = verify(&narrower, 3, NOW).unwrap();
        assert_eq!(verified.chain, [narrower.id(), root.id(), TokenId::of_issuer(&entity(1))]);
        assert_eq!(verified.grant, Grant::new(narrower.claims().capabilities.clone()));

        let chain =
            |token: Result<Token, TokenError>, caller| match verify(&token.unwrap(), caller, NOW) {
                Err(Rejection::Chain(why)) => why,
                other => panic!("{other:?}"),
            };
        let wider = root.delegate(&key(2), held_by(3, &["read:other/"]));
        assert_eq!(chain(wider, 3), "it allows more than its parent");
        let stolen = root.delegate(&key(4), held_by(4, &["read:app/"]));
        assert_eq!(chain(stolen, 4), "its issuer does not own its parent");
        let longer = Claims { expires_at: NOW + 101, ..held_by(3, &["read:app/"]) };
        assert_eq!(chain(root.delegate(&key(2), longer), 3), "it expires later than its parent");
        let again = narrower.delegate(&key(3), held_by(4, &["read:app/x"]));
        assert_eq!(chain(again, 4), "its parent may not be delegated");
        let depth = Claims { delegation_depth: 1, ..held_by(2, &["read:"]) };
        assert_eq!(chain(Token::sign(&key(1), depth), 2), "its depth does not match its chain");
        let borne =
            Token::sign(&key(1), claims(Audience::Bearer {}, &["read:", "delegate"])).unwrap();
        let handed = borne.delegate(&key(2), held_by(3, &["read:"]));
        assert_eq!(chain(handed, 3), "its issuer does not own its parent");
    }

    #[test]
    fn a_chain_is_as_long_as_allowed_and_as_valid_as_its_parts() {
        let all = ["read:", "delegate"];
        let mut token = Token::sign(&key(1), held_by(10, &all)).unwrap();
        for n in 10..10 + MAX_DELEGATION_DEPTH {
            token = token.delegate(&key(n), held_by(n + 1, &all)).unwrap();
        }
        let last = 10 + MAX_DELEGATION_DEPTH;
        let verified = verify(&token, last, NOW).unwrap();
        assert_eq!(verified.chain.len(), crate::limits::MAX_CHAIN_IDS);
        let longer = token.delegate(&key(last), held_by(last + 1, &all)).unwrap();
        assert_eq!(
            verify(&longer, last + 1, NOW),
            Err(Rejection::Chain("it was delegated too often"))
        );
        let short = Claims { expires_at: NOW - 61, ..held_by(2, &all) };
        let expired = Token::sign(&key(1), short).unwrap();
        let child = Claims { expires_at: NOW - 61, ..held_by(3, &all) };
        let child = expired.delegate(&key(2), child).unwrap();
        assert_eq!(verify(&child, 3, NOW), Err(Rejection::Expired));
    }

    #[test]
    fn forged_tokens_are_refused_and_cost_little() {
        let forged = |token: &Token| {
            let mut record = token.record().to_vec();
            *record.last_mut().unwrap() ^= 1;
            Bytes::from(record)
        };
        let verifier = Verifier { roots: &[entity(1)], caller: Some(entity(3)), now: NOW };
        let refusal = |record| verifier.verify(record).unwrap_err();
        let outsider = Token::sign(&key(9), held_by(3, &["read:"])).unwrap();
        assert_eq!(refusal(forged(&outsider)), Rejection::Untrusted, "no signature was looked at");
        let damaged = Rejection::Token(TokenError::Damaged);
        let root = Token::sign(&key(1), held_by(2, &["full:", "delegate"])).unwrap();
        let child = root.delegate(&key(2), held_by(3, &["read:"])).unwrap();
        assert_eq!(refusal(forged(&child)), damaged);
        let proof = Some(forged(&root));
        let claims = Claims { proof, delegation_depth: 1, ..held_by(3, &["read:"]) };
        let on_a_forged_one = Token::sign(&key(2), claims).unwrap();
        assert_eq!(refusal(on_a_forged_one.record().clone()), damaged);
    }

    #[test]
    fn the_record_and_its_text_are_pinned() {
        let claims = Claims {
            nonce: Some(Bytes::from_static(&[7; 16])),
            ..claims(Audience::Bearer {}, &["read:a", "admin"])
        };
        let token = Token::sign(&key(1), claims).unwrap();
        let record = token.record();
        let head = [&[1][..], entity(1).as_bytes(), &[2, 2, 1, 1, b'a', 6]].concat();
        assert_eq!(record[..head.len()], head);
        assert_eq!(record.len(), head.len() + 3 + 3 + 18 + 1 + 1 + 1 + 64);
        let text = token.to_text();
        assert!(text.expose().starts_with("aspentoken"));
        assert_eq!(text.expose().parse(), Ok(token));
    }

    proptest! {
        #[test]
        fn damage_is_noticed(at in 0usize..200, bit in 0u8..8) {
            let token = Token::sign(&key(1), held_by(2, &["full:a", "delegate"])).unwrap();
            let mut record = token.record().to_vec();
            let at = at % record.len();
            record[at] ^= 1 << bit;
            prop_assert!(Token::decode(record.into()).is_err());
        }

        #[test]
        fn arbitrary_bytes_are_no_token(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            prop_assert!(Token::decode(bytes.into()).is_err());
        }
    }
}
