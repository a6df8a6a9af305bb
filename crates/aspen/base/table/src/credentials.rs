//! Finds and deletes, across all systems, the credentials that depend on a revoked key or a removed name.

use aspen_api::cluster::EndedCredentials;
use aspen_api::kv::{ScanKeys, WriteOperation};
use aspen_api::limits::MAX_BATCH_OPERATIONS;
use aspen_api::{ApiError, KeyValueStore, Lineage, Sponsor};

use crate::{AnyStore, AnyTable};

/// Lists the credentials in `tables` for which `ends` gives a sponsor, and deletes them unless `is_dry_run`.
/// Kinds without such a credential are left out.
pub async fn end_credentials(
    store: &AnyStore,
    tables: &[&'static dyn AnyTable],
    ends: &(dyn Fn(&Lineage) -> Option<Sponsor> + Sync),
    is_dry_run: bool,
) -> Result<Vec<EndedCredentials>, ApiError> {
    let mut all = Vec::new();
    for table in tables {
        let Some(kind) = table.credential_kind() else { continue };
        let mut ended = EndedCredentials::none_of(kind);
        let mut scan = ScanKeys::newest(table.range(&[])?);
        scan.limit = Some(MAX_BATCH_OPERATIONS as u32);
        loop {
            let page = store.scan(scan.clone()).await?;
            let mut deletes = Vec::new();
            for row in page.entries {
                if let Some((name, lineage)) = table.credential(&row.key, row.item.value)
                    && let Some(sponsor) = ends(&lineage)
                {
                    ended.add(name, &sponsor);
                    deletes.push(WriteOperation::Delete { key: row.key });
                }
            }
            if !is_dry_run && !table.outlasts_owner() && !deletes.is_empty() {
                store.write(deletes).await?;
            }
            scan.continuation_token = page.continuation_token;
            if scan.continuation_token.is_none() {
                break;
            }
        }
        all.extend((ended.count > 0).then_some(ended));
    }
    Ok(all)
}
