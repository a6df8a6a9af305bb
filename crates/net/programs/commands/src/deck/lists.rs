//! The tabs of `aspen top` for blobs and the audit.

use std::cmp::Reverse;

use net_blobs::Blobs;
use net_deck::{Cell, Column, List, Query, Tone};
use net_node::NodeId;
use net_types::UnixMillis;

use crate::admin::clock;
use crate::audit::{AuditDescription, history};
use crate::{Failure, Mesh, Printer};

const BLOBS: &[Column] = &[
    Column::text("NAMES", 20, 0),
    Column::text("HASH", 9, 1),
    Column::text("STATE", 10, 0),
    Column::number("SIZE", 0),
    Column::number("NODES", 2),
    Column::text("STORED ON", 14, 3),
];
const AUDIT: &[Column] = &[
    Column::number("AGO", 0),
    Column::text("WHO", 12, 0),
    Column::text("RESULT", 7, 1),
    Column::text("WHAT", 36, 0),
    Column::text("TIME", 20, 2),
];

/// The blobs that nodes keep: those with a fault first, then the largest.
#[net_task::boxed(?Send)]
pub async fn blobs(blobs: &Blobs, query: &Query, printer: &Printer) -> Result<List, Failure> {
    let (mut found, silent) = blobs.list().await?;
    found.sort_by_key(|blob| (blob.is_readable(), blob.damaged.is_empty(), Reverse(blob.bytes)));
    let named = |nodes: &[NodeId]| {
        nodes.iter().map(|node| printer.name_of(*node)).collect::<Vec<_>>().join(" ")
    };
    let mut list = List::new(BLOBS).filtered(query);
    list.note = (!silent.is_empty())
        .then(|| format!("Blobs may be missing. No answer from {}", named(&silent)));
    for blob in found {
        let (state, tone) = match () {
            () if !blob.is_readable() => ("unreadable", Tone::Bad),
            () if !blob.damaged.is_empty() => ("damaged", Tone::Bad),
            () if blob.cold.is_some() => ("cold", Tone::Plain),
            () => ("readable", Tone::Plain),
        };
        let hash = blob.hash.to_string();
        let nodes = blob.holders().collect::<Vec<_>>();
        let cells = [
            blob.names.keys().cloned().collect::<Vec<_>>().join(", ").into(),
            Cell::from(&hash),
            state.into(),
            Cell::bytes(blob.bytes),
            Cell::count(nodes.len() as u64),
            named(&nodes).into(),
        ];
        list.push(hash, tone, cells);
    }
    Ok(list)
}

/// The audit of the mesh and further `deeds`, the newest first.
#[net_task::boxed(?Send)]
pub async fn audit(
    mesh: &Mesh,
    mut deeds: Vec<AuditDescription>,
    query: &Query,
    printer: &Printer,
) -> Result<List, Failure> {
    let mut list = List::new(AUDIT).filtered(query);
    // The lines so far are worth more in an outage than an empty tab.
    if let Err(failure) = history(mesh, printer, |deed| deeds.push(deed)).await {
        if deeds.is_empty() {
            return Err(failure);
        }
        list.note = Some(format!("Lines are missing: {failure}"));
    }
    deeds.sort_by_key(|deed| deed.at_ms);
    let now_ms = net_clock::now().0;
    for (at, AuditDescription { at_ms, by, what, effect }) in deeds.into_iter().enumerate().rev() {
        let tone = if matches!(effect, "failed" | "refused") { Tone::Bad } else { Tone::Plain };
        let cells = [
            Cell::millis(now_ms.saturating_sub(at_ms)),
            by.into(),
            effect.into(),
            what.into(),
            clock(UnixMillis(at_ms)).into(),
        ];
        list.push(format!("{at_ms}/{at}"), tone, cells);
    }
    Ok(list)
}
