//! The engine `kv`: named secrets. Its option `version` is `1` for plain values or `2` for versions.

mod change;
mod convert;
mod metadata;
mod plain;
mod read;
mod settings;
pub(crate) mod undo;
mod versioned;
mod write;

use aspen_api::service::BoxFuture;
use serde_json::{Map, Value};

use crate::failure::invalid;
use crate::limits::MAX_NAME_BYTES;
use crate::rows::Tables;
use crate::{Call, Engine, Failure, Reply, Rows};

/// Named secrets.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct KvEngine;

impl Engine for KvEngine {
    fn kind(&self) -> &'static str {
        "kv"
    }

    fn tables(&self) -> Tables {
        &[
            &plain::VALUES,
            &convert::CONVERTED,
            &versioned::SETTINGS,
            &versioned::METADATA,
            &versioned::VERSIONS,
        ]
    }

    fn call<'c>(&'c self, rows: &'c Rows, call: Call<'c>) -> BoxFuture<'c, Result<Reply, Failure>> {
        Box::pin(async move {
            if is_versioned(call.options) {
                versioned::call(rows, call).await
            } else {
                plain::call(rows, call).await
            }
        })
    }

    fn exists<'c>(
        &'c self,
        rows: &'c Rows,
        call: Call<'c>,
    ) -> BoxFuture<'c, Result<bool, Failure>> {
        Box::pin(async move {
            if is_versioned(call.options) {
                versioned::exists(rows, call.path).await
            } else {
                plain::exists(rows, call.path).await
            }
        })
    }

    fn convert<'c>(
        &'c self,
        rows: &'c Rows,
        options: &'c Map<String, Value>,
        now_ms: u64,
    ) -> BoxFuture<'c, Result<(), Failure>> {
        Box::pin(async move {
            if is_versioned(options) {
                convert::to_versions(rows, now_ms).await
            } else {
                Err(invalid("cannot downgrade mount from version 2"))
            }
        })
    }
}

fn is_versioned(options: &Map<String, Value>) -> bool {
    match options.get("version") {
        Some(Value::String(version)) => version == "2",
        Some(version) => version.as_u64() == Some(2),
        None => false,
    }
}

/// Checks the path of a secret.
fn check_path(path: &str) -> Result<(), Failure> {
    match path {
        "" => Err(invalid("missing path")),
        _ if path.ends_with('/') => Err(invalid("secret path must not end with '/'")),
        _ if path.len() > MAX_NAME_BYTES => {
            Err(invalid(format!("the path of a secret has at most {MAX_NAME_BYTES} bytes")))
        }
        _ => Ok(()),
    }
}
