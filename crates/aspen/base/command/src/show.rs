//! Formats dates, durations and tables for people.

use std::time::Duration;

pub use net_commands::shown_date as shown_time;
use net_console::{Table, age};
use serde_json::Value;

use crate::{Outcome, Text};

/// A table, or a note that it has no rows.
pub fn table(json: Value, table: &Table, empty: &str) -> Outcome {
    let lines = table.lines(usize::MAX);
    let outcome = Outcome::new(json, "");
    if lines.len() > 1 {
        Outcome { text: Text::lines(&lines), ..outcome }
    } else {
        Outcome { text: Text::Nothing, ..outcome }.with_note(empty)
    }
}

/// Names and values, one below the other. Facts without a value are left out.
pub fn facts(all: impl IntoIterator<Item = (&'static str, Option<String>)>) -> String {
    let lines = all.into_iter().filter_map(|(name, value)| Some(format!("{name:<12}{}", value?)));
    lines.collect::<Vec<_>>().join("\n")
}

/// A time from now on or before now, such as `in 5 min`.
pub fn relative(time_ms: u64) -> String {
    let now_ms = net_clock::now().0;
    match time_ms.checked_sub(now_ms).filter(|ahead_ms| *ahead_ms >= 500) {
        Some(ahead_ms) => format!("in {}", age(ahead_ms.div_ceil(1_000))),
        None => format!("{} ago", age(now_ms.saturating_sub(time_ms) / 1_000)),
    }
}

/// Milliseconds as a duration, such as `1m 30s`.
pub fn duration(ms: u64) -> String {
    humantime::format_duration(Duration::from_millis(ms)).to_string()
}

/// Lines of names and values. A name without a value is left out.
pub fn fields<const N: usize>(fields: [(&str, Option<String>); N]) -> Vec<String> {
    fields.into_iter().filter_map(|(name, text)| Some(format!("{name:<14} {}", text?))).collect()
}
