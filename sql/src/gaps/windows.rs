//! Refuses a window that builds on another. DataFusion ignores the `w` in `OVER (w ORDER BY x)`.

use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::sql::sqlparser::ast::{Expr, NamedWindowExpr, Select, WindowType};

const ADVICE: &str = "a window that builds on another. Write OVER w, or the whole window";

pub(super) fn check_call(expression: &Expr) -> ControlFlow<&'static str> {
    if let Expr::Function(call) = expression
        && let Some(WindowType::WindowSpec(window)) = &call.over
        && window.window_name.is_some()
    {
        return Break(ADVICE);
    }
    Continue(())
}

pub(super) fn check_definitions(select: &Select) -> ControlFlow<&'static str> {
    select.named_window.iter().try_for_each(|definition| match &definition.1 {
        NamedWindowExpr::WindowSpec(window) if window.window_name.is_none() => Continue(()),
        NamedWindowExpr::WindowSpec(_) | NamedWindowExpr::NamedWindow(_) => Break(ADVICE),
    })
}
