//! Lists the blobs that rows refer to, by the names that users know: objects, repositories and large values.
//!
//! Invariant: the rows say what exists, so a blob that no member has is listed too.

use std::collections::BTreeMap;

use aspen_api::kv::{Consistency, KeyValue, ReadKey, ScanKeys};
use aspen_api::{ApiError, Key, KeyRange, KeyValueStore, Prefix, Request};
use aspen_blobs::large::Reference;
use aspen_part::Site;
use aspen_table::AnyTable;
use net_blobs::{BlobHash, Inventory};
use net_health::{Condition, Dataset, Listing, Page, Unit};

/// Rows, and bytes of rows, that take about as long to read as one blob takes to check.
const UNIT_COST: (usize, usize) = (8, 8 << 10);
/// Maximum size of a name in bytes. A page of a thousand lost things must fit an answer.
const MAX_NAME_BYTES: usize = 512;

/// The blobs of all rows of a cluster.
pub struct Contents {
    /// The node.
    pub site: Site,
    /// Who holds blobs.
    pub inventory: Inventory,
}

/// A blob that a row needs.
struct Need<'r> {
    row: &'r KeyValue,
    table: Option<&'static dyn AnyTable>,
    blob: BlobHash,
}

impl Dataset for Contents {
    fn name(&self) -> &'static str {
        "files"
    }

    fn list(&self, after: Option<Vec<u8>>) -> Listing<'_> {
        Box::pin(async move { self.page(after).await.map_err(|error| error.message) })
    }
}

/// Reads this member's own rows, so that it also works without a leader.
pub(crate) fn local(range: impl Into<KeyRange>) -> ScanKeys {
    ScanKeys { consistency: Consistency::Stale, ..ScanKeys::newest(range.into()) }
}

/// The keys after one, if there can be any.
pub(crate) fn behind(mut key: Vec<u8>) -> Option<KeyRange> {
    KeyRange::new([&key[..], &[0]].concat(), None).ok().or_else(|| {
        // No key is longer, so the next one differs within its length.
        key.truncate(key.iter().rposition(|byte| *byte < u8::MAX)? + 1);
        *key.last_mut()? += 1;
        KeyRange::new(key, None).ok()
    })
}

impl Contents {
    async fn page(&self, after: Option<Vec<u8>>) -> Result<Page, ApiError> {
        // A continuation token would expire during a long listing, since it keeps its revision.
        let Some(range) = after.map_or(Some(KeyRange::ALL), behind) else {
            return Ok(Page::default());
        };
        let rows = self.site.store.scan(local(range)).await?;
        let needs: Vec<Need<'_>> = rows.entries.iter().flat_map(|row| self.needs(row)).collect();
        let blobs: Vec<BlobHash> = needs.iter().map(|need| need.blob).collect();
        let mut page = self.inventory.units(&blobs).await.map_err(aspen_api::invalid)?;
        let has_kinds = needs.iter().any(|need| need.table.is_some_and(|it| it.kind().is_some()));
        let aliases = if has_kinds { self.aliases().await? } else { BTreeMap::new() };
        for (need, unit) in needs.iter().zip(std::mem::take(&mut page.units)) {
            let is_readable = unit.condition(&page.silent) < Condition::Lost;
            if is_readable || !self.has_changed(need.row).await {
                let (kind, name) = need.title(&aliases);
                page.units.push(Unit { kind, name, ..unit });
            }
        }
        let bytes: usize = rows.entries.iter().map(|row| row.item.value.len()).sum();
        page.effort = (rows.entries.len() / UNIT_COST.0 + bytes / UNIT_COST.1) as u64;
        let last = rows.entries.last().filter(|_| rows.continuation_token.is_some());
        Ok(Page { next: last.map(|row| row.key.as_bytes().to_vec()), ..page })
    }

    fn needs<'r>(&self, row: &'r KeyValue) -> Vec<Need<'r>> {
        let has_row = |it: &&&dyn AnyTable| row.key.as_bytes().starts_with(it.prefix().as_bytes());
        let table = self.site.tables.all().iter().find(has_row).copied();
        let keeper = table.filter(|table| table.blob_name().is_some());
        // The scans of its system report a damaged row.
        let kept = keeper.and_then(|table| table.blobs_of(&row.key, row.item.value.clone()).ok());
        let value = Reference::of(&row.item.value).map(|value| value.hash);
        let blobs = kept.into_iter().flatten().map(BlobHash).chain(value);
        blobs.map(|blob| Need { row, table, blob }).collect()
    }

    /// Whether a row was deleted or replaced since it was read, so that its blob may have been released.
    async fn has_changed(&self, row: &KeyValue) -> bool {
        let read = ReadKey { consistency: Consistency::Stale, ..ReadKey::newest(row.key.clone()) };
        let now = self.site.store.read(read).await;
        now.is_ok_and(|now| now.item.is_none_or(|item| item.value != row.item.value))
    }

    /// The names of the ids in keys.
    async fn aliases(&self) -> Result<BTreeMap<String, String>, ApiError> {
        let mut aliases = BTreeMap::new();
        for table in self.site.tables.all().iter().filter(|table| table.has_aliases()) {
            let mut next = Prefix::new(table.prefix()).ok().map(local);
            while let Some(scan) = next {
                let page = self.site.store.scan(scan.clone()).await?;
                next = scan.next(&page);
                let rows = page.entries.into_iter();
                aliases.extend(rows.flat_map(|row| table.aliases_of(&row.key, row.item.value)));
            }
        }
        Ok(aliases)
    }
}

impl Need<'_> {
    /// The kind and the name of the thing that users lose with the blob.
    fn title(&self, aliases: &BTreeMap<String, String>) -> (&'static str, String) {
        let text = |key: &Key| String::from_utf8_lossy(key.as_bytes()).into_owned();
        let (kind, mut name) = match self.table {
            None => ("value", text(&self.row.key)),
            Some(table) => {
                let parts = text(&self.row.key).split_off(table.prefix().len());
                let alias = parts.split('/').next().and_then(|id| aliases.get(id)).cloned();
                match table.kind() {
                    Some(kind) => (kind, table.name_of(&self.row.key).or(alias).unwrap_or(parts)),
                    None => ("row", format!("{}/{parts}", table.name())),
                }
            }
        };
        name.truncate(name.floor_char_boundary(MAX_NAME_BYTES));
        (kind, name)
    }
}
