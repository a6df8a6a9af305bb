//! Renders pieces of code or output as lines of HTML with colours.
//!
//! Invariant: all text is escaped here; no element spans two lines.

use aspen_forge::is_hidden_in_code;
use maud::{Markup, PreEscaped};

use crate::limits::MAX_SHOWN_LINE_BYTES;

/// Collects pieces of text as lines of HTML, and cuts long lines.
#[derive(Default)]
pub struct Lines {
    done: Vec<Markup>,
    html: String,
    /// Bytes of text in the last line, including the bytes that were cut.
    bytes: usize,
    /// Whether the last piece ended with a carriage return, which is shown unless a newline follows.
    has_return: bool,
}

impl Lines {
    /// Adds text, with a class of the style sheet.
    pub fn push(&mut self, text: &str, class: Option<&'static str>) {
        for (index, piece) in text.split('\n').enumerate() {
            if index > 0 {
                self.end_line();
            }
            if piece.is_empty() {
                continue;
            }
            if std::mem::replace(&mut self.has_return, piece.ends_with('\r')) {
                self.append("\r", None);
            }
            self.append(piece.strip_suffix('\r').unwrap_or(piece), class);
        }
    }

    fn append(&mut self, piece: &str, class: Option<&'static str>) {
        let remaining = MAX_SHOWN_LINE_BYTES.saturating_sub(self.bytes);
        self.bytes += piece.len();
        let piece = &piece[..piece.floor_char_boundary(remaining)];
        match class {
            _ if piece.is_empty() => {}
            Some(class) => {
                self.html.extend(["<span class=\"", class, "\">"]);
                escape(piece, &mut self.html);
                self.html.push_str("</span>");
            }
            None => escape(piece, &mut self.html),
        }
    }

    fn end_line(&mut self) {
        if self.bytes > MAX_SHOWN_LINE_BYTES {
            self.html.push_str("<mark>… line cut</mark>");
        }
        self.done.push(PreEscaped(std::mem::take(&mut self.html)));
        (self.bytes, self.has_return) = (0, false);
    }

    /// The HTML of each line.
    pub fn finish(mut self) -> Vec<Markup> {
        if self.bytes > 0 {
            self.end_line();
        }
        self.done
    }
}

/// Escapes the content of an element, and marks hidden characters.
fn escape(text: &str, html: &mut String) {
    let mut is_marked = false;
    for c in text.chars() {
        let is_hidden = !matches!(c, ' '..='~') && is_hidden_in_code(c);
        if is_hidden != std::mem::replace(&mut is_marked, is_hidden) {
            html.push_str(if is_hidden { "<mark>" } else { "</mark>" });
        }
        match c {
            '&' => html.push_str("&amp;"),
            '<' => html.push_str("&lt;"),
            '>' => html.push_str("&gt;"),
            _ if is_hidden => html.extend(c.escape_default()),
            _ => html.push(c),
        }
    }
    if is_marked {
        html.push_str("</mark>");
    }
}
