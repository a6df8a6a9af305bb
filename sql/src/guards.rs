//! Corrects or refuses the plans that DataFusion answers wrongly, even by its own manual, and lets overflows fail.
//!
//! Invariant: each column keeps its name and its type, on which later steps rely.

mod checks;
pub(crate) mod filters;
mod keys;
pub(crate) mod sorts;
pub(crate) mod subqueries;
mod sums;
pub(crate) mod syntax;
mod times;

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::functions::math::expr_fn::random;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Projection};
use datafusion::optimizer::AnalyzerRule;
use datafusion::prelude::SessionContext;
use strum::IntoEnumIterator;

use self::checks::Check;
pub(crate) use self::checks::overflow;
use crate::error::refuse;
use crate::functions::Function;
use crate::functions::json::is_json;

type Rewritten<T> = Result<Transformed<T>>;

/// Adds our rules after DataFusion's, which give operands their common types.
pub(crate) fn register(context: &SessionContext) {
    // Plans that travel to logs name their functions, so replicas must know them.
    Check::iter().for_each(|check| context.register_udf(check.function()));
    for rule in [
        EachStep("add_checks", add_checks),
        EachStep("forget_unique_keys", forget_unique_keys),
        EachStep("compute_keys", keys::compute_first),
    ] {
        context.add_analyzer_rule(Arc::new(rule));
    }
}

#[derive(Debug)]
struct EachStep(&'static str, fn(LogicalPlan) -> Rewritten<LogicalPlan>);

impl AnalyzerRule for EachStep {
    fn name(&self) -> &str {
        self.0
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        plan.transform_up_with_subqueries(self.1).data()
    }
}

fn add_checks(node: LogicalPlan) -> Rewritten<LogicalPlan> {
    if let LogicalPlan::Sort(step) = &node
        && step.expr.iter().any(|key| is_json(&key.expr, step.input.schema()))
    {
        return refuse("ORDER BY of JSON. Use ->>, and cast a number: (value->>'n')::float");
    }
    let values = |expression, inputs: &DFSchema| {
        times::correct(expression, inputs)?
            .transform_data(|it| check_range(it, inputs))?
            .transform_data(|it| Ok(keep_json(it, inputs)))
    };
    rewrite(node, values)?
        .transform_data(times::sort_by_length)?
        .transform_data(hide_grouping_keys)?
        .transform_data(|node| match node {
            LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) => sums::widen(node),
            other => Ok(Transformed::no(other)),
        })
}

/// Whether a part of an expression of the step passes the test.
fn has(node: &LogicalPlan, test: impl Fn(&Expr) -> bool) -> Result<bool> {
    let search = node.apply_expressions(|value| {
        if value.exists(|it| Ok(test(it)))? {
            Ok(TreeNodeRecursion::Stop)
        } else {
            Ok(TreeNodeRecursion::Continue)
        }
    });
    Ok(search? == TreeNodeRecursion::Stop)
}

/// Applies a rule to all expressions of a step, from the inside out.
fn rewrite(
    node: LogicalPlan,
    rule: impl Fn(Expr, &DFSchema) -> Rewritten<Expr>,
) -> Rewritten<LogicalPlan> {
    let inputs = merge_schema(&node.inputs());
    let names = NamePreserver::new(&node);
    let apply = |expression: Expr| {
        let name = names.save(&expression);
        let new = expression.transform_up(|inner| rule(inner, &inputs))?;
        Ok(if new.transformed { new.update_data(|it| name.restore(it)) } else { new })
    };
    node.map_expressions(|expression| match expression {
        Expr::GroupingSet(_) => expression.map_children(apply),
        other => apply(other),
    })
}

/// DataFusion lets integers wrap around, and lets numerics and times leave the range of their type.
fn check_range(expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let is_integer = |value: &Expr| value.get_type(inputs).map(|of| of.is_integer());
    let has_range = |value: &Expr| {
        value
            .get_type(inputs)
            .map(|of| of.is_decimal() || matches!(of, DataType::Date32 | DataType::Timestamp(..)))
    };
    Ok(Transformed::yes(match expression {
        // Also for floats: DataFusion cannot plan a window over the negative of a call.
        Expr::Negative(value) if value.get_type(inputs)?.is_numeric() => Check::Negate.of([*value]),
        Expr::BinaryExpr(both)
            if let Some(check) = Check::instead_of(both.op)
                && is_integer(&both.right)?
                && is_integer(&both.left)? =>
        {
            check.of([*both.left, *both.right])
        }
        Expr::BinaryExpr(ref both)
            if both.op.is_numerical_operators() && has_range(&expression)? =>
        {
            Check::Range.of([expression])
        }
        other => return Ok(Transformed::no(other)),
    }))
}

/// Keeps `to_json` from quoting a text that is JSON already. A replica could not tell, since the mark of a
/// column does not travel with a plan.
fn keep_json(expression: Expr, inputs: &DFSchema) -> Transformed<Expr> {
    match Function::ToJson.operand_in(&expression) {
        Some(value) if is_json(value, inputs) => {
            Transformed::yes(Function::MarkJson.of([value.clone()]))
        }
        _ => Transformed::no(expression),
    }
}

/// DataFusion assumes that a key of `ROLLUP` stays constant or sorted. It forgets the `NULL` in the totals.
fn hide_grouping_keys(node: LogicalPlan) -> Rewritten<LogicalPlan> {
    let names = NamePreserver::new(&node);
    let hide = |key: Expr| {
        // The planner has replaced each equal literal of the query by this key.
        if !key.any_column_refs() {
            return refuse("a constant in or beside ROLLUP, CUBE or GROUPING SETS. Name a column");
        }
        let name = names.save(&key);
        Ok(Transformed::yes(name.restore(Check::Opaque.of([key.unalias(), random()]))))
    };
    node.map_expressions(|expression| match expression {
        Expr::GroupingSet(_) => expression.map_children(hide),
        other => Ok(Transformed::no(other)),
    })
}

/// After `unnest`, DataFusion still treats the keys of groups as unique, and so drops sort keys, `DISTINCT` and
/// joins. No key passes through a call.
fn forget_unique_keys(node: LogicalPlan) -> Rewritten<LogicalPlan> {
    use LogicalPlan::{Aggregate, Distinct, Unnest, Window};
    let hide = |input: LogicalPlan| {
        let columns = input.schema().iter().map(|column @ (table, field)| {
            Check::Opaque.of([column.into()]).alias_qualified(table.cloned(), field.name())
        });
        let step = Projection::try_new(columns.collect(), Arc::new(input))?;
        Ok(Transformed::yes(LogicalPlan::Projection(step)))
    };
    let has_keys = |step: &LogicalPlan| Ok(matches!(step, Aggregate(_) | Distinct(_) | Window(_)));
    let node = match node {
        Unnest(_) if node.exists(has_keys)? => node.map_children(hide)?.data,
        _ if node.exists(|step| Ok(matches!(step, Unnest(_))))? => node,
        _ => return Ok(Transformed::no(node)),
    };
    node.recompute_schema().map(Transformed::yes)
}
