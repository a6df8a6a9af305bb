//! The leader's handler that reads all rows for a backup.

use std::sync::Arc;

use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, SecretText};
use aspen_backup::limits::{MAX_PAGE_ROWS, PAGE_BYTES};
use aspen_backup::{BackupPage, BackupRow, NeededBlob, ReadBackup};
use aspen_kv::export::{FrozenRows, RawRow};
use aspen_part::Tables;
use data_encoding::HEXLOWER;
use net_types::lock;
use tokio::time::{Instant, sleep};

use crate::limits::{MAX_READINGS, READ_IDLE_TIMEOUT};
use crate::service::Backups;

/// The rows of a backup under way, and when it has last asked.
pub(crate) type Reading = (Arc<dyn FrozenRows>, Instant);

fn with_blobs(tables: &Tables, row: RawRow) -> BackupRow {
    let needs = row.entry().into_iter().flat_map(|entry| {
        // A damaged row is saved as it is. Its system reports it.
        let needs = aspen_blobs_server::needs_of(tables, &entry).unwrap_or_default();
        needs
            .into_iter()
            .map(|(name, hash)| (hash, name.to_owned()))
            .chain(aspen_blobs_server::pin_of(&entry))
    });
    let blobs = needs.map(|(hash, name)| NeededBlob { hash, name }).collect();
    BackupRow { table: row.table, key: row.key, value: row.value, blobs }
}

impl Backups {
    pub(crate) async fn end_idle_readings(self: Arc<Self>) {
        loop {
            sleep(READ_IDLE_TIMEOUT).await;
            lock(&self.readings).retain(|_, (_, asked)| asked.elapsed() < READ_IDLE_TIMEOUT);
        }
    }

    async fn reading(&self, request: &ReadBackup) -> Result<Arc<dyn FrozenRows>, ApiError> {
        let known = lock(&self.readings).remove(&request.id).map(|(rows, _)| rows);
        let rows = match (known, &request.after) {
            (Some(rows), _) => rows,
            (None, None) => (self.site.freeze_rows)().await?,
            (None, Some(_)) => {
                return Err(ApiError::new(ErrorCode::Conflict, "this backup must begin again"));
            }
        };
        let mut readings = lock(&self.readings);
        if readings.len() >= MAX_READINGS {
            let idle = readings.iter().min_by_key(|(_, (_, asked))| *asked).map(|(id, _)| *id);
            readings.retain(|id, _| Some(*id) != idle);
        }
        readings.insert(request.id, (rows.clone(), Instant::now()));
        Ok(rows)
    }
}

pub(crate) async fn read(
    backups: Arc<Backups>,
    _: Caller,
    request: ReadBackup,
) -> Result<BackupPage, ApiError> {
    let site = &backups.site;
    if site.is_quiet().await?
        && site.others.ask(&aspen_secrets::GetBackupKeys {}).await?.key.is_some()
    {
        let text = "a restored cluster makes no backup before `aspen cluster release`: a later restore would take \
                    the backup of a rehearsal for the newest one";
        return Err(aspen_api::invalid(text));
    }
    let frozen = backups.reading(&request).await?;
    let header = frozen.header().clone();
    let version = frozen.version();
    let tables = site.tables.clone();
    let read = move || {
        let after = request.after.as_ref().map(|it| (it.table, &it.key[..]));
        let rows = frozen.page(after, (MAX_PAGE_ROWS, PAGE_BYTES))?;
        Ok::<_, String>(rows.into_iter().map(|row| with_blobs(&tables, row)).collect::<Vec<_>>())
    };
    let rows = site.pool.spawn_blocking(read).await.unwrap_or_else(|error| Err(error.to_string()));
    let rows = rows.map_err(|why| {
        ApiError::new(ErrorCode::InternalError, format!("cannot read the rows: {why}"))
    })?;
    if rows.is_empty() {
        lock(&backups.readings).remove(&request.id);
    }
    aspen_mesh_secret_server::ensure_followed(site).await?;
    Ok(BackupPage {
        rows,
        revision: header.applied_revision,
        key_count: header.key_count,
        version,
        level: header.level,
        era: site.era().await?,
        requires_tokens: site.member.requires_tokens(),
        secret: SecretText::new(HEXLOWER.encode(site.mesh.secrets().first.as_bytes())),
    })
}
