//! Makes a backup of a cluster, from a client or from a node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::cluster::GetNodeInfo;
use aspen_api::codec::Wire;
use aspen_api::service::Others;
use aspen_api::{ApiError, ErrorCode, Request};
use aspen_blobs::{ClusterBlobs, Rights};
use aspen_client::Client;
use aspen_kv::export::RawRow;
use aspen_logs::{ClusterLogs, Intent};
use data_encoding::HEXLOWER;
use net_backup::{Archive, Backup, BackupError, Manifest, RecordReader, Rows, Source};
use net_blobs::{BlobError, Blobs};
use net_node::MeshSecret;
use net_redex::Logs;
use net_types::{Failure, Progress};
use rand_core::{OsRng, RngCore};
use tokio::time::{sleep, timeout};

use crate::limits::SWEEP_PAUSE_TTL;
use crate::requests::{BackupRow, PauseSweep, ReadBackup, RecordBackup, RowCursor};

/// Attempts of a step that fails because a member was lost, and the time between them.
const ATTEMPTS: (usize, Duration) = (5, Duration::from_secs(1));
/// Time for the end of a pause, which also ends by itself.
const END_TIME: Duration = Duration::from_secs(2);
/// What no backup has.
const EXCLUDED: &str = "each node's own key, flags and audit files";
/// What the backup of a cluster without a recovery key lacks too.
const SEAL_KEY: &str = "the seal key, without which no secret can be read";

/// The way to a cluster.
pub enum ClusterAccess<'a> {
    /// From a client.
    Client(&'a Client),
    /// From a node, for a scheduled backup.
    Node(&'a Others),
}

impl ClusterAccess<'_> {
    pub(crate) async fn ask<R: Request>(&self, request: R) -> Result<R::Reply, ApiError> {
        match self {
            Self::Client(client) => client.send(request).await,
            Self::Node(others) => others.ask(&request).await,
        }
    }

    /// Does some work while the cluster releases no blob.
    pub async fn paused<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let id = OsRng.next_u64();
        self.ask(PauseSweep { id, is_over: false }).await?;
        let renew = async {
            loop {
                sleep(SWEEP_PAUSE_TTL / 10).await;
                // If the pause ends for that, a blob that goes is reported as missing.
                let _ = self.ask(PauseSweep { id, is_over: false }).await;
            }
        };
        let done = tokio::select! {
            done = work => done,
            never = renew => never,
        };
        let _ = timeout(END_TIME, self.ask(PauseSweep { id, is_over: true })).await;
        done
    }

    /// Stores the manifest of a backup, and tells health if the backup is complete.
    #[net_task::boxed]
    pub async fn commit(&self, backup: Backup, manifest: Manifest) -> Result<Manifest, Failure> {
        let manifest = backup.commit(manifest).await?;
        if manifest.gap_count == 0 {
            // The backup is stored in any case. Without the record, health shows an older backup.
            let _ = self.ask(RecordBackup { created_ms: manifest.created_ms }).await;
        }
        Ok(manifest)
    }

    /// Copies all rows at one revision. `None` if the leader has changed meanwhile.
    async fn copy_rows(
        &self,
        backup: &Backup,
        (logs, blobs): (&Logs, &Blobs),
    ) -> Result<Option<Source>, Failure> {
        let mut records = backup.records();
        let mut needed = BTreeSet::new();
        let id = OsRng.next_u64();
        let mut after = None;
        let page = loop {
            let page = match self.ask(ReadBackup { id, after }).await {
                Err(error) if error.code == ErrorCode::Conflict => return Ok(None),
                page => page?,
            };
            let Some(last) = page.rows.last() else { break page };
            after = Some(RowCursor { table: last.table, key: last.key.clone() });
            for row in page.rows {
                records.push(&row.key, &row.to_bytes()).await?;
                needed.extend(row.blobs.into_iter().map(|blob| (blob.hash, blob.name)));
            }
        };
        let secret =
            HEXLOWER.decode(page.secret.expose().as_bytes()).ok().and_then(|it| it.try_into().ok());
        let records = records.finish().await?;
        // After the rows, so that no rotation can give them a key that is missing here.
        let seal_keys = self.ask(aspen_secrets::GetBackupKeys {}).await?.seal_keys;
        let left_out = seal_keys.is_empty().then_some(SEAL_KEY).into_iter().chain([EXCLUDED]);
        let revision = page.revision.0;
        let level = page.level.0;
        Ok(Some(Source {
            logs: logs.clone(),
            blobs: blobs.clone(),
            secret: MeshSecret::new(
                secret.ok_or_else(|| Failure::other("the leader has sent no mesh secret"))?,
            ),
            // A cluster with a recovery key is the same one after a restore, since rehearsals make no backups.
            era: if seal_keys.is_empty() { page.era.0 } else { 0 },
            rows: Some(Rows {
                records,
                revision,
                key_count: page.key_count,
                version: page.version,
                program_version: self.ask(GetNodeInfo {}).await?.version,
                level,
                requires_tokens: page.requires_tokens,
                seal_keys,
            }),
            needed,
            left_out: left_out.map(str::to_owned).collect(),
            is_scheduled: matches!(self, Self::Node(_)),
        }))
    }

    /// Copies all rows, and returns what else the backup must copy. Starts again if the leader changes.
    #[net_task::boxed]
    pub async fn source(
        &self,
        backup: &Backup,
        stores: (&Logs, &Blobs),
    ) -> Result<Source, Failure> {
        for _ in 0..ATTEMPTS.0 {
            if let Some(source) = self.copy_rows(backup, stores).await? {
                return Ok(source);
            }
        }
        Err(Failure::other(
            "cannot read the rows: the leader keeps changing, or too many backups run at once",
        ))
    }
}

/// Backs up the cluster of a client, whose token must be an administrator's. Another member replaces a lost
/// one.
#[net_task::boxed]
pub async fn create(
    client: &Client,
    archive: &Archive,
    progress: Arc<Progress>,
) -> Result<Manifest, Failure> {
    let access = ClusterAccess::Client(client);
    let logs = ClusterLogs::open(client, vec![Intent::Operate {}]).await?;
    let backup = Backup::begin(archive, progress).await?;
    let copy = async {
        let mut blobs = ClusterBlobs::open(client, Rights::Manage).await?;
        let mut source = access.source(&backup, (&logs, &blobs)).await?;
        for _ in 1..ATTEMPTS.0 {
            match backup.copy(&source).await {
                // A member that has restarted no longer knows this client.
                Err(
                    BackupError::Blobs(BlobError::Unreachable(_) | BlobError::Denied(_))
                    | BackupError::Logs(_),
                ) => {}
                done => return Ok(done?),
            }
            sleep(ATTEMPTS.1).await;
            ClusterLogs::open(client, vec![Intent::Operate {}]).await?;
            blobs = ClusterBlobs::open(client, Rights::Manage).await?;
            source.blobs = Blobs::clone(&blobs);
        }
        Ok(backup.copy(&source).await?)
    };
    let manifest = access.paused(copy).await?;
    access.commit(backup, manifest).await
}

/// The next rows of a backup, each with its blobs; `None` after the last.
pub(crate) async fn next_page(
    reader: &mut RecordReader,
) -> Result<Option<Vec<BackupRow>>, BackupError> {
    let Some(records) = reader.next().await? else { return Ok(None) };
    let rows = records.into_iter().map(BackupRow::from_bytes).collect::<Result<_, _>>();
    rows.map(Some).map_err(|error| {
        BackupError::Invalid(format!("another version has written the backup: {error}"))
    })
}

/// The next rows of a backup, for a new store; `None` after the last.
#[net_task::boxed]
pub async fn next_rows(reader: &mut RecordReader) -> Result<Option<Vec<RawRow>>, BackupError> {
    let raw = |BackupRow { table, key, value, .. }| RawRow { table, key, value };
    Ok(next_page(reader).await?.map(|rows| rows.into_iter().map(raw).collect()))
}
