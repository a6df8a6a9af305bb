//! Refuses the clauses of calls that DataFusion ignores, such as the `w` in `OVER (w ORDER BY x)`.

use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::sql::sqlparser::ast::{
    DuplicateTreatment, Expr, FunctionArguments, Ident, NamedWindowExpr, Select, Visit, WindowType,
    visit_expressions,
};

const ADVICE: &str = "a window that builds on another. Write OVER w, or the whole window";

/// The aggregates that obey `DISTINCT`, fail for it, or give the same result with it.
const TAKE_DISTINCT: &str = "array_agg avg bit_and bit_or bool_and bool_or count max median min stddev stddev_pop \
    stddev_samp string_agg sum var_pop var_samp";

pub(super) fn check_call(expression: &Expr) -> ControlFlow<&'static str> {
    let Expr::Function(call) = expression else { return Continue(()) };
    if matches!(&call.over, Some(WindowType::WindowSpec(it)) if it.window_name.is_some()) {
        return Break(ADVICE);
    }
    if let FunctionArguments::List(list) = &call.args
        && list.duplicate_treatment == Some(DuplicateTreatment::Distinct)
        && !TAKE_DISTINCT.split(' ').any(|it| call.name.to_string().eq_ignore_ascii_case(it))
    {
        return Break("DISTINCT in this call. Use SELECT DISTINCT in a subquery");
    }
    Continue(())
}

/// DataFusion looks up names only in the result columns, and there also within subqueries.
pub(super) fn ensure_no_name(part: &impl Visit) -> ControlFlow<&'static str> {
    visit_expressions(part, |it| match it {
        Expr::Function(call) if matches!(call.over, Some(WindowType::NamedWindow(_))) => {
            Break("the name of a window at this place. Write the whole window")
        }
        _ => Continue(()),
    })
}

pub(super) fn check_definitions(select: &Select) -> ControlFlow<&'static str> {
    ensure_no_name(&select.distinct)?;
    if !select.named_window.is_empty() {
        visit_expressions(&select.projection, |it| match it {
            Expr::Subquery(subquery)
            | Expr::Exists { subquery, .. }
            | Expr::InSubquery { subquery, .. } => ensure_no_name(subquery),
            _ => Continue(()),
        })?;
    }
    select.named_window.iter().try_for_each(|definition| match &definition.1 {
        NamedWindowExpr::WindowSpec(window) if window.window_name.is_none() => Continue(()),
        NamedWindowExpr::WindowSpec(_) | NamedWindowExpr::NamedWindow(_) => Break(ADVICE),
    })?;
    // In PostgreSQL, its aggregates and series count all the same.
    if !select.named_window.iter().all(|it| is_used(&it.0, select)) {
        // The call that builds on it is the better reason.
        visit_expressions(&select.projection, check_call)?;
        return Break("a window that no result column uses. Leave it out, or spell its name alike");
    }
    Continue(())
}

fn is_used(window: &Ident, select: &Select) -> bool {
    let search = visit_expressions(&select.projection, |it| match it {
        Expr::Function(call) if matches!(&call.over, Some(WindowType::NamedWindow(name)) if name == window) => {
            Break(())
        }
        _ => Continue(()),
    });
    search.is_break()
}
