//! The `aspen restore` command: brings single things back from a backup, into a running cluster or mesh.

pub(crate) mod source;

use aspen_api::Key;
use aspen_backup::{Restored, Wanted, restore_only};
use aspen_blobs::{ClusterBlobs, Rights};
use aspen_command::{Exit, Failure, Outcome, Printer, Session, Text};
use aspen_logs::{ClusterLogs, Intent};
use aspen_secrets_commands::secrets_call::find_token;
use clap::Args;
use net_backup::{BackupError, Restore};
use net_blobs::{BlobHash, Blobs};
use net_commands::Mesh;
use net_commands::attach::Role;
use net_commands::backup::watch;
use net_redex::Logs;
use serde_json::json;

pub(crate) const EXAMPLES: &str = "\
Examples:
  aspen restore --only secret:shop/db --at \"yesterday 14:00\" --as shop/db-old
  aspen restore ./backups --only key:app/ --dry-run
  aspen restore --only object:photos/cat.jpg --force
  aspen restore --only volume:shared:reports/may.pdf --at \"2h ago\"
  aspen restore --only repo:team/app --as team/app-monday

The kinds are key, secret, bucket, object, volume, doc, repo, zone, log and file. Missing things come back. Things
that have changed since the backup stay as they are: the command names them, and exits with 4.";

#[derive(Debug, Args)]
#[group(skip)]
pub(crate) struct Arguments {
    /// What to restore. A name that ends with / or * is a prefix.
    #[arg(long, value_name = "KIND:NAME", value_parser = parse_only)]
    only: (String, String),
    /// Restore it under this name, or under this prefix.
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    #[command(flatten)]
    source: source::Source,
    /// Overwrite keys, secrets, objects, files of volumes and DNS records that differ from the backup.
    #[arg(long)]
    force: bool,
    /// With --force: also delete the keys or objects that the backup lacks.
    #[arg(long, requires = "force")]
    delete: bool,
    /// Only count what would change.
    #[arg(long)]
    dry_run: bool,
}

fn parse_only(text: &str) -> Result<(String, String), &'static str> {
    let parts = text.split_once(':').filter(|(_, name)| !name.is_empty());
    let (kind, name) = parts.ok_or("write KIND:NAME, such as secret:shop/db or key:app/")?;
    Ok((kind.to_owned(), name.to_owned()))
}

impl Arguments {
    fn wanted(&self) -> Result<Wanted, Failure> {
        let (kind, name) = &self.only;
        let new_name = self.new_name.as_ref().unwrap_or(name);
        let is_prefix = name.ends_with(['/', '*']);
        if is_prefix != new_name.ends_with(['/', '*']) {
            return Err(Failure::usage(
                "--only and --as must both be names, or both be prefixes that end with / or *",
            ));
        }
        let [name, new_name] =
            [name, new_name].map(|it| it.strip_suffix('*').unwrap_or(it).to_owned());
        Ok(Wanted {
            kind: kind.clone(),
            name,
            new_name,
            is_prefix,
            overwrites: self.force,
            deletes: self.delete,
            is_dry_run: self.dry_run,
            token: None,
        })
    }
}

pub(crate) async fn run(session: &Session, arguments: Arguments) -> Result<Outcome, Failure> {
    let wanted = arguments.wanted()?;
    let paths = session.mesh(false)?;
    let backup = arguments.source.open(session).await?;
    let done = if let Some(paths) = paths {
        let work = async |mesh: &Mesh, printer: &Printer| {
            let logs = mesh.logs();
            let work = logs_or_files(&backup, (&logs, &mesh.blobs), &wanted);
            report(&watch(printer, &backup.progress, work).await?, &arguments, &backup, printer)
        };
        session.in_mesh(&paths, Role::PEER, work).await.map(drop)
    } else {
        let printer = &session.printer();
        let restored = watch(printer, &backup.progress, in_cluster(session, &backup, wanted)).await;
        restored.and_then(|restored| report(&restored, &arguments, &backup, printer))
    };
    backup.close().await;
    done.map(|()| Outcome::written())
}

async fn in_cluster(
    session: &Session,
    backup: &Restore,
    wanted: Wanted,
) -> Result<Restored, Failure> {
    let client = session.client()?;
    let blobs = ClusterBlobs::open(client, Rights::Manage).await?;
    if ["log", "file"].contains(&&*wanted.kind) {
        let logs = ClusterLogs::open(client, vec![Intent::Operate {}]).await?;
        return logs_or_files(backup, (&logs, &blobs), &wanted).await;
    }
    // Most kinds need no such token. The others say that it is missing.
    let token = find_token(&session.cluster()?.source).unwrap_or_default();
    restore_only(client, &blobs, backup, Wanted { token, ..wanted }).await
}

/// Restores the kinds that are not rows.
async fn logs_or_files(
    backup: &Restore,
    (logs, blobs): (&Logs, &Blobs),
    wanted: &Wanted,
) -> Result<Restored, Failure> {
    let mut restored = Restored::default();
    match &*wanted.kind {
        _ if wanted.deletes => return Err(Failure::usage("--delete is only for keys and objects")),
        "log" if !wanted.is_prefix => {
            backup.log(logs, &wanted.name, &wanted.new_name, wanted.is_dry_run).await?;
            restored.created = 1;
        }
        "log" => {
            for name in backup.log_names().await? {
                let Some(new_name) = wanted.renamed(&name) else { continue };
                match backup.log(logs, &name, &new_name, wanted.is_dry_run).await {
                    Ok(_) => restored.created += 1,
                    Err(BackupError::Exists(_)) => {
                        restored.kept += 1;
                        restored.kept_names.extend(Key::new(new_name));
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        }
        "file" => {
            let hash = wanted.name.parse::<BlobHash>().ok();
            let rename = |blob, name: &str| match hash {
                Some(hash) if hash != blob => None,
                Some(_) if wanted.new_name == wanted.name => Some(name.to_owned()),
                Some(_) => Some(wanted.new_name.clone()),
                None => wanted.renamed(name),
            };
            restored.created = backup.blobs(blobs, &rename, wanted.is_dry_run).await?;
        }
        kind => {
            return Err(Failure::usage(format!(
                "a mesh has no {kind:?}; the kinds are log and file"
            )));
        }
    }
    Ok(restored)
}

/// Prints the counts. Fails if the backup has none of the things, or if some were not restored.
fn report(
    restored: &Restored,
    arguments: &Arguments,
    backup: &Restore,
    printer: &Printer,
) -> Result<(), Failure> {
    let (kind, name) = &arguments.only;
    let id = &backup.manifest.id;
    if restored.is_empty() {
        return Err(Failure::not_found(format!(
            "the backup {id} has no {kind} {name:?}. End a prefix with / or *, or choose an older backup with --at"
        )));
    }
    let names: Vec<_> = restored.kept_names.iter().map(ToString::to_string).collect();
    let mut json = json!({ "backup": id, "is_dry_run": arguments.dry_run, "kept_names": names });
    let mut parts = Vec::new();
    for (key, count, words) in [
        ("created", restored.created, "brought back"),
        ("overwritten", restored.overwritten, "overwritten"),
        ("unchanged", restored.unchanged, "unchanged"),
        ("kept", restored.kept, "not restored"),
        ("newer", restored.newer, if arguments.delete { "deleted" } else { "newer and kept" }),
        ("expiring", restored.expiring, "left out because they expire"),
        ("repaired_files", restored.repaired_files, "lost contents brought back"),
    ] {
        json[key] = json!(count);
        parts.extend((count > 0).then(|| format!("{count} {words}")));
    }
    let dry = if arguments.dry_run { " (a dry run: nothing has changed)" } else { "" };
    let text = format!("{kind}:{name} from the backup {id}: {}{dry}", parts.join(", "));
    printer.result(&json, &Text::Lines(text))?;
    if restored.kept == 0 {
        return Ok(());
    }
    let more = if restored.kept > names.len() as u64 { ", ..." } else { "" };
    let advice = if restored.can_overwrite { "--force to overwrite" } else { "first remove" };
    Err(Failure::new(
        Exit::Exists,
        format!(
            "not restored, because the cluster has other data there: {}{more}. Pass --as NAME for a copy, or {advice} \
         that data",
            names.join(", ")
        ),
    ))
}
