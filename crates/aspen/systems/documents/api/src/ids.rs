//! Names and ids of documents, and ids of changes.

use core::fmt;
use core::str::FromStr;

use aspen_api::codec::{DecodeError, Input, Wire};
use aspen_api::{ApiError, invalid};
use data_encoding::HEXLOWER;

use crate::limits::MAX_DOCUMENT_NAME_BYTES;

const SCHEME: &str = "automerge:";

/// The id by which automerge-repo finds a document: a UUID. Its text is Base58Check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct DocumentId(pub [u8; 16]);

/// The SHA-256 of a change. Its text is hexadecimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ChangeId(pub [u8; 32]);

macro_rules! fixed_bytes {
    ($($id:ty),*) => {$(
        impl Wire for $id {
            fn put(&self, out: &mut Vec<u8>) {
                out.extend(self.0);
            }

            fn take(input: &mut Input) -> Result<Self, DecodeError> {
                input.array().map(Self)
            }

            fn size_hint(&self) -> usize {
                self.0.len()
            }
        }
    )*};
}

fixed_bytes!(DocumentId, ChangeId);

impl DocumentId {
    /// A UUID of version 4, which automerge-repo requires.
    pub fn from_random(mut bytes: [u8; 16]) -> Self {
        bytes[6] = bytes[6] & 0x0f | 0x40;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        Self(bytes)
    }

    /// The argument of `repo.find`.
    pub fn url(&self) -> String {
        format!("{SCHEME}{self}")
    }
}

impl fmt::Display for DocumentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&bs58::encode(self.0).with_check().into_string())
    }
}

impl FromStr for DocumentId {
    type Err = ApiError;

    /// Reads an id or a URL.
    fn from_str(text: &str) -> Result<Self, ApiError> {
        let text = text.strip_prefix(SCHEME).unwrap_or(text);
        let mut checked = [0; 20];
        match (bs58::decode(text).with_check(None).onto(&mut checked), checked.first_chunk()) {
            (Ok(16), Some(&bytes)) => Ok(Self(bytes)),
            _ => Err(invalid("invalid Automerge URL; `aspen doc ls` prints the URLs")),
        }
    }
}

impl fmt::Display for ChangeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&HEXLOWER.encode(&self.0))
    }
}

impl FromStr for ChangeId {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<Self, ApiError> {
        let bytes = HEXLOWER.decode(text.as_bytes()).ok().and_then(|bytes| bytes.try_into().ok());
        let text = "a change has 64 hexadecimal digits; `aspen doc history` prints them";
        bytes.map(Self).ok_or_else(|| invalid(text))
    }
}

/// `INVALID_REQUEST` unless a document can have this name.
pub fn check_name(name: &str) -> Result<(), ApiError> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-@".contains(c);
    if (1..=MAX_DOCUMENT_NAME_BYTES).contains(&name.len()) && name.chars().all(is_plain) {
        return Ok(());
    }
    Err(invalid(format!(
        "invalid document name {name:?}: use 1 to {MAX_DOCUMENT_NAME_BYTES} letters, digits and / . _ - @"
    )))
}
