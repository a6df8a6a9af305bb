//! Lists and reads the tables of all systems. It names no system: each table declares its columns and readers.
//!
//! Invariant: a page costs one page of the store, however few of its rows the caller may see.

mod cursor;

use std::sync::Arc;

use aspen_api::codec::Wire;
use aspen_api::kv::{KeyValue, ScanKeys, ScanResult};
use aspen_api::service::{Caller, Family, Routes, Service, Tier};
use aspen_api::{ApiError, ClusterTime, ErrorCode, KeyValueStore, family};
use aspen_part::{Part, Site};
use aspen_table::AnyTable;
use aspen_table::limits::{MAX_EXAMINED_ROWS, MAX_TABLE_PAGE_BYTES};
use aspen_table::requests::{ListTables, ReadTable, TableList, TablePage, TableRow};
use cursor::{CURSOR_KEY, Cursor};

pub(crate) fn part(site: &Site) -> Part {
    Part::service(TableService(Arc::new(site.clone()))).tables(&[&CURSOR_KEY])
}

struct TableService(Arc<Site>);

impl Service for TableService {
    fn family(&self) -> Family {
        Family { number: family::TABLE, name: "tables", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default().on(&self.0, list).on(&self.0, read)
    }
}

async fn list(site: Arc<Site>, caller: Caller, _: ListTables) -> Result<TableList, ApiError> {
    let mut tables: Vec<_> = site.tables.all().iter().map(|table| table.info()).collect();
    tables.retain(|table| table.is_open_to(&caller));
    tables.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(TableList { tables })
}

fn find(site: &Site, caller: &Caller, name: &str) -> Result<&'static dyn AnyTable, ApiError> {
    let table = site.tables.all().iter().find(|table| table.name() == name);
    let Some(table) = table.filter(|table| !table.info().columns.is_empty()) else {
        let text = format!("no table {name:?}. List tables with: aspen sql table ls");
        return Err(ApiError::new(ErrorCode::NotFound, text));
    };
    if !table.info().is_open_to(caller) {
        let text = format!(
            "the token does not allow this caller to read the table {name}. List its tables with: aspen \
             sql table ls"
        );
        return Err(ApiError::new(ErrorCode::Forbidden, text));
    }
    Ok(*table)
}

async fn read(site: Arc<Site>, caller: Caller, read: ReadTable) -> Result<TablePage, ApiError> {
    let table = find(&site, &caller, &read.table)?;
    let range = table.range(&read.prefix)?;
    let from = match &read.after {
        Some(sealed) => Cursor::open(&site, &range, sealed).await?,
        None => Cursor { revision: read.revision, token: None, skip: 0 },
    };
    let scan = ScanKeys {
        limit: Some(MAX_EXAMINED_ROWS as u32),
        continuation_token: from.token.clone(),
        revision: from.revision,
        ..ScanKeys::newest(range.clone())
    };
    let ScanResult { entries, continuation_token, revision } = site.store.scan(scan).await?;
    let columns = table.info().columns;
    let mut page = TablePage { columns, rows: Vec::new(), damaged_count: 0, revision, next: None };
    let now = ClusterTime { wall_ms: site.member.wall().0, log_time: site.member.log_time() };
    let count = entries.len() as u32;
    let mut rest = entries.into_iter().skip(from.skip as usize);
    fill(&mut page, table, &caller, &mut rest, &now);
    let (token, skip) = match (rest.len() as u32, continuation_token) {
        (0, None) => return Ok(page),
        // The store may have ended this page earlier than when it was read before.
        (0, token) => (token, from.skip.saturating_sub(count)),
        (left, _) => (from.token, count - left),
    };
    let next = Cursor { revision: Some(revision), token, skip };
    Ok(TablePage { next: Some(next.seal(&site, &range).await?), ..page })
}

/// Adds the rows that a caller may read, until the page is full.
fn fill(
    page: &mut TablePage,
    table: &dyn AnyTable,
    caller: &Caller,
    entries: impl Iterator<Item = KeyValue>,
    now: &ClusterTime,
) {
    let mut bytes = 0;
    for entry in entries {
        match table.cells(caller, entry, now) {
            Ok(Some(cells)) => {
                bytes += cells.iter().map(Wire::size_hint).sum::<usize>();
                page.rows.push(TableRow { cells });
            }
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(%error, "a row is left out");
                page.damaged_count += 1;
            }
        }
        if bytes >= MAX_TABLE_PAGE_BYTES {
            return;
        }
    }
}
