//! Rewrites a plan so that it is exact or fails, where DataFusion would wrap around or drop digits.
//!
//! Invariant: each column keeps its name and its type, since clients have been told both.

mod functions;
mod intervals;
mod sums;

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Cast, Expr, ExprSchemable, LogicalPlan, lit};
use datafusion::optimizer::AnalyzerRule;
use datafusion::prelude::SessionContext;

use functions::Check;

type Rule = Arc<dyn AnalyzerRule + Send + Sync>;
type Rewritten<T> = Result<Transformed<T>>;

/// Plans that travel to logs name their functions, so replicas must know them.
pub(crate) fn register(context: &SessionContext) {
    Check::ALL.into_iter().for_each(|check| context.register_udf(check.function()));
}

/// Our rules around those that give operands their common types.
pub(crate) fn around(rules: &[Rule]) -> Vec<Rule> {
    let checks = |node| {
        let node = rewrite(node, intervals::check)?;
        intervals::ensure_unsorted(&node.data)?;
        node.transform_data(|node| rewrite(node, check))?.transform_data(sums::widen)
    };
    let first: Rule = Arc::new(EachStep("mark_casts", |node| rewrite(node, mark_cast)));
    let last: Rule = Arc::new(EachStep("add_checks", checks));
    [&[first], rules, &[last]].concat()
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
    rule: fn(Expr, &DFSchema) -> Rewritten<Expr>,
) -> Rewritten<LogicalPlan> {
    let (inputs, names) = (merge_schema(&node.inputs()), NamePreserver::new(&node));
    node.map_expressions(|expression| {
        let name = names.save(&expression);
        let new = expression.transform_up(|inner| rule(inner, &inputs))?;
        Ok(if new.transformed { new.update_data(|it| name.restore(it)) } else { new })
    })
}

/// The decimals that a cast keeps of a text.
fn decimals_of(Cast { expr, field }: &Cast, inputs: &DFSchema) -> Result<Option<i8>> {
    Ok(match *field.data_type() {
        DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => {
            expr.get_type(inputs)?.is_string().then_some(scale)
        }
        _ => None,
    })
}

/// Marks the casts that the user has written. Only these may round a text.
fn mark_cast(expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    match expression {
        Expr::Cast(mut cast) if decimals_of(&cast, inputs)?.is_some() => {
            *cast.expr = Check::Digits.of([*cast.expr]);
            Ok(Transformed::yes(Expr::Cast(cast)))
        }
        other => Ok(Transformed::no(other)),
    }
}

fn check(expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let is_integer = |value: &Expr| value.get_type(inputs).map(|of| of.is_integer());
    let is_decimal = |value: &Expr| value.get_type(inputs).map(|of| of.is_decimal());
    Ok(Transformed::yes(match expression {
        Expr::Negative(value) if is_integer(&value)? => Check::Negate.of([*value]),
        Expr::BinaryExpr(both)
            if let Some(check) = Check::instead_of(both.op)
                && is_integer(&both.right)?
                && is_integer(&both.left)? =>
        {
            check.of([*both.left, *both.right])
        }
        Expr::BinaryExpr(ref both)
            if both.op.is_numerical_operators() && is_decimal(&expression)? =>
        {
            Check::Digits.of([expression])
        }
        Expr::ScalarFunction(ref call)
            if call.name().starts_with("to_timestamp") || is_decimal(&expression)? =>
        {
            Check::Digits.of([expression])
        }
        // The optimiser would drop this cast from a comparison, although it rounds.
        Expr::Cast(ref cast) if is_decimal(&cast.expr)? => Check::Digits.of([expression]),
        Expr::Cast(mut cast)
            if !Check::Digits.is(&cast.expr)
                && let Some(scale) = decimals_of(&cast, inputs)? =>
        {
            *cast.expr = Check::Decimals.of([*cast.expr, lit(scale)]);
            Expr::Cast(cast)
        }
        other => return Ok(Transformed::no(other)),
    }))
}
