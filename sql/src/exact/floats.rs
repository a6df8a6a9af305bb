//! Floats beside numerics. DataFusion rounds a float to compare it with a numeric. As in PostgreSQL, the float
//! wins.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, cast, lit};

use super::Rewritten;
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
                "coalesce" | "nvl" | "greatest" | "least" | "nullif" | "make_array"
            ) =>
        {
            call.args.iter_mut().collect()
        }
        _ => Vec::new(),
    }
}

/// Casts the numerics beside a float, and reads the quoted numbers beside a numeric.
pub(super) fn prepare(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    // The types of conditions are known, and a long chain of them would be typed again and again.
    let is_logic = matches!(&expression, Expr::BinaryExpr(both) if both.op.is_logic_operator());
    let is_test = matches!(&expression, Expr::BinaryExpr(both) if both.op.negate().is_some())
        || matches!(expression, Expr::Between(_) | Expr::InList(_));
    let is_text =
        matches!(&expression, Expr::BinaryExpr(both) if both.op == Operator::StringConcat);
    let values = operands(&mut expression);
    if is_logic || is_text || !has(&values, DataType::is_decimal, inputs)? {
        return Ok(Transformed::no(expression));
    }
    let has_float =
        has(&values, DataType::is_floating, inputs)? || is_test && reads_text(&values, inputs);
    for value in values {
        if has_float && value.get_type(inputs)?.is_decimal() {
            *value = cast(value.clone(), DataType::Float64);
        } else if !has_float
            && let Some(text) = value.as_literal().and_then(|it| it.try_as_str()?)
        {
            // DataFusion would give it only the digits of the value beside it.
            *value = lit(numeric::parse(text)?);
        }
    }
    Ok(Transformed::yes(expression))
}

/// Whether the operands are a text of a row and literals that floats hold, as in `value->>'c' > 21.5`.
/// PostgreSQL has no such comparison. DataFusion would let the text have only the digits of the literal.
fn reads_text(values: &[&mut Expr], inputs: &DFSchema) -> bool {
    let is_text =
        |it: &Expr| it.any_column_refs() && it.get_type(inputs).is_ok_and(|of| of.is_string());
    let is_short = |it: &Expr| match it.as_literal() {
        Some(ScalarValue::Decimal128(_, digits, _)) => u32::from(*digits) <= f64::DIGITS,
        Some(ScalarValue::Int64(Some(integer))) => i32::try_from(*integer).is_ok(),
        _ => false,
    };
    values.iter().any(|it| is_text(it)) && values.iter().all(|it| is_text(it) || is_short(it))
}

fn has(values: &[&mut Expr], test: fn(&DataType) -> bool, inputs: &DFSchema) -> Result<bool> {
    values.iter().try_fold(false, |found, value| Ok(found || test(&value.get_type(inputs)?)))
}
