//! The web console's pages for tables: a list and a page for each row, generated from the table's declaration.
//! Only [`names`] knows the systems.
//!
//! Keys may hold secrets, so links name a row by its first cells: as few as tell it from its neighbours.

mod names;

use aspen_api::codec::Wire;
use aspen_api::service::Services;
use aspen_api::{ApiError, ErrorCode, Key, invalid};
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::{count, visible, visible_lines, when};
use aspen_console_ui::{
    Page, PageResult, Visit, empty, encode, facts, link, notice, pager, search, table,
};
use aspen_table::requests::{Cell, ColumnInfo, ColumnType, ListTables, ReadTable, TablePage};
use axum::Router;
use axum::extract::Path;
use axum::routing::get;
use bytes::Bytes;
use data_encoding::BASE64URL_NOPAD;
use maud::{Markup, html};
use net_console::size;

use crate::limits::{MAX_LISTED_CELL_CHARS, MAX_SEARCHED_PAGES};
use names::{heading, page_of};

pub(crate) fn routes() -> Router<Services> {
    Router::new()
        .route("/", get(index))
        .route("/{table}", get(list))
        .route("/{table}/row", get(show))
}

async fn index(visit: Visit) -> PageResult {
    let wanted = visit.query.text("q")?;
    let mut tables = visit.ask(ListTables {}).await?.tables;
    tables.retain(|table| table.name.contains(&wanted.to_lowercase()));
    let rows = html! {
        @for it in &tables { tr {
            td { a href={ "/tables/" (encode(&it.name)) } { (it.name) } }
            td.soft.wrap { (it.columns.iter().map(heading).collect::<Vec<_>>().join(", ")) }
        } }
    };
    Page::new("Tables").command(["sql", "table", "ls"]).show(html! {
        (search("q", &wanted, "Find a table", &[]))
        @if tables.is_empty() {
            (empty("No tables", "No table that your token may read has such a name.", &["aspen user whoami"]))
        } @else {
            (table(&["Table", "Columns"], rows))
        }
    })
}

fn shown(visit: &Visit, column: &ColumnInfo, cell: &Cell, most_chars: usize) -> Markup {
    let text = cell.to_string();
    let start: String = text.chars().take(most_chars).collect();
    match cell {
        Cell::Number { number } if column.column_type == ColumnType::Date => {
            when(*number, visit.now_ms())
        }
        Cell::Number { number } if column.name.ends_with("bytes") => {
            html! { span title=(number) { (size(*number)) } }
        }
        _ if text.trim().is_empty() => html! { span.soft { "–" } },
        _ => html! { (visible_lines(&start)) @if start.len() < text.len() { "…" } },
    }
}

fn linked(page: Option<String>, cell: Markup) -> Markup {
    html! { @if let Some(page) = page { a href=(page) { (cell) } } @else { (cell) } }
}

fn digest(cells: &[Cell]) -> String {
    let bytes: Vec<Bytes> = cells.iter().map(Wire::to_bytes).collect();
    format!("{:.16}", &*blake3::hash(&bytes.concat()).to_hex())
}

fn cursor(read: &ReadTable) -> String {
    BASE64URL_NOPAD.encode(read.after.as_deref().unwrap_or_default())
}

fn request(visit: &Visit, table: &str) -> Result<ReadTable, ApiError> {
    let after = BASE64URL_NOPAD
        .decode(&visit.query.bytes("after"))
        .map_err(|_| invalid("the link is damaged"))?;
    let prefix = visit
        .query
        .all("key")
        .map(|part| Key::new(part.clone()).map_err(|error| invalid(error.to_string())));
    let after = (!after.is_empty()).then(|| after.into());
    let prefix = prefix.collect::<Result<_, _>>()?;
    Ok(ReadTable {
        table: table.to_owned(),
        prefix,
        after,
        revision: None,
        containing: visit.query.text("q")?,
    })
}

fn address(read: &ReadTable, page: &str, more: &[(&str, &[u8])]) -> String {
    let after = cursor(read);
    let keys = read.prefix.iter().map(|part| ("key", part.as_bytes()));
    let fields: Vec<_> = keys
        .chain(more.iter().copied())
        .chain([("q", read.containing.as_bytes()), ("after", after.as_bytes())])
        .collect();
    link(&format!("/tables/{}{page}", encode(&read.table)), &fields)
}

fn row_link(visit: &Visit, read: &ReadTable, page: &TablePage, index: usize) -> String {
    let cells = &page.rows[index].cells;
    let shape =
        visit.site.tables.all().iter().find(|it| it.name() == read.table).map(|it| it.key_shape());
    let key = shape.filter(|(shown, all)| shown == all).and_then(|(parts, _)| {
        cells
            .iter()
            .take(parts)
            .map(|cell| Key::new(cell.to_string()).ok())
            .collect::<Option<Vec<_>>>()
    });
    if let Some(prefix) = key {
        return address(
            &ReadTable { prefix, after: None, containing: String::new(), ..read.clone() },
            "/row",
            &[],
        );
    }
    let others = page.rows.iter().enumerate().filter(|(other, _)| *other != index);
    let shared =
        others.map(|(_, row)| row.cells.iter().zip(cells).take_while(|(a, b)| a == b).count());
    let first = &cells[..cells.len().min(shared.max().unwrap_or(0).max(1) + 1)];
    address(
        read,
        "/row",
        &[("cells", first.len().to_string().as_bytes()), ("id", digest(first).as_bytes())],
    )
}

/// One page of a list.
#[derive(Default)]
struct Found {
    columns: Vec<ColumnInfo>,
    /// Each with its link.
    rows: Vec<(String, Vec<Cell>)>,
    damaged: u64,
    next: Option<String>,
}

async fn find(visit: &Visit, mut read: ReadTable) -> Result<Found, ApiError> {
    let mut found = Found::default();
    let mut skip: usize = visit.query.optional("skip")?.unwrap_or(0);
    let from = |read: &ReadTable, skip: usize| {
        Some(address(read, "", &[("skip", skip.to_string().as_bytes())]))
    };
    // The leader reads several pages for a search by itself.
    let pages = if read.containing.is_empty() { MAX_SEARCHED_PAGES } else { 1 };
    for _ in 0..pages {
        let page = visit.ask(read.clone()).await?;
        found.columns.clone_from(&page.columns);
        found.damaged += u64::from(page.damaged_count);
        for (index, row) in page.rows.iter().enumerate().skip(std::mem::take(&mut skip)) {
            if found.rows.len() == PAGE_ROWS {
                return Ok(Found { next: from(&read, index), ..found });
            }
            found.rows.push((row_link(visit, &read, &page, index), row.cells.clone()));
        }
        read.after = page.next;
        if read.after.is_none() {
            return Ok(found);
        }
    }
    Ok(Found { next: from(&read, 0), ..found })
}

fn with_command(page: Page, read: &ReadTable) -> Page {
    page.command(
        ["sql", "table", "rows", &read.table]
            .into_iter()
            .chain(read.prefix.iter().map_while(Key::as_text)),
    )
}

async fn list(visit: Visit, Path(name): Path<String>) -> PageResult {
    let read = request(&visit, &name)?;
    let wanted = visit.query.text("q")?;
    let Found { columns, rows, damaged, next } = find(&visit, read.clone()).await?;
    let is_number = |column: &ColumnInfo| column.column_type == ColumnType::Number;
    let titles: Vec<_> = columns
        .iter()
        .map(|it| format!("{}{}", if is_number(it) { " " } else { "" }, heading(it)))
        .chain([" Row".to_owned()])
        .collect();
    let body = html! {
        @for (link, cells) in &rows { tr {
            @for (index, (column, cell)) in columns.iter().zip(cells).enumerate() {
                @let cell = shown(&visit, column, cell, MAX_LISTED_CELL_CHARS);
                td.number[is_number(column)] { (linked(page_of(&visit, &name, &columns, cells, index), cell)) }
            }
            td.number { a href=(link) { "Details" } }
        } }
    };
    let kept: Vec<_> = read.prefix.iter().map(|part| ("key", part.as_bytes())).collect();
    with_command(Page::new(&name).under("Tables", "/tables"), &read).show(html! {
        (search("q", &wanted, "Search all columns", &kept))
        @if damaged > 0 { (notice(html! { "Left out: " (count(damaged, "damaged row")) "." })) }
        @if !rows.is_empty() {
            (table(&titles.iter().map(String::as_str).collect::<Vec<_>>(), body))
        } @else if next.is_none() && read.after.is_some() {
            (empty("No further rows", "This is the end of the table.", &[]))
        } @else if next.is_none() && wanted.is_empty() {
            (empty("No rows", "Rows that your token may read appear here when their system is used.", &["aspen --help"]))
        } @else if next.is_none() {
            (empty("No match", &format!("No row contains “{}”.", visible(&wanted)), &[]))
        }
        @if next.is_some() && rows.len() < PAGE_ROWS {
            (notice(html! { "This page has searched only a part of the table. Continue with Next, or use " a href="/sql" { "SQL" } "." }))
        }
        (pager(None, next))
    })
}

async fn show(visit: Visit, Path(name): Path<String>) -> PageResult {
    let read = request(&visit, &name)?;
    let id = visit.query.text("id")?;
    let first = visit.query.optional::<usize>("cells")?;
    let page = visit.ask(read.clone()).await?;
    let is_meant = |cells: &&Vec<Cell>| {
        first.is_none_or(|count| cells.get(..count).is_some_and(|it| digest(it) == id))
    };
    let gone = || {
        ApiError::new(
            ErrorCode::NotFound,
            "the row was changed or removed. Find it in its table again",
        )
    };
    let cells = page.rows.iter().map(|row| &row.cells).find(is_meant).ok_or_else(gone)?;
    let names = cells
        .iter()
        .take(read.prefix.len().max(1))
        .map(Cell::to_string)
        .collect::<Vec<_>>()
        .join(" / ");
    let title: String = names.chars().take(MAX_LISTED_CELL_CHARS).collect();
    let frame =
        Page::new(if title.trim().is_empty() { "Row" } else { &title }).under("Tables", "/tables");
    let titles: Vec<_> = page.columns.iter().map(heading).collect();
    let all = page.columns.iter().zip(cells).enumerate().map(|(at, (column, cell))| {
        let page = page_of(&visit, &name, &page.columns, cells, at);
        (&*titles[at], linked(page, shown(&visit, column, cell, usize::MAX)))
    });
    with_command(frame.under(&name, format!("/tables/{}", encode(&name))), &read).show(facts(all))
}
