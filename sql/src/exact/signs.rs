//! Removes the sign of zero and NaN where a float comes into being. DataFusion compares floats by their bits in
//! lists, sorts and windows, so -0 would differ from 0, and a computed NaN would be less than all numbers.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray};
use datafusion::arrow::datatypes::{DataType, Float32Type, Float64Type};
use datafusion::arrow::error::ArrowError;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Cast, Expr, ExprSchemable, LogicalPlan, Projection, TryCast};

use super::functions::Check;
use super::{Rewritten, holds};

pub(super) fn unsign(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    // -0 + 0 is 0.
    Ok(match array.data_type() {
        DataType::Float32 => Arc::new(
            array
                .as_primitive::<Float32Type>()
                .unary::<_, Float32Type>(|it| if it.is_nan() { f32::NAN } else { it + 0.0 }),
        ),
        DataType::Float64 => Arc::new(
            array
                .as_primitive::<Float64Type>()
                .unary::<_, Float64Type>(|it| if it.is_nan() { f64::NAN } else { it + 0.0 }),
        ),
        DataType::List(_) => {
            let (field, offsets, values, nulls) = array.as_list::<i32>().clone().into_parts();
            Arc::new(ListArray::try_new(field, offsets, unsign(&values)?, nulls)?)
        }
        _ => array.clone(),
    })
}

pub(super) fn check(expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let may_be_signed = match &expression {
        Expr::Literal(ScalarValue::Float64(Some(float)), _) => {
            !float.is_normal() && float.is_sign_negative()
        }
        Expr::Literal(ScalarValue::Float32(_) | ScalarValue::List(_), _) => true,
        Expr::BinaryExpr(both) => both.op.is_numerical_operators(),
        Expr::Cast(Cast { expr, .. }) | Expr::TryCast(TryCast { expr, .. }) => {
            holds(&expr.get_type(inputs)?, |it| it.is_string() || it.is_floating())
        }
        // A minus sign has become a call by now.
        Expr::ScalarFunction(_) => true,
        _ => false,
    };
    Ok(if may_be_signed && holds(&expression.get_type(inputs)?, DataType::is_floating) {
        Transformed::yes(Check::Unsigned.of([expression]))
    } else {
        Transformed::no(expression)
    })
}

/// Adds a step for the results of aggregates or windows, which no call can enclose.
pub(super) fn check_results(node: LogicalPlan) -> Rewritten<LogicalPlan> {
    let schema = node.schema().clone();
    if !schema.fields().iter().any(|field| field.data_type().is_floating()) {
        return Ok(Transformed::no(node));
    }
    let columns = schema.iter().map(|column @ (table, field)| {
        if field.data_type().is_floating() {
            Check::Unsigned.of([column.into()]).alias_qualified(table.cloned(), field.name())
        } else {
            column.into()
        }
    });
    let step = Projection::try_new(columns.collect(), Arc::new(node))?;
    Ok(Transformed::yes(LogicalPlan::Projection(step)))
}
