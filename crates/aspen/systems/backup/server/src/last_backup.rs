//! Records the time of the last complete backup, whether a schedule or a person has made it.

use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::kv::Consistency;
use aspen_api::service::Caller;
use aspen_api::{ApiError, KeyValueStore};
use aspen_backup::RecordBackup;
use aspen_part::Site;
use aspen_table::{Only, Table};

/// When that backup began, Unix milliseconds.
pub(crate) const LAST_BACKUP: Table<Only, u64> = Table::new("last_backup", "_sys:last-backup");

pub(crate) async fn record(
    site: Arc<Site>,
    _: Caller,
    request: RecordBackup,
) -> Result<Done, ApiError> {
    // The client's clock may be ahead.
    let time_ms = request.created_ms.min(site.member.wall().0);
    site.store.write(vec![LAST_BACKUP.set(&Only, &time_ms)?]).await.map(|_| Done {})
}

/// When the last complete backup began, in Unix milliseconds, by this node's copy of the store.
#[net_task::boxed]
pub async fn last_backup_ms(site: &Site) -> Result<Option<u64>, ApiError> {
    Ok(LAST_BACKUP.get_with(&site.store, &Only, Consistency::Stale).await?.map(|row| row.value))
}
