//! The functions of arrays that have the name of one in PostgreSQL, and another result in DataFusion.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::functions_nested::expr_fn::{
    array_compact, array_empty, array_remove_all, array_replace_all,
};
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, case, lit, when};

use super::Rewritten;
use super::functions::Check;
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
        ("array_has_all", [_, part]) => case(expression.clone())
            .when(lit(true), Check::Unknown.of([part.clone()]).is_not_null())
            .when(lit(false), lit(false))
            .end()?,
        // These are `||`, which reads such a text as an array in PostgreSQL.
        ("array_append" | "array_prepend", values) if values.iter().any(is_quoted_array) => {
            return refuse("an array in quotes. Write ARRAY[..]");
        }
        _ => return Ok(Transformed::no(expression)),
    }))
}

fn is_quoted_array(value: &Expr) -> bool {
    let text = value.as_literal().and_then(|it| it.try_as_str()?);
    text.is_some_and(|text| text.trim_start().starts_with('{'))
}

fn ensure_supported(expression: &Expr, inputs: &DFSchema) -> Result<()> {
    use Operator::{Gt, GtEq, Lt, LtEq};
    let is_array = |of: &DataType| matches!(of, DataType::List(_));
    let may_nest = match expression {
        Expr::ScalarFunction(call) => call.name() == "make_array",
        Expr::AggregateFunction(call) => call.func.name() == "array_agg",
        Expr::WindowFunction(call) => call.fun.name() == "array_agg",
        // It would take NULL for the least element.
        Expr::BinaryExpr(test)
            if matches!(test.op, Lt | LtEq | Gt | GtEq)
                && is_array(&test.left.get_type(inputs)?) =>
        {
            return refuse("< and > of arrays. Compare their elements");
        }
        _ => false,
    };
    // A list of lists behaves unlike an array with two dimensions.
    match may_nest
        && matches!(expression.get_type(inputs)?, DataType::List(it) if is_array(it.data_type()))
    {
        true => refuse("an array with several dimensions"),
        false => Ok(()),
    }
}
