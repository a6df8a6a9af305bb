//! The type of a parameter that has none. The planner takes that of the other operand too early: a `CASE` still
//! claims the type of its first branch then, and our rules for literals and `real` have not run.

use std::collections::HashMap;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::datatype::FieldExt;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};

use super::{Rewritten, branches, rewrite};
use crate::error::refuse;

/// The plan with the types that its parameters have once our rules have run.
pub(crate) fn type_parameters(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !inferred(&plan)?.values().any(may_change) {
        return Ok(plan);
    }
    let prepared = plan.clone().transform_up_with_subqueries(branches::loosen).data()?;
    let types = inferred(&prepared.transform_up_with_subqueries(super::prepare).data()?)?;
    let update = |mut value: Expr, _: &DFSchema| {
        let of = match &value {
            Expr::Placeholder(parameter) => types.get(&parameter.id),
            _ => None,
        };
        let has_changed = of.is_some_and(|of| set_type(&mut value, of));
        Ok(Transformed::new_transformed(value, has_changed))
    };
    plan.transform_up_with_subqueries(|node| rewrite(node, update)).data()
}

/// The types of parameters, by their names. DataFusion's list forgets a type when a later use has none.
fn inferred(plan: &LogicalPlan) -> Result<HashMap<String, DataType>> {
    let mut types = HashMap::new();
    let mut note = |value: &Expr| {
        if let Expr::Placeholder(Placeholder { id, field: Some(field) }) = value
            && types
                .insert(id.clone(), field.data_type().clone())
                .is_some_and(|earlier| earlier != *field.data_type())
        {
            return refuse_several_types(id);
        }
        Ok(TreeNodeRecursion::Continue)
    };
    plan.apply_with_subqueries(|step| step.apply_expressions(|it| it.apply(&mut note)))?;
    Ok(types)
}

pub(crate) fn refuse_several_types<T>(id: &str) -> Result<T> {
    refuse(&format!(
        "the parameter {id}, which may have several types. Give each use the same cast"
    ))
}

/// Gives a parameter the type that its other operand has by now.
pub(super) fn prepare(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let is_parameter = |value: &Expr| matches!(value, Expr::Placeholder(_));
    let (others, values): (Vec<&Expr>, Vec<&mut Expr>) = match &mut expression {
        Expr::BinaryExpr(both) if is_parameter(&both.left) => {
            (vec![&both.right], vec![&mut both.left])
        }
        Expr::BinaryExpr(both) => (vec![&both.left], vec![&mut both.right]),
        Expr::Between(test) => (vec![&test.expr], vec![&mut test.low, &mut test.high]),
        // PostgreSQL gives the items without columns a common type.
        Expr::InList(test) => {
            let (values, items): (Vec<_>, Vec<_>) =
                test.list.iter_mut().partition(|it| is_parameter(it));
            let constants = items.into_iter().map(|it| &*it).filter(|it| !it.any_column_refs());
            (constants.chain([&*test.expr]).collect(), values)
        }
        Expr::InSubquery(test) => {
            let of = test.subquery.subquery.schema().field(0).data_type();
            let has_changed = set_type(&mut test.expr, of);
            return Ok(Transformed::new_transformed(expression, has_changed));
        }
        _ => return Ok(Transformed::no(expression)),
    };
    if !values.iter().any(|it| is_parameter(it)) {
        return Ok(Transformed::no(expression));
    }
    let types: Vec<_> = others.iter().map(|it| it.get_type(inputs)).collect::<Result<_>>()?;
    let of = types.into_iter().max_by_key(rank).unwrap_or(DataType::Null);
    let has_changed = values.into_iter().fold(false, |any, value| any | set_type(value, &of));
    Ok(Transformed::new_transformed(expression, has_changed))
}

/// Among numbers, and among times, a type with a higher rank keeps more of a text.
pub(super) fn rank(of: &DataType) -> u8 {
    match of {
        DataType::Float64 | DataType::Timestamp(_, Some(_)) => 2,
        DataType::Float32 | DataType::Timestamp(_, None) => 1,
        _ => 0,
    }
}

fn is_time(of: &DataType) -> bool {
    matches!(of, DataType::Date32 | DataType::Timestamp(..))
}

fn may_change(of: &DataType) -> bool {
    of.is_numeric() || is_time(of)
}

/// Gives a parameter another kind of number or time; whether the value was such a parameter.
fn set_type(value: &mut Expr, to: &DataType) -> bool {
    let Expr::Placeholder(Placeholder { field: Some(field), .. }) = value else { return false };
    // The port knows no wider numeric. Each value brings its own digits.
    let to = if to.is_decimal() { &DataType::Decimal128(38, 10) } else { to };
    let is_other = match field.data_type() {
        DataType::Decimal128(..) if to.is_decimal() => false,
        of if is_time(of) => is_time(to) && rank(of) != rank(to),
        of if of.is_integer() && to.is_integer() => false,
        of => of.is_numeric() && to.is_numeric() && of != to,
    };
    if is_other {
        *field = field.clone().retyped(to.clone());
    }
    is_other
}
