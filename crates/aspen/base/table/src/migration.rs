//! [`Migration`]: how a table changes the layout of its values from one version of the program to the next.
//!
//! Code only knows the newest type. A row in an older layout is converted when it is read, and gets the newest
//! layout when it is written again. No pass rewrites all rows: it would change their revisions, which are
//! fencing tokens and versions, and old backups need the conversion for ever anyway.
//!
//! ```text
//! first layout    value
//! later layouts   MARK · feature level, varint · value
//! ```
//!
//! Invariants: no value in a first layout begins with the mark; a node writes no layout above the feature level
//! of its cluster ([`fit_to_level`]), so the previous version reads all rows until the upgrade is finished.

use aspen_api::codec::{Input, Wire};
use aspen_api::kv::{Transact, TransactionOperation, WriteOperation};
use aspen_api::{ApiError, Level};
use bytes::Bytes;

use crate::table::{AnyTable, Table};

/// No text, and so no JSON, begins like this.
const MARK: &[u8] = b"\xfflayout\xff";

/// The step from one layout of a table to the next. See [`Table::migrated`].
pub struct Migration<K: 'static, Old: 'static, New> {
    /// The feature level from which the new layout is written. It is above the levels of earlier migrations.
    pub level: Level,
    /// The table as it was declared before. Only its encoding and its own migration count.
    pub from: Table<K, Old>,
    /// Converts a value that was stored in the old layout.
    pub up: fn(Old) -> New,
    /// Converts a value that is written before the upgrade is finished. What it drops is lost, so requests that
    /// fill a new field need `since`.
    pub down: fn(New) -> Old,
}

/// A [`Migration`] without its old type.
pub(crate) trait OlderLayouts<V>: Sync {
    fn level(&self) -> Level;

    fn decode(&self, stored: Bytes) -> Result<V, String>;

    fn encode(&self, value: V, level: Level) -> Result<Bytes, String>;
}

impl<K, Old, New> OlderLayouts<New> for Migration<K, Old, New> {
    fn level(&self) -> Level {
        self.level
    }

    fn decode(&self, stored: Bytes) -> Result<New, String> {
        self.from.codec.decode(stored).map(self.up)
    }

    fn encode(&self, value: New, level: Level) -> Result<Bytes, String> {
        self.from.codec.encode_at((self.down)(value), level)
    }
}

/// All layouts of a table's values. The errors are reasons, for people.
pub(crate) struct Codec<V: 'static> {
    pub(crate) encode: fn(&V) -> Result<Bytes, String>,
    pub(crate) decode: fn(Bytes) -> Result<V, String>,
    pub(crate) older: Option<&'static dyn OlderLayouts<V>>,
}

impl<V> Clone for Codec<V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<V> Copy for Codec<V> {}

impl<V> Codec<V> {
    /// A value in the newest layout.
    pub(crate) fn encode(&self, value: &V) -> Result<Bytes, String> {
        let bytes = (self.encode)(value)?;
        let Some(older) = self.older else { return Ok(bytes) };
        Ok([MARK, &older.level().to_bytes(), &bytes].concat().into())
    }

    /// A value in the newest layout that a feature level allows.
    pub(crate) fn encode_at(&self, value: V, level: Level) -> Result<Bytes, String> {
        match self.older {
            Some(older) if level < older.level() => older.encode(value, level),
            Some(_) | None => self.encode(&value),
        }
    }

    pub(crate) fn decode(&self, stored: Bytes) -> Result<V, String> {
        let Some(older) = self.older else { return (self.decode)(stored) };
        match marked(&stored) {
            Some((level, value)) if level == older.level() => (self.decode)(value),
            Some((level, _)) if level > older.level() => {
                Err(format!("a newer version has written it, at feature level {level}"))
            }
            Some(_) | None => older.decode(stored),
        }
    }
}

/// The level and the value of a row in a later layout.
fn marked(stored: &Bytes) -> Option<(Level, Bytes)> {
    let mut input = Input::new(stored.slice_ref(stored.strip_prefix(MARK)?));
    let level = Level::take(&mut input).ok()?;
    Some((level, stored.slice(stored.len() - input.remaining()..)))
}

/// Refuses a value that a later version would mistake for a migrated one. That takes a first field of fixed
/// size, such as a hash, which a caller has made up.
pub(crate) fn unmarked(value: Bytes) -> Result<Bytes, String> {
    if value.starts_with(MARK) { Err("its first bytes are reserved".to_owned()) } else { Ok(value) }
}

/// Converts the rows that a transaction writes to the layouts of a feature level. `INTERNAL_ERROR` or
/// `TOO_LARGE` if one cannot be converted.
pub fn fit_to_level(
    transaction: &mut Transact,
    tables: &[&dyn AnyTable],
    level: Level,
) -> Result<(), ApiError> {
    for operation in transaction.then.iter_mut().chain(&mut transaction.otherwise) {
        if let TransactionOperation::Write { operation, .. } = operation
            && let WriteOperation::Set { key, value, .. } = operation
            && marked(value).is_some_and(|(layout, _)| layout > level)
            && let Some(table) =
                tables.iter().find(|table| key.as_bytes().starts_with(table.prefix().as_bytes()))
        {
            *value = table.at_level(key, value.clone(), level)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use aspen_api::Key;
    use net_types::EntityId;

    use super::*;
    use crate::Only;

    const FIRST: Table<Only, u8> = Table::new("t", "_sys:t");
    const SECOND: Table<Only, Option<u8>> = Table::new("t", "_sys:t").migrated(&Migration {
        level: Level(3),
        from: FIRST,
        up: Some,
        down: Option::unwrap_or_default,
    });
    const THIRD: Table<Only, String> = Table::json("t", "_sys:t").migrated(&Migration {
        level: Level(5),
        from: SECOND,
        up: |number| number.unwrap_or_default().to_string(),
        down: |text: String| text.parse().ok(),
    });

    fn key() -> Key {
        FIRST.key(&Only).unwrap()
    }

    /// What a node stores for a value, in both branches of a transaction.
    fn stored(table: &dyn AnyTable, value: Bytes, level: u32) -> Bytes {
        let write = || vec![WriteOperation::set(key(), value.clone()).into()];
        let mut transaction = Transact { otherwise: write(), ..Transact::always(write()) };
        fit_to_level(&mut transaction, &[table], Level(level)).unwrap();
        assert_eq!(transaction.then, transaction.otherwise);
        match transaction.then.remove(0) {
            TransactionOperation::Write {
                operation: WriteOperation::Set { value, .. }, ..
            } => value,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn each_level_gets_its_layout_and_the_newest_table_reads_all() {
        let layouts: [(u32, &[u8]); 5] = [
            (2, b"\x07"),
            (3, b"\xfflayout\xff\x03\x01\x07"),
            (4, b"\xfflayout\xff\x03\x01\x07"),
            (5, b"\xfflayout\xff\x05\"7\""),
            (6, b"\xfflayout\xff\x05\"7\""),
        ];
        for (level, expected) in layouts {
            let value = stored(&THIRD, THIRD.encode(&"7".to_owned()).unwrap(), level);
            assert_eq!(value, expected, "level {level}");
            assert_eq!(THIRD.decode(&key(), value).unwrap(), "7");
        }
    }

    #[test]
    fn a_row_of_a_newer_version_is_not_misread() {
        let error = SECOND.decode(&key(), THIRD.encode(&"7".to_owned()).unwrap()).unwrap_err();
        assert!(error.message.contains("a newer version"), "{error}");
    }

    #[test]
    fn the_mark_is_reserved_in_records_and_free_in_raw_rows() {
        let mut id = EntityId([9; 32]);
        id.0[..MARK.len()].copy_from_slice(MARK);
        assert!(Table::<Only, EntityId>::new("t", "_sys:t").encode(&id).is_err());
        let raw = Table::<Only, Bytes>::raw("t", "_sys:t");
        assert_eq!(stored(&raw, raw.encode(&id.to_bytes()).unwrap(), 2), id.to_bytes());
    }
}
