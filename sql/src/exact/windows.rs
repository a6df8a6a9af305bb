//! The distance of a `RANGE`, and the default of `lag` and `lead`. DataFusion casts both to the type of a
//! column.

use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, TimeUnit};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::expr::WindowFunctionParams;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, WindowFrameBound, cast};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;

use super::kernels::{INTERVAL, ensure_fits};
use super::zones::ensure_known_rules;
use super::{Rewritten, has, rewrite};
use crate::error::refuse;
use crate::spelling::ensure_plain;

/// Those of a `RANGE` are texts until DataFusion casts them.
fn distances(window: &WindowFunctionParams) -> impl Iterator<Item = &ScalarValue> {
    use WindowFrameBound::{Following, Preceding};
    let bounds = [&window.window_frame.start_bound, &window.window_frame.end_bound];
    bounds.into_iter().filter_map(|bound| match bound {
        Preceding(distance) | Following(distance) if distance.data_type().is_string() => {
            Some(distance)
        }
        _ => None,
    })
}

/// Runs before DataFusion adds its casts. All windows of a step must keep the same order.
pub(super) fn prepare(node: LogicalPlan) -> Rewritten<LogicalPlan> {
    let has_distance = |value: &Expr, _: &DFSchema| {
        Ok(matches!(value, Expr::WindowFunction(call) if distances(&call.params).next().is_some()))
    };
    if matches!(node, LogicalPlan::Window(_)) && has(&node, has_distance)? {
        rewrite(node, widen_order)
    } else if matches!(node, LogicalPlan::Window(_)) {
        rewrite(node, count_durations)
    } else {
        Ok(Transformed::no(node))
    }
}

/// DataFusion has no frame for the difference of two times.
fn count_durations(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let mut has_changed = false;
    if let Expr::WindowFunction(call) = &mut expression {
        for key in &mut call.params.order_by {
            if matches!(key.expr.get_type(inputs)?, DataType::Duration(_)) {
                (key.expr, has_changed) = (cast(key.expr.clone(), DataType::Int64), true);
            }
        }
    }
    Ok(Transformed::new_transformed(expression, has_changed))
}

/// A bound of a date would lose its hours, and a bound that overflows would take in the rows with `NULL`.
fn widen_order(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let Expr::WindowFunction(call) = &mut expression else {
        return Ok(Transformed::no(expression));
    };
    let Some(key) = call.params.order_by.first_mut() else {
        return Ok(Transformed::no(expression));
    };
    let wide = match key.expr.get_type(inputs)? {
        of if of.is_integer() => DataType::Decimal128(DECIMAL128_MAX_PRECISION, 0),
        DataType::Date32 => DataType::Timestamp(TimeUnit::Microsecond, None),
        DataType::Timestamp(_, zone) => DataType::Timestamp(TimeUnit::Microsecond, zone),
        other => other,
    };
    key.expr = cast(key.expr.clone(), wide.clone());
    for distance in distances(&call.params) {
        ensure_fits(&distance.to_array()?, &wide)?;
        if wide.is_temporal() {
            ensure_plain(&distance.to_array()?, &INTERVAL)?;
        }
    }
    Ok(Transformed::yes(expression))
}

/// Runs after the other checks, which may change the value of a default.
pub(super) fn check_default(expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    if let Expr::WindowFunction(call) = &expression
        && let ("lag" | "lead", [value, offset, default @ ..]) =
            (call.fun.name(), &call.params.args[..])
    {
        if constant(offset)?.is_some_and(|offset| offset.is_null()) {
            return refuse("NULL as the offset of lag or lead");
        }
        if let [written] = default
            && let Some(default) = constant(written)?
        {
            let of = value.get_type(inputs)?;
            let own = written.get_type(inputs)?;
            // PostgreSQL has an `int` for it.
            let is_small =
                of.is_integer() && matches!(written.as_literal(), Some(ScalarValue::Int64(_)));
            if !is_small && !absorbs(&of, &own) {
                return refuse("this default of lag or lead. Give it and the values one type");
            }
            if of.is_temporal() && own.is_string() {
                ensure_known_rules(&default.to_array()?)?;
                ensure_plain(&default.to_array()?, &of)?;
            }
            ensure_fits(&default.to_array()?, &of)?;
        }
    }
    Ok(Transformed::no(expression))
}

/// Whether the first type is the common type of both in PostgreSQL.
fn absorbs(of: &DataType, other: &DataType) -> bool {
    use DataType::{
        Date32, Duration, Float32, Float64, Int16, Int32, Int64, Interval, List, Null, Timestamp,
        UInt64,
    };
    match (of, other) {
        // Only outside of an array does `times` see that hours would become days.
        (List(of), List(other))
            if matches!((of.data_type(), other.data_type()), (Duration(_), Interval(_))) =>
        {
            false
        }
        (List(of), List(other)) => absorbs(of.data_type(), other.data_type()),
        (_, Null) | (Int32, Int16) | (Duration(_), Duration(_) | Interval(_)) => true,
        (Timestamp(..), Date32 | Timestamp(_, None)) | (Timestamp(_, Some(_)), Timestamp(..)) => {
            true
        }
        _ if other.is_string() => !of.is_binary() && !of.is_nested(),
        (Int64 | UInt64, _) => other.is_integer(),
        (Float64, _) => other.is_numeric(),
        _ if of.is_decimal() || *of == Float32 => {
            of == other || other.is_integer() || other.is_decimal()
        }
        _ => of == other,
    }
}

pub(super) fn constant(value: &Expr) -> Result<Option<ScalarValue>> {
    if value.any_column_refs() {
        return Ok(None);
    }
    let context = SimplifyContext::builder().with_current_time().build();
    Ok(ExprSimplifier::new(context).simplify(value.clone())?.as_literal().cloned())
}
