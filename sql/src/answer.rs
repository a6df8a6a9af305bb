//! Answers one query of the command line or an SDK, in JSON.

use std::time::Duration;

use data_encoding::BASE64;
use datafusion::arrow::array::{Array, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::common::{ScalarValue, qualified_name};
use datafusion::error::Result;
use datafusion::logical_expr::LogicalPlan;
use datafusion_postgres::arrow_pg::datatypes::into_pg_type;
use futures_util::TryStreamExt;
use net_sql_wire::limits::{MAX_RESULT_BYTES, PAGE_BYTES};
use net_sql_wire::{Call, ErrorKind, Output, Query};
use serde_json::Value;

use crate::error::fail;
use crate::numeric;
use crate::session::Session;
use crate::settings::Options;
use crate::statement::Snapshot;

pub(crate) fn row_too_large<T>() -> Result<T> {
    let most = MAX_RESULT_BYTES >> 20;
    fail(
        ErrorKind::TooLarge,
        format!("a row has more than {most} MiB. Select less of it, for example with left()"),
    )
}

/// Sends the columns and rows, and returns the end of the answer.
pub(crate) async fn run(session: &Session, query: Query) -> Result<Output> {
    let Ok([parsed]) = <[_; 1]>::try_from(session.parse(&query.sql).await?) else {
        return fail(ErrorKind::Invalid, "give exactly one query, such as SHOW TABLES");
    };
    session.begin().await?;
    let plan = bind(session, session.plan(parsed).await?, &query.parameters).await?;
    let plan = session.analyse(plan).await?;
    let schema = plan.columns().clone();
    let timeout = Duration::from_millis(query.timeout_ms);
    let allows_partial = query.allows_partial;
    let options = Options { timeout, allows_partial, ..Options::default() };
    let (statement, mut batches) = session.run(plan, options, Snapshot::new(&session.link)).await?;
    let send = |output| session.link.call(Call::Send(Ok(output)));
    let columns = schema.iter().map(|(table, field)| {
        // Rows become objects, so two columns need two names.
        let is_shared = schema.fields_with_unqualified_name(field.name()).len() > 1;
        let name = qualified_name(table.filter(|_| is_shared), field.name());
        let of =
            into_pg_type(field.data_type()).map_or("text".to_owned(), |of| of.name().to_owned());
        (name, of)
    });
    send(Output::Columns(columns.collect())).await?;
    while let Some(batch) = batches.try_next().await? {
        let mut columns =
            batch.columns().iter().map(|array| values(array)).collect::<Result<Vec<_>>>()?;
        let mut page = String::new();
        for row in 0..batch.num_rows() {
            page.push(if page.is_empty() { '[' } else { ',' });
            page +=
                &columns.iter_mut().map(|column| column[row].take()).collect::<Value>().to_string();
            if page.len() > MAX_RESULT_BYTES + PAGE_BYTES {
                return row_too_large();
            } else if page.len() >= PAGE_BYTES || row + 1 == batch.num_rows() {
                send(Output::Rows(std::mem::take(&mut page) + "]")).await?;
            }
        }
    }
    Ok(Output::End(statement.take_notices()))
}

/// Gives the parameters their values. A text takes the type that its position needs.
async fn bind(session: &Session, plan: LogicalPlan, parameters: &str) -> Result<LogicalPlan> {
    let types = plan.get_parameter_types()?;
    let given = serde_json::from_str::<Vec<Value>>(parameters).ok();
    let Some(given) = given.filter(|given| given.len() == types.len()) else {
        return fail(
            ErrorKind::Invalid,
            format!("give one value for each parameter: the query has {}", types.len()),
        );
    };
    let mut scalars = Vec::new();
    for (number, value) in (1..).zip(given) {
        scalars.push(match (value, types.get(&format!("${number}"))) {
            (Value::String(text), Some(Some(of))) if of.is_decimal() => numeric::parse(&text)?,
            (Value::String(text), Some(Some(of))) if *of != DataType::Utf8 => {
                session.read(text, of).await?
            }
            (Value::String(text), _) => text.into(),
            (Value::Null, _) => ScalarValue::Null,
            (Value::Bool(flag), _) => flag.into(),
            (Value::Number(value), _) => exact(number, &value)?,
            (other, _) => other.to_string().into(),
        });
    }
    plan.with_param_values(scalars)
}

/// Refuses a float beyond the range of `bigint`: it may be an integer that a parser of JSON has rounded.
fn exact(parameter: usize, value: &serde_json::Number) -> Result<ScalarValue> {
    let integer = value.as_i64().map(Into::into).or(value.as_u64().map(Into::into));
    let float = value.as_f64().filter(|float| float.abs() < i64::MAX as f64);
    integer.or(float.map(Into::into)).map(Ok).unwrap_or_else(|| {
        fail(
            ErrorKind::Invalid,
            format!("${parameter} is too large for a number in JSON. Pass it as text"),
        )
    })
}

/// Decimals, infinities and types that JSON lacks become text.
pub(crate) fn values(array: &dyn Array) -> Result<Vec<Value>> {
    let options = FormatOptions::new();
    let nulls = array.logical_nulls();
    let formatter = ArrayFormatter::try_new(array, &options)?;
    let value = |row| -> Result<Value> {
        let text = || formatter.value(row).try_to_string();
        Ok(match array.data_type() {
            _ if nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) => Value::Null,
            DataType::Boolean => array.as_boolean().value(row).into(),
            DataType::List(_) => values(&array.as_list::<i32>().value(row))?.into(),
            DataType::Binary => BASE64.encode(array.as_binary::<i32>().value(row)).into(),
            of if of.is_integer() || of.is_floating() => {
                let text = text()?;
                let real = || serde_json::Number::from_f64(text.parse().ok()?);
                let number = if of.is_integer() { text.parse().ok() } else { real() };
                number.map_or(Value::String(text), Value::Number)
            }
            _ => text()?.into(),
        })
    };
    match array.data_type() {
        DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => {
            values(&cast(array, &DataType::Binary)?)
        }
        _ => (0..array.len()).map(value).collect(),
    }
}
