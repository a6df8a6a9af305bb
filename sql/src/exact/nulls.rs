//! Corrects the cases where DataFusion ignores `NULL`, or returns it for a subquery that finds no rows.

use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};

use super::Rewritten;
use super::functions::Check;
use crate::subqueries::has_total;

pub(super) fn prepare(mut expression: Expr) -> Rewritten<Expr> {
    match &mut expression {
        // It takes `(SELECT 1 WHERE ..)` for a value that is never `NULL`.
        Expr::ScalarSubquery(_) => expression = Check::Nullable.of([expression]),
        // The optimiser makes 0 of `a # a`, also within a chain.
        Expr::BinaryExpr(both) if both.op == Operator::BitwiseXor => {
            *both.right = Check::Opaque.of([std::mem::take(&mut *both.right)]);
            expression = Check::Opaque.of([expression]);
        }
        _ => return Ok(Transformed::no(expression)),
    }
    Ok(Transformed::yes(expression))
}

/// For an outer row without a match, DataFusion computes only the columns that read the aggregate. So each one
/// must, even if it turns out to be constant.
pub(super) fn prepare_step(node: LogicalPlan) -> Rewritten<LogicalPlan> {
    let aggregate = match &node {
        LogicalPlan::Projection(step) if has_total(&step.input) => {
            step.input.schema().iter().next()
        }
        _ => None,
    };
    let Some(aggregate) = aggregate.map(Expr::from) else { return Ok(Transformed::no(node)) };
    let names = NamePreserver::new(&node);
    node.map_expressions(|value| {
        let name = names.save(&value);
        Ok(Transformed::yes(name.restore(Check::Opaque.of([value.unalias(), aggregate.clone()]))))
    })
}
