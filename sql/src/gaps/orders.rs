//! The keys of `ORDER BY`, `GROUP BY` and `DISTINCT ON`.

use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::sql::sqlparser::ast::{
    DataType, Distinct, Expr, Function, FunctionArgumentClause, FunctionArguments, GroupByExpr,
    Ident, OrderBy, OrderByKind, Query, Select, SelectItem, SetExpr, TableFactor, Value,
    visit_expressions,
};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::parser::Parser;

use super::casts::{cast, number_in};

/// Removes the parentheses of `(SELECT ..) ORDER BY .. LIMIT ..`. As in PostgreSQL, the clauses within and
/// after them belong to one query.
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

/// The result columns with known positions. A wildcard ends them.
pub(super) fn columns(items: &[SelectItem]) -> impl Iterator<Item = &Expr> {
    items.iter().map_while(|item| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    })
}

/// Writes the column for the 1 of `ROLLUP (1)` and `DISTINCT ON (1)`. DataFusion would take it for a constant.
pub(super) fn name_positions(select: &mut Select) -> ControlFlow<&'static str> {
    if matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if !keys.is_empty()) {
        select.projection.iter_mut().for_each(hide_integer);
    }
    let items = &select.projection;
    let values: Vec<_> = columns(items).cloned().collect();
    if let Some(Distinct::On(keys)) = &mut select.distinct {
        // There a name means a column of the result first.
        let name = |(item, value): (&SelectItem, &Expr)| match item {
            SelectItem::ExprWithAlias { alias, .. } => Expr::Identifier(alias.clone()),
            _ => value.clone(),
        };
        replace_positions(keys, &items.iter().zip(&values).map(name).collect::<Vec<_>>())?;
    }
    let GroupByExpr::Expressions(keys, _) = &mut select.group_by else { return Continue(()) };
    let has_keys = !keys.is_empty();
    flatten_lists(keys);
    if has_keys && keys.is_empty() {
        return Break("GROUP BY (). Leave it out, and select an aggregate");
    }
    keys.iter_mut().try_for_each(|key| match key {
        Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) => {
            sets.iter_mut().for_each(flatten_lists);
            sets.iter_mut().try_for_each(|set| replace_positions(set, &values))
        }
        other => ensure_no_plus(other),
    })
}

/// In PostgreSQL `GROUP BY (a, b)` has two keys. DataFusion would group by one row.
fn flatten_lists(keys: &mut Vec<Expr>) {
    fn parts(key: Expr) -> Vec<Expr> {
        match key {
            Expr::Tuple(keys) => keys.into_iter().flat_map(parts).collect(),
            Expr::Nested(key) => parts(*key),
            other => vec![other],
        }
    }
    *keys = parts(Expr::Tuple(std::mem::take(keys)));
}

/// Writes `ORDER BY 1` for `ORDER BY (1)`. DataFusion would sort by a constant.
pub(super) fn bare_positions(query: &mut Query) {
    let Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) = &mut query.order_by else {
        return;
    };
    for key in
        keys.iter_mut().map(|key| &mut key.expr).filter(|key| ensure_no_plus(key).is_continue())
    {
        if let Some(at) = number_in(key).filter(|it| it.parse::<usize>().is_ok()) {
            *key = Expr::value(Value::Number(at, false));
        }
    }
}

/// For `1 AS g .. GROUP BY g`, DataFusion would group by the first column.
fn hide_integer(item: &mut SelectItem) {
    if let SelectItem::ExprWithAlias { expr, .. } = item
        && number_in(expr).is_some_and(|it| it.parse::<i64>().is_ok())
    {
        *expr = cast(expr.clone(), DataType::BigInt(None));
    }
}

/// `+1` is a constant in PostgreSQL.
fn ensure_no_plus(key: &Expr) -> ControlFlow<&'static str> {
    if number_in(key).is_some() && key.to_string().contains('+') {
        Break("a plus sign before a position. Leave it out")
    } else {
        Continue(())
    }
}

/// Refuses `array_agg(a ORDER BY 1)`. The 1 is a constant in PostgreSQL, and a column of the table in
/// DataFusion.
pub(super) fn check_call(expression: &Expr) -> ControlFlow<&'static str> {
    let Expr::Function(Function { args: FunctionArguments::List(list), .. }) = expression else {
        return Continue(());
    };
    let has_number = |clause: &FunctionArgumentClause| matches!(clause, FunctionArgumentClause::OrderBy(keys) if keys.iter().any(|key| number_in(&key.expr).is_some()));
    if list.clauses.iter().any(has_number) {
        Break("a number in the ORDER BY of an aggregate. Write the column")
    } else {
        Continue(())
    }
}

fn replace_positions(keys: &mut [Expr], columns: &[Expr]) -> ControlFlow<&'static str> {
    for key in keys {
        ensure_no_plus(key)?;
        if let Some(at) = number_in(key).and_then(|it| it.parse::<usize>().ok()) {
            let Some(column) = at.checked_sub(1).and_then(|at| columns.get(at)) else {
                return Break("a position after * or beyond the result columns. Write the column");
            };
            *key = column.clone();
        }
    }
    Continue(())
}

/// Writes `ORDER BY 1` for an expression of `SELECT DISTINCT`. DataFusion does not find it under a column's
/// name.
pub(super) fn number_sort_keys(query: &mut Query) {
    let (SetExpr::Select(select), Some(OrderBy { kind: OrderByKind::Expressions(keys), .. })) =
        (&*query.body, &mut query.order_by)
    else {
        return;
    };
    for key in keys.iter_mut().filter(|_| select.distinct == Some(Distinct::Distinct)) {
        // A name or a number means a column of the result.
        if !matches!(key.expr, Expr::Identifier(_) | Expr::Value(_) | Expr::Nested(_))
            && let Some(at) = columns(&select.projection).position(|it| *it == key.expr)
        {
            key.expr = Expr::value(Value::Number((at + 1).to_string(), false));
        }
    }
}

/// In PostgreSQL only a plain name means a column of the result. DataFusion prefers those within expressions
/// too, as in `SELECT -a AS a .. ORDER BY a + 1`. So such a key becomes a column, which an outer query leaves
/// out.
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

pub(super) fn folded(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_lowercase() }
}

/// The name of a column, without its table.
pub(super) fn column(value: &Expr) -> Option<String> {
    match value {
        Expr::Identifier(name) => Some(folded(name)),
        Expr::CompoundIdentifier(path) => path.last().map(folded),
        _ => None,
    }
}

/// The name of a key that may mean a result column.
pub(super) fn bare_name(key: &Expr) -> Option<String> {
    match key {
        Expr::Identifier(name) => Some(folded(name)),
        Expr::Nested(inner) => bare_name(inner),
        _ => None,
    }
}

/// The alias of a result column.
pub(super) fn new_name(item: &SelectItem) -> Option<String> {
    let SelectItem::ExprWithAlias { alias, .. } = item else { return None };
    Some(folded(alias))
}

/// Whether a key is more than a plain name, and has one of the names.
fn reads_any(key: &Expr, names: &[String]) -> bool {
    let search = |value: &Expr| {
        if column(value).is_some_and(|name| names.contains(&name)) {
            Break(())
        } else {
            Continue(())
        }
    };
    bare_name(key).is_none() && visit_expressions(key, search).is_break()
}
