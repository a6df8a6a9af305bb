//! Literals of intervals. DataFusion pastes their sign, text and unit together, and then reads the result.

use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::sql::sqlparser::ast::DateTimeField::{Day, Hour, Minute, Month, Second, Year};
use datafusion::sql::sqlparser::ast::{Expr, Interval, UnaryOperator, Value};

use crate::spelling;

pub(super) fn adapt(expression: &mut Expr) -> ControlFlow<&'static str> {
    match expression {
        // The sign would count only for the hour of `'1 hour 30 minutes'`.
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } if matches!(**expr, Expr::Interval(_)) => {
            **expr = Expr::Nested(expr.clone());
            Continue(())
        }
        Expr::Interval(interval) => check(interval),
        _ => Continue(()),
    }
}

fn check(interval: &Interval) -> ControlFlow<&'static str> {
    let text = match &*interval.value {
        Expr::Value(literal) if !matches!(literal.value, Value::DoubleQuotedString(_)) => {
            literal.clone().into_string()
        }
        _ => None,
    };
    // In PostgreSQL, `interval - 1` reads a column.
    let Some(text) = text else {
        return Break(
            "interval without a text in quotes. Put a column of that name in double quotes",
        );
    };
    let precision = interval.leading_precision.or(interval.fractional_seconds_precision);
    // A window's frame would ignore both.
    if interval.last_field.is_some() || precision.is_some() {
        return Break("TO or a precision after an interval. Write interval '1 day 2 hours'");
    }
    match interval.leading_field {
        None | Some(Second) => spelling::check_fractions(&text),
        Some(Year | Month | Day | Hour | Minute) if text.parse::<i64>().is_ok() => Continue(()),
        // PostgreSQL drops the parts below the unit, and takes another unit for the name of the column.
        Some(_) => Break("this unit after the quotes of an interval. Write interval '1.5 days'"),
    }
}
