//! Refuses the clauses that DataFusion accepts, and then ignores or takes for others.

use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, NamedWindowExpr, Query, Select, SetExpr, SetOperator, SetQuantifier,
    Statement, TableFactor, Visit, Visitor, WindowType, visit_expressions,
};

use crate::error::refuse;

/// Maximum number of levels of `+`, `-` and `*`. Each becomes a call, which takes much of the stack.
const MAX_ARITHMETIC_DEPTH: usize = 200;

const EXTENDED_WINDOW: &str = "a window that builds on another. Write OVER w, or the whole window";

pub(crate) fn check(statement: &Statement) -> Result<()> {
    statement.visit(&mut Checker { depth: 0 }).break_value().map_or(Ok(()), refuse)
}

struct Checker {
    /// The arithmetic operators around the current expression.
    depth: usize,
}

fn is_arithmetic(expression: &Expr) -> bool {
    use BinaryOperator::{Minus, Multiply, Plus};
    matches!(expression, Expr::BinaryOp { op: Plus | Minus | Multiply, .. })
}

impl Visitor for Checker {
    /// The construct that is refused, and advice.
    type Break = &'static str;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Self::Break> {
        check_sets(&query.body)?;
        visit_expressions(&query.order_by, |key| match key {
            Expr::Function(call) if matches!(call.over, Some(WindowType::NamedWindow(_))) => {
                Break("the name of a window in ORDER BY. Write the whole window")
            }
            _ => Continue(()),
        })
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<Self::Break> {
        select.named_window.iter().try_for_each(|definition| match &definition.1 {
            NamedWindowExpr::WindowSpec(window) if window.window_name.is_none() => Continue(()),
            _ => Break(EXTENDED_WINDOW),
        })
    }

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<Self::Break> {
        match table {
            TableFactor::Table { sample: Some(_), .. }
            | TableFactor::Derived { sample: Some(_), .. } => {
                Break("TABLESAMPLE. Use WHERE random() < 0.01")
            }
            TableFactor::Table { with_ordinality: true, .. }
            | TableFactor::Function { with_ordinality: true, .. }
            | TableFactor::UNNEST { with_ordinality: true, .. } => {
                Break("WITH ORDINALITY. Use row_number() OVER ()")
            }
            _ => Continue(()),
        }
    }

    fn pre_visit_expr(&mut self, expression: &Expr) -> ControlFlow<Self::Break> {
        self.depth += usize::from(is_arithmetic(expression));
        match expression {
            _ if self.depth > MAX_ARITHMETIC_DEPTH => Break(
                "arithmetic that is nested more than 200 times. Group long sums in parentheses",
            ),
            Expr::SimilarTo { .. } => Break("SIMILAR TO. Use LIKE, or ~ with a regular expression"),
            Expr::Function(call)
                if let Some(WindowType::WindowSpec(window)) = &call.over
                    && window.window_name.is_some() =>
            {
                Break(EXTENDED_WINDOW)
            }
            _ => Continue(()),
        }
    }

    fn post_visit_expr(&mut self, expression: &Expr) -> ControlFlow<Self::Break> {
        self.depth -= usize::from(is_arithmetic(expression));
        Continue(())
    }
}

fn check_sets(body: &SetExpr) -> ControlFlow<&'static str> {
    let SetExpr::SetOperation { op, set_quantifier, left, right } = body else {
        return Continue(());
    };
    if *op != SetOperator::Union && *set_quantifier == SetQuantifier::All {
        return Break("EXCEPT ALL and INTERSECT ALL. Leave out ALL");
    }
    check_sets(left)?;
    check_sets(right)
}
