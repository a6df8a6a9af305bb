//! Follows a log: a stream of its existing and future events.
//!
//! Invariants:
//! - Events arrive in order and once each, even if replicas fail.
//! - Events that were trimmed before they were read are skipped. [`Event::follows`] shows the gap.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_core::Stream;
use futures_util::stream::unfold;
use net_node::{NodeId, RpcError, RpcStream};
use net_types::{UnixMillis, lock};
use net_wire::envelope::{self, Metadata};
use tokio::time::Instant;

use crate::loads::READER_BYTES;
use crate::logs::Logs;
use crate::names::NAMES;
use crate::protocol::{Follow, LogsResult, Page, Position};
use crate::routing::away;
use crate::store::{Reader, id_bytes};
use crate::{ADMIN_LOG, LogsError, batch, gateway};

/// Time between two attempts to find a replica.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Time after which a reader hears that no replica answers.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(10);
/// A refusal within this time after a renewal of the access is final.
const RENEWAL_PAUSE: Duration = Duration::from_secs(1);
/// Attempts after which the replicas are searched again: other nodes may have taken the log.
const ATTEMPTS_PER_SEARCH: u32 = 5;
/// Round trips that differ by less are equal, and the leader is read then: it has each event first.
const SAME_DISTANCE: Duration = Duration::from_millis(2);

/// An event of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Its sequence number.
    pub seq: u64,
    /// The sequence number after the previous event. It is less than `seq` only after a recovery, which leaves
    /// numbers unused. If it is above a reader's position, the log has dropped the events between.
    pub follows: u64,
    /// When it was appended, by the clock of the leader. Times of a log never fall.
    pub time: UnixMillis,
    /// What was appended.
    pub data: Bytes,
    /// Its subject, key and headers, if it has any.
    pub metadata: Option<Arc<Metadata>>,
}

/// Where pages come from.
enum Source {
    /// The own node's replica.
    Here(Reader),
    /// A node that has the log, or finds it.
    Elsewhere(NodeId, RpcStream<LogsResult<Page>>),
}

impl Source {
    /// What the source says; the outer error if it was lost.
    async fn next(&mut self, logs: &Logs) -> LogsResult<LogsResult<Option<Page>>> {
        let (node, stream) = match self {
            Self::Here(reader) => return Ok(reader.next().await),
            Self::Elsewhere(node, stream) => (*node, stream),
        };
        // A node that dies ends no stream. Another replica has the next events.
        let next = match &logs.gate {
            Some(gate) => gate.while_at(node, stream.next()).await,
            None => logs.node.while_alive(node, stream.next()).await,
        };
        match next {
            Some(Some(answer)) => Ok(answer?.map(Some)),
            Some(None) => Ok(Ok(None)),
            None => Err(LogsError::Unreachable(format!("the node {node} was lost"))),
        }
    }
}

/// Pages of a log, from any replica.
pub(crate) struct Pages {
    logs: Logs,
    /// What is asked for next.
    follow: Follow,
    source: Option<Source>,
    attempts: u32,
    /// When the first of these attempts failed.
    failing_since: Option<Instant>,
    /// When the gate last renewed the access.
    renewed: Option<Instant>,
    has_read: bool,
    /// Whether the own node had no replica when the source was chosen.
    lacked_replica: bool,
    /// Whether the reader waits for the end of an outage, however long that takes.
    outlasts_outages: bool,
}

impl Pages {
    pub(crate) fn new(logs: Logs, follow: Follow) -> Self {
        let is_routed = logs.gate.is_some();
        let follow = Follow { is_routed, ..follow };
        Self {
            logs,
            follow,
            source: None,
            attempts: 0,
            failing_since: None,
            renewed: None,
            has_read: false,
            lacked_replica: false,
            outlasts_outages: false,
        }
    }

    async fn open(&mut self) -> LogsResult<Source> {
        let peer = match &self.logs.gate {
            Some(gate) => gate.node(),
            None => {
                self.lacked_replica = self.logs.store().is_some() && !self.has_replica();
                if self.attempts == 0
                    && let Some(store) = self.logs.store()
                    && let Ok(reader) = gateway::read(&store, &self.follow).await
                {
                    return Ok(Source::Here(reader));
                }
                // Another one each time.
                let Follow { log, log_id, .. } = &self.follow;
                let mut replicas = self.logs.locate(log, log_id).await?.candidates();
                replicas.retain(|replica| self.logs.is_present(*replica));
                self.nearest_first(&mut replicas);
                let next = self.attempts as usize % replicas.len().max(1);
                *replicas.get(next).ok_or_else(|| away(log))?
            }
        };
        let stream = self.logs.stream_client(peer).server_stream("follow", &self.follow).await;
        Ok(Source::Elsewhere(peer, stream?))
    }

    fn has_replica(&self) -> bool {
        let held = self.logs.store().and_then(|store| store.get(&id_bytes(&self.follow.log_id)?));
        held.is_some_and(|held| held.running().is_ok_and(|handle| !handle.is_late()))
    }

    /// Puts the nearest replica before the leader, if it is clearly nearer.
    fn nearest_first(&self, replicas: &mut [NodeId]) {
        let peers = self.logs.node.peers();
        let distance = |node: &NodeId| {
            let (_, peer) = peers.iter().find(|(id, peer)| id == node && !peer.is_silent)?;
            Some(peer.least_rtt)
        };
        let distances: Vec<_> = replicas.iter().map(distance).collect();
        if let Some(nearest) = clearly_nearest(&distances) {
            replicas[..=nearest].rotate_right(1);
        }
    }

    /// Counts a page for the log's placement, and changes to a replica that has moved to this node.
    fn note_read(&mut self, page: &Page) {
        // All nodes follow these logs.
        if self.logs.registry.is_some() && ![NAMES, ADMIN_LOG].contains(&&*self.follow.log) {
            let bytes: usize = page.entries.iter().map(Bytes::len).sum();
            let bytes = bytes as u64 + if self.has_read { 0 } else { READER_BYTES };
            lock(&self.logs.placing).count_read(&self.follow.log_id, bytes);
        }
        if self.lacked_replica && self.has_replica() {
            self.source = None;
        }
    }

    /// The next events, once there are any, or `None` after the last that was asked for.
    pub(crate) async fn next(&mut self) -> LogsResult<Option<Page>> {
        loop {
            let asked = Instant::now();
            let next = match &mut self.source {
                Some(source) => {
                    let next = tokio::select! {
                        biased;
                        next = source.next(&self.logs) => next,
                        error = self.logs.replaced(&self.follow) => return Err(error),
                    };
                    // A replica that had no events for a long time did not fail meanwhile.
                    self.failing_since.take_if(|_| asked.elapsed() > UNREACHABLE_TIMEOUT);
                    match next {
                        // The gate has applied the timeout. A reader that is under way waits for the log's
                        // return.
                        Ok(Err(error @ LogsError::Unreachable(_)))
                            if self.logs.gate.is_some()
                                && !self.has_read
                                && !self.outlasts_outages =>
                        {
                            return Err(error);
                        }
                        next => next.and_then(|answer| answer),
                    }
                }
                None => match self.open().await {
                    Ok(source) => {
                        self.source = Some(source);
                        continue;
                    }
                    Err(error) => Err(error),
                },
            };
            let error = match next {
                Ok(Some(page)) => {
                    self.note_read(&page);
                    (self.attempts, self.failing_since, self.has_read) = (0, None, true);
                    if let Some(last) = page.entries.last() {
                        let head = batch::Head::decode(last)
                            .map_err(|error| LogsError::Storage(error.to_string()))?;
                        self.follow.from = Position::Event(head.end().max(page.from));
                    }
                    return Ok(Some(page));
                }
                Ok(None) if self.follow.until.is_some() => return Ok(None),
                Ok(None) => RpcError::Transport.into(),
                Err(error) => error,
            };
            self.source = None;
            self.fail(error).await?;
        }
    }

    /// Waits before another replica is tried, unless that is pointless.
    async fn fail(&mut self, error: LogsError) -> Result<(), LogsError> {
        self.attempts += 1;
        let is_over =
            self.failing_since.get_or_insert_with(Instant::now).elapsed() > UNREACHABLE_TIMEOUT;
        let Follow { log, log_id, .. } = &self.follow;
        let has_moved = matches!(error, LogsError::NotFound { .. }) && self.logs.gate.is_none();
        if has_moved || self.attempts.is_multiple_of(ATTEMPTS_PER_SEARCH) {
            self.logs.forget(log_id);
        }
        let error = if has_moved {
            self.logs.locate(log, log_id).await.err().unwrap_or_else(|| away(log))
        } else {
            error
        };
        let error = match (&error, &self.logs.gate) {
            (LogsError::Denied(_), Some(gate))
                if self.renewed.is_none_or(|at| at.elapsed() > RENEWAL_PAUSE) =>
            {
                match gate.renew().await {
                    Ok(true) => {
                        self.renewed = Some(Instant::now());
                        return Ok(());
                    }
                    renewed => renewed.err().unwrap_or(error),
                }
            }
            _ => error,
        };
        let may_wait = if self.outlasts_outages {
            error.is_outage()
        } else {
            error.is_transient() && !is_over
        };
        if !may_wait {
            self.logs.forget(log_id);
            return Err(error);
        }
        tokio::time::sleep(RETRY_DELAY).await;
        Ok(())
    }
}

/// The position of the shortest round trip, if it is clearly shorter than the first one.
fn clearly_nearest(distances: &[Option<Duration>]) -> Option<usize> {
    let first = (*distances.first()?)?;
    let known = distances.iter().enumerate().filter_map(|(at, distance)| Some(((*distance)?, at)));
    known.min().filter(|(least, _)| *least + SAME_DISTANCE < first).map(|(_, at)| at)
}

/// The existing and future events of a log. Ends after an error.
pub struct Tail {
    pages: Pin<Box<dyn Stream<Item = LogsResult<Page>> + Send>>,
    ready: VecDeque<Event>,
    is_over: bool,
    /// For a reader that must hear of lost events: the log's name, and the reader's position.
    watched: Option<(String, u64)>,
}

impl Tail {
    pub(crate) fn new(logs: Logs, follow: Follow) -> Self {
        Self::of(Pages::new(logs, follow))
    }

    pub(crate) fn through_outages(logs: Logs, follow: Follow) -> Self {
        Self::of(Pages { outlasts_outages: true, ..Pages::new(logs, follow) })
    }

    fn of(pages: Pages) -> Self {
        let pages = unfold(pages, async |mut pages| {
            let page = pages.next().await.transpose()?;
            Some((page, pages))
        });
        Self { pages: Box::pin(pages), ready: VecDeque::new(), is_over: false, watched: None }
    }

    /// Fails with [`LogsError::Lost`] once the log lacks events before the reader's position.
    pub(crate) fn watch_for_loss(self, name: &str, next: u64) -> Self {
        Self { watched: Some((name.to_owned(), next)), ..self }
    }

    fn take(&mut self, page: &Page) -> Result<(), LogsError> {
        for entry in &page.entries {
            let (head, events) =
                batch::decode(entry).map_err(|error| LogsError::Storage(error.to_string()))?;
            if let Some((name, next)) = &mut self.watched {
                if head.has_lost(*next) {
                    return Err(LogsError::Lost { name: name.clone(), from: head.follows });
                }
                *next = head.end().max(*next);
            }
            let events = (head.first..).zip(events).filter(|(seq, _)| *seq >= page.from);
            self.ready.extend(events.map(|(seq, data)| {
                let follows = if seq == head.first { head.follows } else { seq };
                let (metadata, data) = envelope::open(data);
                Event { seq, follows, time: head.time, data, metadata }
            }));
        }
        Ok(())
    }

    /// Waits for events, unless some are ready or there will be none.
    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), LogsError>> {
        while self.ready.is_empty() && !self.is_over {
            let page = ready!(self.pages.as_mut().poll_next(cx));
            let taken = page.transpose().and_then(|page| match page {
                Some(page) => self.take(&page),
                None => {
                    self.is_over = true;
                    Ok(())
                }
            });
            if let Err(error) = taken {
                self.is_over = true;
                return Poll::Ready(Err(error));
            }
        }
        Poll::Ready(Ok(()))
    }

    /// The next event, once there is one.
    pub async fn next(&mut self) -> Option<Result<Event, LogsError>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// The next events, as many as have come, or `None` at the end.
    pub async fn next_batch(&mut self) -> Option<Result<VecDeque<Event>, LogsError>> {
        if let Err(error) = poll_fn(|cx| self.poll_ready(cx)).await {
            return Some(Err(error));
        }
        let events = std::mem::take(&mut self.ready);
        (!events.is_empty()).then_some(Ok(events))
    }
}

impl Stream for Tail {
    type Item = Result<Event, LogsError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Err(error) = ready!(self.poll_ready(cx)) {
            return Poll::Ready(Some(Err(error)));
        }
        Poll::Ready(self.ready.pop_front().map(Ok))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_is_read_unless_another_replica_is_clearly_nearer() {
        let ms = |ms| Some(Duration::from_millis(ms));
        assert_eq!(clearly_nearest(&[ms(80), None, ms(30), ms(3)]), Some(3));
        assert_eq!(clearly_nearest(&[ms(2), ms(1)]), None);
    }
}
