//! Handles Transit calls with one item or with a batch.

use serde_json::{Value, json};

use crate::arguments::Arguments;
use crate::failure::invalid;
use crate::limits::MAX_BATCH_ITEMS;
use crate::{Failure, Reply};

/// Answers the arguments, or each item of `batch_input`. An item that fails does not stop the others, but an
/// unsupported argument does. An argument of the call holds for each item that lacks it.
pub(super) fn each(
    arguments: Arguments,
    answer: impl Fn(Arguments) -> Result<Value, Failure>,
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
        let item = item.as_object().map(|item| arguments.item(item));
        let reference = item.map(|item| item.text("reference")).transpose()?.flatten();
        let result = item.ok_or_else(|| invalid("an item must be an object")).and_then(&answer);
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
