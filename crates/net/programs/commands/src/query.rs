//! Runs a query for the CLI, and prints its rows as they arrive.

use std::io::IsTerminal;
use std::time::Duration;

use clap::Args;
use net_console::Table;
use net_query::Answer;
use net_query::wire::Query;
use net_query::wire::limits::DEFAULT_QUERY_TIME;
use net_types::visible;
use serde_json::{Value, json};

use crate::columns::csv_field;
use crate::input::text_of;
use crate::print::write_out;
use crate::{Failure, Mesh, Printer, aborted_by_signal};

/// Rows that are aligned together, each time under their titles.
const ALIGNED_ROWS: usize = 1_000;

/// The arguments of a query.
#[derive(Debug, Args)]
pub struct QueryOptions {
    /// One SELECT, EXPLAIN, DESCRIBE or SHOW TABLES; - reads it from standard input
    pub sql: String,
    /// The values of $1, $2 and so on
    #[arg(value_name = "PARAMETER", allow_negative_numbers = true)]
    pub parameters: Vec<String>,
    /// Accept an answer although some logs or rows cannot be read, and name them
    #[arg(long)]
    pub partial: bool,
}

/// Asks a node of a mesh without tokens.
#[net_task::boxed(?Send)]
pub async fn run(mesh: &Mesh, options: &QueryOptions, printer: &Printer) -> Result<(), Failure> {
    let ask = async |query| Answer::ask(&mesh.node, mesh.gate.node(), None, &query).await;
    run_with(ask, mesh.work_time.unwrap_or(DEFAULT_QUERY_TIME), options, printer).await
}

/// Asks in the program's own way.
pub async fn run_with(
    ask: impl AsyncFnOnce(Query) -> Result<Answer, Failure>,
    timeout: Duration,
    options: &QueryOptions,
    printer: &Printer,
) -> Result<(), Failure> {
    if printer.is_csv() && printer.is_json() {
        return Err(Failure::usage("choose either --csv or --json"));
    }
    let query = Query {
        sql: text_of(&options.sql)?,
        parameters: json!(options.parameters).to_string(),
        allows_partial: options.partial,
        timeout_ms: u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX),
    };
    let work = async {
        let mut answer = ask(query).await?;
        if printer.is_csv() {
            print_csv(&mut answer).await?;
        } else if printer.is_json() {
            return print_json(&mut answer).await;
        } else {
            print_table(&mut answer).await?;
        }
        answer.missing.iter().for_each(|what| printer.warn(&format!("the answer lacks {what}")));
        answer.warnings.iter().for_each(|text| printer.warn(text));
        Ok(())
    };
    tokio::select! {
        done = work => done,
        aborted = aborted_by_signal() => aborted,
    }
}

/// Writes to stdout, and returns false if its reader has ended. A reader that pauses, such as `less`, must not
/// block the runtime's only thread: that thread keeps the session with the node alive.
async fn write(text: String) -> Result<bool, Failure> {
    let written = net_task::spawn_blocking(move || write_out(text.as_bytes())).await;
    written.map_err(|error| Failure::other(format!("cannot write the rows: {error}")))?
}

async fn write_text(text: &str) -> Result<bool, Failure> {
    write(visible(text).into()).await
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

async fn print_table(answer: &mut Answer) -> Result<(), Failure> {
    let titles = answer.columns.iter().map(|(name, of)| {
        let is_number = ["int2", "int4", "int8", "float4", "float8", "numeric"].contains(&&**of);
        format!("{}{}", if is_number { " " } else { "" }, visible(name))
    });
    let titles: Vec<String> = titles.collect();
    let empty = Table::new(&titles.iter().map(String::as_str).collect::<Vec<_>>());
    let is_plan = titles == ["plan_type", "plan"];
    let print =
        async |table: &Table| write_text(&(table.lines(usize::MAX).join("\n") + "\n")).await;
    let mut table = empty.clone();
    let mut count = 0;
    while let Some(rows) = answer.next_rows().await? {
        for row in rows {
            if let (true, [_, plan]) = (is_plan, &row[..]) {
                write_text(&format!("{}\n", text(plan).trim_end())).await?;
                continue;
            }
            if count > 0
                && count % ALIGNED_ROWS == 0
                && !print(&std::mem::replace(&mut table, empty.clone())).await?
            {
                return Ok(());
            }
            table.row(
                row.iter()
                    .map(|value| if value.is_null() { "NULL".to_owned() } else { text(value) }),
            );
            count += 1;
        }
    }
    if is_plan { Ok(()) } else { print(&table).await.map(drop) }
}

/// Null is an empty field, and an empty text has quotes, as in PostgreSQL's `COPY`.
fn csv_line(row: &[Value]) -> String {
    let field =
        |value: &Value| if value.is_null() { String::new() } else { csv_field(&text(value)) };
    row.iter().map(field).collect::<Vec<_>>().join(",") + "\n"
}

async fn print_csv(answer: &mut Answer) -> Result<(), Failure> {
    let mut lines =
        csv_line(&answer.columns.iter().map(|(name, _)| json!(name)).collect::<Vec<_>>());
    let is_shown = std::io::stdout().is_terminal();
    loop {
        let rows = answer.next_rows().await?;
        lines.extend(rows.iter().flatten().map(|row| csv_line(row)));
        let lines = std::mem::take(&mut lines);
        let is_read = if is_shown { write_text(&lines).await? } else { write(lines).await? };
        if !is_read || rows.is_none() {
            return Ok(());
        }
    }
}

/// After a failure the document has no end, so that no parser takes it for the whole answer.
async fn print_json(answer: &mut Answer) -> Result<(), Failure> {
    let columns: Value =
        answer.columns.iter().map(|(name, of)| json!({ "name": name, "type": of })).collect();
    let mut out = format!("{{\"columns\":{columns},\"rows\":[");
    let mut count = 0;
    while let Some(rows) = answer.next_rows().await? {
        for row in rows {
            let row: Value = answer.columns.iter().map(|(name, _)| name).zip(row).collect();
            out += &format!("{}{row}", if count == 0 { "" } else { "," });
            count += 1;
        }
        if !write_text(&std::mem::take(&mut out)).await? {
            return Ok(());
        }
    }
    let missing = json!(answer.missing);
    let warnings = json!(answer.warnings);
    write_text(&format!(
        "{out}],\"count\":{count},\"missing\":{missing},\"warnings\":{warnings}}}\n"
    ))
    .await
    .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn csv_quotes_where_it_must_and_tells_null_from_empty() {
        let row = [json!(null), json!(""), json!("a,\"b\""), json!(1.5), json!([1, 2])];
        assert_eq!(csv_line(&row), ",\"\",\"a,\"\"b\"\"\",1.5,\"[1,2]\"\n");
    }
}
