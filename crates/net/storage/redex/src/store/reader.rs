//! Reads the committed events of a local replica, and waits for new events.
//!
//! Invariant: a waiting reader has no timer, and does not wake its log.

use std::ops::Range;

use net_log::{Log, LogEntry};
use tokio::sync::watch;

use super::disk::Done;
use super::handle::View;
use crate::LogsError;
use crate::protocol::{Page, Position};
use crate::seek::{first_event, floor, head_of, locate, newest, next_event, since, start};

/// Bytes of events in one page, beyond its first entry.
const PAGE_BYTES: usize = 256 << 10;

/// Sends readers to other replicas while this one takes no events.
fn check_free_space(view: &View) -> Result<(), LogsError> {
    if view.is_full && view.manifest.members.len() > 1 {
        Err(LogsError::Storage("the disk of this replica is full".to_owned()))
    } else {
        Ok(())
    }
}

/// Reads committed events, and waits for more.
pub(crate) struct Reader {
    log: Log<Done>,
    view: watch::Receiver<View>,
    /// Index of the next entry.
    at: u64,
    /// Sequence number of the next event.
    next: u64,
    until: u64,
}

/// Reads without holding up others, if the events are not in memory.
pub(crate) async fn read(
    log: &Log<Done>,
    range: Range<u64>,
    bytes: usize,
) -> Result<Vec<LogEntry>, LogsError> {
    if log.is_in_memory(range.start) {
        return Ok(log.read(range, bytes)?);
    }
    let log = log.clone();
    run_blocking(move || Ok(log.read(range, bytes)?)).await
}

/// Does work that may wait for the disk on a thread of its own.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, LogsError> + Send + 'static,
) -> Result<T, LogsError> {
    let done = net_task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(LogsError::Storage(error.to_string())))
}

impl Reader {
    pub(crate) async fn new(
        log: Log<Done>,
        view: watch::Receiver<View>,
        from: Position,
        until: Option<u64>,
    ) -> Result<Self, LogsError> {
        check_free_space(&view.borrow())?;
        let committed = view.borrow().committed;
        let searched = log.clone();
        let find = move |searched: &Log<Done>| {
            let next = match from {
                Position::Start => return Ok((start(searched), first_event(searched)?)),
                Position::Event(event) => event,
                Position::Last(count) => {
                    // Events after `until` are not read, and do not count.
                    let end = until.map_or(Ok(committed), |it| locate(searched, committed, it))?;
                    return newest(searched, end, count);
                }
                Position::Time(time) => {
                    let at = since(searched, committed, time)?;
                    return Ok((at, next_event(searched, at)?));
                }
            };
            Ok((locate(searched, committed, next)?, next))
        };
        let ((at, next), floor) =
            run_blocking(move || Ok((find(&searched)?, floor(&searched)?))).await?;
        let next = next.max(floor);
        Ok(Self { log, view, at, next, until: until.unwrap_or(u64::MAX) })
    }

    /// The next events, once there are any, or `None` at the end of what is to be read. Fails when this node
    /// holds the log no more.
    pub(crate) async fn next(&mut self) -> Result<Option<Page>, LogsError> {
        while self.next < self.until {
            let committed = {
                let view = self.view.borrow_and_update();
                if let Some(fault) = &view.fault {
                    // Another replica has the events.
                    return Err(LogsError::Storage(fault.clone()));
                }
                if let Some(fault) = view.quota_fault.as_ref().filter(|_| self.at >= view.committed)
                {
                    return Err(LogsError::Storage(fault.clone()));
                }
                view.committed
            };
            if self.at >= committed {
                check_free_space(&self.view.borrow())?;
                self.view.changed().await.map_err(|_| LogsError::Stopping)?;
                continue;
            }
            let entries = read(&self.log, self.at..committed, PAGE_BYTES).await?;
            let Some(last) = entries.last() else {
                // They were dropped meanwhile.
                self.at = self.at.max(start(&self.log));
                continue;
            };
            self.at = last.id.index + 1;
            let from = self.next;
            let last = head_of(last)?;
            self.next = from.max(last.end());
            // A leader's first entry has no events, and a reader may begin further on. A reader of lost events
            // must not wait for the next event to hear of the loss.
            if last.end() > from || last.has_lost(from) {
                let entries = entries.into_iter().map(|entry| entry.payload).collect();
                return Ok(Some(Page { from, entries }));
            }
        }
        Ok(None)
    }
}
