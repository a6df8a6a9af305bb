//! Intervals, and the spellings of times.

use std::sync::Arc;

use chrono::{Datelike, NaiveDateTime};
use datafusion::arrow::array::{ArrayRef, AsArray, IntervalMonthDayNanoArray};
use datafusion::arrow::datatypes::{
    DataType, Float64Type, IntervalMonthDayNano as Span, IntervalMonthDayNanoType, IntervalUnit,
    TimeUnit, TimestampMicrosecondType, TimestampNanosecondType,
};
use datafusion::arrow::temporal_conversions::{NANOSECONDS_IN_DAY, timestamp_us_to_datetime};
use datafusion::error::Result;
use datafusion::functions::datetime::to_timestamp;
use datafusion::logical_expr::ScalarFunctionArgs;

use super::convert;
use crate::error::refuse;
use crate::guards::overflow;
use crate::settings::UTC;

pub(crate) const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);
pub(crate) const LOCAL_TIME: DataType = DataType::Timestamp(TimeUnit::Microsecond, None);

const DAYS_IN_MONTH: i64 = 30;

/// The fields of `to_char`, and their letters in strftime. Longer fields come before their prefixes.
#[rustfmt::skip]
const FIELDS: &[(&str, &str)] = &[
    ("YYYY", "Y"), ("YY", "y"), ("IYYY", "G"), ("IW", "V"), ("ID", "u"), ("Q", "q"), ("Month", "B"), ("Mon", "b"),
    ("MM", "m"), ("Day", "A"), ("Dy", "a"), ("DDD", "j"), ("DD", "d"), ("HH24", "H"), ("HH12", "I"), ("HH", "I"),
    ("MI", "M"), ("SS", "S"), ("MS", "3f"), ("US", "6f"), ("AM", "p"), ("PM", "p"), ("TZH:TZM", ":z"), ("OF", ":z"),
    ("TZ", "Z"),
];

/// Translates a pattern of PostgreSQL, which DataFusion would copy as a text. One of strftime stays as it is.
pub(super) fn pattern(text: &str) -> Result<String> {
    if text.contains('%') {
        return Ok(text.to_owned());
    }
    let mut translated = String::new();
    // Every second part stands in double quotes.
    for (mut rest, is_quoted) in text.split('"').zip([false, true].into_iter().cycle()) {
        while let Some(letter) = rest.chars().next() {
            let bare = rest.strip_prefix("FM").unwrap_or(rest);
            let starts = |field: &str| {
                bare.get(..field.len()).is_some_and(|it| it.eq_ignore_ascii_case(field))
            };
            if let Some((field, code)) = FIELDS.iter().find(|(it, _)| !is_quoted && starts(it)) {
                let drops_zeros = bare != rest && "VmjdHIMS".contains(code);
                translated.extend(["%", if drops_zeros { "-" } else { "" }, *code]);
                rest = &bare[field.len()..];
            } else if is_quoted || !letter.is_ascii_alphanumeric() || "TZ".contains(letter) {
                translated.push(letter);
                rest = &rest[letter.len_utf8()..];
            } else {
                return refuse(&format!(
                    "{rest:.20} in a pattern. Patterns are for times, such as 'YYYY-MM-DD HH24:MI:SS'. For a \
                     number, use round"
                ));
            }
        }
    }
    Ok(translated)
}

pub(crate) fn with_seconds(time: &str) -> String {
    match time.split_at_checked("2026-12-01 00:00".len()) {
        Some((start, zone)) if start.find(':') == Some(13) && !zone.starts_with(':') => {
            format!("{start}:00{zone}")
        }
        _ => time.to_owned(),
    }
}

/// Calls DataFusion's `to_timestamp` in the zone of the query.
pub(super) fn parse(call: ScalarFunctionArgs) -> Result<ArrayRef> {
    let rows = call.number_rows;
    let times =
        to_timestamp(&call.config_options).inner().invoke_with_args(call)?.into_array(rows)?;
    Ok(Arc::new(times.as_primitive::<TimestampNanosecondType>().clone().with_timezone(UTC)))
}

/// Converts between differences of times and floats, which Arrow does only through integers.
pub(super) fn change_type(values: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    if values.data_type() == to {
        Ok(values.clone())
    } else {
        convert(&convert(values, &DataType::Int64)?, to)
    }
}

fn spans(values: &ArrayRef) -> Result<IntervalMonthDayNanoArray> {
    Ok(convert(values, &INTERVAL)?.as_primitive::<IntervalMonthDayNanoType>().clone())
}

/// Computes an interval for each row with operands. `compute` gives `None` for an overflow.
fn each<T>(
    operands: impl Iterator<Item = Option<T>>,
    compute: fn(T) -> Option<Span>,
) -> Result<ArrayRef> {
    let checked = |row| compute(row).ok_or_else(|| overflow(&INTERVAL));
    let results = operands.map(|row| row.map(checked).transpose());
    Ok(Arc::new(results.collect::<Result<IntervalMonthDayNanoArray>>()?))
}

pub(super) fn length(values: &ArrayRef) -> Result<ArrayRef> {
    each(spans(values)?.iter(), |Span { months, days, nanoseconds }| {
        let day = i128::from(NANOSECONDS_IN_DAY);
        let days = DAYS_IN_MONTH * i64::from(months) + i64::from(days);
        let all = i128::from(days) * day + i128::from(nanoseconds);
        Some(Span::new(0, (all / day).try_into().ok()?, (all % day) as i64))
    })
}

/// The fraction of a month becomes days, and that of a day becomes microseconds.
pub(super) fn scale(values: &ArrayRef, factors: &ArrayRef) -> Result<ArrayRef> {
    let values = spans(values)?;
    let factors = convert(factors, &DataType::Float64)?;
    let rows = values.iter().zip(factors.as_primitive::<Float64Type>());
    each(rows.map(|(span, factor)| span.zip(factor)), |(span, factor)| {
        let months = f64::from(span.months) * factor;
        let days = f64::from(span.days) * factor + months.fract() * DAYS_IN_MONTH as f64;
        let rest = span.nanoseconds as f64 * factor + days.fract() * NANOSECONDS_IN_DAY as f64;
        let whole = |count: f64| i32::try_from(count as i64).ok();
        let rest = ((rest / 1e3).round() as i64).checked_mul(1_000).filter(|_| rest.is_finite());
        Some(Span::new(whole(months)?, whole(days)?, rest?))
    })
}

pub(super) fn age(ends: &ArrayRef, starts: &ArrayRef) -> Result<ArrayRef> {
    let ends = convert(ends, &LOCAL_TIME)?;
    let starts = convert(starts, &LOCAL_TIME)?;
    let [ends, starts] = [&ends, &starts].map(|it| it.as_primitive::<TimestampMicrosecondType>());
    each(ends.iter().zip(starts).map(|(end, start)| end.zip(start)), |(end, start)| {
        let end = timestamp_us_to_datetime(end)?;
        let start = timestamp_us_to_datetime(start)?;
        if end < start { difference(start, end)?.checked_neg() } else { difference(end, start) }
    })
}

/// Subtracts field by field, and borrows from the month of the start.
fn difference(end: NaiveDateTime, start: NaiveDateTime) -> Option<Span> {
    let mut rest = (end.time() - start.time()).num_nanoseconds()?;
    let mut days = end.day() as i32 - start.day() as i32;
    let mut months = (end.year() - start.year()) * 12 + end.month() as i32 - start.month() as i32;
    if rest < 0 {
        rest += NANOSECONDS_IN_DAY;
        days -= 1;
    }
    if days < 0 {
        days += i32::from(start.num_days_in_month());
        months -= 1;
    }
    Some(Span::new(months, days, rest))
}
