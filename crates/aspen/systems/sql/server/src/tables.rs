//! The declared tables of all systems. Each filters its own rows by the caller's rights.

use std::sync::Arc;

use aspen_api::Key;
use aspen_api::service::Caller;
use aspen_table::AnyTable;
use aspen_table::requests::{self as declared, ColumnInfo};
use async_trait::async_trait;
use net_query::Cursor;
use net_query::wire::{
    Cell, ColumnType, Conditions, Notice, PageWriter, QueryResult, Range, RangeSet, Scan,
    TableSchema,
};

use crate::limits::MAX_TABLE_RANGES;
use crate::snapshot::{RangeReader, Snapshot, range_of};

/// The SQL tables that show a table to a caller.
pub(crate) fn schemas(table: &dyn AnyTable, caller: &Caller) -> Vec<TableSchema> {
    let info = table.info();
    let names = [table.name()].into_iter().chain(table.union()).filter(|_| info.is_open_to(caller));
    names
        .map(|name| TableSchema {
            name: name.to_owned(),
            columns: info.columns.iter().map(column).collect(),
        })
        .collect()
}

/// A date is a timestamp in SQL, so `created_ms` becomes `created_at`.
fn column(ColumnInfo { name, column_type }: &ColumnInfo) -> (String, ColumnType) {
    match column_type {
        declared::ColumnType::Text => (name.clone(), ColumnType::Text),
        declared::ColumnType::Number => (name.clone(), ColumnType::Integer),
        declared::ColumnType::Flag => (name.clone(), ColumnType::Flag),
        declared::ColumnType::Date if name == "at_ms" => ("time".to_owned(), ColumnType::Time),
        declared::ColumnType::Date => (
            format!("{}_at", name.trim_end_matches("_ms").trim_end_matches("_at")),
            ColumnType::Time,
        ),
    }
}

pub(crate) fn open(
    snapshot: Arc<Snapshot>,
    table: &'static dyn AnyTable,
    caller: &Caller,
    scan: &Scan,
) -> Box<dyn Cursor> {
    let (ranges, used) = narrow(table, &scan.conditions);
    let plan = if used.is_empty() { "all rows".to_owned() } else { used.join(", ") };
    Box::new(TableCursor {
        table,
        caller: caller.clone(),
        plan,
        reader: RangeReader::new(snapshot, &ranges),
    })
}

/// The keys that the conditions allow, and the conditions that were used. The first parts of a key need exact
/// values. Only the last part sorts as its column does, since no separator follows it.
fn narrow(table: &dyn AnyTable, conditions: &Conditions) -> (RangeSet, Vec<String>) {
    let (key_columns, all_parts) = table.key_shape();
    let mut starts = vec![Vec::<Key>::new()];
    let mut last = None;
    let mut used = Vec::new();
    for (part, column) in (1..=key_columns).zip(table.info().columns) {
        let values = conditions.texts(&column.name);
        let exact = values
            .ranges()
            .iter()
            .map(|it| Key::new(it.start.clone()).ok().filter(|_| it.is_point()));
        match exact.collect::<Option<Vec<Key>>>() {
            _ if values == RangeSet::all()
                || starts.len() * values.ranges().len() > MAX_TABLE_RANGES =>
            {
                break;
            }
            _ if part == all_parts => last = Some(values.clone()),
            Some(exact) => {
                let longer = starts
                    .iter()
                    .flat_map(|start| exact.chunks(1).map(move |it| [start, it].concat()));
                starts = longer.collect();
            }
            None => break,
        }
        used.push(format!("{} {values}", column.name));
    }
    // No row has parts that fit into no key.
    let ranges = starts.iter().filter_map(|start| table.range(start).ok()).flat_map(|all| {
        let Some(last) = &last else { return vec![range_of(&all)] };
        let below = |bound: &Vec<u8>| [all.start(), bound].concat();
        let within = |it: &Range| Range {
            start: below(&it.start),
            end: it.end.as_ref().map(below).or(range_of(&all).end),
        };
        last.ranges().iter().map(within).collect()
    });
    (ranges.collect(), used)
}

struct TableCursor {
    table: &'static dyn AnyTable,
    caller: Caller,
    plan: String,
    reader: RangeReader,
}

#[async_trait]
impl Cursor for TableCursor {
    fn plan(&self) -> String {
        self.plan.clone()
    }

    async fn fill(&mut self, page: &mut PageWriter<'_>) -> QueryResult<bool> {
        for entry in self.reader.page(false).await? {
            match self.table.cells(&self.caller, entry, &self.reader.snapshot.now) {
                Ok(Some(cells)) => {
                    let cells: Vec<_> = cells.iter().map(|it| cell(it, page)).collect();
                    page.row(&cells);
                }
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!(%error, "a row is left out");
                    let name = self.table.name();
                    page.notice(Notice::Missing(format!(
                        "damaged rows of the table {name}; the node's log names them"
                    )));
                }
            }
        }
        Ok(self.reader.has_more())
    }
}

fn cell<'c>(cell: &'c declared::Cell, page: &mut PageWriter<'_>) -> Cell<'c> {
    match cell {
        declared::Cell::Null {} => Cell::Null,
        declared::Cell::Text { text } => text.into(),
        declared::Cell::Flag { is_set } => Cell::Flag(*is_set),
        declared::Cell::Number { number } => {
            if i64::try_from(*number).is_err() {
                page.notice(Notice::Warning(
                    "some numbers exceed bigint, and count as NULL".to_owned(),
                ));
            }
            (*number).into()
        }
    }
}

#[cfg(test)]
mod tests {
    use aspen_table::{Column, Table};
    use net_query::wire::Operand;

    use super::*;

    const FILES: Table<(String, String), u64> =
        Table::<(String, String), u64>::new("files", "f/{}/{}").key_columns(2).columns(&[
            Column::text("bucket", |key, _| key.0.clone()),
            Column::text("name", |key, _| key.1.clone()),
        ]);

    #[test]
    fn exact_first_parts_and_a_range_of_the_last_part_narrow_a_table() {
        let read = |bucket: Range, name: Range| {
            let of =
                |column: &str| Operand { column: column.into(), field: None, is_number: false };
            narrow(
                &FILES,
                &Conditions(vec![(of("bucket"), bucket.into()), (of("name"), name.into())]),
            )
            .0
            .to_string()
        };
        assert_eq!(read(Range::point(b"a"), Range::point(b"x/y")), "'f/a/x/y'");
        assert_eq!(read(Range::point(b"a"), Range::between(b"x", None)), "'f/a/x'..'f/a0'");
        assert_eq!(read(Range::prefix(b"a"), Range::point(b"x")), "'f/'..'f0'");
        assert_eq!(read(Range::point(b"a/x"), Range::point(b"y")), "none");
    }
}
