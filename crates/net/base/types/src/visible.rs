//! Escapes untrusted text, so that it cannot control a terminal.

use std::borrow::Cow;
use std::fmt::{Debug, Result, Write};

/// The text with escapes, as JSON has them, for what moves the cursor, changes the terminal or turns the order
/// of letters around (Unicode TR36, 3.2). Lines and tabs stay. A JSON document keeps its meaning.
pub fn visible(text: &str) -> Cow<'_, str> {
    let acts = |character: char| {
        character.is_control() && !matches!(character, '\n' | '\t')
            || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    if !text.contains(acts) {
        return text.into();
    }
    let mut shown = String::with_capacity(text.len() + 16);
    for character in text.chars() {
        if acts(character) {
            shown.push_str(&format!("\\u{:04x}", u32::from(character)));
        } else {
            shown.push(character);
        }
    }
    shown.into()
}

/// Writes a field of a line in a log, the message without its name. Errors among the fields may have words of
/// peers, which do not begin lines that look like others of the log.
pub fn write_log_field(out: &mut dyn Write, name: &str, value: &dyn Debug) -> Result {
    // A record of the `log` crate has its location among its fields, which the line begins with.
    if name.starts_with("log.") {
        return Ok(());
    }
    if name != "message" {
        write!(out, "{name}=")?;
    }
    out.write_str(&visible(&format!("{value:?}")).replace('\n', "\\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_that_drives_a_terminal_is_left() {
        let hostile = "a\u{1b}[2J\r\u{7f}\u{9b}31m\u{202e}b\n\té";
        assert_eq!(visible(hostile), "a\\u001b[2J\\u000d\\u007f\\u009b31m\\u202eb\n\té");
        assert!(matches!(visible("plain\n\té"), Cow::Borrowed(_)));
        let mut line = String::new();
        let fields = [("message", "refused "), ("log.line", "7"), ("error", "\u{1b}[2Jgone\nINFO")];
        for (name, text) in fields {
            write_log_field(&mut line, name, &format_args!("{text}")).expect("a text takes all");
        }
        assert_eq!(line, "refused error=\\u001b[2Jgone\\nINFO");
    }
}
