//! Floats beside numerics. DataFusion reads each literal with a fraction as a float, and rounds a float to
//! compare it with a numeric. As in PostgreSQL, such a literal becomes a numeric, and any other float wins.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ExprSchemable, cast, lit};

use super::Rewritten;
use super::mixed::is_wide;
use crate::numeric;

/// The operands that get a common type.
pub(super) fn operands(expression: &mut Expr) -> Vec<&mut Expr> {
    match expression {
        Expr::BinaryExpr(both) => vec![&mut both.left, &mut both.right],
        Expr::Negative(value) => vec![value],
        Expr::Between(test) => vec![&mut test.expr, &mut test.low, &mut test.high],
        Expr::InList(test) => test.list.iter_mut().chain([&mut *test.expr]).collect(),
        Expr::Case(case) => {
            let results = case.when_then_expr.iter_mut().map(|(_, result)| result);
            results.chain(&mut case.else_expr).map(|result| &mut **result).collect()
        }
        Expr::ScalarFunction(call)
            if matches!(
                call.name(),
                "coalesce" | "greatest" | "least" | "nullif" | "make_array"
            ) =>
        {
            call.args.iter_mut().collect()
        }
        _ => Vec::new(),
    }
}

/// The values that a result is computed from, or chosen from.
pub(super) fn leaves<'e>(value: &'e mut Expr, found: &mut Vec<&'e mut Expr>) {
    let is_test = match &*value {
        Expr::BinaryExpr(both) => !both.op.is_numerical_operators(),
        other => matches!(other, Expr::Between(_) | Expr::InList(_)),
    };
    match is_test || operands(value).is_empty() {
        true => found.push(value),
        false => operands(value).into_iter().for_each(|inner| leaves(inner, found)),
    }
}

/// Runs before all other rules for expressions, so that they see the types that result.
pub(super) fn read_literals(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let compares_bigints = compares_bigints(&mut expression, inputs);
    let mut values = Vec::new();
    operands(&mut expression).into_iter().for_each(|inner| leaves(inner, &mut values));
    let is_float = |value: &Expr| matches!(value.as_literal(), Some(ScalarValue::Float64(_)));
    // `casts` makes a numeric of it later, and so of the functions around it.
    let is_rounded_integer = |value: &Expr| {
        matches!(value, Expr::ScalarFunction(call) if matches!(call.name(), "round" | "trunc")
            && call.args.iter().all(|it| it.get_type(inputs).is_ok_and(|of| of.is_integer())))
    };
    if !values.iter().any(|value| is_float(value))
        || !(compares_bigints
            || has(&values, DataType::is_decimal, inputs)?
            || values
                .iter()
                .any(|value| value.exists(|it| Ok(is_rounded_integer(it))).unwrap_or(false)))
    {
        return Ok(Transformed::no(expression));
    }
    for value in values {
        if let Some(ScalarValue::Float64(Some(float))) = value.as_literal()
            // A larger one was written with an exponent.
            && float.abs() < 1e15
            && let Ok(exact @ ScalarValue::Decimal128(..)) = numeric::parse(&float.to_string())
        {
            *value = lit(exact);
        }
    }
    Ok(Transformed::yes(expression))
}

/// Whether a float among the operands would round two `bigint` values that are compared with each other.
fn compares_bigints(test: &mut Expr, inputs: &DFSchema) -> bool {
    let is_bigint = |value: &&mut Expr| value.get_type(inputs).is_ok_and(|of| is_wide(&of));
    matches!(test, Expr::Between(_) | Expr::InList(_))
        && operands(test).into_iter().filter(is_bigint).count() > 1
}

/// Casts the numerics beside a float.
pub(super) fn prepare(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    // The types of conditions are known, and a long chain of them would be typed again and again.
    let is_logic = matches!(&expression, Expr::BinaryExpr(both) if both.op.is_logic_operator());
    let values = operands(&mut expression);
    if is_logic
        || !has(&values, DataType::is_decimal, inputs)?
        || !has(&values, DataType::is_floating, inputs)?
    {
        return Ok(Transformed::no(expression));
    }
    for value in values {
        if value.get_type(inputs)?.is_decimal() {
            *value = cast(value.clone(), DataType::Float64);
        }
    }
    Ok(Transformed::yes(expression))
}

fn has(values: &[&mut Expr], test: fn(&DataType) -> bool, inputs: &DFSchema) -> Result<bool> {
    values.iter().try_fold(false, |found, value| Ok(found || test(&value.get_type(inputs)?)))
}
