//! Turns filters into ranges that a node can read.
//!
//! Invariant: each row that passes a filter lies within the ranges. An unknown expression narrows nothing.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Cast, Expr, Operator, TryCast};
use net_sql_wire::{Conditions, Operand, Range, RangeSet, number_key};

/// The conditions of rows that pass all filters.
pub(crate) fn of_all<'e>(filters: impl IntoIterator<Item = &'e Expr>) -> Conditions {
    let mut all: Vec<(Operand, RangeSet)> = Vec::new();
    for (operand, ranges) in filters.into_iter().flat_map(of) {
        match all.iter_mut().find(|(known, _)| *known == operand) {
            Some((_, known)) => *known = known.and(&ranges),
            None => all.push((operand, ranges)),
        }
    }
    Conditions(all)
}

fn of(filter: &Expr) -> Vec<(Operand, RangeSet)> {
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
            of_all([&**left, right]).0
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            let right = of(right);
            let either = |(operand, ranges): (Operand, RangeSet)| {
                let (_, other) = right.iter().find(|(known, _)| *known == operand)?;
                Some((operand, [ranges.ranges(), other.ranges()].concat().into()))
            };
            of(left).into_iter().filter_map(either).collect()
        }
        _ => single(filter).into_iter().collect(),
    }
}

/// The optimiser has already turned `BETWEEN` and `starts_with` into these forms.
fn single(filter: &Expr) -> Option<(Operand, RangeSet)> {
    let (operand, range) = match filter {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            compare(left, *op, right).or_else(|| compare(right, op.swap()?, left))?
        }
        Expr::InList(list) if !list.negated => {
            let each = list.list.iter().map(|item| compare(&list.expr, Operator::Eq, item));
            let (mut operands, ranges): (Vec<_>, Vec<_>) = each.collect::<Option<_>>()?;
            return Some((operands.pop()?, ranges.into()));
        }
        Expr::Like(like) if !like.negated && !like.case_insensitive => {
            let prefix = fixed_start(text(&like.pattern)?, like.escape_char.unwrap_or('\\'));
            (operand(&like.expr, false)?, Range::prefix(prefix.as_bytes()))
        }
        Expr::IsNotNull(value) if matches!(**value, Expr::Column(_)) => {
            (operand(value, true)?, Range::prefix(b""))
        }
        _ => return None,
    };
    Some((operand, range.into()))
}

/// The text before the first wildcard of a `LIKE` pattern.
fn fixed_start(pattern: &str, escape: char) -> String {
    let mut letters = pattern.chars();
    let next = || match letters.next()? {
        letter if letter == escape => letters.next().filter(|it| ['%', '_'].contains(it)),
        '%' | '_' | '\\' => None,
        letter => Some(letter),
    };
    std::iter::from_fn(next).collect()
}

fn compare(value: &Expr, operator: Operator, literal: &Expr) -> Option<(Operand, Range)> {
    let (bound, is_number) = match text(literal) {
        Some(text) => (text.as_bytes().to_vec(), false),
        None => (number_key(number(literal.as_literal()?)?).to_vec(), true),
    };
    let range = match operator {
        Operator::Eq => Range::point(&bound),
        Operator::Gt | Operator::GtEq => Range::between(&bound, None),
        Operator::Lt if !is_number => Range { start: Vec::new(), end: Some(bound) },
        // Numbers are rounded, so their bounds are always included.
        Operator::Lt | Operator::LtEq => Range::between(b"", Some(&bound)),
        _ => return None,
    };
    Some((operand(value, is_number)?, range))
}

fn text(literal: &Expr) -> Option<&str> {
    literal.as_literal()?.try_as_str()?
}

/// Times are milliseconds. All stored times are whole, so a bound may be rounded down.
fn number(literal: &ScalarValue) -> Option<f64> {
    Some(match *literal {
        ScalarValue::Float64(number) => number.filter(|it| !it.is_nan())?,
        ScalarValue::Int32(number) => number?.into(),
        ScalarValue::Int64(number) | ScalarValue::TimestampMillisecond(number, _) => number? as f64,
        ScalarValue::TimestampMicrosecond(time, _) => time?.div_euclid(1_000) as f64,
        ScalarValue::TimestampNanosecond(time, _) => time?.div_euclid(1_000_000) as f64,
        _ => return None,
    })
}

/// The column or JSON field below casts that keep its value.
fn operand(value: &Expr, is_number: bool) -> Option<Operand> {
    let (column, field) = match value {
        Expr::Alias(alias) => return operand(&alias.expr, is_number),
        Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) => {
            let inner = operand(expr, is_number)?;
            let is_direct = !matches!(expr.clone().unalias(), Expr::Cast(_) | Expr::TryCast(_));
            let keeps_value = match field.data_type() {
                DataType::Utf8 | DataType::Utf8View => !is_number,
                DataType::Int32 | DataType::Int64 | DataType::Float64 => inner.field.is_some(),
                DataType::Timestamp(unit, _) => {
                    *unit != TimeUnit::Second && ["time", "expires_at"].contains(&&*inner.column)
                }
                _ => false,
            };
            return (is_direct && keeps_value).then_some(inner);
        }
        Expr::ScalarFunction(call) if call.name() == "json_as_text" => {
            let [Expr::Column(column), field] = &call.args[..] else { return None };
            (column, Some(text(field)?.to_owned()))
        }
        Expr::Column(column) => (column, None),
        _ => return None,
    };
    Some(Operand { column: column.name.clone(), field, is_number })
}
