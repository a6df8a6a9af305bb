//! Refuses the texts of dates, times and intervals that the libraries would read differently from PostgreSQL.

use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::LazyLock;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion_postgres::pgwire::api::Type;
use regex_automata::meta::Regex;

use crate::error::refuse;

/// It would lie beyond the end of the day, and count as `NULL`.
const LEAP_SECOND: &str = "a time of day with second 60";

type Form = LazyLock<Regex>;

fn compile(form: &str) -> Regex {
    Regex::new(form).expect("the forms are constants")
}

/// Arrow drops the hours of a fraction of a month, and keeps the nanoseconds that PostgreSQL rounds.
pub(crate) fn check_fractions(interval: &str) -> ControlFlow<&'static str> {
    static INEXACT: Form =
        Form::new(|| compile(r"(?i-u)\.(\d*\s*(mon|y|dec|c|us|mic)|\d{4,}\s*(ms|mil)|\d{7})"));
    if INEXACT.is_match(interval) {
        Break(
            "a fraction of a month, a year or a microsecond. Write whole ones, and up to six decimals",
        )
    } else {
        Continue(())
    }
}

/// Checks texts, or lists of them, before Arrow casts them to the type.
pub(crate) fn ensure_plain(texts: &ArrayRef, to: &DataType) -> Result<()> {
    if let (Some(lists), DataType::List(element)) = (texts.as_list_opt::<i32>(), to) {
        return ensure_plain(lists.values(), element.data_type());
    }
    let check = |text: &str| match to {
        // It would count months, where PostgreSQL counts seconds.
        DataType::Interval(_) if !text.trim_end().ends_with(char::is_alphabetic) => {
            Break("an interval without a unit at its end. Write '1 hour 30 seconds'")
        }
        DataType::Interval(_) => check_fractions(text),
        // It would count nanoseconds.
        DataType::Time32(_) | DataType::Time64(_) if !text.contains(':') => {
            Break("a time of day without a colon. Write '11:00:00'")
        }
        DataType::Time32(_) | DataType::Time64(_) if text.contains(":60") => Break(LEAP_SECOND),
        _ => Continue(()),
    };
    let texts = cast(texts, &DataType::Utf8)?;
    texts
        .as_string::<i32>()
        .iter()
        .flatten()
        .try_for_each(check)
        .break_value()
        .map_or(Ok(()), refuse)
}

/// The port's library takes `12-11-10` for the year 12, ignores `BC`, and rounds `0.1 days` to hours.
pub(crate) fn ensure_plain_parameter(text: &[u8], of: &Type) -> Result<()> {
    static ISO: Form = Form::new(|| compile(r"(?-u)^\d{4}-\d\d?-\d\d?[-+:.\d TZ]*$"));
    static INTERVAL: Form = Form::new(|| {
        let whole = r"[-+]?\d{1,9}";
        let fraction = r"(\.\d{1,6})?";
        let seconds = format!("{whole}{fraction} sec[a-z]*");
        let clock = format!(r"{whole}:[0-5]\d:[0-5]\d{fraction}");
        compile(&format!(r"(?-u)^({whole} [a-z]+ )*({whole} [a-z]+|{seconds}|{clock})$"))
    });
    match *of {
        Type::DATE | Type::TIMESTAMP | Type::TIMESTAMPTZ if !ISO.is_match(text) => {
            refuse("this form of a date or time as a parameter. Write 2020-01-31 10:00:00+01")
        }
        Type::INTERVAL if !INTERVAL.is_match(text) => refuse(
            "this interval as a parameter. Write 1 day 02:03:04.5, with up to nine digits and six decimals",
        ),
        Type::TIME if text.windows(3).any(|it| it == b":60") => refuse(LEAP_SECOND),
        _ => Ok(()),
    }
}
