//! Reads versions of a secret.

use serde_json::{Map, Value, json};

use super::versioned::{METADATA, VERSIONS, version};
use crate::arguments::Arguments;
use crate::failure::{internal, missing};
use crate::rows::{Name, SealedTxn};
use crate::{Failure, Reply, Rows};

/// A version that was read.
pub(super) enum Found {
    /// Its data, and what is known about it.
    Data(Map<String, Value>, Value),
    /// It is deleted or destroyed; what is known about it.
    Gone(Value),
}

/// Reads a version, or the newest one. `None` if it was destroyed between the two reads.
pub(super) async fn try_find(
    txn: &SealedTxn,
    name: &Name,
    number: Option<u64>,
    now_ms: u64,
) -> Result<Option<Found>, Failure> {
    let about = txn.get(&METADATA, name).await?.ok_or_else(missing)?;
    let number = number.filter(|number| *number > 0).unwrap_or(about.current);
    if about.versions.get(&number).ok_or_else(missing)?.is_gone(now_ms) {
        return Ok(Some(Found::Gone(about.version_json(number))));
    }
    let data = txn.get(&VERSIONS, &version(name, number)).await?;
    Ok(data.map(|data| Found::Data(data, about.version_json(number))))
}

/// The failure for a version without its row. [`Rows::update`] retries instead if the metadata has changed.
pub(super) fn lost() -> Failure {
    internal("the data of the version is missing in the store")
}

async fn find(
    rows: &Rows,
    name: &Name,
    number: Option<u64>,
    now_ms: u64,
) -> Result<Found, Failure> {
    // A version never changes, so a read that finds it needs no check that its two rows belong together.
    if let Some(found) = try_find(&rows.begin(), name, number, now_ms).await? {
        return Ok(found);
    }
    rows.update(|txn| async move { try_find(&txn, name, number, now_ms).await?.ok_or_else(lost) })
        .await
}

pub(super) async fn data(
    rows: &Rows,
    name: &Name,
    arguments: Arguments<'_>,
    now_ms: u64,
) -> Result<Reply, Failure> {
    Ok(match find(rows, name, arguments.number("version")?, now_ms).await? {
        Found::Data(data, about) => Reply::Data(json!({ "data": data, "metadata": about })),
        Found::Gone(about) => Reply::Gone(json!({ "data": null, "metadata": about })),
    })
}

/// The keys of a secret without their values.
pub(super) async fn subkeys(
    rows: &Rows,
    name: &Name,
    arguments: Arguments<'_>,
    now_ms: u64,
) -> Result<Reply, Failure> {
    let depth = arguments.number("depth")?.filter(|depth| *depth > 0);
    Ok(match find(rows, name, arguments.number("version")?, now_ms).await? {
        Found::Data(data, about) => {
            let subkeys = without_values(&data, depth.unwrap_or(u64::MAX));
            Reply::Data(json!({ "subkeys": subkeys, "metadata": about }))
        }
        Found::Gone(about) => Reply::Gone(json!({ "subkeys": null, "metadata": about })),
    })
}

fn without_values(data: &Map<String, Value>, depth: u64) -> Map<String, Value> {
    let below = |value: &Value| match value {
        Value::Object(inner) if depth > 1 && !inner.is_empty() => {
            Value::Object(without_values(inner, depth - 1))
        }
        _ => Value::Null,
    };
    data.iter().map(|(key, value)| (key.clone(), below(value))).collect()
}
