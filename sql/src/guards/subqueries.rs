//! Refuses the subqueries that DataFusion answers wrongly.

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Distinct, Expr, JoinType, LogicalPlan, Operator};

use crate::error::refuse;

pub(crate) fn check(plan: &LogicalPlan) -> Result<()> {
    let check = |node: &LogicalPlan| {
        check_nulls(node)?;
        check_correlation(node)?;
        node.apply_expressions(|expression| {
            expression.apply(|part| check_aggregate(part).and_then(|()| check_join(part)))
        })
    };
    plan.apply_with_subqueries(check).map(drop)
}

/// Whether a step passes the test. A `LATERAL` subquery has an outer row of its own, so it does not count.
fn has_step(plan: &LogicalPlan, test: &dyn Fn(&LogicalPlan) -> bool) -> bool {
    !matches!(plan, LogicalPlan::Subquery(_))
        && (test(plan) || plan.inputs().into_iter().any(|input| has_step(input, test)))
}

pub(super) fn reads_outer_row(plan: &LogicalPlan) -> bool {
    has_step(plan, &LogicalPlan::contains_outer_reference)
}

/// Whether an aggregate without `GROUP BY` reads the outer row. It has a row even without input.
fn has_total(plan: &LogicalPlan) -> bool {
    has_step(
        plan,
        &|step| matches!(step, LogicalPlan::Aggregate(it) if it.group_expr.is_empty() && reads_outer_row(step)),
    )
}

/// The side of `inner = outer` that reads the subquery's rows.
pub(super) fn inner_operand(condition: &mut Expr) -> Option<&mut Expr> {
    let Expr::BinaryExpr(both) = condition else { return None };
    let (inner, outer) = if both.left.contains_outer() {
        (&mut both.right, &both.left)
    } else {
        (&mut both.left, &both.right)
    };
    let is_key = outer.contains_outer() && !outer.any_column_refs() && !inner.contains_outer();
    (both.op == Operator::Eq && is_key).then_some(inner)
}

/// DataFusion runs a subquery once for all outer rows, and applies the conditions that read them last. This
/// refuses the steps whose result changes by that.
fn check_correlation(node: &LogicalPlan) -> Result<()> {
    let is_no_key = |step: &LogicalPlan| {
        matches!(step, LogicalPlan::Filter(filter) if split_conjunction(&filter.predicate)
            .into_iter()
            .any(|it| it.contains_outer() && inner_operand(&mut it.clone()).is_none()))
    };
    let follows_total = || node.inputs().into_iter().any(has_total);
    let step = match node {
        LogicalPlan::Window(step) if reads_outer_row(&step.input) => "a window function",
        LogicalPlan::Aggregate(step)
            if matches!(step.group_expr[..], [Expr::GroupingSet(_)]) && reads_outer_row(node) =>
        {
            "ROLLUP, CUBE or GROUPING SETS"
        }
        LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(Distinct::On(_))
            if has_step(node, &is_no_key) =>
        {
            return refuse(
                "an aggregate that is tied to the outer row by more than `inner = outer`. Use a join",
            );
        }
        LogicalPlan::Distinct(_) if has_step(node, &is_no_key) => "DISTINCT",
        LogicalPlan::Join(step)
            if step.join_type != JoinType::Inner
                && (step.join_type != JoinType::Right && reads_outer_row(&step.right)
                    || step.join_type != JoinType::Left && reads_outer_row(&step.left)) =>
        {
            "an outer join, INTERSECT or EXCEPT"
        }
        LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_) | LogicalPlan::Join(_)
            if follows_total() =>
        {
            "a second aggregate, DISTINCT or a join"
        }
        LogicalPlan::Filter(_) if follows_total() => "HAVING without GROUP BY",
        _ => return Ok(()),
    };
    refuse(&format!("{step} over these rows, which depend on the outer row. Use a join"))
}

/// In PostgreSQL, an aggregate of only outer columns groups the outer query ("Aggregate Expressions" in its
/// manual). DataFusion groups the subquery, and cannot run the other aggregates that read an outer row.
fn check_aggregate(call: &Expr) -> Result<()> {
    let check = |reads_outer: bool| {
        if reads_outer {
            refuse("a column of the outer row within an aggregate. Use a join")
        } else {
            Ok(TreeNodeRecursion::Continue)
        }
    };
    if matches!(call, Expr::AggregateFunction(_)) {
        call.apply(|part| match part {
            Expr::ScalarSubquery(query)
            | Expr::Exists(Exists { subquery: query, .. })
            | Expr::InSubquery(InSubquery { subquery: query, .. }) => {
                query.subquery.apply_with_subqueries(|step| check(step.contains_outer_reference()))
            }
            _ => check(matches!(part, Expr::OuterReferenceColumn(..))),
        })?;
    }
    Ok(())
}

/// An aggregate without `GROUP BY` has a row even without input. DataFusion's join for such a subquery has
/// none, and it ignores `OFFSET`.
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
    if subquery.subquery.exists(is_lost)? {
        refuse(
            "EXISTS or IN over an aggregate or OFFSET that reads the outer row. Compare with (SELECT ..) instead",
        )
    } else {
        Ok(TreeNodeRecursion::Continue)
    }
}

/// Refuses `IN (SELECT ..)` in places where DataFusion would give false for NULL, and that matters.
fn check_nulls(node: &LogicalPlan) -> Result<()> {
    let LogicalPlan::Filter(filter) = node else { return Ok(()) };
    let is_exact = |condition: &Expr| match condition {
        Expr::InSubquery(test) if test.expr.any_column_refs() => true,
        other => treats_null_as_false(other),
    };
    if split_conjunction(&filter.predicate).into_iter().all(is_exact) {
        Ok(())
    } else {
        refuse("NOT IN (SELECT ..) of a constant, or within another expression. Use NOT EXISTS")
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
