//! Lets the other conditions of a filter protect a cast.
//!
//! In `type = 'temp' AND (value->>'v')::float > 22`, DataFusion casts the text of every row, and fails at the
//! first event of another type.

use std::sync::Arc;

use datafusion::arrow::datatypes::Schema;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_expr::expressions::{CaseExpr, CastExpr};
use datafusion::physical_expr::{PhysicalExpr, conjunction_opt, split_conjunction};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder};

use crate::source::Plan;

type Condition = Arc<dyn PhysicalExpr>;

/// It runs on the physical plan, since the optimiser would turn its `CASE` back into `AND`.
#[derive(Debug)]
pub(crate) struct CastLast;

impl PhysicalOptimizerRule for CastLast {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        plan.transform_up(|plan| {
            let Some(filter) = plan.downcast_ref::<FilterExec>() else {
                return Ok(Transformed::no(plan));
            };
            let input = filter.input().schema();
            let all = split_conjunction(filter.predicate()).into_iter().cloned();
            let (casts, others): (Vec<_>, Vec<_>) = all.partition(|it| parses_text(it, &input));
            let mut steps: Vec<_> = conjunction_opt(others).into_iter().chain(casts).collect();
            let Some(last) = steps.pop().filter(|_| !steps.is_empty()) else {
                return Ok(Transformed::no(plan));
            };
            let nested = steps.into_iter().try_rfold(last, |later, first| {
                CaseExpr::try_new(None, vec![(first, later)], None)
                    .map(|it| Arc::new(it) as Condition)
            })?;
            let filter = FilterExecBuilder::from(filter).with_predicate(nested).build()?;
            Ok(Transformed::yes(Arc::new(filter) as Plan))
        })
        .data()
    }

    fn name(&self) -> &str {
        "CastLast"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn parses_text(condition: &Condition, input: &Schema) -> bool {
    let found = condition.exists(|part| match part.downcast_ref::<CastExpr>() {
        Some(cast) => {
            Ok(cast.expr().data_type(input)?.is_string() && !cast.cast_type().is_string())
        }
        None => Ok(false),
    });
    found.unwrap_or(false)
}
