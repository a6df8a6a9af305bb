//! All keys that a cluster's secrets have had. The row `SEAL` has them, sealed with the present seal key.
//!
//! Layout: the first key of rows; then for each replacement the seal key before it, and the new key of rows.
//! No key is ever dropped: backups have rows of older keys.

use aspen_table::{Only, Table};
use bytes::Bytes;
use zeroize::Zeroizing;

use crate::cipher::{Cipher, KEY_BYTES, SecretKey};

/// The keyring, sealed with the cluster's seal key.
pub(crate) const SEAL: Table<Only, Bytes> = Table::raw("secret_seal", "__secrets:seal");

/// An open keyring.
#[derive(Clone, Debug)]
pub(crate) struct Keyring {
    pub(crate) seal_key: SecretKey,
    /// As in the row.
    keys: Vec<SecretKey>,
}

impl Keyring {
    /// The keyring of a new cluster.
    pub(crate) fn new(seal_key: SecretKey) -> Self {
        Self { seal_key, keys: vec![SecretKey::random()] }
    }

    /// `None` if the row was sealed with another key.
    pub(crate) fn open(seal_key: &SecretKey, row: &[u8]) -> Option<Self> {
        let bytes = Cipher::new(seal_key).open(SEAL.key(&Only).ok()?.as_bytes(), row)?;
        let keys = bytes.chunks(KEY_BYTES).map(SecretKey::from_bytes).collect::<Option<_>>()?;
        Some(Self { seal_key: seal_key.clone(), keys })
    }

    /// The value of the row.
    pub(crate) fn sealed(&self) -> Option<Bytes> {
        let mut bytes = Zeroizing::new(Vec::with_capacity(self.keys.len() * KEY_BYTES));
        self.keys.iter().for_each(|key| bytes.extend(key.as_bytes()));
        Cipher::new(&self.seal_key).seal(SEAL.key(&Only).ok()?.as_bytes(), &bytes).map(Bytes::from)
    }

    /// With a new key of rows, under `seal_key`.
    pub(crate) fn replaced(mut self, seal_key: SecretKey) -> Self {
        self.keys.extend([std::mem::replace(&mut self.seal_key, seal_key), SecretKey::random()]);
        self
    }

    /// The number of the present key of rows, from 1.
    pub(crate) fn generation(&self) -> usize {
        self.keys.len().div_ceil(2)
    }

    /// Opens all rows.
    pub(crate) fn cipher(&self) -> Cipher {
        Cipher::of(self.keys.iter().step_by(2))
    }

    /// The seal keys, oldest first.
    pub(crate) fn seal_keys(&self) -> Vec<SecretKey> {
        self.keys.iter().skip(1).step_by(2).chain([&self.seal_key]).cloned().collect()
    }
}
