//! Handles set-returning functions in the select list.

use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::sql::sqlparser::ast::{Distinct, Expr, Select, visit_expressions};

use super::fill;

/// DataFusion gives one array for these.
const ARRAY_FUNCTIONS: [&str; 2] = ["generate_series", "json_object_keys"];

fn calls(expression: &Expr, names: &[&str]) -> bool {
    matches!(expression, Expr::Function(call) if names.contains(&&*call.name.to_string().to_lowercase().replace('"', "")))
}

pub(super) fn adapt(expression: &mut Expr) -> ControlFlow<&'static str> {
    if calls(expression, &ARRAY_FUNCTIONS) {
        let Some(rows) = fill("unnest($1)", &[expression]) else {
            return Break("this call outside of FROM");
        };
        *expression = rows;
    }
    Continue(())
}

/// PostgreSQL may choose the distinct rows before it multiplies them.
pub(super) fn check(select: &Select) -> ControlFlow<&'static str> {
    if !matches!(select.distinct, Some(Distinct::On(_))) {
        return Continue(());
    }
    visit_expressions(&select.projection, |value| {
        if calls(value, &ARRAY_FUNCTIONS) || calls(value, &["unnest"]) {
            Break(
                "DISTINCT ON beside a function that gives several rows. Put one of them into a subquery",
            )
        } else {
            Continue(())
        }
    })
}
