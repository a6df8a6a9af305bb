//! Records the files of `blob put` and `blob pin` as rows, so that the cluster can report a file whose copies
//! are all lost.
//!
//! Invariant: a row exists only while its name keeps the blob, or kept it when the blob was lost.

use aspen_api::kv::KeyValue;
use aspen_api::{ApiError, Key, KeyError, KeyRange, KeyValueStore, Prefix};
use aspen_part::Site;
use aspen_table::Table;
use bytes::Bytes;
use net_blobs::{BlobHash, Catalog, CatalogChange, Inventory};
use net_health::{Dataset, Listing, Page};

use crate::contents::{behind, local};

const PREFIX: &str = "_system:blobs:pin/";
/// Empty rows, by the hash of a blob and a name that keeps it.
pub(crate) const PINS: Table<(String, Key), Bytes> =
    Table::raw("blob_pins", "_system:blobs:pin/{}/{}");

/// The names of users' blobs.
pub struct Pins(pub Site);

impl Catalog for Pins {
    fn add<'a>(&'a self, blob: BlobHash, name: &'a str) -> CatalogChange<'a, ()> {
        let add = async move {
            self.0.store.write(vec![PINS.set(&key(blob, name)?, &Bytes::new())?]).await.map(drop)
        };
        Box::pin(async { add.await.map_err(|error: ApiError| error.message) })
    }

    fn remove<'a>(&'a self, blob: BlobHash, name: Option<&'a str>) -> CatalogChange<'a, usize> {
        Box::pin(async move { self.delete(blob, name).await.map_err(|error| error.message) })
    }
}

fn invalid(error: KeyError) -> ApiError {
    aspen_api::invalid(error.to_string())
}

fn key(blob: BlobHash, name: &str) -> Result<(String, Key), ApiError> {
    Ok((blob.to_string(), Key::new(name.to_owned()).map_err(invalid)?))
}

/// The blob and the name of a file, if a row is of this table.
pub fn pin_of(row: &KeyValue) -> Option<(BlobHash, String)> {
    let (blob, name) = PINS.parse(&row.key)?;
    Some((blob.parse().ok()?, String::from_utf8_lossy(name.as_bytes()).into_owned()))
}

fn under(prefix: String) -> Result<KeyRange, ApiError> {
    Ok(Prefix::new(prefix).map_err(invalid)?.into())
}

impl Pins {
    async fn delete(&self, blob: BlobHash, name: Option<&str>) -> Result<usize, ApiError> {
        let all = aspen_api::kv::ScanKeys::newest(under(format!("{PREFIX}{blob}/"))?);
        let mut next = Some(all);
        let mut count = 0;
        while let Some(scan) = next {
            let page = self.0.store.scan(scan.clone()).await?;
            next = aspen_api::Request::next(&scan, &page);
            let names = page.entries.iter().filter_map(pin_of).map(|(_, name)| name);
            for found in names.filter(|found| name.is_none_or(|name| name == found)) {
                self.0.store.write(vec![PINS.delete(&key(blob, &found)?)?]).await?;
                count += 1;
            }
        }
        Ok(count)
    }
}

/// The files of users that no disk knows.
pub struct MissingPins {
    /// The node.
    pub site: Site,
    /// Who holds blobs.
    pub inventory: Inventory,
}

impl Dataset for MissingPins {
    fn name(&self) -> &'static str {
        "blobs"
    }

    fn list(&self, after: Option<Vec<u8>>) -> Listing<'_> {
        Box::pin(async move { self.page(after).await.map_err(|error| error.message) })
    }
}

impl MissingPins {
    async fn page(&self, after: Option<Vec<u8>>) -> Result<Page, ApiError> {
        let Some(start) = behind(after.unwrap_or_else(|| PREFIX.into())) else {
            return Ok(Page::default());
        };
        let end = under(PREFIX.to_owned())?.end().map(<[u8]>::to_vec);
        let range = KeyRange::new(start.start().to_vec(), end.map(Into::into));
        let scan = local(range.map_err(invalid)?);
        let rows = self.site.store.scan(scan.clone()).await?;
        let missing =
            self.inventory.missing_names(rows.entries.iter().filter_map(pin_of).collect());
        let mut page = missing.await.map_err(aspen_api::invalid)?;
        // A name may have been released meanwhile.
        if !page.units.is_empty() {
            let now = self.site.store.scan(scan).await?.entries;
            let kept = rows.entries.iter().filter(|row| now.iter().any(|it| it.key == row.key));
            let missing = self.inventory.missing_names(kept.filter_map(pin_of).collect());
            page = missing.await.map_err(aspen_api::invalid)?;
        }
        let last = rows.entries.last().filter(|_| rows.continuation_token.is_some());
        Ok(Page { next: last.map(|row| row.key.as_bytes().to_vec()), ..page })
    }
}
