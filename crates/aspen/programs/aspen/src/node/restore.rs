//! The `--restore` option of a node: creates a new cluster of one node from a backup.
//!
//! The rows come first, since the node cannot start without a store. Logs and blobs follow before the node
//! opens a listener, writes a ticket or runs a daemon. Each step can be repeated by the next start.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use aspen_cluster::{BackupRows, ROWS_VERSION};
use aspen_part::Site;
use aspen_secrets::{HostName, SignNodeCertificate};
use aspen_table::Only;
use clap::Args;
use net_backup::{BackupError, BackupKey, Rebuild};
use net_console::size;
use net_host::Host;
use net_types::lock;
use sd_notify::NotifyState;
use tokio::runtime::Handle;

use crate::node::identity::Identity;
use crate::node::run_error::RunError;
use crate::node::settings::Settings;

/// Time between two checks whether the node leads.
const ELECTION_PAUSE: Duration = Duration::from_millis(50);
/// Pages of rows that wait for the store.
const PAGES: usize = 16;
/// Time that a service manager is asked to wait for the next report, in microseconds.
const RESTORE_TIMEOUT_US: u32 = 120_000_000;

/// The backup that a cluster begins from.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct RestoreSettings {
    /// Start a new cluster with all data of a backup: a folder, or s3://BUCKET/PREFIX with AWS_ACCESS_KEY_ID,
    /// AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT_URL. The data folder must be new. Later starts need no backup.
    #[arg(long, env = "ASPEN_RESTORE", value_name = "LOCATION", conflicts_with_all = ["ticket", "peers"])]
    restore: Option<String>,
    /// The id of the backup, from `aspen backup ls` [default: the newest]
    #[arg(long, env = "ASPEN_BACKUP", value_name = "ID", requires = "restore")]
    backup: Option<String>,
    /// The key of the backups [default: ~/.config/aspen/backup.key]
    #[arg(long, env = "ASPEN_BACKUP_KEY_FILE", value_name = "FILE")]
    backup_key_file: Option<PathBuf>,
}

/// Opens and checks the backup, if one is to be restored. Writes nothing.
pub(crate) async fn open(settings: &Settings) -> Result<Option<Rebuild>, BackupError> {
    let RestoreSettings { restore, backup, backup_key_file } = &settings.restore;
    let folder = &*settings.data_dir;
    let Some(location) = restore else { return Rebuild::ensure_none(folder).map(|()| None) };
    let key_file = || BackupKey::file(backup_key_file.as_deref(), "aspen");
    let is_used = Identity::ensure_exists(folder).is_ok();
    let Some(rebuild) =
        Rebuild::open((folder, is_used), (location, backup.as_deref()), key_file).await?
    else {
        tracing::info!("the data folder was restored from {location} already");
        return Ok(None);
    };
    let refusal = match &rebuild.restore.manifest.rows {
        None => "this is the backup of a mesh; restore it with \"aspen mesh start --restore\"",
        Some(rows) if rows.level > settings.top_level.0 => {
            "a newer version has written the backup; restore it with that version"
        }
        Some(rows) if rows.version != ROWS_VERSION => {
            "another version has written the backup; only that version can read it"
        }
        Some(rows) if rows.requires_tokens && !settings.tokens.is_explicit => {
            "the cluster of this backup required tokens, and this node would not. Restore it with \"aspen init \
             --restore\", or add --require-token-auth. To open the data to all clients, add --require-token-auth=false"
        }
        Some(rows) => {
            if rows.requires_tokens && !settings.tokens.is_required {
                tracing::warn!(
                    "the cluster of this backup required tokens. With --require-token-auth=false, each client with \
                     the new ticket may do everything"
                );
            }
            return Ok(Some(rebuild));
        }
    };
    Err(BackupError::Invalid(refusal.to_owned()))
}

/// Whether a used folder has all data of a backup.
pub(crate) async fn is_complete(folder: &Path, location: &str, id: Option<&str>) -> bool {
    // Only an unfinished restore asks for the key.
    let no_key = || Err(BackupError::Interrupted(String::new()));
    matches!(Rebuild::open((folder, true), (location, id), no_key).await, Ok(None))
}

fn extend_start() {
    // Without a service manager there is no limit.
    let _ = sd_notify::notify(&[NotifyState::ExtendTimeoutUsec(RESTORE_TIMEOUT_US)]);
}

/// The rows of the backup, for the thread that fills the store.
pub(crate) fn rows(rebuild: &Rebuild, pool: &Handle) -> BackupRows {
    let mut reader = rebuild.restore.rows();
    let pool = pool.clone();
    let (sender, pages) = mpsc::sync_channel(PAGES);
    pool.clone().spawn_blocking(move || {
        loop {
            let page =
                pool.block_on(aspen_backup::next_rows(&mut reader)).map_err(io::Error::other);
            let is_last = !matches!(page, Ok(Some(_)));
            extend_start();
            if sender.send(page).is_err() || is_last {
                return;
            }
        }
    });
    let pages = Mutex::new(pages);
    Arc::new(move || lock(&pages).recv().map_err(io::Error::other)?)
}

/// Changes the rows that tell of the old cluster, and makes the new one quiet.
pub(crate) async fn adopt_rows(site: &Site, rebuild: &Rebuild) -> Result<(), RunError> {
    let adopt = async {
        aspen_logs_server::forget_names(&site.store).await?;
        aspen_mesh_secret_server::store_own_secrets(site).await?;
        site.begin_era(Some(&rebuild.restore.manifest.id)).await
    };
    adopt.await.map_err(RunError::Service)
}

/// Waits until the node leads, so that its secrets try the seal key when they start. A restore that continues
/// begins with an election, which the only member wins.
pub(crate) async fn await_election(site: &Site) {
    while !site.member.is_leader() || aspen_part::QUIET.get(&site.store, &Only).await.is_err() {
        tokio::time::sleep(ELECTION_PAUSE).await;
    }
}

/// Fails if a setting needs the old seal key, and the node lacks it. The right key continues the restore.
async fn ensure_unsealed(site: &Site, settings: &Settings) -> Result<(), BackupError> {
    if site.blob_key.as_ref().is_some_and(|key| key.is_pending()) {
        let text =
            "--encrypt-blobs needs the seal key of the old cluster; pass it with --seal-key-file";
        return Err(BackupError::Invalid(text.to_owned()));
    }
    let trial = SignNodeCertificate { names: vec![HostName { text: "localhost".to_owned() }] };
    if settings.http.is_signed_by_cluster
        && let Err(error) = site.others.ask(&trial).await
    {
        return Err(BackupError::Invalid(format!(
            "the cluster cannot sign its TLS certificates: {}. If the seal key is lost, pass your own certificate \
             with --http-tls-cert and --http-tls-key",
            error.message
        )));
    }
    Ok(())
}

/// Restores logs and blobs.
pub(crate) async fn fill(
    site: &Site,
    settings: &Settings,
    host: &Host,
    rebuild: Rebuild,
) -> Result<(), RunError> {
    ensure_unsealed(site, settings).await?;
    let report = |done, all| {
        extend_start();
        tracing::info!("restored {} of {}", size(done), size(all));
    };
    rebuild.fill(host.logs().logs(), host.blobs().blobs(), report).await?;
    rebuild.finish().await?.iter().for_each(|line| tracing::warn!("{line}"));
    tracing::warn!(
        "the cluster is quiet: it runs no hook, schedule, job or pipeline. Add the other members, check the data, \
         and run `aspen cluster release`"
    );
    Ok(())
}
