//! The casts that DataFusion adds to give operands a common type. Unlike those of a user, they must not round.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{Case, Cast, Expr, ExprSchemable, TryCast, cast, lit};
use net_sql_wire::ErrorKind;

use super::Rewritten;
use super::functions::Check;
use crate::error::{fail, refuse};

/// Runs before DataFusion adds its casts.
pub(super) fn prepare(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    // Ranks and lengths are unsigned. Beside another integer they would become numerics, and divide like those.
    let sign = |value: Expr| match value.get_type(inputs)?.is_unsigned_integer() {
        true if value.as_literal().is_none() => Ok(Transformed::yes(cast(value, DataType::Int64))),
        _ => Ok(Transformed::no(value)),
    };
    let is_changed = match &mut expression {
        Expr::BinaryExpr(both) if both.op.is_numerical_operators() => {
            return expression.map_children(sign);
        }
        Expr::Negative(_) => return expression.map_children(sign),
        Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field })
            if field.data_type().is_decimal() && expr.get_type(inputs)?.is_string() =>
        {
            // The mark of a user's cast.
            **expr = Check::Digits.of([(**expr).clone()]);
            true
        }
        Expr::Case(case) => read_texts(case, inputs)?,
        _ => false,
    };
    Ok(Transformed::new_transformed(expression, is_changed))
}

/// Reads constant texts among numbers as numbers. DataFusion would turn the numbers into texts.
fn read_texts(
    Case { when_then_expr, else_expr, .. }: &mut Case,
    inputs: &DFSchema,
) -> Result<bool> {
    let (mut texts, mut number) = (Vec::new(), None);
    for result in when_then_expr.iter_mut().map(|(_, result)| result).chain(else_expr) {
        match result.get_type(inputs)? {
            of if of.is_numeric() => number = Some(of),
            of if of.is_string() && result.any_column_refs() => return Ok(false),
            of if of.is_string() => texts.push(result),
            _ => {}
        }
    }
    let Some(number) = number.filter(|_| !texts.is_empty()) else { return Ok(false) };
    texts.into_iter().for_each(|text| **text = cast((**text).clone(), number.clone()));
    Ok(true)
}

/// Runs after DataFusion has added its casts.
pub(super) fn check(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let may_give_null = matches!(expression, Expr::TryCast(_));
    let (value, to) = match &mut expression {
        Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) => {
            (&mut **expr, field.data_type())
        }
        Expr::WindowFunction(call) if matches!(call.fun.name(), "lag" | "lead") => {
            check_default(&call.params.args, inputs)?;
            return Ok(Transformed::no(expression));
        }
        _ => return Ok(Transformed::no(expression)),
    };
    let from = value.get_type(inputs)?;
    match *to {
        // It would take one kind of JSON value, and give NULL for the others.
        _ if matches!(from, DataType::Union(..)) => {
            return refuse("a cast of the result of -> at this place. Use ->>");
        }
        DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale)
            if from.is_string() || from.is_floating() =>
        {
            if from.is_string() && !Check::Digits.is(value) {
                *value = Check::Decimals.of([value.clone(), lit(scale)]);
            }
            *value = Check::Plain.of([value.clone()]);
        }
        // The optimiser would drop this cast from a comparison, although it changes values.
        _ if from.is_decimal() || from.is_numeric() && may_give_null => {
            expression = Check::Digits.of([expression]);
        }
        _ => return Ok(Transformed::no(expression)),
    }
    Ok(Transformed::yes(expression))
}

/// `lag` and `lead` cast their default to the type of their values.
fn check_default(arguments: &[Expr], inputs: &DFSchema) -> Result<()> {
    let [value, _, Expr::Literal(default, _)] = arguments else { return Ok(()) };
    let (of, float) = (value.get_type(inputs)?, &DataType::Float64);
    match !of.is_numeric() || default.cast_to(&of)?.cast_to(float)? == default.cast_to(float)? {
        true => Ok(()),
        false => fail(
            ErrorKind::Invalid,
            "the default has more decimals than the values. Cast the values",
        ),
    }
}
