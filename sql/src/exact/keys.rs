//! Computes keys in a step of their own, where DataFusion is right only for columns.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, ident};

use super::functions::Check;
use super::{Rewritten, has};
use crate::sorts::sorts;
use crate::subqueries::{inner_operand, reads_outer_row};

/// Runs after all other rules, which add calls and casts.
pub(super) fn compute_first(node: LogicalPlan) -> Rewritten<LogicalPlan> {
    let groups = matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_));
    match groups && reads_outer_row(&node) {
        true => node.transform_up(of_correlation)?.transform_data(of_sorts),
        false => of_sorts(node),
    }
}

/// DataFusion proves that rows are sorted from the range of each operand in a key. It knows none for most calls,
/// and then rejects its own plan.
fn of_sorts(mut node: LogicalPlan) -> Rewritten<LogicalPlan> {
    let mut keys = Keys::default();
    if let LogicalPlan::Sort(step) = &mut node {
        step.expr.iter_mut().for_each(|key| keys.take(&mut key.expr));
    } else if matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Window(_))
        && has(&node, |it, _| Ok(sorts(it)))?
    {
        let names = NamePreserver::new(&node);
        let take = |value: Expr| {
            let name = names.save(&value);
            let value = value.transform_up(|call| Ok(Transformed::yes(keys.of_call(call))))?;
            Ok(value.update_data(|it| name.restore(it)))
        };
        node = node.map_expressions(take)?.data;
    }
    keys.compute_for(node)
}

/// For `time::date = outer.day` below an aggregate, DataFusion would group by `time`.
fn of_correlation(mut node: LogicalPlan) -> Rewritten<LogicalPlan> {
    let mut keys = Keys::default();
    if let LogicalPlan::Filter(step) = &mut node
        && step.predicate.contains_outer()
    {
        let mut conditions = split_conjunction_owned(std::mem::take(&mut step.predicate));
        for key in conditions.iter_mut().filter_map(inner_operand) {
            if matches!(key, Expr::Cast(_)) {
                // Should the optimiser undo this step, the query must fail.
                *key = Check::Unmerged.of([std::mem::take(key)]);
            }
            keys.take(key);
        }
        step.predicate = conjunction(conditions).unwrap_or_default();
    }
    keys.compute_for(node)
}

/// The keys that have been replaced by columns.
#[derive(Default)]
struct Keys(Vec<Expr>);

impl Keys {
    fn name(&self, at: usize) -> String {
        format!("key {at}: {}", self.0[at].schema_name())
    }

    fn take(&mut self, key: &mut Expr) {
        if !matches!(key, Expr::Column(_) | Expr::Literal(..)) && !self.0.contains(key) {
            self.0.push(key.clone());
        }
        self.reuse(key);
    }

    fn reuse(&self, value: &mut Expr) {
        if let Some(at) = self.0.iter().position(|key| key == value) {
            *value = ident(self.name(at));
        }
    }

    /// Adds the keys to the input of a step, and hides them from its parent.
    fn compute_for(&self, node: LogicalPlan) -> Rewritten<LogicalPlan> {
        if self.0.is_empty() {
            return Ok(Transformed::no(node));
        }
        let project = |values, input| -> Result<_> {
            let step = Projection::try_new(values, Arc::new(input))?;
            Ok(Transformed::yes(LogicalPlan::Projection(step)))
        };
        let columns = node.schema().iter().map(Expr::from).collect();
        let node = node.map_children(|input| {
            let keys = self.0.iter().enumerate().map(|(at, key)| key.clone().alias(self.name(at)));
            project(input.schema().iter().map(Expr::from).chain(keys).collect(), input)
        })?;
        project(columns, node.data.recompute_schema()?)
    }

    fn of_call(&mut self, mut call: Expr) -> Expr {
        match &mut call {
            Expr::AggregateFunction(call) => {
                call.params.order_by.iter_mut().for_each(|key| self.take(&mut key.expr));
                // With `DISTINCT`, the argument must be the key.
                call.params.args.iter_mut().for_each(|value| self.reuse(value));
            }
            Expr::WindowFunction(call) => {
                let order = call.params.order_by.iter_mut().map(|key| &mut key.expr);
                call.params.partition_by.iter_mut().chain(order).for_each(|key| self.take(key));
            }
            _ => {}
        }
        call
    }
}
