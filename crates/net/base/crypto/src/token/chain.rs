//! Token chains: a root delegates a permission, and each further link can only narrow it.
//!
//! Encoding: `count u8 1..=8, tokens`, the root's first.
//!
//! Invariants:
//! - A chain has 1 to [`MAX_CHAIN_LINKS`] links.
//! - A chain never grants more than any of its links.
//! - A grant lists everything that can revoke or expire it.

use net_types::{ChannelHash, EntityId};

use super::{PermissionToken, Scope, TOKEN_BYTES, TokenError, TokenTerms};
use crate::entity::EntityKeypair;
use crate::limits::{MAX_CHAIN_LINKS, MAX_DELEGATED_TTL};

/// Why a chain is not made, or grants nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ChainError {
    /// A link does not hold by itself.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// It has no links, or too many.
    #[error("a chain has 1 to {MAX_CHAIN_LINKS} tokens")]
    Length,
    /// Its first issuer is no root of the channel.
    #[error("the chain does not begin at a root of the channel")]
    Root,
    /// A link was issued by another entity than the one that the link before it names.
    #[error("a token of the chain was issued by another entity than the subject before it")]
    Broken,
    /// A link may not be handed on.
    #[error("a token of the chain must not be handed on")]
    NotDelegable,
    /// A link allows more than the one before it.
    #[error("a token of the chain allows more than the one before it")]
    Wider,
    /// It is another entity's.
    #[error("the chain belongs to another entity")]
    Subject,
    /// It does not allow this.
    #[error("the chain does not allow this on the channel")]
    NotGranted,
}

/// What an entity wants to do.
#[derive(Clone, Copy, Debug)]
pub struct Claim<'a> {
    /// Who wants it.
    pub subject: EntityId,
    /// What it wants.
    pub action: Scope,
    /// The channel's hash, then those of the prefixes that its name is below, the longest first.
    pub channels: &'a [ChannelHash],
    /// The entities that tokens of the channel come from.
    pub roots: &'a [EntityId],
    /// Unix seconds.
    pub now: u64,
    /// Seconds that clocks may differ.
    pub skew: u64,
}

impl Claim<'_> {
    /// How much of the names a token is about: more for a shorter prefix. `None` if the channel is not among
    /// them.
    fn width(&self, token: &PermissionToken) -> Option<usize> {
        if token.scope.contains(Scope::WILDCARD) {
            return Some(self.channels.len());
        }
        self.channels.iter().position(|hash| *hash == token.channel)
    }
}

/// What a chain allows, until one of these changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// Unix seconds after which it holds no more, with the difference of clocks.
    pub until: u64,
    /// The issuers with the generation that each signed under.
    pub issuers: Vec<(EntityId, u32)>,
}

/// A chain of tokens, the root's first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenChain(Vec<PermissionToken>);

impl From<PermissionToken> for TokenChain {
    fn from(token: PermissionToken) -> Self {
        Self(vec![token])
    }
}

impl TokenChain {
    /// The tokens, the root's first.
    pub fn links(&self) -> &[PermissionToken] {
        &self.0
    }

    /// Hands the permission on to `terms.subject`. What `terms` say beyond the last token is refused, except
    /// for the life and the depth, which are cut to what is left.
    pub fn delegate(
        &self,
        holder: &EntityKeypair,
        terms: &TokenTerms,
        now: u64,
        nonce: u64,
    ) -> Result<Self, ChainError> {
        let parent = self.0.last().ok_or(ChainError::Length)?;
        if self.0.len() >= MAX_CHAIN_LINKS {
            return Err(ChainError::Length);
        }
        if parent.subject != holder.entity_id() {
            return Err(ChainError::Subject);
        }
        if !parent.scope.contains(Scope::DELEGATE) || parent.depth == 0 {
            return Err(ChainError::NotDelegable);
        }
        if terms.ttl_secs == 0 {
            return Err(TokenError::ZeroTtl.into());
        }
        let ttl = terms.ttl_secs.min(MAX_DELEGATED_TTL.as_secs());
        let not_after = now.saturating_add(ttl).min(parent.not_after);
        let terms = TokenTerms { depth: terms.depth.min(parent.depth - 1), ..*terms };
        let token =
            PermissionToken::sign(holder, &terms, now.max(parent.not_before), not_after, nonce);
        if !is_within(token.scope, parent.scope) {
            return Err(ChainError::Wider);
        }
        let links = self.0.iter().copied().chain([token]).collect();
        Ok(Self(links))
    }

    /// Appends the count and the tokens.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.0.len() as u8);
        self.0.iter().for_each(|token| out.extend_from_slice(&token.encode()));
    }

    /// Reads what [`TokenChain::encode`] wrote, to its end. Nothing is verified.
    pub fn decode(bytes: &[u8]) -> Result<Self, ChainError> {
        let (count, tokens) = bytes.split_first().ok_or(ChainError::Length)?;
        let count = usize::from(*count);
        if count == 0 || count > MAX_CHAIN_LINKS {
            return Err(ChainError::Length);
        }
        if tokens.len() != count * TOKEN_BYTES {
            return Err(TokenError::InvalidFormat.into());
        }
        let links = tokens.chunks_exact(TOKEN_BYTES).map(PermissionToken::decode);
        Ok(Self(links.collect::<Result<_, _>>()?))
    }

    /// Whether the chain grants what is claimed. `floor` is the least generation of an issuer that still holds.
    pub fn verify(
        &self,
        claim: &Claim<'_>,
        floor: impl Fn(&EntityId) -> u32,
    ) -> Result<Grant, ChainError> {
        let (Some(first), Some(last)) = (self.0.first(), self.0.last()) else {
            return Err(ChainError::Length);
        };
        if self.0.len() > MAX_CHAIN_LINKS {
            return Err(ChainError::Length);
        }
        if !claim.roots.contains(&first.issuer) {
            return Err(ChainError::Root);
        }
        if last.subject != claim.subject {
            return Err(ChainError::Subject);
        }
        for (parent, child) in self.0.iter().zip(&self.0[1..]) {
            if child.issuer != parent.subject {
                return Err(ChainError::Broken);
            }
            if !parent.scope.contains(Scope::DELEGATE) || child.depth >= parent.depth {
                return Err(ChainError::NotDelegable);
            }
            if !is_within(child.scope, parent.scope)
                || child.not_after > parent.not_after
                || claim.width(child) > claim.width(parent)
            {
                return Err(ChainError::Wider);
            }
        }
        let is_about = self.0.iter().all(|token| claim.width(token).is_some());
        if !is_about || !last.scope.contains(claim.action) {
            return Err(ChainError::NotGranted);
        }
        // Signatures last: they cost the most.
        for token in &self.0 {
            token.check(claim.now, claim.skew, floor(&token.issuer))?;
        }
        let until = last.not_after.saturating_add(claim.skew);
        let issuers = self.0.iter().map(|token| (token.issuer, token.generation)).collect();
        Ok(Grant { until, issuers })
    }
}

/// Whether the first scope allows nothing beyond the second.
fn is_within(scope: Scope, outer: Scope) -> bool {
    scope.0 & !outer.0 == 0
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW: u64 = 1_000_000;
    /// "a/b", "a/" and a channel elsewhere.
    const CHANNELS: [ChannelHash; 3] = [ChannelHash(1), ChannelHash(2), ChannelHash(3)];

    fn keys(i: u8) -> EntityKeypair {
        EntityKeypair::from_seed([i; 32])
    }

    fn terms(subject: u8, channel: Option<ChannelHash>) -> TokenTerms {
        TokenTerms {
            subject: keys(subject).entity_id(),
            scope: Scope::SUBSCRIBE | Scope::DELEGATE,
            channel,
            generation: 7,
            ttl_secs: 10_000,
            depth: 5,
        }
    }

    fn root(channel: Option<ChannelHash>) -> TokenChain {
        PermissionToken::try_issue(&keys(1), &terms(2, channel), NOW, 0).unwrap().into()
    }

    fn verify(chain: &TokenChain, subject: u8, roots: &[EntityId]) -> Result<Grant, ChainError> {
        let claim = Claim {
            subject: keys(subject).entity_id(),
            action: Scope::SUBSCRIBE,
            channels: &CHANNELS[..2],
            roots,
            now: NOW,
            skew: 60,
        };
        chain.verify(&claim, |_| 7)
    }

    #[test]
    fn a_chain_grants_to_its_last_subject_what_its_root_may_give() {
        let roots = [keys(1).entity_id()];
        for channel in [None, Some(CHANNELS[1]), Some(CHANNELS[0])] {
            let chain = root(channel);
            let handed = chain.delegate(&keys(2), &terms(3, Some(CHANNELS[0])), NOW, 0).unwrap();
            let grant = verify(&handed, 3, &roots).unwrap();
            assert_eq!(grant.issuers.len(), 2);
            assert_eq!(verify(&handed, 2, &roots), Err(ChainError::Subject));
            assert_eq!(verify(&handed, 3, &[]), Err(ChainError::Root));
            let mut bytes = Vec::new();
            handed.encode(&mut bytes);
            assert_eq!(TokenChain::decode(&bytes), Ok(handed));
        }
        assert_eq!(verify(&root(Some(CHANNELS[2])), 2, &roots), Err(ChainError::NotGranted));
    }

    #[test]
    fn a_raised_generation_ends_every_descendant() {
        let chain = root(None).delegate(&keys(2), &terms(3, None), NOW, 0).unwrap();
        let claim = Claim {
            subject: keys(3).entity_id(),
            action: Scope::SUBSCRIBE,
            channels: &CHANNELS[..1],
            roots: &[keys(1).entity_id()],
            now: NOW,
            skew: 0,
        };
        for raised in [1, 2] {
            let floor = |issuer: &EntityId| 7 + u32::from(*issuer == keys(raised).entity_id());
            assert_eq!(chain.verify(&claim, floor), Err(TokenError::Revoked.into()));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// Links are signed by entities that obey no rule: whatever is accepted allows nothing that one of its
        /// links does not.
        #[test]
        fn an_accepted_chain_is_never_wider_than_a_link(
            links in proptest::collection::vec((0u32..32, 0usize..4, 0u64..4, 0u8..4), 1..4),
        ) {
            let tokens: Vec<PermissionToken> = (1u8..).zip(&links).map(|(i, link)| {
                let (scope, channel, ends, depth) = *link;
                let terms = TokenTerms {
                    scope: Scope(scope),
                    depth,
                    ..terms(i + 1, CHANNELS.get(channel).copied())
                };
                PermissionToken::sign(&keys(i), &terms, NOW, NOW + ends, 0)
            }).collect();
            let subject = links.len() as u8 + 1;
            let chain = TokenChain(tokens.clone());
            if let Ok(grant) = verify(&chain, subject, &[keys(1).entity_id()]) {
                for (i, token) in tokens.iter().enumerate() {
                    prop_assert!(token.scope.contains(Scope::SUBSCRIBE));
                    prop_assert!(i + 1 == tokens.len() || token.scope.contains(Scope::DELEGATE));
                    prop_assert!(token.channel != CHANNELS[2]);
                    prop_assert!(grant.until <= token.not_after + 60);
                }
                prop_assert!(tokens.windows(2).all(|pair| pair[1].depth < pair[0].depth));
            }
        }

        /// What a holder may make is accepted, or refused when it is made.
        #[test]
        fn what_is_handed_on_holds(scope in 0u32..32, channel in 0usize..4, depth in 0u8..9) {
            let terms = TokenTerms {
                scope: Scope(scope) | Scope::SUBSCRIBE,
                depth,
                ..terms(3, CHANNELS[..2].get(channel).copied())
            };
            if let Ok(chain) = root(None).delegate(&keys(2), &terms, NOW, 0) {
                prop_assert!(verify(&chain, 3, &[keys(1).entity_id()]).is_ok());
            }
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
            let _ = TokenChain::decode(&bytes);
        }
    }
}
