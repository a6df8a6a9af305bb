//! `table`: the rows of all systems, as far as the token may read them.

use aspen_api::Key;
use aspen_client::Client;
use aspen_command::show::shown_time;
use aspen_command::{Failure, Outcome};
use aspen_table::requests::{
    Cell, ColumnInfo, ColumnType, ListTables, ReadTable, TableInfo, TablePage, TableRow,
};
use clap::Subcommand;
use net_console::Table;
use serde_json::{Value, json};

#[derive(Debug, Subcommand)]
pub(crate) enum TableCommand {
    /// List the tables that you may read, and their columns.
    #[command(after_help = "Example:\n  aspen sql table ls")]
    Ls,
    /// Print the rows of a table that you may read, all at one revision.
    #[command(after_help = "\
Examples:
  aspen sql table rows failed_jobs
  aspen sql table rows s3_objects backups    the objects of one bucket
  aspen --json sql table rows repos | jq '[.rows[].bytes] | add'")]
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
        TableCommand::Ls => Ok(tables(&client.send(ListTables {}).await?.tables)),
        TableCommand::Rows { name, key, limit } => {
            let read = ReadTable { table: name, prefix: key, after: None, revision: None };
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

fn tables(tables: &[TableInfo]) -> Outcome {
    let mut text = Table::new(&["TABLE", "READERS", "COLUMNS"]);
    let mut all = Vec::new();
    for TableInfo { name, columns, scope } in tables {
        let readers = scope.map_or("admin", |scope| scope.name());
        let names: Vec<_> = columns.iter().map(|column| column.name.as_str()).collect();
        text.row([name.clone(), readers.to_owned(), names.join(" ")]);
        let column = |it: &ColumnInfo| json!({ "name": it.name, "type": it.column_type.name() });
        let columns: Vec<_> = columns.iter().map(column).collect();
        all.push(json!({ "name": name, "readers": readers, "columns": columns }));
    }
    Outcome::new(json!({ "count": all.len(), "tables": all }), text.lines(usize::MAX).join("\n"))
}

fn rows(name: &str, page: TablePage, limit: usize) -> Outcome {
    let TablePage { columns, rows, damaged_count, revision, .. } = page;
    let titles: Vec<_> = columns.iter().map(title).collect();
    let mut text = Table::new(&titles.iter().map(String::as_str).collect::<Vec<_>>());
    let mut all = Vec::<Value>::new();
    for TableRow { cells } in rows.iter().take(limit) {
        let cells = || columns.iter().zip(cells);
        text.row(cells().map(|(column, cell)| shown(column, cell)));
        all.push(cells().map(|(column, cell)| (column.name.clone(), value(cell))).collect());
    }
    let is_truncated = rows.len() > limit;
    let note = is_truncated
        .then(|| format!("these are the first {limit} rows; raise --limit to see more"));
    let json = json!({
        "table": name,
        "revision": revision.0,
        "count": all.len(),
        "is_truncated": is_truncated,
        "rows": all,
    });
    Outcome { note, ..Outcome::new(json, text.lines(usize::MAX).join("\n")) }
        .with_damaged(damaged_count)
}

fn title(ColumnInfo { name, column_type }: &ColumnInfo) -> String {
    match column_type {
        ColumnType::Date => name.trim_end_matches("_ms").to_uppercase(),
        // The space aligns the column to the right.
        ColumnType::Number => format!(" {}", name.to_uppercase()),
        ColumnType::Text | ColumnType::Flag => name.to_uppercase(),
    }
}

fn value(cell: &Cell) -> Value {
    match cell {
        Cell::Null {} => Value::Null,
        Cell::Text { text } => json!(text),
        Cell::Number { number } => json!(number),
        Cell::Flag { is_set } => json!(is_set),
    }
}

fn shown(column: &ColumnInfo, cell: &Cell) -> String {
    match cell {
        Cell::Number { number } if column.column_type == ColumnType::Date => shown_time(*number),
        _ => net_commands::shown("", &value(cell)),
    }
}
