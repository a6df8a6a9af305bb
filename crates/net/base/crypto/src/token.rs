//! Permission tokens: an entity allows another one to publish or subscribe.
//!
//! 173 bytes: `"NTK1"`, issuer (32), subject (32), scope u32, channel hash u64, the issuer's generation u32,
//! not before u64 and not after u64 in Unix seconds, depth u8, nonce u64, and the issuer's signature (64) over
//! all that stands before it. The tag keeps the signature apart from those of other statements.
//!
//! Invariants: a token that is decoded has known scope bits, and names a channel or, as a wildcard, none; it
//! proves nothing before [`TokenChain::verify`] accepts the chain that it is in.

mod chain;

use core::ops::BitOr;

use net_types::{ChannelHash, EntityId};

use crate::entity::{EntityKeypair, SIGNATURE_BYTES, VerifyError, verify};
use crate::limits::{MAX_TOKEN_TTL, TOKEN_CLOCK_SKEW};

pub use chain::{ChainError, Claim, Grant, TokenChain};

/// Bytes of a token.
pub const TOKEN_BYTES: usize = 173;
const TAG: &[u8; 4] = b"NTK1";
const SIGNED_BYTES: usize = TOKEN_BYTES - SIGNATURE_BYTES;

/// What a token allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Scope(u32);

impl Scope {
    /// Nothing.
    pub const NONE: Self = Self(0);
    /// Publish events.
    pub const PUBLISH: Self = Self(1);
    /// Receive events.
    pub const SUBSCRIBE: Self = Self(2);
    /// Change the channel.
    pub const ADMIN: Self = Self(4);
    /// Hand the token on, narrower.
    pub const DELEGATE: Self = Self(8);
    /// Any channel.
    pub const WILDCARD: Self = Self(16);
    /// Be a member of the group whose name's hash replaces the channel's.
    pub const MEMBER: Self = Self(32);
    const KNOWN: u32 = 63;

    /// Whether all of `other` is allowed; nothing is never contained.
    pub fn contains(self, other: Self) -> bool {
        other != Self::NONE && self.0 & other.0 == other.0
    }
}

impl BitOr for Scope {
    type Output = Self;

    fn bitor(self, rhs: Self) -> Self {
        Self(self.0 | rhs.0)
    }
}

/// Why a token is not made, or does not hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The bytes are no token.
    #[error("not a permission token")]
    InvalidFormat,
    /// It would expire at once.
    #[error("a token lives for a second at least")]
    ZeroTtl,
    /// It would live too long.
    #[error("a token lives for {} days at most", MAX_TOKEN_TTL.as_secs() / 86_400)]
    TtlTooLong,
    /// Its time has not come.
    #[error("the token is not valid yet")]
    TooEarly,
    /// Its time is over.
    #[error("the token has expired")]
    Expired,
    /// Its issuer has raised its generation since.
    #[error("the token's issuer has revoked it")]
    Revoked,
    /// It was not signed by its issuer.
    #[error(transparent)]
    Signature(#[from] VerifyError),
}

/// What a token is to say, beside its issuer.
#[derive(Clone, Copy, Debug)]
pub struct TokenTerms {
    /// Who may use it.
    pub subject: EntityId,
    /// What it allows.
    pub scope: Scope,
    /// The channel, or the names below a prefix; `None` is any channel.
    pub channel: Option<ChannelHash>,
    /// The issuer's generation.
    pub generation: u32,
    /// Seconds that it is valid.
    pub ttl_secs: u64,
    /// How often it may be handed on.
    pub depth: u8,
}

/// A token. Its times are Unix seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PermissionToken {
    /// Who signed it.
    pub issuer: EntityId,
    /// Who may use it.
    pub subject: EntityId,
    /// What it allows.
    pub scope: Scope,
    /// The channel; 0 with [`Scope::WILDCARD`].
    pub channel: ChannelHash,
    /// The issuer's generation when it was signed.
    pub generation: u32,
    /// When its time begins.
    pub not_before: u64,
    /// When its time is over.
    pub not_after: u64,
    /// How often it may be handed on.
    pub depth: u8,
    /// Distinguishes tokens with equal terms.
    pub nonce: u64,
    signature: [u8; SIGNATURE_BYTES],
}

impl PermissionToken {
    /// Signs a token that is valid from `now` on, in Unix seconds. It ends earlier than asked by the difference
    /// of clocks that verifiers allow for, or half of its life.
    pub fn try_issue(
        issuer: &EntityKeypair,
        terms: &TokenTerms,
        now: u64,
        nonce: u64,
    ) -> Result<Self, TokenError> {
        if terms.ttl_secs == 0 {
            return Err(TokenError::ZeroTtl);
        }
        if terms.ttl_secs > MAX_TOKEN_TTL.as_secs() {
            return Err(TokenError::TtlTooLong);
        }
        let early = TOKEN_CLOCK_SKEW.as_secs().min(terms.ttl_secs / 2);
        Ok(Self::sign(issuer, terms, now, now.saturating_add(terms.ttl_secs - early), nonce))
    }

    /// The same with a life that is moved into its limits.
    pub fn issue(issuer: &EntityKeypair, terms: &TokenTerms, now: u64, nonce: u64) -> Self {
        let ttl_secs = terms.ttl_secs.clamp(1, MAX_TOKEN_TTL.as_secs());
        let terms = TokenTerms { ttl_secs, ..*terms };
        Self::try_issue(issuer, &terms, now, nonce).expect("the life is within its limits")
    }

    fn sign(
        issuer: &EntityKeypair,
        terms: &TokenTerms,
        not_before: u64,
        not_after: u64,
        nonce: u64,
    ) -> Self {
        let (scope, channel) = match terms.channel {
            Some(channel) => (Scope(terms.scope.0 & !Scope::WILDCARD.0), channel),
            None => (terms.scope | Scope::WILDCARD, ChannelHash(0)),
        };
        let mut token = Self {
            issuer: issuer.entity_id(),
            subject: terms.subject,
            scope,
            channel,
            generation: terms.generation,
            not_before,
            not_after,
            depth: terms.depth,
            nonce,
            signature: [0; SIGNATURE_BYTES],
        };
        token.signature = issuer.sign(TAG, &token.encode()[TAG.len()..SIGNED_BYTES]);
        token
    }

    /// The token's bytes.
    pub fn encode(&self) -> [u8; TOKEN_BYTES] {
        let mut out = [0; TOKEN_BYTES];
        let mut at = 0;
        let mut put = |bytes: &[u8]| {
            out[at..at + bytes.len()].copy_from_slice(bytes);
            at += bytes.len();
        };
        put(TAG);
        put(self.issuer.as_bytes());
        put(self.subject.as_bytes());
        put(&self.scope.0.to_le_bytes());
        put(&self.channel.0.to_le_bytes());
        put(&self.generation.to_le_bytes());
        put(&self.not_before.to_le_bytes());
        put(&self.not_after.to_le_bytes());
        put(&[self.depth]);
        put(&self.nonce.to_le_bytes());
        put(&self.signature);
        out
    }

    /// Reads [`TOKEN_BYTES`] bytes. The signature is not checked.
    pub fn decode(bytes: &[u8]) -> Result<Self, TokenError> {
        let bytes: &[u8; TOKEN_BYTES] = bytes.try_into().map_err(|_| TokenError::InvalidFormat)?;
        let mut rest = &bytes[..];
        let scope_bits;
        let token = {
            let tag: [u8; 4] = take(&mut rest)?;
            if tag != *TAG {
                return Err(TokenError::InvalidFormat);
            }
            let issuer = EntityId(take(&mut rest)?);
            let subject = EntityId(take(&mut rest)?);
            scope_bits = u32::from_le_bytes(take(&mut rest)?);
            Self {
                issuer,
                subject,
                scope: Scope(scope_bits),
                channel: ChannelHash(u64::from_le_bytes(take(&mut rest)?)),
                generation: u32::from_le_bytes(take(&mut rest)?),
                not_before: u64::from_le_bytes(take(&mut rest)?),
                not_after: u64::from_le_bytes(take(&mut rest)?),
                depth: u8::from_le_bytes(take(&mut rest)?),
                nonce: u64::from_le_bytes(take(&mut rest)?),
                signature: take(&mut rest)?,
            }
        };
        let is_wildcard = token.scope.contains(Scope::WILDCARD);
        if scope_bits & !Scope::KNOWN != 0 || is_wildcard != (token.channel.0 == 0) {
            return Err(TokenError::InvalidFormat);
        }
        Ok(token)
    }

    /// Checks the times, with `skew` seconds between the clocks, and the generation; then the signature.
    fn check(&self, now: u64, skew: u64, floor: u32) -> Result<(), TokenError> {
        if now.saturating_add(skew) < self.not_before {
            return Err(TokenError::TooEarly);
        }
        if now.saturating_sub(skew) >= self.not_after {
            return Err(TokenError::Expired);
        }
        if self.generation < floor {
            return Err(TokenError::Revoked);
        }
        let signed = &self.encode()[TAG.len()..SIGNED_BYTES];
        Ok(verify(&self.issuer, TAG, signed, &self.signature)?)
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], TokenError> {
    let (first, others) = rest.split_first_chunk().ok_or(TokenError::InvalidFormat)?;
    *rest = others;
    Ok(*first)
}

#[cfg(test)]
mod tests {
    use data_encoding::HEXLOWER;

    use super::*;

    fn token() -> PermissionToken {
        let terms = TokenTerms {
            subject: EntityId([2; 32]),
            scope: Scope::SUBSCRIBE | Scope::DELEGATE,
            channel: Some(ChannelHash(0x0807_0605_0403_0201)),
            generation: 3,
            ttl_secs: 1_000,
            depth: 4,
        };
        PermissionToken::try_issue(&EntityKeypair::from_seed([1; 32]), &terms, 1_000, 5).unwrap()
    }

    #[test]
    fn the_layout_is_pinned_and_every_byte_counts() {
        let bytes = token().encode();
        let signed = [
            "4e544b31".to_owned(),
            EntityKeypair::from_seed([1; 32]).entity_id().to_string(),
            "02".repeat(32),
            "0a000000".to_owned(),
            "0102030405060708".to_owned(),
            "03000000".to_owned(),
            "e803000000000000".to_owned(),
            "9407000000000000".to_owned(),
            "04".to_owned(),
            "0500000000000000".to_owned(),
        ];
        assert_eq!(HEXLOWER.encode(&bytes[..SIGNED_BYTES]), signed.concat());
        assert_eq!(HEXLOWER.encode(&bytes[SIGNED_BYTES..][..8]), GOLDEN_SIGNATURE);
        assert_eq!(PermissionToken::decode(&bytes), Ok(token()));
        assert_eq!(token().check(1_000, 0, 3), Ok(()));
        for at in 0..TOKEN_BYTES {
            let mut bad = bytes;
            bad[at] ^= 1;
            let is_refused = PermissionToken::decode(&bad).and_then(|t| t.check(1_000, 0, 3));
            assert!(is_refused.is_err(), "byte {at}");
        }
        for len in [0, 172, 174] {
            let other = vec![0; len];
            assert_eq!(PermissionToken::decode(&other), Err(TokenError::InvalidFormat));
        }
    }

    const GOLDEN_SIGNATURE: &str = "4c156f5c29154340";

    #[test]
    fn a_token_holds_between_its_times_and_until_its_generation_is_raised() {
        let token = token();
        assert_eq!(token.check(939, 60, 0), Err(TokenError::TooEarly));
        assert_eq!(token.check(940, 60, 0), Ok(()));
        assert_eq!(token.check(1_999, 60, 3), Ok(()), "the time that was asked for");
        assert_eq!(token.check(2_000, 60, 3), Err(TokenError::Expired));
        assert_eq!(token.check(1_500, 60, 4), Err(TokenError::Revoked));
    }

    #[test]
    fn a_life_has_limits() {
        let keys = EntityKeypair::from_seed([1; 32]);
        let terms = |ttl_secs| TokenTerms {
            subject: EntityId([2; 32]),
            scope: Scope::PUBLISH,
            channel: None,
            generation: 0,
            ttl_secs,
            depth: 0,
        };
        let issue = |ttl| PermissionToken::try_issue(&keys, &terms(ttl), 0, 0);
        assert_eq!(issue(0), Err(TokenError::ZeroTtl));
        assert_eq!(issue(MAX_TOKEN_TTL.as_secs() + 1), Err(TokenError::TtlTooLong));
        let shortest = PermissionToken::issue(&keys, &terms(0), 0, 0);
        assert_eq!((shortest.not_after, shortest.scope.contains(Scope::WILDCARD)), (1, true));
        assert!(!shortest.scope.contains(Scope::NONE));
    }
}
