//! The functions of arrays that have the name of one in PostgreSQL, and another result in DataFusion.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::functions_nested::expr_fn::{
    array_compact, array_empty, array_remove_all, array_replace_all,
};
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, lit, when};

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

fn is_quoted_array(value: &Expr) -> bool {
    let text = value.as_literal().and_then(|it| it.try_as_str()?);
    text.is_some_and(|text| text.trim_start().starts_with(['{', '[']))
}

fn ensure_supported(expression: &Expr, inputs: &DFSchema) -> Result<()> {
    use Operator::{Gt, GtEq, Lt, LtEq};
    let is_array = |of: &DataType| matches!(of, DataType::List(_));
    let compared = match expression {
        Expr::BinaryExpr(test) if matches!(test.op, Lt | LtEq | Gt | GtEq) => Some(&*test.left),
        Expr::Between(test) => Some(&*test.expr),
        Expr::ScalarFunction(call) if matches!(call.name(), "greatest" | "least") => {
            call.args.first()
        }
        _ => None,
    };
    // It would take NULL for the least element.
    if compared.is_some_and(|value| value.get_type(inputs).is_ok_and(|of| is_array(&of))) {
        return refuse("this comparison of arrays. Compare their elements");
    }
    let may_nest = match expression {
        Expr::ScalarFunction(call) => call.name() == "make_array",
        Expr::AggregateFunction(call) => call.func.name() == "array_agg",
        Expr::WindowFunction(call) => call.fun.name() == "array_agg",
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
