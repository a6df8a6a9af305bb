//! Renders source code as highlighted lines of HTML for the forge's web pages.
//!
//! The highlighter only names ranges of the text. It has no recursion and no regular expressions, which could
//! backtrack on hostile code. The fuzz target `highlight` tests it.
//!
//! Invariant: all text is escaped, whatever ranges the highlighter names; no element spans two lines.

use std::ops::Range;

use aspen_console_ui::Lines;
use maud::Markup;
use oxidoc_highlight::token::TokenKind;
use pulldown_cmark::{Event, Parser, Tag};

use crate::limits::{MAX_HIGHLIGHTED_BYTES, MAX_SCRIPT_LINE_BYTES};
use crate::read::file_name;

/// A language that gets colours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Language(&'static str);

/// The highlighter's name of each language, and the words that name it: extensions, files, programs and the
/// words after a fence of Markdown.
const LANGUAGES: [(&str, &[&str]); 19] = [
    ("rust", &["rs"]),
    ("go", &["golang"]),
    ("python", &["py", "pyi", "python3"]),
    ("javascript", &["js", "mjs", "cjs", "node"]),
    ("jsx", &[]),
    ("typescript", &["ts", "mts", "cts"]),
    ("tsx", &[]),
    ("c", &["h"]),
    ("cpp", &["cc", "cxx", "c++", "hpp", "hh", "hxx"]),
    ("java", &["kt", "kotlin"]),
    ("bash", &["sh", "zsh", "shell"]),
    ("json", &["jsonc", "json5"]),
    ("toml", &["cargo.lock"]),
    ("yaml", &["yml"]),
    ("html", &["htm", "vue"]),
    ("xml", &["svg"]),
    ("css", &["scss", "less"]),
    ("sql", &[]),
    ("markdown", &["md"]),
];

impl Language {
    pub(crate) const MARKDOWN: Self = Self("markdown");

    pub(crate) fn named(word: &str) -> Option<Self> {
        let is_it = |name: &&str| name.eq_ignore_ascii_case(word);
        let found = LANGUAGES.iter().find(|(name, more)| is_it(name) || more.iter().any(is_it));
        found.map(|(name, _)| Self(name))
    }

    /// The language of a file, by its name or by the program after `#!`.
    pub(crate) fn of(path: &[u8], content: &str) -> Option<Self> {
        let name = String::from_utf8_lossy(file_name(path));
        let by_name =
            name.rsplit_once('.').and_then(|(_, end)| Self::named(end).or(Self::named(&name)));
        let by_program = || {
            content
                .strip_prefix("#!")?
                .lines()
                .next()?
                .split(['/', ' '])
                .take(8)
                .find_map(Self::named)
        };
        by_name.or_else(by_program)
    }

    /// Ranges of a text with their classes in the style sheet.
    fn spans(self, text: &str) -> Vec<(Range<usize>, &'static str)> {
        if self == Self::MARKDOWN {
            // The highlighter's own scanner for Markdown panics on some texts.
            let spans = Parser::new(text).into_offset_iter();
            return spans
                .filter_map(|(event, range)| Some((range, markdown_class(&event)?)))
                .collect();
        }
        // From each slash, these scanners search the rest of the line for the end of a regular expression.
        if matches!(self.0, "javascript" | "jsx" | "typescript" | "tsx") && has_long_line(text) {
            return Vec::new();
        }
        let tokens = oxidoc_highlight::scan(text, self.0).into_iter();
        tokens.filter_map(|token| Some((token.start..token.end, class(token.kind)?))).collect()
    }
}

/// Whether a line exceeds [`MAX_SCRIPT_LINE_BYTES`]. A backslash at the end of a line continues the line.
fn has_long_line(text: &str) -> bool {
    let mut continued = 0;
    text.split('\n').any(|line| {
        let bytes = continued + line.len();
        continued = if line.ends_with('\\') { bytes } else { 0 };
        bytes > MAX_SCRIPT_LINE_BYTES
    })
}

fn class(kind: TokenKind) -> Option<&'static str> {
    match kind {
        TokenKind::Keyword => Some("k"),
        TokenKind::String => Some("s"),
        TokenKind::Comment => Some("c"),
        TokenKind::Number | TokenKind::Builtin | TokenKind::Attr | TokenKind::Property => Some("n"),
        TokenKind::Function => Some("f"),
        TokenKind::Type | TokenKind::Variable => Some("t"),
        TokenKind::Operator | TokenKind::Punctuation | TokenKind::Plain => None,
    }
}

fn markdown_class(event: &Event<'_>) -> Option<&'static str> {
    match event {
        Event::Start(Tag::Heading { .. }) => Some("k"),
        Event::Start(Tag::CodeBlock(_)) | Event::Code(_) => Some("s"),
        Event::Start(Tag::Link { .. } | Tag::Image { .. }) => Some("n"),
        Event::Start(Tag::Emphasis | Tag::Strong) => Some("t"),
        Event::Html(_) | Event::InlineHtml(_) => Some("c"),
        _ => None,
    }
}

/// Highlights the code of one page, until its budget is spent.
pub(crate) struct Highlighter {
    bytes_left: usize,
}

impl Default for Highlighter {
    fn default() -> Self {
        Self { bytes_left: MAX_HIGHLIGHTED_BYTES }
    }
}

impl Highlighter {
    /// The HTML of each line.
    pub(crate) fn lines(&mut self, text: &str, language: Option<Language>) -> Vec<Markup> {
        let mut spans = Vec::new();
        if let Some(language) = language.filter(|_| text.len() <= self.bytes_left) {
            self.bytes_left -= text.len();
            spans = language.spans(text);
        }
        let mut lines = Lines::default();
        let mut done = 0;
        for (range, class) in spans {
            // A range may overlap the one before, or split a character.
            if let (Some(gap), Some(span)) = (text.get(done..range.start), text.get(range.clone()))
            {
                lines.push(gap, None);
                lines.push(span, Some(class));
                done = range.end;
            }
        }
        lines.push(&text[done..], None);
        lines.finish()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::sample::select;

    use super::*;

    fn html(path: &str, text: &str) -> Vec<String> {
        let lines = Highlighter::default().lines(text, Language::of(path.as_bytes(), text));
        lines.into_iter().map(Markup::into_string).collect()
    }

    #[test]
    fn common_languages_get_colours() {
        let code = ["a.rs", "a.go", "a.py", "a.js", "a.ts", "a.c", "a.cpp", "A.java", "a.sh"];
        let mut files = code.map(|path| (path, "if x")).to_vec();
        files.extend([("a.json", "[1]"), ("Cargo.lock", "a = 1"), ("a.yml", "a: 1")]);
        files.extend([("a.html", "<p>"), ("a.css", "a { top: 0 }"), ("a.md", "# A")]);
        files.extend([("a.SQL", "SELECT 1"), ("run", "#!/usr/bin/env bash")]);
        for (path, text) in files {
            assert!(html(path, text)[0].contains("<span class="), "{path}");
        }
        assert_eq!(html("go", "if <x>"), ["if &lt;x&gt;"]);
    }

    #[test]
    fn a_comment_of_several_lines_is_closed_in_each() {
        let lines = html("a.c", "/* a\r\n\r\nb */\n");
        assert_eq!(lines, [r#"<span class="c">/* a</span>"#, "", r#"<span class="c">b */</span>"#]);
    }

    #[test]
    fn hidden_characters_are_marked_and_long_lines_are_cut() {
        assert_eq!(html("a", "a\u{202e}\rb"), [r"a<mark>\u{202e}\r</mark>b"]);
        let lines = html("a", &format!("a{}\nb", "é".repeat(9_000)));
        assert_eq!(lines, [format!("a{}<mark>… line cut</mark>", "é".repeat(4_999)), "b".into()]);
    }

    #[test]
    fn code_beyond_the_budget_has_no_colours() {
        let mut page = Highlighter::default();
        let text = "1\n".repeat(MAX_HIGHLIGHTED_BYTES / 3);
        assert_ne!(page.lines(&text, Language::named("json"))[0].0, "1");
        assert_eq!(page.lines(&text, Language::named("json"))[0].0, "1");
    }

    #[test]
    fn scripts_that_would_take_quadratic_time_have_no_colours() {
        let script = Language("typescript");
        for piece in ["/[", "/[\\\n"] {
            let text = format!("if {}", piece.repeat(MAX_SCRIPT_LINE_BYTES));
            assert_eq!(script.spans(&text), [], "{piece:?}");
        }
        assert_ne!(script.spans(&"if /[\n".repeat(MAX_SCRIPT_LINE_BYTES)), []);
    }

    const PIECES: &[&str] = &[
        "`", "${", "<", "[", "\"", "'", "\\", "é", "{", "$(", "/*", "#", "*", "<a ", "\n", "/",
        "r#", "$", "}", ">", "=", ":", "-", " ", "a", "0x", "1", ".", "@", "&", "<!--", "<script>",
        "\"\"\"", "f\"", "b'", "<<", "|", "(", ")", "]", "😀", "!", "<?", "url(", "%", "</",
    ];

    proptest::proptest! {
        #[test]
        fn every_language_keeps_and_escapes_any_text(pieces in vec(select(PIECES), 0..24)) {
            let text = pieces.concat();
            for (name, _) in LANGUAGES {
                let without_spans = |line: Markup| {
                    let open = |class| format!("<span class=\"{class}\">");
                    let tags = ["k", "s", "c", "n", "f", "t"].map(open);
                    tags.iter().fold(line.0.replace("</span>", ""), |line, tag| line.replace(tag, ""))
                };
                let lines = Highlighter::default().lines(&text, Some(Language(name)));
                let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
                let lines: Vec<_> = lines.into_iter().map(without_spans).collect();
                assert_eq!(lines, escaped.lines().collect::<Vec<_>>(), "{name}");
            }
        }
    }
}
