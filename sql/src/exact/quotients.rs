//! DataFusion gives a quotient or an average four more decimals than its input, and cuts off the rest.
//! Ours have at least [`MIN_DECIMALS`], and are rounded.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, ArrowNativeTypeOp, AsArray, Decimal256Array};
use datafusion::arrow::datatypes::{DECIMAL256_MAX_PRECISION, DataType, Decimal256Type, i256};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, ScalarValue, internal_err};
use datafusion::error::Result;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, cast, lit};
use net_sql_wire::ErrorKind;

use super::Rewritten;
use super::functions::{Check, overflow};
use crate::error::{fail, refuse};

/// As many as PostgreSQL gives to `1 / 3`.
const MIN_DECIMALS: i8 = 20;

/// A rounded quotient keeps at least ten significant digits.
const MIN_ROUNDED: i64 = 1_000_000_000;

/// The decimals that DataFusion adds to an average.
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

/// The type with these digits, or with fewer before the point if no type has so many.
fn wide(whole: i16, scale: i8) -> DataType {
    let all = (whole + i16::from(scale)).clamp(1, DECIMAL256_MAX_PRECISION.into());
    DataType::Decimal256(all as u8, scale)
}

fn widen(value: Expr, whole: i16, scale: i8) -> Expr {
    cast(value, wide(whole, scale))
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
        Expr::BinaryExpr(both) if both.op == Operator::Multiply => {
            let has_changed = widen_factors(both, inputs)?;
            return Ok(Transformed::new_transformed(expression, has_changed));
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
    let left = dividend.get_type(inputs)?;
    let right = divisor.get_type(inputs)?;
    let (true, Some((whole, scale)), Some((whole_below, scale_below))) =
        (left.is_decimal() || right.is_decimal(), digits(&left), digits(&right))
    else {
        return Ok(None);
    };
    let result =
        ScalarValue::try_from(wide(whole + i16::from(scale_below), scale.max(MIN_DECIMALS)))?;
    let divisor = widen(divisor.clone(), whole_below, scale_below);
    Ok(Some(Check::Quotient.of([lit(result), widen(dividend.clone(), whole, scale), divisor])))
}

/// Divides, and rounds halves away from zero.
pub(super) fn compute(
    dividends: &ArrayRef,
    divisors: &ArrayRef,
    to: &DataType,
) -> Result<ArrayRef> {
    let [Some(dividends), Some(divisors)] =
        [dividends, divisors].map(|it| it.as_primitive_opt::<Decimal256Type>())
    else {
        return internal_err!("no numerics");
    };
    let shift = i32::from(digits(to).map_or(0, |it| it.1)) - i32::from(dividends.scale())
        + i32::from(divisors.scale());
    let factor = u32::try_from(shift).ok().and_then(|it| i256::from(10).checked_pow(it));
    let divide = |(dividend, divisor): (i256, i256)| {
        let dividend =
            factor.and_then(|it| it.checked_mul(dividend)).ok_or_else(|| overflow(to))?;
        let quotient = dividend.div_checked(divisor)?;
        let rest = dividend.mod_checked(divisor)?.wrapping_abs();
        if rest != i256::ZERO && quotient.wrapping_abs() < MIN_ROUNDED.into() {
            return fail(
                ErrorKind::Invalid,
                "a quotient is too small for its decimals. Cast its dividend to float",
            );
        }
        let is_half = rest >= divisor.wrapping_abs().wrapping_sub(rest);
        Ok(if is_half { quotient.wrapping_add(quotient.signum()) } else { quotient })
    };
    let rows =
        dividends.iter().zip(divisors).map(|(left, right)| left.zip(right).map(divide).transpose());
    Ok(Arc::new(rows.collect::<Result<Decimal256Array>>()?.with_data_type(to.clone())))
}

/// For a narrow and a wide factor, DataFusion would give both the same decimals, and so double those of the
/// product.
fn widen_factors(product: &mut BinaryExpr, inputs: &DFSchema) -> Result<bool> {
    let types = [product.left.get_type(inputs)?, product.right.get_type(inputs)?];
    let (true, [Some(left), Some(right)]) = (
        types.iter().any(|of| matches!(of, DataType::Decimal256(..))),
        types.each_ref().map(digits),
    ) else {
        return Ok(false);
    };
    for (factor, (whole, scale)) in [(&mut *product.left, left), (&mut *product.right, right)] {
        *factor = widen(std::mem::take(factor), whole, scale);
    }
    Ok(true)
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
