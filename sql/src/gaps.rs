//! SQL that DataFusion accepts and answers differently from PostgreSQL. It is translated or refused.

mod arrays;
mod casts;
mod intervals;
mod joins;
mod names;
mod operators;
mod orders;
mod rows;
mod scopes;
mod sets;
mod windows;
mod zones;

use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Query, SelectItem, SetExpr, SetOperator, SetQuantifier, Statement,
    TableAlias, TableFactor, UnaryOperator, Value, VisitMut, VisitorMut, visit_expressions_mut,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;

pub(crate) use self::casts::{cast, repeat_cast};
pub(crate) use self::zones::AtTimeZone;
use crate::error::refuse;
use crate::exact::volatile;

/// Maximum number of levels of `+`, `-` and `*`. Each becomes a call, which takes much of the stack.
const MAX_ARITHMETIC_DEPTH: usize = 200;

pub(crate) fn adapt(statement: &mut Statement) -> Result<()> {
    let random_calls = volatile::count_calls(statement);
    statement.visit(&mut Adapter::default()).break_value().map_or(Ok(()), refuse)?;
    // Some translations repeat an operand.
    if random_calls == 0 || random_calls == volatile::count_calls(statement) {
        Ok(())
    } else {
        refuse(volatile::COPIED)
    }
}

#[derive(Default)]
struct Adapter {
    /// The arithmetic operators around the current expression.
    depth: usize,
    /// The expressions and `LATERAL` subqueries around the current query. They give it an outer row.
    outer: usize,
    /// The subqueries in `FROM` that got a name.
    named: usize,
}

fn is_arithmetic(expression: &Expr) -> bool {
    use BinaryOperator::{Minus, Multiply, Plus};
    matches!(expression, Expr::BinaryOp { op: Plus | Minus | Multiply, .. })
}

fn is_lateral(table: &TableFactor) -> bool {
    matches!(table, TableFactor::Derived { lateral: true, .. })
}

impl VisitorMut for Adapter {
    /// The construct that is refused, and advice.
    type Break = &'static str;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Self::Break> {
        query
            .with
            .iter()
            .flat_map(|with| &with.cte_tables)
            .try_for_each(|it| check_columns(&it.alias))?;
        windows::ensure_no_name(&query.order_by)?;
        orders::flatten(query)?;
        orders::bare_positions(query);
        orders::number_sort_keys(query);
        names::check(query)?;
        adapt_body(&mut query.body)?;
        if self.outer > 0 {
            scopes::check_inner(query)?;
        }
        orders::select_hidden_keys(query)
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Self::Break> {
        scopes::name_operands(&mut query.body);
        let recursive = query.with.iter_mut().filter(|with| with.recursive);
        for table in recursive.flat_map(|with| &mut with.cte_tables) {
            if let SetExpr::SetOperation { left, right, .. } = &mut *table.query.body {
                for_columns(left, casts::widen_literal);
                for_columns(right, repeat_cast);
            }
        }
        Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Self::Break> {
        self.outer += usize::from(is_lateral(table));
        match table {
            TableFactor::Table { sample: Some(_), .. }
            | TableFactor::Derived { sample: Some(_), .. } => {
                Break("TABLESAMPLE. Use WHERE random() < 0.01")
            }
            TableFactor::Table { alias: Some(alias), .. }
            | TableFactor::Derived { alias: Some(alias), .. }
            | TableFactor::Function { alias: Some(alias), .. }
            | TableFactor::UNNEST { alias: Some(alias), .. } => check_columns(alias),
            TableFactor::Derived { alias, .. } => {
                self.named += 1;
                *alias = Some(scopes::table_alias(self.named));
                Continue(())
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                alias.iter().try_for_each(check_columns)?;
                joins::check(table_with_joins)
            }
            _ => Continue(()),
        }
    }

    fn post_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Self::Break> {
        self.outer -= usize::from(is_lateral(table));
        Continue(())
    }

    fn pre_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<Self::Break> {
        self.outer += 1;
        self.depth += usize::from(is_arithmetic(expression));
        if self.depth > MAX_ARITHMETIC_DEPTH {
            return Break(
                "arithmetic that is nested more than 200 times. Group long sums in parentheses",
            );
        }
        casts::adapt_literal(expression)?;
        if let Expr::Cast { data_type, expr, .. } = expression {
            casts::check(expr, data_type)?;
            casts::cast_from_text(expr, data_type);
        }
        orders::check_call(expression)?;
        windows::check_call(expression)?;
        rows::check(expression)?;
        operators::check(expression)
    }

    fn post_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<Self::Break> {
        self.outer -= 1;
        self.depth -= usize::from(is_arithmetic(expression));
        match expression {
            Expr::SimilarTo { .. } => {
                return Break("SIMILAR TO. Use LIKE, or ~ with a regular expression");
            }
            Expr::BinaryOp {
                op: BinaryOperator::HashArrow | BinaryOperator::HashLongArrow,
                ..
            } => {
                return Break("#> and #>>. Write the path as value->'a'->>'b'");
            }
            // It would miss the elements of an array.
            Expr::BinaryOp { op: BinaryOperator::Question, .. } => {
                return Break(
                    "the operator ?. For the key of an object, write json_contains(value, 'key')",
                );
            }
            Expr::AtTimeZone { timestamp, time_zone } => {
                let template = format!("{}($1, $1 AT TIME ZONE $2)", AtTimeZone::NAME);
                let Some(call) = fill(&template, &[timestamp, time_zone]) else {
                    return Break("this use of AT TIME ZONE");
                };
                *expression = call;
            }
            Expr::AnyOp { left, compare_op: op @ BinaryOperator::Eq, right, .. }
            | Expr::AllOp { left, compare_op: op @ BinaryOperator::NotEq, right }
                if let Expr::Subquery(subquery) = &**right =>
            {
                let expr = left.clone();
                let negated = *op == BinaryOperator::NotEq;
                *expression = Expr::InSubquery { expr, subquery: subquery.clone(), negated };
            }
            // DataFusion finds a common type for more lists than arrays.
            Expr::AnyOp { left, compare_op: op @ BinaryOperator::Eq, right, .. }
            | Expr::AllOp { left, compare_op: op @ BinaryOperator::NotEq, right }
                if let Expr::Array(array) = &**right
                    && !array.elem.is_empty() =>
            {
                let expr = left.clone();
                let negated = *op == BinaryOperator::NotEq;
                *expression = Expr::InList { expr, list: array.elem.clone(), negated };
                return rows::adapt(expression);
            }
            // Of DataFusion's two, only `ALL` gives NULL for a NULL in the array.
            Expr::AnyOp { left, compare_op, right, .. }
                if let Some(compare_op) = opposite(compare_op)
                    && !matches!(**right, Expr::Subquery(_)) =>
            {
                let all = Expr::AllOp { left: left.clone(), compare_op, right: right.clone() };
                let not =
                    Expr::UnaryOp { op: UnaryOperator::Not, expr: Expr::Nested(all.into()).into() };
                *expression = Expr::Nested(not.into());
            }
            Expr::Cast { data_type, expr, .. } => {
                return casts::adapt(expr, data_type)
                    .map_or(Break("this cast. Leave out the length or precision"), Continue);
            }
            _ => {
                intervals::adapt(expression)?;
                arrays::adapt(expression)?;
                sets::adapt(expression)?;
                return rows::adapt(expression);
            }
        }
        Continue(())
    }
}

fn opposite(comparison: &BinaryOperator) -> Option<BinaryOperator> {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let pairs = [(NotEq, Eq), (Lt, GtEq), (LtEq, Gt), (Gt, LtEq), (GtEq, Lt)];
    pairs.into_iter().find(|(of, _)| of == comparison).map(|(_, opposite)| opposite)
}

/// The template with the values in place of `$1` and `$2`. Values are never printed: that would lose quotes.
fn fill(template: &str, values: &[&Expr]) -> Option<Expr> {
    let mut filled =
        Parser::new(&PostgreSqlDialect {}).try_with_sql(template).ok()?.parse_expr().ok()?;
    let _ = visit_expressions_mut(&mut filled, |expression| {
        if let Expr::Value(literal) = expression
            && let Value::Placeholder(name) = &literal.value
            && let Some((_, value)) = ["$1", "$2"].iter().zip(values).find(|(it, _)| *it == name)
        {
            *expression = (*value).clone();
        }
        Continue::<()>(())
    });
    Some(filled)
}

fn for_columns(body: &mut SetExpr, change: fn(&mut Expr)) {
    match body {
        SetExpr::Query(inner) => for_columns(&mut inner.body, change),
        SetExpr::Select(select) => {
            for item in &mut select.projection {
                if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item
                {
                    change(expr);
                }
            }
        }
        _ => {}
    }
}

fn adapt_body(body: &mut SetExpr) -> ControlFlow<&'static str> {
    match body {
        SetExpr::SetOperation { op, set_quantifier: SetQuantifier::All, .. }
            if *op != SetOperator::Union =>
        {
            return Break("EXCEPT ALL and INTERSECT ALL. Leave out ALL");
        }
        SetExpr::SetOperation { left, right, .. } => {
            adapt_body(left)?;
            adapt_body(right)?;
        }
        SetExpr::Select(select) => {
            select.from.iter().try_for_each(joins::check)?;
            select.projection.iter().try_for_each(check_alias)?;
            sets::check(select)?;
            windows::check_definitions(select)?;
            names::assign(&mut select.projection);
            orders::name_positions(select)?;
        }
        SetExpr::Values(values) => {
            values.rows.iter_mut().flat_map(|row| &mut row.content).for_each(repeat_cast);
        }
        _ => {}
    }
    Continue(())
}

/// DataFusion ignores the type in `t(x int)`.
fn check_columns(alias: &TableAlias) -> ControlFlow<&'static str> {
    if alias.columns.iter().any(|column| column.data_type.is_some()) {
        Break("a type beside the name of a column. Cast the column")
    } else {
        Continue(())
    }
}

/// The parser takes the last word of `x ISNULL` and the second half of `'a' 'b'` for the name of the column.
fn check_alias(item: &SelectItem) -> ControlFlow<&'static str> {
    let SelectItem::ExprWithAlias { alias, .. } = item else { return Continue(()) };
    match alias.quote_style {
        None if alias.value.eq_ignore_ascii_case("isnull") => Break("ISNULL. Write IS NULL"),
        Some('\'') => Break(
            "a text after a result column. Join texts with ||, and put names in double quotes",
        ),
        _ => Continue(()),
    }
}
