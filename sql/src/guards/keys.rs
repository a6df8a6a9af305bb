//! Computes keys in a step of their own, where DataFusion is right only for columns.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, Projection, SortExpr, ident};

use super::checks::Check;
use super::sorts::sorts;
use super::subqueries::{inner_operand, reads_outer_row};
use super::{Rewritten, has};

/// Runs after all other rules, which add calls and casts.
pub(super) fn compute_first(node: LogicalPlan) -> Rewritten<LogicalPlan> {
    let groups = matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_));
    if groups && reads_outer_row(&node) {
        node.transform_up(of_correlation)?.transform_data(of_sorts)
    } else {
        of_sorts(node)
    }
}

/// DataFusion proves that rows are sorted from the range of each operand in a key. It knows none for most
/// calls, and then rejects its own plan.
fn of_sorts(mut node: LogicalPlan) -> Rewritten<LogicalPlan> {
    let mut keys = Keys::default();
    if let LogicalPlan::Sort(step) = &mut node {
        step.expr.iter_mut().for_each(|key| keys.take(&mut key.expr));
    } else if let LogicalPlan::Distinct(Distinct::On(step)) = &mut node
        && let Some(order) = &mut step.sort_expr
    {
        keys.take_once(order);
        // The order begins with these keys.
        step.on_expr.iter_mut().for_each(|key| keys.reuse(key));
        drop_repeats(&mut step.on_expr, |key| key);
    } else if matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Window(_))
        && has(&node, sorts)?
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
                *key = Check::Opaque.of([std::mem::take(key)]);
            }
            keys.take(key);
        }
        step.predicate = conjunction(conditions).unwrap_or_default();
    }
    keys.compute_for(node)
}

/// Adds columns to the input of a step, and hides them from the step's parent.
fn add_to_input(node: LogicalPlan, added: &[Expr]) -> Rewritten<LogicalPlan> {
    if added.is_empty() {
        return Ok(Transformed::no(node));
    }
    let project =
        |values, input| Projection::try_new(values, Arc::new(input)).map(LogicalPlan::Projection);
    let columns = node.schema().iter().map(Expr::from).collect();
    let node = node.map_children(|input| {
        let values = input.schema().iter().map(Expr::from).chain(added.iter().cloned()).collect();
        project(values, input).map(Transformed::yes)
    })?;
    project(columns, node.data.recompute_schema()?).map(Transformed::yes)
}

fn drop_repeats<T>(keys: &mut Vec<T>, value: fn(&T) -> &Expr) {
    for key in std::mem::take(keys) {
        if keys.iter().all(|earlier| value(earlier) != value(&key)) {
            keys.push(key);
        }
    }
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

    /// `first_value`, which also runs `DISTINCT ON`, panics for a repeated key. That key cannot change the
    /// order.
    fn take_once(&mut self, order: &mut Vec<SortExpr>) {
        drop_repeats(order, |key| &key.expr);
        order.iter_mut().for_each(|key| self.take(&mut key.expr));
    }

    fn reuse(&self, value: &mut Expr) {
        if let Some(at) = self.0.iter().position(|key| key == value) {
            *value = ident(self.name(at));
        }
    }

    fn compute_for(&self, node: LogicalPlan) -> Rewritten<LogicalPlan> {
        let keys = self.0.iter().enumerate().map(|(at, key)| key.clone().alias(self.name(at)));
        add_to_input(node, &keys.collect::<Vec<_>>())
    }

    fn of_call(&mut self, mut call: Expr) -> Expr {
        match &mut call {
            Expr::AggregateFunction(call) => {
                self.take_once(&mut call.params.order_by);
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
