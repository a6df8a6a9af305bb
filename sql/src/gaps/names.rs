//! The names of result columns without `AS`. Keys and outer queries refer to them, so they must be
//! PostgreSQL's.

use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::sql::sqlparser::ast::{
    AccessExpr, DataType, Distinct, ExactNumberInfo, Expr, Ident, OrderBy, OrderByKind, Query,
    SelectItem, SetExpr, TrimWhereField,
};

use super::orders::{bare_name, column, folded};

/// Stands for the name that `(SELECT * ..)` takes from a table. SQL has no empty names.
const UNKNOWN: &str = "";

/// Names the column of `count(*)` or `key::text`. In place of `?column?` or a shared name, it gives the
/// formula. DataFusion's own names may equal a column's, and it does not always find them for `ORDER BY 1`.
pub(super) fn assign(items: &mut [SelectItem]) {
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

fn is_single(name: &str, among: &[Option<String>]) -> bool {
    among.iter().flatten().filter(|it| *it == name).count() == 1
}

/// Refuses a column that [`assign`] cannot give its name, if the name may matter.
pub(super) fn check(query: &Query) -> ControlFlow<&'static str> {
    let keys = match &query.order_by {
        Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) => &keys[..],
        Some(OrderBy { kind: OrderByKind::All(_), .. }) | None => &[],
    };
    check_body(&query.body, keys.iter().filter_map(|key| bare_name(&key.expr)).collect())
}

fn check_body(body: &SetExpr, mut keys: Vec<String>) -> ControlFlow<&'static str> {
    if let SetExpr::SetOperation { left, right, .. } = body {
        check_body(left, keys)?;
        return check_body(right, Vec::new());
    }
    let SetExpr::Select(select) = body else { return Continue(()) };
    if let Some(Distinct::On(distinct)) = &select.distinct {
        keys.extend(distinct.iter().filter_map(bare_name));
    }
    let names: Vec<_> = select.projection.iter().map(of_item).collect();
    select.projection.iter().filter_map(unnamed).filter_map(implied).try_for_each(|name| {
        match &*name {
            UNKNOWN => Break("(SELECT * ..) as a result column without a name. Add AS"),
            _ if keys.contains(&name) && !is_single(&name, &names) => {
                Break("a key that names several result columns. Rename them with AS")
            }
            _ => Continue(()),
        }
    })
}

/// The value of a computed column without `AS`.
pub(super) fn unnamed(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(value) if column(value).is_none() => Some(value),
        _ => None,
    }
}

fn of_item(item: &SelectItem) -> Option<String> {
    match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(folded(alias)),
        SelectItem::UnnamedExpr(value) => implied(value),
        SelectItem::ExprWithAliases { .. }
        | SelectItem::Wildcard(_)
        | SelectItem::QualifiedWildcard(..) => None,
    }
}

fn implied(value: &Expr) -> Option<String> {
    inherited(value).or_else(|| match value {
        Expr::Nested(expr) | Expr::Collate { expr, .. } => implied(expr),
        Expr::Cast { data_type, .. } => Some(of_type(data_type)),
        Expr::TypedString(literal) => Some(of_type(&literal.data_type)),
        Expr::Interval(_) => Some("interval".into()),
        Expr::Case { .. } => Some("case".into()),
        _ => None,
    })
}

/// The name that a cast or `CASE` around the value keeps.
fn inherited(value: &Expr) -> Option<String> {
    let keyword = match value {
        Expr::Nested(expr)
        | Expr::Cast { expr, .. }
        | Expr::Collate { expr, .. }
        | Expr::Case { else_result: Some(expr), .. } => return inherited(expr),
        Expr::CompoundFieldAccess { root, access_chain } => {
            return access_chain.iter().rev().find_map(field).or_else(|| inherited(root));
        }
        Expr::Function(call) => return call.name.0.last()?.as_ident().map(folded),
        Expr::Subquery(query) => return of_first_column(&query.body),
        Expr::Array(_) => "array",
        Expr::AtTimeZone { .. } => "timezone",
        Expr::Ceil { .. } => "ceil",
        Expr::Exists { negated: false, .. } => "exists",
        Expr::Extract { .. } => "extract",
        Expr::Floor { .. } => "floor",
        Expr::Overlay { .. } => "overlay",
        Expr::Position { .. } => "position",
        Expr::Substring { shorthand: true, .. } => "substr",
        Expr::Substring { .. } => "substring",
        Expr::Trim { trim_where: Some(TrimWhereField::Leading), .. } => "ltrim",
        Expr::Trim { trim_where: Some(TrimWhereField::Trailing), .. } => "rtrim",
        Expr::Trim { .. } => "btrim",
        other => return column(other),
    };
    Some(keyword.into())
}

fn field(access: &AccessExpr) -> Option<String> {
    let AccessExpr::Dot(name) = access else { return None };
    column(name)
}

fn of_first_column(body: &SetExpr) -> Option<String> {
    match body {
        SetExpr::Select(select) => match select.projection.first()? {
            SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..) => Some(UNKNOWN.into()),
            other => of_item(other),
        },
        SetExpr::Query(query) => of_first_column(&query.body),
        SetExpr::SetOperation { left, .. } => of_first_column(left),
        SetExpr::Values(_) => Some("column1".into()),
        _ => None,
    }
}

fn of_type(of: &DataType) -> String {
    let spelled = of.to_string().to_lowercase();
    let word = spelled.split(['(', '[', ' ']).next().unwrap_or_default();
    let name = match word {
        "smallint" => "int2",
        "int" | "integer" => "int4",
        "bigint" => "int8",
        "real" => "float4",
        "float" if matches!(of, DataType::Float(ExactNumberInfo::Precision(..=24))) => "float4",
        "float" | "double" => "float8",
        "decimal" | "dec" => "numeric",
        "boolean" => "bool",
        "char" | "character" => "varchar",
        "timestamp" if spelled.contains("with time zone") => "timestamptz",
        other => other,
    };
    name.into()
}
