//! The `aspen blob` command: files and folders that nodes store.

mod args;
mod policy;
mod scrub;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{stdin, stdout};
use std::path::Path;
use std::sync::atomic::Ordering;

pub use args::{BlobCommand, PolicyOptions, PutBlob};
use indicatif::HumanBytes;
use net_blobs::{BlobError, BlobHash, BlobInfo, Blobs, KeepOptions, Progress};
use net_console::watch as watch_bytes;
use net_node::NodeId;
use serde_json::{Value, json};

use crate::input::unreadable;
use crate::mesh::while_unreachable;
use crate::{Column, Exit, Failure, Mesh, Printer, aborted_by_signal};

const COLUMNS: &[Column] = &[
    ("HASH", "hash"),
    ("KIND", "kind"),
    ("BYTES", "bytes"),
    ("NAMES", "names"),
    ("STORED ON", "nodes"),
];
/// Columns that appear if some blob has a value for them.
const RARE_COLUMNS: &[Column] = &[
    ("ERASURE", "erasure"),
    ("COLD", "cold"),
    ("DAMAGED ON", "damaged_on"),
    ("TEAM", "team"),
    ("FAULT", "fault"),
];
const COLLECTED_COLUMNS: &[Column] =
    &[("NODE", "node"), ("PIECES", "pieces"), ("BYTES", "bytes"), ("FAULT", "fault")];
const USAGE_COLUMNS: &[Column] = &[
    ("NODE", "node"),
    ("ZONE", "zone"),
    ("BLOBS", "blobs"),
    ("SIZE", "size_bytes"),
    ("ON DISK", "stored_bytes"),
    ("DISK FREE", "free_bytes"),
    ("PRESSURE", "pressure"),
    ("MISSING COPIES", "missing_copies"),
    ("DAMAGED", "damaged_blobs"),
    ("CACHE", "cache_bytes"),
    ("MOVING", "moving_blobs"),
    ("LAST SCRUB", "last_scrub"),
    ("FAULT", "fault"),
];
/// Does work that may take long. Shows how far it is on a terminal, and ends with Ctrl-C.
async fn watch<T>(
    printer: &Printer,
    progress: &Progress,
    work: impl Future<Output = Result<T, BlobError>>,
) -> Result<T, Failure> {
    let work = watch_bytes(printer.is_json(), progress, work);
    tokio::select! {
        done = work => Ok(done?),
        stopped = aborted_by_signal() => stopped.and_then(|()| Err(Failure::other("interrupted"))),
    }
}

fn options(name: &str, replicas: Option<u8>) -> KeepOptions {
    KeepOptions { name: name.to_owned(), replicas: replicas.unwrap_or_default().into() }
}

/// Runs a command about blobs.
#[net_task::boxed(?Send)]
pub async fn run(mesh: &Mesh, command: &BlobCommand, printer: &Printer) -> Result<(), Failure> {
    let (blobs, progress) = mesh.blobs.watched();
    match command {
        BlobCommand::Put(options) => {
            let put = put(&blobs, &progress, options, printer).await;
            put.map_err(|failure| while_unreachable("store the blob", failure))
        }
        BlobCommand::Get { hash, out } => {
            let Some(out) = out.as_ref().filter(|out| out.as_os_str() != "-") else {
                return watch(printer, &progress, blobs.get(*hash, stdout())).await.map(drop);
            };
            let bytes = watch(printer, &progress, blobs.get_file(*hash, out)).await?;
            printer.record(&json!({ "file": out, "bytes": bytes }))
        }
        BlobCommand::SendDir { folder, store } => {
            let options = store.then(|| options(&folder_name(folder), None));
            let sent =
                watch(printer, &progress, blobs.put_folder(folder, options.as_ref())).await?;
            let value = json!({
                "reference": sent.hash,
                "files": sent.files,
                "bytes": sent.bytes,
                "nodes": names(&sent.nodes),
            });
            printer.progress(&format!("{} files, {}", sent.files, HumanBytes(sent.bytes)));
            if !store {
                printer
                    .note("one node keeps the folder for a day. To keep it for good, add --store");
            }
            print_hash(sent.hash, &value, printer)
        }
        BlobCommand::RecvDir { reference, dest, replace } => {
            let received = blobs.get_folder(*reference, dest, *replace);
            let (files, bytes) = watch(printer, &progress, received).await?;
            printer.record(&json!({ "folder": dest, "files": files, "bytes": bytes }))
        }
        BlobCommand::Ls => ls(&blobs, printer).await,
        BlobCommand::Show { hash } => {
            let found = blobs.info(*hash).await?.ok_or(BlobError::NotFound(*hash))?;
            let mut blob = row(&found);
            let shards = found.shards.first().map(|(_, shard)| shard.code.total());
            blob["wanted_nodes"] = json!(shards.or(found.names.values().copied().max()));
            printer.record(&blob)
        }
        BlobCommand::Pin { hash, name, replicas } => {
            let options = options(name, *replicas);
            let nodes = watch(printer, &progress, blobs.keep(*hash, &options)).await?;
            printer.record(&shown(*hash, &nodes, name))
        }
        BlobCommand::Unpin { hash, name } => {
            let (_, silent) = blobs.release(*hash, name.as_deref()).await?;
            if !silent.is_empty() {
                let silent = names(&silent).join(", ");
                printer.note(&format!(
                    "these nodes do not answer and release it when they return: {silent}"
                ));
            }
            Ok(())
        }
        BlobCommand::Gc { older_than, dry_run, .. } => {
            let collected = blobs.collect(*older_than, *dry_run).await?;
            if let Some(Err(error)) =
                collected.values().next().filter(|_| collected.values().all(Result::is_err))
            {
                return Err(error.clone().into());
            }
            let rows = collected.into_iter().map(|(node, answer)| match answer {
                Ok(found) => json!({ "node": node.to_string(), "pieces": found.pieces, "bytes": found.bytes }),
                Err(error) => fault(node, &error),
            });
            printer.table(&rows.collect(), COLLECTED_COLUMNS)
        }
        BlobCommand::Scrub { wait } => scrub::run(&blobs, &progress, *wait, printer).await,
        BlobCommand::Policy(options) => policy::run(&blobs, options, printer).await,
        BlobCommand::Status => status(&blobs, printer).await,
    }
}

/// Prints what each node stores.
async fn status(blobs: &Blobs, printer: &Printer) -> Result<(), Failure> {
    let locations = blobs.locations().await?;
    let rows = blobs.usage().await?.into_iter().map(|(node, answer)| match answer {
        Ok(usage) => json!({
            "node": node.to_string(),
            "blobs": usage.blobs,
            "size_bytes": usage.plain_bytes,
            "stored_bytes": usage.piece_bytes,
            "free_bytes": usage.free_bytes,
            "disk_bytes": usage.disk_bytes,
            "pressure": usage.pressure.name(),
            "missing_copies": usage.missing_copies,
            "cache_bytes": usage.cache_bytes,
            "moving_blobs": usage.moving_blobs,
            "moved_blobs": usage.moved_blobs,
            "moved_bytes": usage.moved_bytes,
            "damaged_blobs": usage.damaged_blobs,
            "last_scrub": crate::scrubs::summary(usage.scrub, usage.blobs, "blobs"),
            "scrub": usage.scrub,
        }),
        Err(error) => fault(node, &error),
    });
    let locate = |mut row: Value| {
        let found = locations.iter().find(|(node, _)| row["node"] == node.to_string());
        row["zone"] = json!(found.and_then(|(_, location)| location.zone.as_ref()));
        row["machine"] = json!(found.and_then(|(_, location)| location.machine.as_ref()));
        row
    };
    printer.table(&rows.map(locate).collect(), USAGE_COLUMNS)
}

fn fault(node: NodeId, error: &BlobError) -> Value {
    json!({ "node": node.to_string(), "fault": error.to_string() })
}

fn names(nodes: &[NodeId]) -> Vec<String> {
    nodes.iter().map(NodeId::to_string).collect()
}

fn shown(hash: BlobHash, nodes: &[NodeId], name: &str) -> Value {
    json!({ "hash": hash, "name": name, "nodes": names(nodes) })
}

/// The hash alone for people and scripts, all of it with --json.
fn print_hash(hash: BlobHash, value: &Value, printer: &Printer) -> Result<(), Failure> {
    printer.event(hash.to_string().as_bytes(), value).map(drop)
}

async fn put(
    blobs: &Blobs,
    progress: &Progress,
    command: &PutBlob,
    printer: &Printer,
) -> Result<(), Failure> {
    let PutBlob { file, replicas, .. } = command;
    let is_stdin = file.as_os_str() == "-";
    let unnamed = || Failure::usage("pass a name for the blob with --name");
    let name = command.name().ok_or_else(unnamed)?;
    let options = options(&name, *replicas);
    let stored = if is_stdin {
        watch(printer, progress, blobs.put(stdin(), &options)).await?
    } else {
        let fail = |error| unreadable(&file.display().to_string(), &error);
        let input = File::open(file).map_err(fail)?;
        let found = input.metadata().map_err(fail)?;
        if found.is_dir() {
            let folder = file.display();
            return Err(Failure::usage(format!(
                "{folder} is a folder. Send it with: aspen blob send-dir {folder} --store"
            )));
        }
        progress.total.store(found.len(), Ordering::Relaxed);
        watch(printer, progress, blobs.put(input, &options)).await?
    };
    printer.progress(&format!("stored on {}", names(&stored.nodes).join(" ")));
    print_hash(stored.hash, &shown(stored.hash, &stored.nodes, &name), printer)
}

fn row(blob: &BlobInfo) -> Value {
    let mut row = json!({
        "hash": blob.hash,
        "kind": if blob.is_folder { "folder" } else { "file" },
        "bytes": blob.bytes,
        "names": blob.names.keys().collect::<Vec<_>>(),
        "nodes": names(&blob.holders().collect::<Vec<_>>()),
    });
    if !blob.damaged.is_empty() {
        row["damaged_on"] =
            json!(names(&blob.damaged.iter().copied().map(NodeId).collect::<Vec<_>>()));
    }
    if let Some((_, shard)) = blob.shards.first() {
        row["erasure"] = json!(shard.code.to_string());
        let numbered =
            blob.shards.iter().map(|(node, it)| format!("{}:{}", it.index, NodeId(*node)));
        row["shards"] = json!(numbered.collect::<BTreeSet<_>>());
    }
    if let Some(location) = &blob.cold {
        row["cold"] = json!(location);
    }
    if !blob.is_readable() {
        row["fault"] = json!("the nodes that answer have too little of it");
    }
    if let Some(team) = &blob.team {
        row["team"] = json!(team);
    }
    row
}

async fn ls(blobs: &Blobs, printer: &Printer) -> Result<(), Failure> {
    let (found, silent) = blobs.list().await?;
    let rows: Vec<Value> = found.iter().map(row).collect();
    let used = RARE_COLUMNS.iter().filter(|(_, key)| rows.iter().any(|row| row.get(key).is_some()));
    let columns: Vec<Column> = COLUMNS.iter().chain(used).copied().collect();
    printer.table(&rows.into(), &columns)?;
    if silent.is_empty() {
        return Ok(());
    }
    let silent = names(&silent).join(", ");
    let message =
        format!("these nodes do not answer, and blobs that only they store are missing: {silent}");
    Err(Failure::new(Exit::Timeout, message))
}

/// The name of a folder, also of `.`.
fn folder_name(folder: &Path) -> String {
    let whole = folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
    whole
        .file_name()
        .map_or_else(|| "folder".to_owned(), |name| name.to_string_lossy().into_owned())
}
