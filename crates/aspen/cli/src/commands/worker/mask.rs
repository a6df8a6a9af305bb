//! Hides the values of secrets in output that comes in parts.

/// Shorter values stay visible. They would match ordinary output, and are easy to guess.
const MIN_HIDDEN_BYTES: usize = 4;

/// See the module.
pub(super) struct Mask {
    /// The longest first, since one value may begin with another one.
    values: Vec<String>,
    /// The end of the output so far, which may be the start of a value.
    held: Vec<u8>,
}

impl Mask {
    pub(super) fn new(mut values: Vec<String>) -> Self {
        values.retain(|value| value.len() >= MIN_HIDDEN_BYTES);
        values.sort_by_key(|value| std::cmp::Reverse(value.len()));
        Self { values, held: Vec::new() }
    }

    /// The next part of the output, as far as it can be shown.
    pub(super) fn part(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.held.extend_from_slice(bytes);
        self.shown(true)
    }

    /// The end of the output.
    pub(super) fn rest(&mut self) -> Vec<u8> {
        self.shown(false)
    }

    fn shown(&mut self, may_continue: bool) -> Vec<u8> {
        if self.values.is_empty() {
            return std::mem::take(&mut self.held);
        }
        let (mut shown, mut rest) = (Vec::with_capacity(self.held.len()), &self.held[..]);
        while let [first, others @ ..] = rest {
            let mut values = self.values.iter().map(String::as_bytes);
            if may_continue
                && values.clone().any(|value| value.len() > rest.len() && value.starts_with(rest))
            {
                break;
            }
            match values.find_map(|value| rest.strip_prefix(value)) {
                Some(after) => {
                    shown.extend_from_slice(b"***");
                    rest = after;
                }
                None => {
                    shown.push(*first);
                    rest = others;
                }
            }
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
}
