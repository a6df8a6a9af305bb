//! The `aspen blob scrub` command: makes all nodes read their blobs, and prints their findings.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use net_blobs::{BlobError, Blobs, Progress, Usage};
use net_node::NodeId;
use serde_json::{Value, json};

use super::{fault, watch};
use crate::{Column, Exit, Failure, Printer, scrubs};

const COLUMNS: &[Column] = &[
    ("NODE", "node"),
    ("BLOBS", "blobs"),
    ("BYTES", "bytes"),
    ("DAMAGED", "damaged"),
    ("REPAIRED", "repaired"),
    ("LOST", "lost"),
    ("FAULT", "fault"),
];

type Usages = BTreeMap<NodeId, Result<Usage, BlobError>>;

pub(super) async fn run(
    blobs: &Blobs,
    progress: &Progress,
    waits: bool,
    printer: &Printer,
) -> Result<(), Failure> {
    let begun = blobs.scrub().await?;
    let mut faults: BTreeMap<_, _> =
        begun.iter().filter_map(|(node, begun)| Some((*node, begun.clone().err()?))).collect();
    if !waits {
        let count = begun.len() - faults.len();
        printer.note(&format!(
            "{count} nodes read their blobs; \"blob status\" shows how far they are"
        ));
        return ensure_all(&faults);
    }
    let ask = || usages(blobs, progress);
    let ended = scrubs::wait(&begun, ask, |usage: &Usage| usage.scrub, BlobError::Unreachable);
    let usages = watch(printer, progress, ended).await?;
    for (node, usage) in &usages {
        let error = match usage {
            Err(error) => error.clone(),
            Ok(usage) if usage.has_cold_fault => {
                BlobError::Storage("it cannot use the cold tier; its health says why".to_owned())
            }
            Ok(_) => continue,
        };
        faults.entry(*node).or_insert(error);
    }
    // Shards may be too few although each is sound.
    let may_be_lost = |usage: &Usage| usage.damaged_blobs > 0 || usage.policies != 0;
    let is_doubtful = usages.values().flatten().any(may_be_lost);
    let mut damaged = if is_doubtful { blobs.list().await?.0 } else { Vec::new() };
    damaged.retain(|blob| !blob.damaged.is_empty() || !blob.is_readable());
    // A silent node may have a sound copy.
    let lost: Vec<_> =
        damaged.iter().filter(|blob| !blob.is_readable() && faults.is_empty()).collect();
    let row = |(node, usage): (&NodeId, &Result<Usage, BlobError>)| match (faults.get(node), usage)
    {
        (Some(error), _) | (None, Err(error)) => fault(*node, error),
        (None, Ok(Usage { scrub, .. })) => json!({
            "node": node.to_string(),
            "blobs": scrub.items,
            "bytes": scrub.bytes,
            "damaged": scrub.damaged,
            "repaired": scrub.repaired,
            "lost": lost.iter().filter(|blob| blob.damaged.contains(&node.0) || blob.nodes.contains(&node.0)).count(),
        }),
    };
    let rows: Value = usages.iter().map(row).collect();
    // With --json, a failure is the only document.
    if !printer.is_json() || damaged.is_empty() && faults.is_empty() {
        printer.table(&rows, COLUMNS)?;
    }
    ensure_all(&faults)?;
    let line = |blob: &&net_blobs::BlobInfo| {
        format!("\n  {}  {}", blob.hash, blob.names.keys().cloned().collect::<Vec<_>>().join(", "))
    };
    match (lost.len(), damaged.len()) {
        (0, 0) => Ok(()),
        (0, count) => Err(Failure::other(format!(
            "{count} blobs still have a damaged copy beside a sound one. The nodes keep trying to repair them, \
             except during a freeze; their logs say why they cannot"
        ))),
        (count, _) => Err(Failure::other(format!(
            "{count} blobs are lost: no node has a sound copy, and too few have sound shards. Store them again, or release them with \
             \"blob unpin\":{}",
            lost.iter().map(line).collect::<String>()
        ))),
    }
}

fn ensure_all(faults: &BTreeMap<NodeId, BlobError>) -> Result<(), Failure> {
    let Some((node, error)) = faults.first_key_value() else { return Ok(()) };
    let text = format!("the blobs of {} nodes were not read. Node {node}: {error}", faults.len());
    Err(Failure::new(Exit::Timeout, text))
}

/// The usage of each node. It also moves the progress bar.
async fn usages(blobs: &Blobs, progress: &Progress) -> Result<Usages, BlobError> {
    let usages = blobs.usage().await?;
    let known = || usages.values().flatten();
    progress.total.store(known().map(|usage| usage.bytes).sum(), Ordering::Relaxed);
    progress.done.store(known().map(|usage| usage.scrub.bytes).sum(), Ordering::Relaxed);
    Ok(usages)
}
