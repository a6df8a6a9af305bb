//! The wire form of requests to plugins. Keys have their own type in it, so the node can check rights over
//! them.

use aspen_api::kv::Lifetime;
use aspen_api::limits::MAX_VALUE_BYTES;
use aspen_api::{Action, Key, KeyError, Kind, LeaseId, Needs, Over, Right, choice};
use aspen_wasm_guest_sdk::{Data, Request};
use bytes::Bytes;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::limits::{MAX_PLUGIN_NAME_BYTES, MAX_PLUGIN_REQUEST_BYTES};

choice! {
    /// What a plugin is asked. A module gets it as a [`Request`].
    pub enum Call {
        /// Asks for a sign of life.
        Ping {} = 0,
        /// Reads a key.
        ReadKey {
            /// The key.
            key: Key,
        } = 1,
        /// Sets a key.
        WriteKey {
            /// The key.
            key: Key,
            /// The value.
            value: Bytes [MAX_VALUE_BYTES],
            /// How long it lives.
            lifetime: Lifetime,
        } = 2,
        /// Deletes a key.
        DeleteKey {
            /// The key.
            key: Key,
        } = 3,
        /// Sets a key if it has the expected value.
        CompareAndSwapKey {
            /// The key.
            key: Key,
            /// The value that it must have; absent means that the key must be.
            expected: Option<Bytes> [MAX_VALUE_BYTES],
            /// The new value.
            new_value: Bytes [MAX_VALUE_BYTES],
        } = 4,
        /// Deletes a key if it has the expected value.
        CompareAndDeleteKey {
            /// The key.
            key: Key,
            /// The value that it must have.
            expected: Bytes [MAX_VALUE_BYTES],
        } = 5,
        /// A request that only one plugin knows.
        Custom {
            /// Its name.
            name: String [MAX_PLUGIN_NAME_BYTES],
            /// What the caller sends, as JSON.
            payload: String [MAX_PLUGIN_REQUEST_BYTES],
        } = 6,
    }
}

impl Call {
    /// What a caller of `plugin` must be allowed. A plugin may reach any of its keys to answer, so the rights
    /// over the plugin's name decide, and not those over the key that the request names.
    pub fn needs<'a>(&self, plugin: &'a Key) -> Needs<'a> {
        let actions: &[Action] = match self {
            Self::Ping {} => return Needs::AnyToken,
            Self::ReadKey { .. } => &[Action::Read],
            Self::WriteKey { .. } => &[Action::Write],
            Self::DeleteKey { .. } => &[Action::Delete],
            Self::CompareAndSwapKey { .. } | Self::Custom { .. } => &[Action::Read, Action::Write],
            Self::CompareAndDeleteKey { .. } => &[Action::Read, Action::Delete],
        };
        let over = Over::Name(plugin);
        let rights = actions.iter().map(|action| Right { action: *action, over });
        let lease = self.lease().map(|_| Right { action: Action::Write, over: Over::LeaseKeys });
        Needs::Rights(rights.chain(lease).collect())
    }

    /// The lease that it names.
    pub fn lease(&self) -> Option<LeaseId> {
        match self {
            Self::WriteKey { lifetime: Lifetime::Lease { lease_id }, .. } => Some(*lease_id),
            _ => None,
        }
    }

    /// Whether a client may repeat it on another node. A module may do anything when it is asked something
    /// else.
    pub fn kind(&self) -> Kind {
        match self {
            Self::Ping {} | Self::ReadKey { .. } => Kind::Local,
            Self::WriteKey { .. }
            | Self::DeleteKey { .. }
            | Self::CompareAndSwapKey { .. }
            | Self::CompareAndDeleteKey { .. }
            | Self::Custom { .. } => Kind::Once,
        }
    }

    /// How a manifest lists this request: `WriteKey`, or `custom:stats`.
    pub fn handle(&self) -> String {
        match self {
            Self::Ping {} => "Ping".into(),
            Self::ReadKey { .. } => "ReadKey".into(),
            Self::WriteKey { .. } => "WriteKey".into(),
            Self::DeleteKey { .. } => "DeleteKey".into(),
            Self::CompareAndSwapKey { .. } => "CompareAndSwapKey".into(),
            Self::CompareAndDeleteKey { .. } => "CompareAndDeleteKey".into(),
            Self::Custom { name, .. } => format!("custom:{name}"),
        }
    }

    /// The JSON of the [`Request`] that a module gets. The payload of a custom request goes into it as it is,
    /// since its values may need a hundred times the memory of its text.
    pub fn into_json(self) -> Result<Vec<u8>, String> {
        let Self::Custom { name, payload } = self else {
            return serde_json::to_vec(&Request::from(self)).map_err(|error| error.to_string());
        };
        let checked = serde_json::from_str::<IgnoredAny>(&payload);
        checked.map_err(|error| format!("the payload is no JSON: {error}"))?;
        Ok(format!(r#"{{"Custom":{{"name":{},"payload":{payload}}}}}"#, Value::from(name)).into())
    }
}

/// Makes a request of its name and its fields as JSON. A name that is not one of [`Request::NAMES`] is that of
/// a custom request, which may stand after `custom:`.
pub fn variant(name: &str, fields: Option<Value>) -> Result<Call, String> {
    let fault = |error: &dyn std::fmt::Display| format!("{name}: {error}");
    let request = match name {
        "Ping" => Request::Ping,
        _ if Request::NAMES.contains(&name) => {
            let fields = fields.unwrap_or(json!({}));
            serde_json::from_value(json!({ name: fields })).map_err(|error| fault(&error))?
        }
        _ => {
            let name = name.strip_prefix("custom:").unwrap_or(name).to_owned();
            Request::Custom { name, payload: fields.unwrap_or_default() }
        }
    };
    request.try_into().map_err(|error: KeyError| fault(&error))
}

impl TryFrom<Request> for Call {
    type Error = KeyError;

    fn try_from(request: Request) -> Result<Self, KeyError> {
        let key = |key: Data| Key::new(key.0);
        let bytes = |data: Data| Bytes::from(data.0);
        Ok(match request {
            Request::Ping => Self::Ping {},
            Request::ReadKey { key: name } => Self::ReadKey { key: key(name)? },
            Request::WriteKey { key: name, value, ttl_ms, lease_id } => {
                let lifetime = match (ttl_ms, lease_id) {
                    (_, Some(lease)) => Lifetime::Lease { lease_id: LeaseId(lease) },
                    (Some(ttl_ms), None) => Lifetime::Ttl { ttl_ms },
                    (None, None) => Lifetime::Forever {},
                };
                Self::WriteKey { key: key(name)?, value: bytes(value), lifetime }
            }
            Request::DeleteKey { key: name } => Self::DeleteKey { key: key(name)? },
            Request::CompareAndSwapKey { key: name, expected, new_value } => {
                let expected = expected.map(bytes);
                let new_value = bytes(new_value);
                Self::CompareAndSwapKey { key: key(name)?, expected, new_value }
            }
            Request::CompareAndDeleteKey { key: name, expected } => {
                Self::CompareAndDeleteKey { key: key(name)?, expected: bytes(expected) }
            }
            Request::Custom { name, payload } => {
                Self::Custom { name, payload: payload.to_string() }
            }
        })
    }
}

impl From<Call> for Request {
    fn from(call: Call) -> Self {
        let key = |key: Key| Data::from(key.as_bytes());
        let data = |bytes: Bytes| Data::from(&bytes[..]);
        match call {
            Call::Ping {} => Self::Ping,
            Call::ReadKey { key: name } => Self::ReadKey { key: key(name) },
            Call::WriteKey { key: name, value, lifetime } => {
                let (ttl_ms, lease_id) = match lifetime {
                    Lifetime::Forever {} => (None, None),
                    Lifetime::Ttl { ttl_ms } => (Some(ttl_ms), None),
                    Lifetime::Lease { lease_id } => (None, Some(lease_id.0)),
                };
                Self::WriteKey { key: key(name), value: data(value), ttl_ms, lease_id }
            }
            Call::DeleteKey { key: name } => Self::DeleteKey { key: key(name) },
            Call::CompareAndSwapKey { key: name, expected, new_value } => {
                let expected = expected.map(data);
                let new_value = data(new_value);
                Self::CompareAndSwapKey { key: key(name), expected, new_value }
            }
            Call::CompareAndDeleteKey { key: name, expected } => {
                Self::CompareAndDeleteKey { key: key(name), expected: data(expected) }
            }
            Call::Custom { name, payload } => {
                // Text that is no JSON reaches the plugin as text.
                let payload = serde_json::from_str(&payload).unwrap_or(Value::String(payload));
                Self::Custom { name, payload }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn requests_arrive_as_they_were_written() {
        for (name, fields) in [
            ("Ping", None),
            ("ReadKey", Some(json!({ "key": "a" }))),
            ("WriteKey", Some(json!({ "key": "a", "value": "1", "ttl_ms": 5 }))),
            ("WriteKey", Some(json!({ "key": "a", "value": { "base64": "/w==" }, "lease_id": 5 }))),
            ("DeleteKey", Some(json!({ "key": "a" }))),
            ("CompareAndSwapKey", Some(json!({ "key": "a", "expected": "1", "new_value": "2" }))),
            ("CompareAndDeleteKey", Some(json!({ "key": "a", "expected": "1" }))),
        ] {
            let arrived =
                serde_json::to_value(Request::from(variant(name, fields.clone()).unwrap()));
            let expected = fields.map_or(json!(name), |fields| json!({ name: fields }));
            assert_eq!(arrived.unwrap(), expected);
        }
        let custom = Request::from(variant("custom:stats", Some(json!([1]))).unwrap());
        assert_eq!(custom, Request::Custom { name: "stats".into(), payload: json!([1]) });
        assert!(variant("ReadKey", None).unwrap_err().contains("key"));
        assert!(variant("ReadKey", Some(json!({ "key": "" }))).is_err());
    }
}
