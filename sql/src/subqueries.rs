//! Refuses the subqueries that DataFusion answers wrongly.

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};

use crate::error::refuse;

pub(crate) fn check(plan: &LogicalPlan) -> Result<()> {
    let check = |node: &LogicalPlan| {
        check_nulls(node)?;
        node.apply_expressions(|expression| expression.apply(check_empty_groups))
    };
    plan.apply_with_subqueries(check).map(drop)
}

/// An aggregate without `GROUP BY` has a row even without input. DataFusion's join for such a subquery has none.
fn check_empty_groups(expression: &Expr) -> Result<TreeNodeRecursion> {
    let subquery = match expression {
        Expr::Exists(test) => &test.subquery,
        Expr::InSubquery(test) => &test.subquery,
        Expr::SetComparison(test) => &test.subquery,
        _ => return Ok(TreeNodeRecursion::Continue),
    };
    let is_lost = |node: &LogicalPlan| {
        Ok(matches!(node, LogicalPlan::Aggregate(step)
            if step.group_expr.is_empty() && !step.input.all_out_ref_exprs().is_empty()))
    };
    match subquery.subquery.exists(is_lost)? {
        true => refuse(
            "EXISTS, IN, ANY or ALL over an aggregate that reads the outer row. Compare with (SELECT ..) instead",
        ),
        false => Ok(TreeNodeRecursion::Continue),
    }
}

/// Refuses `IN (SELECT ..)` in places where DataFusion would give false for NULL, and that matters.
fn check_nulls(node: &LogicalPlan) -> Result<()> {
    let LogicalPlan::Filter(filter) = node else { return Ok(()) };
    let is_exact = |condition: &Expr| match condition {
        Expr::InSubquery(test) if test.expr.any_column_refs() => true,
        other => treats_null_as_false(other),
    };
    match split_conjunction(&filter.predicate).into_iter().all(is_exact) {
        true => Ok(()),
        false => {
            refuse("NOT IN (SELECT ..) of a constant, or within another expression. Use NOT EXISTS")
        }
    }
}

fn treats_null_as_false(condition: &Expr) -> bool {
    match condition {
        Expr::InSubquery(test) => !test.negated,
        Expr::BinaryExpr(both) if matches!(both.op, Operator::And | Operator::Or) => {
            treats_null_as_false(&both.left) && treats_null_as_false(&both.right)
        }
        other => matches!(other.exists(|it| Ok(matches!(it, Expr::InSubquery(_)))), Ok(false)),
    }
}
