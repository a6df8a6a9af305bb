//! Events that are appended to a log. The cursor has the log's id, since a new log may get the name.

use std::convert::Infallible;

use aspen_api::ApiError;
use aspen_hooks::EventType;
use aspen_part::Site;
use net_redex::{Logs, LogsError, Position};
use serde_json::json;

use crate::event::{Event, Origin, add_value};
use crate::feed::{Feed, damaged};
use crate::rows::SourcePosition;
use crate::{ApiResult, invalid, unavailable};

fn logs(site: &Site) -> Logs {
    Logs::through(&site.mesh, site.mesh.node_id())
}

fn failed(error: LogsError) -> ApiError {
    match error {
        LogsError::Name(_) => invalid(error.to_string()),
        LogsError::NotFound { name } => {
            unavailable(format!("no log is called {name}; the hook continues once it is created"))
        }
        _ => unavailable(format!("cannot read the log: {error}")),
    }
}

pub(super) async fn end(site: &Site, name: &str) -> ApiResult<SourcePosition> {
    match logs(site).open(name).await {
        Ok(log) => Ok(SourcePosition::Log {
            id: log.id().to_owned(),
            next: log.end().await.map_err(failed)?,
        }),
        Err(LogsError::NotFound { .. }) => Ok(SourcePosition::Log { id: String::new(), next: 0 }),
        Err(error) => Err(failed(error)),
    }
}

pub(super) async fn follow(mut feed: Feed, name: &str) -> ApiResult<Infallible> {
    let log = logs(&feed.site).open(name).await.map_err(failed)?;
    let SourcePosition::Log { id, next } = &feed.cursor.position else { return Err(damaged()) };
    let mut next = if id == log.id() { *next } else { 0 };
    let id = log.id().to_owned();
    let mut tail = log.tail(Position::Event(next));
    feed.health.set_problem(None);
    while let Some(entries) = tail.next_batch().await {
        let mut events = Vec::new();
        for entry in entries.map_err(failed)? {
            if entry.follows > next {
                let last = entry.follows - 1;
                feed.note_gap(&format!(
                    "the log dropped its events {next} to {last} before the hook had read them"
                ));
            }
            next = entry.seq + 1;
            let mut data = json!({ "log": name, "seq": entry.seq });
            add_value(&mut data, &entry.data);
            events.push(Event {
                kind: EventType::LogAppended,
                origin: Origin::Cluster,
                // Two restores of one backup give the same numbers to different events.
                position: format!("{id}-{}-{:x}", entry.seq, entry.time.0),
                subject: Some(name.as_bytes().to_vec()),
                time_ms: entry.time.0,
                data,
            });
        }
        feed.submit(events).await?;
        feed.save(SourcePosition::Log { id: id.clone(), next }).await?;
    }
    Err(unavailable("the log has stopped sending events"))
}
