//! Corrects comparisons of the result of `->`. It is a union, which Arrow compares by its variant first: 9.5
//! would be greater than 10.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::{Distinct, Expr, ExprSchemable, LogicalPlan};

use super::has;
use crate::error::refuse;

/// It may be passed on, cast, tested for `NULL`, counted, and read by the functions of JSON.
pub(super) fn ensure_not_compared(node: &LogicalPlan) -> Result<()> {
    let is_key = match node {
        LogicalPlan::Sort(step) => {
            has_field(step.expr.iter().map(|key| &key.expr), step.input.schema())
        }
        LogicalPlan::Aggregate(step) => has_field(&step.group_expr, step.input.schema()),
        LogicalPlan::Distinct(Distinct::On(step)) => {
            let order = step.sort_expr.iter().flatten().map(|key| &key.expr);
            has_field(order.chain(&step.on_expr), step.input.schema())
        }
        LogicalPlan::Distinct(_) => has_column(node),
        LogicalPlan::RecursiveQuery(step) => step.is_distinct && has_column(node),
        LogicalPlan::Join(step) => {
            has_field(step.on.iter().map(|(key, _)| key), step.left.schema())
        }
        _ => false,
    };
    if is_key || has(node, takes_field)? {
        refuse("this use of the result of ->. Use ->>, or cast it at once")
    } else {
        Ok(())
    }
}

fn is_union(of: &DataType) -> bool {
    matches!(of, DataType::Union(..))
}

fn has_column(node: &LogicalPlan) -> bool {
    node.schema().fields().iter().any(|field| is_union(field.data_type()))
}

fn has_field<'e>(values: impl IntoIterator<Item = &'e Expr>, inputs: &DFSchema) -> bool {
    values.into_iter().any(|value| match value {
        // No operator gives one, and a long chain of them would be typed again and again.
        Expr::BinaryExpr(_) => false,
        other => other.get_type(inputs).is_ok_and(|of| is_union(&of)),
    })
}

fn takes_field(value: &Expr, inputs: &DFSchema) -> Result<bool> {
    let is_allowed = match value {
        Expr::Alias(_)
        | Expr::Cast(_)
        | Expr::TryCast(_)
        | Expr::IsNull(_)
        | Expr::IsNotNull(_) => true,
        Expr::ScalarFunction(call) => call.name().starts_with("json_"),
        Expr::AggregateFunction(call) => call.func.name() == "count" && !call.params.distinct,
        _ => false,
    };
    let search = |operand| {
        if !is_allowed && has_field([operand], inputs) {
            Ok(TreeNodeRecursion::Stop)
        } else {
            Ok(TreeNodeRecursion::Continue)
        }
    };
    Ok(value.apply_children(search)? == TreeNodeRecursion::Stop)
}
