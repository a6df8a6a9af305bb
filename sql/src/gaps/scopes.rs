//! Handles names that DataFusion would resolve in another scope than PostgreSQL does.

use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::sql::sqlparser::ast::{
    Cte, Distinct, Expr, GroupByExpr, Ident, ObjectNamePart, Query, Select, SelectItem, SetExpr,
    TableAlias, TableFactor, Visit, Visitor, visit_expressions,
};

use super::names::unnamed;
use super::orders::{bare_name, columns, folded, new_name};

/// For a query that may read an outer row.
pub(super) fn check_inner(query: &Query) -> ControlFlow<&'static str> {
    check_body(&query.body)?;
    let tables = query.with.as_ref().map_or(&[][..], |with| &with.cte_tables);
    // DataFusion drops it, but in PostgreSQL its aggregates may group the outer query.
    if tables.iter().enumerate().all(|(at, it)| is_read(it, &tables[at + 1..], &query.body)) {
        Continue(())
    } else {
        Break("a WITH query that its subquery does not read. Leave it out")
    }
}

fn is_read(table: &Cte, later: &[Cte], body: &SetExpr) -> bool {
    let mut search = FindTable(folded(&table.alias.name));
    body.visit(&mut search).is_break() || later.iter().any(|it| it.visit(&mut search).is_break())
}

/// Stops at a table with this name. A function in `FROM` does not count.
struct FindTable(String);

impl Visitor for FindTable {
    type Break = ();

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, args: None, .. } = table
            && let [ObjectNamePart::Identifier(only)] = &name.0[..]
            && folded(only) == self.0
        {
            return Break(());
        }
        Continue(())
    }
}

fn check_body(body: &SetExpr) -> ControlFlow<&'static str> {
    match body {
        SetExpr::SetOperation { left, right, .. } => {
            check_body(left)?;
            check_body(right)
        }
        SetExpr::Select(select) => check_aliases(select),
        _ => Continue(()),
    }
}

/// In PostgreSQL only a plain key means a result column. DataFusion prefers those to the outer row's
/// everywhere.
fn check_aliases(select: &Select) -> ControlFlow<&'static str> {
    let aliases: Vec<_> = select.projection.iter().filter_map(new_name).collect();
    let mut keys = Vec::new();
    if let Some(Distinct::On(distinct)) = &select.distinct {
        keys.extend(distinct);
    }
    if let GroupByExpr::Expressions(groups, _) = &select.group_by {
        // If such a key were misread, its result column would fail for want of it.
        let is_selected = |key: &Expr| columns(&select.projection).any(|it| it == key);
        for key in groups.iter().filter(|key| !is_selected(key)) {
            match key {
                Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) => {
                    keys.extend(sets.iter().flatten());
                }
                other => keys.push(other),
            }
        }
    }
    keys.retain(|key| bare_name(key).is_none());
    keys.into_iter().chain(&select.having).try_for_each(|clause| {
        visit_expressions(clause, |it| match it {
            Expr::Identifier(name) if aliases.contains(&folded(name)) => Break(
                "the name of a result column in HAVING or a computed key of a subquery. Write table.column, or \
                 rename the result column",
            ),
            _ => Continue(()),
        })
    })
}

/// DataFusion gives the computed columns after `UNION` and its relatives the names of those before it. They
/// would hide other columns from `ORDER BY` and `HAVING`.
pub(super) fn name_operands(body: &mut SetExpr) {
    if let SetExpr::SetOperation { left, right, .. } = body {
        name_operands(left);
        name_columns(right);
    }
}

fn name_columns(body: &mut SetExpr) {
    match body {
        SetExpr::SetOperation { left, right, .. } => {
            name_columns(left);
            name_columns(right);
        }
        SetExpr::Query(query) => {
            let tables = query.with.iter_mut().flat_map(|with| &mut with.cte_tables);
            tables.for_each(|table| name_columns(&mut table.query.body));
            name_columns(&mut query.body);
        }
        SetExpr::Select(select) => {
            for (at, item) in select.projection.iter_mut().enumerate() {
                if let Some(expr) = unnamed(item) {
                    let alias = Ident::with_quote('"', format!("column {}", at + 1));
                    *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
                }
            }
        }
        _ => {}
    }
}

/// For a subquery in `FROM` without a name. Its columns would keep the names of their tables, or have none, and
/// `HAVING` would prefer the result columns.
pub(super) fn table_alias(number: usize) -> TableAlias {
    let name = Ident::with_quote('"', format!("subquery {number}"));
    TableAlias { explicit: true, name, columns: Vec::new(), at: None }
}
