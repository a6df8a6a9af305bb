//! The functions of arrays that have the name of one in PostgreSQL, and another result in DataFusion.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::functions_nested::expr_fn::{
    array_compact, array_empty, array_remove_all, array_replace_all,
};
use datafusion::logical_expr::{
    Distinct, Expr, ExprSchemable, LogicalPlan, Operator, SortExpr, lit, when,
};

use super::functions::Check;
use super::{Rewritten, has};
use crate::error::refuse;

/// Runs before DataFusion adds its casts.
pub(super) fn prepare(expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    ensure_supported(&expression, inputs)?;
    let Expr::ScalarFunction(call) = &expression else { return Ok(Transformed::no(expression)) };
    Ok(Transformed::yes(match (call.name(), &call.args[..]) {
        // It would count a negative position from the end.
        ("array_element" | "array_slice", _) => {
            let mut arguments = call.args.clone();
            for at in arguments.iter_mut().skip(1).take(2) {
                *at = when(at.clone().lt(lit(0_i64)), lit(0_i64)).otherwise(at.clone())?;
            }
            call.func.call(arguments)
        }
        ("array_length" | "array_ndims", [array, ..]) => {
            when(!array_empty(array.clone()), expression.clone()).end()?
        }
        // Its own change only the first match.
        ("array_remove", [array, value]) => {
            when(value.clone().is_null(), array_compact(array.clone()))
                .otherwise(array_remove_all(array.clone(), value.clone()))?
        }
        ("array_replace", [array, old, new]) => {
            array_replace_all(array.clone(), old.clone(), new.clone())
        }
        // No array contains NULL.
        ("array_has_all", [all, part]) => {
            let is_found = expression.clone().and(Check::Unknown.of([part.clone()]).is_not_null());
            when(all.clone().is_not_null().and(part.clone().is_not_null()), is_found).end()?
        }
        // These are `||`, which reads a literal without a type as an array in PostgreSQL.
        ("array_append", [array, Expr::Literal(ScalarValue::Null, _)])
        | ("array_prepend", [Expr::Literal(ScalarValue::Null, _), array]) => array.clone(),
        ("array_append" | "array_prepend", values) if values.iter().any(is_quoted_array) => {
            return refuse("an array in quotes. Write ARRAY[..]");
        }
        ("array_dims", _) => return refuse("array_dims. Use array_length"),
        _ => return Ok(Transformed::no(expression)),
    }))
}

/// Refuses to order arrays and rows. A `NULL` within them is the largest value in PostgreSQL. In Arrow it is
/// the least for a comparison, and follows `NULLS FIRST` for a sort.
pub(super) fn ensure_not_ordered(node: &LogicalPlan) -> Result<()> {
    let is_key = match node {
        LogicalPlan::Sort(step) => has_parts(keys(&step.expr), step.input.schema()),
        LogicalPlan::Distinct(Distinct::On(step)) => {
            has_parts(keys(step.sort_expr.as_deref().unwrap_or_default()), step.input.schema())
        }
        _ => false,
    };
    if is_key || has(node, |value, inputs| Ok(has_parts(ordered_by(value), inputs)))? {
        refuse("sorting or comparing arrays and rows by size. Use their parts")
    } else {
        Ok(())
    }
}

fn keys(order: &[SortExpr]) -> Vec<&Expr> {
    order.iter().map(|key| &key.expr).collect()
}

fn has_parts(values: Vec<&Expr>, inputs: &DFSchema) -> bool {
    values.iter().any(|value| value.get_type(inputs).is_ok_and(|of| of.is_nested()))
}

/// The operands whose order decides the result.
fn ordered_by(expression: &Expr) -> Vec<&Expr> {
    use Operator::{Gt, GtEq, Lt, LtEq};
    let (name, arguments, order) = match expression {
        Expr::BinaryExpr(test) if matches!(test.op, Lt | LtEq | Gt | GtEq) => {
            return vec![&test.left, &test.right];
        }
        Expr::Between(test) => return vec![&test.expr],
        Expr::ScalarFunction(call) => (call.name(), &call.args, &[][..]),
        Expr::AggregateFunction(call) => {
            (call.func.name(), &call.params.args, &call.params.order_by[..])
        }
        Expr::WindowFunction(call) => {
            (call.fun.name(), &call.params.args, &call.params.order_by[..])
        }
        _ => return Vec::new(),
    };
    let is_extreme = matches!(name, "greatest" | "least" | "min" | "max");
    arguments.iter().filter(|_| is_extreme).chain(keys(order)).collect()
}

fn is_quoted_array(value: &Expr) -> bool {
    let text = value.as_literal().and_then(|it| it.try_as_str()?);
    text.is_some_and(|text| text.trim_start().starts_with(['{', '[']))
}

fn ensure_supported(expression: &Expr, inputs: &DFSchema) -> Result<()> {
    let is_array = |of: &DataType| matches!(of, DataType::List(_));
    // PostgreSQL tests the fields.
    if let Expr::IsNull(value) | Expr::IsNotNull(value) = expression
        && matches!(value.get_type(inputs)?, DataType::Struct(_))
    {
        return refuse("IS NULL of a row. Test its fields");
    }
    let may_nest = match expression {
        Expr::ScalarFunction(call) => call.name() == "make_array",
        Expr::AggregateFunction(call) => call.func.name() == "array_agg",
        Expr::WindowFunction(call) => call.fun.name() == "array_agg",
        _ => false,
    };
    // A list of lists behaves unlike an array with two dimensions.
    if may_nest
        && matches!(expression.get_type(inputs)?, DataType::List(it) if is_array(it.data_type()))
    {
        refuse("an array with several dimensions")
    } else {
        Ok(())
    }
}
