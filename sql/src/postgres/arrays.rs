//! Arrays as parameters ("Array Input and Output Syntax" in PostgreSQL's manual). The library takes
//! `""` and `"null"` for `NULL`, and keeps the spaces around an element.

use bytes::Buf;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion_postgres::pgwire::api::Type;
use net_sql_wire::ErrorKind;
use postgres_types::Kind;

use crate::error::{fail, refuse};

/// The library reserves memory for as many elements as the header claims, and ignores their type.
pub(super) fn check_binary(mut rest: &[u8], of: &Type) -> Result<()> {
    let rest = &mut rest;
    let invalid = || fail(ErrorKind::Invalid, format!("a binary parameter is no valid {of}"));
    let (Ok(dimensions), Ok(_flags), Ok(element)) =
        (rest.try_get_i32(), rest.try_get_i32(), rest.try_get_u32())
    else {
        return invalid();
    };
    if !matches!(of.kind(), Kind::Array(wanted) if wanted.oid() == element) {
        return invalid();
    }
    let count = match (dimensions, rest.try_get_u32(), rest.try_get_i32()) {
        (0, Err(_), _) => 0,
        (1, Ok(count), Ok(1)) => count,
        (1, Ok(_), Ok(_)) => return refuse("an array whose first position is not 1"),
        (2.., ..) => return refuse("an array of several dimensions"),
        _ => return invalid(),
    };
    for _ in 0..count {
        let value = match rest.try_get_i32() {
            // NULL.
            Ok(-1) => continue,
            Ok(length) => usize::try_from(length).ok().and_then(|it| rest.split_off(..it)),
            Err(_) => None,
        };
        match value {
            Some(value) if *of == Type::INTERVAL_ARRAY => check_interval(value)?,
            Some(_) => {}
            None => return invalid(),
        }
    }
    if rest.is_empty() { Ok(()) } else { invalid() }
}

/// The library would panic for fewer bytes, and ignore more.
pub(super) fn check_interval(binary: &[u8]) -> Result<()> {
    match binary.len() {
        16 => Ok(()),
        other => {
            fail(ErrorKind::Invalid, format!("an interval in binary has 16 bytes, not {other}"))
        }
    }
}

/// An array of texts with one dimension, from its text form.
pub(super) fn read(bytes: &[u8]) -> Result<ScalarValue> {
    let texts: Vec<_> = texts(bytes)?.into_iter().map(ScalarValue::Utf8).collect();
    Ok(ScalarValue::List(ScalarValue::new_list_nullable(&texts, &DataType::Utf8)))
}

fn texts(array: &[u8]) -> Result<Vec<Option<String>>> {
    match str::from_utf8(array).ok().and_then(elements) {
        Some(texts) => Ok(texts),
        None => refuse(r#"this array as a parameter. Write one dimension, as in {a,"b c",NULL}"#),
    }
}

/// `None` for bad syntax.
fn elements(array: &str) -> Option<Vec<Option<String>>> {
    let mut rest = trim(trim(array).strip_prefix('{')?.strip_suffix('}')?);
    let mut found = Vec::new();
    while !rest.is_empty() {
        if !found.is_empty() {
            rest = trim(rest.strip_prefix(',')?);
        }
        let (element, after) = rest.strip_prefix('"').map_or_else(|| bare(rest), quoted)?;
        found.push(element);
        rest = trim(after);
    }
    Some(found)
}

fn trim(text: &str) -> &str {
    text.trim_matches(|it: char| it.is_ascii_whitespace() || it == '\x0b')
}

/// The first element, and the text after it.
fn bare(text: &str) -> Option<(Option<String>, &str)> {
    let (word, rest) = text.split_at(text.find([',', '"', '\\', '{', '}']).unwrap_or(text.len()));
    let word = Some(trim(word)).filter(|it| !it.is_empty())?;
    Some(((!word.eq_ignore_ascii_case("null")).then(|| word.to_owned()), rest))
}

/// As [`bare`], after an opening quote.
fn quoted(text: &str) -> Option<(Option<String>, &str)> {
    let mut letters = text.chars();
    let mut element = String::new();
    loop {
        match letters.next()? {
            '"' => return Some((Some(element), letters.as_str())),
            '\\' => element.push(letters.next()?),
            letter => element.push(letter),
        }
    }
}
