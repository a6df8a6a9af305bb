//! The tables of coordination.

use std::str::FromStr;

use aspen_api::Key;
use aspen_api::codec::Wire;
use aspen_coordination::keys::{ELECTION_KEYS, LOCK_KEYS, RWLOCK_KEYS};
use aspen_coordination::lock::Held;
use aspen_table::requests::{Cell, ColumnType};
use aspen_table::{AnyTable, Column, Only, Table};
use bytes::Bytes;

use crate::record::Record;
use crate::registry::INSTANCES;

/// The objects of one kind, by their names. The value of a counter or a sequence is a decimal number, which
/// the store can add to. That of any other object is a [`Record`].
pub(crate) type Objects = Table<Key, Bytes>;

pub(crate) const COUNTERS: Objects =
    Table::with_codec("counters", "__coord:counter:{}", stored, number::<u64>)
        .columns(NUMBER_COLUMNS);
pub(crate) const SIGNED_COUNTERS: Objects =
    Table::with_codec("signed_counters", "__coord:signed_counter:{}", stored, number::<i64>)
        .columns(SIGNED_COLUMNS);
pub(crate) const SEQUENCES: Objects =
    Table::with_codec("sequences", "__coord:sequence:{}", stored, number::<u64>)
        .columns(NUMBER_COLUMNS);
pub(crate) const LOCKS: Objects =
    Table::with_codec("locks", LOCK_KEYS, stored, record).columns(HOLDER_COLUMNS);
pub(crate) const ELECTIONS: Objects =
    Table::with_codec("elections", ELECTION_KEYS, stored, record).columns(HOLDER_COLUMNS);
pub(crate) const RWLOCKS: Objects = Table::raw("rwlocks", RWLOCK_KEYS);
pub(crate) const SEMAPHORES: Objects = Table::raw("semaphores", "__coord:semaphore:{}");
pub(crate) const RATE_LIMITERS: Objects = Table::raw("rate_limiters", "__coord:rate_limiter:{}");
pub(crate) const BARRIERS: Objects = Table::raw("barriers", "__coord:barrier:{}");
/// The rows of a queue follow its record ([`row_key`]), so that one scan loads both.
pub(crate) const QUEUES: Objects = Table::raw("queues", "__coord:queue:{}");
/// See [`LeaderMark`](crate::leader_mark::LeaderMark).
pub(crate) const LEADER: Table<Only, Bytes> = Table::raw("coordinator", "__coord:leader");

pub(crate) const TABLES: &[&dyn AnyTable] = &[
    &COUNTERS,
    &SIGNED_COUNTERS,
    &SEQUENCES,
    &LOCKS,
    &ELECTIONS,
    &RWLOCKS,
    &SEMAPHORES,
    &RATE_LIMITERS,
    &BARRIERS,
    &QUEUES,
    &LEADER,
    &INSTANCES,
];

const NAME: Column<Key, Bytes> = Column::text("name", |name, _| name.to_string());
const NUMBER_COLUMNS: &[Column<Key, Bytes>] =
    &[NAME, Column::new("value", ColumnType::Number, |_, value, _| Cell::number(parsed(value)))];
/// Numbers in columns have no sign.
const SIGNED_COLUMNS: &[Column<Key, Bytes>] =
    &[NAME, Column::optional_text("value", |_, value| parsed(value))];
const HOLDER_COLUMNS: &[Column<Key, Bytes>] = &[
    NAME,
    Column::optional_text("holder", |_, record| Some(held(record)?.holder)),
    Column::optional_text("note", |_, record| Some(held(record)?.note)),
    Column::new("deadline_ms", ColumnType::Date, |_, record, now| {
        Cell::number(held(record).map(|held| now.date(held.deadline_ms).0))
    }),
];

fn stored(value: &Bytes) -> Result<Bytes, String> {
    Ok(value.clone())
}

/// Readers of a table must not take a damaged counter for an empty one.
fn number<T: FromStr>(value: Bytes) -> Result<Bytes, String> {
    parsed::<T>(&value).map(|_| value).ok_or_else(|| "it is no number".to_owned())
}

/// Readers of a table must not take a damaged lock for a free one.
fn record(value: Bytes) -> Result<Bytes, String> {
    Record::from_bytes(value.clone()).map(|_| value).map_err(|error| error.to_string())
}

fn parsed<T: FromStr>(value: &[u8]) -> Option<T> {
    str::from_utf8(value).ok()?.parse().ok()
}

/// The holder in the record of a lock or an election.
fn held(record: &Bytes) -> Option<Held> {
    Held::from_bytes(Record::from_bytes(record.clone()).ok()?.state?).ok()
}

/// The key of a row of an object.
pub(crate) fn row_key(object: &Key, name: &[u8]) -> Key {
    // Names of rows are short, and keys of services have space for them beside the longest name of an object.
    Key::new([object.as_bytes(), &[0], name].concat()).unwrap_or_else(|_| object.clone())
}
