//! Corrects comparisons of intervals. DataFusion compares months, then days, then the rest, so 48 hours are
//! less than a day.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr::InSubquery;
use datafusion::logical_expr::utils::{grouping_set_to_exprlist, merge_schema};
use datafusion::logical_expr::{
    Case, Cast, Distinct, Expr, ExprSchemable, LogicalPlan, Operator, RecursiveQuery, TryCast,
};

use super::functions::Check;
use super::{Rewritten, holds};
use crate::error::refuse;

/// Whether a function may add or compare its arguments, or their elements, itself.
fn is_refused(function: &str) -> bool {
    match function.strip_prefix("array_") {
        Some(rest) => !matches!(
            rest,
            "agg" | "element" | "slice" | "length" | "append" | "prepend" | "concat"
        ),
        None => matches!(function, "sum" | "min" | "max" | "least" | "greatest" | "nullif"),
    }
}

fn is_interval(value: &Expr, inputs: &DFSchema) -> Result<bool> {
    Ok(matches!(value.get_type(inputs)?, DataType::Interval(_)))
}

fn compares(operator: Operator) -> bool {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    matches!(operator, Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom)
}

pub(super) fn check(expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let compared = match &expression {
        Expr::BinaryExpr(both) if compares(both.op) => &both.right,
        Expr::Between(test) => &test.expr,
        Expr::InList(test) => &test.expr,
        _ => return check_call(expression, inputs),
    };
    if is_interval(compared, inputs)? {
        expression.map_children(|it| Ok(Transformed::yes(Check::Length.of([it]))))
    } else {
        // Those within an array or row.
        ensure_none([&**compared].into_iter(), inputs).map(|()| Transformed::no(expression))
    }
}

fn check_call(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let (name, arguments, is_distinct, order) = match &mut expression {
        Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field })
            if holds(field.data_type(), |of| matches!(of, DataType::Interval(_)))
                && holds(&expr.get_type(inputs)?, |of| matches!(of, DataType::Duration(_))) =>
        {
            if field.data_type().is_nested() {
                return refuse(
                    "differences of times as intervals within an array or row. Cast each to interval",
                );
            }
            **expr = Check::Days.of([(**expr).clone()]);
            return Ok(Transformed::yes(expression));
        }
        // Its hours would become days.
        Expr::Cast(Cast { expr, field })
            if holds(field.data_type(), |of| matches!(of, DataType::Duration(_)))
                && holds(&expr.get_type(inputs)?, |of| matches!(of, DataType::Interval(_))) =>
        {
            return refuse(
                "an interval in the place of a difference of times. Cast the difference to interval",
            );
        }
        Expr::Case(Case { expr: Some(value), .. })
        | Expr::InSubquery(InSubquery { expr: value, .. }) => {
            ensure_none([&**value].into_iter(), inputs)?;
            return Ok(Transformed::no(expression));
        }
        Expr::ScalarFunction(call) => (call.func.name(), &call.args, false, &[][..]),
        Expr::AggregateFunction(it) => {
            (it.func.name(), &it.params.args, it.params.distinct, &it.params.order_by[..])
        }
        Expr::WindowFunction(it) => {
            ensure_none(it.params.partition_by.iter(), inputs)?;
            (it.fun.name(), &it.params.args, it.params.distinct, &it.params.order_by[..])
        }
        _ => return Ok(Transformed::no(expression)),
    };
    let arguments = arguments.iter().filter(|_| is_distinct || is_refused(name));
    ensure_none(arguments.chain(order.iter().map(|key| &key.expr)), inputs)?;
    Ok(Transformed::no(expression))
}

/// Refuses the steps that compare intervals themselves.
pub(super) fn ensure_no_key(node: &LogicalPlan) -> Result<()> {
    let keys: Vec<&Expr> = match node {
        LogicalPlan::Sort(sort) => sort.expr.iter().map(|key| &key.expr).collect(),
        LogicalPlan::Distinct(Distinct::On(step)) => {
            step.sort_expr.iter().flatten().map(|key| &key.expr).chain(&step.on_expr).collect()
        }
        LogicalPlan::Distinct(Distinct::All(input))
        | LogicalPlan::RecursiveQuery(RecursiveQuery {
            static_term: input,
            is_distinct: true,
            ..
        }) => {
            let columns: Vec<_> = input.schema().iter().map(Expr::from).collect();
            return ensure_none(columns.iter(), input.schema());
        }
        LogicalPlan::Aggregate(step) => grouping_set_to_exprlist(&step.group_expr)?,
        LogicalPlan::Join(join) => join.on.iter().map(|(left, _)| left).collect(),
        _ => return Ok(()),
    };
    ensure_none(keys.into_iter(), &merge_schema(&node.inputs()))
}

fn ensure_none<'e>(mut values: impl Iterator<Item = &'e Expr>, inputs: &DFSchema) -> Result<()> {
    let is_interval = |of: &DataType| matches!(of, DataType::Interval(_));
    values.try_for_each(|value| {
        if holds(&value.get_type(inputs)?, is_interval) {
            refuse("this use of intervals that may have days or months. Use extract(epoch FROM ..)")
        } else {
            Ok(())
        }
    })
}
