//! The operators that the parser groups differently from PostgreSQL ("Operator Precedence" in its manual).

use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, UnaryOperator};

/// Runs before other rules remove parentheses, or add operators without them.
pub(super) fn check(expression: &Expr) -> ControlFlow<&'static str> {
    match expression {
        // PostgreSQL applies the sign first.
        Expr::UnaryOp { op: UnaryOperator::Minus, expr }
            if matches!(**expr, Expr::BinaryOp { op: BinaryOperator::PGExp, .. }) =>
        {
            Break("a minus sign before ^. Add parentheses")
        }
        // The parser ranks these with `=`, and PostgreSQL with `||`.
        Expr::BinaryOp { left, op, right }
            if is_match(op) && (is_test(left) || is_test(right) || ranks_with_concat(right)) =>
        {
            Break(
                "another operator beside ~ or its relatives. Add parentheses, as in a ~ ('^' || b)",
            )
        }
        _ => Continue(()),
    }
}

fn is_match(operator: &BinaryOperator) -> bool {
    use BinaryOperator::*;
    matches!(operator, PGRegexMatch | PGRegexIMatch | PGRegexNotMatch | PGRegexNotIMatch)
        || matches!(operator, PGLikeMatch | PGILikeMatch | PGNotLikeMatch | PGNotILikeMatch)
}

fn is_test(value: &Expr) -> bool {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    matches!(
        value,
        Expr::BinaryOp { op: Eq | NotEq | Lt | LtEq | Gt | GtEq, .. }
            | Expr::Like { .. }
            | Expr::ILike { .. }
            | Expr::Between { .. }
            | Expr::InList { .. }
            | Expr::InSubquery { .. }
    )
}

fn ranks_with_concat(value: &Expr) -> bool {
    use BinaryOperator::{Divide, Minus, Modulo, Multiply, PGExp, Plus};
    matches!(value, Expr::BinaryOp { op, .. } if !matches!(op, Plus | Minus | Multiply | Divide | Modulo | PGExp))
}
