//! Arrays as parameters ("Array Input and Output Syntax" in PostgreSQL's manual). The library takes
//! `""` and `"null"` for `NULL`, and keeps the spaces around an element.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion_postgres::pgwire::api::Type;
use datafusion_postgres::pgwire::api::results::FieldFormat;

use crate::error::refuse;
use crate::spelling::ensure_plain_parameter;

/// Refuses an array that the library would misread.
pub(super) fn check(bytes: &[u8], of: &Type, format: FieldFormat) -> Result<()> {
    // In binary, the first position follows the dimensions, the flags, the type and the length.
    match (format, bytes.get(16..20)) {
        (FieldFormat::Text, _) => {
            let element = if *of == Type::INTERVAL_ARRAY { Type::INTERVAL } else { Type::TEXT };
            texts(bytes)?
                .iter()
                .flatten()
                .try_for_each(|it| ensure_plain_parameter(it.as_bytes(), &element))
        }
        (FieldFormat::Binary, None | Some([0, 0, 0, 1])) => Ok(()),
        (FieldFormat::Binary, Some(_)) => refuse("an array whose first position is not 1"),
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
    let (mut letters, mut element) = (text.chars(), String::new());
    loop {
        match letters.next()? {
            '"' => return Some((Some(element), letters.as_str())),
            '\\' => element.push(letters.next()?),
            letter => element.push(letter),
        }
    }
}
