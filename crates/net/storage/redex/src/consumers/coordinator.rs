//! The task that serves all consumer groups of one log, on the leader of their state log.
//!
//! It starts with the first request, and ends when it is idle, fails, or no longer leads. Each round handles
//! all queued requests, and stores their changes with one append.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Mutex;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use net_node::wall_clock;
use net_types::lock;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use super::dispatch::{Dispatcher, Replies, Responder, TICK};
use super::group::Group;
use super::protocol::{Action, GroupOptions, Receipt, Reply, Request};
use super::state::{Change, StateLog};
use super::state_log;
use super::work_queue::WorkQueue;
use crate::limits::{
    MAX_FETCH_BYTES, MAX_GROUP_NAME_BYTES, MAX_GROUPS, MAX_UNACKNOWLEDGED,
    MAX_WAITING_GROUP_REQUESTS,
};
use crate::protocol::LogsResult;
use crate::{Log, Logs, LogsError};

/// Time without requests after which a coordinator ends. It is longer than a lease.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

type Inbox = mpsc::Receiver<(Request, Responder)>;

/// The coordinators of this node, by the ids of their state logs. They end when this is dropped.
#[derive(Default)]
pub(crate) struct Coordinators(Mutex<BTreeMap<String, mpsc::Sender<(Request, Responder)>>>);

impl Coordinators {
    pub(crate) async fn serve(&self, logs: &Logs, request: Request) -> LogsResult<Reply> {
        let source = Log::new(logs.clone(), request.log.clone(), request.log_id.clone());
        if request.is_routed {
            return source.ask_groups(&request.group, request.action).await;
        }
        let moved = || LogsError::NotLeader { leader: None };
        let name = state_log(source.id());
        let id = logs.resolve(&name).await?;
        let state = Log::new(logs.clone(), name, id.clone());
        if !StateLog::is_led_here(&state) {
            return Err(moved());
        }
        let sender = {
            let mut running = lock(&self.0);
            if running.get(&id).is_none_or(mpsc::Sender::is_closed) {
                running.retain(|_, sender| !sender.is_closed());
            }
            running.entry(id).or_insert_with(|| start(source, state)).clone()
        };
        let (responder, reply) = oneshot::channel();
        sender.send((request, responder)).await.map_err(|_| moved())?;
        reply.await.map_err(|_| moved())?
    }
}

fn start(source: Log, state: Log) -> mpsc::Sender<(Request, Responder)> {
    let (sender, mut inbox) = mpsc::channel(MAX_WAITING_GROUP_REQUESTS);
    net_task::spawn(async move {
        let mut coordinator = Coordinator {
            source,
            groups: BTreeMap::new(),
            removed: Vec::new(),
            queue: WorkQueue::default(),
            replies: Vec::new(),
        };
        let Err(error) = coordinator.run(state, &mut inbox).await else { return };
        let queued = std::iter::from_fn(|| Some(inbox.try_recv().ok()?.1));
        for responder in
            coordinator.replies.into_iter().map(|(responder, _)| responder).chain(queued)
        {
            let _ = responder.send(Err(error.clone()));
        }
    });
    sender
}

struct Coordinator {
    source: Log,
    groups: BTreeMap<String, Dispatcher>,
    /// Removals of groups that are not stored yet.
    removed: Vec<Change>,
    queue: WorkQueue,
    replies: Replies,
}

impl Coordinator {
    async fn run(&mut self, log: Log, inbox: &mut Inbox) -> LogsResult<()> {
        let (mut state, saved) = StateLog::load(log.clone()).await?;
        for (name, (header, rows)) in saved {
            if !self.queue.restore(&name, &header, &rows)? {
                self.groups.insert(name, Dispatcher::new(Group::restore(header, rows))?);
            }
        }
        let mut used = Instant::now();
        let mut next_tick = used + TICK;
        let mut wake_at = next_tick;

        while (used.elapsed() < IDLE_TIMEOUT || self.may_expire()) && StateLog::is_led_here(&log) {
            let mut requests = Vec::new();
            tokio::select! {
                biased;
                count = inbox.recv_many(&mut requests, MAX_WAITING_GROUP_REQUESTS) => {
                    if count == 0 {
                        break;
                    }
                    used = Instant::now();
                }
                read = poll_fn(|cx| self.poll_read(cx)) => read?,
                () = sleep_until(wake_at) => {}
            }
            let now_ms = wall_clock().0;
            // An empty answer to a fetch promises nothing, so a replaced coordinator may give it.
            let must_confirm = requests.iter().any(|(it, _)| {
                !matches!(it.action, Action::Fetch(_) | Action::Borrow(_))
                    || !self.groups.contains_key(&it.group)
            });
            requests
                .into_iter()
                .for_each(|(request, responder)| self.handle(request, responder, now_ms));
            let is_tick = Instant::now() >= next_tick;
            if is_tick {
                next_tick = Instant::now() + TICK;
                self.tick(now_ms);
            }
            let retry_ms = self.groups.values_mut().filter_map(|it| it.group.wake(now_ms)).min();
            let pause = retry_ms.map_or(TICK, |at| Duration::from_millis(at - now_ms).min(TICK));
            wake_at = next_tick.min(Instant::now() + pause);
            // The next round polls again, with the task's waker.
            let _ = self.poll_read(&mut Context::from_waker(Waker::noop()))?;
            self.groups
                .iter_mut()
                .for_each(|(name, it)| it.dispatch(name, now_ms, &mut self.replies));
            wake_at = self
                .groups
                .values()
                .filter_map(Dispatcher::next_deadline)
                .fold(wake_at, Instant::min);
            self.commit(&mut state, must_confirm).await?;
            if is_tick && self.is_work_queue() {
                let groups = self.groups.values().map(Dispatcher::progress).collect();
                let dropped = self.queue.trim(&self.source, groups).await;
                self.groups.values_mut().for_each(|it| it.pass(&dropped));
            }
        }
        Ok(())
    }

    fn tick(&mut self, now_ms: u64) {
        self.groups.values_mut().for_each(|it| it.tick(now_ms, &mut self.replies));
        let expired = self.groups.iter().filter(|(_, it)| it.has_expired());
        let expired: Vec<String> = expired.map(|(name, _)| name.clone()).collect();
        expired.into_iter().for_each(|name| self.remove(name));
    }

    fn remove(&mut self, name: String) {
        if let Some(removed) = self.groups.remove(&name).filter(|_| self.is_work_queue()) {
            self.queue.remember(removed.finished());
        }
        self.removed.push(Change { group: name, ..Change::default() });
    }

    fn configure(&mut self, name: &str, options: GroupOptions) -> LogsResult<()> {
        let is_work_queue = self.is_work_queue();
        let Some(found) = self.groups.get_mut(name) else { return Ok(()) };
        let has_new_filter =
            options.subject.as_ref().is_some_and(|it| *it != found.group.header.subject);
        let finished = (is_work_queue && has_new_filter).then(|| found.finished());
        found.configure(options)?;
        // Earlier events of the new subjects would otherwise hold up the queue for ever.
        if let Some(finished) = finished {
            self.queue.remember(finished);
            found.group.reset(self.queue.first());
            found.close_reader();
        }
        Ok(())
    }

    /// Whether some group must be removed once it is idle.
    fn may_expire(&self) -> bool {
        self.groups.values().any(|it| it.group.header.idle_timeout_ms > 0)
    }

    fn is_work_queue(&self) -> bool {
        let registry = self.source.logs.registry.as_ref();
        registry.is_some_and(|it| it.names().is_work_queue(self.source.id()))
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<LogsResult<()>> {
        let mut has_read = false;
        for dispatcher in self.groups.values_mut() {
            has_read |= dispatcher.read(&self.source, &self.queue, cx)?;
        }
        if has_read { Poll::Ready(Ok(())) } else { Poll::Pending }
    }

    /// Stores the changes of a round, and then sends its replies.
    async fn commit(&mut self, state: &mut StateLog, must_confirm: bool) -> LogsResult<()> {
        let is_snapshot = state.needs_snapshot();
        // The work of a group is stored before its removal.
        let mut changes = self.queue.take_changes(is_snapshot);
        changes.append(&mut self.removed);
        changes.extend(
            self.groups.iter_mut().filter_map(|(name, it)| it.group.take_change(name, is_snapshot)),
        );
        if changes.is_empty() {
            if must_confirm {
                state.confirm().await?;
            }
        } else if is_snapshot {
            state.replace(&changes).await?;
        } else {
            state.append(&changes).await?;
        }
        for (responder, reply) in self.replies.drain(..) {
            let _ = responder.send(reply);
        }
        Ok(())
    }

    fn handle(
        &mut self,
        Request { group: name, action, .. }: Request,
        responder: Responder,
        now_ms: u64,
    ) {
        let mut reply = Reply::default();
        let mut result = Ok(());
        match (action, self.groups.get_mut(&name)) {
            (Action::List, _) => {
                let listed =
                    self.groups.iter().filter(|(other, _)| name.is_empty() || **other == name);
                reply.groups = listed.map(|(name, it)| it.status(name)).collect();
            }
            (Action::Skip(before), _) => self.groups.values_mut().for_each(|it| it.skip(before)),
            (Action::Join { options, start, backlog }, None) => {
                result = self.create(name, options, Group::new(start, now_ms), backlog);
            }
            (_, None) => {
                result =
                    Err(LogsError::NoGroup { log: self.source.name().to_owned(), group: name });
            }
            (Action::Join { options, .. }, Some(_)) => result = self.configure(&name, options),
            (Action::Fetch(fetch), Some(found)) => {
                return found.fetch(fetch, responder, now_ms, &mut self.replies);
            }
            (Action::Settle(outcomes), Some(found)) => {
                for (seq, batch, outcome) in outcomes {
                    found.group.settle(Receipt { seq, batch }, outcome, now_ms);
                }
            }
            (Action::Borrow(borrow), Some(found)) => {
                return found.borrow(borrow, responder, &mut self.replies);
            }
            (Action::SettleLoans(verdicts), Some(found)) => {
                for (loan, verdict) in verdicts {
                    found.group.settle_loan(loan, verdict, now_ms);
                }
            }
            (Action::Reset(next), Some(found)) => {
                found.group.reset(next);
                found.close_reader();
            }
            (Action::Remove, Some(_)) => self.remove(name),
            (Action::ClearDead { sequence, should_retry }, Some(found)) => {
                reply.cleared = found.group.clear_dead(sequence, should_retry);
            }
            (Action::DeadLetters, Some(found)) => reply.dead_letters = found.group.dead_letters(),
        }
        self.replies.push((responder, result.map(|()| reply)));
    }

    fn create(
        &mut self,
        name: String,
        options: GroupOptions,
        mut group: Group,
        backlog: Vec<u64>,
    ) -> LogsResult<()> {
        let is_ascending = backlog.iter().chain([&group.header.next]).is_sorted_by(|a, b| a < b);
        if backlog.len() > MAX_UNACKNOWLEDGED || !is_ascending {
            return Err(LogsError::Settings(format!(
                "a new group can begin with at most {MAX_UNACKNOWLEDGED} earlier events, in their order"
            )));
        }
        // Their sizes are unknown, so only a few of them may share a batch.
        backlog.into_iter().for_each(|seq| group.add(seq, None, MAX_FETCH_BYTES / 32));
        let is_allowed = |c: char| c.is_ascii_graphic();
        if !(1..=MAX_GROUP_NAME_BYTES).contains(&name.len()) || !name.chars().all(is_allowed) {
            return Err(LogsError::Name(format!(
                "invalid name of a group: use 1 to {MAX_GROUP_NAME_BYTES} characters of ASCII, without spaces"
            )));
        }
        if self.groups.len() >= MAX_GROUPS {
            return Err(LogsError::Settings(format!(
                "a log has at most {MAX_GROUPS} consumer groups. Remove one with `aspen log group rm`"
            )));
        }
        let mut dispatcher = Dispatcher::new(group)?;
        dispatcher.configure(options)?;
        self.groups.insert(name, dispatcher);
        Ok(())
    }
}
