//! A sum is computed in a type that no number of rows can fill, and then converted back. So the partial sums of
//! replicas, groups and sliding windows need no checks of their own.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Projection, cast};

use super::checks::narrowing;
use super::rewrite;

/// Maximum number of digits of an addend that leave space for 2^63 rows in 256 bits.
const MAX_ADDEND_DIGITS: u8 = 57;

/// Widens the addends of an aggregate or window step, and adds a step that gives the sums their old types.
pub(super) fn widen(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let promised = node.schema().clone();
    let node = rewrite(node, widen_call)?;
    if !node.transformed {
        return Ok(node);
    }
    let node = node.data.recompute_schema()?;
    let columns = node.schema().iter().zip(promised.fields()).map(|(column, promised)| {
        let (table, field) = column;
        if field.data_type() == promised.data_type() {
            column.into()
        } else {
            narrowing(field.data_type(), promised.data_type().clone())
                .call(vec![column.into()])
                .alias_qualified(table.cloned(), field.name())
        }
    });
    let narrowed = Projection::try_new(columns.collect(), Arc::new(node.clone()))?;
    Ok(Transformed::yes(LogicalPlan::Projection(narrowed)))
}

fn widen_call(mut call: Expr, inputs: &DFSchema) -> Result<Transformed<Expr>> {
    let (name, arguments) = match &mut call {
        Expr::AggregateFunction(call) => (call.func.name(), &mut call.params.args),
        Expr::WindowFunction(call) => (call.fun.name(), &mut call.params.args),
        _ => return Ok(Transformed::no(call)),
    };
    let ("sum" | "avg", [addend]) = (name, &mut arguments[..]) else {
        return Ok(Transformed::no(call));
    };
    // With all digits from the start, the type stays the same if the optimiser sums in two steps.
    let wide = DataType::Decimal128(DECIMAL128_MAX_PRECISION, 0);
    *addend = match addend.get_type(inputs)? {
        DataType::Int64 | DataType::UInt64 => cast(addend.clone(), wide),
        DataType::Duration(_) => cast(cast(addend.clone(), DataType::Int64), wide),
        DataType::Decimal32(digits, scale)
        | DataType::Decimal64(digits, scale)
        | DataType::Decimal128(digits, scale)
        | DataType::Decimal256(digits, scale) => {
            let bounded = DataType::Decimal256(digits.min(MAX_ADDEND_DIGITS), scale);
            // DataFusion cuts off an average. With one more decimal, the step that narrows it rounds.
            let scale = scale + i8::from(name == "avg");
            cast(
                cast(addend.clone(), bounded),
                DataType::Decimal256(DECIMAL256_MAX_PRECISION, scale),
            )
        }
        _ => return Ok(Transformed::no(call)),
    };
    Ok(Transformed::yes(call))
}
