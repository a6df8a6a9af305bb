//! Translates the common forms of PostgreSQL that DataFusion lacks.
//!
//! This module rewrites the syntax. [`Operators`] and [`Joins`] plan the forms that depend on types or columns.

mod calls;
mod from;
mod joins;
mod names;
mod operators;

use std::collections::HashSet;
use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CastKind, DataType, ExactNumberInfo, Expr, Fetch, GroupByExpr, LimitClause,
    OrderBy, OrderByExpr, OrderByKind, Query, Select, SelectItem, SetExpr, Statement, TableFactor,
    TableWithJoins, TypedString, UnaryOperator, Value, VisitMut, VisitorMut, visit_expressions,
    visit_expressions_mut,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;

pub(crate) use self::joins::Joins;
pub(crate) use self::names::{column, folded};
pub(crate) use self::operators::Operators;
use crate::error::refuse;

/// `Break` has the construct that is refused, and advice.
type Translated<T = ()> = ControlFlow<&'static str, T>;

/// DuckDB adds this to each scan of a table.
const ALL_PAGES: &str = "ctid BETWEEN '(0,0)'::tid AND '(4294967295,0)'::tid";

pub(crate) fn translate(statement: &mut Statement) -> Result<()> {
    let mut translator = Translator::default();
    let _ = visit_expressions(statement, |value| {
        match value {
            Expr::Identifier(name) => translator.bare.extend([names::folded(name)]),
            other => translator.qualified.extend(names::column(other)),
        }
        Continue::<()>(())
    });
    statement.visit(&mut translator).break_value().map_or(Ok(()), refuse)
}

#[derive(Default)]
struct Translator {
    /// The columns that the statement names without a table.
    bare: HashSet<String>,
    /// The columns that it names with a table.
    qualified: HashSet<String>,
}

impl VisitorMut for Translator {
    type Break = &'static str;

    fn pre_visit_query(&mut self, query: &mut Query) -> Translated {
        fetch_as_limit(query);
        cast_counts(query);
        order_events(query);
        names::number_sort_keys(query);
        Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> Translated {
        names::assign(&mut select.projection);
        names::replace_positions(select)
    }

    fn post_visit_select(&mut self, select: &mut Select) -> Translated {
        let has_star = select.projection.iter().any(|it| matches!(it, SelectItem::Wildcard(_)));
        self.nest_tables(&mut select.from, has_star);
        Continue(())
    }

    fn post_visit_table_factor(&mut self, table: &mut TableFactor) -> Translated {
        self.adapt_table(table)
    }

    fn pre_visit_expr(&mut self, expression: &mut Expr) -> Translated {
        calls::average_of_ages(expression)
    }

    fn post_visit_expr(&mut self, expression: &mut Expr) -> Translated {
        use BinaryOperator::{Eq, NotEq};
        match expression {
            Expr::Function(call) => {
                if let Some(translated) = calls::translate(call)? {
                    *expression = translated;
                }
            }
            Expr::Cast { data_type: DataType::JSON | DataType::JSONB, expr, .. } => {
                *expression = fill("parse_json($1)", &[expr])?;
            }
            Expr::TypedString(TypedString {
                data_type: DataType::JSON | DataType::JSONB,
                value,
                ..
            }) => *expression = fill("parse_json($1)", &[&Expr::Value(value.clone())])?,
            // DataFusion's has only 32 bits.
            Expr::Cast { data_type: to @ DataType::Float(ExactNumberInfo::None), .. } => {
                *to = DataType::DoublePrecision;
            }
            Expr::Cast { data_type: to @ DataType::CharacterVarying(_), .. } => {
                *to = DataType::Text
            }
            // The sign would count only for the hour of `'1 hour 30 minutes'`.
            Expr::UnaryOp { op: UnaryOperator::Minus, expr }
                if matches!(**expr, Expr::Interval(_)) =>
            {
                **expr = Expr::Nested(expr.clone());
            }
            Expr::AnyOp { left, compare_op: op @ Eq, right, .. }
            | Expr::AllOp { left, compare_op: op @ NotEq, right }
                if let Expr::Subquery(subquery) = &**right =>
            {
                let expr = left.clone();
                let negated = *op == NotEq;
                *expression = Expr::InSubquery { expr, subquery: subquery.clone(), negated };
            }
            // Text sorts by its bytes already.
            Expr::Collate { expr, collation } if collation.to_string() == r#""C""# => {
                *expression = (**expr).clone();
            }
            // psycopg2 writes an empty list so.
            Expr::AnyOp { right, .. } if right.to_string() == "'{}'" => {
                *expression = fill("false", &[])?
            }
            Expr::AllOp { right, .. } if right.to_string() == "'{}'" => {
                *expression = fill("true", &[])?
            }
            Expr::Between { .. } if expression.to_string() == ALL_PAGES => {
                *expression = fill("true", &[])?;
            }
            _ => {}
        }
        Continue(())
    }
}

/// The parameters of the command line are texts, and `LIMIT` does not cast them.
fn cast_counts(query: &mut Query) {
    let Some(LimitClause::LimitOffset { limit, offset, .. }) = &mut query.limit_clause else {
        return;
    };
    let counts = limit.iter_mut().chain(offset.iter_mut().map(|it| &mut it.value));
    for count in counts.filter(|it| position(it).is_some()) {
        *count = cast(count.clone(), DataType::BigInt(None));
    }
}

/// The events of one append share a time. So `ORDER BY time` over a log gets `seq` as its second key.
fn order_events(query: &mut Query) {
    let (SetExpr::Select(select), Some(OrderBy { kind: OrderByKind::Expressions(keys), .. })) =
        (&*query.body, &mut query.order_by)
    else {
        return;
    };
    let reads_log = matches!(&select.from[..], [TableWithJoins { relation: TableFactor::Table { name, args: Some(_), .. }, joins }]
        if joins.is_empty() && calls::name_of(name) == "log");
    let is_grouped =
        !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
    let hides_columns = select.projection.iter().any(|item| {
        matches!(item, SelectItem::ExprWithAlias { alias, .. } if ["time", "seq"].contains(&&*folded(alias)))
    });
    if let [key] = &keys[..]
        && column(&key.expr).is_some_and(|name| name == "time")
        && reads_log
        && !(is_grouped || hides_columns || select.distinct.is_some())
    {
        keys.push(OrderByExpr { expr: Expr::Identifier("seq".into()), ..key.clone() });
    }
}

fn fetch_as_limit(query: &mut Query) {
    let Some(Fetch { with_ties: false, percent: false, quantity }) = &query.fetch else { return };
    let offset = match &query.limit_clause {
        None => None,
        Some(LimitClause::LimitOffset { limit: None, offset, .. }) => offset.clone(),
        Some(_) => return,
    };
    let limit = quantity.clone().or_else(|| Some(number(1)));
    query.limit_clause = Some(LimitClause::LimitOffset { limit, offset, limit_by: Vec::new() });
    query.fetch = None;
}

fn number(value: usize) -> Expr {
    Expr::value(Value::Number(value.to_string(), false))
}

pub(crate) fn cast(value: Expr, data_type: DataType) -> Expr {
    Expr::Cast { kind: CastKind::Cast, expr: value.into(), data_type, array: false, format: None }
}

/// The position of a parameter, from 0.
pub(crate) fn position(expression: &Expr) -> Option<usize> {
    let Expr::Value(value) = expression else { return None };
    let Value::Placeholder(name) = &value.value else { return None };
    name.strip_prefix('$')?.parse::<u16>().ok()?.checked_sub(1).map(usize::from)
}

/// The template with the values in place of `$1`, `$2` and so on. Values are never printed: that would lose
/// quotes.
fn fill(template: &str, values: &[&Expr]) -> Translated<Expr> {
    let parser = Parser::new(&PostgreSqlDialect {}).try_with_sql(template);
    let Ok(mut filled) = parser.and_then(|mut it| it.parse_expr()) else {
        return Break("this call. Give it fewer arguments");
    };
    let _ = visit_expressions_mut(&mut filled, |expression| {
        if let Some(value) = position(expression).and_then(|at| values.get(at)) {
            *expression = (*value).clone();
        }
        Continue::<()>(())
    });
    Continue(filled)
}
