//! The names of result columns, and the keys that refer to those columns.

use std::ops::ControlFlow::{Break, Continue};

use datafusion::sql::sqlparser::ast::{
    Distinct, Expr, GroupByExpr, Ident, OrderBy, OrderByKind, Query, Select, SelectItem, SetExpr,
    Value,
};

use super::{Translated, number};

pub(crate) fn folded(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_lowercase() }
}

/// The name of a column, without its table.
pub(crate) fn column(value: &Expr) -> Option<String> {
    match value {
        Expr::Identifier(name) => Some(folded(name)),
        Expr::CompoundIdentifier(path) => path.last().map(folded),
        _ => None,
    }
}

/// Names the column of `count(*)` or `key::text` as drivers expect: `count` and `key`. Other computed columns,
/// and those that would share a name, get their text. DataFusion's names would show our translations.
pub(super) fn assign(items: &mut [SelectItem]) {
    let is_single = |name: &String, among: &[Option<String>]| {
        among.iter().flatten().filter(|it| *it == name).count() == 1
    };
    let names: Vec<_> = items.iter().map(of_item).collect();
    let choose = |(item, name): (&SelectItem, &Option<String>)| {
        let formula = unnamed(item)?;
        Some(name.clone().filter(|it| is_single(it, &names)).unwrap_or_else(|| formula.to_string()))
    };
    let chosen: Vec<_> = items.iter().zip(&names).map(choose).collect();
    for (item, name) in items.iter_mut().zip(&chosen) {
        if let (Some(expr), Some(name)) = (unnamed(item), name)
            && is_single(name, &chosen)
        {
            let alias = Ident::with_quote('"', name);
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
        }
    }
}

/// The value of a computed column without `AS`.
fn unnamed(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(value) if column(value).is_none() => Some(value),
        _ => None,
    }
}

fn of_item(item: &SelectItem) -> Option<String> {
    match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(folded(alias)),
        SelectItem::UnnamedExpr(value) => implied(value),
        _ => None,
    }
}

fn implied(value: &Expr) -> Option<String> {
    match value {
        Expr::Nested(expr) | Expr::Cast { expr, .. } => implied(expr),
        Expr::Function(call) => call.name.0.last()?.as_ident().map(folded),
        Expr::Extract { .. } => Some("extract".into()),
        other => column(other),
    }
}

/// The result columns with known positions. A wildcard ends them.
fn columns(items: &[SelectItem]) -> impl Iterator<Item = &Expr> {
    items.iter().map_while(|item| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    })
}

/// Writes a position for a sort key that repeats a result column. In `sum(bytes) AS bytes .. ORDER BY
/// sum(bytes)`, DataFusion would take `bytes` for the result.
pub(super) fn number_sort_keys(query: &mut Query) {
    let (SetExpr::Select(select), Some(OrderBy { kind: OrderByKind::Expressions(keys), .. })) =
        (&*query.body, &mut query.order_by)
    else {
        return;
    };
    for key in keys.iter_mut().map(|key| &mut key.expr) {
        // A name or a number means a column of the result.
        if !matches!(key, Expr::Identifier(_) | Expr::Value(_))
            && let Some(at) = columns(&select.projection).position(|it| it == key)
        {
            *key = number(at + 1);
        }
    }
}

/// Writes the column for the 1 of `ROLLUP (1)` and `DISTINCT ON (1)`. DataFusion would take it for a constant.
pub(super) fn replace_positions(select: &mut Select) -> Translated {
    let mut keys: Vec<&mut Expr> = Vec::new();
    if let Some(Distinct::On(distinct)) = &mut select.distinct {
        keys.extend(distinct);
    }
    if let GroupByExpr::Expressions(groups, _) = &mut select.group_by {
        for group in groups {
            if let Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) = group {
                keys.extend(sets.iter_mut().flatten());
            }
        }
    }
    for key in keys {
        if let Expr::Value(literal) = key
            && let Value::Number(digits, _) = &literal.value
        {
            let at = digits.parse::<usize>().ok().and_then(|it| it.checked_sub(1));
            let Some(column) = at.and_then(|at| columns(&select.projection).nth(at)) else {
                return Break("a position after * or beyond the result columns. Write the column");
            };
            *key = column.clone();
        }
    }
    Continue(())
}
