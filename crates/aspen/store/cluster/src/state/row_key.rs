//! The key type of in-memory rows. Short keys are stored inline, so that a comparison follows no pointer.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::Deref;
use std::sync::Arc;

/// Bytes that fit beside the length and the variant, so that a key takes 32 bytes.
const INLINE_BYTES: usize = 30;

/// A key. A copy costs nothing worth counting.
#[derive(Clone)]
pub(super) enum RowKey {
    Short { len: u8, bytes: [u8; INLINE_BYTES] },
    Long(Arc<[u8]>),
}

impl From<&[u8]> for RowKey {
    fn from(key: &[u8]) -> Self {
        let mut bytes = [0; INLINE_BYTES];
        match bytes.get_mut(..key.len()) {
            Some(position) => {
                position.copy_from_slice(key);
                Self::Short { len: key.len() as u8, bytes }
            }
            None => Self::Long(key.into()),
        }
    }
}

impl Deref for RowKey {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Short { len, bytes } => &bytes[..usize::from(*len)],
            Self::Long(key) => key,
        }
    }
}

impl Borrow<[u8]> for RowKey {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl PartialEq for RowKey {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for RowKey {}

impl PartialOrd for RowKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for RowKey {
    fn cmp(&self, other: &Self) -> Ordering {
        (**self).cmp(&**other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_order_as_their_bytes_whatever_their_length() {
        assert_eq!(size_of::<RowKey>(), 32);
        let keys = [&b""[..], b"\0", b"a", &[b'a'; 30], &[b'a'; 31], &[b'a'; 300], b"b"];
        for (one, other) in keys.iter().zip(&keys[1..]) {
            assert!(RowKey::from(*one) < RowKey::from(*other));
            assert_eq!(*RowKey::from(*one), **one);
        }
    }
}
