//! Refuses the time zones whose rules in `chrono-tz` differ from those in PostgreSQL.

use std::ops::RangeInclusive;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{Cast, Expr, ExprSchemable, TryCast};

use super::functions::Check;
use super::{Rewritten, holds};
use crate::error::refuse;

/// Before these years, the tables give many places the rules of another. After them, they have no summer time.
const KNOWN_YEARS: RangeInclusive<u16> = 1970..=2099;
const WITHOUT_RULES: [&str; 4] = ["", "UTC", "Etc/UTC", "GMT"];
/// They are fixed offsets in PostgreSQL, and have summer time in the tables.
const ABBREVIATIONS: [&str; 4] = ["CET", "EET", "MET", "WET"];

/// The time in a named zone, or an error if its rules differ.
pub(crate) fn with_known_rules(time: Expr) -> Expr {
    Check::Zone.of([time])
}

/// Checks the texts that become times. Runs after DataFusion has added its casts.
pub(super) fn check(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let is_time = |of: &DataType| matches!(of, DataType::Timestamp(..) | DataType::Date32);
    let text = match &mut expression {
        Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) => {
            Some(&mut **expr).filter(|_| holds(field.data_type(), is_time))
        }
        Expr::ScalarFunction(call)
            if ["to_timestamp", "to_unixtime", "to_date"]
                .iter()
                .any(|it| call.name().starts_with(it)) =>
        {
            let has_name = |pattern: &Expr| {
                pattern
                    .as_literal()
                    .and_then(|it| it.try_as_str()?)
                    .is_none_or(|it| it.contains("%Z"))
            };
            match &mut call.args[..] {
                [text] => Some(text),
                [_, patterns @ ..] if patterns.iter().any(has_name) => {
                    return refuse(
                        "%Z or a computed pattern for a time. Use AT TIME ZONE on the result",
                    );
                }
                _ => None,
            }
        }
        Expr::ScalarFunction(call) if call.name() == "from_unixtime" && call.args.len() > 1 => {
            return refuse("a zone in from_unixtime. Use to_timestamp and AT TIME ZONE");
        }
        _ => None,
    };
    match text {
        Some(text) if holds(&text.get_type(inputs)?, DataType::is_string) => {
            *text = with_known_rules(std::mem::take(text))
        }
        _ => return Ok(Transformed::no(expression)),
    }
    Ok(Transformed::yes(expression))
}

/// Takes times in a named zone, or texts that may name one.
pub(super) fn ensure_known_rules(times: &ArrayRef) -> Result<()> {
    if let Some(lists) = times.as_list_opt::<i32>() {
        return ensure_known_rules(lists.values());
    }
    for text in cast(times, &DataType::Utf8)?.as_string::<i32>().iter().flatten() {
        let zone = match times.data_type() {
            DataType::Timestamp(_, Some(zone)) => zone,
            _ => text
                .trim_start_matches(|it: char| !it.is_alphabetic() || "TZtz".contains(it))
                .trim_end(),
        };
        if ABBREVIATIONS.contains(&zone) {
            return refuse(&format!("the time zone {zone}. Name a place, such as 'Europe/Berlin'"));
        }
        let year = text.trim_start().get(..4).and_then(|it| it.parse::<u16>().ok());
        if !WITHOUT_RULES.contains(&zone) && year.is_some_and(|year| !KNOWN_YEARS.contains(&year)) {
            let (first, last) = KNOWN_YEARS.into_inner();
            return refuse(&format!(
                "a named time zone before {first} or after {last}. Stay in UTC"
            ));
        }
    }
    Ok(())
}
