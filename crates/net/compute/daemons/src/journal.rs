//! Opens a daemon's history log, and reads its records.

use bytes::Bytes;
use net_chain::ChainEvent;

use crate::chain::Chain;
use crate::history::History;
use crate::record::Record;
use crate::world::{Fault, Follow, Journal};

/// Events at the end of a history that are read first. More follow if they do not have a state.
const FIRST_READ_EVENTS: u64 = 256;

/// The log with the history of a daemon.
pub(crate) fn name(daemon: &str) -> String {
    format!("daemon/{daemon}")
}

/// What a history says, its chain, and the number of its next event.
pub(crate) async fn open_history<L: Journal>(
    log: &L,
    seed: [u8; 32],
) -> Result<(History, Chain, u64), Fault> {
    let end = log.end().await?;
    let mut read_history = FIRST_READ_EVENTS;
    let mut from = end.saturating_sub(read_history);
    loop {
        // Where older events end. A recovery leaves millions of unused numbers before `from`.
        let mut older = from;
        let mut chain = Chain::new(seed);
        let mut records = Vec::new();
        let mut next = from;
        let mut tail = log.tail(from);
        while next < end {
            for event in tail.next().await? {
                if let Some(record) = chain.take(&event.data) {
                    push(&mut records, event.seq, record);
                }
                (older, next) = (older.min(event.follows), event.seq + 1);
            }
        }
        let has_spec = |(_, record): &(u64, Record)| {
            matches!(record, Record::Wanted { .. } | Record::Kept { .. })
        };
        if from == 0 && end > 0 && !records.iter().any(has_spec) {
            let text = "the daemon was created under another mesh secret or by an older version, and cannot continue. \
                        Remove its history with `aspen log rm daemon/NAME`, and run it again";
            return Err(Fault::Final(text.to_owned()));
        }
        let saved = records.iter().enumerate().rev().find_map(|(at, (_, record))| match record {
            Record::Kept { saved } => Some((saved.clone(), records.get(at + 1))),
            _ => None,
        });
        let mut history = History::default();
        let since = match saved {
            Some((saved, after)) if saved.since >= from => {
                let since = saved.since;
                history = History::from(saved);
                // Commands between the snapshot and its record are judged by the ids of the inputs.
                if let Some((_, Record::Bound { inputs, .. })) = after {
                    history.inputs = inputs.iter().map(|log| log.id.clone()).collect();
                }
                since
            }
            _ if from == 0 => 0,
            _ => {
                read_history = read_history.saturating_mul(16);
                from = older.saturating_sub(read_history);
                continue;
            }
        };
        for (at, record) in records.into_iter().filter(|(at, _)| *at >= since) {
            history.apply(at, record);
        }
        return Ok((history, chain, next));
    }
}

/// Adds a record. Of all outputs only the last are needed, which may not be in their log yet.
fn push(records: &mut Vec<(u64, Record)>, at: u64, record: Record) {
    if matches!(&record, Record::Ran { outputs, .. } if !outputs.is_empty()) {
        let is_last = |record: &&mut Record| matches!(record, Record::Ran { outputs, .. } if !outputs.is_empty());
        if let Some(Record::Ran { outputs, .. }) =
            records.iter_mut().rev().map(|(_, record)| record).find(is_last)
        {
            outputs.clear();
        }
    }
    records.push((at, record));
}

/// The text of a line for the operator, if an event of a history is one.
pub(crate) fn line_of(event: &Bytes) -> Option<String> {
    use net_wire::schema::Wire;
    let event = ChainEvent::decode(event).ok()?;
    match Record::from_bytes(event.payload).ok()? {
        Record::Noted { text } => Some(text),
        _ => None,
    }
}
