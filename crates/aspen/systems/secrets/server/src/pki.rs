//! The engine `pki`: a certificate authority.
//!
//! Private keys of issued certificates are in the answer alone. The authority's own key never leaves its row,
//! unless the user asked for an exported one.

mod acme;
mod authority;
mod certificate;
mod constraints;
mod crl;
mod der;
mod extensions;
mod format;
mod import;
mod intermediate;
mod issue;
mod issuer;
mod issuers;
mod keys;
pub(crate) mod name;
mod names;
mod request;
mod revoke;
mod role;
mod root;
mod show;
mod store;
mod subject;
mod urls;
mod usage;
mod validity;

pub(crate) use self::acme::decode_acme;
pub(crate) use self::validity::set_times;

use aspen_api::service::BoxFuture;
use aspen_secrets::Operation::{self, Delete, List, Patch, Read, Write};
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::authority::DEFAULT;
use crate::failure::{unknown_path, unsupported};
use crate::listing::list;
use crate::rows::{SealedTable, Tables};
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
            &crl::REVOCATIONS,
            &urls::CLUSTERS,
            &acme::CONFIGS,
            &acme::ACCOUNTS,
            &acme::NEWCOMERS,
            &acme::NONCES,
            &acme::ORDERS,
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

    /// Programs that check certificates have no token, and ACME has its own signatures.
    fn is_public(&self, operation: Operation, path: &str) -> bool {
        // No pattern has more parts.
        let parts: Vec<_> = path.splitn(5, '/').collect();
        match (&parts[..], operation) {
            (["cert", serial], Read) => !serial.is_empty(),
            (["acme", _, ..] | ["roles", _, "acme", _, ..], Read | Write)
            | (["ca" | "crl" | "ca_chain"] | ["ca" | "crl", "pem"], Read)
            | (
                ["issuer", _, "der" | "pem" | "json" | "crl"] | ["issuer", _, "crl", "der" | "pem"],
                Read,
            ) => true,
            _ => false,
        }
    }
}

/// Shows settings of the mount.
async fn settings<V: Default + Serialize + DeserializeOwned>(
    rows: &Rows,
    table: &SealedTable<String, V>,
) -> Result<Reply, Failure> {
    let settings = rows.get(table, &rows.mount).await?.unwrap_or_default();
    Ok(Reply::Data(serde_json::json!(settings)))
}

async fn route(rows: &Rows, call: Call<'_>) -> Result<Reply, Failure> {
    let arguments = call.arguments;
    let now_ms = call.now_ms;
    let parts: Vec<_> = call.path.trim_end_matches('/').split('/').collect();
    match (&parts[..], call.operation) {
        (["acme", rest @ ..], Read | Write) => {
            Ok(Box::pin(acme::answer(rows, None, rest, call)).await)
        }
        (["roles", role, "acme", rest @ ..], Read | Write) => {
            Ok(Box::pin(acme::answer(rows, Some(role), rest, call)).await)
        }
        (["roles"], List) => list(rows, &role::ROLES, rows.name(""), arguments).await,
        (["roles", name], Read) => role::show(rows, name).await,
        (["roles", name], Write | Patch) => {
            role::write(rows, name, arguments, call.operation == Patch).await
        }
        (["roles", name], Delete) => role::delete(rows, name).await,
        (["issue", role], Write) => issue::issue(rows, None, role, call).await,
        (["sign", role], Write) => issue::sign(rows, None, role, call).await,
        (["issuer", issuer, "issue", role], Write) => {
            issue::issue(rows, Some(issuer), role, call).await
        }
        (["issuer", issuer, "sign", role], Write) => {
            issue::sign(rows, Some(issuer), role, call).await
        }
        (["certs"], List) => list(rows, &store::CERTIFICATES, rows.name(""), arguments).await,
        (["certs", "revoked"], List) => revoke::list(rows, arguments).await,
        (["cert", serial], Read) => show::certificate(rows, serial, now_ms).await,
        (["tidy"], Write) => store::tidy(rows, arguments, now_ms).await,
        (["revoke"], Write) => revoke::revoke(rows, call).await,
        (["crl", "import"], Write) => revoke::import(rows, call).await,
        (["crl", "rotate"], Read | Write) => crl::rotate(rows, now_ms).await,
        (["crl"], Read) => show::crl(rows, DEFAULT, "der", now_ms).await,
        (["crl", "pem"], Read) => show::crl(rows, DEFAULT, "pem", now_ms).await,
        (["issuer", issuer, "crl"], Read) => show::crl(rows, issuer, "json", now_ms).await,
        (["issuer", issuer, "crl", form @ ("der" | "pem")], Read) => {
            show::crl(rows, issuer, form, now_ms).await
        }
        (["config", "urls"], Read) => settings(rows, &urls::URLS).await,
        (["config", "urls"], Write) => urls::update(rows, arguments).await,
        (["config", "cluster"], Read) => settings(rows, &urls::CLUSTERS).await,
        (["config", "cluster"], Write) => urls::update_cluster(rows, arguments).await,
        (["config", "crl"], Read) => settings(rows, &crl::SETTINGS).await,
        (["config", "crl"], Write) => crl::configure(rows, arguments).await,
        (["config", "acme"], Read) => acme::show(rows).await,
        (["config", "acme"], Write) => acme::configure(rows, arguments).await,
        _ => Box::pin(route_authorities(rows, &parts, call)).await,
    }
}

/// The paths of authorities and their keys.
async fn route_authorities(rows: &Rows, parts: &[&str], call: Call<'_>) -> Result<Reply, Failure> {
    let arguments = call.arguments;
    match (parts, call.operation) {
        (["ca"], Read) => show::authority(rows, DEFAULT, "der").await,
        (["ca", "pem"], Read) => show::authority(rows, DEFAULT, "pem").await,
        (["ca_chain"], Read) => show::authority(rows, DEFAULT, "chain").await,
        (["issuer", issuer, form @ ("der" | "pem" | "json")], Read) => {
            show::authority(rows, issuer, form).await
        }
        (["root", "generate" | "rotate", key] | ["issuers", "generate", "root", key], Write) => {
            root::generate(rows, key, call).await
        }
        (["root"], Delete) => root::delete(rows).await,
        (
            ["intermediate", "generate", key] | ["issuers", "generate", "intermediate", key],
            Write,
        ) => intermediate::generate(rows, key, arguments).await,
        (["root", "sign-intermediate"], Write) => {
            intermediate::sign(rows, arguments.text("issuer_ref")?.unwrap_or(DEFAULT), call).await
        }
        (["issuer", issuer, "sign-intermediate"], Write) => {
            intermediate::sign(rows, issuer, call).await
        }
        (["intermediate", "set-signed"], Write) => import::signed(rows, call).await,
        (["config", "ca"] | ["issuers", "import", "bundle"], Write) => {
            import::bundle(rows, call).await
        }
        (["issuers", "import", "cert"], Write) => import::certificates(rows, call).await,
        (["issuers"], List) => issuers::list(rows).await,
        (["issuer", issuer], Read) => issuers::show(rows, issuer).await,
        (["issuer", issuer], Write | Patch) => issuers::update(rows, issuer, arguments).await,
        (["issuer", issuer], Delete) => issuers::delete(rows, issuer).await,
        (["config", "issuers"], Read) => Ok(authority::load(rows).await?.shown_default()),
        (["config", "issuers"], Write) => issuers::set_default(rows, None, arguments).await,
        (["root", "replace"], Write) => {
            issuers::set_default(rows, Some(root::NEXT), arguments).await
        }
        (["keys"], List) => keys::list(rows).await,
        (["keys", "import"], Write) => import::key(rows, call).await,
        (["keys", "generate", key], Write) => keys::generate(rows, key, arguments).await,
        (["key", key], Read) => keys::show(rows, key).await,
        (["key", key], Delete) => keys::delete(rows, key).await,
        (["roles" | "issue" | "sign" | "cert" | "config" | "ca" | "crl" | "key", ..] | [_], _) => {
            Err(unsupported())
        }
        _ => Err(unknown_path(call.path)),
    }
}
