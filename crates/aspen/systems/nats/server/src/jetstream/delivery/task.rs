//! The task that sends the messages of one consumer to one connection.
//!
//! Invariants: it takes messages only for a client that waits for them; it gives a group back all that it
//! could not send; it never cancels a request to a group.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, OptionFuture};
use net_redex::consumers::{Loan, Verdict};
use net_types::lock;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

use super::{Input, Ordered};
use crate::jetstream::catalog::ConsumerKey;
use crate::jetstream::consumer_config::{AckPolicy, ConsumerConfig, MIN_HEARTBEAT_MS};
use crate::jetstream::error::{CONSUMER_NOT_FOUND, FORBIDDEN, JsError, JsResult, STREAM_NOT_FOUND};
use crate::jetstream::millis;
use crate::jetstream::pulls::Pulls;
use crate::jetstream::sources::{Batch, Delivery, Demand, GroupReader, Progress, Source};
use crate::jetstream::stream::{Opened, Stream};
use crate::limits::CONSUMER_PENDING_BYTES;
use crate::message::{Headers, Message};
use crate::session::Session;

/// The longest wait of one request to a source.
const MAX_WAIT: Duration = Duration::from_millis(2_500);
/// A request that has waited so long shows that its source is empty.
const EMPTY_AFTER: Duration = Duration::from_millis(250);
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// Time without a reader after which the task of a group ends. The group stays.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Messages that a push consumer takes at once.
const PUSH_COUNT: usize = 256;
/// Bytes between two requests for flow control. Two of them may be unanswered.
const FLOW_BYTES: usize = 1 << 20;

/// A request to the source that is under way.
struct Taking {
    answer: BoxFuture<'static, (Source, JsResult<Batch>)>,
    since: Instant,
    /// The last pull request that it stands for.
    number: u64,
    is_immediate: bool,
}

struct Task {
    session: Arc<Session>,
    stream: Arc<Stream>,
    config: ConsumerConfig,
    ordered: Option<Arc<Ordered>>,
    /// The log, if the consumer is a group.
    group: Option<Arc<Opened>>,
    pulls: Pulls,
    unsent: VecDeque<Delivery>,
    progress: Progress,
    is_healthy: bool,
    /// When a push consumer last sent something, and when the consumer last had a reader.
    sent_at: Instant,
    used_at: Instant,
    /// Bytes since the last request for flow control; the last such request, and the last that was answered.
    flow: (usize, u64, u64),
}

pub(super) async fn run_ordered(
    session: Arc<Session>,
    stream: Arc<Stream>,
    ordered: Arc<Ordered>,
    source: Source,
    mut inbox: mpsc::Receiver<Input>,
) {
    let key = (stream.log_name.clone(), ordered.config.name.clone());
    let mut task = Task::new(session.clone(), stream, ordered.config.clone());
    task.progress = *lock(&ordered.progress);
    task.ordered = Some(ordered);
    let error = task.run(source, &mut inbox).await.err();
    task.end(error.as_ref());
    leave(&session, &key, inbox, error.as_ref());
}

pub(super) async fn run_group(
    session: Arc<Session>,
    key: ConsumerKey,
    mut inbox: mpsc::Receiver<Input>,
) {
    let error = loop {
        match open_group(&session, &key).await {
            Ok((mut task, source)) => {
                let error = task.run(source, &mut inbox).await.err();
                task.end(error.as_ref());
                break error;
            }
            Err(error) if is_final(&error) || inbox.is_closed() => break Some(error),
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    };
    leave(&session, &key, inbox, error.as_ref());
}

async fn open_group(session: &Arc<Session>, (log, name): &ConsumerKey) -> JsResult<(Task, Source)> {
    let stream = session.server.catalog.of_log(log).filter(|it| it.bucket().is_none());
    let stream = stream.ok_or_else(JsError::no_stream)?;
    stream.check(&session.access(), aspen_api::Role::Read)?;
    let group = stream.group(&session.server, name).await?;
    stream.check_consume(&session.access())?;
    let log = stream.open(&session.server).await?;
    let source = Source::Group(GroupReader::new(session.clone(), log.clone(), name));
    let mut task =
        Task::new(session.clone(), stream, ConsumerConfig::of_group(name, &group.options));
    task.progress =
        Progress { stream_seq: group.delivered_until, consumer_seq: group.deliveries, pending: 0 };
    task.group = Some(log);
    Ok((task, source))
}

fn is_final(error: &JsError) -> bool {
    [CONSUMER_NOT_FOUND, STREAM_NOT_FOUND, FORBIDDEN].contains(&error.code)
}

/// Removes the handle of a task that ends, and handles the inputs that have arrived meanwhile.
fn leave(
    session: &Arc<Session>,
    key: &ConsumerKey,
    mut inbox: mpsc::Receiver<Input>,
    error: Option<&JsError>,
) {
    if let Some(readers) = lock(&session.jetstream.readers).as_mut() {
        inbox.close();
        if readers.get(key).is_some_and(|handle| handle.inputs.is_closed()) {
            readers.remove(key);
        }
    }
    while let Ok(input) = inbox.try_recv() {
        match (input, error) {
            (Input::Pull(pull), Some(error)) if error.code == FORBIDDEN => {
                session.reply_status(
                    &pull.reply,
                    Headers::status(&format!("400 {}", error.description)),
                );
            }
            (Input::Pull(pull), Some(_)) => session.no_responders(&pull.reply),
            (Input::Flow(_) | Input::Wake, Some(_)) => {}
            (input, None) => drop(super::send(session, key.clone(), input)),
        }
    }
}

impl Task {
    fn new(session: Arc<Session>, stream: Arc<Stream>, config: ConsumerConfig) -> Self {
        Self {
            session,
            stream,
            config,
            ordered: None,
            group: None,
            pulls: Pulls::default(),
            unsent: VecDeque::new(),
            progress: Progress::default(),
            is_healthy: true,
            sent_at: Instant::now(),
            used_at: Instant::now(),
            flow: (0, 0, 0),
        }
    }

    /// Returns `Ok` once the consumer has been idle for long enough.
    async fn run(&mut self, source: Source, inbox: &mut mpsc::Receiver<Input>) -> JsResult<()> {
        let session = self.session.clone();
        let mut source = Some(source);
        let mut taking: Option<Taking> = None;
        loop {
            let subscribed = session.subscribed.notified();
            self.send_all();
            let is_read = self.is_read();
            let is_waiting = taking.as_ref().is_some_and(|it| !it.is_immediate);
            let empty_at = taking
                .as_ref()
                .filter(|_| is_waiting && self.pulls.demand().1)
                .map(|it| it.since + EMPTY_AFTER);
            if empty_at.is_some_and(|at| at <= Instant::now()) && self.is_healthy {
                // Long enough for the messages that the client has published before its request.
                taking.iter_mut().for_each(|it| it.since = Instant::now());
                self.pulls.note_drained(self.pulls.last_number);
                continue;
            }
            if is_read
                && self.unsent.is_empty()
                && !self.is_stalled()
                && let Some(source) = source.take()
            {
                taking = Some(self.take(source));
            }
            let idle_at =
                (!is_read && taking.is_none()).then(|| self.used_at + self.idle_timeout());
            if idle_at.is_some_and(|at| at <= Instant::now()) {
                return Ok(());
            }
            let heartbeat_at = self.heartbeat_at().filter(|_| is_read);
            let timers = [
                self.pulls.next_timeout(),
                heartbeat_at,
                idle_at,
                empty_at.filter(|_| self.is_healthy),
            ];
            tokio::select! {
                biased;
                Some((returned, batch)) = OptionFuture::from(taking.as_mut().map(|it| &mut it.answer)) => {
                    let number = taking.take().map_or(0, |it| it.number);
                    source = Some(returned);
                    self.receive(batch, number)?;
                }
                input = inbox.recv() => match input {
                    Some(Input::Pull(pull)) => {
                        taking.iter_mut().for_each(|it| it.since = Instant::now());
                        self.pulls.add(pull, &self.config);
                    }
                    Some(Input::Flow(number)) => self.flow.2 = self.flow.2.max(number),
                    Some(Input::Wake) => self.follow_push_row(),
                    None => return self.finish(taking).await,
                },
                () = subscribed, if !is_read => {}
                Some(()) = OptionFuture::from(timers.into_iter().flatten().min().map(sleep_until)) => {}
            }
        }
    }

    /// The connection has ended, or has deleted the consumer. Events that are on their way go back.
    async fn finish(&mut self, taking: Option<Taking>) -> JsResult<()> {
        self.end(Some(&JsError::no_consumer()));
        if let Some(taking) = taking.filter(|_| self.group.is_some()) {
            self.unsent.extend(taking.answer.await.1?.deliveries);
            self.release();
        }
        Err(JsError::no_consumer())
    }

    /// Tells the readers why the task ends.
    fn end(&mut self, error: Option<&JsError>) {
        match error {
            Some(error) if error.code == FORBIDDEN => {
                self.pulls.end_if(&format!("400 {}", error.description), |_| true);
            }
            Some(_) => self.pulls.end_if("409 Consumer Deleted", |_| true),
            None => {}
        }
        self.send_statuses();
    }

    fn follow_push_row(&mut self) {
        let key = (self.stream.log_name.clone(), self.config.name.clone());
        if let Some(subject) = self
            .session
            .server
            .catalog
            .push_subject(&key)
            .filter(|_| self.is_push() && self.group.is_some())
        {
            self.config.deliver_subject = subject;
        }
    }

    fn is_push(&self) -> bool {
        !self.config.deliver_subject.is_empty()
    }

    /// Whether the client waits for messages.
    fn is_read(&mut self) -> bool {
        self.pulls.retain(|reply| self.session.is_subscribed(reply));
        let is_read = !self.pulls.is_empty()
            || (self.is_push() && self.session.is_subscribed(&self.config.deliver_subject));
        if is_read {
            self.used_at = Instant::now() + MAX_WAIT;
        }
        is_read
    }

    fn idle_timeout(&self) -> Duration {
        if self.ordered.is_some() {
            Duration::from_millis(millis(self.config.inactive_threshold))
        } else {
            IDLE_TIMEOUT
        }
    }

    fn is_stalled(&self) -> bool {
        self.flow.1 >= self.flow.2.saturating_add(2)
    }

    fn heartbeat_at(&self) -> Option<Instant> {
        let interval_ms =
            Some(millis(self.config.idle_heartbeat)).filter(|ms| *ms > 0 && self.is_push())?;
        Some(self.sent_at + Duration::from_millis(interval_ms.max(MIN_HEARTBEAT_MS)))
    }

    fn take(&self, mut source: Source) -> Taking {
        let since = Instant::now();
        let (count, is_immediate) =
            if self.is_push() { (PUSH_COUNT, false) } else { self.pulls.demand() };
        let wait = self.pulls.last_expiry().map_or(MAX_WAIT, |at| MAX_WAIT.min(at - since));
        let session = self.session.clone();
        let must_pause = !self.is_healthy;
        let answer = async move {
            if must_pause {
                sleep(RETRY_PAUSE).await;
            }
            session.outbox.below(CONSUMER_PENDING_BYTES).await;
            let batch = source.take(Demand { count, wait, is_immediate }).await;
            (source, batch)
        };
        Taking { answer: answer.boxed(), since, number: self.pulls.last_number, is_immediate }
    }

    /// Handles the answer of the source. `number` is the last pull request that it knew.
    fn receive(&mut self, batch: JsResult<Batch>, number: u64) -> JsResult<()> {
        self.is_healthy = batch.is_ok();
        let batch = match batch {
            Ok(batch) => batch,
            Err(error) if is_final(&error) => return Err(error),
            Err(_) => return Ok(()),
        };
        if let Some(notes) = &batch.notes {
            self.config = ConsumerConfig::of_notes(&self.config.name, notes);
        }
        // A bucket that is deleted has no changes, and would look quiet for ever.
        let stream = self.session.server.catalog.of_log(&self.stream.log_name);
        if stream.is_none_or(|now| now.created_ms != self.stream.created_ms) {
            return Err(JsError::no_stream());
        }
        self.unsent.extend(batch.deliveries);
        self.send_all();
        if batch.is_drained {
            self.pulls.note_drained(number);
        }
        Ok(())
    }

    /// Sends the messages that have a receiver, and the statuses that are due.
    fn send_all(&mut self) {
        let now = Instant::now();
        self.pulls.tick(now, self.is_healthy && self.unsent.is_empty());
        let mut sent = Vec::new();
        while let Some(delivery) = self.unsent.pop_front() {
            if !self.send(&delivery, now) {
                self.unsent.push_front(delivery);
                break;
            }
            self.progress = delivery.progress;
            self.sent_at = now;
            sent.push(loan_of(&delivery));
        }
        if let Some(ordered) = &self.ordered {
            *lock(&ordered.progress) = self.progress;
        }
        if self.config.ack_policy == AckPolicy::None {
            self.settle(sent, Verdict::Ack);
        }
        self.release();
        self.send_statuses();
        if self.heartbeat_at().is_some_and(|at| at <= now) {
            self.sent_at = now;
            self.send_heartbeat();
        }
    }

    /// Returns false if no request takes the message.
    fn send(
        &mut self,
        Delivery { message: stored, attempt, progress }: &Delivery,
        now: Instant,
    ) -> bool {
        let Progress { stream_seq, consumer_seq, pending } = progress;
        let stream = &self.stream.config.name;
        let consumer = &self.config.name;
        let time_ns = stored.time_ms * 1_000_000;
        let reply = &format!(
            "$JS.ACK.{stream}.{consumer}.{attempt}.{stream_seq}.{consumer_seq}.{time_ns}.{pending}"
        );
        let (headers, payload) = if self.config.headers_only {
            (stored.headers.clone().with("Nats-Msg-Size", stored.payload.len()), &[][..])
        } else {
            (stored.headers.clone(), &stored.payload[..])
        };
        let message =
            Message { subject: &stored.subject, reply, headers: &headers.into_bytes(), payload };
        if self.is_push() {
            let is_sent = self.session.send(&self.config.deliver_subject, message);
            self.count_flow(if is_sent { message.size() } else { 0 });
            return is_sent;
        }
        loop {
            let receiver = self.pulls.receiver(message.size()).map(str::to_owned);
            self.send_statuses();
            let Some(receiver) = receiver else { return false };
            if self.session.send(&receiver, message) {
                self.pulls.note_sent(message.size(), now);
                return true;
            }
            self.pulls.drop_first();
        }
    }

    fn send_statuses(&mut self) {
        self.pulls
            .statuses
            .drain(..)
            .for_each(|(to, status)| self.session.reply_status(&to, status));
    }

    fn flow_subject(&self) -> String {
        format!("$JS.FC.{}.{}.{}", self.stream.config.name, self.config.name, self.flow.1)
    }

    /// Asks the client now and then to say when it has handled the messages so far.
    fn count_flow(&mut self, bytes: usize) {
        self.flow.0 += if self.config.flow_control { bytes } else { 0 };
        if self.flow.0 >= FLOW_BYTES {
            self.flow = (0, self.flow.1 + 1, self.flow.2);
            let subject = &self.config.deliver_subject;
            let headers = &Headers::status("100 FlowControl Request").into_bytes();
            self.session.send(
                subject,
                Message { subject, reply: &self.flow_subject(), headers, payload: &[] },
            );
        }
    }

    fn send_heartbeat(&self) {
        // Clients take a heartbeat to mean that they have all messages.
        let is_idle = self.is_healthy && (self.ordered.is_none() || self.progress.pending == 0);
        if !is_idle && !self.is_stalled() {
            return;
        }
        let status = Headers::status("100 Idle Heartbeat")
            .with("Nats-Last-Consumer", self.progress.consumer_seq);
        let mut status = status.with("Nats-Last-Stream", self.progress.stream_seq);
        if self.is_stalled() {
            status = status.with("Nats-Consumer-Stalled", self.flow_subject());
        }
        self.session.reply_status(&self.config.deliver_subject, status);
    }

    /// Gives a group back the messages that no request has taken. An ordered consumer keeps them.
    fn release(&mut self) {
        if self.group.is_some() {
            let unsent = self.unsent.drain(..).map(|delivery| loan_of(&delivery)).collect();
            self.settle(unsent, Verdict::Release);
        }
    }

    /// Tells the group before the next request to it. After a failure, the loans end by their timeouts.
    fn settle(&mut self, loans: Vec<Loan>, verdict: Verdict) {
        let Some(log) = self.group.clone().filter(|_| !loans.is_empty()) else { return };
        let name = self.config.name.clone();
        let write = crate::jetstream::Ticket::for_write(&self.session);
        net_task::spawn(async move {
            let _ = log
                .log
                .settle_loans(&name, loans.into_iter().map(|loan| (loan, verdict)).collect())
                .await;
            drop(write);
        });
    }
}

fn loan_of(delivery: &Delivery) -> Loan {
    Loan { seq: delivery.message.seq.saturating_sub(1), attempt: delivery.attempt }
}
