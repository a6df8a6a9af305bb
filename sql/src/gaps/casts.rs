//! The casts that a user writes.

use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, BinaryOperator, CastKind, CharacterLength, DataType, ExactNumberInfo, Expr,
    TypedString, UnaryOperator, Value, ValueWithSpan,
};

use super::fill;
use crate::numeric;

/// The text of a literal number, with its sign.
pub(super) fn number_in(expression: &Expr) -> Option<String> {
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

pub(super) fn is_large_integer(number: &str) -> bool {
    !number.contains(['.', 'e', 'E'])
        && number.parse::<i64>().is_err()
        && number.parse::<u64>().is_err()
}

/// Lets a cast read a number from its text, where DataFusion would round it to a float first.
pub(super) fn cast_from_text(value: &mut Expr, to: &DataType) {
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

/// Whether a cast to the type drops letters or a part of a second.
fn shortens(to: &DataType) -> bool {
    matches!(
        to,
        DataType::Varchar(Some(_)) | DataType::Char(_) | DataType::Timestamp(Some(0 | 3), _)
    )
}

/// Turns literals into casts, where DataFusion would read them inexactly.
pub(super) fn adapt_literal(literal: &mut Expr) {
    if let Expr::TypedString(TypedString { data_type, value, .. }) = literal
        && shortens(data_type)
        && *data_type != DataType::Char(None)
    {
        *literal = cast(Expr::Value(value.clone()), data_type.clone());
    } else if let Some(text) = number_in(literal).filter(|text| is_long_fraction(text))
        && let Ok(
            ScalarValue::Decimal128(_, digits, scale) | ScalarValue::Decimal256(_, digits, scale),
        ) = numeric::parse(&text)
    {
        let to = DataType::Numeric(ExactNumberInfo::PrecisionAndScale(digits.into(), scale.into()));
        *literal = cast(Expr::value(Value::SingleQuotedString(text)), to);
        repeat_cast(literal);
    }
}

/// Whether a number has a point, no exponent, and more digits than a float keeps.
fn is_long_fraction(number: &str) -> bool {
    let digits = number.trim_end_matches('0').replace(['-', '.'], "");
    number.contains('.')
        && !number.contains(['e', 'E'])
        && digits.trim_start_matches('0').len() > f64::DIGITS as usize
}

/// `None` if the cast is refused.
pub(super) fn adapt(value: &mut Expr, to: &mut DataType) -> Option<()> {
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
        (DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)), _) if shortens(element) => {
            return None;
        }
        // DataFusion ignores the length.
        (DataType::Varchar(Some(CharacterLength::IntegerLength { length, .. })), value) => {
            *value = fill(&format!("left($1::text, {length})"), &[value])?;
        }
        (DataType::Char(Some(CharacterLength::IntegerLength { length, .. })), value) => {
            *value = fill(&format!("rtrim(left($1::text, {length}))"), &[value])?;
        }
        (DataType::Char(None), value) => *value = fill("left($1::text, 1)", &[value])?,
        // DataFusion cuts off the fraction, and that of each time beside the result.
        (&DataType::Timestamp(Some(decimals @ (0 | 3)), zone), value) => {
            let unit = if decimals == 0 { "second" } else { "millisecond" };
            *to = DataType::Timestamp(Some(6), zone);
            *value =
                fill(&format!("date_trunc('{unit}', $1::{to} + interval '0.5 {unit}')"), &[value])?;
        }
        _ => {}
    }
    Some(())
}

/// Writes the cast at the top of a value twice, so that `exact` can tell it from a cast of the planner.
pub(crate) fn repeat_cast(value: &mut Expr) {
    match value {
        Expr::Nested(inner) => repeat_cast(inner),
        Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. }) => {
            let to = data_type.clone();
            *value = cast(value.clone(), to);
        }
        _ => {}
    }
}
