//! Parses JSON with exact numbers. By default, serde_json may change the last digit of a float.

use serde_json::{Number, Value};

/// Like `serde_json::from_str`, but each float is the nearest one to its digits.
pub fn parse_json(json: &str) -> serde_json::Result<Value> {
    // Errors must name locations in the original text.
    serde_json::from_str::<Value>(json)?;
    let mut indexed = String::new();
    let mut numbers = Vec::new();
    let mut rest = json;
    let mut is_text = false;
    let mut is_escaped = false;
    while let Some(next) = rest.chars().next() {
        let mut len = next.len_utf8();
        if !is_text && matches!(next, '-' | '0'..='9') {
            len = rest.find(|it| !"0123456789+-.eE".contains(it)).unwrap_or(rest.len());
            let rough: Number = rest[..len].parse()?;
            let exact = rest[..len].parse().ok().filter(|_| rough.is_f64());
            indexed += &numbers.len().to_string();
            numbers.push(exact.and_then(Number::from_f64).unwrap_or(rough));
        } else {
            is_text ^= next == '"' && !is_escaped;
            is_escaped = next == '\\' && !is_escaped;
            indexed.push(next);
        }
        rest = &rest[len..];
    }
    let mut value = serde_json::from_str(&indexed)?;
    resolve(&mut value, &numbers);
    Ok(value)
}

/// Replaces each index with its number.
fn resolve(value: &mut Value, numbers: &[Number]) {
    match value {
        Value::Number(index) => *index = numbers[index.as_u64().unwrap_or(0) as usize].clone(),
        Value::Array(items) => items.iter_mut().for_each(|item| resolve(item, numbers)),
        Value::Object(fields) => fields.values_mut().for_each(|item| resolve(item, numbers)),
        _ => {}
    }
}
