//! A float and a numeric that meet in `VALUES`, a set operation, `IN (SELECT ..)` or `CASE x WHEN`.
//! As in PostgreSQL, the float wins.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, NullEquality};
use datafusion::error::Result;
use datafusion::logical_expr::expr_schema::cast_subquery;
use datafusion::logical_expr::{
    Case, Distinct, Expr, ExprSchemable, LogicalPlan, Projection, cast,
};

use datafusion::logical_expr::type_coercion::binary::type_union_coercion;

use super::floats::operands;
use super::{Rewritten, reals, times};
use crate::error::refuse;

fn type_at(plan: &LogicalPlan, at: usize) -> &DataType {
    plan.schema().field(at).data_type()
}

/// Casts a numeric to a float; whether the value was one.
fn give_way(value: &mut Expr, inputs: &DFSchema) -> Result<bool> {
    let is_numeric = value.get_type(inputs)?.is_decimal();
    if is_numeric {
        *value = cast(std::mem::take(value), DataType::Float64);
    }
    Ok(is_numeric)
}

/// Lets a float win among values that get a common type; whether one of them has changed.
fn unify(values: Vec<&mut Expr>, inputs: &DFSchema) -> Result<bool> {
    let mut has_float = false;
    let mut has_changed = false;
    for value in &values {
        has_float |= value.get_type(inputs)?.is_floating();
    }
    for value in values.into_iter().filter(|_| has_float) {
        has_changed |= give_way(value, inputs)?;
    }
    Ok(has_changed)
}

/// Runs before DataFusion adds its casts.
pub(super) fn prepare(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let has_changed = match &mut expression {
        Expr::Case(Case { expr: Some(value), when_then_expr, .. }) => {
            let keys = when_then_expr.iter_mut().map(|(key, _)| &mut **key);
            unify(keys.chain([&mut **value]).collect(), inputs)?
        }
        Expr::InSubquery(test) if type_at(&test.subquery.subquery, 0).is_floating() => {
            give_way(&mut test.expr, inputs)?
        }
        Expr::InSubquery(test)
            if type_at(&test.subquery.subquery, 0).is_decimal()
                && test.expr.get_type(inputs)?.is_floating() =>
        {
            test.subquery = cast_subquery(test.subquery.clone(), &DataType::Float64)?;
            true
        }
        _ => false,
    };
    let is_choice = matches!(&expression, Expr::Case(_))
        || matches!(&expression, Expr::ScalarFunction(call) if call.name() != "nullif");
    let has_zones = is_choice && times::unify(operands(&mut expression), inputs)?;
    Ok(Transformed::new_transformed(expression, has_changed || has_zones))
}

/// Runs before a step gets the common types of its rows or inputs.
pub(super) fn prepare_step(mut node: LogicalPlan) -> Result<LogicalPlan> {
    let columns = 0..node.schema().fields().len();
    match &mut node {
        LogicalPlan::Values(step) => {
            for at in columns {
                for rule in [reals::narrow, unify, times::unify] {
                    rule(
                        step.values.iter_mut().map(|row| &mut row[at]).collect(),
                        &DFSchema::empty(),
                    )?;
                }
            }
        }
        LogicalPlan::Union(step) => {
            for at in columns {
                let Some(common) = exception(&step.inputs, at) else { continue };
                for input in &mut step.inputs {
                    *input = cast_column(input, at, &common)?;
                }
            }
        }
        // `INTERSECT` and `EXCEPT`. Their result would keep the types of the left side.
        LogicalPlan::Join(step) if step.null_equality == NullEquality::NullEqualsNull => {
            for at in columns {
                let sides = [step.left.clone(), step.right.clone()];
                let common = exception(&sides, at).or_else(|| {
                    type_union_coercion(type_at(&sides[0], at), type_at(&sides[1], at))
                });
                let lacks_type = type_at(&sides[0], at).is_null();
                if let Some(common) =
                    common.filter(|it| lacks_type || it.is_numeric() || it.is_temporal())
                {
                    step.left = cast_column(&sides[0], at, &common)?;
                    step.right = cast_column(&sides[1], at, &common)?;
                } else if let [left, right] = sides.each_ref().map(|it| type_at(it, at))
                    && left.is_string()
                    && !(right.is_string() || right.is_null())
                {
                    return refuse(
                        "a text before INTERSECT or EXCEPT, and another type after it. Cast the text",
                    );
                }
            }
        }
        _ => {}
    }
    Ok(node)
}

/// The common type of a column of a set operation, where DataFusion would choose another.
fn exception(inputs: &[Arc<LogicalPlan>], at: usize) -> Option<DataType> {
    let types = || inputs.iter().map(|input| type_at(input, at));
    let floats = || types().filter(|of| of.is_floating());
    if floats().next().is_some()
        && floats().all(|of| *of == DataType::Float32)
        && types().all(|of| of.is_numeric() || of.is_null())
    {
        return Some(DataType::Float32);
    }
    if types().any(DataType::is_decimal) && floats().next().is_some() {
        return Some(DataType::Float64);
    }
    if types().any(|of| *of == DataType::Date32) {
        return times::zoned(types());
    }
    // It would turn numbers into texts to unite them with '10'.
    let is_quoted = |input: &LogicalPlan| {
        type_at(input, at).is_string()
            && matches!(input, LogicalPlan::Projection(step) if step.expr[at].clone().unalias().as_literal().is_some())
    };
    match inputs {
        [one, other] | [other, one] if type_at(one, at).is_numeric() && is_quoted(other) => {
            Some(type_at(one, at).clone())
        }
        _ => None,
    }
}

/// The step with another type for one column.
fn cast_column(step: &Arc<LogicalPlan>, at: usize, to: &DataType) -> Result<Arc<LogicalPlan>> {
    if type_at(step, at) == to {
        return Ok(step.clone());
    }
    // The cast can make values equal.
    if let LogicalPlan::Distinct(Distinct::All(input)) = &**step {
        return Ok(Arc::new(LogicalPlan::Distinct(Distinct::All(cast_column(input, at, to)?))));
    }
    let (table, field) = step.schema().qualified_field(at);
    let mut columns: Vec<_> = step.schema().iter().map(Expr::from).collect();
    columns[at] =
        cast(columns[at].clone(), to.clone()).alias_qualified(table.cloned(), field.name());
    Ok(Arc::new(LogicalPlan::Projection(Projection::try_new(columns, step.clone())?)))
}
