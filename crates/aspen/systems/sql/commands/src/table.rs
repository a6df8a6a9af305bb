//! The `aspen sql table` command: the rows of all systems, as far as the token may read them.

use aspen_api::Key;
use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, columns};
use aspen_table::requests::{
    Cell, ColumnInfo, ListTables, ReadTable, TableInfo, TablePage, TableRow,
};
use clap::Subcommand;
use serde_json::{Value, json};

const TABLE: Columns<TableInfo> = columns!(|it| {
    name: it.name,
    readers: it.scope.map_or("admin", |scope| scope.name()),
    column_names "COLUMNS": Vec::from_iter(it.columns.iter().map(|column| &column.name));
    columns: Vec::from_iter(it.columns.iter().map(|column| COLUMN.json(column))),
});

const COLUMN: Columns<ColumnInfo> = columns!(|it| { name: it.name, type: it.column_type.name() });

#[derive(Debug, Subcommand)]
pub(crate) enum TableCommand {
    /// List the tables that you may read, and their columns.
    #[command(after_help = "Example:\n  aspen sql table ls")]
    Ls,
    /// List the columns of a table, with their types.
    #[command(after_help = "Example:\n  aspen sql table show repos")]
    Show {
        /// The table's name.
        name: String,
    },
    /// Print the rows of a table that you may read, all at one revision.
    #[command(after_help = "\
Examples:
  aspen sql table rows failed_jobs
  aspen sql table rows s3_objects backups    the objects of one bucket
  aspen --json sql table rows repos | jq '[.items[].bytes] | add'")]
    Rows {
        /// The table's name.
        name: String,
        /// Only the rows whose keys have these first parts, such as a bucket.
        #[arg(num_args = ..=aspen_table::limits::MAX_KEY_PARTS)]
        key: Vec<Key>,
        /// Print at most so many rows.
        #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..))]
        limit: u32,
    },
}

pub(super) async fn run(client: &Client, command: TableCommand) -> Result<Outcome, Failure> {
    match command {
        TableCommand::Ls => {
            Ok(Outcome::list(&TABLE, client.send(ListTables {}).await?.tables, "no tables"))
        }
        TableCommand::Show { name } => {
            let read = ReadTable {
                table: name,
                prefix: Vec::new(),
                after: None,
                revision: None,
                containing: String::new(),
            };
            Ok(Outcome::list(&COLUMN, client.send(read).await?.columns, "no columns"))
        }
        TableCommand::Rows { name, key, limit } => {
            let read = ReadTable {
                table: name,
                prefix: key,
                after: None,
                revision: None,
                containing: String::new(),
            };
            let mut all = client.send(read.clone()).await?;
            while all.next.is_some() && all.rows.len() <= limit as usize {
                let page =
                    client.send(ReadTable { after: all.next.take(), ..read.clone() }).await?;
                all.rows.extend(page.rows);
                all.damaged_count = all.damaged_count.saturating_add(page.damaged_count);
                all.next = page.next;
            }
            Ok(rows(&read.table, all, limit as usize))
        }
    }
}

fn rows(name: &str, page: TablePage, limit: usize) -> Outcome {
    let TablePage { columns, rows, damaged_count, revision, .. } = page;
    // Columns are constants elsewhere. These live until the command ends.
    let listed =
        Vec::from_iter(columns.into_iter().map(|column| ("", &*column.name.leak()))).leak();
    let values = &|row: &TableRow| row.cells.iter().map(value).collect();
    let columns = Columns::<TableRow> { listed, details: &[], values };
    let outcome = Outcome::list(&columns, rows.iter().take(limit), "no rows");
    outcome
        .with("table", name)
        .with("revision", revision.0)
        .with_truncation(rows.len() > limit)
        .with_damaged(damaged_count)
}

fn value(cell: &Cell) -> Value {
    match cell {
        Cell::Null {} => Value::Null,
        Cell::Text { text } => json!(text),
        Cell::Number { number } => json!(number),
        Cell::Flag { is_set } => json!(is_set),
    }
}
