//! The `--restore` option of a node: creates a new cluster of one node from a backup.
//!
//! The rows come first, since the node cannot start without a store. Logs and blobs follow before the node
//! opens a listener, writes a ticket or runs a daemon. Each step can be repeated by the next start.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use aspen_api::SecretText;
use aspen_cluster::{BackupRows, ROWS_VERSION};
use aspen_part::{Site, write_private};
use aspen_secrets::{HostName, SignMember, SignNodeCertificate};
use aspen_table::Only;
use clap::Args;
use net_backup::{BackupError, Objects, Rebuild};
use net_console::size;
use net_host::Host;
use net_types::lock;
use sd_notify::NotifyState;
use tokio::runtime::Handle;

use crate::node::identity::Identity;
use crate::node::run_error::RunError;
use crate::node::settings::{Settings, value};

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
    /// A file with the recovery key, for --restore [default: `ASPEN_RECOVERY_KEY`, or a question]
    #[arg(long, value_name = "FILE")]
    recovery_key_file: Option<PathBuf>,
    #[arg(skip)]
    recovery_key: Option<SecretText>,
}

impl RestoreSettings {
    /// Reads the recovery key, and checks that it opens the backups. So a mistake changes no file.
    pub(crate) async fn unlock(&mut self) -> Result<(), RunError> {
        let Some(location) = &self.restore else { return Ok(()) };
        let objects = Objects::from_environment(location).map_err(BackupError::from)?;
        let opened =
            net_commands::backup::open(objects, self.recovery_key_file.as_deref(), None).await;
        let (archive, key) =
            opened.map_err(|it| RunError::Setup(format!("cannot restore: {}", it.message)))?;
        archive.find(self.backup.as_deref()).await?;
        self.recovery_key = key.map(|key| SecretText::new(key.to_text().to_string()));
        Ok(())
    }
}

/// Opens and checks the backup, if one is to be restored. Writes nothing.
pub(crate) async fn open(settings: &Settings) -> Result<Option<Rebuild>, BackupError> {
    let RestoreSettings { restore, backup, recovery_key_file, recovery_key } = &settings.restore;
    let folder = &*settings.data_dir;
    let Some(location) = restore else { return Rebuild::ensure_none(folder).map(|()| None) };
    let key = || match recovery_key {
        Some(text) => text.expose().parse(),
        None => net_commands::recovery::read_any_key(recovery_key_file.as_deref()),
    };
    let is_used = Identity::ensure_exists(folder).is_ok();
    let Some(rebuild) =
        Rebuild::open((folder, is_used), (location, backup.as_deref()), key).await?
    else {
        tracing::info!("the data folder was restored from {location} already");
        return Ok(None);
    };
    let refusal = match &rebuild.restore.manifest.rows {
        None => "this is the backup of a mesh; restore it with \"aspen mesh start --restore\"",
        Some(rows) if rows.level > settings.top_level.0 => &format!(
            "a newer version has written the backup; restore it with version {}",
            rows.program_version
        ),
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

/// The seal keys in the backup of a cluster with a recovery key.
fn sealed_keys(rebuild: &Rebuild) -> Option<&[u8]> {
    Some(&rebuild.restore.manifest.rows.as_ref()?.seal_keys[..]).filter(|it| !it.is_empty())
}

/// Adds the seal keys of the backup to the node's file.
pub(crate) fn write_seal_keys(settings: &Settings, rebuild: &Rebuild) -> Result<(), RunError> {
    let Some(sealed) = sealed_keys(rebuild) else { return Ok(()) };
    let damaged = || BackupError::Damaged("the recovery key does not open the seal keys".into());
    let mut lines = rebuild.recovery_key.open(sealed).ok_or_else(damaged)?;
    let advice = "name a new file for the seal keys of the backup, or use \"aspen init --restore\"";
    let path = settings.systems.seal_key_file().ok_or_else(|| value("--seal-key-file", advice))?;
    let failed = |error| RunError::Unfinished(format!("cannot write {}: {error}", path.display()));
    let old = match std::fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        old => old.map_err(failed)?,
    };
    // They may be the only keys of an older data folder.
    let others: Vec<_> = old.lines().filter(|line| !lines.contains(line)).collect();
    lines.extend(others.into_iter().flat_map(|line| [line, "\n"]));
    write_private(path, &lines).map_err(failed)
}

/// Gives the cluster a key with today's date. Clients may have seen later keys than those of the backup.
async fn renew_keys(site: &Site, rebuild: &Rebuild) -> Result<(), aspen_api::ApiError> {
    let old = site.others.ask(&SignMember { era: 0, keeps_members: false }).await?.certificate;
    let Some(old) = old else { return Ok(()) };
    let keys_ms = site.member.wall().0.max(old.cluster.keys_ms.saturating_add(1));
    let keys = aspen_backup::new_cluster_keys(&rebuild.recovery_key, keys_ms, rebuild.generation);
    site.others.ask(&keys).await.map(drop)
}

/// Changes the rows that tell of the old cluster, and makes the new one quiet.
pub(crate) async fn adopt_rows(site: &Site, rebuild: &Rebuild) -> Result<(), RunError> {
    let adopt = async {
        aspen_logs_server::forget_names(&site.store).await?;
        // They have the old cluster's secret, and its logs.
        crate::node::agents::AGENTS.scan().clear(&site.store).await?;
        aspen_mesh_secret_server::store_own_secrets(site).await?;
        site.begin_era(Some(&rebuild.restore.manifest.id), false).await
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
    renew_keys(site, &rebuild).await.map_err(RunError::Service)?;
    let report = |done, all| {
        extend_start();
        tracing::info!("restored {} of {}", size(done), size(all));
    };
    rebuild.fill(host.logs().logs(), host.blobs().blobs(), report).await?;
    // The rows of a backup know only the backup before it.
    let record = aspen_backup::RecordBackup { created_ms: rebuild.restore.manifest.created_ms };
    site.others.ask(&record).await.map_err(RunError::Service)?;
    rebuild.finish().await?.iter().for_each(|line| tracing::warn!("{line}"));
    tracing::warn!(
        "the cluster is quiet: it runs no hook, schedule, job or pipeline. Add the other members, check the data, \
         and run `aspen cluster release`"
    );
    Ok(())
}
