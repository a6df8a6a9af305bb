//! The type of a parameter that has none. The planner takes that of the other operand too early: a `CASE` still
//! claims the type of its first branch then, and our rules for literals and `real` have not run.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::datatype::FieldExt;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::error::Result;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};

use super::{Rewritten, branches, rewrite};

/// The plan with the types that its parameters have once our rules have run.
pub(crate) fn type_parameters(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !plan.get_parameter_types().is_ok_and(|all| all.values().flatten().any(may_change)) {
        return Ok(plan);
    }
    let prepared = plan.clone().transform_up_with_subqueries(branches::loosen).data();
    let prepared = prepared.and_then(|it| it.transform_up_with_subqueries(super::prepare).data());
    // Rules may fail for parameters without values.
    let Ok(types) = prepared.and_then(|it| it.get_parameter_types()) else { return Ok(plan) };
    let update = |mut value: Expr, _: &DFSchema| {
        let of = match &value {
            Expr::Placeholder(parameter) => types.get(&parameter.id).and_then(Option::as_ref),
            _ => None,
        };
        let has_changed = of.is_some_and(|of| set_type(&mut value, of));
        Ok(Transformed::new_transformed(value, has_changed))
    };
    plan.transform_up_with_subqueries(|node| rewrite(node, update)).data()
}

/// Gives a parameter the type that its other operand has by now.
pub(super) fn prepare(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let is_parameter = |value: &Expr| matches!(value, Expr::Placeholder(_));
    let (other, values): (&Expr, Vec<&mut Expr>) = match &mut expression {
        Expr::BinaryExpr(both) if is_parameter(&both.left) => (&both.right, vec![&mut both.left]),
        Expr::BinaryExpr(both) => (&both.left, vec![&mut both.right]),
        Expr::Between(test) => (&test.expr, vec![&mut test.low, &mut test.high]),
        Expr::InList(test) => (&test.expr, test.list.iter_mut().collect()),
        Expr::InSubquery(test) => {
            let of = test.subquery.subquery.schema().field(0).data_type();
            let has_changed = set_type(&mut test.expr, of);
            return Ok(Transformed::new_transformed(expression, has_changed));
        }
        _ => return Ok(Transformed::no(expression)),
    };
    let mut has_changed = false;
    for value in values.into_iter().filter(|it| is_parameter(it)) {
        has_changed |= set_type(value, &other.get_type(inputs)?);
    }
    Ok(Transformed::new_transformed(expression, has_changed))
}

fn may_change(of: &DataType) -> bool {
    of.is_numeric() || *of == DataType::Date32
}

/// Gives a parameter another kind of number, or a time for a date; whether the value was such a parameter.
fn set_type(value: &mut Expr, to: &DataType) -> bool {
    let Expr::Placeholder(Placeholder { field: Some(field), .. }) = value else { return false };
    // The port knows no wider numeric. Each value brings its own digits.
    let to = if to.is_decimal() { &DataType::Decimal128(38, 10) } else { to };
    let is_other = match field.data_type() {
        DataType::Decimal128(..) if to.is_decimal() => false,
        DataType::Date32 => matches!(to, DataType::Timestamp(..)),
        of if of.is_integer() && to.is_integer() => false,
        of => of.is_numeric() && to.is_numeric() && of != to,
    };
    if is_other {
        *field = field.clone().retyped(to.clone());
    }
    is_other
}
