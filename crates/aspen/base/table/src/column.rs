//! The columns that a table exposes to people and SQL queries, and who may read them.
//!
//! Invariant: a row leaves its table only as the cells of declared columns, and only for a declared reader.

use aspen_api::service::Caller;
use aspen_api::{ClusterTime, Role, Scope};

use crate::limits::MAX_CELL_BYTES;
use crate::requests::{Cell, ColumnInfo, ColumnType, TableInfo};

/// One value of each row. Its name is a public interface: `snake_case`, with the unit at its end.
pub struct Column<K, V> {
    name: &'static str,
    read: Read<K, V>,
}

enum Read<K, V> {
    Text(fn(&K, &V) -> String),
    OptionalText(fn(&K, &V) -> Option<String>),
    Number(fn(&K, &V) -> u64),
    Flag(fn(&K, &V) -> bool),
    Date(fn(&K, &V) -> Option<u64>),
    Any(ColumnType, fn(&K, &V, &ClusterTime) -> Cell),
}

impl<K, V> Column<K, V> {
    /// A text.
    pub const fn text(name: &'static str, read: fn(&K, &V) -> String) -> Self {
        Self { name, read: Read::Text(read) }
    }

    /// A text that some rows lack.
    pub const fn optional_text(name: &'static str, read: fn(&K, &V) -> Option<String>) -> Self {
        Self { name, read: Read::OptionalText(read) }
    }

    /// A number.
    pub const fn number(name: &'static str, read: fn(&K, &V) -> u64) -> Self {
        Self { name, read: Read::Number(read) }
    }

    /// Yes or no.
    pub const fn flag(name: &'static str, read: fn(&K, &V) -> bool) -> Self {
        Self { name, read: Read::Flag(read) }
    }

    /// Unix milliseconds of the wall clock, which some rows may lack.
    pub const fn date(name: &'static str, read: fn(&K, &V) -> Option<u64>) -> Self {
        Self { name, read: Read::Date(read) }
    }

    /// Any other column, for example one that depends on the time. `read` returns a cell of the type `of`, or
    /// [`Cell::Null`].
    pub const fn new(
        name: &'static str,
        of: ColumnType,
        read: fn(&K, &V, &ClusterTime) -> Cell,
    ) -> Self {
        Self { name, read: Read::Any(of, read) }
    }

    pub(crate) fn info(&self) -> ColumnInfo {
        let column_type = match self.read {
            Read::Text(_) | Read::OptionalText(_) => ColumnType::Text,
            Read::Number(_) => ColumnType::Number,
            Read::Flag(_) => ColumnType::Flag,
            Read::Date(_) => ColumnType::Date,
            Read::Any(of, _) => of,
        };
        ColumnInfo { name: self.name.to_owned(), column_type }
    }

    pub(crate) fn cell(&self, key: &K, value: &V, now: &ClusterTime) -> Cell {
        match self.read {
            Read::Text(read) => Cell::text(read(key, value)),
            Read::OptionalText(read) => read(key, value).map_or(Cell::Null {}, Cell::text),
            Read::Number(read) => Cell::Number { number: read(key, value) },
            Read::Flag(read) => Cell::Flag { is_set: read(key, value) },
            Read::Date(read) => Cell::number(read(key, value)),
            Read::Any(_, read) => read(key, value, now),
        }
    }
}

impl Cell {
    /// A text. A text above [`MAX_CELL_BYTES`] is cut, and ends with an ellipsis.
    pub fn text(mut text: String) -> Self {
        if text.len() > MAX_CELL_BYTES {
            text.truncate(text.floor_char_boundary(MAX_CELL_BYTES - '…'.len_utf8()));
            text.push('…');
        }
        Self::Text { text }
    }

    /// A number or a date, if there is one.
    pub fn number(number: Option<u64>) -> Self {
        number.map_or(Self::Null {}, |number| Self::Number { number })
    }
}

impl TableInfo {
    /// Whether it has columns, and a caller has a right for any name in its scope.
    pub fn is_open_to(&self, caller: &Caller) -> bool {
        let has_right = caller.rights.as_ref().is_none_or(|rights| {
            self.scope.is_some_and(|scope| rights.iter().any(|right| right.is_in(scope)))
        });
        has_right && !self.columns.is_empty()
    }
}

/// Finds the name that decides who reads a row.
pub(crate) type NameOf<K, V> = for<'r> fn(&'r K, &'r V) -> &'r str;

/// Who reads the rows of a table, beside administrators.
pub(crate) struct Readers<K, V> {
    pub(crate) named: Option<(Scope, NameOf<K, V>)>,
    pub(crate) only_if: fn(&Caller, &K, &V) -> bool,
}

impl<K, V> Clone for Readers<K, V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<K, V> Copy for Readers<K, V> {}

impl<K, V> Readers<K, V> {
    pub(crate) const ADMINISTRATORS: Self = Self { named: None, only_if: |_, _, _| true };

    pub(crate) fn include(&self, caller: &Caller, key: &K, value: &V) -> bool {
        let has_right = |(scope, name): (Scope, NameOf<K, V>)| {
            caller.may(Role::Read, scope, name(key, value)) && (self.only_if)(caller, key, value)
        };
        caller.rights.is_none() || self.named.is_some_and(has_right)
    }
}
