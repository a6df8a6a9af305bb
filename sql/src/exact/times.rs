//! Dates and `extract`: DataFusion drops the hours that are added to a date, and the fraction of a second.

use datafusion::arrow::compute::kernels::cast_utils::IntervalUnit;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::functions::datetime::expr_fn::date_part;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, cast, lit};

use super::functions::Check;
use super::{Rewritten, has};
use crate::error::refuse;
use crate::tables::UTC;

const TIME: DataType = DataType::Timestamp(TimeUnit::Microsecond, None);

fn is_span(of: &DataType) -> bool {
    matches!(of, DataType::Interval(_) | DataType::Duration(_))
}

/// The unit and the operand of an `extract`.
fn extraction(expression: &Expr) -> Option<(&str, &Expr)> {
    let Expr::ScalarFunction(call) = expression else { return None };
    let ("date_part", [unit, time]) = (call.name(), &call.args[..]) else { return None };
    Some((unit.as_literal()?.try_as_str()??.trim_matches(['\'', '"']), time))
}

/// Whether the value is an `extract` of a unit that has no fraction.
pub(super) fn is_whole_unit(value: &Expr) -> bool {
    extraction(value).is_some_and(|(unit, _)| {
        !unit.eq_ignore_ascii_case("epoch")
            && !matches!(unit.parse(), Ok(IntervalUnit::Second | IntervalUnit::Millisecond))
    })
}

/// Runs before DataFusion adds its casts, because it changes types.
pub(super) fn prepare(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    if let Some((unit, time)) = extraction(&expression) {
        return extract(unit, time, inputs).map(Transformed::yes);
    }
    let date = match &mut expression {
        Expr::ScalarFunction(call) if call.name() == "date_bin" => {
            add_zones(call.args.iter_mut().collect(), inputs, preferred_type)?;
            let operands = call.args.clone();
            return Ok(Transformed::yes(Check::Bin.of([vec![expression], operands].concat())));
        }
        Expr::ScalarFunction(call)
            if matches!(call.name(), "generate_series" | "range" | "date_trunc") =>
        {
            let has_changed = add_zones(call.args.iter_mut().collect(), inputs, preferred_type)?;
            return Ok(Transformed::new_transformed(expression, has_changed));
        }
        Expr::ScalarFunction(call)
            if let ("to_char", [time, pattern]) = (call.name(), &call.args[..]) =>
        {
            ensure_formattable(&time.get_type(inputs)?, pattern)?;
            return Ok(Transformed::no(expression));
        }
        // It returns its first argument, and DataFusion would widen that.
        Expr::ScalarFunction(call)
            if let ("nullif", [first, _]) = (call.name(), &call.args[..])
                && let of @ (DataType::Date32 | DataType::Timestamp(_, None)) =
                    first.get_type(inputs)? =>
        {
            return Ok(Transformed::yes(cast(expression, of)));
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
    *date = cast(date.clone(), TIME);
    Ok(Transformed::yes(expression))
}

/// `to_char` would ignore its pattern for an interval, cut a text to a date, and copy a pattern of PostgreSQL.
fn ensure_formattable(of: &DataType, pattern: &Expr) -> Result<()> {
    if is_span(of) {
        return refuse("to_char of an interval. Use extract(epoch FROM ..)");
    }
    if !of.is_temporal() {
        return refuse(
            "to_char of a value that is no date or time. Cast it to timestamp, or to text",
        );
    }
    match pattern {
        Expr::Cast(inner) => ensure_formattable(of, &inner.expr),
        // The rule runs again with its value.
        Expr::Placeholder(_) => Ok(()),
        Expr::Literal(text, _)
            if text.try_as_str().flatten().is_some_and(|it| it.contains('%')) =>
        {
            Ok(())
        }
        _ => refuse(
            "this pattern in to_char. Write a literal one of strftime, such as '%Y-%m-%d %H:%M'",
        ),
    }
}

/// The common type of dates and times in PostgreSQL, if one has a zone. DataFusion would drop it for a date.
pub(super) fn zoned<'t>(mut types: impl Iterator<Item = &'t DataType>) -> Option<DataType> {
    types.find(|of| matches!(of, DataType::Timestamp(_, Some(_)))).cloned()
}

/// Gives dates and times the zone of a time beside them; whether there is one.
pub(super) fn unify(values: Vec<&mut Expr>, inputs: &DFSchema) -> Result<bool> {
    add_zones(values, inputs, |types| zoned(types.iter()))
}

/// The type of the dates and times in a call such as `generate_series`. Dates alone get a zone, as in
/// PostgreSQL.
pub(crate) fn preferred_type(types: &[DataType]) -> Option<DataType> {
    let local = || types.iter().find(|of| matches!(of, DataType::Timestamp(..))).cloned();
    let utc = || DataType::Timestamp(TimeUnit::Microsecond, Some(UTC.into()));
    zoned(types.iter()).or_else(local).or_else(|| types.contains(&DataType::Date32).then(utc))
}

/// Casts dates and times to the type that `choose` finds; whether it finds one.
fn add_zones(
    values: Vec<&mut Expr>,
    inputs: &DFSchema,
    choose: fn(&[DataType]) -> Option<DataType>,
) -> Result<bool> {
    let types: Vec<_> = values.iter().map(|it| it.get_type(inputs)).collect::<Result<_>>()?;
    let Some(to) = choose(&types) else { return Ok(false) };
    for (value, of) in values.into_iter().zip(&types) {
        let to = match (of, &to) {
            (DataType::Date32, _) => to.clone(),
            (DataType::Timestamp(unit, None), DataType::Timestamp(_, zone)) => {
                DataType::Timestamp(*unit, zone.clone())
            }
            _ => continue,
        };
        *value = cast(std::mem::take(value), to);
    }
    Ok(true)
}

fn extract(unit: &str, time: &Expr, inputs: &DFSchema) -> Result<Expr> {
    let of = time.get_type(inputs)?;
    let is_epoch = unit.eq_ignore_ascii_case("epoch");
    let time = match of {
        DataType::Duration(_) => Check::Days.of([time.clone()]),
        DataType::Interval(_) if is_epoch => Check::Years.of([time.clone()]),
        _ => time.clone(),
    };
    let nanoseconds = |time| {
        if is_span(&of) {
            Check::Nanoseconds.of([time])
        } else {
            date_part(lit("nanosecond"), time)
        }
    };
    let float = |value| cast(value, DataType::Float64);
    Ok(match unit.parse() {
        Ok(IntervalUnit::Second) => float(nanoseconds(time)) / lit(1e9),
        Ok(IntervalUnit::Millisecond) => float(nanoseconds(time)) / lit(1e6),
        Ok(IntervalUnit::Microsecond) => nanoseconds(time) / lit(1000_i64),
        Ok(IntervalUnit::Nanosecond) => nanoseconds(time),
        _ => date_part(lit(unit), time),
    })
}

/// PostgreSQL adds days and hours apart: twice 20 hours have 40 hours and no day. A duration cannot tell that.
pub(super) fn ensure_no_split_sum(node: &LogicalPlan) -> Result<()> {
    let splits = |value: &Expr, inputs: &DFSchema| match extraction(value) {
        Some((unit, time)) if !unit.eq_ignore_ascii_case("epoch") => {
            Ok(is_span(&time.get_type(inputs)?))
        }
        // The steps below have their seconds in this form by now.
        _ => Ok(Check::Nanoseconds.is(value)),
    };
    let adds = |value: &Expr, inputs: &DFSchema| {
        let addend = match value {
            Expr::BinaryExpr(both) if both.op.is_numerical_operators() => Some(&*both.left),
            Expr::AggregateFunction(it) if matches!(it.func.name(), "sum" | "avg") => Some(value),
            Expr::WindowFunction(it) if matches!(it.fun.name(), "sum" | "avg") => Some(value),
            // The default of `lag` or `lead` is an interval.
            Expr::WindowFunction(it) if it.params.args.len() == 3 => Some(value),
            _ => None,
        };
        let is_duration = |it: &Expr| matches!(it.get_type(inputs), Ok(DataType::Duration(_)));
        Ok(addend.is_some_and(is_duration) && is_duration(value))
    };
    let search = |step: &LogicalPlan| {
        if has(step, splits)? {
            Ok(TreeNodeRecursion::Stop)
        } else {
            Ok(TreeNodeRecursion::Continue)
        }
    };
    let found =
        if passes_down(node)? { node.apply_with_subqueries(search)? } else { search(node)? };
    if found != TreeNodeRecursion::Stop {
        return Ok(());
    }
    let ensure = |step: &LogicalPlan| {
        if has(step, adds)? {
            refuse(
                "a part of an interval, such as its hours, beside a sum or average of time differences. Use extract(epoch FROM ..) / 3600",
            )
        } else {
            Ok(TreeNodeRecursion::Continue)
        }
    };
    node.apply_with_subqueries(ensure).map(drop)
}

/// Whether values may reach the steps below: a subquery as outer columns, or a recursion in its next round.
fn passes_down(node: &LogicalPlan) -> Result<bool> {
    match node {
        LogicalPlan::RecursiveQuery(_) => Ok(true),
        LogicalPlan::Join(step) if !step.right.all_out_ref_exprs().is_empty() => Ok(true),
        _ => has(node, |value, _| {
            Ok(matches!(value, Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_)))
        }),
    }
}
