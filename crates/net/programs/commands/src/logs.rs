//! The `aspen log` command: logs that nodes of the mesh store.
//!
//! The command sends all requests to the running node, which finds the replicas.

mod args;
mod groups;
mod nodes;
mod recover;
mod replicas;

use std::io::{IsTerminal, stdin};
use std::num::NonZeroU64;
use std::time::Duration;

pub use args::{AppendLog, CreateLog, KeepEvents, LogCommand, RecoverLog, TailLog};
use bytes::Bytes;
pub use groups::{ConsumeLog, GroupCommand, GroupName};
use net_redex::limits::MAX_LOG_EVENT_BYTES;
use net_redex::{Event, Log, LogSummary, Logs, LogsError, Position, ReplicaReport, Settings};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::admin::millis;
use crate::input::{confirm, read_file, stdin_lines, text_or_base64, unreadable};
use crate::mesh::{node_id, node_ids, while_unreachable};
use crate::{
    Columns, Exit, Failure, Mesh, Printer, Text, aborted_by_signal, columns, list_json,
    until_stopped,
};

// Only a leader knows which events a majority has.
const LOG: Columns<LogSummary> = columns!(|it| {
    log: it.manifest.name,
    events: it.leader.and(Some(it.events)),
    first: it.leader.and(Some(it.first)),
    next: it.leader.and(Some(it.next)),
    replicas: it.manifest.members.len(),
    leader: it.leader.map(node_id);
    id: it.manifest.id,
    moves_to: it.manifest.change.as_ref().filter(|to| !to.next.is_empty()).map(|to| node_ids(&to.next)),
    min_in_sync: it.manifest.needed(),
    team: it.manifest.team,
    keep_events: NonZeroU64::new(it.manifest.settings.keep_events),
    keep_bytes: NonZeroU64::new(it.manifest.settings.keep_bytes),
    keep_ms: NonZeroU64::new(it.manifest.settings.keep_ms),
    is_work_queue: it.is_work_queue,
    sync_ms: NonZeroU64::new(it.manifest.settings.sync_ms),
});
/// A replica, and the end of its log if that is known.
const REPLICA: Columns<(ReplicaReport, Option<u64>)> = columns!(|(it, end)| {
    node "REPLICA": node_id(it.node),
    role: it.role,
    next: is_read(it).then_some(it.next),
    behind: end.filter(|_| is_read(it)).map(|end| end.saturating_sub(it.next)),
    bytes: is_read(it).then_some(it.bytes),
    fault: it.fault,
});
/// Start of the names of the mesh's own logs.
const OWN: &str = "sys/";
/// Maximum number of lines that are appended together.
const MAX_LINES: usize = 1_024;
/// Time in which a log gets a leader if enough of its replicas run, and the time between two looks for one.
const ELECTION_TIME: (Duration, Duration) = (Duration::from_secs(5), Duration::from_millis(250));

/// Runs a command about logs.
#[net_task::boxed(?Send)]
pub async fn run(mesh: &Mesh, command: &LogCommand, printer: &Printer) -> Result<(), Failure> {
    let logs = mesh.logs();
    let done = async {
        match command {
            LogCommand::Create(options) => create(&logs, options, printer).await,
            LogCommand::Append(options) => {
                let what = format!("append to the log {}", options.log);
                let appended = append(&logs, options, printer).await;
                appended.map_err(|failure| while_unreachable(&what, failure))
            }
            LogCommand::Tail(options) => tail(&logs, options, printer).await,
            LogCommand::Consume(options) => groups::consume(&logs, options, printer).await,
            LogCommand::Consumers { log } => groups::list(&logs.open(log).await?, printer).await,
            LogCommand::Group(command) => groups::run(&logs, command, printer).await,
            LogCommand::Ls { prefix } => ls(&logs, prefix, printer).await,
            LogCommand::Show { log: Some(log) } => show(&logs, log, printer).await,
            LogCommand::Show { log: None } => nodes::status(&logs, printer).await,
            LogCommand::Scrub { wait } => nodes::scrub(&logs, *wait, printer).await,
            LogCommand::Trim { log, before, yes } => {
                if !yes {
                    confirm(&format!("Drop the events before {before} from the log {log}?"))?;
                }
                let first = logs.open(log).await?.trim(*before).await?;
                printer.record(&json!({ "log": log, "first": first }))
            }
            LogCommand::Set { log, replicas, retention, keep_all, work_queue } => {
                let limits =
                    [retention.keep_events, retention.keep_bytes, retention.keep.map(millis)];
                let [events, bytes, age_ms] = limits.map(|limit| limit.or(keep_all.then_some(0)));
                let is_work_queue = (*work_queue || *keep_all).then_some(*work_queue);
                if events.or(bytes).or(age_ms).is_some() || *work_queue {
                    logs.set_retention(
                        log,
                        net_redex::Retention { events, bytes, age_ms, is_work_queue },
                    )
                    .await?;
                }
                let Some(replicas) = replicas else { return Ok(()) };
                replicas::set(&logs, log, (*replicas).into(), printer).await
            }
            LogCommand::Move { log, from, to } => {
                replicas::move_one(mesh, log, [from, to], printer).await
            }
            LogCommand::Recover(options) => recover::run(mesh, options, printer).await,
            LogCommand::Rm { log, yes } => {
                if !yes {
                    confirm(&format!("Remove the log {log} with all its events?"))?;
                }
                let away = logs.remove(log).await?;
                if away > 0 {
                    printer.note(&format!(
                        "{away} replicas cannot be reached; they are removed when they return"
                    ));
                }
                Ok(())
            }
        }
    };
    if matches!(command, LogCommand::Append(_) | LogCommand::Consume(_)) {
        // They have work to do after a signal.
        return done.await;
    }
    tokio::select! {
        done = done => done,
        // Readers are stopped by people; all else has then not done what it was asked for.
        stopped = async {
            if matches!(command, LogCommand::Tail(_)) { until_stopped().await } else { aborted_by_signal().await }
        } => stopped,
    }
}

/// Prints a table of logs.
pub fn table(logs: &[LogSummary], printer: &Printer) -> Result<(), Failure> {
    // Only its id finds a log that has lost its name.
    let has_ids = logs.iter().any(|log| log.is_nameless);
    let layout = LOG.layout().listing(LOG.listed.len() + usize::from(has_ids));
    printer.result(&list_json(logs.iter().map(|log| LOG.json(log)).collect()), &Text::List(layout))
}

async fn ls(logs: &Logs, prefix: &str, printer: &Printer) -> Result<(), Failure> {
    // The mesh has logs of its own, which show if they are asked for.
    let is_shown = |name: &str| {
        name.starts_with(prefix) && (!name.starts_with(OWN) || prefix.starts_with(OWN))
    };
    let begun = Instant::now();
    let (found, doubt) = loop {
        // Without a majority for the list of names, the known logs still help with a repair.
        let ((mut found, _), doubt) = match logs.list().await {
            Err(doubt @ LogsError::Unreachable(_)) => (logs.list_known().await?, Some(doubt)),
            listed => (listed?, None),
        };
        found.retain(|log| is_shown(&log.manifest.name));
        let is_led = found.iter().all(|log| log.leader.is_some());
        if is_led || doubt.is_some() || begun.elapsed() > ELECTION_TIME.0 {
            break (found, doubt);
        }
        sleep(ELECTION_TIME.1).await;
    };
    if doubt.is_none() || !found.is_empty() {
        table(&found, printer)?;
    }
    if let Some(doubt) = doubt {
        return Err(doubt.into());
    }
    let Some(log) = found.iter().find(|log| log.leader.is_none()) else { return Ok(()) };
    let message = format!(
        "cannot tell how many events the logs without a leader have. See why with: aspen log show {}",
        log.manifest.name
    );
    Err(Failure::new(Exit::NotConnected, message))
}

async fn create(logs: &Logs, options: &CreateLog, printer: &Printer) -> Result<(), Failure> {
    let settings = Settings {
        replicas: options.replicas.unwrap_or_default().into(),
        min_in_sync: options.min_in_sync.unwrap_or_default().into(),
        keep_events: options.retention.keep_events.unwrap_or_default(),
        keep_bytes: options.retention.keep_bytes.unwrap_or_default(),
        keep_ms: options.retention.keep.map_or(0, millis),
        sync_ms: options.sync.map_or(0, millis),
    };
    let log = logs.create(&options.log, settings).await?;
    let found = match log.status().await {
        // Who may write a log may not always read it.
        Err(LogsError::Denied(_)) => return printer.record(&json!({ "log": log.name() })),
        found => found?,
    };
    let replicas = node_ids(&found.log.manifest.members);
    if options.replicas.is_none() && replicas.len() < 3 {
        let count = replicas.len();
        printer.note(&format!(
            "this log has {count} replicas, and accepts no events if one fails. It gets 3 when the mesh has 3 nodes"
        ));
    }
    printer.record(&json!({ "log": log.name(), "replicas": replicas }))
}

/// The log that events are appended to. It is created if it is missing.
async fn open_or_create(logs: &Logs, name: &str, printer: &Printer) -> Result<Log, Failure> {
    match logs.open(name).await {
        Err(LogsError::NotFound { .. }) => {
            let log = logs.open_or_create(name, Settings::default()).await?;
            printer.note(&format!("created the log {name}"));
            Ok(log)
        }
        found => Ok(found?),
    }
}

async fn append(logs: &Logs, options: &AppendLog, printer: &Printer) -> Result<(), Failure> {
    if options.id.is_some() && options.events.is_empty() && options.file.is_none() {
        return Err(Failure::usage("--id needs the events as arguments, or --file"));
    }
    let metadata = options.metadata.with_key(options.key.clone())?;
    let log = open_or_create(logs, &options.log, printer).await?;
    let mut first = None;
    let mut count = 0;
    let mut send = async |events: Vec<Bytes>| {
        let new = log.append_with(&metadata, options.id.as_deref(), events).await?;
        first.get_or_insert(new.first);
        count += new.next - new.first;
        Ok::<(), Failure>(())
    };
    let sent = async {
        if let Some(path) = &options.file {
            return send(vec![read_file(path, MAX_LOG_EVENT_BYTES)?.into()]).await;
        }
        if !options.events.is_empty() {
            let events = options.events.iter().map(|event| event.as_encoded_bytes().to_vec());
            return send(events.map(Bytes::from).collect()).await;
        }
        if stdin().is_terminal() {
            printer.progress("type one event per line; Ctrl-D ends");
        }
        let mut lines = stdin_lines(MAX_LOG_EVENT_BYTES);
        while let Some(line) = lines.recv().await {
            let mut line = Some(line);
            let mut events = Vec::new();
            let mut bytes = 0;
            let mut fault = None;
            while let Some(next) = line.take() {
                match next {
                    Ok(event) => {
                        bytes += event.len();
                        events.push(event.into());
                    }
                    Err(error) => fault = Some(unreadable("stdin", &error)),
                }
                if fault.is_none() && events.len() < MAX_LINES && bytes < 1 << 20 {
                    line = lines.try_recv().ok();
                }
            }
            send(events).await?;
            fault.map_or(Ok(()), Err)?;
        }
        Ok(())
    };
    let sent = tokio::select! {
        sent = sent => sent,
        stopped = aborted_by_signal() => stopped,
    };
    printer.record(&json!({ "log": log.name(), "appended": count, "first": first }))?;
    sent
}

async fn tail(logs: &Logs, options: &TailLog, printer: &Printer) -> Result<(), Failure> {
    let log = logs.open(&options.log).await?;
    let warn = async {
        sleep(ELECTION_TIME.0).await;
        if log.status().await.is_ok_and(|status| status.log.leader.is_none()) {
            printer.note("the log has no leader, so its newest events may be missing here");
        }
        std::future::pending().await
    };
    tokio::select! {
        done = print_events(&log, options, printer) => done,
        never = warn => never,
    }
}

async fn print_events(log: &Log, options: &TailLog, printer: &Printer) -> Result<(), Failure> {
    let from = match (options.from, options.since) {
        (Some(event), _) => Position::Event(event),
        (None, Some(time)) => Position::Time(net_clock::now().0.saturating_sub(millis(time))),
        (None, None) => Position::Last(options.last),
    };
    let mut events = if options.end { log.read(from).await? } else { log.tail(from) };
    let mut left = options.count.unwrap_or(u64::MAX);
    let mut expected = options.from;
    // The last events of a later moment may leave some out.
    let start =
        if let Position::Last(_) = from { Position::Time(net_clock::now().0) } else { from };
    let mut has_warned = false;
    while left > 0
        && let Some(event) = events.next().await
    {
        let event = match event {
            Err(error) if error.is_outage() && !options.end => {
                if !std::mem::replace(&mut has_warned, true) {
                    printer.warn(&format!("waiting for the log: {error}"));
                }
                sleep(ELECTION_TIME.0).await;
                events = log.tail(expected.map_or(start, Position::Event));
                continue;
            }
            event => event?,
        };
        has_warned = false;
        if expected.is_some_and(|expected| expected < event.follows) {
            printer.note(&format!("events before {} were dropped", event.follows));
        }
        if expected.is_some_and(|expected| expected < event.seq) && event.follows < event.seq {
            let first = event.follows;
            let last = event.seq - 1;
            printer.note(&format!("the log was recovered, and has no events {first} to {last}"));
        }
        expected = Some(event.seq + 1);
        if !options.subject.matches(event.metadata.as_deref()) {
            continue;
        }
        if !print_event(&event, printer)? {
            break;
        }
        left -= 1;
    }
    Ok(())
}

fn print_event(event: &Event, printer: &Printer) -> Result<bool, Failure> {
    let Event { seq, time, data, .. } = event;
    let mut value = json!({ "seq": seq, "time_ms": time.0, "event": text_or_base64(data) });
    crate::metadata::add_to(&mut value, event.metadata.as_deref());
    printer.event(data, &value)
}

/// Whether a replica has told how far it is.
fn is_read(replica: &ReplicaReport) -> bool {
    !matches!(replica.role.as_str(), "unreachable" | "damaged" | "moved")
}

async fn show(logs: &Logs, name: &str, printer: &Printer) -> Result<(), Failure> {
    let found = logs.status(name).await?;
    let end = found.log.leader.and(Some(found.log.next));
    let replicas = found.replicas.into_iter().map(|replica| (replica, end));
    let mut log = LOG.json(&found.log);
    let text = Text::Record(LOG.layout());
    if printer.is_json() || printer.is_csv() {
        log["replicas"] = replicas.map(|replica| REPLICA.json(&replica)).collect();
        return printer.result(&log, &text);
    }
    printer.result(&log, &text)?;
    printer.list(&REPLICA, replicas)
}
