//! A `real` beside other numbers.
//!
//! As in PostgreSQL ("Type Conversion" in its manual), values that stand for each other become `real`, unless
//! one is a `float8`, and the operands of an operator become `float8`. DataFusion does the opposite for
//! integers.

use datafusion::arrow::datatypes::DataType::{self, Float32, Float64};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::functions::math;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{Case, Expr, ExprSchemable, cast};

use super::Rewritten;
use super::floats::operands;

/// Runs before the rules that make a `float8` of a numeric.
pub(super) fn prepare(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let is_text = |value: &Expr| value.get_type(inputs).is_ok_and(|of| of.is_string());
    let has_changed = match &mut expression {
        // The types of conditions are known, and a long chain of them would be typed again and again.
        Expr::BinaryExpr(both) if both.op.is_logic_operator() => false,
        Expr::BinaryExpr(_) => widen(operands(&mut expression), inputs)?,
        Expr::Between(test) => {
            compare(&mut test.expr, vec![&mut test.low, &mut test.high], inputs)?
        }
        Expr::InList(test) => prepare_list(test, inputs)?,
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
            convert(call.args.iter_mut().collect(), |of| !of.is_integer(), Float64, inputs)?;
            if stays_real {
                expression = cast(expression, Float32);
            }
            true
        }
        Expr::Case(Case { expr: Some(value), when_then_expr, .. }) => {
            let keys = when_then_expr.iter_mut().map(|(key, _)| &mut **key);
            compare(value, keys.collect(), inputs)? | narrow(operands(&mut expression), inputs)?
        }
        _ => narrow(operands(&mut expression), inputs)?,
    };
    Ok(Transformed::new_transformed(expression, has_changed))
}

/// Two or more constants of `IN` become one array, whose type the tested value helps to choose.
fn prepare_list(InList { expr, list, .. }: &mut InList, inputs: &DFSchema) -> Result<bool> {
    let (mut constants, mut others): (Vec<_>, Vec<_>) =
        list.iter_mut().partition(|it| !it.any_column_refs());
    if constants.len() < 2 {
        others.append(&mut constants);
    }
    let mut value = (**expr).clone();
    constants.push(&mut value);
    let is_narrow = narrow(constants, inputs)?;
    let has_compared = compare(expr, others, inputs)?;
    // The array is compared as an operand is.
    Ok(widen(list.iter_mut().chain([&mut **expr]).collect(), inputs)? || is_narrow || has_compared)
}

fn computes_in_float8(function: &str) -> bool {
    function == "nullif"
        || function != "abs" && math::functions().iter().any(|it| it.name() == function)
}

fn has_real<'e>(values: impl IntoIterator<Item = &'e Expr>, inputs: &DFSchema) -> Result<bool> {
    values.into_iter().try_fold(false, |found, it| Ok(found || it.get_type(inputs)? == Float32))
}

/// Lets a `real` win among values that stand for each other; whether it does.
pub(super) fn narrow(mut values: Vec<&mut Expr>, inputs: &DFSchema) -> Result<bool> {
    if !has_real(values.iter().map(|it| &**it), inputs)? {
        return Ok(false);
    }
    for value in &values {
        if value.get_type(inputs)? == Float64 {
            return Ok(false);
        }
    }
    values.iter_mut().for_each(|value| read_quoted(value));
    convert(values, |_| true, Float32, inputs).map(|_| true)
}

/// Prepares a value and those that it is compared with one by one; whether a `real` has mattered.
fn compare<'e>(
    value: &'e mut Expr,
    mut others: Vec<&'e mut Expr>,
    inputs: &DFSchema,
) -> Result<bool> {
    let is_real = has_real([&*value], inputs)?;
    others.iter_mut().filter(|_| is_real).for_each(|other| read_quoted(other));
    others.push(value);
    Ok(widen(others, inputs)? || is_real)
}

/// Makes a `real` of a quoted number. DataFusion would read it in the type of the widest operand.
fn read_quoted(value: &mut Expr) {
    if value.get_type(&DFSchema::empty()).is_ok_and(|of| of.is_string()) {
        *value = cast(std::mem::take(value), Float32);
    }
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
