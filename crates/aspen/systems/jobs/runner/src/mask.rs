//! Masks the values of secrets in a job's output, even across chunk boundaries.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included, Unbounded};

/// Shorter values stay visible. They would match ordinary output, and are easy to guess.
const MIN_HIDDEN_BYTES: usize = 4;
/// Shorter lines of a value stay visible, such as the `},` of a key in JSON.
const MIN_HIDDEN_LINE_BYTES: usize = 8;
/// Longer values are looked for in pieces of this size. That bounds the work for each byte of output.
const PIECE_BYTES: usize = 64;

/// Replaces the values of secrets in a stream of output.
pub(crate) struct Mask {
    pieces: BTreeSet<Vec<u8>>,
    /// The end of the output so far, which may be the start of a piece.
    held: Vec<u8>,
    /// The bytes at the start of `held` that belong to a piece that has begun before.
    covered: usize,
    /// Whether the last byte was hidden. Pieces that touch or overlap become one mark.
    is_hiding: bool,
}

/// The texts in which a shell prints a value: whole or by lines, without its white space, and quoted.
fn forms(value: &str) -> Vec<String> {
    let lines = value.lines().map(str::trim).filter(|line| line.len() >= MIN_HIDDEN_LINE_BYTES);
    let forms = |text: &str| {
        let escape = |text: String, sign| text.replace(sign, &format!("\\{sign}"));
        let in_double_quotes = ['\\', '"', '$', '`'].into_iter().fold(text.to_owned(), escape);
        let squeezed = text.split_whitespace().collect::<Vec<_>>().join(" ");
        [text.to_owned(), squeezed, text.replace('\'', r"'\''"), in_double_quotes]
    };
    lines.chain([value.trim()]).flat_map(forms).collect()
}

impl Mask {
    pub(crate) fn new(secrets: Vec<String>) -> Self {
        let mut pieces = BTreeSet::new();
        for form in secrets.iter().flat_map(|secret| forms(secret)) {
            let form = form.as_bytes();
            if form.len() >= MIN_HIDDEN_BYTES {
                let last = &form[form.len().saturating_sub(PIECE_BYTES)..];
                pieces.extend(form.chunks_exact(PIECE_BYTES).chain([last]).map(<[u8]>::to_vec));
            }
        }
        Self { pieces, held: Vec::new(), covered: 0, is_hiding: false }
    }

    /// The next part of the output, as far as it can be shown.
    pub(crate) fn part(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.held.extend_from_slice(bytes);
        self.shown(true)
    }

    /// The end of the output.
    pub(crate) fn rest(&mut self) -> Vec<u8> {
        self.shown(false)
    }

    /// The bytes of the longest piece with which a text begins, or 0.
    fn longest_piece(&self, mut text: &[u8]) -> usize {
        while text.len() >= MIN_HIDDEN_BYTES
            && let Some(before) =
                self.pieces.range::<[u8], _>((Unbounded, Included(text))).next_back()
        {
            let common = before.iter().zip(text).take_while(|(a, b)| a == b).count();
            if common == before.len() {
                return common;
            }
            // A longer piece of the text would be sorted between the two.
            text = &text[..common];
        }
        0
    }

    fn begins_a_piece(&self, text: &[u8]) -> bool {
        let after = || self.pieces.range::<[u8], _>((Excluded(text), Unbounded)).next();
        text.len() < PIECE_BYTES && after().is_some_and(|piece| piece.starts_with(text))
    }

    fn shown(&mut self, may_continue: bool) -> Vec<u8> {
        let held = std::mem::take(&mut self.held);
        if self.pieces.is_empty() {
            return held;
        }
        let mut shown = Vec::with_capacity(held.len());
        let mut rest = &held[..];
        while let [first, others @ ..] = rest
            && !(may_continue && self.begins_a_piece(rest))
        {
            self.covered = self.covered.max(self.longest_piece(rest));
            match (self.covered, self.is_hiding) {
                (0, _) => shown.push(*first),
                (_, false) => shown.extend_from_slice(b"***"),
                (_, true) => {}
            }
            (self.is_hiding, self.covered) = (self.covered > 0, self.covered.saturating_sub(1));
            rest = others;
        }
        self.held = rest.to_vec();
        shown
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_hidden_wherever_the_output_is_split() {
        let output = b"a hunter2! hunter22 on hunt";
        for split in 0..=output.len() {
            let mut mask = Mask::new(["hunter2", "hunter22", "on"].map(str::to_owned).into());
            let shown =
                [mask.part(&output[..split]), mask.part(&output[split..]), mask.rest()].concat();
            assert_eq!(shown, b"a ***! *** on hunt", "{split}");
        }
    }

    #[test]
    fn overlapping_quoted_and_many_similar_values_are_hidden() {
        let lines: String =
            (0..12_000).map(|number| format!("the same start {number}\n")).collect();
        let mut mask =
            Mask::new(["abcdef", "defghi", "it's \"x\"", &lines].map(str::to_owned).into());
        let output = r#"abcdefghi, it'\''s "x", it's \"x\", the same start 77, the same start."#;
        let shown = [mask.part(output.as_bytes()), mask.rest()].concat();
        assert_eq!(String::from_utf8_lossy(&shown), "***, ***, ***, ***, the same start.");
    }

    #[test]
    fn a_value_of_several_lines_is_hidden_however_a_shell_prints_it() {
        let key = "-----BEGIN  KEY-----\nb3BlbnNzaC1rZXkt\nAg==\n-----END KEY-----\n";
        let squeezed = "-----BEGIN KEY----- b3BlbnNzaC1rZXkt Ag== -----END KEY-----";
        for printed in [key.trim(), squeezed, "b3BlbnNzaC1rZXkt"] {
            let mut mask = Mask::new(vec![key.to_owned()]);
            assert_eq!(
                [mask.part(format!("{printed}.").as_bytes()), mask.rest()].concat(),
                b"***."
            );
        }
    }
}
