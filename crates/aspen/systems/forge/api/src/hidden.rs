//! Detects invisible Unicode characters, which pages and the command line both escape.

use core::fmt::Write;

/// Whether a character is invisible, or changes the direction of the text around it ("Trojan Source").
fn is_hidden(c: char) -> bool {
    let reorders = matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}');
    // Compilers accept these in names.
    let fills = matches!(c, '\u{115f}' | '\u{1160}' | '\u{3164}' | '\u{ffa0}');
    let has_no_width = matches!(c,
        '\u{ad}' | '\u{34f}' | '\u{17b4}' | '\u{17b5}' | '\u{180b}'..='\u{180f}' | '\u{200b}'
        | '\u{2060}'..='\u{206f}' | '\u{fe00}'..='\u{fe0d}' | '\u{feff}' | '\u{fff0}'..='\u{fffb}'
        | '\u{1bca0}'..='\u{1bca3}' | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}'
    );
    reorders || fills || has_no_width || c.is_control() && c != '\t'
}

/// Whether a character can hide something in code. That includes the joiners and selectors that titles need
/// for emoji and for Persian: they also make two names differ that look the same.
pub fn is_hidden_in_code(c: char) -> bool {
    is_hidden(c) || matches!(c, '\u{200c}' | '\u{200d}' | '\u{fe0e}' | '\u{fe0f}')
}

/// One line of text. Hidden characters and invalid UTF-8 are shown by their numbers.
pub fn visible(bytes: impl AsRef<[u8]>) -> String {
    escape(bytes.as_ref(), is_hidden)
}

/// The same for lines of code.
pub fn visible_code(bytes: &[u8]) -> String {
    escape(bytes, |c| c != '\n' && is_hidden_in_code(c))
}

fn escape(bytes: &[u8], is_hidden: fn(char) -> bool) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if is_hidden(c) { text.extend(c.escape_default()) } else { text.push(c) }
        }
        for byte in chunk.invalid() {
            // Writing to a string cannot fail.
            let _ = write!(text, "\\x{byte:02x}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hidden_characters_and_invalid_bytes_are_shown() {
        assert_eq!(visible(b"a\nb\xff\x1b"), r"a\nb\xff\u{1b}");
        assert_eq!(visible("é\u{202e}txt.exe\t"), "é\\u{202e}txt.exe\t");
    }

    #[test]
    fn code_keeps_its_lines_and_shows_joiners() {
        let code = "a\u{200d}\u{3164}\0\n\u{e0041}";
        assert_eq!(visible_code(code.as_bytes()), "a\\u{200d}\\u{3164}\\u{0}\n\\u{e0041}");
        assert_eq!(visible("a\u{200d}"), "a\u{200d}");
    }
}
