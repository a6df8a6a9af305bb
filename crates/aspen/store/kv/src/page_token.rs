//! Continuation tokens for paginated scans. A token holds the last key and the scan's revision.
//!
//! ```text
//! version u8 = 1 · revision LEB128 · last key to the end, less 8
//! · xxh3-64 of the scan's range and order and all of the above, little-endian
//! ```
//!
//! The checksum finds damage and use with another scan; it is no protection against forgery,
//! which would gain nothing: a token only says where to read on.

use aspen_api::codec::{Wire, put_varint};
use aspen_api::kv::Order;
use aspen_api::{Key, KeyRange, Revision};
use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

use crate::layout::take_varint;

const VERSION: u8 = 1;

/// A token's content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Token {
    /// The revision that all pages show.
    pub(crate) revision: Revision,
    /// The last key looked at.
    pub(crate) last_key: Key,
}

/// The scan that a token belongs to.
#[derive(Clone, Copy)]
pub(crate) struct TokenScope<'r> {
    pub(crate) range: &'r KeyRange,
    pub(crate) order: Order,
}

fn checksum(scope: TokenScope<'_>, body: &[u8]) -> [u8; 8] {
    let mut hash = Xxh3::new();
    hash.update(&scope.range.to_bytes());
    hash.update(&[scope.order as u8]);
    hash.update(body);
    hash.digest().to_le_bytes()
}

impl Token {
    pub(crate) fn encode(&self, scope: TokenScope<'_>) -> Bytes {
        let mut out = vec![VERSION];
        put_varint(self.revision.0, &mut out);
        out.extend_from_slice(self.last_key.as_bytes());
        let checksum = checksum(scope, &out);
        out.extend_from_slice(&checksum);
        out.into()
    }

    /// `None` if the token is damaged, of another version or of another scan.
    pub(crate) fn decode(token: &Bytes, scope: TokenScope<'_>) -> Option<Self> {
        let (body, found) = token.split_last_chunk::<8>()?;
        if *found != checksum(scope, body) {
            return None;
        }
        let (&VERSION, mut rest) = body.split_first()? else { return None };
        let revision = Revision(take_varint(&mut rest)?);
        let last_key = Key::new(token.slice_ref(rest)).ok()?;
        scope.range.contains(last_key.as_bytes()).then_some(Self { revision, last_key })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(prefix: &str) -> KeyRange {
        KeyRange::from(prefix.parse::<aspen_api::Prefix>().unwrap())
    }

    #[test]
    fn bytes_are_pinned_and_damage_and_other_scans_are_noticed() {
        let token = Token { revision: Revision(300), last_key: Key::new("app/k").unwrap() };
        let range = range("app/");
        let scope = TokenScope { range: &range, order: Order::Ascending };
        let bytes = token.encode(scope);
        assert_eq!(bytes[..8], *b"\x01\xac\x02app/k");
        assert_eq!(bytes.len(), 16);
        assert_eq!(Token::decode(&bytes, scope), Some(token));
        for at in 0..bytes.len() {
            for bit in 0..8 {
                let mut bad = bytes.to_vec();
                bad[at] ^= 1 << bit;
                assert_eq!(Token::decode(&bad.into(), scope), None, "bit {bit} of byte {at}");
            }
            assert_eq!(Token::decode(&bytes.slice(..at), scope), None);
        }
        let backwards = TokenScope { order: Order::Descending, ..scope };
        assert_eq!(Token::decode(&bytes, backwards), None);
        assert_eq!(Token::decode(&bytes, TokenScope { range: &KeyRange::ALL, ..scope }), None);
    }
}
