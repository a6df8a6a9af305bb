//! The JSON form of etcd messages: 64-bit numbers are strings, bytes are Base64, and defaults are omitted.
//!
//! Requests may also write numbers as numbers and defaults as `null`, as protobuf's JSON allows.

use core::fmt::Display;
use core::str::FromStr;

use serde::de::{Deserialize, Deserializer, Error};
use serde::ser::{Serialize, Serializer};

/// Whether a field has its default value and is left out.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Reads a value, `null` being the default.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

/// A number as JSON may write it.
#[derive(serde::Deserialize)]
#[serde(untagged)]
enum Written {
    Signed(i64),
    Unsigned(u64),
    Text(String),
}

impl Written {
    fn parse<T: FromStr<Err: Display>, E: Error>(self) -> Result<T, E> {
        let text = match self {
            Self::Signed(number) => number.to_string(),
            Self::Unsigned(number) => number.to_string(),
            Self::Text(text) => text,
        };
        text.parse().map_err(|error| E::custom(format_args!("{text:?} is no number: {error}")))
    }
}

/// 64-bit numbers, which JavaScript could not hold.
pub(crate) mod number {
    use super::*;

    pub(crate) fn serialize<T: Display, S: Serializer>(
        value: &T,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.collect_str(value)
    }

    pub(crate) fn deserialize<'de, T, D>(from: D) -> Result<T, D::Error>
    where
        T: FromStr<Err: Display> + Default,
        D: Deserializer<'de>,
    {
        Ok(maybe_number::deserialize(from)?.unwrap_or_default())
    }
}

/// Optional 64-bit numbers.
pub(crate) mod maybe_number {
    use super::*;

    pub(crate) fn serialize<T: Display, S: Serializer>(
        value: &Option<T>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        value.as_ref().map(ToString::to_string).serialize(to)
    }

    pub(crate) fn deserialize<'de, T, D>(from: D) -> Result<Option<T>, D::Error>
    where
        T: FromStr<Err: Display>,
        D: Deserializer<'de>,
    {
        Option::<Written>::deserialize(from)?.map(Written::parse).transpose()
    }
}

/// Bytes.
pub(crate) mod base64 {
    use bytes::Bytes;

    use super::*;

    pub(crate) fn serialize<S: Serializer>(value: &Bytes, to: S) -> Result<S::Ok, S::Error> {
        data_encoding::BASE64.encode(value).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Bytes, D::Error> {
        Ok(maybe_base64::deserialize(from)?.unwrap_or_default())
    }
}

/// Optional bytes.
pub(crate) mod maybe_base64 {
    use bytes::Bytes;

    use super::*;

    pub(crate) fn serialize<S: Serializer>(
        value: &Option<Bytes>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        value.as_ref().map(|bytes| data_encoding::BASE64.encode(bytes)).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Bytes>, D::Error> {
        let Some(text) = Option::<String>::deserialize(from)? else { return Ok(None) };
        let bytes = data_encoding::BASE64.decode(text.as_bytes());
        let bytes = bytes.or_else(|_| data_encoding::BASE64URL.decode(text.as_bytes()));
        bytes.map(|bytes| Some(bytes.into())).map_err(|error| D::Error::custom(error.to_string()))
    }
}

/// Lists of bytes.
pub(crate) mod base64_list {
    use bytes::Bytes;

    use super::*;

    /// Bytes in a list.
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Element(#[serde(with = "base64")] Bytes);

    pub(crate) fn serialize<S: Serializer>(value: &[Bytes], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(value.iter().cloned().map(Element))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Bytes>, D::Error> {
        let all: Vec<Element> = or_default(from)?;
        Ok(all.into_iter().map(|element| element.0).collect())
    }
}

/// The names and numbers of an enumeration's values.
type Names = [(&'static str, i32)];

/// A value of an enumeration: its name, or its number if it has none.
#[derive(serde::Serialize)]
#[serde(untagged)]
pub(crate) enum Name {
    Known(&'static str),
    Unknown(i32),
}

/// The JSON form of a value of an enumeration.
pub(crate) fn name(names: &Names, value: i32) -> Name {
    let known = names.iter().find(|(_, number)| *number == value);
    known.map_or(Name::Unknown(value), |(name, _)| Name::Known(name))
}

fn parse_name<E: Error>(names: &Names, written: Written) -> Result<i32, E> {
    let Written::Text(text) = written else { return written.parse() };
    let known = names.iter().find(|(name, _)| *name == text).map(|(_, number)| *number);
    known.ok_or_else(|| E::custom(format_args!("unknown value {text:?}")))
}

/// Reads a value of an enumeration, by name or number.
pub(crate) fn take_name<'de, D: Deserializer<'de>>(
    names: &Names,
    from: D,
) -> Result<i32, D::Error> {
    Option::deserialize(from)?.map_or(Ok(0), |written| parse_name(names, written))
}

/// Reads a list of them.
pub(crate) fn take_names<'de, D: Deserializer<'de>>(
    names: &Names,
    from: D,
) -> Result<Vec<i32>, D::Error> {
    let all: Vec<Written> = or_default(from)?;
    all.into_iter().map(|written| parse_name(names, written)).collect()
}
