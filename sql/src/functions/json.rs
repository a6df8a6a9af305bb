//! JSON is text. A column that is known to hold JSON has Arrow's mark for it.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, BooleanArray, StringArray};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::{DFSchema, plan_datafusion_err};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ExprSchemable};
use serde_json::Value;

use super::{as_texts, convert};

pub(crate) fn is_marked(field: &Field) -> bool {
    field.data_type().is_string() && field.extension_type_name() == Some("arrow.json")
}

pub(crate) fn is_json(value: &Expr, inputs: &DFSchema) -> bool {
    match value {
        Expr::ScalarFunction(call) if call.name() == "coalesce" => {
            call.args.iter().any(|it| is_json(it, inputs))
        }
        other => other.to_field(inputs).is_ok_and(|(_, field)| is_marked(&field)),
    }
}

fn parse(text: &str) -> Option<Value> {
    serde_json::from_str(text).ok()
}

pub(super) fn validate(text: &str) -> Option<String> {
    parse(text).map(|_| text.to_owned())
}

pub(super) fn indent(text: &str) -> Option<String> {
    parse(text).map(|value| format!("{value:#}"))
}

pub(super) fn encode(values: &ArrayRef) -> Result<ArrayRef> {
    if values.data_type().is_decimal() {
        return convert(values, &DataType::Utf8);
    }
    let values = crate::answer::values(values)?;
    let texts = values.iter().map(|value| (!value.is_null()).then(|| value.to_string()));
    Ok(Arc::new(texts.collect::<StringArray>()))
}

/// Tests each value with the text beside it. A value that is no JSON gives `NULL`, since a table mixes both.
fn test(
    values: &ArrayRef,
    texts: &ArrayRef,
    test: fn(&Value, &str) -> Result<bool>,
) -> Result<ArrayRef> {
    let values = as_texts(values)?;
    let texts = as_texts(texts)?;
    let results = values.iter().zip(&texts).map(|(value, text)| {
        value.and_then(parse).zip(text).map(|(value, text)| test(&value, text)).transpose()
    });
    Ok(Arc::new(results.collect::<Result<BooleanArray>>()?))
}

/// "jsonb Containment and Existence" in PostgreSQL's manual.
pub(super) fn includes(wholes: &ArrayRef, parts: &ArrayRef) -> Result<ArrayRef> {
    test(wholes, parts, |whole, part| {
        let part = parse(part).ok_or_else(|| {
            plan_datafusion_err!(r#"@> takes JSON such as '{{"env": "prod"}}', not {part:.80}"#)
        })?;
        Ok(match whole {
            // Only at the top does an array contain a single value.
            Value::Array(elements) if !part.is_array() && !part.is_object() => {
                elements.iter().any(|it| contains(it, &part))
            }
            _ => contains(whole, &part),
        })
    })
}

fn contains(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (Value::Object(whole), Value::Object(part)) => {
            part.iter().all(|(key, part)| whole.get(key).is_some_and(|it| contains(it, part)))
        }
        (Value::Array(whole), Value::Array(part)) => {
            part.iter().all(|part| whole.iter().any(|it| contains(it, part)))
        }
        _ if whole.is_f64() || part.is_f64() => whole.as_f64() == part.as_f64(),
        _ => whole == part,
    }
}

pub(super) fn has(values: &ArrayRef, keys: &ArrayRef) -> Result<ArrayRef> {
    test(values, keys, |value, key| {
        Ok(match value {
            Value::Object(fields) => fields.contains_key(key),
            Value::Array(elements) => elements.iter().any(|it| it == key),
            other => other == key,
        })
    })
}
