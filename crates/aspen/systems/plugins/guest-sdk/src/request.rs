//! The requests that plugins handle, and their responses.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Data;

/// A request. A plugin gets the requests that its manifest lists under `handles`.
///
/// In JSON it is the name, or an object with the name and the fields: `"Ping"`, `{"ReadKey": {"key": "a"}}`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Request {
    /// Asks for a sign of life.
    Ping,
    /// Reads a key.
    ReadKey {
        /// The key.
        key: Data,
    },
    /// Sets a key.
    WriteKey {
        /// The key.
        key: Data,
        /// The value.
        value: Data,
        /// How long the value lives, in milliseconds.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl_ms: Option<u64>,
        /// The lease that the value lives with.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        lease_id: Option<u64>,
    },
    /// Deletes a key. An absent key is no error.
    DeleteKey {
        /// The key.
        key: Data,
    },
    /// Sets a key if it has the expected value.
    CompareAndSwapKey {
        /// The key.
        key: Data,
        /// The value that it must have. `None` means that the key must be absent.
        #[serde(default)]
        expected: Option<Data>,
        /// The new value.
        new_value: Data,
    },
    /// Deletes a key if it has the expected value.
    CompareAndDeleteKey {
        /// The key.
        key: Data,
        /// The value that it must have.
        expected: Data,
    },
    /// A request that only this plugin knows. The manifest lists it as `custom:NAME`.
    Custom {
        /// Its name.
        name: String,
        /// What the caller sent.
        #[serde(default)]
        payload: Value,
    },
}

impl Request {
    /// The names of all requests but the custom ones.
    pub const NAMES: [&'static str; 6] =
        ["Ping", "ReadKey", "WriteKey", "DeleteKey", "CompareAndSwapKey", "CompareAndDeleteKey"];
}

/// The answer to a [`Request`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Response {
    /// To [`Request::Ping`].
    Pong,
    /// To [`Request::ReadKey`].
    ReadResult {
        /// The value; `None` if the key is absent.
        value: Option<Data>,
    },
    /// To [`Request::WriteKey`].
    WriteResult {},
    /// To [`Request::DeleteKey`].
    DeleteResult {
        /// Whether the key was there.
        was_deleted: bool,
    },
    /// To [`Request::CompareAndSwapKey`] and [`Request::CompareAndDeleteKey`].
    CompareAndSwapResult {
        /// Whether the value was the expected one.
        is_success: bool,
        /// If not, the value that was found.
        actual_value: Option<Data>,
    },
    /// To [`Request::Custom`].
    Custom(Value),
    /// The request failed.
    Error {
        /// A name for programs, such as `INVALID_REQUEST`.
        code: String,
        /// Text for people.
        message: String,
    },
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The key.
    pub key: Data,
    /// Its value.
    pub value: Data,
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde_json::json;

    use super::*;

    #[test]
    fn requests_have_pinned_json() {
        let write =
            Request::WriteKey { key: "a".into(), value: "1".into(), ttl_ms: None, lease_id: None };
        let custom = Request::Custom { name: "stats".into(), payload: json!([1]) };
        for (request, json) in [
            (Request::Ping, json!("Ping")),
            (write, json!({ "WriteKey": { "key": "a", "value": "1" } })),
            (custom, json!({ "Custom": { "name": "stats", "payload": [1] } })),
        ] {
            assert_eq!(serde_json::to_value(&request).unwrap(), json);
            assert_eq!(serde_json::from_value::<Request>(json).unwrap(), request);
        }
        let swap = json!({ "CompareAndSwapKey": { "key": "a", "new_value": "1" } });
        let swap: Request = serde_json::from_value(swap).unwrap();
        assert!(matches!(swap, Request::CompareAndSwapKey { expected: None, .. }));
    }
}
