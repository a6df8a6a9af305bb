//! Keeps each `ORDER BY`, `LIMIT` and `OFFSET` where the user wrote it.
//!
//! DataFusion drops a sort unless it knows that a later step needs the order, and it does not know that of
//! `array_agg` or `row_number() OVER ()`. It also moves a later sort below an `OFFSET`, which then skips other
//! rows.

use std::fmt;
use std::sync::Arc;

use datafusion::common::internal_err;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, WindowFrameUnits};
use datafusion::physical_expr::{EquivalenceProperties, OrderingRequirements, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, Distribution, ExecutionPlan, Partitioning, PlanProperties,
};
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::error::refuse;
use crate::source::Plan;

/// Refuses a call that relies on the order of a subquery, if its step sorts the rows again.
pub(crate) fn check(plan: &LogicalPlan) -> Result<()> {
    let check = |node: &LogicalPlan| {
        let mut calls = Vec::new();
        let mut input = node;
        if let LogicalPlan::Aggregate(step) = node {
            (calls, input) = (step.aggr_expr.iter().collect(), &step.input);
        } else {
            // The windows of one query are steps in a row.
            while let LogicalPlan::Window(step) = input {
                calls.extend(&step.window_expr);
                input = &step.input;
            }
        }
        let has = |test: fn(&Expr) -> bool| {
            calls.iter().any(|call| call.exists(|it| Ok(test(it))).unwrap_or(true))
        };
        if has(relies_on_order) && (has(sorts) || has(becomes_join)) && is_sorted(input) {
            refuse(
                "a call without ORDER BY over a sorted subquery, with PARTITION BY or beside a subquery or a call that sorts. Repeat the ORDER BY in the call",
            )
        } else {
            Ok(TreeNodeRecursion::Continue)
        }
    };
    plan.apply_with_subqueries(check).map(drop)
}

/// Whether an `ORDER BY` may still show in the rows of a step.
fn is_sorted(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Sort(_) | LogicalPlan::Distinct(Distinct::On(_)))
        || plan.inputs().into_iter().any(is_sorted)
}

/// Whether an aggregate or a window function sorts its rows.
pub(super) fn sorts(call: &Expr) -> bool {
    match call {
        Expr::AggregateFunction(call) => !call.params.order_by.is_empty(),
        Expr::WindowFunction(call) => {
            !call.params.order_by.is_empty() || !call.params.partition_by.is_empty()
        }
        _ => false,
    }
}

fn becomes_join(value: &Expr) -> bool {
    match value {
        Expr::ScalarSubquery(query) => !query.outer_ref_columns.is_empty(),
        other => matches!(other, Expr::InSubquery(_) | Expr::Exists(_)),
    }
}

fn relies_on_order(call: &Expr) -> bool {
    let counts_rows = |name| {
        matches!(name, "array_agg" | "string_agg" | "first_value" | "last_value" | "nth_value")
            || matches!(name, "row_number" | "ntile" | "lag" | "lead")
    };
    match call {
        Expr::AggregateFunction(call) => {
            call.params.order_by.is_empty()
                && !call.params.distinct
                && counts_rows(call.func.name())
        }
        Expr::WindowFunction(call) => {
            let frame = &call.params.window_frame;
            let is_whole = frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded();
            let is_moving = frame.units == WindowFrameUnits::Rows && !is_whole;
            call.params.order_by.is_empty() && (is_moving || counts_rows(call.fun.name()))
        }
        _ => false,
    }
}

/// Runs before DataFusion's rules, while each sort is still one that the user wrote.
#[derive(Debug)]
pub(crate) struct KeepSorts;

impl PhysicalOptimizerRule for KeepSorts {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        let enclose = |step: Plan| {
            let order = step.downcast_ref::<SortExec>().map(|sort| sort.expr().clone().into());
            // DataFusion may reject its own plan if it sorts the parts of a union one by one.
            Ok(if order.is_some() || step.is::<GlobalLimitExec>() || step.is::<UnionExec>() {
                Transformed::yes(Fence::plan(step, order))
            } else {
                Transformed::no(step)
            })
        };
        if plan.is::<UnionExec>() {
            plan.transform_up(enclose).data()
        } else {
            plan.map_children(|step| step.transform_up(enclose)).data()
        }
    }

    fn name(&self) -> &str {
        "KeepSorts"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Passes rows on. It requires their order and tells nothing about them, so no rule moves work across it.
#[derive(Debug)]
struct Fence {
    input: Plan,
    order: Option<OrderingRequirements>,
    properties: Arc<PlanProperties>,
}

impl Fence {
    fn plan(input: Plan, order: Option<OrderingRequirements>) -> Plan {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(input.schema()),
            Partitioning::UnknownPartitioning(1),
            input.properties().emission_type,
            input.properties().boundedness,
        );
        Arc::new(Self { input, order, properties: Arc::new(properties) })
    }
}

impl DisplayAs for Fence {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for Fence {
    fn name(&self) -> &str {
        "Keep rows in order"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn required_input_distribution(&self) -> Vec<Distribution> {
        vec![if self.order.is_some() {
            Distribution::SinglePartition
        } else {
            Distribution::UnspecifiedDistribution
        }]
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        vec![self.order.clone()]
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut inputs: Vec<Plan>) -> Result<Plan> {
        let Some(input) = inputs.pop() else { return internal_err!("no input") };
        Ok(Self::plan(input, self.order.clone()))
    }

    /// Reads the parts of a union one after the other. DataFusion would mix their rows.
    fn execute(&self, _: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let input = self.input.clone();
        let count = self.input.properties().partitioning.partition_count();
        let parts = stream::iter(0..count).map(move |part| input.execute(part, task.clone()));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), parts.try_flatten())))
    }
}
