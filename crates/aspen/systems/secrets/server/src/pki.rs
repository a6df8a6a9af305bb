//! The engine `pki`: a certificate authority.
//!
//! Private keys of issued certificates are in the answer alone. The authority's own key never leaves its row,
//! unless the user asked for an exported one.

mod authority;
mod bundle;
mod certificate;
mod constraints;
mod crl;
mod der;
mod extensions;
mod format;
mod intermediate;
mod issue;
mod issuer;
pub(crate) mod name;
mod request;
mod role;
mod show;
mod store;
mod subject;
mod urls;
mod usage;
mod validity;

pub(crate) use self::validity::set_times;

use aspen_api::service::BoxFuture;
use aspen_secrets::Operation;

use crate::failure::{unknown_path, unsupported};
use crate::listing::list;
use crate::rows::Tables;
use crate::{Call, Engine, Failure, Reply, Rows};

/// A certificate authority.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PkiEngine;

impl Engine for PkiEngine {
    fn kind(&self) -> &'static str {
        "pki"
    }

    fn tables(&self) -> Tables {
        &[
            &authority::AUTHORITIES,
            &role::ROLES,
            &urls::URLS,
            &crl::LISTS,
            &crl::SETTINGS,
            &store::CERTIFICATES,
            &store::EXPIRIES,
            &store::REVOKED,
        ]
    }

    fn call<'c>(&'c self, rows: &'c Rows, call: Call<'c>) -> BoxFuture<'c, Result<Reply, Failure>> {
        Box::pin(route(rows, call))
    }

    fn warning<'c>(
        &'c self,
        rows: &'c Rows,
        now_ms: u64,
    ) -> BoxFuture<'c, Result<Option<String>, Failure>> {
        Box::pin(authority::warning(rows, now_ms / 1_000))
    }

    fn exists<'c>(
        &'c self,
        rows: &'c Rows,
        call: Call<'c>,
    ) -> BoxFuture<'c, Result<bool, Failure>> {
        Box::pin(async move {
            match call.path.split_once('/') {
                Some(("roles", name)) => rows.contains(&role::ROLES, &rows.name(name)).await,
                _ => Ok(true),
            }
        })
    }

    /// Programs that check certificates have no token.
    fn is_public(&self, path: &str) -> bool {
        matches!(path, "ca" | "ca/pem" | "ca_chain" | "crl" | "crl/pem")
            || path.strip_prefix("cert/").is_some_and(|serial| !serial.is_empty())
    }
}

async fn route(rows: &Rows, call: Call<'_>) -> Result<Reply, Failure> {
    use Operation::{Delete, List, Patch, Read, Write};
    let arguments = call.arguments;
    let now_ms = call.now_ms;
    let path = match call.operation {
        List => call.path.trim_end_matches('/'),
        _ => call.path,
    };
    match (path, call.operation) {
        ("roles", List) => return list(rows, &role::ROLES, rows.name(""), arguments).await,
        ("certs", List) => return list(rows, &store::CERTIFICATES, rows.name(""), arguments).await,
        ("root" | "issuer/default", Delete) => return authority::delete(rows).await,
        ("root/sign-intermediate", Write) => {
            return intermediate::sign(rows, call).await;
        }
        ("intermediate/set-signed", Write) => {
            return intermediate::set(rows, arguments, now_ms).await;
        }
        ("config/ca", Write) => return authority::import(rows, arguments, now_ms).await,
        ("config/urls", Read) => return urls::show(rows).await,
        ("config/urls", Write) => return urls::update(rows, arguments).await,
        ("config/crl", Read) => return crl::settings(rows).await,
        ("config/crl", Write) => return crl::configure(rows, arguments).await,
        ("tidy", Write) => return store::tidy(rows, arguments, now_ms).await,
        ("revoke", Write) => return crl::revoke(rows, arguments, now_ms).await,
        ("crl/rotate", Read | Write) => return crl::rotate(rows, now_ms).await,
        ("ca" | "ca/pem" | "ca_chain", Read) => return show::authority(rows, path).await,
        ("issuer/default/pem", Read) => return show::authority(rows, "ca/pem").await,
        ("crl" | "crl/pem", Read) => return show::crl(rows, path, now_ms).await,
        _ => {}
    }
    match (path.split_once('/'), call.operation) {
        (Some(("roles", name)), Read) => role::show(rows, name).await,
        (Some(("roles", name)), Write) => role::write(rows, name, arguments, false).await,
        (Some(("roles", name)), Patch) => role::write(rows, name, arguments, true).await,
        (Some(("roles", name)), Delete) => role::delete(rows, name).await,
        (Some(("issue", name)), Write) => issue::issue(rows, name, call).await,
        (Some(("sign", name)), Write) => issue::sign(rows, name, call).await,
        (Some(("cert", serial)), Read) => show::certificate(rows, serial, now_ms).await,
        (Some(("root", rest)), Write) => match rest.strip_prefix("generate/") {
            Some(word) => authority::generate(rows, word, call).await,
            None => Err(unknown_path(path)),
        },
        (Some(("issuers", rest)), Write) => match rest.strip_prefix("generate/root/") {
            Some(word) => authority::generate(rows, word, call).await,
            None => Err(unknown_path(path)),
        },
        (Some(("intermediate", rest)), Write) => match rest.strip_prefix("generate/") {
            Some(word) => intermediate::generate(rows, word, arguments).await,
            None => Err(unknown_path(path)),
        },
        (Some(("roles" | "issue" | "sign" | "cert" | "config" | "ca" | "crl", _)), _)
        | (None, _) => Err(unsupported()),
        _ => Err(unknown_path(path)),
    }
}
