//! Lists and reads the tables of all systems. It names no system: each table declares its columns and readers.
//!
//! Invariant: a page costs one page of the store, however few of its rows the caller may see. A search costs a
//! fixed number of them at most, and only its matches travel.

mod cursor;

use std::fmt::Write;
use std::sync::Arc;

use aspen_api::codec::Wire;
use aspen_api::kv::{KeyValue, ScanKeys, ScanResult};
use aspen_api::service::{Caller, Family, Routes, Service, Tier};
use aspen_api::{ApiError, ClusterTime, ErrorCode, KeyValueStore, Revision, family};
use aspen_part::{Part, Site};
use aspen_table::AnyTable;
use aspen_table::limits::{
    ENOUGH_MATCHES, MAX_EXAMINED_ROWS, MAX_SEARCH_STEPS, MAX_TABLE_PAGE_BYTES,
};
use aspen_table::requests::{Cell, ListTables, ReadTable, TableList, TablePage, TableRow};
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
    let mut from = match &read.after {
        Some(sealed) => Cursor::open(&site, &range, sealed).await?,
        None => Cursor { revision: read.revision, token: None, skip: 0 },
    };
    let columns = table.info().columns;
    let page = TablePage {
        columns,
        rows: Vec::new(),
        damaged_count: 0,
        revision: Revision(0),
        next: None,
    };
    let mut found =
        Found { page, bytes: 0, wanted: read.containing.to_lowercase(), text: String::new() };
    let now = ClusterTime { wall_ms: site.member.wall().0, log_time: site.member.log_time() };
    for _ in 0..MAX_SEARCH_STEPS {
        let scan = ScanKeys {
            limit: Some(MAX_EXAMINED_ROWS as u32),
            continuation_token: from.token.clone(),
            revision: from.revision,
            ..ScanKeys::newest(range.clone())
        };
        let ScanResult { entries, continuation_token, revision } = site.store.scan(scan).await?;
        let count = entries.len() as u32;
        let mut rest = entries.into_iter().skip(from.skip as usize);
        found.page.revision = revision;
        found.fill(table, &caller, &mut rest, &now);
        let (token, skip) = match (rest.len() as u32, continuation_token) {
            (0, None) => return Ok(found.page),
            // The store may have ended this page earlier than when it was read before.
            (0, token) => (token, from.skip.saturating_sub(count)),
            (left, _) => (from.token, count - left),
        };
        from = Cursor { revision: Some(revision), token, skip };
        if found.wanted.is_empty() || found.is_full() || found.page.rows.len() >= ENOUGH_MATCHES {
            break;
        }
    }
    Ok(TablePage { next: Some(from.seal(&site, &range).await?), ..found.page })
}

/// A page that is being filled.
struct Found {
    page: TablePage,
    /// Of its cells.
    bytes: usize,
    /// What a row must contain, in small letters.
    wanted: String,
    /// The cells of the latest row. One buffer serves all rows.
    text: String,
}

impl Found {
    fn is_full(&self) -> bool {
        self.bytes >= MAX_TABLE_PAGE_BYTES || self.page.rows.len() >= MAX_EXAMINED_ROWS
    }

    fn matches(&mut self, cells: &[Cell]) -> bool {
        self.text.clear();
        for cell in cells {
            // Writing to a string cannot fail.
            let _ = writeln!(self.text, "{cell}");
        }
        self.text.to_lowercase().contains(&self.wanted)
    }

    /// Adds the matching rows that a caller may read, until the page is full.
    fn fill(
        &mut self,
        table: &dyn AnyTable,
        caller: &Caller,
        entries: impl Iterator<Item = KeyValue>,
        now: &ClusterTime,
    ) {
        for entry in entries {
            match table.cells(caller, entry, now) {
                Ok(Some(cells)) if self.wanted.is_empty() || self.matches(&cells) => {
                    self.bytes += cells.iter().map(Wire::size_hint).sum::<usize>();
                    self.page.rows.push(TableRow { cells });
                }
                Ok(_) => {}
                Err(error) => {
                    tracing::warn!(%error, "a row is left out");
                    self.page.damaged_count += 1;
                }
            }
            if self.is_full() {
                return;
            }
        }
    }
}
