//! Appends many events in order with one request, each with its own metadata, id and condition.
//!
//! Invariant: an event is sent alone, with the usual retries, whenever the leader is in doubt. Its id keeps it
//! from being stored twice.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use net_wire::envelope::Metadata;

use crate::limits::MAX_GROUPED_BYTES;
use crate::log::{hashed_id, random_id};
use crate::protocol::{Append, LogsResult};
use crate::store::Store;
use crate::{Appended, Log, LogsError};

/// The method of the service for logs.
pub(crate) const METHOD: &str = "append-each";

/// An event for [`Log::append_each`].
#[derive(Clone, Debug, Default)]
pub struct NewEvent {
    /// Its subject, key and headers. They must pass [`Metadata::validate`].
    pub metadata: Metadata,
    /// Its data.
    pub data: Bytes,
    /// An id as in [`Log::append_with`], and the time for which an earlier event with this id counts.
    pub id: Option<(String, Duration)>,
    /// Where the log must end, as in [`Log::append_at`].
    pub at: Option<u64>,
}

impl Log {
    /// Appends events in their order, and returns the result of each. They share requests and syncs, so this
    /// is much faster than one call after the other. Together they may have up to 8 MiB.
    #[net_task::boxed]
    pub async fn append_each(&self, events: Vec<NewEvent>) -> Vec<Result<Appended, LogsError>> {
        let mut results = Vec::with_capacity(events.len());
        let mut rest = self.to_appends(events);
        while !rest.is_empty() {
            let mut answers = self.try_together(rest.make_contiguous()).await;
            if answers.is_empty() {
                let answer = self.logs.append(rest[0].clone()).await;
                // Each further append would wait just as long.
                let count =
                    if answer.as_ref().is_err_and(LogsError::is_outage) { rest.len() } else { 1 };
                answers = vec![answer; count];
            }
            for (answer, append) in answers.into_iter().zip(std::iter::from_fn(|| rest.pop_front()))
            {
                results.extend((0..append.events.len() as u64).map(|offset| {
                    let appended = answer.clone()?;
                    let first = appended.first + offset;
                    Ok(Appended { first, next: first + 1, ..appended })
                }));
            }
        }
        results
    }

    /// Neighbouring events without an id or a condition share an entry.
    fn to_appends(&self, events: Vec<NewEvent>) -> VecDeque<Append> {
        let mut appends = VecDeque::<Append>::new();
        let mut space = 0;
        for NewEvent { metadata, data, id, at } in events {
            let event = metadata.wrap(data);
            let bytes = event.len() + 1;
            let is_plain = id.is_none() && at.is_none();
            if let Some(last) = appends.back_mut().filter(|_| is_plain && bytes <= space) {
                last.events.push(event);
                space -= bytes;
                continue;
            }
            space = if is_plain { MAX_GROUPED_BYTES.saturating_sub(bytes) } else { 0 };
            let id_window_ms =
                id.as_ref().map_or(0, |(_, window)| window.as_millis().max(1) as u64);
            let id = id.map_or_else(random_id, |(id, _)| hashed_id(&id));
            appends.push_back(Append { at, id_window_ms, ..self.to_append(id, vec![event]) });
        }
        appends
    }

    /// Asks the known leader once. Returns the final answers, which are those of the first appends.
    async fn try_together(&self, appends: &[Append]) -> Vec<LogsResult<Appended>> {
        if appends.len() < 2 || self.logs.gate.is_some() {
            return Vec::new();
        }
        let route = self.logs.locate(self.name(), self.id()).await;
        let Some(leader) = route.ok().and_then(|route| route.leader) else { return Vec::new() };
        let answers = match self.logs.store().filter(|store| store.own() == leader) {
            Some(store) => append_here(&store, appends.to_vec()).await,
            None => self.logs.ask_replica(leader, METHOD, &appends).await,
        };
        let needs_retry =
            |error: &LogsError| error.is_outage() || matches!(error, LogsError::NotFound { .. });
        let answers = answers.unwrap_or_default().into_iter();
        answers.take_while(|answer| !answer.as_ref().is_err_and(needs_retry)).collect()
    }
}

/// Gives appends to a replica of this node in their order, and then waits for all.
pub(crate) async fn append_here(
    store: &Store,
    appends: Vec<Append>,
) -> LogsResult<Vec<LogsResult<Appended>>> {
    let Some(first) = appends.first() else { return Ok(Vec::new()) };
    let held = store.find(&first.log, &first.log_id)?;
    let replica = held.running()?;
    if crate::admin::is_system(&replica.manifest().name) {
        // Their events need further checks, which a single append gets.
        return Ok(Vec::new());
    }
    let mut pending = Vec::with_capacity(appends.len());
    for append in appends {
        pending.push(replica.submit(append).await);
    }
    let mut answers = Vec::with_capacity(pending.len());
    for submitted in pending {
        answers.push(match submitted {
            Ok(answer) => answer.await.unwrap_or(Err(LogsError::Stopping)),
            Err(error) => Err(error),
        });
    }
    Ok(answers)
}
