//! The keys of `ORDER BY`.

use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::sql::sqlparser::ast::{
    Distinct, Expr, Ident, OrderBy, OrderByKind, Query, SelectItem, SetExpr, TableFactor, Value,
    visit_expressions,
};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::parser::Parser;

/// Removes the parentheses of `(SELECT ..) ORDER BY .. LIMIT ..`. As in PostgreSQL, the clauses within and after
/// them belong to one query.
pub(super) fn flatten(query: &mut Query) -> ControlFlow<&'static str> {
    fn merge<T>(outer: &mut Option<T>, inner: &mut Option<T>) -> ControlFlow<&'static str> {
        if outer.is_some() && inner.is_some() {
            return Break(
                "WITH, ORDER BY or limits on both sides of a parenthesis. Write them in one place",
            );
        }
        *outer = outer.take().or(inner.take());
        Continue(())
    }
    while let SetExpr::Query(inner) = &mut *query.body
        && (query.order_by.is_some() || query.limit_clause.is_some())
    {
        merge(&mut query.with, &mut inner.with)?;
        merge(&mut query.order_by, &mut inner.order_by)?;
        merge(&mut query.limit_clause, &mut inner.limit_clause)?;
        merge(&mut query.fetch, &mut inner.fetch)?;
        query.locks.append(&mut inner.locks);
        query.body = inner.body.clone();
    }
    Continue(())
}

/// Writes `ORDER BY 1` for an expression of `SELECT DISTINCT`. DataFusion does not find it under a column's name.
pub(super) fn number_sort_keys(query: &mut Query) {
    let (SetExpr::Select(select), Some(OrderBy { kind: OrderByKind::Expressions(keys), .. })) =
        (&*query.body, &mut query.order_by)
    else {
        return;
    };
    // A wildcard ends the known positions.
    let columns = select.projection.iter().map_while(|item| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    });
    for key in keys.iter_mut().filter(|_| select.distinct == Some(Distinct::Distinct)) {
        // A name or a number means a column of the result.
        if !matches!(key.expr, Expr::Identifier(_) | Expr::Value(_) | Expr::Nested(_))
            && let Some(at) = columns.clone().position(|it| *it == key.expr)
        {
            key.expr = Expr::value(Value::Number((at + 1).to_string(), false));
        }
    }
}

/// In PostgreSQL only a plain name means a column of the result. DataFusion prefers those within expressions too,
/// as in `SELECT -a AS a .. ORDER BY a + 1`. So such a key becomes a column, which an outer query leaves out.
pub(super) fn select_hidden_keys(query: &mut Query) -> ControlFlow<&'static str> {
    let (SetExpr::Select(select), Some(OrderBy { kind: OrderByKind::Expressions(keys), .. })) =
        (&mut *query.body, &mut query.order_by)
    else {
        return Continue(());
    };
    let aliases: Vec<_> = select.projection.iter().filter_map(new_name).collect();
    let mut hidden = Vec::new();
    for key in keys.iter_mut().map(|key| &mut key.expr).filter(|key| reads_any(key, &aliases)) {
        if select.distinct == Some(Distinct::Distinct) {
            return Break("this ORDER BY with DISTINCT. Sort by the name of a result column");
        }
        let alias = Ident::with_quote('"', format!("sort key {}", hidden.len()));
        let expr = std::mem::replace(key, Expr::Identifier(alias.clone()));
        hidden.push(alias.to_string());
        select.projection.push(SelectItem::ExprWithAlias { expr, alias });
    }
    if hidden.is_empty() {
        return Continue(());
    }
    let text = format!("SELECT * EXCEPT ({}) FROM (SELECT 1)", hidden.join(", "));
    enclose(query, &text)
        .map_or(Break("this ORDER BY. Give the result columns other names"), Continue)
}

/// Makes a query the only table of another.
fn enclose(query: &mut Query, outer: &str) -> Option<()> {
    let mut outer = Parser::new(&GenericDialect).try_with_sql(outer).ok()?.parse_query().ok()?;
    let SetExpr::Select(select) = &mut *outer.body else { return None };
    let TableFactor::Derived { subquery, .. } = &mut select.from.first_mut()?.relation else {
        return None;
    };
    std::mem::swap(query, subquery);
    *query = *outer;
    Some(())
}

fn folded(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_lowercase() }
}

/// The name of a column, without its table.
fn column(value: &Expr) -> Option<String> {
    match value {
        Expr::Identifier(name) => Some(folded(name)),
        Expr::CompoundIdentifier(path) => path.last().map(folded),
        _ => None,
    }
}

/// The alias of a result column.
fn new_name(item: &SelectItem) -> Option<String> {
    let SelectItem::ExprWithAlias { alias, .. } = item else { return None };
    Some(folded(alias))
}

/// Whether a key is more than a plain name, and has one of the names.
fn reads_any(key: &Expr, names: &[String]) -> bool {
    let search = |value: &Expr| match column(value).is_some_and(|name| names.contains(&name)) {
        true => Break(()),
        false => Continue(()),
    };
    match key {
        Expr::Identifier(_) => false,
        Expr::Nested(inner) => reads_any(inner, names),
        other => visit_expressions(other, search).is_break(),
    }
}
