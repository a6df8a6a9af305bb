//! The `aspen mesh start --restore` command: begins a new mesh from a backup.

use std::path::{Path, PathBuf};

use clap::Args;
use net_backup::{BackupError, Rebuild};
use net_commands::paths::Paths;
use net_commands::{Failure, Printer};
use net_console::size;
use net_host::Host;

/// The backup that a node begins from.
#[derive(Debug, Args)]
pub(crate) struct RestoreOptions {
    /// Begin a new mesh with all data of a backup: a folder, or s3://BUCKET/PREFIX
    #[arg(long, value_name = "LOCATION", conflicts_with = "join")]
    restore: Option<String>,
    /// The backup [default: the newest]
    #[arg(long, value_name = "ID", requires = "restore")]
    backup: Option<String>,
    /// A file with the recovery key [default: recovery.key in your config folder]
    #[arg(long, value_name = "FILE", requires = "restore")]
    recovery_key_file: Option<PathBuf>,
}

/// Opens the backup that a node is to begin from, and gives the machine the secret of the new mesh.
pub(crate) async fn prepare(
    paths: &Paths,
    folder: &Path,
    options: &RestoreOptions,
) -> Result<Option<Rebuild>, Failure> {
    let Some(location) = &options.restore else {
        return Ok(Rebuild::ensure_none(folder).map(|()| None)?);
    };
    let key = || net_commands::recovery::read_any_key(options.recovery_key_file.as_deref());
    let is_used = folder.read_dir().is_ok_and(|mut files| {
        files.any(|it| it.is_ok_and(|it| it.path().is_dir() && it.file_name() != "lost+found"))
    });
    let opened =
        Rebuild::open((folder, is_used), (location, options.backup.as_deref()), key).await?;
    let Some(rebuild) = opened else { return Ok(None) };
    if rebuild.restore.manifest.rows.is_some() {
        let text = "this is the backup of a cluster; restore it with `aspen start --restore`";
        return Err(BackupError::Invalid(text.to_owned()).into());
    }
    let secret = paths.secret_file();
    if secret.exists() && !rebuild.is_resumed {
        return Err(Failure::usage(format!(
            "a restore begins a new mesh, but this machine has the secret of one. Move {} away, or set NET_CONFIG_DIR",
            secret.display()
        )));
    }
    rebuild.begin()?;
    if !secret.exists() {
        paths.begin_restored_mesh(&rebuild.first_secret()?)?;
    }
    Ok(Some(rebuild))
}

/// Restores all data into a node that runs no daemons yet.
pub(crate) async fn fill(rebuild: Rebuild, host: &Host, printer: &Printer) -> Result<(), Failure> {
    let report = |done, all| printer.note(&format!("restored {} of {}", size(done), size(all)));
    rebuild.fill(host.logs().logs(), host.blobs().blobs(), report).await?;
    rebuild.finish().await?.iter().for_each(|line| printer.note(line));
    Ok(())
}
