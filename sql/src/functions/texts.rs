//! `format` and `pg_size_pretty`, as in PostgreSQL.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray};
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::common::plan_err;
use datafusion::error::Result;

use super::{as_texts, convert};

pub(super) fn format(templates: &ArrayRef, values: &[ArrayRef]) -> Result<ArrayRef> {
    let templates = as_texts(templates)?;
    let columns = values.iter().map(as_texts).collect::<Result<Vec<_>>>()?;
    let texts = templates.iter().enumerate().map(|(row, template)| {
        let values = columns.iter().map(|it| it.is_valid(row).then(|| it.value(row)));
        template.map(|template| fill(template, values)).transpose()
    });
    Ok(Arc::new(texts.collect::<Result<StringArray>>()?))
}

fn fill<'v>(template: &str, mut values: impl Iterator<Item = Option<&'v str>>) -> Result<String> {
    let mut text = String::new();
    let mut letters = template.chars();
    while let Some(letter) = letters.next() {
        if letter != '%' {
            text.push(letter);
            continue;
        }
        let kind = letters.next();
        if kind == Some('%') {
            text.push('%');
            continue;
        }
        match (kind, values.next()) {
            (Some('s'), Some(value)) => text += value.unwrap_or_default(),
            (Some('L'), Some(None)) => text += "NULL",
            (Some('L'), Some(Some(value))) => text += &format!("'{}'", value.replace('\'', "''")),
            _ => return plan_err!("format takes %s and %L with a value for each, and %%"),
        }
    }
    Ok(text)
}

pub(super) fn sizes(bytes: &ArrayRef) -> Result<ArrayRef> {
    let bytes = convert(bytes, &DataType::Int64)?;
    let texts = bytes.as_primitive::<Int64Type>().iter().map(|bytes| bytes.map(size));
    Ok(Arc::new(texts.collect::<StringArray>()))
}

/// Uses the first unit in which the rounded size is below 10,240.
fn size(bytes: i64) -> String {
    let sign = if bytes < 0 { "-" } else { "" };
    let mut text = String::new();
    for (unit, shift) in ["bytes", "kB", "MB", "GB", "TB", "PB"].into_iter().zip((0..).step_by(10))
    {
        let count = (bytes.unsigned_abs() + (1_u64 << shift) / 2) >> shift;
        text = format!("{sign}{count} {unit}");
        if count < 10_240 {
            break;
        }
    }
    text
}
