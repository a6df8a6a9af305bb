//! A `real` beside other numbers.
//!
//! As in PostgreSQL ("Type Conversion" in its manual), values that stand for each other become `real`, unless
//! one is a `float8`, and the operands of an operator become `float8`. DataFusion does the opposite for integers,
//! and reads each literal with a fraction as a `float8`.

use datafusion::arrow::datatypes::DataType::{self, Float32, Float64};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::functions::math;
use datafusion::logical_expr::{Case, Expr, ExprSchemable, cast};

use super::Rewritten;
use super::floats::operands;
use super::mixed::is_literal;

/// Runs before the rules that make a `float8` of a numeric.
pub(super) fn prepare(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let is_text = |value: &Expr| value.get_type(inputs).is_ok_and(|of| of.is_string());
    let has_changed = match &mut expression {
        // The types of conditions are known, and a long chain of them would be typed again and again.
        Expr::BinaryExpr(both) if both.op.is_logic_operator() => false,
        Expr::BinaryExpr(_) | Expr::Between(_) => widen(operands(&mut expression), inputs)?,
        Expr::InList(test) => {
            // Two or more constants become one array, whose type the tested value helps to choose.
            let mut value = (*test.expr).clone();
            let mut values: Vec<_> =
                test.list.iter_mut().filter(|it| !it.any_column_refs()).collect();
            values.push(&mut value);
            let has_narrowed = values.len() > 2 && narrow(values, inputs)?;
            widen(operands(&mut expression), inputs)? || has_narrowed
        }
        Expr::InSubquery(test) => {
            let of = test.subquery.subquery.schema().field(0).data_type();
            let types = [&test.expr.get_type(inputs)?, of];
            let is_mixed = types.contains(&&Float32) && types.iter().any(|it| it.is_integer());
            is_mixed && convert(vec![&mut test.expr], |_| true, Float64, inputs)?
        }
        Expr::ScalarFunction(call)
            if has_real(&call.args, inputs)?
                && computes_in_float8(call.name())
                && !call.args.iter().any(is_text) =>
        {
            // It compares as an operator does, and returns its first argument.
            let stays_real = call.name() == "nullif" && has_real(&call.args[..1], inputs)?;
            convert(call.args.iter_mut().collect(), DataType::is_floating, Float64, inputs)?;
            if stays_real {
                expression = cast(expression, Float32);
            }
            true
        }
        Expr::Case(Case { expr: Some(value), when_then_expr, .. }) => {
            let keys = when_then_expr.iter_mut().map(|(key, _)| &mut **key);
            widen(keys.chain([&mut **value]).collect(), inputs)?
                | narrow(operands(&mut expression), inputs)?
        }
        _ => narrow(operands(&mut expression), inputs)?,
    };
    Ok(Transformed::new_transformed(expression, has_changed))
}

fn computes_in_float8(function: &str) -> bool {
    function == "nullif"
        || function != "abs" && math::functions().iter().any(|it| it.name() == function)
}

fn has_real<'e>(values: impl IntoIterator<Item = &'e Expr>, inputs: &DFSchema) -> Result<bool> {
    values.into_iter().try_fold(false, |found, it| Ok(found || it.get_type(inputs)? == Float32))
}

/// Lets a `real` win among values that stand for each other; whether one of them has changed.
pub(super) fn narrow(values: Vec<&mut Expr>, inputs: &DFSchema) -> Result<bool> {
    let mut has_real = false;
    for value in &values {
        match value.get_type(inputs)? {
            Float32 => has_real = true,
            Float64 if !is_literal(value, None) => return Ok(false),
            _ => {}
        }
    }
    Ok(has_real && convert(values, |_| true, Float32, inputs)?)
}

/// Casts the integers beside a `real`; whether there were some.
fn widen(values: Vec<&mut Expr>, inputs: &DFSchema) -> Result<bool> {
    Ok(has_real(values.iter().map(|it| &**it), inputs)?
        && convert(values, DataType::is_integer, Float64, inputs)?)
}

/// Casts the numbers whose type passes the test; whether there were some.
fn convert(
    values: Vec<&mut Expr>,
    test: fn(&DataType) -> bool,
    to: DataType,
    inputs: &DFSchema,
) -> Result<bool> {
    let mut has_changed = false;
    for value in values {
        let of = value.get_type(inputs)?;
        if of.is_numeric() && of != to && test(&of) {
            *value = cast(std::mem::take(value), to.clone());
            has_changed = true;
        }
    }
    Ok(has_changed)
}
