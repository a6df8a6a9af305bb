//! Version 1: a path has one value.

use aspen_secrets::Operation;
use serde_json::{Map, Value};

use super::check_path;
use super::convert::ensure_plain;
use crate::arguments::parse_seconds;
use crate::failure::{invalid, missing, unsupported};
use crate::listing::list;
use crate::rows::{Name, SealedTable, sealed};
use crate::{Call, Failure, Reply, Rows};

pub(super) const VALUES: SealedTable<Name, Map<String, Value>> =
    sealed("kv_values", "__secrets:kv/plain/{}/{}");

/// Seconds after which clients should read a secret again, unless it or its mount says otherwise: 32 days.
const REFRESH_SECONDS: u64 = 32 * 86_400;

pub(super) async fn call(rows: &Rows, call: Call<'_>) -> Result<Reply, Failure> {
    let name = &rows.name(call.path);
    if call.operation == Operation::List {
        let names = list(rows, &VALUES, name.clone(), call.arguments).await;
        // A conversion may have moved some of them.
        return ensure_plain(&rows.begin(), name).await.and(names);
    }
    check_path(call.path)?;
    match call.operation {
        Operation::Read => {
            let Some(value) = rows.get(&VALUES, name).await? else {
                return ensure_plain(&rows.begin(), name).await.and(Err(missing()));
            };
            let seconds =
                ttl(&value).unwrap_or_else(|| call.lifetimes.limit(None, REFRESH_SECONDS));
            Ok(Reply::Cacheable(value.into(), seconds))
        }
        Operation::Write => match call.arguments.all() {
            value if value.is_empty() => Err(invalid("missing data fields")),
            value => change(rows, name, Some(value)).await,
        },
        Operation::Delete => change(rows, name, None).await,
        Operation::List | Operation::Patch => Err(unsupported()),
    }
}

/// The seconds in the field `ttl` of a secret. They are a hint for clients: the secret stays.
fn ttl(secret: &Map<String, Value>) -> Option<u64> {
    let ttl = secret.get("ttl").or_else(|| secret.get("lease"))?;
    ttl.as_u64().or_else(|| parse_seconds(ttl.as_str()?))
}

pub(super) async fn exists(rows: &Rows, path: &str) -> Result<bool, Failure> {
    rows.contains(&VALUES, &rows.name(path)).await
}

/// Sets or deletes a value. The last caller wins.
pub(super) async fn change(
    rows: &Rows,
    name: &Name,
    value: Option<&Map<String, Value>>,
) -> Result<Reply, Failure> {
    rows.update(|txn| async move {
        ensure_plain(&txn, name).await?;
        match value {
            Some(value) => txn.set(&VALUES, name, value)?,
            None => txn.delete(&VALUES, name),
        }
        Ok(Reply::Done)
    })
    .await
}
