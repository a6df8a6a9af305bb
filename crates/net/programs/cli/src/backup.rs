//! `backup`: the logs, blobs and daemons of a mesh.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, Subcommand};
use net_backup::{Backup, BackupError, Rebuild, Restore, Source};
use net_commands::backup::{ArchiveCommand, Create, Program, RestoreOnly, finish, restore, watch};
use net_commands::{Failure, Mesh, Printer};
use net_console::size;
use net_host::Host;
use net_types::Progress;

use crate::paths::Paths;

pub(crate) const PROGRAM: Program =
    Program { name: "net-mesh", folder: "net", key_variable: "NET_BACKUP_KEY_FILE" };

/// Backups.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Back up all logs, files and daemons, while the mesh works. Later backups copy only the changes
    #[command(after_help = "\
Examples:
  net-mesh backup create ./backups
  net-mesh backup create s3://offsite/mesh --keep 14
  net-mesh node start --restore ./backups               on a new machine: a new mesh with all data")]
    Create(Create),
    /// Bring one log or file back into the running mesh
    #[command(after_help = "\
Examples:
  net-mesh backup restore ./backups --only log:orders
  net-mesh backup restore ./backups --only log:orders --as orders-monday
  net-mesh backup restore ./backups --only file:report.pdf")]
    Restore(RestoreOnly),
    #[command(flatten)]
    Archive(ArchiveCommand),
}

/// The backup that a node begins from.
#[derive(Debug, Args)]
pub(crate) struct RestoreOptions {
    /// Begin a new mesh with all data of a backup: a folder, or s3://BUCKET/PREFIX
    #[arg(long, value_name = "LOCATION", conflicts_with = "join")]
    restore: Option<String>,
    /// The backup [default: the newest]
    #[arg(long, value_name = "ID", requires = "restore")]
    backup: Option<String>,
    /// The key of the backups [default: backup.key in your config folder]
    #[arg(long, value_name = "FILE", requires = "restore")]
    backup_key_file: Option<PathBuf>,
}

pub(crate) async fn run(
    mesh: &Mesh,
    command: &BackupCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    match command {
        BackupCommand::Create(options) => {
            let archive = PROGRAM.open_or_create(&options.at, printer).await?;
            let list = mesh.logs().open(net_redex::NAMES_LOG).await?;
            let source = Source {
                logs: mesh.logs(),
                blobs: mesh.blobs.clone(),
                secret: mesh.node.secrets().first,
                // A restored mesh begins a new list of logs.
                era: list
                    .id()
                    .bytes()
                    .fold(0, |all: u64, digit| all.rotate_left(5) ^ u64::from(digit)),
                rows: None,
                needed: BTreeSet::new(),
                left_out: Vec::new(),
                is_scheduled: false,
            };
            let progress = Arc::<Progress>::default();
            let create = async {
                let backup = Backup::begin(&archive, progress.clone()).await?;
                let manifest = backup.copy(&source).await?;
                backup.commit(manifest).await
            };
            finish(&archive, &watch(printer, &progress, create).await?, options, printer).await
        }
        BackupCommand::Restore(options) => {
            let opened =
                Restore::open(&PROGRAM.open(&options.at).await?, options.backup.as_deref()).await?;
            let done = restore(&opened, (&mesh.logs(), &mesh.blobs), options, printer).await;
            opened.close().await;
            done
        }
        BackupCommand::Archive(command) => {
            net_commands::backup::run(PROGRAM, command, printer).await
        }
    }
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
    let key_file = || PROGRAM.key_file(options.backup_key_file.clone());
    let is_used = folder.read_dir().is_ok_and(|mut files| {
        files.any(|it| it.is_ok_and(|it| it.path().is_dir() && it.file_name() != "lost+found"))
    });
    let opened =
        Rebuild::open((folder, is_used), (location, options.backup.as_deref()), key_file).await?;
    let Some(rebuild) = opened else { return Ok(None) };
    if rebuild.restore.manifest.rows.is_some() {
        let text = "this is the backup of a cluster; restore it with `aspen-node --restore`";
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
