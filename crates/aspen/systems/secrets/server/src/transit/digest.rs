//! Hash functions by their names in Vault.

use ring::{digest, hmac};

use crate::failure::invalid;
use crate::{Arguments, Failure};

/// A hash function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    /// The hash function that the path or an argument names.
    pub(super) fn wanted(in_path: Option<&str>, arguments: Arguments) -> Result<Self, Failure> {
        let name = arguments.either("hash_algorithm", "algorithm")?;
        let given = Self::named(arguments.text(name)?)?;
        match in_path.map(|text| Self::named(Some(text))).transpose()? {
            // Some clients always send the default.
            Some(hash) if hash != given && given != Self::Sha256 => {
                Err(invalid(format!("the path and {name} name different hash algorithms")))
            }
            hash => Ok(hash.unwrap_or(given)),
        }
    }

    /// The hash function with this name; by default SHA-256.
    fn named(name: Option<&str>) -> Result<Self, Failure> {
        match name {
            None | Some("" | "sha2-256") => Ok(Self::Sha256),
            Some("sha2-384") => Ok(Self::Sha384),
            Some("sha2-512") => Ok(Self::Sha512),
            Some(name) => {
                let text = "use sha2-256, sha2-384 or sha2-512";
                Err(invalid(format!("unsupported hash algorithm {name:?}: {text}")))
            }
        }
    }

    /// Bytes of a hash.
    pub(super) fn length(self) -> usize {
        self.function().output_len()
    }

    pub(super) fn of(self, input: &[u8]) -> digest::Digest {
        digest::digest(self.function(), input)
    }

    fn function(self) -> &'static digest::Algorithm {
        match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha384 => &digest::SHA384,
            Self::Sha512 => &digest::SHA512,
        }
    }

    /// A key for authentication codes with this function.
    pub(super) fn hmac_key(self, key: &[u8]) -> hmac::Key {
        let algorithm = match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha384 => hmac::HMAC_SHA384,
            Self::Sha512 => hmac::HMAC_SHA512,
        };
        hmac::Key::new(algorithm, key)
    }
}
