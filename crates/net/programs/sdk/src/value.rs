//! [`Value`]: the dynamic type that carries arguments and results between a language and the SDK core.
//!
//! Invariants:
//! - A binding converts arguments and results without knowing the operation.
//! - A number that does not fit is rejected, never truncated.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::{Error, ErrorKind, Function, Object};

/// An argument or a result that every language can represent.
#[derive(Clone)]
pub enum Value {
    /// Nothing; as an argument, the default.
    Null,
    /// Yes or no.
    Bool(bool),
    /// A whole number.
    Int(i64),
    /// Any other number.
    Float(f64),
    /// Text.
    Text(String),
    /// Bytes.
    Bytes(Bytes),
    /// JSON text, which each language reads with its own library.
    Json(Bytes),
    /// Several values.
    List(Vec<Value>),
    /// A named record with its fields, in the order of [`Record::FIELDS`].
    Record(&'static str, Vec<Value>),
    /// Something with operations.
    Object(Arc<dyn Object>),
    /// A function of the language.
    Function(Arc<dyn Function>),
}

/// A type that languages have as a class with named fields.
pub trait Record {
    /// Its name.
    const NAME: &'static str;
    /// The names of its fields.
    const FIELDS: &'static [&'static str];
}

/// Makes records of structures whose fields all become values.
#[macro_export]
macro_rules! record {
    ($($name:ident { $($field:ident),* $(,)? })*) => {$(
        impl $crate::Record for $name {
            const NAME: &'static str = stringify!($name);
            const FIELDS: &'static [&'static str] = &[$(stringify!($field)),*];
        }

        impl From<$name> for $crate::Value {
            fn from(record: $name) -> Self {
                Self::Record(stringify!($name), vec![$(record.$field.into()),*])
            }
        }
    )*};
}

impl Value {
    /// What it is, for people.
    fn kind(&self) -> &'static str {
        match self {
            Self::Null => "nothing",
            Self::Bool(_) => "a truth value",
            Self::Int(_) | Self::Float(_) => "a number",
            Self::Text(_) => "text",
            Self::Bytes(_) => "bytes",
            Self::Json(_) => "JSON",
            Self::List(_) => "a list",
            Self::Record(name, _) => name,
            Self::Object(_) => "an object",
            Self::Function(_) => "a function",
        }
    }
}

impl std::fmt::Display for Value {
    /// What it is, for people: a number itself, as it may be out of range.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Int(value) => value.fmt(f),
            Self::Float(value) => value.fmt(f),
            _ => f.write_str(self.kind()),
        }
    }
}

impl std::fmt::Debug for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Bool(value) => value.fmt(f),
            Self::Int(value) => value.fmt(f),
            Self::Float(value) => value.fmt(f),
            Self::Text(value) => value.fmt(f),
            Self::Bytes(value) | Self::Json(value) => value.fmt(f),
            Self::List(values) => values.fmt(f),
            Self::Record(name, fields) => f.debug_tuple(name).field(fields).finish(),
            Self::Null | Self::Object(_) | Self::Function(_) => f.write_str(self.kind()),
        }
    }
}

impl From<()> for Value {
    fn from((): ()) -> Self {
        Self::Null
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Self::Bool(value)
    }
}

impl From<u64> for Value {
    fn from(value: u64) -> Self {
        // No count, revision or time gets so large.
        Self::Int(i64::try_from(value).unwrap_or(i64::MAX))
    }
}

impl From<usize> for Value {
    fn from(value: usize) -> Self {
        Self::from(value as u64)
    }
}

impl From<i64> for Value {
    fn from(value: i64) -> Self {
        Self::Int(value)
    }
}

impl From<f64> for Value {
    fn from(value: f64) -> Self {
        Self::Float(value)
    }
}

impl From<String> for Value {
    fn from(value: String) -> Self {
        Self::Text(value)
    }
}

impl From<&str> for Value {
    fn from(value: &str) -> Self {
        Self::Text(value.to_owned())
    }
}

impl From<Bytes> for Value {
    fn from(value: Bytes) -> Self {
        Self::Bytes(value)
    }
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

impl<T: Into<Value>> From<Vec<T>> for Value {
    fn from(values: Vec<T>) -> Self {
        Self::List(values.into_iter().map(Into::into).collect())
    }
}

impl<T: Object> From<Arc<T>> for Value {
    fn from(object: Arc<T>) -> Self {
        Self::Object(object)
    }
}

/// What an operation takes as an argument.
pub trait Argument: Sized {
    /// What it expects, for people: "text".
    const EXPECTED: &'static str;

    /// Reads it; `None` if it is something else.
    fn read(value: Value) -> Option<Self>;
}

/// A name that may be a whole number, as ids often are.
pub struct Label(pub String);

/// JSON text, as a result that languages decode or as an argument.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Json(pub Bytes);

impl From<Json> for Value {
    fn from(json: Json) -> Self {
        Self::Json(json.0)
    }
}

impl From<&serde_json::Value> for Json {
    fn from(value: &serde_json::Value) -> Self {
        Self(value.to_string().into())
    }
}

impl Json {
    /// Its value.
    pub fn parse<T: serde::de::DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(&self.0).map_err(|error| {
            Error::new(ErrorKind::InvalidArgument, format!("invalid JSON: {error}"))
        })
    }
}

/// Implements [`Argument`] for types that some kinds of values stand for.
macro_rules! argument {
    ($($type:ty, $expected:literal: $($value:pat => $read:expr),+;)*) => {$(
        impl Argument for $type {
            const EXPECTED: &'static str = $expected;

            fn read(value: Value) -> Option<Self> {
                match value {
                    $($value => $read,)+
                    _ => None,
                }
            }
        }
    )*};
}

argument! {
    bool, "true or false": Value::Bool(value) => Some(value);
    u32, "a whole number of 32 bits": Value::Int(value) => u32::try_from(value).ok();
    u64, "a whole number from 0 on": Value::Int(value) => u64::try_from(value).ok();
    usize, "a whole number from 0 on": Value::Int(value) => usize::try_from(value).ok();
    i64, "a whole number": Value::Int(value) => Some(value);
    String, "text": Value::Text(value) => Some(value);
    Label, "text or a whole number":
        Value::Text(value) => Some(Self(value)),
        Value::Int(value) => Some(Self(value.to_string()));
    Bytes, "text or bytes":
        Value::Bytes(value) | Value::Json(value) => Some(value),
        Value::Text(value) => Some(value.into());
    Json, "JSON":
        Value::Bytes(value) | Value::Json(value) => Some(Self(value)),
        Value::Text(value) => Some(Self(value.into()));
    Duration, "a number of seconds from 0 on":
        Value::Int(value) => u64::try_from(value).ok().map(Self::from_secs),
        Value::Float(value) => Self::try_from_secs_f64(value).ok();
    Arc<dyn Function>, "a function": Value::Function(value) => Some(value);
}

impl<T: Argument> Argument for Option<T> {
    const EXPECTED: &'static str = T::EXPECTED;

    fn read(value: Value) -> Option<Self> {
        match value {
            Value::Null => Some(None),
            value => T::read(value).map(Some),
        }
    }
}

impl<T: Argument> Argument for Vec<T> {
    const EXPECTED: &'static str = "a list";

    fn read(value: Value) -> Option<Self> {
        match value {
            Value::List(values) => values.into_iter().map(T::read).collect(),
            _ => None,
        }
    }
}

impl<A: Argument, B: Argument> Argument for (A, B) {
    const EXPECTED: &'static str = "a list of two";

    fn read(value: Value) -> Option<Self> {
        let Value::List(values) = value else { return None };
        let [a, b] = <[Value; 2]>::try_from(values).ok()?;
        Some((A::read(a)?, B::read(b)?))
    }
}

impl<A: Argument, B: Argument, C: Argument> Argument for (A, B, C) {
    const EXPECTED: &'static str = "a list of three";

    fn read(value: Value) -> Option<Self> {
        let Value::List(values) = value else { return None };
        let [a, b, c] = <[Value; 3]>::try_from(values).ok()?;
        Some((A::read(a)?, B::read(b)?, C::read(c)?))
    }
}
