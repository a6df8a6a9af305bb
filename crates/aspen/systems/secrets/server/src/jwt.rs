//! Checks JSON Web Tokens (RFC 7519) of an outside issuer.
//!
//! Invariant: only the settings say where keys come from. A token chooses neither a key nor a URL.

mod bounds;
mod cache;
mod issuer;
mod keys;
mod oidc;
mod remote;

pub(crate) use bounds::{Bounds, RoleType, items};
pub(crate) use cache::KeyCache;
pub(crate) use issuer::Issuer;
pub(crate) use keys::{Jwt, Key};
pub(crate) use oidc::OidcClient;
pub(crate) use remote::{Remotes, agent, read_answer};

fn refused(why: &str) -> crate::Failure {
    crate::failure::invalid(format!("error validating token: {why}"))
}
