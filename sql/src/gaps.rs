//! SQL that DataFusion accepts and answers differently from PostgreSQL. It is translated or refused.

use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::arrow::datatypes::{DataType as ArrowType, TimeUnit};
use datafusion::common::internal_err;
use datafusion::error::Result;
use datafusion::functions::datetime::expr_fn::to_local_time;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr as Planned, ScalarFunctionArgs, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, BinaryOperator, CastKind, DataType, ExactNumberInfo, Expr, Ident, Query,
    SelectItem, SetExpr, SetOperator, SetQuantifier, Statement, TableFactor, UnaryOperator, Value,
    ValueWithSpan, VisitMut, VisitorMut,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;

use crate::error::refuse;

/// Levels of `+`, `-` and `*`. Each becomes a call, which takes much of the stack.
const MAX_ARITHMETIC_DEPTH: usize = 200;

pub(crate) fn adapt(statement: &mut Statement) -> Result<()> {
    statement.visit(&mut Adapter { depth: 0 }).break_value().map_or(Ok(()), refuse)
}

struct Adapter {
    /// The arithmetic operators around the current expression.
    depth: usize,
}

fn is_arithmetic(expression: &Expr) -> bool {
    use BinaryOperator::{Minus, Multiply, Plus};
    matches!(expression, Expr::BinaryOp { op: Plus | Minus | Multiply, .. })
}

impl VisitorMut for Adapter {
    /// The construct that is refused, and advice.
    type Break = &'static str;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Self::Break> {
        adapt_body(&mut query.body)
    }

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Self::Break> {
        match table {
            TableFactor::Table { sample: Some(_), .. }
            | TableFactor::Derived { sample: Some(_), .. } => {
                Break("TABLESAMPLE. Use WHERE random() < 0.01")
            }
            _ => Continue(()),
        }
    }

    fn pre_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<Self::Break> {
        self.depth += usize::from(is_arithmetic(expression));
        if self.depth > MAX_ARITHMETIC_DEPTH {
            return Break(
                "arithmetic that is nested more than 200 times. Group long sums in parentheses",
            );
        }
        if let Expr::Cast { data_type, expr, .. } = expression {
            cast_from_text(expr, data_type);
        }
        match number_in(expression).is_some_and(|number| is_large_integer(&number)) {
            // DataFusion would round it to a float.
            true => Break("an integer beyond 64 bits without a type. Add ::numeric(38) or ::float"),
            false => Continue(()),
        }
    }

    fn post_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<Self::Break> {
        self.depth -= usize::from(is_arithmetic(expression));
        match expression {
            Expr::SimilarTo { .. } => {
                return Break("SIMILAR TO. Use LIKE, or ~ with a regular expression");
            }
            Expr::Function(call)
                if call.name.to_string().eq_ignore_ascii_case("to_char")
                    && !call.args.to_string().contains('%') =>
            {
                return Break(
                    "PostgreSQL's patterns in to_char. Use those of strftime, such as '%Y-%m-%d %H:%M'",
                );
            }
            Expr::BinaryOp {
                op: BinaryOperator::HashArrow | BinaryOperator::HashLongArrow,
                ..
            } => {
                return Break("#> and #>>. Write the path as value->'a'->>'b'");
            }
            Expr::AtTimeZone { timestamp, time_zone } => {
                let call = format!(
                    "{}({timestamp}, {timestamp} AT TIME ZONE {time_zone})",
                    AtTimeZone::NAME
                );
                match Parser::new(&PostgreSqlDialect {})
                    .try_with_sql(&call)
                    .and_then(|mut it| it.parse_expr())
                {
                    Ok(call) => *expression = call,
                    Err(_) => return Break("this use of AT TIME ZONE"),
                }
            }
            Expr::AnyOp { left, compare_op: op @ BinaryOperator::Eq, right, .. }
            | Expr::AllOp { left, compare_op: op @ BinaryOperator::NotEq, right }
                if let Expr::Subquery(subquery) = &**right =>
            {
                let (expr, negated) = (left.clone(), *op == BinaryOperator::NotEq);
                *expression = Expr::InSubquery { expr, subquery: subquery.clone(), negated };
            }
            Expr::Cast { data_type, expr, .. } => adapt_cast(expr, data_type),
            _ => {}
        }
        Continue(())
    }
}

/// The text of a literal number, with its sign.
fn number_in(expression: &Expr) -> Option<String> {
    match expression {
        Expr::Value(ValueWithSpan { value: Value::Number(text, _), .. }) => {
            Some(text.replace('_', ""))
        }
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => {
            let number = number_in(expr)?;
            Some(number.strip_prefix('-').map_or_else(|| format!("-{number}"), str::to_owned))
        }
        Expr::Nested(expr) | Expr::UnaryOp { op: UnaryOperator::Plus, expr } => number_in(expr),
        _ => None,
    }
}

fn is_large_integer(number: &str) -> bool {
    !number.contains(['.', 'e', 'E'])
        && number.parse::<i64>().is_err()
        && number.parse::<u64>().is_err()
}

/// Lets a cast read a number from its text, where DataFusion would round it to a float first.
fn cast_from_text(value: &mut Expr, to: &DataType) {
    let is_decimal = matches!(to, DataType::Numeric(_) | DataType::Decimal(_));
    let is_inexact = |it: &String| is_large_integer(it) || is_decimal;
    match value {
        Expr::Nested(inner) => cast_from_text(inner, to),
        Expr::Array(array)
            if let DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) = to
                && array.elem.iter().any(|it| number_in(it).is_some()) =>
        {
            array.elem.iter_mut().for_each(|it| *it = cast(it.clone(), (**element).clone()));
        }
        Expr::BinaryOp { op: op @ BinaryOperator::Arrow, .. } if is_decimal => {
            *op = BinaryOperator::LongArrow;
        }
        _ => {
            if let Some(text) = number_in(value).filter(is_inexact) {
                *value = Expr::value(Value::SingleQuotedString(text));
            }
        }
    }
}

pub(crate) fn cast(value: Expr, data_type: DataType) -> Expr {
    Expr::Cast { kind: CastKind::Cast, expr: value.into(), data_type, array: false, format: None }
}

fn is_json_field(value: &Expr) -> bool {
    match value {
        Expr::Nested(inner) => is_json_field(inner),
        other => matches!(other, Expr::BinaryOp { op: BinaryOperator::Arrow, .. }),
    }
}

fn adapt_cast(value: &mut Expr, to: &mut DataType) {
    match (&*to, value) {
        // DataFusion's has only 32 bits.
        (DataType::Float(ExactNumberInfo::None), _) => *to = DataType::DoublePrecision,
        (DataType::JSON | DataType::JSONB, _) => *to = DataType::Text,
        // `->` reads numbers only for the larger integers, and would give NULL.
        (DataType::SmallInt(_) | DataType::Int2(_) | DataType::TinyInt(_), value)
            if is_json_field(value) =>
        {
            *value = cast(value.clone(), DataType::BigInt(None));
        }
        (DataType::Bytea, Expr::Value(literal)) => {
            if let Value::SingleQuotedString(text) = &literal.value
                && let Some(digits) = text.strip_prefix("\\x")
            {
                literal.value = Value::HexStringLiteral(digits.to_owned());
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
        SetExpr::Select(select) => name_calls(&mut select.projection),
        _ => {}
    }
    Continue(())
}

/// Names the column of `count(*)` by its function, unless another column may have that name.
fn name_calls(items: &mut [SelectItem]) {
    let texts: Vec<_> = items.iter().map(|item| item.to_string().to_ascii_lowercase()).collect();
    for item in items {
        let SelectItem::UnnamedExpr(expr @ Expr::Function(call)) = &*item else { continue };
        let name = call.name.to_string().to_ascii_lowercase();
        if texts.iter().filter(|text| text.contains(&name) || text.ends_with('*')).count() == 1 {
            *item = SelectItem::ExprWithAlias {
                expr: expr.clone(),
                alias: Ident::with_quote('"', name),
            };
        }
    }
}

/// Takes a time, and DataFusion's result of `AT TIME ZONE` for it. That is right for a local time. An instant
/// must become a local time instead.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct AtTimeZone(Signature);

impl AtTimeZone {
    const NAME: &str = "at_time_zone";

    pub(crate) fn new() -> Self {
        Self(Signature::any(2, Volatility::Immutable))
    }
}

impl ScalarUDFImpl for AtTimeZone {
    fn name(&self) -> &str {
        Self::NAME
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, arguments: &[ArrowType]) -> Result<ArrowType> {
        match arguments {
            [ArrowType::Timestamp(_, None), instant] => Ok(instant.clone()),
            [ArrowType::Timestamp(..), _] => Ok(ArrowType::Timestamp(TimeUnit::Nanosecond, None)),
            _ => refuse("AT TIME ZONE for this type. Cast the value to timestamp or timestamptz"),
        }
    }

    fn simplify(
        &self,
        mut arguments: Vec<Planned>,
        context: &SimplifyContext,
    ) -> Result<ExprSimplifyResult> {
        let (Some(zoned), [time]) = (arguments.pop(), &arguments[..]) else {
            return refuse(Self::NAME);
        };
        Ok(ExprSimplifyResult::Simplified(match context.get_data_type(time)? {
            ArrowType::Timestamp(_, None) => zoned,
            _ => to_local_time(vec![zoned]),
        }))
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        internal_err!("AT TIME ZONE was not simplified")
    }
}
