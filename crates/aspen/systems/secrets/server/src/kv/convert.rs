//! Converts a mount from version 1 to version 2: each value becomes the first version of its secret.
//!
//! Invariant: no secret is hidden. A mark comes first, and each write of version 1 depends on its absence.
//! While the mount has version 1 and the mark, calls fail and say how to finish the conversion.

use std::future::ready;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::metadata::Metadata;
use super::plain::VALUES;
use super::settings::Settings;
use super::versioned::{METADATA, VERSIONS, version};
use crate::failure::invalid;
use crate::rows::{Name, SealedTable, SealedTxn, sealed};
use crate::{Failure, Rows};

/// The marks of the mounts whose conversion has begun.
pub(super) const CONVERTED: SealedTable<String, ()> =
    sealed("kv_conversions", "__secrets:kv/converted/{}");

/// Secrets that move at the same time. Each may have a megabyte.
const AT_ONCE: usize = 16;

/// Fails if the conversion has begun. The transaction fails too if it begins later.
pub(super) async fn ensure_plain(txn: &SealedTxn, (mount, _): &Name) -> Result<(), Failure> {
    match txn.get(&CONVERTED, mount).await? {
        None => Ok(()),
        Some(()) => Err(invalid(
            "the mount is being converted to version 2. Try again; if this error stays, repeat \
             \"vault kv enable-versioning\"",
        )),
    }
}

/// Converts all secrets. After a failure, another call converts the rest.
pub(super) async fn to_versions(rows: &Rows, now_ms: u64) -> Result<(), Failure> {
    rows.update(|txn| ready(txn.set(&CONVERTED, &rows.mount, &()))).await?;
    loop {
        let names = rows.keys(VALUES.scan().under(&rows.mount), AT_ONCE).await?;
        if names.is_empty() {
            return Ok(());
        }
        let moves = stream::iter(names).map(|name| move_row(rows, name, now_ms));
        moves.buffer_unordered(AT_ONCE).try_collect::<()>().await?;
    }
}

async fn move_row(rows: &Rows, name: Name, now_ms: u64) -> Result<(), Failure> {
    let name = &name;
    rows.update(|txn| async move {
        // Another conversion may have moved the row.
        let Some(data) = txn.get(&VALUES, name).await? else { return Ok(()) };
        let mut about = txn.get(&METADATA, name).await?.unwrap_or_else(|| Metadata::new(now_ms));
        let number = about.add(&Settings::default(), now_ms);
        txn.delete(&VALUES, name);
        txn.set(&VERSIONS, &version(name, number), &data)?;
        txn.set(&METADATA, name, &about)
    })
    .await
}
