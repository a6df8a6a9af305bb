//! Corrects plans over `unnest`. DataFusion still treats the keys of its input as unique, and so drops sort
//! keys, `DISTINCT` and joins.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use datafusion::common::FunctionalDependencies;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use datafusion::sql::sqlparser::ast::TableFactor;

use super::Rewritten;
use super::functions::Check;

fn has_unnest(plan: &LogicalPlan) -> Result<bool> {
    plan.exists(|step| Ok(matches!(step, LogicalPlan::Unnest(_))))
}

/// For the optimiser, which derives keys from the inputs of each step. No key passes through a call.
pub(super) fn hide_keys(node: LogicalPlan) -> Rewritten<LogicalPlan> {
    let hide = |input: LogicalPlan| {
        let columns = input.schema().iter().map(|column @ (table, field)| {
            Check::Nullable.of([column.into()]).alias_qualified(table.cloned(), field.name())
        });
        Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(
            columns.collect(),
            Arc::new(input),
        )?)))
    };
    let has_keys = |step: &LogicalPlan| {
        Ok(matches!(
            step,
            LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_) | LogicalPlan::Window(_)
        ))
    };
    let node = match node {
        LogicalPlan::Unnest(_) if node.exists(has_keys)? => node.map_children(hide)?.data,
        _ if has_unnest(&node)? => node,
        _ => return Ok(Transformed::no(node)),
    };
    node.recompute_schema().map(Transformed::yes)
}

/// For the planner, which chooses groups and frames by the keys of a table in `FROM`.
#[derive(Debug, Default)]
pub(super) struct ForgetKeys {
    /// Set while this asks for DataFusion's own plan. A session plans one statement at a time.
    is_asking: AtomicBool,
}

impl RelationPlanner for ForgetKeys {
    fn plan_relation(
        &self,
        table: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        if self.is_asking.fetch_not(Ordering::Relaxed) {
            return Ok(RelationPlanning::Original(table.into()));
        }
        let mut plan = context.plan(table)?;
        if !plan.schema().functional_dependencies().is_empty() && has_unnest(&plan)? {
            let schema = (**plan.schema())
                .clone()
                .with_functional_dependencies(FunctionalDependencies::empty())?;
            let columns = schema.iter().map(Expr::from).collect();
            plan = LogicalPlan::Projection(Projection::try_new_with_schema(
                columns,
                plan.into(),
                schema.into(),
            )?);
        }
        Ok(RelationPlanning::Planned(PlannedRelation::new(plan, None).into()))
    }
}
