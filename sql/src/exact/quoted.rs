//! Texts that become times of day or intervals.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Cast, Expr, ExprSchemable, TryCast, lit};

use super::functions::Check;
use super::{Rewritten, holds};

/// Checks their spelling. Runs after DataFusion has added its casts.
pub(super) fn check(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let may_differ = |of: &DataType| {
        matches!(of, DataType::Interval(_) | DataType::Time32(_) | DataType::Time64(_))
    };
    if let Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) =
        &mut expression
        && holds(field.data_type(), may_differ)
        && holds(&expr.get_type(inputs)?, DataType::is_string)
    {
        let like = lit(ScalarValue::try_from(field.data_type())?);
        **expr = Check::Spelling.of([std::mem::take(&mut **expr), like]);
        return Ok(Transformed::yes(expression));
    }
    Ok(Transformed::no(expression))
}
