//! Gives each call of `random()` and `uuid()` one value for each row of its step.
//!
//! DataFusion copies and merges expressions, and moves a condition without columns below joins and aggregates.
//! So each call becomes a column of the step's input. A query fails if a call was copied or merged before that.

use std::ops::ControlFlow;

use datafusion::common::tree_node::TreeNodeRecursion::{Continue, Stop};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, ident, lit};
use datafusion::sql::sqlparser::ast::{self, Statement, visit_expressions};

use super::functions::Check;
use super::{Rewritten, has, keys};
use crate::error::refuse;

pub(crate) const COPIED: &str = "a call of random() or uuid() that would run twice or not at all. \
    Make it a column of a subquery, and read that once";

fn is_call(value: &ast::Expr) -> bool {
    let ast::Expr::Function(call) = value else { return false };
    let name = call.name.0.last().and_then(|it| it.as_ident());
    name.is_some_and(|name| {
        ["random", "rand", "uuid"].iter().any(|it| name.value.eq_ignore_ascii_case(it))
    })
}

pub(crate) fn count_calls(statement: &Statement) -> usize {
    let mut count = 0;
    let _ = visit_expressions(statement, |it| {
        count += usize::from(is_call(it));
        ControlFlow::<()>::Continue(())
    });
    count
}

/// `written` counts the calls in the statement of the plan.
pub(crate) fn compute_once(plan: LogicalPlan, written: usize) -> Result<LogicalPlan> {
    if written == 0 {
        return Ok(plan);
    }
    if has_step(&plan, is_misplaced)? {
        return refuse("random() or uuid() at this place. Make it a column of a subquery");
    }
    let mut found = 0;
    let plan = plan.transform_up_with_subqueries(|step| extract(step, &mut found)).data()?;
    if found == written { Ok(plan) } else { refuse(COPIED) }
}

/// The numbers in the names keep DataFusion from merging two subqueries.
fn extract(step: LogicalPlan, found: &mut usize) -> Rewritten<LogicalPlan> {
    let names = NamePreserver::new(&step);
    let mut calls = Vec::new();
    let mut fences = Vec::new();
    let mut replace = |call: Expr| {
        if !call.is_volatile_node() {
            return Ok(Transformed::no(call));
        }
        *found += 1;
        let name = format!("random value {found}");
        // Without the number, a sort would take two such columns for equal.
        calls.push(Check::Opaque.of([call, lit(*found as u64)]).alias(&name));
        // No rule moves this condition below the call, so no rule merges the steps around it.
        fences.push(Check::Opaque.of([lit(true), ident(&name)]));
        Ok(Transformed::yes(ident(name)))
    };
    let step = step.map_expressions(|value| {
        let name = names.save(&value);
        let new = value.transform_up(&mut replace)?;
        Ok(if new.transformed { new.update_data(|it| name.restore(it)) } else { new })
    })?;
    keys::add_to_input(step.data, &calls, conjunction(fences).as_ref())
}

fn is_misplaced(step: &LogicalPlan) -> Result<bool> {
    use LogicalPlan::{
        Aggregate, Filter, Projection, RecursiveQuery, Sort, SubqueryAlias, Unnest, Window,
    };
    match step {
        // In PostgreSQL, such a key and the result column of the same spelling have one value.
        Aggregate(it) => Ok(it.group_expr.iter().any(Expr::is_volatile)),
        LogicalPlan::Distinct(Distinct::On(it)) => {
            Ok(it.on_expr.iter().chain(&it.select_expr).any(Expr::is_volatile))
        }
        // Each new row would need a value of its own.
        Unnest(it) => varies(&it.input),
        // Each round would compute a `WITH` query again.
        RecursiveQuery(it) => has_step(&it.recursive_term, |step| {
            Ok(matches!(step, SubqueryAlias(_)) && has_step(step, varies)?)
        }),
        // The calls of one step must keep equal keys.
        Window(it) if it.window_expr.len() > 1 => {
            Ok(varies(step)?
                || step.apply_subqueries(|it| has_step(it, varies).map(stop_if))? == Stop)
        }
        Projection(_) | Filter(_) | Sort(_) | Window(_) => Ok(false),
        other => varies(other),
    }
}

fn varies(step: &LogicalPlan) -> Result<bool> {
    has(step, |value, _| Ok(value.is_volatile_node()))
}

fn has_step(plan: &LogicalPlan, test: fn(&LogicalPlan) -> Result<bool>) -> Result<bool> {
    Ok(plan.apply_with_subqueries(|step| test(step).map(stop_if))? == Stop)
}

fn stop_if(is_found: bool) -> TreeNodeRecursion {
    if is_found { Stop } else { Continue }
}
