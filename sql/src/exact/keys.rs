//! Computes the keys of a sort in a step before it. DataFusion proves that rows are sorted from the range of each
//! operand in a key. It knows none for most calls, and then rejects its own plan.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, ident};

use super::Rewritten;

/// Runs after all other rules, which add calls.
pub(super) fn compute_first(mut node: LogicalPlan) -> Rewritten<LogicalPlan> {
    let (mut keys, columns) = (Keys::default(), node.schema().clone());
    match &mut node {
        LogicalPlan::Sort(step) => step.expr.iter_mut().for_each(|key| keys.take(&mut key.expr)),
        LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) => {
            let names = NamePreserver::new(&node);
            let take = |value: Expr| {
                let name = names.save(&value);
                let value = value.transform_up(|call| Ok(Transformed::yes(keys.of_call(call))))?;
                Ok(value.update_data(|it| name.restore(it)))
            };
            if super::has(&node, |it, _| Ok(sorts(it)))? {
                node = node.map_expressions(take)?.data;
            }
        }
        _ => {}
    }
    if keys.0.is_empty() {
        return Ok(Transformed::no(node));
    }
    let add_keys = |input: LogicalPlan| {
        let keys = keys.0.iter().enumerate().map(|(at, key)| key.clone().alias(name(at)));
        let all = input.schema().iter().map(Expr::from).chain(keys).collect();
        Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(all, Arc::new(input))?)))
    };
    let node = Arc::new(node.map_children(add_keys)?.data.recompute_schema()?);
    let step = Projection::try_new(columns.iter().map(Expr::from).collect(), node)?;
    Ok(Transformed::yes(LogicalPlan::Projection(step)))
}

fn name(at: usize) -> String {
    format!("__sort_key_{at}")
}

fn sorts(call: &Expr) -> bool {
    match call {
        Expr::AggregateFunction(call) => !call.params.order_by.is_empty(),
        other => matches!(other, Expr::WindowFunction(_)),
    }
}

/// The keys that have been replaced by columns.
#[derive(Default)]
struct Keys(Vec<Expr>);

impl Keys {
    fn take(&mut self, key: &mut Expr) {
        let has_call = key.exists(|it| Ok(matches!(it, Expr::ScalarFunction(_))));
        if key.any_column_refs() && has_call.unwrap_or(false) {
            if !self.0.contains(key) {
                self.0.push(key.clone());
            }
            self.reuse(key);
        }
    }

    fn reuse(&self, value: &mut Expr) {
        if let Some(at) = self.0.iter().position(|key| key == value) {
            *value = ident(name(at));
        }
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
