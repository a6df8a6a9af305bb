//! The types that DataFusion fixes while it plans: of `VALUES`, `UNION`, `WITH RECURSIVE` and outer columns.
//! It does so before parameters have their values and before our rules widen results.
//!
//! Invariant: a cast at the top of a cell of `VALUES` or of a recursive column may be removed. `gaps` writes
//! those of a user twice.

use std::sync::Arc;

use datafusion::arrow::datatypes::Schema;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, TableReference};
use datafusion::error::Result;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Projection, RecursiveQuery, cast,
};
use datafusion::optimizer::analyzer::type_coercion::TypeCoercionRewriter;

use super::functions::fitting;
use super::{Rewritten, rewrite};
use crate::error::refuse;

fn uncast(value: Expr) -> Expr {
    match value.unalias() {
        Expr::Cast(cast) => *cast.expr,
        other => other,
    }
}

/// Removes the casts of the planner, or lets them fail where they would round.
pub(super) fn loosen(node: LogicalPlan) -> Rewritten<LogicalPlan> {
    let query = match node {
        LogicalPlan::Values(_) => {
            return node.map_expressions(|it| Ok(Transformed::yes(uncast(it))));
        }
        LogicalPlan::RecursiveQuery(query) => query,
        other => return Ok(Transformed::no(other)),
    };
    ensure_same_types(&query)?;
    let columns = |term: &Arc<LogicalPlan>| term.schema().iter().map(Expr::from).collect();
    let (later, input) = match &*query.recursive_term {
        LogicalPlan::Projection(step) => {
            (step.expr.iter().cloned().map(uncast).collect(), &step.input)
        }
        _ => (columns(&query.recursive_term), &query.recursive_term),
    };
    let types = query.static_term.schema();
    let first = convert(columns(&query.static_term), &query.static_term, types)?;
    let later = convert(later, input, types)?;
    let query = RecursiveQuery::try_new(query.name, first, later, query.is_distinct)?;
    Ok(Transformed::yes(LogicalPlan::RecursiveQuery(query)))
}

/// The later rounds were planned for the types that the first rows had before parameters got their values.
fn ensure_same_types(query: &RecursiveQuery) -> Result<()> {
    let types =
        |of: &Schema| of.fields().iter().map(|it| it.data_type().clone()).collect::<Vec<_>>();
    let check = |step: &LogicalPlan| match step {
        LogicalPlan::TableScan(scan)
            if scan.table_name == TableReference::bare(&*query.name)
                && types(&scan.source.schema()) != types(query.static_term.schema().as_arrow()) =>
        {
            refuse("a parameter that decides a type in the first rows of WITH RECURSIVE. Cast it")
        }
        _ => Ok(TreeNodeRecursion::Continue),
    };
    query.recursive_term.apply_with_subqueries(check).map(drop)
}

/// A step that gives the values these names and types.
fn convert(values: Vec<Expr>, input: &Arc<LogicalPlan>, to: &DFSchema) -> Result<Arc<LogicalPlan>> {
    let values = values.into_iter().zip(to.iter()).map(|(value, (table, field))| {
        let of = field.data_type();
        let value = if of.is_string() { value } else { fitting(value, of)? };
        Ok(cast(value, of.clone()).alias_qualified(table.cloned(), field.name()))
    });
    let step = Projection::try_new(values.collect::<Result<_>>()?, input.clone())?;
    Ok(Arc::new(LogicalPlan::Projection(step)))
}

/// Gives a step the types that its inputs and expressions have now.
pub(super) fn retype(node: LogicalPlan) -> Result<LogicalPlan> {
    match node {
        LogicalPlan::Values(step) => LogicalPlanBuilder::values(step.values)?.build(),
        LogicalPlan::Union(mut step) => {
            // The old types would count as one more input.
            if let Some(first) = step.inputs.first() {
                step.schema = first.schema().clone();
            }
            TypeCoercionRewriter::coerce_union(step)
        }
        LogicalPlan::RecursiveQuery(ref query) if has_wrong_kind(&query.static_term) => {
            refuse("mixed types in the first rows of WITH RECURSIVE. Cast them")
        }
        LogicalPlan::Join(mut step) if !step.right.all_out_ref_exprs().is_empty() => {
            step.right = retype_outer((*step.right).clone(), step.left.schema())?.data.into();
            LogicalPlan::Join(step).recompute_schema()
        }
        other => {
            let outer = merge_schema(&other.inputs());
            other.map_subqueries(|inner| retype_outer(inner, &outer))?.data.recompute_schema()
        }
    }
}

/// Whether a step of [`convert`] makes integers or texts of a column that has turned out to hold other values.
fn has_wrong_kind(step: &LogicalPlan) -> bool {
    let LogicalPlan::Projection(Projection { schema, input, .. }) = step else { return false };
    schema.fields().iter().zip(input.schema().fields()).any(|(to, from)| {
        let to = to.data_type();
        let from = from.data_type();
        to.is_integer() && (from.is_floating() || from.is_decimal())
            || to.is_string() && !from.is_string()
    })
}

fn retype_outer(inner: LogicalPlan, outer: &DFSchema) -> Rewritten<LogicalPlan> {
    let update = |value: Expr, _: &DFSchema| match &value {
        Expr::OuterReferenceColumn(old, column)
            if let Ok((_, new)) = Expr::Column(column.clone()).to_field(outer)
                && new.data_type() != old.data_type() =>
        {
            Ok(Transformed::yes(Expr::OuterReferenceColumn(new, column.clone())))
        }
        _ => Ok(Transformed::no(value)),
    };
    inner.transform_up_with_subqueries(|node| {
        rewrite(node, update)?.map_data(LogicalPlan::recompute_schema)
    })
}
