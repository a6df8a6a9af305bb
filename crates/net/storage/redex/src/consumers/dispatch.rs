//! What a coordinator keeps in memory for one group: its consumers, their waiting requests, and its reader.
//!
//! Leases and waits count ticks and not time. So a coordinator that has stalled takes no consumer for dead.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::task::{Context, Poll};
use std::time::{Duration, UNIX_EPOCH};

use futures_util::StreamExt;
use net_node::{SubjectFilter, spans};
use net_wire::envelope;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::group::Group;
use super::protocol::{Batch, Borrow, Fetch, GroupOptions, GroupStatus, Outcome, Reply, Stored};
use super::work_queue::{Finished, Progress, WorkQueue};
use crate::limits::{
    CONSUMER_LEASE, GROUP_CACHE_BYTES, MAX_ACK_TIMEOUTS, MAX_FETCH_EVENTS, MAX_GROUP_MEMBERS,
    MAX_GROUP_NOTES_BYTES, MAX_UNACKNOWLEDGED,
};
use crate::protocol::LogsResult;
use crate::{Event, Log, LogsError, Tail};

pub(super) const TICK: Duration = Duration::from_millis(500);
const LEASE_TICKS: u128 = CONSUMER_LEASE.as_millis() / TICK.as_millis();
/// A request waits for events for so many ticks, well below the timeout of a call between nodes.
const WAIT_TICKS: u128 = 5;

pub(super) type Responder = oneshot::Sender<LogsResult<Reply>>;
/// Replies that are sent once the state is stored.
pub(super) type Replies = Vec<(Responder, LogsResult<Reply>)>;

#[derive(Default)]
struct Member {
    round: u64,
    silent_ticks: u128,
    /// A consumer that has left stays for a lease, so that its late requests are recognized.
    has_left: bool,
}

/// A group with its consumers.
pub(super) struct Dispatcher {
    pub(super) group: Group,
    filter: SubjectFilter,
    members: BTreeMap<u64, Member>,
    waiting: VecDeque<(Fetch, Responder)>,
    /// Requests to borrow events, each with the end of its wait.
    borrowers: VecDeque<(Borrow, Instant, Responder)>,
    /// Ticks since a consumer was last in touch.
    idle_ticks: u128,
    /// Whether events were borrowed within the last lease.
    has_borrowers: bool,
    tail: Option<Tail>,
    cache: BTreeMap<u64, Stored>,
    cache_bytes: usize,
}

impl Dispatcher {
    pub(super) fn new(group: Group) -> LogsResult<Self> {
        Ok(Self {
            filter: group.header.subject.parse()?,
            members: group.holders().map(|member| (member, Member::default())).collect(),
            group,
            waiting: VecDeque::new(),
            borrowers: VecDeque::new(),
            idle_ticks: 0,
            has_borrowers: false,
            tail: None,
            cache: BTreeMap::new(),
            cache_bytes: 0,
        })
    }

    pub(super) fn consumers(&self) -> usize {
        self.members.values().filter(|member| !member.has_left).count()
    }

    pub(super) fn status(&self, name: &str) -> GroupStatus {
        self.group.status(name, self.consumers() + self.borrowers.len())
    }

    pub(super) fn progress(&self) -> Progress {
        Progress {
            filter: self.filter.clone(),
            start: self.group.header.start,
            acknowledged: self.group.acknowledged(),
        }
    }

    pub(super) fn finished(&self) -> Finished {
        Finished {
            filter: self.filter.clone(),
            read: self.group.header.start..self.group.header.next,
            except: self.group.unacknowledged(),
        }
    }

    /// Moves past events that a work queue has dropped. They were not for this group, so they are no loss.
    pub(super) fn pass(&mut self, dropped: &Range<u64>) {
        if dropped.contains(&self.group.header.next) {
            self.group.header.next = dropped.end;
            self.tail = None;
        }
    }

    /// Whether the group has been idle for longer than its settings allow.
    pub(super) fn has_expired(&self) -> bool {
        let timeout_ms = u128::from(self.group.header.idle_timeout_ms);
        timeout_ms > 0 && self.idle_ticks.saturating_sub(1) * TICK.as_millis() >= timeout_ms
    }

    pub(super) fn configure(&mut self, options: GroupOptions) -> LogsResult<()> {
        if options.notes.as_ref().is_some_and(|notes| notes.len() > MAX_GROUP_NOTES_BYTES)
            || options.ack_timeouts_ms.as_ref().is_some_and(|all| all.len() > MAX_ACK_TIMEOUTS)
        {
            return Err(LogsError::Settings(format!(
                "a group has at most {MAX_GROUP_NOTES_BYTES} bytes of settings, and {MAX_ACK_TIMEOUTS} timeouts"
            )));
        }
        self.idle_ticks = 0;
        if let Some(subject) = options.subject.filter(|it| it != self.filter.as_str()) {
            // The other consumers would silently miss their events.
            if self.consumers() > 0 || (self.has_borrowers && options.notes.is_none()) {
                return Err(LogsError::Settings(format!(
                    "the group has consumers with the subject filter {:?}. Use another group for {subject:?}, or \
                     stop these consumers first",
                    self.filter.as_str()
                )));
            }
            self.filter = subject.parse()?;
            self.group.header.subject = subject;
            self.group.header.start = self.group.header.next;
        }
        let header = &mut self.group.header;
        header.max_attempts = options.max_attempts.unwrap_or(header.max_attempts);
        header.backoff_ms = options.backoff_ms.unwrap_or(header.backoff_ms);
        header.max_backoff_ms = options.max_backoff_ms.unwrap_or(header.max_backoff_ms);
        header.max_pending = options.max_pending.unwrap_or(header.max_pending);
        header.acks_earlier = options.acks_earlier.unwrap_or(header.acks_earlier);
        header.idle_timeout_ms = options.idle_timeout_ms.unwrap_or(header.idle_timeout_ms);
        if let Some(timeouts) = options.ack_timeouts_ms {
            header.ack_timeouts_ms = timeouts;
        }
        if let Some(notes) = options.notes {
            header.notes = notes;
        }
        Ok(())
    }

    pub(super) fn skip(&mut self, before: u64) {
        self.group.skip(before);
        self.close_reader();
    }

    pub(super) fn close_reader(&mut self) {
        self.tail = None;
        self.cache.clear();
        self.cache_bytes = 0;
    }

    pub(super) fn fetch(
        &mut self,
        fetch: Fetch,
        responder: Responder,
        now_ms: u64,
        replies: &mut Replies,
    ) {
        if self.members.len() >= MAX_GROUP_MEMBERS && !self.members.contains_key(&fetch.member) {
            self.members.retain(|_, member| !member.has_left);
            if self.members.len() >= MAX_GROUP_MEMBERS {
                let text = format!("a group has at most {MAX_GROUP_MEMBERS} consumers");
                return replies.push((responder, Err(LogsError::Settings(text))));
            }
        }
        let member = self.members.entry(fetch.member).or_default();
        if fetch.round >= member.round {
            *member = Member { round: fetch.round, silent_ticks: 0, has_left: fetch.is_leaving };
            self.end_waits(|member, _| member == fetch.member, replies);
            for receipt in self.group.held_after(fetch.member, fetch.received) {
                self.group.settle(receipt, Outcome::Release, now_ms);
            }
            if fetch.count > 0 {
                let count = fetch.count.min(MAX_FETCH_EVENTS);
                return self.waiting.push_back((Fetch { count, ..fetch }, responder));
            }
        }
        replies.push((responder, Ok(Reply::default())));
    }

    pub(super) fn borrow(&mut self, borrow: Borrow, responder: Responder, replies: &mut Replies) {
        (self.idle_ticks, self.has_borrowers) = (0, true);
        if self.borrowers.len() >= MAX_GROUP_MEMBERS {
            let text = format!("a group has at most {MAX_GROUP_MEMBERS} consumers");
            return replies.push((responder, Err(LogsError::Settings(text))));
        }
        let wait = Duration::from_millis(borrow.wait_ms).min(TICK * WAIT_TICKS as u32);
        let borrow = Borrow { count: borrow.count.clamp(1, MAX_FETCH_EVENTS), ..borrow };
        self.borrowers.push_back((borrow, Instant::now() + wait, responder));
    }

    /// When the first wait of a borrower ends.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.borrowers.iter().map(|(_, deadline, _)| *deadline).min()
    }

    /// Answers waiting requests without events. `is_over` gets the consumer and its ticks of silence.
    fn end_waits(&mut self, is_over: impl Fn(u64, u128) -> bool, replies: &mut Replies) {
        for (fetch, responder) in std::mem::take(&mut self.waiting) {
            if self
                .members
                .get(&fetch.member)
                .is_none_or(|it| is_over(fetch.member, it.silent_ticks))
            {
                replies.push((responder, Ok(Reply::default())));
            } else {
                self.waiting.push_back((fetch, responder));
            }
        }
    }

    pub(super) fn tick(&mut self, now_ms: u64, replies: &mut Replies) {
        self.members.values_mut().for_each(|member| member.silent_ticks += 1);
        self.end_waits(|_, ticks| ticks >= WAIT_TICKS, replies);
        for (member, _) in self.members.extract_if(.., |_, it| it.silent_ticks > LEASE_TICKS) {
            self.group.expire(member, now_ms);
        }
        let is_used = self.consumers() > 0 || !self.borrowers.is_empty() || self.group.has_loans();
        self.idle_ticks = if is_used { 0 } else { self.idle_ticks + 1 };
        self.has_borrowers &= self.idle_ticks <= LEASE_TICKS;
        if self.members.is_empty() && !self.has_borrowers {
            self.close_reader();
        }
    }

    /// Reads as many events as the waiting consumers want. Returns whether it has read any.
    pub(super) fn read(
        &mut self,
        log: &Log,
        queue: &WorkQueue,
        cx: &mut Context<'_>,
    ) -> LogsResult<bool> {
        let borrowed = self.borrowers.iter().map(|(borrow, ..)| borrow.count);
        let wanted: usize = self.waiting.iter().map(|(fetch, _)| fetch.count).chain(borrowed).sum();
        let mut count = 0;
        // The bound lets other requests pass while a filter skips events.
        while count < MAX_UNACKNOWLEDGED
            && self.group.has_capacity()
            && self.group.ready() < wanted
            && (self.group.ready() == 0 || self.cache_bytes < GROUP_CACHE_BYTES)
        {
            let tail =
                self.tail.get_or_insert_with(|| log.tail_through_outages(self.group.header.next));
            let Poll::Ready(event) = tail.poll_next_unpin(cx) else { break };
            self.add(event.ok_or(LogsError::Stopping)??, queue);
            count += 1;
        }
        Ok(count > 0)
    }

    fn add(&mut self, event: Event, queue: &WorkQueue) {
        let is_wanted =
            self.filter.matches(event.metadata.as_deref()) && !queue.is_finished(&event);
        let Event { seq, follows, time, data, metadata } = event;
        self.group.count_trimmed(follows.saturating_sub(self.group.header.next));
        self.group.header.next = seq + 1;
        if !is_wanted {
            return;
        }
        let key = metadata.as_ref().filter(|it| !it.key.is_empty()).map(|it| {
            let hash = blake3::hash(it.key.as_bytes());
            u64::from_le_bytes(std::array::from_fn(|at| hash.as_bytes()[at]))
        });
        let event = match metadata {
            Some(metadata) => metadata.wrap(data),
            None => data,
        };
        self.group.add(seq, key, event.len());
        if self.cache_bytes < GROUP_CACHE_BYTES {
            self.cache_bytes += event.len();
            self.cache.insert(seq, (time.0, event));
        }
    }

    /// Shares the ready events among the waiting consumers.
    pub(super) fn dispatch(&mut self, name: &str, now_ms: u64, replies: &mut Replies) {
        self.waiting.retain(|(_, responder)| !responder.is_closed());
        self.borrowers.retain(|(.., responder)| !responder.is_closed());
        while self.group.ready() > 0
            && let Some((fetch, responder)) = self.waiting.pop_front()
        {
            let fair_count =
                self.group.ready().div_ceil(self.waiting.len() + self.borrowers.len() + 1);
            let batch = self.group.assign(fetch.member, fetch.count.min(fair_count));
            let batch = self.with_events(name, batch);
            replies.push((responder, Ok(Reply { batch, ..Reply::default() })));
        }
        for left in (1..=self.borrowers.len()).rev() {
            let Some((borrow, deadline, responder)) = self.borrowers.pop_front() else { break };
            let count = borrow.count.min(self.group.lendable().div_ceil(left));
            let next = self.group.header.next;
            let is_drained =
                borrow.until.is_some_and(|until| next >= until || !self.group.has_capacity());
            if count == 0 && !is_drained && Instant::now() < deadline {
                self.borrowers.push_back((borrow, deadline, responder));
                continue;
            }
            let batch = self.group.lend(count, now_ms);
            let batch = self.with_events(name, batch);
            let undelivered = self.group.undelivered();
            let is_drained = self.group.lendable() == 0 && (is_drained || borrow.until.is_none());
            let subject = self.group.header.subject.clone();
            let notes = self.group.header.notes.clone();
            replies.push((
                responder,
                Ok(Reply {
                    batch,
                    next,
                    undelivered,
                    is_drained,
                    subject,
                    notes,
                    ..Reply::default()
                }),
            ));
        }
    }

    /// Adds the events that are in memory to a batch.
    fn with_events(&mut self, name: &str, mut batch: Batch) -> Batch {
        for (seq, _, stored) in &mut batch.events {
            *stored = self.cache.remove(seq);
            let Some((time_ms, event)) = stored else { continue };
            self.cache_bytes -= event.len();
            if spans::is_enabled()
                && let (Some(metadata), _) = envelope::open(event.clone())
                && let Some(parent) = metadata.header("traceparent")
            {
                let start = UNIX_EPOCH + Duration::from_millis(*time_ms);
                spans::record(parent, format!("wait for group {name}"), start, None);
            }
        }
        batch
    }
}
