//! Texts that are read as bytes ("Binary Data Types" in PostgreSQL's manual). Arrow takes `\x61` for four
//! bytes.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, BinaryArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::functions::string::expr_fn::replace;
use datafusion::logical_expr::{self as plan, Cast, Expr, ExprSchemable, TryCast, lit};
use net_sql_wire::ErrorKind;

use super::functions::Check;
use super::{Rewritten, holds, patterns};
use crate::error::{fail, refuse};

/// Runs before DataFusion adds its casts.
pub(super) fn prepare(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let Expr::ScalarFunction(call) = &mut expression else {
        return Ok(Transformed::no(expression));
    };
    if let ("encode" | "decode", [_, format]) = (call.name(), &call.args[..])
        && format.as_literal().is_none()
    {
        return refuse("a computed format in encode or decode. Write 'hex' or 'base64'");
    }
    if let ("decode", [text, format]) = (call.func.name(), &mut call.args[..])
        && *format == lit("base64")
    {
        *text = replace(std::mem::take(text), lit("\n"), lit(""));
        return Ok(Transformed::yes(expression));
    }
    let takes_bytes = call.name() == "encode" || call.name().starts_with("sha");
    let Some(value) = call.args.first_mut().filter(|_| takes_bytes) else {
        return Ok(Transformed::no(expression));
    };
    if value.get_type(inputs)?.is_string() {
        // PostgreSQL reads a literal as bytes, and takes no other text. Here that stands for its own bytes.
        if value.as_literal().is_none() {
            *value = replace(std::mem::take(value), lit(r"\"), lit(r"\\"));
        }
        *value = plan::cast(std::mem::take(value), DataType::Binary);
    }
    // PostgreSQL pads, and breaks lines as MIME does (RFC 2045).
    if let [_, format] = &mut call.args[..]
        && *format == lit("base64")
    {
        *format = lit("base64pad");
        expression = patterns::replace_all(expression, "[^=]{76}", "\\&\n");
    }
    Ok(Transformed::yes(expression))
}

/// Runs after DataFusion has added its casts. By then `texts` has replaced those of a user from bytes.
pub(super) fn check(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let (Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field })) =
        &mut expression
    else {
        return Ok(Transformed::no(expression));
    };
    let from = expr.get_type(inputs)?;
    let to = field.data_type();
    if from.is_string() && to.is_binary() {
        **expr = Check::Bytes.of([std::mem::take(&mut **expr)]);
        return Ok(Transformed::yes(expression));
    }
    let is_mixed =
        |one, other| holds(one, DataType::is_binary) && holds(other, DataType::is_string);
    if is_mixed(&from, to) || is_mixed(to, &from) {
        refuse("bytes at a place for a text. Use encode(.., 'hex')")
    } else {
        Ok(Transformed::no(expression))
    }
}

pub(super) fn read(texts: &ArrayRef) -> Result<ArrayRef> {
    let invalid =
        || fail(ErrorKind::Invalid, r"a text is no bytea. Write '\x00ff', and \\ for a backslash");
    let texts = cast(texts, &DataType::Utf8)?;
    let values = texts
        .as_string::<i32>()
        .iter()
        .map(|text| text.map(|it| parse(it).map_or_else(invalid, Ok)).transpose());
    Ok(Arc::new(values.collect::<Result<BinaryArray>>()?))
}

fn parse(text: &str) -> Option<Vec<u8>> {
    if let Some(digits) = text.strip_prefix(r"\x") {
        return data_encoding::HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).ok();
    }
    let mut bytes = Vec::new();
    let mut rest = text.as_bytes();
    loop {
        let (byte, length) = match *rest {
            [] => return Some(bytes),
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', ..] => {
                (high % 8 * 64 + middle % 8 * 8 + low % 8, 4)
            }
            [b'\\', ..] => return None,
            [byte, ..] => (byte, 1),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
}
