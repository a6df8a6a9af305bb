//! Generates random ids and tokens.

use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use rand_core::{OsRng, RngCore};
use zeroize::Zeroizing;

const ID_BYTES: usize = 16;
const SECRET_BYTES: usize = 32;

/// An id with 32 hexadecimal digits.
pub(crate) fn hex_id() -> String {
    let mut bytes = [0; ID_BYTES];
    OsRng.fill_bytes(&mut bytes);
    HEXLOWER.encode(&bytes)
}

/// A random UUID (RFC 9562, version 4).
pub(crate) fn uuid() -> String {
    let mut bytes = [0; ID_BYTES];
    OsRng.fill_bytes(&mut bytes);
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    let hex = HEXLOWER.encode(&bytes);
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

/// A secret that has a public name, its accessor. The text holds both.
pub(crate) struct Ticket {
    pub(crate) accessor: String,
    pub(crate) text: Zeroizing<String>,
}

impl Ticket {
    /// A new secret whose text starts with `prefix`.
    pub(crate) fn new(prefix: &str) -> Self {
        let mut bytes = Zeroizing::new([0; ID_BYTES + SECRET_BYTES]);
        OsRng.fill_bytes(&mut *bytes);
        let accessor = BASE64URL_NOPAD.encode(&bytes[..ID_BYTES]);
        let secret = Zeroizing::new(BASE64URL_NOPAD.encode(&bytes[ID_BYTES..]));
        let text = Zeroizing::new(format!("{prefix}{accessor}{}", &*secret));
        Self { accessor, text }
    }

    /// The accessor in the text of a secret; `None` if it is none.
    pub(crate) fn accessor_of<'t>(prefix: &str, text: &'t str) -> Option<&'t str> {
        /// Characters of 16 and of 32 bytes.
        const LENGTHS: (usize, usize) = (22, 43);
        let text = text.strip_prefix(prefix)?;
        let is_plain = text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_');
        (is_plain && text.len() == LENGTHS.0 + LENGTHS.1).then(|| &text[..LENGTHS.0])
    }
}

/// The hash that is stored instead of a secret. A random secret needs no slow hash.
pub(crate) fn hash(text: &str) -> String {
    blake3::hash(text.as_bytes()).to_hex().to_string()
}

/// Whether a text is the secret with a hash, in constant time.
pub(crate) fn is_hash_of(hash: &str, text: &str) -> bool {
    blake3::Hash::from_hex(hash).is_ok_and(|hash| hash == blake3::hash(text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_tells_its_accessor() {
        let ticket = Ticket::new("hvs.");
        assert_eq!(Ticket::accessor_of("hvs.", &ticket.text), Some(ticket.accessor.as_str()));
        for text in ["", "hvs.", "hvs.short", "s.abc", &ticket.text[1..], &ticket.text[..68]] {
            assert_eq!(Ticket::accessor_of("hvs.", text), None);
        }
        let stored = hash(&ticket.text);
        assert!(is_hash_of(&stored, &ticket.text) && !is_hash_of(&stored, "hvs.other"));
        assert_eq!(uuid().len(), 36);
        assert_eq!(uuid().as_bytes()[14], b'4');
    }
}
