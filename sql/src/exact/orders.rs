//! Keeps the order of sorted rows through a subquery in an expression. DataFusion makes a join of it.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::WindowFrameBound::CurrentRow;
use datafusion::logical_expr::{
    Expr, ExprFunctionExt, LogicalPlan, LogicalPlanBuilder, Projection, WindowFrame,
    WindowFrameUnits, ident,
};

use super::{Rewritten, has};
use crate::sorts::{becomes_join, is_sorted};
use crate::subqueries::reads_outer_row;

const POSITION: &str = "position in the order";

/// Numbers the rows before the step, and sorts them again after it.
pub(super) fn keep(node: LogicalPlan) -> Rewritten<LogicalPlan> {
    if !matches!(node, LogicalPlan::Filter(_) | LogicalPlan::Projection(_))
        || !has(&node, |it, _| Ok(becomes_join(it)))?
        || !is_sorted(&node)
        || reads_outer_row(&node)
    {
        return Ok(Transformed::no(node));
    }
    let columns: Vec<_> = node.schema().iter().map(Expr::from).collect();
    let numbered = match node.map_children(|input| number(input).map(Transformed::yes))?.data {
        LogicalPlan::Projection(Projection { mut expr, input, .. }) => {
            expr.push(ident(POSITION));
            LogicalPlan::Projection(Projection::try_new(expr, input)?)
        }
        filter => filter,
    };
    let sorted =
        LogicalPlanBuilder::from(numbered).sort([ident(POSITION).sort(true, false)])?.build()?;
    Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(sorted))?)))
}

fn number(input: LogicalPlan) -> Result<LogicalPlan> {
    // The frame has no effect. Without it, the optimiser would merge the call with one of the user, and fail.
    let frame = WindowFrame::new_bounds(WindowFrameUnits::Rows, CurrentRow, CurrentRow);
    let position = row_number().window_frame(frame).build()?.alias(POSITION);
    LogicalPlanBuilder::from(input).window([position])?.build()
}
