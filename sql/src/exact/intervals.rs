//! DataFusion compares the months of two intervals, then their days, then the rest: 48 hours are less than a day.
//! And it extracts units in 32 bits, and drops a part that does not fit.

use datafusion::arrow::compute::kernels::cast_utils::IntervalUnit;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr::InSubquery;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Case, Distinct, Expr, ExprSchemable, LogicalPlan, Operator};

use super::Rewritten;
use super::functions::Check;
use crate::error::refuse;

/// Functions that add or compare their arguments themselves.
const REFUSED: [&str; 6] = ["sum", "min", "max", "least", "greatest", "nullif"];

fn is_interval(value: &Expr, inputs: &DFSchema) -> Result<bool> {
    Ok(matches!(value.get_type(inputs)?, DataType::Interval(_)))
}

fn is_duration(value: &Expr, inputs: &DFSchema) -> Result<bool> {
    Ok(matches!(value.get_type(inputs)?, DataType::Duration(_)))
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
    match is_interval(compared, inputs)? {
        true => expression.map_children(|it| Ok(Transformed::yes(Check::Length.of([it])))),
        false => Ok(Transformed::no(expression)),
    }
}

fn check_call(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let (name, arguments, order) = match &mut expression {
        Expr::Cast(cast)
            if matches!(cast.field.data_type(), DataType::Interval(_))
                && is_duration(&cast.expr, inputs)? =>
        {
            *cast.expr = Check::Days.of([(*cast.expr).clone()]);
            return Ok(Transformed::yes(expression));
        }
        Expr::ScalarFunction(call) if call.name() == "date_part" => {
            let is_changed = check_extract(&mut call.args, inputs)?;
            return Ok(Transformed::new_transformed(expression, is_changed));
        }
        Expr::Case(Case { expr: Some(value), .. })
        | Expr::InSubquery(InSubquery { expr: value, .. }) => {
            ensure_none([&**value].into_iter(), inputs)?;
            return Ok(Transformed::no(expression));
        }
        Expr::ScalarFunction(call) => (call.func.name(), &call.args, &[][..]),
        Expr::AggregateFunction(it) => (it.func.name(), &it.params.args, &it.params.order_by[..]),
        Expr::WindowFunction(it) => (it.fun.name(), &it.params.args, &it.params.order_by[..]),
        _ => return Ok(Transformed::no(expression)),
    };
    let arguments = arguments.iter().filter(|_| REFUSED.contains(&name));
    ensure_none(arguments.chain(order.iter().map(|key| &key.expr)), inputs)?;
    Ok(Transformed::no(expression))
}

/// Refuses the steps that compare intervals themselves.
pub(super) fn ensure_no_key(node: &LogicalPlan) -> Result<()> {
    let keys: Vec<&Expr> = match node {
        LogicalPlan::Sort(sort) => sort.expr.iter().map(|key| &key.expr).collect(),
        LogicalPlan::Distinct(Distinct::On(step)) => {
            step.sort_expr.iter().flatten().map(|key| &key.expr).collect()
        }
        LogicalPlan::Join(join) => join.on.iter().map(|(left, _)| left).collect(),
        _ => return Ok(()),
    };
    ensure_none(keys.into_iter(), &merge_schema(&node.inputs()))
}

fn ensure_none<'e>(mut values: impl Iterator<Item = &'e Expr>, inputs: &DFSchema) -> Result<()> {
    values.try_for_each(|value| match is_interval(value, inputs)? {
        true => {
            refuse("this use of intervals that may have days or months. Use extract(epoch FROM ..)")
        }
        false => Ok(()),
    })
}

/// Returns whether it has changed the arguments.
fn check_extract(arguments: &mut [Expr], inputs: &DFSchema) -> Result<bool> {
    use IntervalUnit::{Microsecond, Millisecond, Nanosecond};
    let [unit, time] = arguments else { return Ok(false) };
    let is_changed = is_duration(time, inputs)?;
    if is_changed {
        *time = Check::Days.of([time.clone()]);
    }
    let unit = unit.as_literal().and_then(|unit| unit.try_as_str()?);
    match unit.map(|unit| unit.trim_matches(['\'', '"']).parse()) {
        Some(Ok(Millisecond | Microsecond | Nanosecond)) if is_interval(time, inputs)? => {
            refuse("this unit of an interval. Use extract(epoch FROM ..)")
        }
        _ => Ok(is_changed),
    }
}
