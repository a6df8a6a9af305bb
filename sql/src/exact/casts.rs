//! The casts that DataFusion adds to give operands a common type. Unlike those of a user, they must not round.

use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRewriter};
use datafusion::error::Result;
use datafusion::functions::math::expr_fn::{random, round};
use datafusion::logical_expr::{Case, Cast, Expr, ExprSchemable, Operator, TryCast, cast, lit};
use datafusion::optimizer::analyzer::type_coercion::TypeCoercionRewriter;

use super::functions::{Check, fitting};
use super::times::is_whole_unit;
use super::windows::constant;
use super::{Rewritten, holds};
use crate::error::refuse;

/// Arrow converts a numeric with more digits to a float that may not be the nearest.
const FLOAT_DIGITS: u8 = f64::DIGITS as u8;

/// Whether the digits of a value are unknown until it is cast.
fn may_round(from: &DataType, to: &DataType) -> bool {
    holds(to, DataType::is_decimal) && holds(from, |it| it.is_string() || it.is_floating())
}

/// Casts the integers that are numerics in PostgreSQL, so that `extract(minute FROM ..) / 60` keeps its
/// fraction.
pub(super) fn as_numeric(expression: Expr) -> Transformed<Expr> {
    let digits = match &expression {
        Expr::ScalarFunction(call) if call.name() == "factorial" => 20,
        other if is_whole_unit(other) => 11,
        _ => return Transformed::no(expression),
    };
    Transformed::yes(cast(expression, DataType::Decimal128(digits, 0)))
}

/// Runs before DataFusion adds its casts.
pub(super) fn prepare(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    // Ranks and lengths are unsigned. Beside another integer they would become numerics, and divide like those.
    let sign = |value: Expr| {
        if value.get_type(inputs)?.is_unsigned_integer() && value.as_literal().is_none() {
            Ok(Transformed::yes(cast(value, DataType::Int64)))
        } else {
            Ok(Transformed::no(value))
        }
    };
    match &mut expression {
        Expr::BinaryExpr(both) if both.op.is_numerical_operators() => {
            return expression.map_children(sign);
        }
        Expr::Negative(_) => return expression.map_children(sign),
        // The count would widen an `int`.
        Expr::BinaryExpr(shift)
            if matches!(shift.op, Operator::BitwiseShiftLeft | Operator::BitwiseShiftRight)
                && let of @ (DataType::Int16 | DataType::Int32) =
                    shift.left.get_type(inputs)? =>
        {
            let operands =
                expression.map_children(|it| Ok(Transformed::yes(cast(it, DataType::Int32))))?;
            return Ok(operands.update_data(|shift| cast(shift, of)));
        }
        Expr::ScalarFunction(call) if call.name() == "log" => {
            let base = (call.args.len() == 1).then(|| lit(10));
            let operands =
                base.into_iter().chain(call.args.drain(..)).map(|it| cast(it, DataType::Float64));
            expression = Check::Logarithm.of(operands.collect::<Vec<_>>());
        }
        Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field })
            if holds(field.data_type(), DataType::is_numeric) =>
        {
            let from = expr.get_type(inputs)?;
            let to = field.data_type();
            if may_round(&from, to) {
                // The mark of a user's cast.
                **expr = Check::Digits.of([(**expr).clone()]);
            } else if to.is_integer() && (from.is_floating() || from.is_decimal()) {
                **expr = round(vec![(**expr).clone()]);
            } else if matches!(to, DataType::List(_)) && holds(to, DataType::is_integer) {
                // No function rounds a whole array.
                **expr = fitting((**expr).clone(), to)?;
            } else {
                return Ok(Transformed::no(expression));
            }
        }
        Expr::ScalarFunction(call) if matches!(call.name(), "round" | "trunc") => {
            prepare_rounding(&mut call.args, inputs)?;
        }
        // Their results keep the type of this argument, and `ceil(9.5)` needs another digit.
        Expr::ScalarFunction(call) if matches!(call.name(), "ceil" | "floor") => {
            call.args.iter_mut().try_for_each(|value| maximize_precision(value, inputs))?;
        }
        Expr::WindowFunction(call) if matches!(call.fun.name(), "lag" | "lead") => {
            prepare_default(&mut call.params.args, inputs)?;
        }
        Expr::Case(case) => {
            read_texts(case, inputs)?;
            // Until then it claims the type of its first branch, and the rules for its parents need the true
            // one.
            return TypeCoercionRewriter::new(inputs).f_up(expression);
        }
        _ => return Ok(Transformed::no(expression)),
    }
    Ok(Transformed::yes(expression))
}

/// Gives a numeric all the digits of its width. A literal has only its own.
pub(super) fn maximize_precision(value: &mut Expr, inputs: &DFSchema) -> Result<()> {
    if let DataType::Decimal128(_, scale) = value.get_type(inputs)? {
        *value = cast(std::mem::take(value), DataType::Decimal128(DECIMAL128_MAX_PRECISION, scale));
    }
    Ok(())
}

/// Lets the values of `lag` or `lead` hold their default.
fn prepare_default(arguments: &mut [Expr], inputs: &DFSchema) -> Result<()> {
    let [value, _, default] = arguments else { return Ok(()) };
    let of = value.get_type(inputs)?;
    let is_wider = default.as_literal().is_none() && default.get_type(inputs)? == DataType::Int64;
    if of.is_unsigned_integer() || of.is_integer() && is_wider {
        *value = cast(std::mem::take(value), DataType::Int64);
    }
    maximize_precision(value, inputs)
}

/// Prepares the arguments of `round` or `trunc`.
fn prepare_rounding(arguments: &mut [Expr], inputs: &DFSchema) -> Result<()> {
    let [value, rest @ ..] = arguments else { return Ok(()) };
    // As in PostgreSQL, the result does not divide like an integer.
    if value.get_type(inputs)?.is_integer() {
        *value = cast(value.clone(), DataType::Decimal128(20, 0));
    }
    // The scale of the result depends on whether the digits are a literal. So the optimiser must not make one
    // of them after the types are fixed.
    if let [digits] = rest
        && value.get_type(inputs)?.is_decimal()
    {
        let count = cast(digits.clone(), DataType::Int32);
        *digits = constant(&count)?.map_or_else(|| Check::Opaque.of([count, random()]), lit);
    }
    Ok(())
}

/// Reads constant texts among numbers as numbers. DataFusion would turn the numbers into texts.
fn read_texts(Case { when_then_expr, else_expr, .. }: &mut Case, inputs: &DFSchema) -> Result<()> {
    let mut texts = Vec::new();
    let mut number = None;
    for result in when_then_expr.iter_mut().map(|(_, result)| result).chain(else_expr) {
        match result.get_type(inputs)? {
            of if of.is_numeric() => number = Some(of),
            of if of.is_string() && result.any_column_refs() => return Ok(()),
            of if of.is_string() => texts.push(result),
            _ => {}
        }
    }
    let Some(number) = number else { return Ok(()) };
    texts.into_iter().for_each(|text| **text = cast((**text).clone(), number.clone()));
    Ok(())
}

/// Runs after DataFusion has added its casts.
pub(super) fn check(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let may_give_null = matches!(expression, Expr::TryCast(_));
    let (value, to) = match &mut expression {
        Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) => {
            (&mut **expr, field.data_type())
        }
        _ => return Ok(Transformed::no(expression)),
    };
    let from = value.get_type(inputs)?;
    match to {
        // It would take one kind of JSON value, and give NULL for the others.
        _ if matches!(from, DataType::Union(..)) => {
            return refuse("a cast of the result of -> at this place. Use ->>");
        }
        // It would become the only element.
        DataType::List(_) if !from.is_nested() && !from.is_null() => {
            return refuse(
                "a text or another single value as an array. Write ARRAY['a', 'b'], or use string_to_array",
            );
        }
        // It would write `[a, ]` for `{a,NULL}`.
        _ if to.is_string() && from.is_nested() => {
            return refuse("an array or row as a text. Use array_to_string");
        }
        _ if may_round(&from, to) => {
            if !Check::Digits.is(value) {
                ensure_flat(to)?;
                *value = fitting(value.clone(), to)?;
            }
            if to.is_decimal() {
                *value = Check::Plain.of([value.clone()]);
            }
        }
        DataType::Float32 | DataType::Float64 if matches!(from, DataType::Decimal128(digits, _) | DataType::Decimal256(digits, _) if digits > FLOAT_DIGITS) =>
        {
            *value = Check::Plain.of([value.clone()]);
        }
        // The optimiser would drop this cast from a comparison, although it changes values.
        _ if from.is_decimal() || from.is_numeric() && may_give_null => {
            expression = Check::Digits.of([expression]);
        }
        _ => return Ok(Transformed::no(expression)),
    }
    Ok(Transformed::yes(expression))
}

fn ensure_flat(to: &DataType) -> Result<()> {
    match to {
        DataType::List(element) if element.data_type().is_decimal() => Ok(()),
        _ if to.is_decimal() => Ok(()),
        _ => refuse("a text or float beside a numeric within a row or nested array. Cast it"),
    }
}
