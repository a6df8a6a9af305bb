//! PostgreSQL gives a parameter one type for all its uses. DataFusion types each use on its own.

use std::collections::HashMap;

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::tree_node::TreeNode;
use datafusion::common::tree_node::TreeNodeRecursion::Continue;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};

use crate::exact::refuse_several_types;

/// They read each argument as a text. The planner infers no types from functions.
const TEXT_FUNCTIONS: [&str; 7] =
    ["btrim", "ends_with", "lower", "replace", "starts_with", "strpos", "upper"];

/// Refuses a parameter with several uses, unless all are known to have one type. A declared type is a cast at
/// each use.
pub(super) fn check(plan: &LogicalPlan) -> Result<()> {
    let mut types = HashMap::new();
    let mut note = |value: &Expr, parent: Option<&Expr>| {
        let Expr::Placeholder(parameter) = value else { return Ok(Continue) };
        let of = match parent {
            Some(Expr::IsNull(_) | Expr::IsNotNull(_)) => return Ok(Continue),
            Some(Expr::Cast(cast)) => Some(cast.field.data_type()),
            Some(Expr::ScalarFunction(call)) if TEXT_FUNCTIONS.contains(&call.name()) => {
                Some(&DataType::Utf8)
            }
            _ => parameter.field.as_ref().map(|it| it.data_type()),
        };
        let of = of.filter(|it| !it.is_null()).map(family);
        match types.insert(parameter.id.clone(), of.clone()) {
            Some(earlier) if of.is_none() || earlier != of => refuse_several_types(&parameter.id),
            _ => Ok(Continue),
        }
    };
    let mut visit = |root: &Expr| {
        note(root, None)?;
        root.apply(|parent| parent.apply_children(|child| note(child, Some(parent))))
    };
    plan.apply_with_subqueries(|step| step.apply_expressions(&mut visit)).map(drop)
}

/// One type for all that read a text alike.
fn family(of: &DataType) -> DataType {
    match of {
        DataType::Timestamp(_, zone) => {
            DataType::Timestamp(TimeUnit::Second, zone.as_ref().map(|_| "UTC".into()))
        }
        DataType::List(element) => DataType::new_list(family(element.data_type()), true),
        _ if of.is_string() => DataType::Utf8,
        _ if of.is_integer() => DataType::Int64,
        _ if of.is_decimal() => DataType::Decimal128(1, 0),
        other => other.clone(),
    }
}
