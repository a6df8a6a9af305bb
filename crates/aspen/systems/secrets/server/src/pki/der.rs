//! A few DER helpers that the certificate library lacks.

use x509_parser::asn1_rs::{Any, FromDer};

const INTEGER: u8 = 0x02;
pub(super) const BIT_STRING: u8 = 0x03;
pub(super) const SEQUENCE: u8 = 0x30;

/// A value with its tag and its length.
pub(super) fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let length: Vec<u8> = content.len().to_be_bytes().into_iter().skip_while(|b| *b == 0).collect();
    let head = match length[..] {
        [] => vec![tag, 0],
        [short @ 0..=127] => vec![tag, short],
        _ => [&[tag, 0x80 | length.len() as u8], &length[..]].concat(),
    };
    [&head, content].concat()
}

/// A number that is not negative, from its bytes with the highest first.
pub(super) fn integer(bytes: &[u8]) -> Vec<u8> {
    let mut digits: Vec<_> = bytes.iter().copied().skip_while(|byte| *byte == 0).collect();
    if digits.first().is_none_or(|first| *first >= 0x80) {
        digits.insert(0, 0);
    }
    der(INTEGER, &digits)
}

/// The elements of a sequence, each with its tag and its length.
pub(super) fn elements(sequence: &[u8]) -> Option<Vec<&[u8]>> {
    let mut rest = Any::from_der(sequence).ok()?.1.data;
    let mut elements = Vec::new();
    while !rest.is_empty() {
        let (after, _) = Any::from_der(rest).ok()?;
        elements.push(rest.get(..rest.len() - after.len())?);
        rest = after;
    }
    Some(elements)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_have_their_shortest_form() {
        let head = |length: usize| {
            let value = der(4, &vec![0; length]);
            assert_eq!(elements(&der(SEQUENCE, &value.repeat(2))), Some(vec![&value[..]; 2]));
            value[1..value.len() - length].to_vec()
        };
        assert_eq!([0, 127, 128].map(head), [vec![0], vec![127], vec![0x81, 128]]);
        assert_eq!([256, 65_536].map(head), [vec![0x82, 1, 0], vec![0x83, 1, 0, 0]]);
    }
}
