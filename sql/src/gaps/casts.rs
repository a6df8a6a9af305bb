//! The casts that a user writes.

use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::arrow::datatypes::DataType::Utf8;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, BinaryOperator, CastKind, CharacterLength, DataType, ExactNumberInfo, Expr,
    ObjectName, TypedString, UnaryOperator, Value, ValueWithSpan,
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

/// Lets a cast read a number from its text, where no other type holds it.
pub(super) fn cast_from_text(value: &mut Expr, to: &DataType) {
    let is_decimal = matches!(to, DataType::Numeric(_) | DataType::Decimal(_));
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
            if let Some(text) = number_in(value).filter(|it| numeric::parse(it).is_err()) {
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

/// Rewrites the literals that DataFusion would read inexactly, or not at all.
pub(super) fn adapt_literal(literal: &mut Expr) -> ControlFlow<&'static str> {
    match literal {
        // In PostgreSQL, `text "Message"` is a column with another name.
        Expr::TypedString(TypedString { value, .. })
            if matches!(value.value, Value::DoubleQuotedString(_)) =>
        {
            return Break(
                "a name in double quotes right after the name of a type. Put AS between them",
            );
        }
        Expr::TypedString(TypedString { data_type, value, .. })
            if shortens(data_type) || matches!(data_type, DataType::JSON | DataType::JSONB) =>
        {
            *literal = cast(Expr::Value(value.clone()), data_type.clone());
        }
        Expr::Value(ValueWithSpan { value: Value::HexStringLiteral(_), .. }) => {
            return Break(r"a string of bits, or a number in hex. For bytes, write '\x41'::bytea");
        }
        Expr::Value(ValueWithSpan { value: Value::Number(text, _), .. }) => {
            let Ok(digits) =
                numeric::parse(&text.replace('_', "")).and_then(|it| it.cast_to(&Utf8))
            else {
                return Break("a number of more than 76 digits without a type. Add ::float");
            };
            // `1e3` would get a negative scale, which Arrow's operators mishandle. The point keeps it a
            // numeric.
            if text.contains(['e', 'E']) {
                *text = digits.to_string();
                text.extend((!text.contains('.')).then_some('.'));
            }
        }
        _ => {}
    }
    Continue(())
}

/// Refuses the types that DataFusion would take for plain texts.
pub(super) fn check(value: &Expr, to: &DataType) -> ControlFlow<&'static str> {
    let is_char = |name: &ObjectName| {
        let last = name.0.last().and_then(|it| it.as_ident());
        last.is_some_and(|it| matches!(&*it.value.to_lowercase(), "char" | "bpchar"))
    };
    match to {
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => check(value, element),
        DataType::Custom(name, _) if is_char(name) => Break("this type. Write text or varchar"),
        // Its padding counts for some functions and not for others.
        DataType::Char(_) => Break("char(n). Write text or varchar(n)"),
        // It sorts and merges fields, respells values, and takes a single value for an array.
        DataType::JSONB => Break("jsonb. Write json, or use -> and ->> on the text itself"),
        // It would lose the quotes of a string, and be NULL for other values.
        DataType::Text
        | DataType::Varchar(_)
        | DataType::String(_)
        | DataType::JSON
        | DataType::Custom(..)
            if is_json_field(value) =>
        {
            Break("a cast of the result of -> to a text. Use ->>")
        }
        _ => Continue(()),
    }
}

/// `None` if the cast is refused.
pub(super) fn adapt(value: &mut Expr, to: &mut DataType) -> Option<()> {
    match (&*to, value) {
        // DataFusion's has only 32 bits.
        (DataType::Float(ExactNumberInfo::None), _) => *to = DataType::DoublePrecision,
        (DataType::JSON, _) => *to = DataType::Text,
        // `->` reads numbers only for the larger integers, and would give NULL.
        (DataType::SmallInt(_) | DataType::Int2(_) | DataType::TinyInt(_), value)
            if is_json_field(value) =>
        {
            *value = cast(value.clone(), DataType::BigInt(None));
        }
        (DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)), _) if shortens(element) => {
            return None;
        }
        // DataFusion ignores the length.
        (DataType::Varchar(Some(CharacterLength::IntegerLength { length, .. })), value) => {
            *value = fill(&format!("left($1::text, {length})"), &[value])?;
        }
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

/// Gives a literal such as `0.0` the digits of a plain `numeric`, where later values must fit its type.
pub(super) fn widen_literal(value: &mut Expr) {
    if let Some(text) = number_in(value).filter(|it| it.contains('.'))
        && let Ok(ScalarValue::Decimal128(_, ..=28, ..=10)) = numeric::parse(&text)
    {
        *value = cast(value.clone(), DataType::Numeric(ExactNumberInfo::None));
    }
}
