//! Renders a job's output as HTML, with terminal colours (ECMA-48). Other escape sequences are dropped.

use anstyle_parse::{DefaultCharAccumulator, Params, Parser, Perform};

use crate::Lines;

/// Takes output in pieces, which may end within a character or a sequence.
#[derive(Default)]
pub struct Terminal {
    parser: Parser<DefaultCharAccumulator>,
    screen: Screen,
}

#[derive(Default)]
struct Screen {
    /// The HTML of complete lines.
    html: String,
    line: Lines,
    /// The end of the line, which has the current colour.
    text: String,
    colour: Option<&'static str>,
    /// After a carriage return, new text replaces the line. Progress bars rely on that.
    is_replaced: bool,
}

impl Terminal {
    /// The HTML of the lines that these bytes complete.
    pub fn push(&mut self, bytes: &[u8]) -> String {
        bytes.iter().for_each(|byte| self.parser.advance(&mut self.screen, *byte));
        std::mem::take(&mut self.screen.html)
    }

    /// The HTML of a last line that has no newline.
    pub fn finish(mut self) -> String {
        self.screen.end_line();
        self.screen.html
    }
}

impl Screen {
    fn flush(&mut self) {
        self.line.push(&std::mem::take(&mut self.text), self.colour);
    }

    fn end_line(&mut self) {
        self.flush();
        self.html.extend(std::mem::take(&mut self.line).finish().into_iter().map(|line| line.0));
    }
}

impl Perform for Screen {
    fn print(&mut self, c: char) {
        if std::mem::take(&mut self.is_replaced) {
            (self.line, self.text) = Default::default();
        }
        self.text.push(c);
    }

    fn execute(&mut self, byte: u8) {
        match byte {
            b'\n' => {
                self.end_line();
                self.html.push('\n');
            }
            b'\r' => self.is_replaced = true,
            b'\t' => self.print('\t'),
            _ => {}
        }
    }

    fn csi_dispatch(&mut self, params: &Params, _: &[u8], _: bool, action: u8) {
        if action != b'm' {
            return;
        }
        self.flush();
        for code in params.iter().filter_map(|code| code.first()) {
            self.colour = match code {
                31 | 91 => Some("k"),
                32 | 92 => Some("s"),
                33 | 93 => Some("t"),
                34 | 94 | 36 | 96 => Some("n"),
                35 | 95 => Some("f"),
                90 => Some("c"),
                0 | 30 | 37 | 39 | 97 => None,
                // The numbers after these are parts of a colour.
                38 | 48 | 58 => return,
                _ => self.colour,
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_gives_the_same_html_wherever_it_is_split() {
        let output =
            "\x1b[1;31m<é>\r\nb\x1b[m\x1b]0;title\x07 c\n10%\r\x1b[K\x1b[38;5;31m99%".as_bytes();
        for at in 0..output.len() {
            let mut terminal = Terminal::default();
            let html = terminal.push(&output[..at]) + &terminal.push(&output[at..]);
            let expected = "<span class=\"k\">&lt;é&gt;</span>\n<span class=\"k\">b</span> c\n99%";
            assert_eq!(html + &terminal.finish(), expected, "{at}");
        }
    }
}
