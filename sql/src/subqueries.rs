//! Refuses the subqueries that DataFusion answers wrongly.

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};

use crate::error::refuse;

pub(crate) fn check(plan: &LogicalPlan) -> Result<()> {
    let check = |node: &LogicalPlan| {
        check_nulls(node)?;
        node.apply_expressions(|expression| expression.apply(check_join))
    };
    plan.apply_with_subqueries(check).map(drop)
}

/// An aggregate without `GROUP BY` has a row even without input. DataFusion's join for such a subquery has none,
/// and it ignores `OFFSET`.
fn check_join(expression: &Expr) -> Result<TreeNodeRecursion> {
    let subquery = match expression {
        Expr::Exists(test) => &test.subquery,
        Expr::InSubquery(test) => &test.subquery,
        // The operand may be taken for a column of the subquery.
        Expr::SetComparison(_) => {
            return refuse(
                "this ANY or ALL of a subquery. Compare with (SELECT min(..)) or (SELECT max(..))",
            );
        }
        _ => return Ok(TreeNodeRecursion::Continue),
    };
    let is_lost = |node: &LogicalPlan| {
        let input = match node {
            LogicalPlan::Aggregate(step)
                if matches!(step.group_expr[..], [] | [Expr::GroupingSet(_)]) =>
            {
                &step.input
            }
            LogicalPlan::Limit(step) if step.skip.is_some() => &step.input,
            _ => return Ok(false),
        };
        Ok(!input.all_out_ref_exprs().is_empty())
    };
    match subquery.subquery.exists(is_lost)? {
        true => refuse(
            "EXISTS or IN over an aggregate or OFFSET that reads the outer row. Compare with (SELECT ..) instead",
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
