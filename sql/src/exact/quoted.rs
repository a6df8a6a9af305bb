//! Texts that become dates, times or intervals.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::{Case, Cast, Expr, ExprSchemable, TryCast, cast, lit};

use super::functions::Check;
use super::parameters::{is_time, rank};
use super::{Rewritten, holds};
use crate::error::refuse;

/// DataFusion gives all operands of `BETWEEN`, `IN` and `CASE x` one type. PostgreSQL types each comparison: beside
/// a date, a text loses its hours. Only the items of `IN` that have no columns share a type.
pub(super) fn prepare(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let is_list = matches!(expression, Expr::InList(_));
    let (tested, others): (&Expr, Vec<&mut Expr>) = match &mut expression {
        Expr::Between(test) => (&test.expr, vec![&mut test.low, &mut test.high]),
        Expr::InList(test) => (&test.expr, test.list.iter_mut().collect()),
        Expr::Case(Case { expr: Some(value), when_then_expr, .. }) => {
            (value, when_then_expr.iter_mut().map(|(key, _)| &mut **key).collect())
        }
        _ => return Ok(Transformed::no(expression)),
    };
    let types: Vec<_> = others.iter().map(|it| it.get_type(inputs)).collect::<Result<_>>()?;
    let ranks = || types.iter().filter(|of| is_time(of)).map(rank);
    let own = tested.get_type(inputs)?;
    if own.is_string() && ranks().min() != ranks().max() {
        return refuse("a text that is compared with several kinds of dates and times. Cast it");
    }
    if !is_time(&own) {
        return Ok(Transformed::no(expression));
    }
    let shared = others
        .iter()
        .zip(&types)
        .filter(|(it, of)| is_list && is_time(of) && !it.any_column_refs());
    let to = shared.map(|(_, of)| of).chain([&own]).max_by_key(|of| rank(of)).unwrap_or(&own);
    if ranks().all(|other| other <= rank(to)) {
        return Ok(Transformed::no(expression));
    }
    for (text, _) in others.into_iter().zip(&types).filter(|(_, of)| of.is_string()) {
        *text = cast(std::mem::take(text), to.clone());
    }
    Ok(Transformed::yes(expression))
}

/// Checks their spelling. Runs after DataFusion has added its casts.
pub(super) fn check(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let may_differ = |of: &DataType| {
        matches!(of, DataType::Interval(_) | DataType::Time32(_) | DataType::Time64(_))
    };
    if let Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) =
        &mut expression
        && holds(field.data_type(), may_differ)
        && holds(&expr.get_type(inputs)?, DataType::is_string)
    {
        let like = lit(ScalarValue::try_from(field.data_type())?);
        **expr = Check::Spelling.of([std::mem::take(&mut **expr), like]);
        return Ok(Transformed::yes(expression));
    }
    Ok(Transformed::no(expression))
}
