//! The code of the `aspen backup` command that a mesh and a cluster share.

mod args;

use std::collections::BTreeSet;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;

use net_backup::{
    Archive, Backup, BackupError, BackupKey, Manifest, Objects, Pruned, RecoveryKey, Source,
    Verified,
};
use net_console::{size, watch as watch_bytes};
use net_types::Progress;
use serde_json::json;

pub use self::args::{ArchiveCommand, Create, Location};
use crate::input::confirm;
use crate::{
    Columns, Failure, Mesh, Printer, Text, aborted_by_signal, columns, list_json, recovery,
};

/// A backup, and its manifest unless that is damaged. The status says nothing about the data.
const BACKUP: Columns<(String, Option<Manifest>)> = columns!(|(id, manifest)| {
    id: id,
    status: match manifest {
        None => "damaged",
        Some(it) if it.gap_count > 0 => "incomplete",
        Some(_) => "stored",
    },
    version: manifest.as_ref().and_then(|it| Some(&it.rows.as_ref()?.program_version)),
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

/// The key of archives that the chosen cluster gives its administrator. It is awaited only if it is needed.
pub type ClusterKey<'a> = Pin<Box<dyn Future<Output = Option<BackupKey>> + 'a>>;

/// Opens an archive that exists: with the recovery key that the user gives or has saved, or with the key of the
/// running cluster. It asks for the recovery key last. Returns that key too, if it was used.
pub async fn open(
    objects: Objects,
    key_file: Option<&Path>,
    of_cluster: Option<ClusterKey<'_>>,
) -> Result<(Archive, Option<RecoveryKey>), Failure> {
    // A wrong location is the more likely mistake.
    if objects.is_empty().await? {
        return Err(Failure::not_found(format!("{objects} has no backups")));
    }
    let unlock = async |key| Archive::unlock(objects.clone(), &key).await.map(|it| (it, Some(key)));
    if let Some(key) = recovery::given_key(key_file)? {
        return Ok(unlock(key).await?);
    }
    if let Some(key) = recovery::saved_key()? {
        match unlock(key).await {
            Err(BackupError::Key(_)) => {}
            opened => return Ok(opened?),
        }
    }
    if let Some(asking) = of_cluster
        && let Some(key) = asking.await
    {
        match Archive::open(objects.clone(), key).await {
            Err(BackupError::Key(_)) => {}
            opened => return Ok((opened?, None)),
        }
    }
    Ok(unlock(recovery::ask_for_key()?).await?)
}

/// Opens the archive of a mesh, or of a cluster without a recovery key. For a new one, says which key to keep.
#[net_task::boxed(?Send)]
pub async fn open_or_create(at: &Location, printer: &Printer) -> Result<Archive, Failure> {
    let objects = Objects::from_environment(&at.location)?;
    let file = at.recovery_key_file.as_deref();
    if !Archive::is_new(&objects).await? {
        return Ok(open(objects, file, None).await?.0);
    }
    let (key, notice) = recovery::read_or_create_key(file, &at.location)?;
    let (archive, _) = Archive::open_or_create(objects, key.backup_key(0)).await?;
    printer.note(&notice);
    Ok(archive)
}

/// Checks that the recovery key opens the seal keys of each backup. Returns what a restore of the newest needs.
async fn check_keys(
    archive: &Archive,
    key: Option<&RecoveryKey>,
    verified: &mut Verified,
) -> Result<&'static str, Failure> {
    let mut needs = "";
    for (id, manifest) in archive.list().await? {
        needs = "A restore needs only this recovery key.";
        match manifest.and_then(|it| it.rows).map(|rows| rows.seal_keys) {
            Some(sealed) if sealed.is_empty() => {
                needs = "This cluster is not from `aspen init`, so its secrets also need a current copy of its seal \
                         key file. That was not checked.";
            }
            Some(sealed) if key.and_then(|key| key.open(&sealed)).is_none() => {
                verified.backups.iter_mut().for_each(|(own, is_intact)| *is_intact &= *own != id);
            }
            _ => {}
        }
    }
    Ok(needs)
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
pub async fn run(
    command: &ArchiveCommand,
    objects: Objects,
    of_cluster: ClusterKey<'_>,
    printer: &Printer,
) -> Result<(), Failure> {
    // A check with the cluster's key would not prove that the operator can restore.
    let of_cluster = (!matches!(command, ArchiveCommand::Verify { .. })).then_some(of_cluster);
    let key_file = command.location().recovery_key_file.as_deref();
    let (archive, key) = open(objects, key_file, of_cluster).await?;
    let progress = Progress::default();
    match command {
        ArchiveCommand::Ls(_) => {
            let all = archive.list().await?;
            let items = all.iter().map(|it| BACKUP.json(it)).collect();
            printer.result(&list_json(items), &Text::List(BACKUP.layout()))?;
            if !all.is_empty() {
                printer.progress("This list checks no data. `aspen backup verify` finds damage.");
            }
            Ok(())
        }
        ArchiveCommand::Show { at, id } => {
            let found = archive.list().await?.into_iter().find(|(own, _)| own == id);
            let missing = || Failure::not_found(format!("{} has no backup {id:?}", at.location));
            printer
                .result(&BACKUP.json(&found.ok_or_else(missing)?), &Text::Record(BACKUP.layout()))
        }
        ArchiveCommand::Verify { repair, .. } => {
            let mut verified = if *repair {
                watch(printer, &progress, archive.repair(&progress)).await?
            } else {
                watch(printer, &progress, archive.verify(&progress)).await?
            };
            let needs = check_keys(&archive, key.as_ref(), &mut verified).await?;
            report(&verified, *repair, printer).map(|()| printer.note(needs))
        }
        ArchiveCommand::Rm { ids, yes, .. } => {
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
