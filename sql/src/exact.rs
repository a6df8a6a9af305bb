//! Rewrites a plan so that it is exact or fails, where DataFusion would wrap around or drop digits.
//!
//! Invariant: each column keeps its name, by which later steps find it.

mod aggregates;
mod arrays;
mod branches;
mod bytes;
mod casts;
mod comparisons;
mod fields;
mod floats;
mod functions;
mod intervals;
mod kernels;
mod keys;
mod lists;
mod mixed;
mod multiplied;
mod nulls;
mod orders;
mod parameters;
mod patterns;
mod quoted;
mod quotients;
mod reals;
mod signs;
mod sums;
mod texts;
mod times;
pub(crate) mod volatile;
mod windows;
mod zones;

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::functions::math::expr_fn::random;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};
use datafusion::optimizer::AnalyzerRule;
use datafusion::prelude::SessionContext;
use strum::IntoEnumIterator;

use crate::error::refuse;
pub(crate) use functions::Check;
pub(crate) use parameters::{refuse_several_types, type_parameters};
pub(crate) use texts::as_texts;
pub(crate) use times::preferred_type;
pub(crate) use zones::with_known_rules;

type Rule = Arc<dyn AnalyzerRule + Send + Sync>;
type Rewritten<T> = Result<Transformed<T>>;

/// Plans that travel to logs name their functions, so replicas must know them.
pub(crate) fn register(context: &SessionContext) -> Result<()> {
    Check::iter().for_each(|check| context.register_udf(check.function()));
    patterns::functions().into_iter().for_each(|function| context.register_udf(function));
    aggregates::extremes().into_iter().for_each(|function| context.register_udaf(function));
    context.register_relation_planner(Arc::new(multiplied::ForgetKeys::default()))
}

/// Our rules around those that give operands their common types.
pub(crate) fn around(rules: &[Rule]) -> Vec<Rule> {
    let rule = |name, step| Arc::new(EachStep(name, step)) as Rule;
    let first = [rule("loosen_types", branches::loosen), rule("prepare_casts", prepare)];
    let last = [
        rule("add_checks", add_checks),
        rule("keep_order", orders::keep),
        rule("hide_keys", multiplied::hide_keys),
        rule("compute_keys", keys::compute_first),
    ];
    [&first[..], rules, &last].concat()
}

fn prepare(node: LogicalPlan) -> Rewritten<LogicalPlan> {
    times::ensure_no_split_sum(&node)?;
    fields::ensure_not_compared(&node)?;
    arrays::ensure_not_ordered(&node)?;
    let node = rewrite(node, |it, _| Ok(casts::as_numeric(it)))?.data;
    let node = mixed::prepare_step(rewrite(node, prepare_value)?.data)?;
    let node = nulls::prepare_step(node)?.data;
    branches::retype(windows::prepare(node)?.data).map(Transformed::yes)
}

fn prepare_value(expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    parameters::prepare(expression, inputs)?
        .transform_data(|it| comparisons::prepare(it, inputs))?
        .transform_data(|it| texts::prepare(it, inputs))?
        .transform_data(|it| bytes::prepare(it, inputs))?
        .transform_data(|it| reals::prepare(it, inputs))?
        .transform_data(|it| floats::prepare(it, inputs))?
        .transform_data(|it| mixed::prepare(it, inputs))?
        .transform_data(|it| casts::prepare(it, inputs))?
        .transform_data(|it| arrays::prepare(it, inputs))?
        .transform_data(|it| lists::prepare(it, inputs))?
        .transform_data(|it| times::prepare(it, inputs))?
        .transform_data(|it| quotients::prepare(it, inputs))?
        .transform_data(|it| Ok(patterns::prepare(it)))?
        .transform_data(nulls::prepare)
}

fn add_checks(node: LogicalPlan) -> Rewritten<LogicalPlan> {
    let node = rewrite(node, intervals::check)?;
    intervals::ensure_no_key(&node.data)?;
    let values = |expression, inputs: &DFSchema| {
        quotients::check(expression, inputs)?
            .transform_data(|it| check(it, inputs))?
            .transform_data(lists::keep_variable)?
            .transform_data(lists::keep_apart)
    };
    node.transform_data(|node| rewrite(node, values))?
        .transform_data(|node| rewrite(node, casts::check))?
        .transform_data(|node| rewrite(node, bytes::check))?
        .transform_data(|node| rewrite(node, zones::check))?
        .transform_data(|node| rewrite(node, quoted::check))?
        .transform_data(|node| rewrite(node, windows::check_default))?
        .transform_data(|node| rewrite(node, signs::check))?
        .transform_data(hide_grouping_keys)?
        .transform_data(|node| match node {
            LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) => rewrite(node, aggregates::check)?
                .transform_data(sums::widen)?
                .transform_data(signs::check_results),
            other => Ok(Transformed::no(other)),
        })
}

/// Whether a type passes the test, or one of its elements or fields does.
fn holds(of: &DataType, test: fn(&DataType) -> bool) -> bool {
    match of {
        DataType::List(element) => holds(element.data_type(), test),
        DataType::Struct(fields) => fields.iter().any(|field| holds(field.data_type(), test)),
        other => test(other),
    }
}

/// Whether a part of an expression of the step passes the test.
fn has(node: &LogicalPlan, test: impl Fn(&Expr, &DFSchema) -> Result<bool>) -> Result<bool> {
    let inputs = merge_schema(&node.inputs());
    let search = node.apply_expressions(|value| {
        if value.exists(|it| test(it, &inputs))? {
            Ok(TreeNodeRecursion::Stop)
        } else {
            Ok(TreeNodeRecursion::Continue)
        }
    });
    Ok(search? == TreeNodeRecursion::Stop)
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

/// DataFusion assumes that a key of `ROLLUP` stays constant or sorted. It forgets the `NULL` in the totals.
fn hide_grouping_keys(node: LogicalPlan) -> Rewritten<LogicalPlan> {
    let names = NamePreserver::new(&node);
    let hide = |key: Expr| {
        // The planner has replaced each equal literal of the query by this key.
        if !key.any_column_refs() {
            return refuse(
                "a constant in or beside ROLLUP, CUBE or GROUPING SETS. Make it a column of a subquery",
            );
        }
        let name = names.save(&key);
        Ok(Transformed::yes(name.restore(Check::Opaque.of([key.unalias(), random()]))))
    };
    node.map_expressions(|expression| match expression {
        Expr::GroupingSet(_) => expression.map_children(hide),
        other => Ok(Transformed::no(other)),
    })
}

fn check(expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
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
            Check::Digits.of([expression])
        }
        Expr::ScalarFunction(_) if has_range(&expression)? => Check::Digits.of([expression]),
        other => return Ok(Transformed::no(other)),
    }))
}
