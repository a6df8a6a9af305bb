//! The code of the `aspen backup` command that a mesh and a cluster share.

mod args;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use net_backup::{
    Archive, Backup, BackupError, BackupKey, Manifest, Objects, Pruned, Restore, Source, Verified,
    real_path,
};
use net_blobs::{BlobHash, Blobs};
use net_console::{size, watch as watch_bytes};
use net_redex::Logs;
use net_types::Progress;
use serde_json::json;

pub use self::args::{ArchiveCommand, Create, Location, RestoreOnly};
use crate::input::confirm;
use crate::{Columns, Failure, Mesh, Printer, Text, aborted_by_signal, columns, list_json};

/// A backup, and its manifest unless that is damaged. The status says nothing about the data.
const BACKUP: Columns<(String, Option<Manifest>)> = columns!(|(id, manifest)| {
    id: id,
    status: match manifest {
        None => "damaged",
        Some(it) if it.gap_count > 0 => "incomplete",
        Some(_) => "stored",
    },
    keys: manifest.as_ref().and_then(|it| Some(it.rows.as_ref()?.key_count)),
    files: manifest.as_ref().map(|it| it.blob_count),
    logs: manifest.as_ref().map(|it| it.log_count),
    daemons: manifest.as_ref().map(|it| it.daemon_count),
    data_bytes "SIZE": manifest.as_ref().map(|it| it.bytes),
    added_bytes: manifest.as_ref().map(|it| it.added_bytes),
    origin: manifest.as_ref().map(|it| &it.origin),
    is_scheduled: manifest.as_ref().map(|it| it.is_scheduled);
    created_ms: manifest.as_ref().map(|it| it.created_ms),
    revision: manifest.as_ref().and_then(|it| Some(it.rows.as_ref()?.revision)),
    gap_count: manifest.as_ref().map(|it| it.gap_count),
    gaps: manifest.as_ref().map(|it| &it.gaps),
    left_out: manifest.as_ref().map(|it| &it.left_out),
});

/// The file with the key of an archive.
pub fn key_file(named: Option<PathBuf>) -> Result<PathBuf, BackupError> {
    let variable = std::env::var_os("ASPEN_BACKUP_KEY_FILE").filter(|value| !value.is_empty());
    BackupKey::file(named.or(variable.map(PathBuf::from)).as_deref(), "aspen")
}

/// Opens an archive that exists.
#[net_task::boxed(?Send)]
pub async fn open(at: &Location) -> Result<Archive, Failure> {
    let objects = Objects::from_environment(&at.location)?;
    // A wrong location is the more likely mistake.
    objects.is_empty().await?;
    let key = BackupKey::load(&key_file(at.backup_key_file.clone())?)?;
    Ok(Archive::open(objects, key).await?)
}

/// Opens an archive, or begins it and says which key to keep.
#[net_task::boxed(?Send)]
pub async fn open_or_create(at: &Location, printer: &Printer) -> Result<Archive, Failure> {
    let objects = Objects::from_environment(&at.location)?;
    let file = key_file(at.backup_key_file.clone())?;
    if real_path(&file).starts_with(real_path(at.location.as_ref())) {
        return Err(Failure::usage("the key file must be outside of the backups that it protects"));
    }
    let key = Archive::key_for(&objects, &file).await?;
    let (archive, _) = Archive::open_or_create(objects, key.clone()).await?;
    if archive.ids().await?.is_empty() {
        printer.note(&key_notice(&file, &key));
    }
    Ok(archive)
}

/// Tells a user to keep a key.
pub fn key_notice(file: &std::path::Path, key: &BackupKey) -> String {
    format!(
        "The key {} (id {}) encrypts these backups.\nCopy it to a safe place now, such as a password manager. \
         Without it, nothing can be restored.",
        file.display(),
        key.id()
    )
}

/// Does work on an archive. Shows how far it is on a terminal, and ends with Ctrl-C.
pub async fn watch<T, E: Into<Failure>>(
    printer: &Printer,
    progress: &Progress,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, Failure> {
    tokio::select! {
        done = watch_bytes(printer.is_json(), progress, work) => done.map_err(Into::into),
        stopped = aborted_by_signal() => stopped.and_then(|()| Err(Failure::other("interrupted"))),
    }
}

/// Prints a new backup, and removes old ones if that was asked for. Fails if the backup has gaps.
#[net_task::boxed(?Send)]
pub async fn finish(
    archive: &Archive,
    new: &Manifest,
    options: &Create,
    printer: &Printer,
) -> Result<(), Failure> {
    let keys = new.rows.as_ref().map(|rows| format!("{} keys and rows, ", rows.key_count));
    let text = format!(
        "backup {}: {}{} files, {} logs, {} daemons; {}; the archive grew by {}",
        new.id,
        keys.unwrap_or_default(),
        new.blob_count,
        new.log_count,
        new.daemon_count,
        size(new.bytes),
        size(new.added_bytes)
    );
    printer.result(&BACKUP.json(&(new.id.clone(), Some(new.clone()))), &Text::Lines(text))?;
    if !new.left_out.is_empty() {
        printer.progress(&format!("not in backups: {}", new.left_out.join("; ")));
    }
    if let Some(keep) = options.keep.filter(|_| new.gap_count == 0) {
        let (removed, pruned) =
            watch(printer, &Progress::default(), archive.keep(new, keep.get())).await?;
        printer.progress(&removal(removed.len(), pruned));
    }
    match new.gap_count {
        0 => Ok(()),
        count => Err(Failure::other(format!(
            "the backup is stored, but {count} things could not be read. No older backup is removed.\n  {}",
            new.gaps.join("\n  ")
        ))),
    }
}

fn removal(count: usize, pruned: Pruned) -> String {
    match pruned {
        Pruned::Freed(bytes) => format!("removed {count} backups, and freed {}", size(bytes)),
        Pruned::Busy => format!(
            "removed {count} backups. Another process uses the archive; the next removal frees the space"
        ),
    }
}

/// Runs a command that needs only the archive.
#[net_task::boxed(?Send)]
pub async fn run(command: &ArchiveCommand, printer: &Printer) -> Result<(), Failure> {
    let progress = Progress::default();
    match command {
        ArchiveCommand::Ls(at) => {
            let all = open(at).await?.list().await?;
            let items = all.iter().map(|it| BACKUP.json(it)).collect();
            printer.result(&list_json(items), &Text::List(BACKUP.layout()))?;
            if !all.is_empty() {
                printer.progress("This list checks no data. `aspen backup verify` finds damage.");
            }
            Ok(())
        }
        ArchiveCommand::Show { at, id } => {
            let found = open(at).await?.list().await?.into_iter().find(|(own, _)| own == id);
            let missing = || Failure::not_found(format!("{} has no backup {id:?}", at.location));
            printer
                .result(&BACKUP.json(&found.ok_or_else(missing)?), &Text::Record(BACKUP.layout()))
        }
        ArchiveCommand::Verify { at, repair } => {
            let archive = open(at).await?;
            let verified = if *repair {
                watch(printer, &progress, archive.repair(&progress)).await?
            } else {
                watch(printer, &progress, archive.verify(&progress)).await?
            };
            report(&verified, *repair, printer)
        }
        ArchiveCommand::Rm { at, ids, yes } => {
            let archive = open(at).await?;
            if !yes && !ids.is_empty() {
                confirm(&format!("Remove the backups {}?", ids.join(", ")))?;
            }
            archive.remove(ids).await?;
            let pruned = watch(printer, &progress, archive.prune()).await;
            let pruned = pruned.inspect_err(|_| {
                ids.iter().for_each(|id| printer.note(&format!("{id} is removed")));
            })?;
            let freed = if let Pruned::Freed(bytes) = pruned { Some(bytes) } else { None };
            printer.result(
                &json!({ "removed": ids, "freed_bytes": freed }),
                &Text::Lines(removal(ids.len(), pruned)),
            )
        }
    }
}

fn report(verified: &Verified, is_repaired: bool, printer: &Printer) -> Result<(), Failure> {
    let Verified { backups, incomplete, damage, bytes } = verified;
    let state = |id, is_intact: bool| {
        if !is_intact {
            "cannot be restored"
        } else if incomplete.contains(id) {
            "intact, but incomplete since it was made"
        } else {
            "intact"
        }
    };
    let files = damage.iter().map(|it| format!("{}: {}", it.problem, it.file));
    let mut lines: Vec<_> =
        files.chain(backups.iter().map(|(id, it)| format!("{id}: {}", state(id, *it)))).collect();
    lines.push(format!("read {}", size(*bytes)));
    let listed: Vec<_> = backups
        .iter()
        .map(|(id, it)| json!({ "id": id, "is_intact": it, "has_gaps": incomplete.contains(id) }))
        .collect();
    printer.result(
        &json!({ "backups": listed, "damage": damage, "bytes": bytes }),
        &Text::lines(&lines),
    )?;
    let lost = backups.iter().filter(|(_, is_intact)| !is_intact).count();
    match (lost, damage.len()) {
        (0, 0) if backups.is_empty() => Err(Failure::not_found("there is no backup")),
        (0, 0) => Ok(()),
        (0, count) if is_repaired => {
            printer.note(&format!("{count} files are repaired"));
            Ok(())
        }
        (_, _) if is_repaired || damage.is_empty() => Err(Failure::other(format!(
            "{lost} backups lack data. Create a new backup, and remove those that are still damaged then"
        ))),
        (_, count) => Err(Failure::other(format!(
            "{count} files are damaged or missing, and {lost} backups cannot be restored. Run `aspen backup verify` \
             with --repair, and create a new backup"
        ))),
    }
}

/// Restores a log, or the files with a name.
#[net_task::boxed(?Send)]
pub async fn restore(
    restore: &Restore,
    (logs, blobs): (&Logs, &Blobs),
    options: &RestoreOnly,
    printer: &Printer,
) -> Result<(), Failure> {
    let RestoreOnly { only: (kind, name), new_name, dry_run, .. } = options;
    let id = &restore.manifest.id;
    let verb = if *dry_run { "would restore" } else { "restored" };
    let (value, text) = match (&**kind, new_name) {
        ("log", _) => {
            let new = new_name.as_ref().unwrap_or(name);
            let (first, next) =
                watch(printer, &restore.progress, restore.log(logs, name, new, *dry_run)).await?;
            let text = format!(
                "{verb} the log {new} from the backup {id}, with the events from {first} until before {next}"
            );
            (json!({ "backup": id, "log": new, "first": first, "next": next }), text)
        }
        (_, Some(_)) => return Err(Failure::usage("--as is only for logs")),
        ("file", None) => {
            let hash = name.parse::<BlobHash>().ok();
            let is_wanted = |blob, known: &str| known == name || Some(blob) == hash;
            let count =
                watch(printer, &restore.progress, restore.blobs(blobs, &is_wanted, *dry_run))
                    .await?;
            if count == 0 {
                return Err(Failure::not_found(format!(
                    "the backup {id} has no file with the name or hash {name:?}"
                )));
            }
            (
                json!({ "backup": id, "files": count }),
                format!("{verb} {count} files from the backup {id}"),
            )
        }
        _ => {
            return Err(Failure::usage(format!(
                "cannot restore {kind:?}; write --only log:NAME or file:NAME"
            )));
        }
    };
    printer.result(&value, &Text::Lines(text))
}

/// Backs up the logs, blobs and daemons of a mesh.
#[net_task::boxed(?Send)]
pub async fn create(mesh: &Mesh, options: &Create, printer: &Printer) -> Result<(), Failure> {
    let archive = open_or_create(&options.at, printer).await?;
    let list = mesh.logs().open(net_redex::NAMES_LOG).await?;
    let source = Source {
        logs: mesh.logs(),
        blobs: mesh.blobs.clone(),
        secret: mesh.node.secrets().first,
        // A restored mesh begins a new list of logs.
        era: list.id().bytes().fold(0, |all: u64, digit| all.rotate_left(5) ^ u64::from(digit)),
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
