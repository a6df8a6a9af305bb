//! Cleans, measures, truncates and wraps text for a terminal.
//!
//! Invariant: text of other nodes cannot control the terminal, and a cell is as wide as it is measured.

use console::{measure_text_width, truncate_str};
use net_types::visible;

/// One line of text without what would control the terminal.
pub(crate) fn clean(text: &str) -> String {
    visible(&text.replace(['\n', '\t', '\r'], " ")).into_owned()
}

/// Columns that a text takes.
pub(crate) fn width(text: &str) -> usize {
    measure_text_width(text)
}

/// The text in so many columns at most.
pub(crate) fn cut(text: &str, columns: usize) -> String {
    truncate_str(text, columns, if columns > 1 { "…" } else { "" }).into_owned()
}

/// The text in exactly so many columns.
pub(crate) fn fill(text: &str, columns: usize, is_number: bool) -> String {
    let text = cut(text, columns);
    let space = " ".repeat(columns.saturating_sub(width(&text)));
    if is_number { space + &text } else { text + &space }
}

/// Lines of so many columns at most, broken between words where that is possible.
pub(crate) fn wrap(text: &str, columns: usize) -> Vec<String> {
    let columns = columns.max(2);
    let mut lines = Vec::new();
    let mut line = String::new();
    for word in text.split(' ') {
        if !line.is_empty() && width(&line) + 1 + width(word) > columns {
            lines.push(std::mem::take(&mut line));
        } else if !line.is_empty() {
            line.push(' ');
        }
        let mut used = width(&line);
        for character in word.chars() {
            let wide = width(character.encode_utf8(&mut [0; 4]));
            if used + wide > columns {
                lines.push(std::mem::take(&mut line));
                used = 0;
            }
            line.push(character);
            used += wide;
        }
    }
    lines.push(line);
    lines
}

/// A key that sorts names as people do: `a/2` before `a/10`.
pub(crate) fn natural(name: &str) -> Vec<u8> {
    let mut key = Vec::new();
    for part in name.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()) {
        if part[0].is_ascii_digit() {
            // Of two numbers, the shorter one is the smaller one.
            key.extend([b'0', u8::try_from(part.len()).unwrap_or(u8::MAX)]);
        }
        key.extend(part);
    }
    key
}

/// The time of day of a moment in Unix milliseconds, in UTC.
pub(crate) fn time_of_day(at_ms: u64) -> String {
    let seconds = at_ms / 1_000 % 86_400;
    format!("{:02}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_break_between_words_and_long_words_anywhere() {
        assert_eq!(wrap("a disk is almost full", 10), ["a disk is", "almost", "full"]);
        assert_eq!(wrap("to 1234567890ab", 5), ["to", "12345", "67890", "ab"]);
        assert_eq!(wrap("日本語", 4), ["日本", "語"]);
        assert_eq!(wrap("", 4), [""]);
    }

    #[test]
    fn numbers_in_names_sort_by_their_values() {
        let mut names = ["b", "a/10", "a/x", "a/2", "a", "a/2/10", "a/2/9"];
        names.sort_by_key(|name| natural(name));
        assert_eq!(names, ["a", "a/2", "a/2/9", "a/2/10", "a/10", "a/x", "b"]);
    }

    #[test]
    fn cells_have_their_width_whatever_is_in_them() {
        for text in
            ["", "short", "a very long name", "日本語日本語", &clean("\u{1b}[2J\u{202e}x\n")]
        {
            for columns in 1..12 {
                assert_eq!(width(&fill(text, columns, false)), columns, "{text:?}");
            }
        }
    }
}
