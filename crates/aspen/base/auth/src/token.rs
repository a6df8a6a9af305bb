//! The token: its record, its text and its signature.
//!
//! Record: [`Claims`] in the encoding of `aspen_api::codec`, then the Ed25519 signature (RFC 8032)
//! of the issuer over `aspen-token-v1` and everything before it. Text: `aspentoken` and lower-case
//! base32 of the record. A token for a bearer is a secret.

use core::fmt;
use core::str::FromStr;

use aspen_api::codec::{DecodeError, Input, Wire};
use aspen_api::limits::{MAX_TOKEN_BYTES, MAX_TOKEN_CAPABILITIES};
use aspen_api::{Key, Lineage, SecretText};
use bytes::Bytes;
use data_encoding::{BASE32_NOPAD, HEXLOWER};
use net_crypto::{EntityKeypair, SIGNATURE_BYTES, verify};
use net_types::EntityId;
use thiserror::Error;
use zeroize::Zeroizing;

use crate::limits::{
    MAX_FACT_NAME_BYTES, MAX_FACT_VALUE_BYTES, MAX_HOLDER_NAME_BYTES, MAX_TOKEN_FACTS,
};
use crate::{AppUser, Capability};

/// The kind of a login's text, `aspen-login-TICKET-TOKEN`: see [`aspen_api::ClusterTicket::with_credential`].
pub const LOGIN: &str = "login";

const PREFIX: &str = "aspentoken";
const DOMAIN: &[u8] = b"aspen-token-v1";
const VERSION: u8 = 1;
const NONCE_BYTES: usize = 16;
/// The fact with the name of the holder.
const HOLDER: &str = "name";
/// The fact with the lineage of the caller for whom a member has signed the token.
const SPONSORS: &str = "sponsors";
/// The fact that gives a token the rights of its holder's name.
const FOLLOWS_NAME: &str = "live";
/// The fact with an [`AppUser`].
const APP_USER: &str = "user";
/// The fact of a token from single sign-on.
const SESSION: &str = "session";

/// Why something is not a token, or cannot become one.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TokenError {
    /// It does not start with `aspentoken`, or is longer than any token.
    #[error("not a token: it should start with \"aspentoken\"")]
    Foreign,
    /// A character is not base32, or the signature is not the issuer's.
    #[error("the token is damaged or forged; copy it again, whole")]
    Damaged,
    /// It is malformed or newer than this build.
    #[error("unreadable token: {0}")]
    Malformed(#[from] DecodeError),
    /// It would be longer than a request may carry.
    #[error("the token would have {0} bytes; at most {MAX_TOKEN_BYTES} are allowed")]
    TooLong(usize),
    /// The name of its holder is invalid.
    #[error(
        "invalid name: use 1 to {MAX_HOLDER_NAME_BYTES} small letters, digits and the characters . _ - @"
    )]
    Name,
}

aspen_api::choice! {
    /// Who may use a token.
    pub enum Audience {
        /// One identity, in sessions of its own.
        Key {
            /// The identity.
            key: EntityId,
        } = 1,
        /// Any bearer.
        Bearer {} = 2,
    }
}

aspen_api::record! {
    /// Something that a token says beside what it allows, for programs that know the name.
    pub struct Fact {
        /// Its name.
        pub name: String [MAX_FACT_NAME_BYTES],
        /// Its value.
        pub value: Bytes [MAX_FACT_VALUE_BYTES],
    }

    /// What a token says.
    pub struct Claims {
        /// Format; 1.
        pub version: u8,
        /// Who signed it.
        pub issuer: EntityId,
        /// Who may use it.
        pub audience: Audience,
        /// What it allows, at most 32.
        pub capabilities: Vec<Capability> [MAX_TOKEN_CAPABILITIES],
        /// When it was issued, Unix seconds.
        pub issued_at: u64,
        /// From when on it is worthless, Unix seconds.
        pub expires_at: u64,
        /// 16 random bytes that tell equal tokens apart.
        pub nonce: Option<Bytes> [NONCE_BYTES],
        /// The token that allowed the issuer to hand this on; none if the issuer is a root.
        pub proof: Option<Bytes> [MAX_TOKEN_BYTES],
        /// Tokens in the chain before this one.
        pub delegation_depth: u8,
        /// What it says beside, at most 16.
        pub facts: Vec<Fact> [MAX_TOKEN_FACTS],
    }
}

impl Claims {
    /// Claims of a root for a time that begins at `issued_at`, Unix seconds.
    pub fn root(
        issuer: EntityId,
        audience: Audience,
        capabilities: Vec<Capability>,
        issued_at: u64,
        expires_at: u64,
    ) -> Self {
        Self {
            version: VERSION,
            issuer,
            audience,
            capabilities,
            issued_at,
            expires_at,
            nonce: None,
            proof: None,
            delegation_depth: 0,
            facts: Vec::new(),
        }
    }

    /// The same claims with the name of their holder, such as `alice`.
    pub fn named(mut self, holder: &str) -> Result<Self, TokenError> {
        if !is_holder_name(holder) {
            return Err(TokenError::Name);
        }
        self.facts.retain(|fact| fact.name != HOLDER);
        self.facts.push(Fact { name: HOLDER.to_owned(), value: holder.to_owned().into() });
        Ok(self)
    }

    /// The same claims for a token that a member signs because a caller has asked for it.
    #[must_use]
    pub fn sponsored(mut self, lineage: &Lineage) -> Self {
        self.facts.retain(|fact| fact.name != SPONSORS);
        self.facts.push(Fact { name: SPONSORS.to_owned(), value: lineage.to_bytes() });
        self
    }

    /// The same claims for a token whose rights change with those of its holder's name.
    #[must_use]
    pub fn following_name(mut self) -> Self {
        self.facts.push(Fact { name: FOLLOWS_NAME.to_owned(), value: Bytes::new() });
        self
    }

    /// Whether [`Claims::following_name`] has made them. A holder cannot claim that in a delegated token.
    pub fn follows_name(&self) -> bool {
        self.proof.is_none() && self.facts.iter().any(|fact| fact.name == FOLLOWS_NAME)
    }

    /// The same claims for a user of an application.
    #[must_use]
    pub fn for_app_user(mut self, user: &AppUser) -> Self {
        self.facts.push(Fact { name: APP_USER.to_owned(), value: user.to_bytes() });
        self
    }

    /// What [`Claims::for_app_user`] has added.
    pub(crate) fn app_user(&self) -> Result<Option<AppUser>, TokenError> {
        let fact = self.facts.iter().find(|fact| fact.name == APP_USER);
        Ok(fact.map(|fact| AppUser::from_bytes(fact.value.clone())).transpose()?)
    }

    /// The same claims for a session of single sign-on. `address` is the argument of `aspen login`, and is
    /// empty for the console.
    #[must_use]
    pub fn for_session(mut self, address: &str) -> Self {
        self.facts.push(Fact { name: SESSION.to_owned(), value: address.to_owned().into() });
        self
    }

    /// The address of [`Claims::for_session`]; `None` for other tokens.
    pub fn session(&self) -> Option<&str> {
        let fact = self.facts.iter().find(|fact| fact.name == SESSION && self.proof.is_none())?;
        str::from_utf8(&fact.value).ok()
    }

    /// Whether only the cluster can tell what the token allows.
    pub fn needs_resolving(&self) -> bool {
        self.follows_name()
            || self.facts.iter().any(|fact| fact.name == APP_USER)
            || self.capabilities.iter().any(|it| matches!(it, Capability::Role { .. }))
    }

    /// What [`Claims::sponsored`] has added; empty for other tokens.
    pub(crate) fn sponsors(&self) -> Result<Lineage, TokenError> {
        let Some(fact) = self.facts.iter().find(|fact| fact.name == SPONSORS) else {
            return Ok(Lineage::default());
        };
        Ok(Lineage::from_bytes(fact.value.clone())?)
    }

    /// The name of the holder, if the issuer gave a valid one.
    pub fn holder(&self) -> Option<&str> {
        let fact = self.facts.iter().find(|fact| fact.name == HOLDER)?;
        str::from_utf8(&fact.value).ok().filter(|name| is_holder_name(name))
    }
}

fn is_holder_name(name: &str) -> bool {
    let is_plain = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-' | b'@');
    (1..=MAX_HOLDER_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_plain)
}

/// Names a token: BLAKE3 of its record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TokenId(pub [u8; 32]);

impl fmt::Display for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_write(&self.0, f)
    }
}

impl fmt::Debug for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TokenId({self})")
    }
}

impl TokenId {
    /// The name of the token with this record.
    pub fn of(record: &[u8]) -> Self {
        Self(*blake3::hash(record).as_bytes())
    }

    /// The name under which a trusted key is revoked, and with it all its tokens. No token has this name.
    pub fn of_issuer(key: &EntityId) -> Self {
        Self(blake3::derive_key("aspen-token-issuer-v1", key.as_bytes()))
    }
}

/// The start of each [`revocation_key`].
pub const REVOCATIONS: &str = "_sys:revoked-token/";

/// The key of the store whose presence says that a token was revoked. It is to live as long as the
/// token would, so that nothing is kept of tokens that have expired.
pub fn revocation_key(token: &TokenId) -> Key {
    Key::new(format!("{REVOCATIONS}{token}")).expect("shorter than any limit, and ASCII")
}

/// The key of the row that lists a token which a member has signed for a caller. Such a token needs its row.
pub fn issued_key(token: &TokenId) -> Key {
    Key::new(format!("_sys:issued-token/{token}")).expect("shorter than any limit, and ASCII")
}

/// A token whose signature is its issuer's. Whether the issuer may say so is for a verifier.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    claims: Claims,
    record: Bytes,
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({}, signature redacted)", self.id())
    }
}

impl Token {
    /// Signs claims; `issuer` becomes theirs.
    pub fn sign(issuer: &EntityKeypair, claims: Claims) -> Result<Self, TokenError> {
        let claims = Claims { issuer: issuer.entity_id(), ..claims };
        Self::sign_with(claims, |domain, record| issuer.sign(domain, record))
    }

    /// Signs claims with a function that has the key of their issuer, and takes a domain and a statement.
    pub fn sign_with(
        claims: Claims,
        sign: impl FnOnce(&'static [u8], &[u8]) -> [u8; SIGNATURE_BYTES],
    ) -> Result<Self, TokenError> {
        claims.check()?;
        let mut record = Vec::new();
        claims.put(&mut record);
        let signature = sign(DOMAIN, &record);
        record.extend_from_slice(&signature);
        match record.len() {
            len if len > MAX_TOKEN_BYTES => Err(TokenError::TooLong(len)),
            _ => Ok(Self { claims, record: record.into() }),
        }
    }

    /// Hands on: a token of `holder` that `self` allows, as far as [`crate::Verifier`] agrees.
    pub fn delegate(&self, holder: &EntityKeypair, claims: Claims) -> Result<Self, TokenError> {
        let claims = Claims {
            proof: Some(self.record.clone()),
            delegation_depth: self.claims.delegation_depth.saturating_add(1),
            ..claims
        };
        Self::sign(holder, claims)
    }

    /// Reads a record and checks its own signature.
    pub fn decode(record: Bytes) -> Result<Self, TokenError> {
        let token = Self::unchecked(record)?;
        token.check_signature()?;
        Ok(token)
    }

    /// Reads a record whose signature is to be checked before anything that it says is believed.
    pub(crate) fn unchecked(record: Bytes) -> Result<Self, TokenError> {
        if record.len() > MAX_TOKEN_BYTES {
            return Err(TokenError::TooLong(record.len()));
        }
        let Some(at) = record.len().checked_sub(SIGNATURE_BYTES) else {
            let need = SIGNATURE_BYTES;
            return Err(DecodeError::Truncated { need, have: record.len() }.into());
        };
        if record[0] != VERSION {
            return Err(DecodeError::UnknownVersion(record[0]).into());
        }
        let claims = Claims::from_bytes(record.slice(..at))?;
        Ok(Self { claims, record })
    }

    pub(crate) fn check_signature(&self) -> Result<(), TokenError> {
        let (signed, signature) = self.record.split_at(self.record.len() - SIGNATURE_BYTES);
        let signature = Input::new(Bytes::copy_from_slice(signature)).array()?;
        verify(&self.claims.issuer, DOMAIN, signed, &signature).map_err(|_| TokenError::Damaged)
    }

    /// What it says.
    pub fn claims(&self) -> &Claims {
        &self.claims
    }

    /// The record, for a request.
    pub fn record(&self) -> &Bytes {
        &self.record
    }

    /// Its name.
    pub fn id(&self) -> TokenId {
        TokenId::of(&self.record)
    }

    /// Its text.
    pub fn to_text(&self) -> SecretText {
        let upper = Zeroizing::new(BASE32_NOPAD.encode(&self.record));
        SecretText::new(format!("{PREFIX}{}", upper.to_ascii_lowercase()))
    }
}

impl FromStr for Token {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        // People paste their login where a password is asked for.
        let login = text.strip_prefix("aspen-login-").and_then(|rest| rest.split_once('-'));
        let text = login.map_or(text, |(_, token)| token);
        let body = text.strip_prefix(PREFIX).ok_or(TokenError::Foreign)?;
        if body.len() > 2 * MAX_TOKEN_BYTES {
            return Err(TokenError::Foreign);
        }
        let upper = Zeroizing::new(body.to_ascii_uppercase());
        let record = BASE32_NOPAD.decode(upper.as_bytes()).map_err(|_| TokenError::Damaged)?;
        Self::decode(record.into())
    }
}
