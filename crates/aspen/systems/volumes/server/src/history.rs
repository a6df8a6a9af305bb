//! Copy-on-write of rows. A change keeps the old version of a row only if a snapshot needs it.
//!
//! Each row has the generation of its volume in which it was written. A snapshot ends a generation. An old
//! version has the last snapshot that sees it in its key.
//!
//! Invariants: a snapshot sees at most one version of a key; a version moves from the live table to the old
//! table in one transaction, and never back.

use aspen_api::ApiError;
use aspen_api::codec::{DecodeError, Input, Wire};
use aspen_table::{Hex, KeyPart, RowKey, StartsWith, Table};

use crate::rows::Rows;

/// The value of a row, with the generation that wrote it.
pub(crate) struct Versioned<V> {
    pub(crate) generation: u64,
    pub(crate) value: V,
}

impl<V: Wire> Wire for Versioned<V> {
    fn put(&self, out: &mut Vec<u8>) {
        self.generation.put(out);
        self.value.put(out);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { generation: u64::take(input)?, value: V::take(input)? })
    }

    fn check(&self) -> Result<(), DecodeError> {
        self.value.check()
    }

    fn size_hint(&self) -> usize {
        self.generation.size_hint() + self.value.size_hint()
    }
}

/// The key of a live row. The keys of its old versions have one more part.
pub(crate) trait LiveKey: RowKey {
    type Old: StartsWith<Hex>;

    /// The key of the version whose last snapshot has the generation `last`.
    fn old(&self, last: u64) -> Self::Old;

    /// The inverse of [`LiveKey::old`].
    fn last(old: &Self::Old) -> u64;
}

impl LiveKey for (Hex, Hex) {
    type Old = (Hex, Hex, Hex);

    fn old(&self, last: u64) -> Self::Old {
        (self.0, self.1, Hex(last))
    }

    fn last((.., last): &Self::Old) -> u64 {
        last.0
    }
}

impl<P: KeyPart> LiveKey for (Hex, Hex, P) {
    type Old = (Hex, Hex, P, Hex);

    fn old(&self, last: u64) -> Self::Old {
        (self.0, self.1, self.2.clone(), Hex(last))
    }

    fn last((.., last): &Self::Old) -> u64 {
        last.0
    }
}

/// A kind of row that snapshots include. Change it through [`Rows::set`] and [`Rows::delete`].
pub(crate) struct History<K: LiveKey, V: 'static> {
    pub(crate) live: Table<K, Versioned<V>>,
    pub(crate) old: Table<K::Old, Versioned<V>>,
}

impl Rows {
    pub(crate) async fn get<K: LiveKey, V>(
        &self,
        history: &History<K, V>,
        key: &K,
    ) -> Result<Option<V>, ApiError> {
        Ok(self.txn.get(&history.live, key).await?.map(|row| row.value))
    }

    pub(crate) async fn set<K: LiveKey, V>(
        &self,
        history: &History<K, V>,
        key: &K,
        value: V,
    ) -> Result<(), ApiError> {
        self.preserve(history, key).await?;
        self.txn.set(&history.live, key, &Versioned { generation: self.volume.generation, value });
        Ok(())
    }

    pub(crate) async fn delete<K: LiveKey, V>(
        &self,
        history: &History<K, V>,
        key: &K,
    ) -> Result<(), ApiError> {
        self.preserve(history, key).await?;
        self.txn.delete(&history.live, key);
        Ok(())
    }

    /// Keeps the present version of a row if a snapshot sees it. The transaction has read the volume's row, so
    /// it repeats if a snapshot is created or removed meanwhile.
    async fn preserve<K: LiveKey, V>(
        &self,
        history: &History<K, V>,
        key: &K,
    ) -> Result<(), ApiError> {
        let Some(newest) = self.volume.newest_snapshot else { return Ok(()) };
        let present = self.txn.get(&history.live, key).await?;
        if let Some(seen) = present.filter(|row| row.generation <= newest) {
            self.txn.set(&history.old, &key.old(newest), &seen);
        }
        Ok(())
    }
}
