//! Hashes and store paths as Nix writes them.
//!
//! Invariant: a store path has only the characters that Nix allows, so it cannot forge a line of a narinfo or a
//! part of a signed text.

use core::fmt;
use core::str::FromStr;

use aspen_api::codec::{Bounded, DecodeError, Input, Wire};
use aspen_api::{ApiError, invalid};
use data_encoding::{BASE64, HEXLOWER};
use ring::digest::{Context, SHA256};

use crate::limits::MAX_NIX_NAME_BYTES;

/// The store that caches serve.
pub const STORE_DIR: &str = "/nix/store";
const ALPHABET: &[u8; 32] = b"0123456789abcdfghijklmnpqrsvwxyz";

/// Nix's base32: the bytes are one little-endian number, and its highest digit comes first.
fn to_base32(bytes: &[u8]) -> String {
    let byte = |at: usize| usize::from(bytes.get(at).copied().unwrap_or(0));
    let digit = |bit: usize| ((byte(bit / 8) | (byte(bit / 8 + 1) << 8)) >> (bit % 8)) & 31;
    let positions = (0..(bytes.len() * 8).div_ceil(5)).rev();
    positions.map(|position| char::from(ALPHABET[digit(position * 5)])).collect()
}

fn from_base32<const N: usize>(text: &str) -> Option<[u8; N]> {
    (text.len() == (N * 8).div_ceil(5)).then_some(())?;
    let mut bytes = [0; N];
    for (position, letter) in text.bytes().rev().enumerate() {
        let bits = ALPHABET.iter().position(|known| *known == letter)? << (position * 5 % 8);
        bytes[position * 5 / 8] |= bits as u8;
        if bits > 255 {
            *bytes.get_mut(position * 5 / 8 + 1)? |= (bits >> 8) as u8;
        }
    }
    Some(bytes)
}

macro_rules! hash {
    ($(#[$doc:meta])* $name:ident, $bytes:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub struct $name(pub [u8; $bytes]);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&to_base32(&self.0))
            }
        }

        impl FromStr for $name {
            type Err = ApiError;

            fn from_str(text: &str) -> Result<Self, ApiError> {
                let wrong = || invalid(format!("{text:?} is not a hash in Nix's base32"));
                from_base32(text).map(Self).ok_or_else(wrong)
            }
        }

        impl Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                out.extend(self.0);
            }

            fn take(input: &mut Input) -> Result<Self, DecodeError> {
                input.array().map(Self)
            }
        }
    };
}

hash! {
    /// A SHA-256 hash. Its text is Nix's base32.
    Sha256, 32
}
hash! {
    /// The hash at the start of a store path's name.
    PathHash, 20
}

impl aspen_table::KeyPart for PathHash {}

impl From<Context> for Sha256 {
    fn from(context: Context) -> Self {
        let mut hash = [0; 32];
        hash.iter_mut().zip(context.finish().as_ref()).for_each(|(to, from)| *to = *from);
        Self(hash)
    }
}

impl Sha256 {
    /// The hash of some bytes.
    pub fn of(bytes: &[u8]) -> Self {
        let mut context = Context::new(&SHA256);
        context.update(bytes);
        context.into()
    }

    /// Reads `sha256:` with base32 or hexadecimal digits, or `sha256-` with base64.
    pub(crate) fn with_prefix(text: &str) -> Option<Self> {
        let bytes = match text.split_at_checked(7)? {
            ("sha256:", digits) if digits.len() == 64 => HEXLOWER.decode(digits.as_bytes()),
            ("sha256:", digits) => return digits.parse().ok(),
            ("sha256-", digits) => BASE64.decode(digits.as_bytes()),
            _ => return None,
        };
        bytes.ok()?.try_into().ok().map(Self)
    }
}

/// A path in the store. Its text is `HASH-NAME`, without the store's folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorePath {
    /// Identifies it in a cache.
    pub hash: PathHash,
    name: String,
}

impl StorePath {
    fn new(hash: PathHash, name: &str) -> Option<Self> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"+-._?=".contains(&byte);
        let is_name = (1..=MAX_NIX_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_plain);
        is_name.then(|| Self { hash, name: name.to_owned() })
    }

    /// Reads a path with the store's folder.
    pub fn from_absolute(text: &str) -> Result<Self, ApiError> {
        let name = text.strip_prefix(STORE_DIR).and_then(|rest| rest.strip_prefix('/'));
        name.ok_or_else(|| invalid(format!("{text:?} is not in {STORE_DIR}")))?.parse()
    }

    /// The path with the store's folder.
    pub fn absolute(&self) -> String {
        format!("{STORE_DIR}/{self}")
    }

    /// The text after the hash.
    pub fn name(&self) -> &str {
        &self.name
    }
}

impl fmt::Display for StorePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.hash, self.name)
    }
}

impl FromStr for StorePath {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<Self, ApiError> {
        let path =
            text.split_once('-').and_then(|(hash, name)| Self::new(hash.parse().ok()?, name));
        path.ok_or_else(|| invalid(format!("{text:?} is not a store path")))
    }
}

impl Wire for StorePath {
    fn put(&self, out: &mut Vec<u8>) {
        self.hash.put(out);
        self.name.put_bounded(out);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        let hash = PathHash::take(input)?;
        let name = String::take_bounded(input, "store path", MAX_NIX_NAME_BYTES)?;
        Self::new(hash, &name).ok_or(DecodeError::BadValue("store path"))
    }
}
