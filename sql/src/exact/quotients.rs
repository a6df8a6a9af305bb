//! DataFusion gives a quotient or an average four more decimals than its input, and cuts off the rest.
//! Ours have at least [`MIN_DECIMALS`], and are rounded.

use datafusion::arrow::datatypes::{DECIMAL256_MAX_PRECISION, DataType};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, cast};

use super::Rewritten;
use crate::error::refuse;

/// As many as PostgreSQL gives to `1 / 3`.
const MIN_DECIMALS: i8 = 20;

/// The decimals that DataFusion adds.
const ADDED_DECIMALS: i8 = 4;

/// The digits before and after the point.
fn digits(of: &DataType) -> Option<(i16, i8)> {
    match *of {
        DataType::Decimal128(all, scale) | DataType::Decimal256(all, scale) => {
            Some((i16::from(all) - i16::from(scale), scale))
        }
        _ => (of.is_integer() || of.is_null()).then_some((20, 0)),
    }
}

/// The value with these digits, or with fewer before the point if no type has so many.
fn widen(value: Expr, whole: i16, scale: i8) -> Expr {
    let all = (whole + i16::from(scale)).clamp(1, DECIMAL256_MAX_PRECISION.into());
    cast(value, DataType::Decimal256(all as u8, scale))
}

/// Runs before DataFusion adds its casts, because it changes types.
pub(super) fn prepare(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let (name, arguments) = match &mut expression {
        Expr::BinaryExpr(both) if both.op == Operator::Divide => {
            return Ok(match divide(&both.left, &both.right, inputs)? {
                Some(quotient) => Transformed::yes(quotient),
                None => Transformed::no(expression),
            });
        }
        Expr::AggregateFunction(call) => (call.func.name(), &mut call.params.args),
        Expr::WindowFunction(call) => (call.fun.name(), &mut call.params.args),
        _ => return Ok(Transformed::no(expression)),
    };
    let ("avg" | "median", [value]) = (name, &mut arguments[..]) else {
        return Ok(Transformed::no(expression));
    };
    let of = value.get_type(inputs)?;
    let Some((whole, scale)) = digits(&of).filter(|_| of.is_decimal()) else {
        return Ok(Transformed::no(expression));
    };
    let scale = match name {
        "avg" => scale.max(MIN_DECIMALS - ADDED_DECIMALS),
        // The middle of two values.
        _ => scale.saturating_add(1),
    };
    *value = widen(value.clone(), whole, scale);
    Ok(Transformed::yes(expression))
}

/// `None` unless the quotient is a numeric.
fn divide(dividend: &Expr, divisor: &Expr, inputs: &DFSchema) -> Result<Option<Expr>> {
    let (left, right) = (dividend.get_type(inputs)?, divisor.get_type(inputs)?);
    let (true, Some((whole, scale)), Some((whole_below, scale_below))) =
        (left.is_decimal() || right.is_decimal(), digits(&left), digits(&right))
    else {
        return Ok(None);
    };
    let scale = scale.max(MIN_DECIMALS);
    let cut =
        widen(dividend.clone(), whole, scale) / widen(divisor.clone(), whole_below, scale_below);
    Ok(Some(widen(cut, whole + i16::from(scale_below), scale)))
}

/// Refuses a quotient that has become a numeric only through the casts of DataFusion.
pub(super) fn check(expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    if matches!(&expression, Expr::BinaryExpr(both) if both.op == Operator::Divide)
        && let DataType::Decimal128(_, 1..MIN_DECIMALS) | DataType::Decimal256(_, 1..MIN_DECIMALS) =
            expression.get_type(inputs)?
    {
        return refuse("a quotient of these types. Cast both sides to numeric or float");
    }
    Ok(Transformed::no(expression))
}
