//! Deletes the keys of removed plugins.
//!
//! The order to do so stands in the catalog until the last key is gone, so that the next leader continues where
//! one has stopped.
//!
//! Invariant: no key is deleted after the order is gone, since the prefix may have a new owner then.

use aspen_api::kv::{ScanKeys, WriteOperation};
use aspen_api::limits::MAX_BATCH_OPERATIONS;
use aspen_api::{ApiError, ErrorCode, Key, KeyError, KeyValueStore, Prefix, Request};
use aspen_table::{AnyStore, Row, Transactor};

use super::Stores;
use crate::catalog::PURGES;

type Order = Row<String, Vec<String>>;

/// Deletes what is left of removed plugins, up to so many pages of keys.
pub(crate) async fn finish(stores: &Stores, mut pages: usize) -> Result<(), ApiError> {
    let damaged = |error: KeyError| ApiError::new(ErrorCode::InternalError, error.to_string());
    for order in PURGES.scan().all(&stores.own).await?.rows {
        let mut stands = true;
        for prefix in &order.value {
            let prefix = prefix.parse().map_err(damaged)?;
            // A plugin has chosen the prefix, so the guard applies.
            stands = stands && delete_all(&stores.guarded, &order, prefix, &mut pages).await?;
        }
        if stands && delete(&stores.own, &order, vec![PURGES.key(&order.key)?]).await? {
            tracing::info!(name = order.key, "the keys of a removed plugin are deleted");
        }
    }
    Ok(())
}

/// Deletes the keys under a prefix; `false` if the order does not stand any more, or some are left.
async fn delete_all(
    store: &AnyStore,
    order: &Order,
    prefix: Prefix,
    pages: &mut usize,
) -> Result<bool, ApiError> {
    // The bytes of a page are limited, and so are the bytes that a transaction deletes.
    let limit = Some(MAX_BATCH_OPERATIONS as u32);
    let mut next = Some(ScanKeys { limit, ..ScanKeys::newest(prefix) });
    while let Some(scan) = next {
        let Some(left) = pages.checked_sub(1) else { return Ok(false) };
        *pages = left;
        let page = store.scan(scan.clone()).await?;
        next = scan.next(&page);
        let keys = page.entries.into_iter().map(|entry| entry.key).collect();
        if !delete(store, order, keys).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Deletes keys if the order stands.
async fn delete(store: &AnyStore, order: &Order, keys: Vec<Key>) -> Result<bool, ApiError> {
    let txn = Transactor::new(store.clone()).begin();
    txn.expect(&PURGES, &order.key, order.revision);
    keys.into_iter().for_each(|key| txn.write(Ok(WriteOperation::Delete { key })));
    txn.commit().await
}
