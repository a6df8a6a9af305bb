//! The engine `transit`: encrypts and signs with keys that stay in the cluster.

mod backup;
mod batch;
mod cipher;
mod config;
mod digest;
mod encrypt;
mod export;
mod import;
mod key;
mod key_type;
mod manage;
mod sign;
mod system_keys;
mod tools;

use aspen_api::service::BoxFuture;
use aspen_secrets::Operation;

pub(crate) use self::system_keys::use_system_key;
use crate::failure::{invalid, unknown_path, unsupported};
use crate::listing::list;
use crate::rows::Tables;
use crate::{Call, Engine, Failure, Reply, Rows};

/// Encryption and signatures as a service.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TransitEngine;

impl Engine for TransitEngine {
    fn kind(&self) -> &'static str {
        "transit"
    }

    fn tables(&self) -> Tables {
        &[&key::KEYS, &import::WRAPPING_KEYS, &config::CONFIGS]
    }

    fn call<'c>(&'c self, rows: &'c Rows, call: Call<'c>) -> BoxFuture<'c, Result<Reply, Failure>> {
        Box::pin(route(rows, call))
    }

    fn exists<'c>(
        &'c self,
        rows: &'c Rows,
        call: Call<'c>,
    ) -> BoxFuture<'c, Result<bool, Failure>> {
        Box::pin(async move {
            match call.path.split_once('/') {
                // Encryption creates a missing key.
                Some(("encrypt", name)) => rows.contains(&key::KEYS, &rows.name(name)).await,
                _ => Ok(true),
            }
        })
    }
}

async fn route(rows: &Rows, call: Call<'_>) -> Result<Reply, Failure> {
    use Operation::{Delete, List, Read, Write};
    let arguments = call.arguments;
    let (kind, rest) = call.path.split_once('/').unwrap_or((call.path, ""));
    match (kind, call.operation) {
        ("keys", List) if rest.is_empty() => {
            return list(rows, &key::KEYS, rows.name(""), arguments).await;
        }
        ("wrapping_key", Read) if rest.is_empty() => return import::wrapping_key(rows).await,
        ("config", _) if rest == "keys" => return config::call(rows, call).await,
        ("random", Write) => return tools::random(rest, arguments),
        ("hash", Write) => return tools::hash(rest, arguments),
        ("restore", Write) => return backup::restore(rows, rest, arguments).await,
        _ => {}
    }
    let mut parts = rest.split('/');
    let parts = [parts.next(), parts.next(), parts.next(), parts.next()];
    let [Some(first), second, third, None] = parts else { return Err(unknown_path(call.path)) };
    // Two kinds of paths have a word before the name.
    let (name, word) = match (kind, second) {
        ("datakey" | "export", Some(name)) => (name, Some(first)),
        _ => (first, second),
    };
    key::check_name(name)?;
    let now_ms = call.now_ms;
    match (kind, word, third, call.operation) {
        ("keys", None, None, Write) => manage::create(rows, name, arguments, now_ms).await,
        ("keys", None, None, Read) => manage::show(rows, name).await,
        ("keys", None, None, Delete) => manage::delete(rows, name).await,
        ("keys", Some("config"), None, Write) => manage::configure(rows, name, arguments).await,
        ("keys", Some("rotate"), None, Write) => manage::rotate(rows, name, now_ms).await,
        ("keys", Some("trim"), None, Write) => manage::trim(rows, name, arguments).await,
        ("keys", Some("import"), None, Write) => import::key(rows, name, call).await,
        ("keys", Some("import_version"), None, Write) => import::version(rows, name, call).await,
        ("encrypt", None, None, Write) => encrypt::encrypt(rows, name, call).await,
        ("decrypt", None, None, Write) => encrypt::decrypt(rows, name, arguments).await,
        ("rewrap", None, None, Write) => encrypt::rewrap(rows, name, call).await,
        ("datakey", Some(word), None, Write) => encrypt::data_key(rows, name, word, call).await,
        ("sign", algorithm, None, Write) => sign::sign(rows, name, algorithm, call).await,
        ("verify", algorithm, None, Write) => sign::verify(rows, name, algorithm, arguments).await,
        ("hmac", algorithm, None, Write) => sign::hmac(rows, name, algorithm, call).await,
        ("export", Some(word), version, Read) => export::export(rows, name, word, version).await,
        ("backup", None, None, Read) => backup::backup(rows, name).await,
        (
            "keys" | "encrypt" | "decrypt" | "rewrap" | "datakey" | "sign" | "verify" | "hmac"
            | "export" | "backup" | "restore",
            ..,
        ) => Err(unsupported()),
        _ => Err(unknown_path(call.path)),
    }
}

/// The failure of a call that needs a key.
fn no_key() -> Failure {
    invalid("encryption key not found")
}
