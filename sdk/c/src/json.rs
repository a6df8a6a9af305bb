//! Any operation, with JSON text as its arguments and its result.

use std::ffi::c_char;

use net_sdk::{Json, Value};
use serde_json::{Value as Tree, json};

use crate::handles::{self, Entry, aspen_handle};
use crate::memory::{json, new_text, optional_out, text};
use crate::runtime::{begin, limit, wait};
use crate::status::{aspen_status, entry};

fn value_of(tree: Tree) -> Value {
    match tree {
        Tree::Null => Value::Null,
        Tree::Bool(value) => value.into(),
        Tree::Number(number) => number.as_i64().map_or_else(|| number.as_f64().into(), Value::Int),
        Tree::String(text) => text.into(),
        Tree::Array(items) => Value::List(items.into_iter().map(value_of).collect()),
        Tree::Object(_) => Json::from(&tree).into(),
    }
}

fn tree_of(value: Value) -> Tree {
    match value {
        Value::Null | Value::Function(_) => Tree::Null,
        Value::Bool(value) => value.into(),
        Value::Int(number) => number.into(),
        Value::Float(number) => number.into(),
        Value::Text(text) => text.into(),
        Value::Bytes(bytes) => {
            std::str::from_utf8(&bytes).map_or_else(|_| json!(bytes[..]), Tree::from)
        }
        Value::Json(text) => serde_json::from_slice(&text).unwrap_or_default(),
        Value::List(items) => items.into_iter().map(tree_of).collect(),
        Value::Record(name, fields) => {
            let mut records = aspen_sdk::surface().1.into_iter().chain(aspen_sdk::job_surface().1);
            let names = records.find(|it| it.0 == name).map_or(&[][..], |it| it.1);
            names.iter().copied().zip(fields.into_iter().map(tree_of)).collect()
        }
        Value::Object(object) => handles::add(Entry::Object(object)).into(),
    }
}

/// Does any operation of any object, such as `append` of a log. `sdk/vectors/surface.json` lists them.
///
/// `arguments` is a JSON array; times are seconds. `result` may be NULL. Otherwise it gets JSON text: free it
/// with `aspen_text_free`. In it, an object is the number of its new handle, and bytes are a string, or an
/// array of numbers if they are not UTF-8. The operation is cancelled after `timeout_ms`, unless that is
/// negative.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_do_json(
    object: aspen_handle,
    operation: *const c_char,
    arguments: *const c_char,
    timeout_ms: i64,
    result: *mut *mut c_char,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let (result, operation, arguments) = unsafe {
            (
                optional_out(result, "result")?,
                text(operation, "operation")?,
                json(arguments, "arguments")?,
            )
        };
        let arguments = Json(arguments).parse::<Vec<Tree>>()?.into_iter().map(value_of).collect();
        let value =
            wait(begin(handles::object(object)?, &operation, arguments)?, limit(timeout_ms))?;
        // Some objects begin work when they are dropped.
        let runtime = crate::runtime::handle()?;
        let _runtime = runtime.enter();
        match result {
            Some(result) => *result = new_text(&tree_of(value).to_string()),
            None => drop(value),
        }
        Ok(aspen_status::ASPEN_OK)
    })
}
