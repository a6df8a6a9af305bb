//! Formats names, dates and amounts for the web console.

use std::borrow::Cow;

pub use aspen_forge::visible;
use jiff::Timestamp;
use maud::{Markup, html};
use net_console::Number;

/// A text of several lines, each made [`visible`].
pub fn visible_lines(text: &str) -> String {
    text.lines().map(visible).collect::<Vec<_>>().join("\n")
}

/// A word of a shell command.
pub fn shell_word(word: &str) -> Cow<'_, str> {
    if !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "/._-:=".contains(c)) {
        word.into()
    } else if word.split('\n').any(|line| visible(line) != line) {
        // A copy of the escaped text must name the same thing.
        let byte = |byte: u8| {
            if byte.is_ascii_alphanumeric() {
                char::from(byte).to_string()
            } else {
                format!("\\x{byte:02x}")
            }
        };
        format!("$'{}'", word.bytes().map(byte).collect::<String>()).into()
    } else {
        format!("'{}'", word.replace('\'', "'\\''")).into()
    }
}

/// Such as `1 file` or `2,000 files`.
pub fn count(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", Number(count), if count == 1 { "" } else { "s" })
}

/// Such as `3 days ago`, or the date after a month. The tooltip has the exact time.
pub fn when(time_ms: u64, now_ms: u64) -> Markup {
    let time = i64::try_from(time_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let Some(time) = time else { return html! { "at an invalid date" } };
    let ago = |amount, unit| format!("{} ago", count(amount, unit));
    // Clocks differ a little.
    let text = match (now_ms + 60_000).checked_sub(time_ms).map(|ms| ms / 60_000) {
        Some(0..2) => "just now".to_owned(),
        Some(minutes @ 2..=60) => ago(minutes - 1, "minute"),
        Some(minutes @ 61..=1_440) => ago((minutes - 1) / 60, "hour"),
        Some(minutes @ 1_441..=43_200) => ago((minutes - 1) / 1_440, "day"),
        _ => time.strftime("on %-d %b %Y").to_string(),
    };
    html! { time datetime=(time) title=(time.strftime("%Y-%m-%d %H:%M:%S UTC")) { (text) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_of_commands_are_quoted() {
        assert_eq!(shell_word("release/1.0"), "release/1.0");
        assert_eq!(shell_word("a';$(id)"), r"'a'\'';$(id)'");
    }

    #[test]
    fn dates_are_relative_for_a_month() {
        let now = 1_700_000_000_000;
        for (time, text) in [
            (now + 5_000, ">just now<"),
            (now - 60_000, ">1 minute ago<"),
            (now - 7_200_000, ">2 hours ago<"),
            (now - 86_400_000, ">1 day ago<"),
            (0, ">on 1 Jan 1970<"),
            (now + 86_400_000, ">on 15 Nov 2023<"),
            (u64::MAX, "invalid date"),
        ] {
            assert!(when(time, now).0.contains(text), "{text}");
        }
    }
}
