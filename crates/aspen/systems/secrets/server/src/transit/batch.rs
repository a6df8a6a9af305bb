//! Handles Transit calls with one item or with a batch.

use serde_json::{Value, json};

use super::key::{KEYS, Key};
use super::no_key;
use crate::arguments::Arguments;
use crate::failure::invalid;
use crate::limits::MAX_BATCH_ITEMS;
use crate::{Call, Failure, Reply, Rows};

/// Answers the arguments, or each item of `batch_input`. An item that fails does not stop the others, but an
/// unsupported argument does. An argument of the call holds for each item that lacks it.
pub(super) async fn each(
    arguments: Arguments<'_>,
    answer: &(dyn Fn(Arguments) -> Result<Value, Failure> + Sync),
) -> Result<Reply, Failure> {
    let Some(items) = arguments.value("batch_input") else {
        return answer(arguments).map(Reply::Data);
    };
    let items = items.as_array().ok_or_else(|| invalid("batch_input must be a list"))?;
    if items.is_empty() {
        return Err(invalid("missing batch input to process"));
    }
    if items.len() > MAX_BATCH_ITEMS {
        return Err(invalid(format!("batch_input has more than {MAX_BATCH_ITEMS} items")));
    }
    let mut results = Vec::new();
    let mut has_failed = false;
    for item in items {
        // An item with an RSA key takes milliseconds.
        tokio::task::yield_now().await;
        let item = item.as_object().map(|item| arguments.item(item));
        let reference = item.map(|item| item.text("reference")).transpose()?.flatten();
        let result = item.ok_or_else(|| invalid("an item must be an object")).and_then(answer);
        let mut result = match result {
            Ok(result) => item.map_or(Ok(()), Arguments::check).map(|()| result)?,
            Err(failure) => {
                has_failed = true;
                json!({ "error": failure.text })
            }
        };
        if let Some(reference) = reference {
            result["reference"] = json!(reference);
        }
        results.push(result);
    }
    let results = json!({ "batch_results": results });
    Ok(if has_failed { Reply::Rejected(results) } else { Reply::Data(results) })
}

/// Like [`each`], for a call that encrypts or signs new data with `key`. It first rotates a key that is due, so
/// no timer is needed, and an unused key does not grow.
pub(super) async fn each_new(
    rows: &Rows,
    (name, key): (&str, &Key),
    call: Call<'_>,
    answer: &(dyn Fn(&Key, Arguments) -> Result<Value, Failure> + Sync),
) -> Result<Reply, Failure> {
    if !key.is_due(call.now_ms) {
        return each(call.arguments, &|item| answer(key, item)).await;
    }
    let row = &rows.name(name);
    rows.update(|txn| async move {
        let found = txn.get(&KEYS, row).await?;
        let mut key = found.filter(|found| found.kind == key.kind).ok_or_else(no_key)?;
        if key.is_due(call.now_ms) {
            key.rotate(call.now_ms).await?;
            txn.set(&KEYS, row, &key)?;
            if key.versions.len() * 10 > key.max_versions() * 9 {
                let most = key.max_versions();
                tracing::warn!("the Transit key {name} stops rotating at {most} versions: trim it");
            }
        }
        each(call.arguments, &|item| answer(&key, item)).await
    })
    .await
}
