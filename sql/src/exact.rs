//! Makes arithmetic fail where DataFusion would wrap around, or keep more digits than a type has.
//!
//! Operators become checked functions. A sum is computed in a type that no number of rows can fill, and then
//! converted back. So the partial sums of replicas, groups and sliding windows need no checks of their own.
//!
//! Invariant: each column keeps its name and its type, since clients have been told both.

mod checked;

use std::sync::Arc;

use datafusion::arrow::compute::kernels::cast_utils::IntervalUnit;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Projection, cast};
use datafusion::optimizer::AnalyzerRule;
use datafusion::prelude::SessionContext;
use net_sql_wire::ErrorKind;

use crate::error::fail;
use checked::{Check, narrowing};

/// Digits of an addend that leave room for 2^63 rows in 256 bits.
const MAX_ADDEND_DIGITS: u8 = 57;

/// Plans that travel to logs name their functions, so replicas must know them.
pub(crate) fn register(context: &SessionContext) {
    use Check::{Add, Days, Digits, Multiply, Negate, Subtract};
    for check in [Add, Subtract, Multiply, Negate, Digits, Days] {
        context.register_udf(check.function());
    }
    context.add_analyzer_rule(Arc::new(AddChecks));
}

/// Runs after operands and arguments have been given their common types.
#[derive(Debug)]
struct AddChecks;

impl AnalyzerRule for AddChecks {
    fn name(&self) -> &str {
        "check_overflows"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let rewrite = |node: LogicalPlan| {
            let inputs = merge_schema(&node.inputs());
            node.map_expressions(|it| it.transform_up(|it| check(it, &inputs)))?
                .transform_data(|node| widen_sums(node, &inputs))
        };
        plan.transform_up_with_subqueries(rewrite).data()
    }
}

fn check(expression: Expr, inputs: &DFSchema) -> Result<Transformed<Expr>> {
    let is_integer = |operand: &Expr| operand.get_type(inputs).map(|of| of.is_integer());
    let call = |check: Check, operands| Ok(Transformed::yes(check.function().call(operands)));
    match expression {
        Expr::Negative(value) if is_integer(&value)? => call(Check::Negate, vec![*value]),
        Expr::BinaryExpr(both) if !both.op.is_numerical_operators() => {
            Ok(Transformed::no(Expr::BinaryExpr(both)))
        }
        Expr::BinaryExpr(both) if is_integer(&both.right)? && is_integer(&both.left)? => {
            let mut all = [Check::Add, Check::Subtract, Check::Multiply].into_iter();
            match all.find(|check| check.operator() == Some(both.op)) {
                Some(check) => call(check, vec![*both.left, *both.right]),
                None => Ok(Transformed::no(Expr::BinaryExpr(both))),
            }
        }
        Expr::ScalarFunction(mut extract) if extract.name() == "date_part" => {
            check_extract(&mut extract.args, inputs)?;
            Ok(Transformed::yes(Expr::ScalarFunction(extract)))
        }
        Expr::BinaryExpr(_) | Expr::ScalarFunction(_)
            if expression.get_type(inputs)?.is_decimal() =>
        {
            call(Check::Digits, vec![expression])
        }
        other => Ok(Transformed::no(other)),
    }
}

/// `extract` counts in 32 bits, and drops a part that does not fit.
fn check_extract(arguments: &mut [Expr], inputs: &DFSchema) -> Result<()> {
    use IntervalUnit::{Microsecond, Millisecond, Nanosecond};
    let [unit, time] = arguments else { return Ok(()) };
    match time.get_type(inputs)? {
        DataType::Duration(_) => *time = Check::Days.function().call(vec![time.clone()]),
        DataType::Interval(_) => {}
        _ => return Ok(()),
    }
    let unit = unit.as_literal().and_then(|unit| unit.try_as_str()?);
    match unit.map(|unit| unit.trim_matches(['\'', '"']).parse()) {
        Some(Ok(Millisecond | Microsecond | Nanosecond)) => {
            let text = "not supported: this unit of an interval. Use extract(epoch FROM ..)";
            fail(ErrorKind::Unsupported, text)
        }
        _ => Ok(()),
    }
}

/// Widens the addends of a step, and adds a step that gives the sums their old types.
fn widen_sums(node: LogicalPlan, inputs: &DFSchema) -> Result<Transformed<LogicalPlan>> {
    if !matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Window(_)) {
        return Ok(Transformed::no(node));
    }
    let promised = node.schema().clone();
    let node = node.map_expressions(|it| it.transform_up(|it| widen_call(it, inputs)))?;
    if !node.transformed {
        return Ok(node);
    }
    let node = node.data.recompute_schema()?;
    let columns = node.schema().iter().zip(promised.fields()).map(|(column, promised)| {
        let (table, field) = column;
        match field.data_type() == promised.data_type() {
            true => column.into(),
            false => narrowing(field.data_type(), promised.data_type().clone())
                .call(vec![column.into()])
                .alias_qualified(table.cloned(), field.name()),
        }
    });
    let narrowed = Projection::try_new(columns.collect(), Arc::new(node.clone()))?;
    Ok(Transformed::yes(LogicalPlan::Projection(narrowed)))
}

fn widen_call(mut call: Expr, inputs: &DFSchema) -> Result<Transformed<Expr>> {
    let (name, arguments) = match &mut call {
        Expr::AggregateFunction(call) => (call.func.name(), &mut call.params.args),
        Expr::WindowFunction(call) => (call.fun.name(), &mut call.params.args),
        _ => return Ok(Transformed::no(call)),
    };
    let ("sum" | "avg", [addend]) = (name, &mut arguments[..]) else {
        return Ok(Transformed::no(call));
    };
    let wide = DataType::Decimal128(20, 0);
    // A cast keeps the name of its input.
    *addend = match addend.get_type(inputs)? {
        DataType::Int64 | DataType::UInt64 => cast(addend.clone(), wide),
        DataType::Duration(_) => cast(cast(addend.clone(), DataType::Int64), wide),
        DataType::Decimal32(digits, scale)
        | DataType::Decimal64(digits, scale)
        | DataType::Decimal128(digits, scale)
        | DataType::Decimal256(digits, scale) => {
            cast(addend.clone(), DataType::Decimal256(digits.min(MAX_ADDEND_DIGITS), scale))
        }
        DataType::Interval(_) => {
            let text = "not supported: a sum of such intervals. Sum extract(epoch FROM ..)";
            return fail(ErrorKind::Unsupported, text);
        }
        _ => return Ok(Transformed::no(call)),
    };
    Ok(Transformed::yes(call))
}
