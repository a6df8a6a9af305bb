//! The arguments that a caller sent, and which of them the endpoint has read.
//!
//! Invariant: an argument is obeyed or rejected. An endpoint reads only the arguments that it obeys, and
//! [`CallArguments::check`] rejects all others. The check runs before each change and before each answer
//! (`guard.rs`), so an endpoint needs no list of what it does not support. It must read all its arguments
//! before its first change. Known arguments that restrict nothing pass with a warning
//! ([`Arguments::ignore`]).

use std::collections::{BTreeSet, HashMap};
use std::sync::Mutex;

use net_types::lock;
use serde_json::{Map, Value};

use crate::failure::invalid;
use crate::{Arguments, Failure};

/// Arguments in which client libraries repeat a part of the path.
const PATH_ARGUMENTS: [&str; 6] = ["name", "role", "role_name", "path", "mount_point", "backend"];
/// Maximum number of characters in a name in an error.
const MAX_SHOWN_NAME: usize = 64;

/// How an endpoint has read a value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Read {
    /// As a whole.
    Whole,
    /// As an object whose fields are arguments too.
    Fields,
}

/// The arguments of a call, each marked once the endpoint has read it.
pub(crate) struct CallArguments {
    path: String,
    values: Map<String, Value>,
    /// By the address of the value, which also tells the fields of nested objects apart.
    read: Mutex<HashMap<usize, Read>>,
    /// A set, since a transaction that is repeated reads its arguments again.
    warnings: Mutex<BTreeSet<String>>,
}

/// Whether a value asks for nothing. Clients send many such values for options that the user did not set.
pub(crate) fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => {
            ["", "0", "0s", "false"].iter().any(|s| text.eq_ignore_ascii_case(s))
        }
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_unset),
    }
}

fn address(value: &Value) -> usize {
    std::ptr::from_ref(value).addr()
}

impl CallArguments {
    /// The arguments of a call of `path`.
    pub(crate) fn new(path: &str, values: Map<String, Value>) -> Self {
        Self {
            path: format!("/{path}/"),
            values,
            read: Mutex::default(),
            warnings: Mutex::default(),
        }
    }

    /// Reads JSON of at most `max_bytes`. Vault's own client sends `null` for a call without arguments.
    pub(crate) fn parse(path: &str, text: &str, max_bytes: usize) -> Result<Self, Failure> {
        if text.len() > max_bytes {
            return Err(Failure {
                status: 413,
                text: format!("a call has at most {max_bytes} bytes"),
            });
        }
        let values: Option<_> = match text.trim() {
            "" => None,
            text => {
                serde_json::from_str(text).map_err(|_| invalid("failed to parse JSON input"))?
            }
        };
        Ok(Self::new(path, values.unwrap_or_default()))
    }

    /// The arguments, for the endpoint to read.
    pub(crate) fn arguments(&self) -> Arguments<'_> {
        Arguments::new(self, &self.values)
    }

    /// Rejects the first argument that asks for something and was not read.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.check_fields(&self.values)
    }

    pub(crate) fn warn(&self, text: String) {
        lock(&self.warnings).insert(text);
    }

    /// The warnings for the answer.
    pub(crate) fn warnings(&self) -> Vec<String> {
        lock(&self.warnings).iter().cloned().collect()
    }

    pub(crate) fn mark(&self, value: &Value, how: Read) {
        lock(&self.read).insert(address(value), how);
    }

    pub(crate) fn check_fields(&self, fields: &Map<String, Value>) -> Result<(), Failure> {
        for (name, value) in fields {
            let read = lock(&self.read).get(&address(value)).copied();
            match (read, value) {
                (Some(Read::Fields), Value::Object(fields)) => self.check_fields(fields)?,
                (Some(_), _) => {}
                (None, _) if is_unset(value) || self.repeats_path(name, value) => {}
                (None, _) => {
                    let name: String = name.chars().take(MAX_SHOWN_NAME).collect();
                    return Err(invalid(format!(
                        "unsupported argument {name:?}: this call would ignore it. Remove it"
                    )));
                }
            }
        }
        Ok(())
    }

    fn repeats_path(&self, name: &str, value: &Value) -> bool {
        let is_in_path = |text: &str| {
            let part = format!("/{}/", text.trim_matches('/'));
            self.path.to_lowercase().contains(&part.to_lowercase())
        };
        PATH_ARGUMENTS.contains(&name) && value.as_str().is_some_and(is_in_path)
    }
}

impl std::fmt::Debug for CallArguments {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "<{} secret arguments>", self.values.len())
    }
}

#[cfg(test)]
pub(crate) mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde_json::json;

    use super::*;

    pub(crate) fn given(values: &Value) -> CallArguments {
        CallArguments::new("pki/roles/web", values.as_object().unwrap().clone())
    }

    #[test]
    fn an_argument_that_asks_for_something_must_be_read() {
        let unset = json!({ "a": null, "b": "", "c": false, "d": 0, "e": [], "f": { "g": "0s" } });
        assert_eq!(given(&unset).check(), Ok(()));
        for value in [json!("x"), json!(true), json!(-1), json!([0]), json!({ "b": 1 })] {
            let given = given(&json!({ "a": value }));
            assert!(given.check().unwrap_err().text.contains("\"a\""), "{value}");
            given.arguments().value("a");
            assert_eq!(given.check(), Ok(()));
        }
    }

    #[test]
    fn the_fields_of_an_object_are_checked_too() {
        let given = given(&json!({ "cas": 1, "options": { "cas": 2 } }));
        given.arguments().value("cas");
        let options = given.arguments().object("options").unwrap().unwrap();
        assert!(given.check().is_err());
        options.value("cas");
        assert_eq!(given.check(), Ok(()));
    }

    #[test]
    fn a_client_may_repeat_parts_of_the_path() {
        assert_eq!(given(&json!({ "name": "web", "mount_point": "pki/" })).check(), Ok(()));
        assert!(given(&json!({ "name": "we" })).check().is_err());
        assert!(given(&json!({ "issuer_ref": "web" })).check().is_err());
    }
}
