//! Borrows the events of a consumer group.

use std::sync::Arc;
use std::time::Duration;

use net_redex::consumers::{Loan, Verdict};
use net_redex::{Event, Settings};
use tokio::time::Instant;

use super::{Batch, Delivery, Demand, Progress};
use crate::jetstream::backlog::Backlog;
use crate::jetstream::error::{JsError, JsResult};
use crate::jetstream::reads::Stored;
use crate::jetstream::stream::Opened;
use crate::session::Session;

/// Time for which a reader keeps the limits of its log.
const SETTINGS_AGE: Duration = Duration::from_secs(5);

pub(in crate::jetstream) struct GroupReader {
    session: Arc<Session>,
    log: Arc<Opened>,
    name: String,
    /// The notes of the group in the last batch.
    notes: String,
    backlog: Arc<tokio::sync::Mutex<Backlog>>,
    settings: Option<(Instant, Settings)>,
}

impl GroupReader {
    pub(in crate::jetstream) fn new(session: Arc<Session>, log: Arc<Opened>, name: &str) -> Self {
        let backlog = log.backlog(name);
        Self { session, log, name: name.to_owned(), notes: String::new(), backlog, settings: None }
    }

    pub(super) async fn take(
        &mut self,
        Demand { count, wait, is_immediate }: Demand,
    ) -> JsResult<Batch> {
        // Messages that went back must come again before later ones.
        self.session.jetstream.earlier_writes().await;
        let mut until = None;
        if is_immediate {
            let extent = self.log.extent(&self.session.server).await?;
            // A group that is behind an empty log reads no further.
            until = Some(if extent.log.first < extent.end { extent.end } else { 0 });
        }
        let settings = self.settings().await?;
        let log = &self.log.log;
        let borrowed = log.borrow_events(&self.name, count, wait, until).await?;

        if borrowed.events.is_empty() {
            return Ok(Batch::empty(borrowed.is_drained));
        }
        let end = log.end().await?;
        let filter = borrowed.subject.parse().map_err(JsError::invalid)?;
        let unread =
            self.backlog.lock().await.count(&self.log, &filter, (borrowed.next, end), true).await?;
        let is_drained = unread == 0 && borrowed.is_drained;

        let mut events = borrowed.events;
        let now_ms = self.session.server.site.member.wall().0;
        let is_expired = |(event, _): &mut (Event, u32)| {
            (1..end - event.seq).contains(&settings.keep_events)
                || (1..now_ms.saturating_sub(event.time.0)).contains(&settings.keep_ms)
        };
        let trimmed =
            |(event, attempt): (Event, u32)| (Loan { seq: event.seq, attempt }, Verdict::Trimmed);
        let expired: Vec<_> = events.extract_if(.., is_expired).map(trimmed).collect();
        if !expired.is_empty() {
            log.settle_loans(&self.name, expired).await?;
        }
        let mut pending = unread
            + borrowed.undelivered
            + events.iter().filter(|(_, attempt)| *attempt == 1).count() as u64;
        let first_seq = borrowed.deliveries + 1 - events.len() as u64;
        let deliver = |((event, attempt), consumer_seq): ((Event, u32), u64)| {
            pending -= u64::from(attempt == 1);
            let progress = Progress { stream_seq: event.seq + 1, consumer_seq, pending };
            Delivery { message: Stored::of(&self.log, event), attempt, progress }
        };
        let deliveries = events.into_iter().zip(first_seq..).map(deliver).collect();
        let is_new = std::mem::replace(&mut self.notes, borrowed.notes) != self.notes;
        Ok(Batch { deliveries, is_drained, notes: is_new.then(|| self.notes.clone()) })
    }

    /// The limits of the log. It drops old events only now and then, so the reader skips them itself.
    async fn settings(&mut self) -> JsResult<Settings> {
        if let Some((_, known)) =
            self.settings.as_ref().filter(|(at, _)| at.elapsed() < SETTINGS_AGE)
        {
            return Ok(known.clone());
        }
        let settings = self.log.log.summary().await?.manifest.settings;
        self.settings = Some((Instant::now(), settings.clone()));
        Ok(settings)
    }
}
