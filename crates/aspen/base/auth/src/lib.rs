//! Capability tokens: signed permissions that a node verifies offline.
//!
//! A [`Token`] is a signed list of [`Capability`] values, for one identity or for any bearer. Its holder may
//! delegate a narrower token. The chain must end at an issuer that the [`Verifier`] trusts. Each request
//! declares the rights that it needs, and [`Grant::permits`] checks them. This crate reads no clock and keeps
//! no state. Only [`has_ended`] reads the store.
//!
//! The design follows macaroons and biscuits in that a token is verified offline and delegated by
//! its holder, with signatures in place of shared keys.

mod access;
mod app_user;
mod capability;
mod certificate;
pub mod limits;
mod lineage;
pub mod rights;
pub mod s3;
mod token;
mod verify;

pub use access::{Denied, Grant};
pub use app_user::{AppUser, Ceiling, UserGrants};
pub use capability::{Capability, CapabilityError};
pub use certificate::{ClusterCertificate, MemberCertificate};
pub use lineage::{has_ended, kept_before, key_revocation, lineage_of};
pub use token::{
    Audience, Claims, Fact, LOGIN, REVOCATIONS, Token, TokenError, TokenId, issued_key,
    revocation_key,
};
pub use verify::{Rejection, Verified, Verifier};
