//! Formats dates and durations for people.

use std::time::Duration;

pub use net_commands::shown_date as shown_time;
use net_console::age;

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
