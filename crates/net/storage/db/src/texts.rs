//! The encoding of string lists in changes.

use net_wire::schema::{Bounded, Input, Wire};
use net_wire::{DecodeError, put_varint, within};

/// A list of texts, as one field of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Texts(pub Vec<String>);

/// Maximum number of texts per field, and maximum size of each text in bytes.
const MAX_TEXTS: (usize, usize) = (64, 256);

impl Wire for Texts {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(self.0.len() as u64, out);
        self.0.iter().for_each(|text| Bounded::put_bounded(text, out));
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        let count = input.count("texts", MAX_TEXTS.0)?;
        let text = |_| Bounded::take_bounded(input, "text", MAX_TEXTS.1);
        (0..count).map(text).collect::<Result<_, _>>().map(Self)
    }

    fn check(&self) -> Result<(), DecodeError> {
        within("texts", self.0.len(), MAX_TEXTS.0)?;
        self.0.iter().try_for_each(|text| within("text", text.len(), MAX_TEXTS.1))
    }
}
