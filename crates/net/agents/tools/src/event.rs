//! The events of a tool call, and an encoding of 64-bit numbers that every JSON reader preserves.

use core::fmt;
use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{self, Deserializer, Visitor};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

use crate::ToolId;
use crate::schema::MAX_EXACT;

/// One event of a call. The last one is a result or an error, and no other event is either.
///
/// As JSON it is an object whose first key is `type`, with the fields in this order and without absent fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
pub enum ToolEvent {
    /// The call has begun at the node that has the tool.
    Start {
        /// The tool that was called.
        tool_id: ToolId,
        /// The call's id at the caller.
        call_id: Id64,
        /// What the tool says about this call.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        metadata: Option<Value>,
    },
    /// How far the call is.
    Progress {
        /// Done part, 0 to 100.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pct: Option<f64>,
        /// What happens at the moment.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        message: Option<String>,
    },
    /// A part of the output, before the whole result.
    Delta {
        /// The part.
        data: Value,
    },
    /// The call has ended well.
    Result {
        /// What the tool returned.
        data: Value,
    },
    /// The call has failed.
    Error(ToolFailure),
}

/// Why a call has failed, in words for a model.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ToolFailure {
    /// One of the constants here, or one of the tool's own.
    pub code: Cow<'static, str>,
    /// A sentence without addresses, keys or traces.
    pub message: String,
    /// More about it, for programs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub details: Option<Value>,
}

impl ToolFailure {
    /// No tool has this name.
    pub const UNKNOWN_TOOL: &'static str = "unknown_tool";
    /// A tool had this name; it has changed since, or is no longer offered.
    pub const GONE: &'static str = "gone";
    /// The tool is not approved as it is now.
    pub const NEEDS_APPROVAL: &'static str = "needs_approval";
    /// The arguments do not fit the tool's schema.
    pub const BAD_ARGUMENTS: &'static str = "bad_arguments";
    /// The tool's function has failed.
    pub const HANDLER_ERROR: &'static str = "handler_error";
    /// The events ended without a result or an error.
    pub const MISSING_TERMINAL: &'static str = "missing_terminal";

    /// A failure without details.
    pub fn new(code: &'static str, message: impl fmt::Display) -> Self {
        Self { code: code.into(), message: message.to_string(), details: None }
    }
}

/// An integer of 64 bits that is a string in JSON, as many readers round numbers beyond 2^53.
///
/// It is also read from a number that none of them rounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id64(pub u64);

impl Serialize for Id64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Id64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Reader;
        impl Visitor<'_> for Reader {
            type Value = Id64;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string of decimal digits, or a number below 2^53")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Id64, E> {
                text.parse()
                    .map(Id64)
                    .map_err(|_| E::invalid_value(de::Unexpected::Str(text), &self))
            }

            fn visit_u64<E: de::Error>(self, number: u64) -> Result<Id64, E> {
                if number > MAX_EXACT {
                    return Err(E::invalid_value(de::Unexpected::Unsigned(number), &self));
                }
                Ok(Id64(number))
            }
        }
        deserializer.deserialize_any(Reader)
    }
}

impl JsonSchema for Id64 {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Id64".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "string", "pattern": "^[0-9]{1,20}$" })
    }
}

/// Makes strings of the integers that readers with doubles would round.
pub fn exact_numbers(value: &mut Value) {
    match value {
        Value::Number(number) => {
            let is_wide = number.as_u64().is_some_and(|number| number > MAX_EXACT)
                || number.as_i64().is_some_and(|number| number.unsigned_abs() > MAX_EXACT);
            if is_wide {
                *value = Value::String(number.to_string());
            }
        }
        Value::Array(items) => items.iter_mut().for_each(exact_numbers),
        Value::Object(fields) => fields.values_mut().for_each(exact_numbers),
        Value::Null | Value::Bool(_) | Value::String(_) => {}
    }
}
