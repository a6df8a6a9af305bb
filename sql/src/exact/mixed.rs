//! A float and a numeric that meet in `VALUES`, a set operation, `IN (SELECT ..)` or `CASE x WHEN`.
//!
//! As in PostgreSQL, the float wins, unless it only repeats literals, which are numerics there. DataFusion then
//! casts those, and `casts` lets that fail where it would round.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, NullEquality, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::expr_schema::cast_subquery;
use datafusion::logical_expr::{
    Case, Distinct, Expr, ExprSchemable, Join, LogicalPlan, Projection, cast,
};

use datafusion::logical_expr::type_coercion::binary::type_union_coercion;

use super::floats::operands;
use super::functions::fitting;
use super::{Rewritten, reals};

/// Whether PostgreSQL would have a numeric or an integer here.
fn is_literal(value: &Expr, input: Option<&LogicalPlan>) -> bool {
    match (value, input) {
        // No `real` holds it, and it was written with an exponent.
        (Expr::Literal(ScalarValue::Float64(Some(float)), _), _) => {
            *float == 0.0 || (*float as f32).is_normal()
        }
        (Expr::Literal(..), _) => true,
        (Expr::Alias(alias), _) => is_literal(&alias.expr, input),
        // The planner casts the 1 in `VALUES (1), (0.5)` and in `SELECT 1 UNION SELECT 0.5`.
        (Expr::Cast(cast), _) => {
            is_exact(&cast.expr, input.map_or(DFSchema::empty_ref().as_ref(), |it| it.schema()))
        }
        (Expr::Column(name), Some(input)) => {
            input.schema().maybe_index_of_column(name).is_some_and(|at| has_literals(input, at))
        }
        _ => false,
    }
}

fn is_exact(value: &Expr, inputs: &DFSchema) -> bool {
    value.get_type(inputs).is_ok_and(|of| of.is_integer() || of.is_null())
}

/// Whether a column holds nothing but literals.
fn has_literals(plan: &LogicalPlan, at: usize) -> bool {
    match plan {
        LogicalPlan::Values(step) => step.values.iter().all(|row| is_literal(&row[at], None)),
        LogicalPlan::Projection(step) => is_literal(&step.expr[at], Some(&step.input)),
        LogicalPlan::Union(_)
        | LogicalPlan::Join(Join { null_equality: NullEquality::NullEqualsNull, .. })
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Distinct(Distinct::All(_))
        | LogicalPlan::Filter(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::Limit(_) => plan.inputs().iter().all(|input| has_literals(input, at)),
        _ => false,
    }
}

fn type_at(plan: &LogicalPlan, at: usize) -> &DataType {
    plan.schema().field(at).data_type()
}

fn has_floats(plan: &LogicalPlan, at: usize) -> bool {
    type_at(plan, at).is_floating() && !has_literals(plan, at)
}

pub(super) fn is_float(
    value: &Expr,
    inputs: &DFSchema,
    input: Option<&LogicalPlan>,
) -> Result<bool> {
    Ok(value.get_type(inputs)?.is_floating() && !is_literal(value, input))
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
    let (mut has_float, mut has_changed) = (false, false);
    for value in &values {
        has_float |= is_float(value, inputs, None)?;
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
            let mut all: Vec<_> = keys.chain([&mut **value]).collect();
            unify(all.iter_mut().map(|it| &mut **it).collect(), inputs)? | keep_digits(all, inputs)?
        }
        // A second cast tells `1::float` from a 1 that DataFusion casts later.
        Expr::Cast(it)
            if it.field.data_type().is_floating()
                && (it.expr.as_literal().is_some() || is_exact(&it.expr, inputs)) =>
        {
            *it.expr = cast((*it.expr).clone(), it.field.data_type().clone());
            true
        }
        Expr::InSubquery(test) if has_floats(&test.subquery.subquery, 0) => {
            give_way(&mut test.expr, inputs)?
        }
        Expr::InSubquery(test)
            if type_at(&test.subquery.subquery, 0).is_decimal()
                && is_float(&test.expr, inputs, None)? =>
        {
            test.subquery = cast_subquery(test.subquery.clone(), &DataType::Float64)?;
            true
        }
        Expr::InSubquery(test)
            if *type_at(&test.subquery.subquery, 0) == DataType::Float64
                && is_wide(&test.expr.get_type(inputs)?) =>
        {
            *test.expr = fitting(std::mem::take(&mut test.expr), &DataType::Float64)?;
            true
        }
        _ => false,
    };
    let is_choice = matches!(expression, Expr::Case(_) | Expr::ScalarFunction(_));
    let is_guarded = is_choice && keep_digits(operands(&mut expression), inputs)?;
    Ok(Transformed::new_transformed(expression, has_changed || is_guarded))
}

/// Lets a `bigint` fail where only the literals beside it would round it; whether there is one.
fn keep_digits(mut values: Vec<&mut Expr>, inputs: &DFSchema) -> Result<bool> {
    let (mut has_literal, mut has_changed) = (false, false);
    for value in &mut values {
        if value.get_type(inputs)?.is_floating() {
            if reals::has_float(value, inputs)? {
                return Ok(false);
            }
            has_literal = true;
        }
    }
    for value in values.iter_mut().filter(|_| has_literal) {
        if is_wide(&value.get_type(inputs)?) {
            **value = fitting(std::mem::take(*value), &DataType::Float64)?;
            has_changed = true;
        }
    }
    Ok(has_changed)
}

pub(super) fn is_wide(of: &DataType) -> bool {
    matches!(of, DataType::Int64 | DataType::UInt64)
}

/// Runs before a step gets the common types of its rows or inputs.
pub(super) fn prepare_step(mut node: LogicalPlan) -> Result<LogicalPlan> {
    let columns = 0..node.schema().fields().len();
    match &mut node {
        LogicalPlan::Values(step) => {
            for at in columns {
                for rule in [reals::narrow, unify, keep_digits] {
                    rule(
                        step.values.iter_mut().map(|row| &mut row[at]).collect(),
                        &DFSchema::empty(),
                    )?;
                }
            }
        }
        LogicalPlan::Union(step) => {
            for at in columns {
                keep_column_digits(&mut step.inputs, at)?;
                let Some(common) = exception(&step.inputs, at) else { continue };
                for input in &mut step.inputs {
                    *input = cast_column(input, at, &common)?;
                }
            }
        }
        // `INTERSECT` and `EXCEPT`. Their result would keep the types of the left side.
        LogicalPlan::Join(step) if step.null_equality == NullEquality::NullEqualsNull => {
            for at in columns {
                let mut sides = [step.left.clone(), step.right.clone()];
                keep_column_digits(&mut sides, at)?;
                let common = exception(&sides, at).or_else(|| {
                    type_union_coercion(type_at(&sides[0], at), type_at(&sides[1], at))
                });
                if let Some(common) = common.filter(|it| it.is_numeric() || it.is_temporal()) {
                    step.left = cast_column(&sides[0], at, &common)?;
                    step.right = cast_column(&sides[1], at, &common)?;
                }
            }
        }
        _ => {}
    }
    Ok(node)
}

/// [`keep_digits`] for a column of a set operation.
fn keep_column_digits(inputs: &mut [Arc<LogicalPlan>], at: usize) -> Result<()> {
    let has_literal = inputs.iter().any(|it| *type_at(it, at) == DataType::Float64)
        && !inputs.iter().any(|it| has_floats(it, at) || type_at(it, at).is_decimal());
    for input in inputs.iter_mut().filter(|it| has_literal && is_wide(type_at(it, at))) {
        let to = DataType::Float64;
        *input = map_column(input, at, |value| Ok(cast(fitting(value, &to)?, to.clone())))?;
    }
    Ok(())
}

/// The common type of a column of a set operation, where DataFusion would choose another.
fn exception(inputs: &[Arc<LogicalPlan>], at: usize) -> Option<DataType> {
    let types = || inputs.iter().map(|input| type_at(input, at));
    let floats = || inputs.iter().filter(|it| has_floats(it, at)).map(|it| type_at(it, at));
    if floats().next().is_some()
        && floats().all(|of| *of == DataType::Float32)
        && types().all(|of| of.is_numeric() || of.is_null())
    {
        return Some(DataType::Float32);
    }
    if types().any(DataType::is_decimal) && floats().next().is_some() {
        return Some(DataType::Float64);
    }
    // It would turn numbers into texts to unite them with '10'.
    let is_quoted = |input: &LogicalPlan| type_at(input, at).is_string() && has_literals(input, at);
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
    map_column(step, at, |value| Ok(cast(value, to.clone())))
}

fn map_column(
    step: &Arc<LogicalPlan>,
    at: usize,
    change: impl Fn(Expr) -> Result<Expr>,
) -> Result<Arc<LogicalPlan>> {
    let (table, field) = step.schema().qualified_field(at);
    let mut columns: Vec<_> = step.schema().iter().map(Expr::from).collect();
    columns[at] = change(columns[at].clone())?.alias_qualified(table.cloned(), field.name());
    Ok(Arc::new(LogicalPlan::Projection(Projection::try_new(columns, step.clone())?)))
}
