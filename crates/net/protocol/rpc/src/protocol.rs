//! [`Rpc`], the mesh protocol for remote calls: both the caller's and the server's side.
//!
//! It owns this node's outgoing calls (each with a waiter `W`), the services with their handlers `H`, and the
//! replies that wait for a full stream. It runs no handler itself. The driver takes requests with
//! [`Rpc::take_arrived`], runs their handlers without its lock, and replies with [`Rpc::finish`]. Streaming
//! calls are in `protocol/streaming.rs`.
//!
//! Invariants:
//! - A call ends once: by a reply from the session that it was sent to, its deadline, its cancellation, or the
//!   end of that session.
//! - An admitted request is answered once, unless its caller has cancelled it.
//! - A reply is not dropped while its session lives.

mod answers;
mod counts;
mod streaming;

use std::collections::VecDeque;

use bytes::Bytes;
use net_mesh_core::{
    Class, CloseReason, Cx, Message, PeerEvent, Protocol, SendError, StreamConfig, StreamEvent,
    StreamMode, StreamRef, Subprotocol,
};
use net_types::{CallId, EntityId, IdMap, Instant, NodeId, OriginHash, SessionId, StreamId};
use net_wire::rpc::{FrameWriter, RequestInfo, Side, Status};

use crate::ends::{EndId, Ends};
use crate::limits::{MAX_WAITING_OWN_CALLS, RPC_STREAM_WINDOW_BYTES};
use crate::message::is_rpc_stream;
use crate::replies::WaitingReplies;
use crate::{
    Admission, Calls, Incoming, Outgoing, Request, RpcError, RpcFailure, RpcReply, ServiceName,
    Services, Shape, classify, rpc_stream,
};
use answers::{answer_space, backlog_refusal, not_sent, own_result, sendable, wrong_shape};
pub use counts::CallCounts;

/// Space for the parts of a frame around a body and headers.
const FRAME_OVERHEAD_BYTES: usize = 64;

/// Stands for the session with this node itself; no session has this id.
const OWN_SESSION: SessionId = SessionId(0);

/// What a caller gets.
pub type CallResult = Result<RpcReply, RpcError>;

/// Deadlines from which on the time of a request on its way counts for nothing.
const LONG_BUDGET_MS: u32 = 2_000;

/// A request as it is when it arrives: with less time left.
#[inline]
fn on_arrival(cx: &Cx<'_>, session: SessionId, info: RequestInfo) -> RequestInfo {
    if info.budget_ms >= LONG_BUDGET_MS {
        return info;
    }
    let transit_ms = cx.transit(session).map_or(0, |time| time.as_millis() as u32);
    RequestInfo { budget_ms: info.budget_ms.saturating_sub(transit_ms), ..info }
}

/// Gets the result of a call, under the driver's lock: it must neither wait nor call back.
pub trait Waiter: Send + 'static {
    /// The call ended.
    fn finish(self, result: CallResult);
}

/// Where an answer goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplyTo {
    session: SessionId,
    call: CallId,
    class: Class,
    /// Whether the call has a stream of its own, whose id is the call's.
    has_stream: bool,
}

/// A request whose handler is to run.
pub struct Arrived<H> {
    /// Where its answer goes.
    pub to: ReplyTo,
    /// The caller's node.
    pub peer: NodeId,
    /// The caller's identity.
    pub entity: EntityId,
    /// What answers it.
    pub handler: H,
    /// The request.
    pub request: Request,
}

struct Caller<W> {
    started: Instant,
    waiter: W,
}

struct Session {
    entity: EntityId,
    is_initiator: bool,
}

/// The calls of a node, both ways.
pub struct Rpc<W, H> {
    calls: Calls<Caller<W>>,
    /// Calls with chunks, of this node and of others.
    ends: Ends,
    /// Number of the next one of this node to itself.
    next_own: u64,
    services: Services<(Shape, H)>,
    replies: WaitingReplies,
    arrived: Vec<Arrived<H>>,
    /// Whether requests were given up whose handlers may not have run.
    has_given_up: bool,
    /// Requests that wait for others to be answered at once.
    waiting: Vec<Arrived<H>>,
    /// Calls of this node to itself in `arrived`.
    waiting_own_calls: usize,
    sessions: IdMap<SessionId, Session>,
    origin: OriginHash,
    counts: CallCounts,
    /// Whether the node shuts down and takes no more requests.
    is_stopping: bool,
}

impl<W: Waiter, H: Clone + Send + 'static> Rpc<W, H> {
    /// The calls of a node without sessions and services. `key` is a secret random number.
    pub fn new(own: EntityId, key: u64) -> Self {
        let own_session = Session { entity: own, is_initiator: false };
        Self {
            calls: Calls::new(),
            ends: Ends::default(),
            next_own: 0,
            services: Services::new(key),
            replies: WaitingReplies::default(),
            arrived: Vec::new(),
            has_given_up: false,
            waiting: Vec::new(),
            waiting_own_calls: 0,
            sessions: IdMap::from_iter([(OWN_SESSION, own_session)]),
            origin: net_crypto::origin_hash(&own),
            counts: CallCounts::default(),
            is_stopping: false,
        }
    }

    /// The counters of calls.
    pub fn counts(&self) -> &CallCounts {
        &self.counts
    }

    /// Counts an own call that ended without a reply.
    pub fn count_error(&mut self, error: &RpcError) {
        self.counts.errors[error.kind_index()] += 1;
    }

    /// Counts a handler that panicked.
    pub fn count_panic(&mut self) {
        self.counts.handler_panics += 1;
    }

    /// Own calls that are open.
    pub fn open_calls(&self) -> usize {
        self.calls.len() + self.ends.count(Side::Caller)
    }

    /// Calls that came after their deadline or their cancel, and did not begin.
    pub fn expired(&self) -> u64 {
        self.services.expired()
    }

    /// Calls that handlers work on.
    pub fn in_flight(&self) -> usize {
        self.services.in_flight()
    }

    /// Bytes of requests that handlers work on.
    pub fn working_bytes(&self) -> usize {
        self.services.working_bytes()
    }

    /// Bytes of replies that did not fit yet.
    pub fn waiting_reply_bytes(&self) -> usize {
        self.replies.bytes()
    }

    /// Takes no more requests: what is answered already has to arrive before the node stops.
    pub fn stop(&mut self) {
        self.is_stopping = true;
    }

    /// Whether requests were given out whose handlers may have answered at once.
    pub fn is_answering(&self) -> bool {
        self.services.has_undecided()
    }

    /// Adds a service; false when the name is taken or the table full.
    pub fn serve(&mut self, name: ServiceName, shape: Shape, handler: H) -> bool {
        self.services.add(name, (shape, handler))
    }

    /// Stops dispatch to a service and returns its handler; calls under way finish.
    #[must_use = "the handler is to be dropped without the driver's lock"]
    pub fn unserve(&mut self, name: &ServiceName) -> Option<H> {
        self.services.remove(name).map(|(_, handler)| handler)
    }

    /// The session for a call to a peer, or to this node itself.
    #[inline]
    fn session_for(&self, cx: &Cx<'_>, peer: NodeId) -> Result<Option<SessionId>, RpcError> {
        if peer != cx.node_id() {
            return Ok(cx.live_session(peer));
        }
        // The session with this node itself ends when the node stops.
        let is_running = self.sessions.contains_key(&OWN_SESSION);
        is_running.then_some(Some(OWN_SESSION)).ok_or(RpcError::Cancelled)
    }

    /// Opens a call to a peer, or to this node itself, and queues its request; `None` when there
    /// is no session with the peer. Calls to this node itself fail once it has stopped.
    #[inline]
    pub fn call(
        &mut self,
        cx: &mut Cx<'_>,
        peer: NodeId,
        request: &Outgoing<'_>,
        waiter: W,
    ) -> Result<Option<CallId>, RpcError> {
        let Some(session) = self.session_for(cx, peer)? else { return Ok(None) };
        let started = cx.now();
        let class = request.options.class;
        let deadline = started + request.options.deadline;
        let caller = Caller { started, waiter };
        let call = self
            .calls
            .open(cx.random(), session, class, deadline, caller)
            .map_err(|_| RpcError::Backpressure)?;
        self.counts.made += 1;
        let to = ReplyTo { session, call, class, has_stream: false };
        let sent = if session == OWN_SESSION {
            self.call_own(cx, to, request.to_own(Shape::Unary, 0))
        } else {
            let len = FRAME_OVERHEAD_BYTES + request.headers.len() + request.body.len();
            let info = on_arrival(cx, session, request.info);
            self.send(cx, to, len, |writer, out| {
                writer.request(&info, &request.headers, request.body, out);
            })
        };
        match sent {
            Ok(()) => Ok(Some(call)),
            Err(error) => {
                self.calls.cancel(call);
                Err(not_sent(error))
            }
        }
    }

    /// A call of this node to itself: no packet is made of it.
    fn call_own(
        &mut self,
        cx: &mut Cx<'_>,
        to: ReplyTo,
        request: Request,
    ) -> Result<(), SendError> {
        if self.waiting_own_calls >= MAX_WAITING_OWN_CALLS {
            return Err(SendError::Backpressure);
        }
        self.waiting_own_calls += 1;
        self.on_request(cx, cx.node_id(), to, request);
        Ok(())
    }

    /// The stream of this side's frames of a call, while its session lives.
    #[inline]
    fn stream_of(&self, to: ReplyTo) -> Option<StreamId> {
        let session = self.sessions.get(&to.session)?;
        Some(rpc_stream(to.class, session.is_initiator))
    }

    /// Queues a frame of a call.
    #[inline]
    fn send(
        &self,
        cx: &mut Cx<'_>,
        to: ReplyTo,
        len: usize,
        write: impl FnOnce(FrameWriter, &mut Vec<u8>),
    ) -> Result<(), SendError> {
        let stream = self.stream_of(to).ok_or(SendError::SessionClosed)?;
        let writer = FrameWriter { origin: self.origin, call_id: to.call };
        cx.send_with(to.session, stream, len, |out| write(writer, out))
    }

    /// The caller dropped a call; false when it has ended.
    pub fn cancel(&mut self, cx: &mut Cx<'_>, call: CallId) -> bool {
        let Some(ended) = self.calls.cancel(call) else { return false };
        self.send_cancel(cx, ended.session, call, ended.class);
        true
    }

    fn send_cancel(&mut self, cx: &mut Cx<'_>, session: SessionId, call: CallId, class: Class) {
        if session == OWN_SESSION {
            return self.on_cancel(session, call);
        }
        let to = ReplyTo { session, call, class, has_stream: false };
        // A cancel that does not fit is left out: the server's budget ends the work.
        let _ = self.send(cx, to, FRAME_OVERHEAD_BYTES, |writer, out| writer.cancel(0, out));
    }

    /// A caller gave its call up: stops its handler.
    fn on_cancel(&mut self, session: SessionId, call: CallId) {
        self.has_given_up |= self.services.cancel(session, call);
    }

    /// Whether [`Rpc::take_arrived`] may give something.
    #[inline]
    pub fn has_arrived(&self) -> bool {
        !self.arrived.is_empty() || !self.waiting.is_empty()
    }

    /// Moves the requests that arrived to `out`, for their handlers to run, and the handlers of those that
    /// waited and will not run to `unused`. Each in `out` then needs [`Rpc::finish`] or [`Rpc::keep`].
    #[inline]
    pub fn take_arrived(
        &mut self,
        cx: &mut Cx<'_>,
        out: &mut VecDeque<Arrived<H>>,
        unused: &mut Vec<H>,
    ) {
        if !self.waiting.is_empty() {
            self.take_waiting(cx, out, unused);
        }
        out.extend(self.arrived.drain(..));
        self.waiting_own_calls = 0;
        if core::mem::take(&mut self.has_given_up) {
            for arrived in core::mem::take(out) {
                if self.services.is_open(arrived.to.session, arrived.to.call) {
                    out.push_back(arrived);
                } else {
                    unused.push(arrived.handler);
                }
            }
        }
    }

    fn take_waiting(
        &mut self,
        cx: &mut Cx<'_>,
        out: &mut VecDeque<Arrived<H>>,
        unused: &mut Vec<H>,
    ) {
        for arrived in core::mem::take(&mut self.waiting) {
            let to = arrived.to;
            match self.services.begin(to.session, to.call) {
                Admission::Run(()) => {
                    self.counts.handled += 1;
                    out.push_back(arrived);
                }
                Admission::Wait(()) => self.waiting.push(arrived),
                Admission::Refuse(failure) => {
                    unused.push(arrived.handler);
                    self.reply(cx, to, Err(failure));
                }
                Admission::Ignore => unused.push(arrived.handler),
            }
        }
    }

    #[inline]
    fn on_frame(&mut self, cx: &mut Cx<'_>, stream: StreamRef, class: Class, message: Bytes) {
        let session = stream.session;
        match classify(message) {
            Ok(Incoming::Reply(call, result)) => self.complete(cx.now(), session, call, result),
            Ok(Incoming::Request(call, request)) => {
                let to = ReplyTo { session, call, class, has_stream: false };
                self.on_request(cx, stream.peer, to, request);
            }
            Ok(Incoming::Cancel(call)) => self.on_cancel(session, call),
            Ok(Incoming::Grant(call, side, chunks)) => self.on_grant(session, call, side, chunks),
            // A unary call is one frame a side.
            Ok(Incoming::Chunks(..) | Incoming::End(..)) => self.counts.unexpected += 1,
            Err(_) => self.counts.malformed += 1,
        }
    }

    #[inline]
    fn on_request(&mut self, cx: &mut Cx<'_>, peer: NodeId, to: ReplyTo, request: Request) {
        if self.is_stopping {
            return self.reply(cx, to, Err(RpcFailure::stopping()));
        }
        if self.replies.is_choked(to.session) {
            return self.reply(cx, to, Err(backlog_refusal()));
        }
        let Some(session) = self.sessions.get(&to.session) else { return };
        let entity = session.entity;
        let service = request.service;
        let budget = request.budget_ms;
        let bytes = request.body.len();
        self.services.set_now(cx.now());
        match self.services.admit(to.session, to.call, service, budget, bytes) {
            Admission::Run((shape, _)) | Admission::Wait((shape, _))
                if shape != request.shape || to.has_stream != (shape != Shape::Unary) =>
            {
                self.finish(cx, to, Err(wrong_shape(request.shape, shape)));
            }
            Admission::Run((_, handler)) => {
                self.counts.handled += 1;
                self.begin_streams(to, &request);
                self.arrived.push(Arrived { to, peer, entity, handler, request });
            }
            Admission::Wait((_, handler)) => {
                self.begin_streams(to, &request);
                self.waiting.push(Arrived { to, peer, entity, handler, request });
            }
            Admission::Refuse(failure) => self.reply(cx, to, Err(failure)),
            Admission::Ignore => {}
        }
    }

    #[inline]
    fn complete(&mut self, now: Instant, session: SessionId, call: CallId, result: CallResult) {
        if let Some(caller) = self.calls.complete(session, call) {
            self.counts.latency.add(now.since(caller.started));
            caller.waiter.finish(result);
        } else if self.calls.is_open(call) {
            self.counts.auth_rejections += 1;
        }
    }

    /// Answers a call, unless its caller gave it up. An answer that does not fit waits, and is not
    /// dropped while its session lives.
    #[inline]
    pub fn finish(&mut self, cx: &mut Cx<'_>, to: ReplyTo, answer: Result<Bytes, RpcFailure>) {
        self.services.set_now(cx.now());
        // Callers decide how long streams last, and deadlines how long what hangs.
        let is_timed_out = answer.as_ref().is_err_and(|failure| failure.status == Status::TIMEOUT);
        let is_measured = !to.has_stream && !is_timed_out;
        if self.services.finish(to.session, to.call, is_measured) {
            self.reply(cx, to, answer);
        }
    }

    #[inline]
    fn reply(&mut self, cx: &mut Cx<'_>, to: ReplyTo, answer: Result<Bytes, RpcFailure>) {
        if to.has_stream {
            return self.end_streams(cx, to, answer);
        }
        if to.session == OWN_SESSION {
            return self.complete(cx.now(), to.session, to.call, own_result(answer));
        }
        let Some(stream) = self.stream_of(to) else { return };
        let writer = FrameWriter { origin: self.origin, call_id: to.call };
        let answer = sendable(answer);
        let len = answer_space(&answer);
        let write = |out: &mut Vec<u8>| match &answer {
            Ok(body) => writer.response(&[], body, out),
            Err(f) => writer.error(f.status, f.kind, &f.detail, &f.body, out),
        };
        if !self.replies.is_waiting(to.session, stream)
            && cx.send_with(to.session, stream, len, write) != Err(SendError::Backpressure)
        {
            return;
        }
        self.wait_to_send(cx, to.session, stream, len, write);
    }

    /// Keeps a frame that found its stream full.
    fn wait_to_send(
        &mut self,
        cx: &mut Cx<'_>,
        session: SessionId,
        stream: StreamId,
        len: usize,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        let mut frame = Vec::with_capacity(len);
        write(&mut frame);
        if let Some(session) = self.replies.push(session, stream, Bytes::from(frame)) {
            cx.close_session(session, CloseReason::Overloaded);
        }
    }

    /// Sends what waits for a stream that has space.
    fn retry_replies(&mut self, cx: &mut Cx<'_>, stream: StreamRef) {
        self.replies
            .retry(stream.session, stream.id, |frame| cx.send(stream.session, stream.id, frame));
    }

    /// The handler of a call did not answer at once; false if the call was cancelled meanwhile.
    #[must_use = "the handler of a call that was cancelled must not continue"]
    pub fn keep(&mut self, to: ReplyTo) -> bool {
        self.services.keep(to.session, to.call)
    }

    /// Sets what stops a call whose handler takes time.
    pub fn set_stop(&mut self, to: ReplyTo, stop: impl FnOnce() + Send + 'static) {
        self.services.set_stop(to.session, to.call, stop);
    }

    fn open_streams(cx: &mut Cx<'_>, session: SessionId, is_initiator: bool) {
        for class in Class::BY_URGENCY {
            let config = StreamConfig {
                mode: StreamMode::RELIABLE,
                class,
                weight: 64,
                window_bytes: RPC_STREAM_WINDOW_BYTES,
                subprotocol: Subprotocol::RPC,
            };
            // A session that is up has space for its first streams; one that just closed reports it.
            let _ = cx.ensure_stream(session, rpc_stream(class, is_initiator), config);
        }
    }

    /// A session ended; its calls fail.
    fn forget_session(&mut self, session: SessionId) {
        self.sessions.remove(&session);
        for caller in self.calls.fail_session(session) {
            caller.waiter.finish(Err(RpcError::Transport));
        }
        self.fail_streams(session);
        self.services.fail_session(session);
        self.has_given_up = true;
        self.replies.forget(session);
    }
}

impl<W: Waiter, H: Clone + Send + 'static> Protocol for Rpc<W, H> {
    /// The owner of the handlers decides which services answer them.
    fn serves_guests(&self) -> bool {
        true
    }

    #[inline]
    fn on_message(&mut self, cx: &mut Cx<'_>, stream: StreamRef, message: Message) {
        if !is_rpc_stream(stream.id) {
            return self.on_part(cx, stream, message);
        }
        cx.consume(stream.session, stream.id, message.credit);
        self.on_frame(cx, stream, message.class, message.bytes);
    }

    fn on_stream(&mut self, cx: &mut Cx<'_>, stream: StreamRef, event: StreamEvent) {
        if !is_rpc_stream(stream.id) {
            return self.on_own_stream(cx, stream, event);
        }
        match event {
            StreamEvent::Writable => self.retry_replies(cx, stream),
            // Calls need their stream; a new session starts clean.
            StreamEvent::Reset { .. } => {
                cx.close_session(stream.session, CloseReason::Disconnected);
            }
            StreamEvent::Opened { .. } | StreamEvent::Finished | StreamEvent::Flushed => {}
        }
    }

    fn on_peer(&mut self, cx: &mut Cx<'_>, event: &PeerEvent) {
        match *event {
            PeerEvent::Up { entity, session, is_initiator, .. } => {
                self.sessions.insert(session, Session { entity, is_initiator });
                Self::open_streams(cx, session, is_initiator);
            }
            PeerEvent::Down { session, .. } => self.forget_session(session),
            PeerEvent::PathNarrow { .. }
            | PeerEvent::Dialling { .. }
            | PeerEvent::DialFailed { .. }
            | PeerEvent::Announced { .. }
            | PeerEvent::Forgotten { .. }
            | PeerEvent::Parted { .. }
            | PeerEvent::Displaced { .. } => {}
        }
    }

    fn next_timeout(&self) -> Option<Instant> {
        self.calls.next_deadline().into_iter().chain(self.ends.next_deadline()).min()
    }

    /// Ends the calls whose deadline passed and tells their servers.
    fn on_timeout(&mut self, cx: &mut Cx<'_>) {
        while let Some(ended) = self.calls.pop_expired(cx.now()) {
            self.send_cancel(cx, ended.session, ended.id, ended.class);
            ended.user.waiter.finish(Err(RpcError::Timeout));
        }
        while let Some(id) = self.ends.pop_expired(cx.now()) {
            self.give_up(cx, id, RpcError::Timeout);
        }
    }

    fn needs_session(&self, session: SessionId) -> bool {
        self.services.has_session(session)
            || self.replies.has_session(session)
            || self.calls.has_session(session)
            || self.ends.needs_session(session)
    }

    fn on_close(&mut self, _cx: &mut Cx<'_>) {
        // The others are gone already, unless the node broke down.
        let sessions: Vec<SessionId> = self.sessions.keys().copied().collect();
        sessions.into_iter().for_each(|session| self.forget_session(session));
    }

    fn check_invariants(&self) {
        self.calls.check_invariants();
        self.ends.check_invariants();
        self.services.check_invariants();
        self.replies.check_invariants();
        assert!(self.waiting_own_calls <= MAX_WAITING_OWN_CALLS);
    }
}

#[cfg(test)]
mod tests;
