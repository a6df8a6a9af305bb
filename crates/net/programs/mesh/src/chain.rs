//! The `aspen mesh chain` command: signed events in a log.
//!
//! Invariant: processes of this machine sign one after the other, so that none of them makes a fork.

use std::collections::BTreeMap;

use bytes::Bytes;
use net_chain::{Author, ChainEvent, ChainFault, Ledger};
use net_commands::input::text_or_base64;
use net_commands::paths::Paths;
use net_commands::{Mesh, aborted_by_signal};
use net_crypto::origin_hash;
use net_redex::{Log, Position, Settings};
use serde_json::{Value, json};

use crate::args::ChainCommand;
use crate::failure::Failure;
use crate::print::{Column, Printer};

const COLUMNS: &[Column] = &[("AUTHOR", "author"), ("EVENTS", "events"), ("FORKS", "forks")];

pub(crate) async fn run(
    paths: &Paths,
    mesh: &Mesh,
    command: &ChainCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    let logs = mesh.logs();
    let done = async {
        match command {
            ChainCommand::Append { log, events } => {
                let log = logs.open_or_create(log, Settings::default()).await?;
                let events = events.iter().map(|event| event.as_encoded_bytes().to_vec().into());
                append(paths, &log, events.collect(), printer).await
            }
            ChainCommand::Show { log } => show(&logs.open(log).await?, printer).await,
            ChainCommand::Verify { log } => verify(&logs.open(log).await?, printer).await,
        }
    };
    tokio::select! {
        done = done => done,
        stopped = aborted_by_signal() => stopped,
    }
}

/// Reads a log; events that belong to no chain are given to `refused` with the reason, and the others to
/// `taken` once they are signed.
async fn read(
    log: &Log,
    mut refused: impl FnMut(u64, ChainFault),
    mut taken: impl FnMut(&ChainEvent) -> Result<bool, Failure>,
) -> Result<Ledger, Failure> {
    let mut ledger = Ledger::default();
    let mut events = log.read(Position::Start).await?;
    let is_history = log.name().starts_with(&net_daemons::history_of(""));
    while let Some(event) = events.next().await {
        let event = event?;
        // The commands for a daemon stand beside its chain.
        if is_history && !net_daemons::is_chained(&event.data) {
            continue;
        }
        match ledger.take(&event.data) {
            Err(fault) => refused(event.seq, fault),
            Ok(found) => {
                for event in &found {
                    if !taken(event)? {
                        return Ok(ledger);
                    }
                }
            }
        }
    }
    Ok(ledger)
}

async fn append(
    paths: &Paths,
    log: &Log,
    events: Vec<Bytes>,
    printer: &Printer,
) -> Result<(), Failure> {
    let keys = paths.load_identity(&paths.identity)?.keypair;
    let _guard = paths.claim_chain().await?;
    let ledger = read(log, |_, _| {}, |_| Ok(true)).await?;
    let origin = origin_hash(&keys.entity_id());
    let mut author = match ledger.get(origin) {
        Some(chain) => Author::after(keys, chain.head().clone()),
        None => Author::new(keys),
    };
    let signed = author.append(&events, 0);
    let appended = log.append_batch(signed.iter().map(|event| event.encode()).collect()).await?;
    printer.record(
        &json!({ "log": log.name(), "author": origin.to_string(), "first": appended.first }),
    )
}

async fn show(log: &Log, printer: &Printer) -> Result<(), Failure> {
    let taken = |event: &ChainEvent| {
        if event.link.is_genesis() {
            return Ok(true);
        }
        let author = event.link.origin.to_string();
        let position = event.link.sequence;
        let text = text_or_base64(&event.payload);
        let value = json!({ "author": author, "position": position, "event": text });
        let shown = text.as_str().map_or_else(|| text.to_string(), str::to_owned);
        printer.event(format!("{author} {position:>6}  {shown}").as_bytes(), &value)
    };
    let ledger =
        read(log, |seq, fault| printer.note(&format!("event {seq}: {fault}")), taken).await?;
    if ledger.unsigned() > 0 {
        printer.note(&format!("{} events are not signed and not shown", ledger.unsigned()));
    }
    Ok(())
}

async fn verify(log: &Log, printer: &Printer) -> Result<(), Failure> {
    let mut faults = BTreeMap::new();
    let note = |seq: u64, fault: ChainFault| {
        faults.insert(seq, fault);
    };
    let ledger = read(log, note, |_| Ok(true)).await?;
    let mut rows = Vec::new();
    let mut wrong = Vec::new();
    for (origin, chain) in ledger.chains() {
        let forks: Vec<Value> = chain.forks().iter().map(|fork| json!(fork.sequence)).collect();
        if !forks.is_empty() {
            wrong.push(format!("{origin} said two things"));
        }
        rows.push(json!({
            "author": origin.to_string(),
            "identity": chain.entity().map(|entity| entity.to_string()),
            "events": chain.len() - 1,
            "forks": forks,
        }));
    }
    printer.table(&rows.into(), COLUMNS)?;
    if ledger.unsigned() > 0 {
        wrong.push(format!("{} events are not signed", ledger.unsigned()));
    }
    wrong.extend(faults.iter().take(8).map(|(seq, fault)| format!("event {seq}: {fault}")));
    if wrong.is_empty() { Ok(()) } else { Err(Failure::other(wrong.join("; "))) }
}
