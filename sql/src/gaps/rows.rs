//! Compares rows such as `(a, b)` field by field. DataFusion would take a `NULL` in a row for a value.

use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::sql::sqlparser::ast::BinaryOperator::{
    self, And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or,
};
use datafusion::sql::sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments};

/// An order nests its comparisons once for each field.
const MAX_FIELDS: usize = 32;

fn fields(row: &Expr) -> Option<Vec<&Expr>> {
    match row {
        Expr::Nested(inner) => fields(inner),
        Expr::Tuple(fields) => Some(fields.iter().collect()),
        Expr::Function(call) if call.name.to_string().eq_ignore_ascii_case("row") => {
            let FunctionArguments::List(list) = &call.args else { return None };
            let values = list.args.iter().map(|argument| match argument {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value),
                _ => None,
            });
            values.collect()
        }
        _ => None,
    }
}

/// Refuses `t.*` as a value, which DataFusion takes for a constant, and a row beside `ANY` or `ALL`, where
/// PostgreSQL lets `NULL` equal `NULL`.
pub(super) fn check(expression: &Expr) -> ControlFlow<&'static str> {
    let is_table = |argument: &FunctionArg| {
        matches!(argument, FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(_)))
    };
    let has_table = match expression {
        Expr::Function(call) => {
            matches!(&call.args, FunctionArguments::List(list) if list.args.iter().any(is_table))
        }
        Expr::AnyOp { left, .. }
        | Expr::AllOp { left, .. }
        | Expr::InSubquery { expr: left, .. }
            if fields(left).is_some() =>
        {
            return Break("a row before ANY, ALL or a subquery. Use IN with a list, or EXISTS");
        }
        other => matches!(other, Expr::QualifiedWildcard(..) | Expr::Wildcard(_)),
    };
    if has_table {
        Break("t.* as a value. Name a column, as in count(t.key)")
    } else {
        Continue(())
    }
}

fn binary(left: Expr, op: &BinaryOperator, right: Expr) -> Expr {
    Expr::Nested(Expr::BinaryOp { left: left.into(), op: op.clone(), right: right.into() }.into())
}

/// A balanced tree, so that a long list takes little of the stack.
fn join(mut tests: Vec<Expr>, op: &BinaryOperator) -> Option<Expr> {
    if tests.len() < 2 {
        return tests.pop();
    }
    let second = tests.split_off(tests.len() / 2);
    Some(binary(join(tests, op)?, op, join(second, op)?))
}

fn compare(left: &Expr, op: &BinaryOperator, right: &Expr) -> Option<Expr> {
    let left = fields(left)?;
    let right = fields(right)?;
    let is_flat = left.iter().chain(&right).all(|field| fields(field).is_none());
    if left.len() != right.len() || left.len() > MAX_FIELDS || !is_flat {
        return None;
    }
    let test = |at: usize, op| binary(left[at].clone(), op, right[at].clone());
    let strict = match op {
        Eq => return join((0..left.len()).map(|at| test(at, op)).collect(), &And),
        NotEq => return join((0..left.len()).map(|at| test(at, op)).collect(), &Or),
        Lt | LtEq => &Lt,
        Gt | GtEq => &Gt,
        _ => return None,
    };
    let last = left.len().checked_sub(1)?;
    let before = |rest, at| binary(test(at, strict), &Or, binary(test(at, &Eq), &And, rest));
    Some((0..last).rev().fold(test(last, op), before))
}

pub(super) fn adapt(expression: &mut Expr) -> ControlFlow<&'static str> {
    let is_row = |value: &Expr| fields(value).is_some();
    let expanded = match &*expression {
        Expr::BinaryOp { left, op, right } if is_row(left) || is_row(right) => {
            compare(left, op, right)
        }
        Expr::InList { expr, list, negated } if is_row(expr) => {
            let (op, between) = if *negated { (&NotEq, &And) } else { (&Eq, &Or) };
            let tests: Option<_> = list.iter().map(|row| compare(expr, op, row)).collect();
            tests.and_then(|tests| join(tests, between))
        }
        Expr::Between { expr, .. } | Expr::IsNull(expr) | Expr::IsNotNull(expr) if is_row(expr) => {
            None
        }
        _ => return Continue(()),
    };
    match expanded {
        Some(expanded) => *expression = expanded,
        None => return Break("this use of a row such as (a, b). Compare its fields"),
    }
    Continue(())
}
