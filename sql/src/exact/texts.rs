//! Values within texts. Arrow writes `1.0`, `1e20` and `2026-01-31T10:00:00Z`, where PostgreSQL writes `1`,
//! `1e+20` and `2026-01-31 10:00:00+00`.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray, StringArray};
use datafusion::arrow::compute::cast_with_options;
use datafusion::arrow::datatypes::{DataType, Field, Float32Type, Float64Type};
use datafusion::arrow::error::ArrowError;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{Cast, Expr, ExprSchemable, Operator, TryCast};

use super::functions::Check;
use super::kernels::STRICT;
use super::{Rewritten, holds};
use crate::error::refuse;

/// Runs before DataFusion adds its casts, which it leaves out for some of these.
pub(super) fn prepare(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let is_text = |value: &Expr| value.get_type(inputs).is_ok_and(|of| of.is_string());
    // Only a cast writes `true`, and `||` casts.
    let (values, shortens_booleans): (Vec<&mut Expr>, _) = match &mut expression {
        Expr::ScalarFunction(call)
            if matches!(call.name(), "concat" | "concat_ws" | "array_to_string") =>
        {
            if call.name() != "array_to_string" {
                ensure_flat(&call.args, inputs)?;
            }
            (call.args.iter_mut().collect(), true)
        }
        Expr::BinaryExpr(both)
            if both.op == Operator::StringConcat
                && (is_text(&both.right) || is_text(&both.left)) =>
        {
            if both.left.get_type(inputs)?.is_binary() || both.right.get_type(inputs)?.is_binary() {
                return refuse("|| of a text and bytes. Cast one to the type of the other");
            }
            (vec![&mut both.left, &mut both.right], false)
        }
        Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field })
            if holds(field.data_type(), DataType::is_string)
                && field.data_type().is_nested() == expr.get_type(inputs)?.is_nested() =>
        {
            (vec![expr], false)
        }
        _ => return Ok(Transformed::no(expression)),
    };
    for value in values {
        let of = value.get_type(inputs)?;
        if holds(&of, |it| matches!(it, DataType::Interval(_) | DataType::Duration(_))) {
            return refuse("an interval within a text. Use extract(epoch FROM ..)");
        }
        if holds(&of, differs) || shortens_booleans && holds(&of, |it| *it == DataType::Boolean) {
            *value = Check::Text.of([std::mem::take(value)]);
        }
    }
    Ok(Transformed::yes(expression))
}

fn ensure_flat(values: &[Expr], inputs: &DFSchema) -> Result<()> {
    values.iter().try_for_each(|value| {
        if value.get_type(inputs)?.is_nested() {
            refuse("an array, a row or the result of -> in concat. Use array_to_string or ->>")
        } else {
            Ok(())
        }
    })
}

fn differs(of: &DataType) -> bool {
    of.is_floating() || of.is_binary() || of.is_temporal() && *of != DataType::Date32
}

pub(super) fn result_type(of: &DataType) -> DataType {
    match of {
        DataType::List(_) => DataType::new_list(DataType::Utf8, true),
        _ => DataType::Utf8,
    }
}

pub(crate) fn as_texts(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    fn each<T>(
        values: impl IntoIterator<Item = Option<T>>,
        write: impl Fn(T) -> String,
    ) -> ArrayRef {
        Arc::new(values.into_iter().map(|value| value.map(&write)).collect::<StringArray>())
    }
    let cast = |to| cast_with_options(array, &to, &STRICT);
    Ok(match array.data_type() {
        DataType::List(_) => {
            let (_, offsets, values, nulls) = array.as_list::<i32>().clone().into_parts();
            let field = Field::new_list_field(DataType::Utf8, true);
            Arc::new(ListArray::try_new(field.into(), offsets, as_texts(&values)?, nulls)?)
        }
        DataType::Boolean => each(array.as_boolean(), |it| if it { "t" } else { "f" }.to_owned()),
        DataType::Float32 => each(array.as_primitive::<Float32Type>(), |it| float(it, f32::DIGITS)),
        DataType::Float64 => each(array.as_primitive::<Float64Type>(), |it| float(it, f64::DIGITS)),
        of if of.is_binary() => each(cast(DataType::Binary)?.as_binary::<i32>(), |it| {
            format!("\\x{}", data_encoding::HEXLOWER.encode(it))
        }),
        of if of.is_temporal() => each(cast(DataType::Utf8)?.as_string::<i32>(), time),
        other => return Err(ArrowError::CastError(format!("{other} has no form as a text"))),
    })
}

/// The shortest digits that give the float back. It gets an exponent if it has more than `digits` before the
/// point.
fn float(value: impl std::fmt::Display + std::fmt::LowerExp, digits: u32) -> String {
    let short = format!("{value:e}");
    match short.split_once('e').and_then(|(first, power)| Some((first, power.parse::<i64>().ok()?)))
    {
        Some((first, power)) if !(-4..digits.into()).contains(&power) => {
            format!("{first}e{power:+03}")
        }
        _ => value.to_string().replace("inf", "Infinity"),
    }
}

/// Rewrites a time of RFC 3339 in UTC.
fn time(text: &str) -> String {
    let local = text.strip_suffix('Z').or_else(|| text.strip_suffix("+00:00"));
    let (text, zone) = local.map_or((text, ""), |local| (local, "+00"));
    let text = if text.contains('.') { text.trim_end_matches('0') } else { text };
    text.replace('T', " ") + zone
}
