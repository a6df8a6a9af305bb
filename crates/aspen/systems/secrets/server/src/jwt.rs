//! Checks JSON Web Tokens (RFC 7519) of an outside issuer.
//!
//! Invariant: only the settings say where keys come from. A token chooses neither a key nor a URL.

mod bounds;
mod cache;
mod issuer;
mod keys;

pub(crate) use bounds::Bounds;
pub(crate) use cache::KeyCache;
pub(crate) use issuer::Issuer;

fn refused(why: &str) -> crate::Failure {
    crate::failure::invalid(format!("error validating token: {why}"))
}
