//! The leader's handlers that read all rows for a backup, and write selected rows for a restore.

use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::kv::{ScanKeys, WriteOperation};
use aspen_api::service::Caller;
use aspen_api::{
    ApiError, ErrorCode, Key, KeyValueStore, Prefix, RESERVED_PREFIXES, Request, SecretText,
    invalid,
};
use aspen_backup::limits::{MAX_PAGE_ROWS, PAGE_BYTES};
use aspen_backup::{
    BackupPage, BackupRow, NeededBlob, ReadBackup, RestoreRows, RestoredRow, SelectRows, Selection,
};
use aspen_kv::export::{FrozenRows, RawRow};
use aspen_part::{Site, Tables};
use aspen_table::{AnyTable, PartRole};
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

/// The tables that have a role for a kind.
fn tables_of<'s>(
    site: &'s Site,
    kind: &'s str,
    role: PartRole,
) -> impl Iterator<Item = &'static dyn AnyTable> + 's {
    site.tables.all().iter().copied().filter(move |table| table.owner() == Some((kind, role)))
}

fn key_in(table: &dyn AnyTable, first: &[u8], end: &str) -> Result<Key, ApiError> {
    Key::new([table.prefix().as_bytes(), first, end.as_bytes()].concat())
        .map_err(|error| invalid(error.to_string()))
}

/// Why the rows under some ids cannot be restored: a root has them, or they are being deleted.
async fn obstacle(
    site: &Site,
    (root, key): (&dyn AnyTable, &Key),
    kind: &str,
    ids: &[String],
) -> Result<Option<String>, ApiError> {
    let mut next = Prefix::new(root.prefix()).ok().map(ScanKeys::newest);
    while let Some(scan) = next {
        let page = site.store.scan(scan.clone()).await?;
        next = scan.next(&page);
        for row in page.entries {
            let mut aliases = root.aliases_of(&row.key, row.item.value).into_iter();
            if let Some((_, name)) = aliases.find(|(id, _)| row.key == *key || ids.contains(id)) {
                return Ok(Some(format!(
                    "the {kind} exists as {name}, and has lost no file. To get its older state, remove it first, or \
                     restore the backup as a second cluster"
                )));
            }
        }
    }
    for (table, id) in tables_of(site, kind, PartRole::Removal)
        .flat_map(|it| ids.iter().map(move |id| (it, id)))
        .collect::<Vec<_>>()
    {
        if site.store.get(key_in(table, id.as_bytes(), "")?).await?.item.is_some() {
            return Ok(Some(format!("the {kind} is still being deleted; try again in a moment")));
        }
    }
    Ok(None)
}

pub(crate) async fn select(
    site: Arc<Site>,
    _: Caller,
    request: SelectRows,
) -> Result<Selection, ApiError> {
    let SelectRows { kind, name, root: value } = request;
    let Some(table) = tables_of(&site, &kind, PartRole::Root).next() else {
        let kinds = site.tables.all().iter().filter_map(|table| table.owner());
        let kinds: Vec<_> =
            kinds.filter(|(_, role)| *role == PartRole::Root).map(|(kind, _)| kind).collect();
        return Err(invalid(format!(
            "cannot restore {kind:?}; the kinds are keys, {}, log and file",
            kinds.join(", ")
        )));
    };
    let root = key_in(table, name.as_bytes(), "")?;
    let is_root_last = table.has_aliases();
    let mut selection = Selection { root, prefixes: Vec::new(), obstacle: None, is_root_last };
    let Some(value) = value else { return Ok(selection) };
    let mut ids: Vec<String> =
        table.aliases_of(&selection.root, value).into_iter().map(|(id, _)| id).collect();
    ids.dedup();
    if is_root_last {
        selection.obstacle = obstacle(&site, (table, &selection.root), &kind, &ids).await?;
    } else {
        ids.push(String::from_utf8_lossy(name.as_bytes()).into_owned());
    }
    for table in tables_of(&site, &kind, PartRole::Contents) {
        for id in &ids {
            selection.prefixes.push(key_in(table, id.as_bytes(), "/")?);
        }
    }
    Ok(selection)
}

pub(crate) async fn write(
    site: Arc<Site>,
    _: Caller,
    request: RestoreRows,
) -> Result<Done, ApiError> {
    site.member.check_disk_space()?;
    let mut writes = Vec::new();
    for RestoredRow { key, value } in request.rows {
        let begins = |prefix: &str| key.as_bytes().starts_with(prefix.as_bytes());
        if RESERVED_PREFIXES.iter().any(|prefix| begins(prefix)) {
            let is_restorable = |table: &&&dyn AnyTable| {
                table.owner().is_some_and(|(_, role)| role != PartRole::Removal)
            };
            let table =
                site.tables.all().iter().filter(is_restorable).find(|table| begins(table.prefix()));
            let table = table.ok_or_else(|| {
                ApiError::new(ErrorCode::Forbidden, format!("{key} cannot be restored alone"))
            })?;
            // It fails for a row that this version cannot read.
            value.iter().try_for_each(|value| table.blobs_of(&key, value.clone()).map(drop))?;
            let now =
                if table.has_aliases() { site.store.get(key.clone()).await?.item } else { None };
            if now.is_some_and(|now| Some(now.value) != value) {
                return Err(ApiError::new(
                    ErrorCode::Conflict,
                    format!("{key} was created during the restore"),
                ));
            }
        }
        writes.push(match value {
            Some(value) => WriteOperation::set(key, value),
            None => WriteOperation::Delete { key },
        });
    }
    site.store.write(writes).await.map(|_| Done {})
}
