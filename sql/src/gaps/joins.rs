//! `USING` and `NATURAL`. DataFusion does not merge their columns: a plain name means the left table's column, and
//! `*` keeps the column of the table whose name sorts first, at that table's place.

use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::sql::sqlparser::ast::{
    ExceptSelectItem, Expr, Ident, Join, JoinConstraint, JoinOperator, ObjectName, Select,
    SelectItem, SelectItemQualifiedWildcardKind, SetExpr, TableFactor, TableWithJoins,
    WildcardAdditionalOptions,
};

/// The `USING` or `NATURAL` of a join, and whether each row has a left side.
fn merge_of(join: &Join) -> Option<(&JoinConstraint, bool)> {
    use JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
    let (constraint, has_left) = match &join.join_operator {
        Join(it) | Inner(it) | Left(it) | LeftOuter(it) => (it, true),
        Right(it) | RightOuter(it) | FullOuter(it) => (it, false),
        _ => return None,
    };
    matches!(constraint, JoinConstraint::Using(_) | JoinConstraint::Natural)
        .then_some((constraint, has_left))
}

fn tables(from: &TableWithJoins) -> impl Iterator<Item = &TableFactor> {
    std::iter::once(&from.relation).chain(from.joins.iter().map(|join| &join.relation))
}

/// All joins, also those in parentheses.
fn joins(from: &TableWithJoins) -> Vec<&Join> {
    let nested = tables(from).flat_map(|table| match table {
        TableFactor::NestedJoin { table_with_joins, .. } => joins(table_with_joins),
        _ => Vec::new(),
    });
    nested.chain(&from.joins).collect()
}

pub(super) fn merges(from: &TableWithJoins) -> impl Iterator<Item = (&JoinConstraint, bool)> {
    joins(from).into_iter().filter_map(merge_of)
}

fn name_of(table: &TableFactor) -> Option<&Ident> {
    match table {
        TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. } => Some(&alias.name),
        TableFactor::Table { name, args: None, .. } => name.0.last()?.as_ident(),
        _ => None,
    }
}

/// `table.*`, without some columns.
fn wildcard(table: &TableFactor, without: &[Ident]) -> Option<SelectItem> {
    let opt_except = without.split_first().map(|(first, rest)| ExceptSelectItem {
        first_element: first.clone(),
        additional_elements: rest.to_vec(),
    });
    let table = SelectItemQualifiedWildcardKind::ObjectName(vec![name_of(table)?.clone()].into());
    Some(SelectItem::QualifiedWildcard(
        table,
        WildcardAdditionalOptions { opt_except, ..<_>::default() },
    ))
}

/// The columns of a `USING`, as they are stored. `EXCEPT` does not fold the case of names.
fn keys_of(join: &Join) -> Option<Vec<Ident>> {
    let (JoinConstraint::Using(names), _) = merge_of(join)? else { return None };
    let fold = |name: &ObjectName| {
        let Ident { value, quote_style, .. } = name.0.last()?.as_ident()?;
        let value = if quote_style.is_some() { value.clone() } else { value.to_ascii_lowercase() };
        Some(Ident::with_quote('"', value))
    };
    names.iter().map(fold).collect()
}

/// What `*` stands for. `None` unless only the first joins merge columns, and all of them the same: otherwise the
/// text does not tell which table has a column.
fn expand(from: &TableWithJoins) -> Option<Vec<SelectItem>> {
    let keys = from.joins.first().and_then(keys_of).unwrap_or_default();
    let merging =
        from.joins.iter().take_while(|join| keys_of(join).as_ref() == Some(&keys)).count();
    if from.joins[merging..].iter().any(|join| merge_of(join).is_some()) {
        return None;
    }
    let first = name_of(&from.relation)?;
    let merged = keys.iter().map(|key| {
        Some(SelectItem::UnnamedExpr(Expr::CompoundIdentifier(vec![first.clone(), key.clone()])))
    });
    let rest = tables(from).enumerate();
    merged
        .chain(rest.map(|(at, table)| wildcard(table, if at <= merging { &keys } else { &[] })))
        .collect()
}

/// Runs after the inner queries. `has_merge` remembers theirs, since DataFusion applies them to an outer `*` too.
pub(super) fn adapt(body: &mut SetExpr, has_merge: &mut bool) -> ControlFlow<&'static str> {
    match body {
        SetExpr::SetOperation { left, right, .. } => {
            adapt(left, has_merge)?;
            adapt(right, has_merge)
        }
        SetExpr::Select(select) => adapt_select(select, has_merge),
        _ => Continue(()),
    }
}

fn adapt_select(select: &mut Select, has_merge: &mut bool) -> ControlFlow<&'static str> {
    let own: Vec<_> = select.from.iter().flat_map(merges).collect();
    *has_merge |= !own.is_empty();
    if own.iter().any(|(_, has_left)| !has_left) {
        return Break(
            "USING or NATURAL in a RIGHT or FULL JOIN. Use ON, and coalesce(a.key, b.key)",
        );
    }
    let is_star = |item: &SelectItem| matches!(item, SelectItem::Wildcard(_));
    let is_join = select.from.len() > 1 || select.from.iter().any(|it| !joins(it).is_empty());
    if !*has_merge || !is_join || !select.projection.iter().any(is_star) {
        return Continue(());
    }
    let plain = SelectItem::Wildcard(WildcardAdditionalOptions::default());
    let all: Option<Vec<_>> = select.from.iter().map(expand).collect();
    let mut stars = select.projection.iter().enumerate().filter(|(_, item)| is_star(item));
    match (all, stars.next(), stars.next()) {
        (Some(all), Some((at, star)), None) if *star == plain => {
            select.projection.splice(at..=at, all.concat());
            Continue(())
        }
        _ => Break("* with this USING or NATURAL. Name the columns"),
    }
}
