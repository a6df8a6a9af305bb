//! Corrects times and intervals. DataFusion compares the months of intervals, then their days, then the rest, so
//! 48 hours are less than a day.

use datafusion::arrow::datatypes::DataType::{self, Duration, Interval, Timestamp};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::functions::datetime::expr_fn::to_local_time;
use datafusion::logical_expr::{Cast, Expr, ExprSchemable, LogicalPlan, Operator, TryCast, cast};

use super::Rewritten;
use crate::error::refuse;
use crate::functions::Function;
use crate::settings::UTC;

/// Runs after DataFusion has added its casts.
pub(super) fn correct(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let (value, correction): (&mut Expr, fn(Expr) -> Expr) = match &mut expression {
        Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field })
            if field.data_type().is_temporal() =>
        {
            match (expr.get_type(inputs)?, field.data_type()) {
                (from, Timestamp(..)) if from.is_string() => {
                    (expr, |text| Function::WithSeconds.of([text]))
                }
                // It would keep the hours of UTC, also to compare a time with a date.
                (Timestamp(_, Some(zone)), Timestamp(_, None)) if *zone != *UTC => {
                    (expr, |time| to_local_time(vec![time]))
                }
                (Duration(_), Interval(_)) => (expr, by_length),
                _ => return Ok(Transformed::no(expression)),
            }
        }
        Expr::ScalarFunction(call) => match (call.func.name(), &mut call.args[..]) {
            // It would drop the fraction of a second.
            ("date_part", [_, span]) if matches!(span.get_type(inputs)?, Duration(_)) => {
                (span, by_length)
            }
            // It would ignore the pattern.
            ("to_char", [span, _]) if matches!(span.get_type(inputs)?, Duration(_)) => {
                return refuse("to_char of an interval. Use extract(epoch FROM ..)");
            }
            _ => return Ok(Transformed::no(expression)),
        },
        Expr::AggregateFunction(call) => match (call.func.name(), &mut call.params.args[..]) {
            ("min" | "max", [span]) if is_interval(span, inputs)? => (span, by_length),
            _ => return Ok(Transformed::no(expression)),
        },
        Expr::WindowFunction(call) => {
            // DataFusion has no frame for a difference of times.
            for key in &mut call.params.order_by {
                if matches!(key.expr.get_type(inputs)?, Duration(_)) {
                    key.expr = cast(std::mem::take(&mut key.expr), DataType::Int64);
                }
            }
            return Ok(Transformed::yes(expression));
        }
        _ => return compare_by_length(expression, inputs),
    };
    *value = correction(std::mem::take(value));
    Ok(Transformed::yes(expression))
}

fn by_length(span: Expr) -> Expr {
    Function::IntervalLength.of([span])
}

fn is_interval(value: &Expr, inputs: &DFSchema) -> Result<bool> {
    Ok(matches!(value.get_type(inputs)?, Interval(_)))
}

fn compare_by_length(expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    let comparisons = [Eq, NotEq, Lt, LtEq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom];
    let compared = match &expression {
        Expr::BinaryExpr(both) if comparisons.contains(&both.op) => &both.right,
        Expr::Between(test) => &test.expr,
        Expr::InList(test) => &test.expr,
        _ => return Ok(Transformed::no(expression)),
    };
    if is_interval(compared, inputs)? {
        expression.map_children(|it| Ok(Transformed::yes(by_length(it))))
    } else {
        Ok(Transformed::no(expression))
    }
}

pub(super) fn sort_by_length(node: LogicalPlan) -> Rewritten<LogicalPlan> {
    let LogicalPlan::Sort(mut step) = node else { return Ok(Transformed::no(node)) };
    for key in &mut step.expr {
        if is_interval(&key.expr, step.input.schema())? {
            key.expr = by_length(std::mem::take(&mut key.expr));
        }
    }
    Ok(Transformed::yes(LogicalPlan::Sort(step)))
}
