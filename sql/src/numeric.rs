//! Numerics with all their digits: from text, and in PostgreSQL's binary form (`numeric_send`).
//!
//! The library of the protocol keeps only 28 digits.

use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use net_sql_wire::ErrorKind;

use crate::error::fail;

/// The binary form has groups of this many decimal digits.
const GROUP: usize = 4;
const NEGATIVE: u16 = 0x4000;

/// The value of a text such as `-1.5e3`, in the smallest decimal type that holds it.
pub(crate) fn parse(text: &str) -> Result<ScalarValue> {
    scalar(text.trim()).map(Ok).unwrap_or_else(|| {
        let text = format!("{text:.80} is no numeric of up to {DECIMAL256_MAX_PRECISION} digits");
        fail(ErrorKind::Invalid, text)
    })
}

fn scalar(text: &str) -> Option<ScalarValue> {
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let sign = if number.starts_with('-') { "-" } else { "" };
    let number = number.strip_prefix(['-', '+']).unwrap_or(number);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let all = format!("{whole}{fraction}");
    if all.is_empty() || !all.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let digits = all.trim_matches('0');
    let zeros = all.len() - all.trim_end_matches('0').len();
    let shift = i64::from(exponent.parse::<i16>().ok()?) + zeros as i64 - fraction.len() as i64;
    let shift = if digits.is_empty() { 0 } else { i8::try_from(shift).ok()? };
    let zeros = "0".repeat(shift.max(0) as usize);
    let scale = shift.min(0).checked_neg()?;
    let precision = u8::try_from(digits.len() + zeros.len()).ok()?.max(scale as u8).max(1);
    let integer = format!("{sign}0{digits}{zeros}");
    match precision {
        ..=DECIMAL128_MAX_PRECISION => {
            Some(ScalarValue::Decimal128(Some(integer.parse().ok()?), precision, scale))
        }
        _ if precision > DECIMAL256_MAX_PRECISION => None,
        _ => Some(ScalarValue::Decimal256(Some(integer.parse().ok()?), precision, scale)),
    }
}

/// The text of a binary numeric. `None` if it is damaged, infinite or not a number.
pub(crate) fn decode(bytes: &[u8]) -> Option<String> {
    let (words, []) = bytes.as_chunks() else { return None };
    let words: Vec<u16> = words.iter().map(|word| u16::from_be_bytes(*word)).collect();
    let [count, weight, sign @ (0 | NEGATIVE), _, ref groups @ ..] = words[..] else { return None };
    if groups.len() != usize::from(count) || groups.iter().any(|group| *group > 9_999) {
        return None;
    }
    let digits: String = groups.iter().map(|group| format!("{group:0GROUP$}")).collect();
    let exponent = GROUP as i32 * (i32::from(weight as i16) + 1 - i32::from(count));
    Some(format!("{}0{digits}e{exponent}", if sign == NEGATIVE { "-" } else { "" }))
}

/// The binary form of a decimal as Arrow prints it.
pub(crate) fn encode(text: &str) -> Vec<u8> {
    let number = text.trim_start_matches('-');
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let [before, after] = [whole, fraction].map(|part| part.len().next_multiple_of(GROUP));
    let digits = format!("{whole:0>before$}{fraction:0<after$}");
    let value = |group: &[u8]| group.iter().fold(0, |sum, digit| sum * 10 + u16::from(digit % 16));
    let groups: Vec<u16> = digits.as_bytes().chunks(GROUP).map(value).collect();
    let end = groups.iter().rposition(|group| *group != 0).map_or(0, |last| last + 1);
    let start = groups.iter().position(|group| *group != 0).unwrap_or(0);
    let weight = if end == 0 { 0 } else { (before / GROUP) as i16 - 1 - start as i16 };
    let sign = if text.starts_with('-') { NEGATIVE } else { 0 };
    let header = [(end - start) as u16, weight as u16, sign, fraction.len() as u16];
    header.iter().chain(&groups[start..end]).flat_map(|word| word.to_be_bytes()).collect()
}
