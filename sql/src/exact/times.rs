//! Dates and `extract`: DataFusion drops the hours that are added to a date, and the fraction of a second.

use datafusion::arrow::compute::kernels::cast_utils::IntervalUnit;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::functions::datetime::expr_fn::date_part;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, cast, lit};

use super::Rewritten;
use super::functions::Check;
use crate::error::refuse;

fn is_span(of: &DataType) -> bool {
    matches!(of, DataType::Interval(_) | DataType::Duration(_))
}

/// The unit and the operand of an `extract`.
fn extraction(expression: &Expr) -> Option<(&str, &Expr)> {
    let Expr::ScalarFunction(call) = expression else { return None };
    let ("date_part", [unit, time]) = (call.name(), &call.args[..]) else { return None };
    Some((unit.as_literal()?.try_as_str()??.trim_matches(['\'', '"']), time))
}

/// Runs before DataFusion adds its casts, because it changes types.
pub(super) fn prepare(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    if let Some((unit, time)) = extraction(&expression) {
        return Ok(
            extract(unit, time, inputs)?.map_or(Transformed::no(expression), Transformed::yes)
        );
    }
    let date = match &mut expression {
        Expr::ScalarFunction(call) if call.name() == "date_bin" => {
            let operands = call.args.clone();
            return Ok(Transformed::yes(Check::Bin.of([vec![expression], operands].concat())));
        }
        Expr::BinaryExpr(both) if both.op.is_numerical_operators() => {
            match (both.left.get_type(inputs)?, both.right.get_type(inputs)?) {
                (DataType::Date32, other) if is_span(&other) => &mut *both.left,
                (other, DataType::Date32) if is_span(&other) => &mut *both.right,
                _ => return Ok(Transformed::no(expression)),
            }
        }
        _ => return Ok(Transformed::no(expression)),
    };
    *date = cast(date.clone(), DataType::Timestamp(TimeUnit::Microsecond, None));
    Ok(Transformed::yes(expression))
}

/// `None` if DataFusion's answer is right.
fn extract(unit: &str, time: &Expr, inputs: &DFSchema) -> Result<Option<Expr>> {
    let of = time.get_type(inputs)?;
    let nanoseconds = || match is_span(&of) {
        true => Check::Nanoseconds.of([time.clone()]),
        false => date_part(lit("nanosecond"), time.clone()),
    };
    let per = |count: f64| cast(nanoseconds(), DataType::Float64) / lit(count);
    Ok(Some(match (unit.parse(), &of) {
        (Ok(IntervalUnit::Second), _) => per(1e9),
        (Ok(IntervalUnit::Millisecond), _) => per(1e6),
        (Ok(IntervalUnit::Microsecond), _) => nanoseconds() / lit(1000_i64),
        (Ok(IntervalUnit::Nanosecond), _) => nanoseconds(),
        (_, DataType::Duration(_)) => date_part(lit(unit), Check::Days.of([time.clone()])),
        (_, DataType::Interval(_)) if unit.eq_ignore_ascii_case("epoch") => {
            date_part(lit(unit), Check::Years.of([time.clone()]))
        }
        _ => return Ok(None),
    }))
}

/// PostgreSQL adds days and hours apart: twice 20 hours have 40 hours and no day. A duration cannot tell that.
pub(super) fn ensure_no_split_sum(node: &LogicalPlan) -> Result<()> {
    use IntervalUnit::{Day, Hour, Week};
    let splits = |value: &Expr, inputs: &DFSchema| match extraction(value) {
        Some((unit, time)) if matches!(unit.parse(), Ok(Day | Hour | Week)) => {
            Ok(is_span(&time.get_type(inputs)?))
        }
        _ => Ok(false),
    };
    let adds = |value: &Expr, inputs: &DFSchema| {
        let addend = match value {
            Expr::BinaryExpr(both) if both.op.is_numerical_operators() => Some(&*both.left),
            Expr::AggregateFunction(it) if matches!(it.func.name(), "sum" | "avg") => Some(value),
            Expr::WindowFunction(it) if matches!(it.fun.name(), "sum" | "avg") => Some(value),
            _ => None,
        };
        let is_duration = |it: &Expr| matches!(it.get_type(inputs), Ok(DataType::Duration(_)));
        Ok(addend.is_some_and(is_duration) && is_duration(value))
    };
    if !has(node, splits)? {
        return Ok(());
    }
    let ensure = |step: &LogicalPlan| match has(step, adds)? {
        true => {
            refuse("days or hours of a sum of time differences. Use extract(epoch FROM ..) / 3600")
        }
        false => Ok(TreeNodeRecursion::Continue),
    };
    node.apply_with_subqueries(ensure).map(drop)
}

/// Whether a part of an expression of the step passes the test.
fn has(node: &LogicalPlan, test: impl Fn(&Expr, &DFSchema) -> Result<bool>) -> Result<bool> {
    let inputs = merge_schema(&node.inputs());
    let search = node.apply_expressions(|value| match value.exists(|it| test(it, &inputs))? {
        true => Ok(TreeNodeRecursion::Stop),
        false => Ok(TreeNodeRecursion::Continue),
    });
    Ok(search? == TreeNodeRecursion::Stop)
}
