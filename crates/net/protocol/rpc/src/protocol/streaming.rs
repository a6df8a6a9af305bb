//! Streaming calls: sends and receives their frames, and ends them.
//!
//! The owner of an end polls it under the driver's lock, and leaves a waker. A call from this node to itself
//! passes its frames directly from one end to the other.
//!
//! Invariants:
//! - A caller's end stays until its owner drops it, and a server's end until the call is over.
//! - An aborted call has no stream, whichever side aborted it.
//! - An accepted chunk is not dropped while its call lives.

use core::task::{Poll, Waker};
use core::time::Duration;
use std::collections::VecDeque;

use net_mesh_core::{OpenError, ResetReason};
use net_wire::limits::MAX_CALL_WINDOW_CHUNKS;

use super::*;
use crate::ends::{Broken, End};
use crate::limits::{
    CALL_BATCH_BYTES, CALL_STREAM_WINDOW_BYTES, CALL_WINDOW_CHUNKS, OWN_CALL_WINDOW_BYTES,
};
use crate::{Chunks, Unsent};

/// What a sender hears when the server ended the call and takes no more.
fn ended() -> RpcError {
    let detail = "the server has ended the call and takes no more requests".to_owned();
    let kind = "ended".to_owned();
    RpcError::ServerError { status: Status::CANCELLED, kind, detail, body: Bytes::new() }
}

/// What a caller hears when the stream of its call was reset.
fn reset(reason: ResetReason) -> RpcError {
    if reason != ResetReason::TooMany {
        return RpcError::Transport;
    }
    let kind = "full".to_owned();
    let detail = "the node has reached its limit of streams".to_owned();
    RpcError::ServerError { status: Status::BACKPRESSURE, kind, detail, body: Bytes::new() }
}

/// What became of chunks that were to be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sent {
    /// Some left in a frame.
    Frame,
    /// They are few, and wait for those that follow.
    Kept,
    /// There is no credit for them now.
    NoSpace,
}

impl<W: Waiter, H: Clone + Send + 'static> Rpc<W, H> {
    /// Opens a call with chunks to a peer, or to this node itself; `None` when there is no session with the
    /// peer. `window` is how many chunks of the response may be under way. The deadline [`Duration::MAX`] never
    /// comes.
    pub fn open(
        &mut self,
        cx: &mut Cx<'_>,
        peer: NodeId,
        request: &Outgoing<'_>,
        shape: Shape,
        window: u32,
    ) -> Result<Option<EndId>, RpcError> {
        let Some(session) = self.session_for(cx, peer)? else { return Ok(None) };
        let deadline = request.options.deadline;
        let class = request.options.class;
        let stream = self.open_own_stream(cx, session, class)?;
        let id = EndId { session, stream, side: Side::Caller };
        let window =
            if shape.has_responses() { window.clamp(1, MAX_CALL_WINDOW_CHUNKS) } else { 0 };
        let mut end = End::new(shape, class, CALL_WINDOW_CHUNKS, window);
        end.deadline = (deadline != Duration::MAX).then(|| cx.now() + deadline);
        end.sending.is_over = !shape.has_requests();
        self.ends.insert(id, end);
        self.counts.made += 1;
        self.counts.streams += 1;
        if let Err(error) = self.begin_call(cx, id, request, shape, window) {
            self.ends.remove(id);
            cx.reset_stream(session, stream, ResetReason::Closed);
            return Err(not_sent(error));
        }
        Ok(Some(id))
    }

    fn open_own_stream(
        &mut self,
        cx: &mut Cx<'_>,
        session: SessionId,
        class: Class,
    ) -> Result<StreamId, RpcError> {
        if session == OWN_SESSION {
            self.next_own += 1;
            return Ok(StreamId(self.next_own));
        }
        let config = StreamConfig {
            mode: StreamMode::ORDERED,
            class,
            weight: 16,
            window_bytes: CALL_STREAM_WINDOW_BYTES,
            subprotocol: Subprotocol::RPC,
        };
        cx.open_stream(session, config).map_err(|error| match error {
            OpenError::TooManyStreams | OpenError::Config { .. } => RpcError::Backpressure,
            OpenError::Closed => RpcError::Transport,
        })
    }

    /// Sends the first frame of a call.
    fn begin_call(
        &mut self,
        cx: &mut Cx<'_>,
        id: EndId,
        request: &Outgoing<'_>,
        shape: Shape,
        window: u32,
    ) -> Result<(), SendError> {
        let session = id.session;
        let stream = id.stream;
        let call = CallId(id.stream.0);
        let class = request.options.class;
        if session == OWN_SESSION {
            let to = ReplyTo { session, call, class, has_stream: true };
            return self.call_own(cx, to, request.to_own(shape, window));
        }
        let info = on_arrival(cx, session, request.info);
        let info = RequestInfo { response_window: window, ..info };
        let writer = FrameWriter { origin: self.origin, call_id: call };
        let len = FRAME_OVERHEAD_BYTES + request.headers.len() + request.body.len();
        cx.send_with(session, stream, len, |out| {
            if shape.has_requests() {
                writer.request_init(&info, &request.headers, out);
            } else {
                writer.request(&info, &request.headers, request.body, out);
            }
        })?;
        if !shape.has_requests() {
            cx.finish_stream(session, stream);
        }
        Ok(())
    }

    /// A request with a stream was admitted.
    #[inline]
    pub(super) fn begin_streams(&mut self, to: ReplyTo, request: &Request) {
        if to.has_stream {
            let shape = request.shape;
            let window = request.response_window;
            let mut end = End::new(shape, to.class, window, CALL_WINDOW_CHUNKS);
            if !shape.has_requests() {
                // Nothing has come, so that nothing is missing.
                let is_whole = end.receiving.finish(0);
                debug_assert_eq!(is_whole, Ok(()));
            }
            self.ends.insert(to.end(), end);
        }
    }

    /// Sends chunks, or leaves `waker` for when there is credit for those that are left. Fails when the call is
    /// over, as it ended.
    pub fn poll_send(
        &mut self,
        cx: &mut Cx<'_>,
        id: EndId,
        unsent: &mut Unsent,
        waker: &Waker,
    ) -> Poll<Result<(), RpcError>> {
        let mut sent = Ok(Sent::Frame);
        while !unsent.is_empty() && sent == Ok(Sent::Frame) {
            sent = self.send_frame(cx, id, unsent);
        }
        unsent.free_sent();
        if sent? != Sent::NoSpace {
            return Poll::Ready(Ok(()));
        }
        let end = self.ends.get_mut(id);
        end.into_iter().for_each(|end| end.sender = Some(waker.clone()));
        Poll::Pending
    }

    /// An end that may still send, or why it may not.
    fn sending_end(&mut self, id: EndId) -> Result<&mut End, RpcError> {
        let end = self.ends.get_mut(id).ok_or(RpcError::Cancelled)?;
        match end.receiving.end() {
            Some(Err(error)) => Err(error.clone()),
            Some(Ok(())) if id.side == Side::Caller => Err(ended()),
            Some(Ok(())) | None if end.sending.is_over => Err(RpcError::Cancelled),
            Some(Ok(())) | None => Ok(end),
        }
    }

    /// Waits while the call takes chunks and there are none; says why once it does not.
    pub fn poll_refusal(&mut self, id: EndId, waker: &Waker) -> Poll<RpcError> {
        match self.sending_end(id) {
            Ok(end) => {
                end.sender = Some(waker.clone());
                Poll::Pending
            }
            Err(error) => Poll::Ready(error),
        }
    }

    /// Sends the chunks that one packet holds.
    fn send_frame(
        &mut self,
        cx: &mut Cx<'_>,
        id: EndId,
        unsent: &mut Unsent,
    ) -> Result<Sent, RpcError> {
        let end = self.sending_end(id)?;
        let credit = end.sending.credit();
        let sequence = end.sending.sent;
        let session = id.session;
        let stream = id.stream;
        let send_window = if session == OWN_SESSION {
            self.own_space(id.other())
        } else {
            // A session may have closed since the last turn of the driver, which tells its calls.
            cx.stream_capacity(session, stream).ok_or(RpcError::Transport)?.packet_bytes
        };
        let (count, chunks) =
            unsent.front(credit, send_window.saturating_sub(FRAME_OVERHEAD_BYTES));
        let len = chunks.len();
        if count == 0 || send_window == 0 {
            return Ok(Sent::NoSpace);
        }
        if unsent.has_more && unsent.len() == len && len < send_window / 8 * 7 {
            return Ok(Sent::Kept);
        }
        if session == OWN_SESSION {
            let chunks = Chunks::new(count, Bytes::copy_from_slice(chunks));
            self.on_chunks(cx, id.other(), sequence, chunks, 0);
        } else {
            let writer = FrameWriter { origin: self.origin, call_id: CallId(stream.0) };
            let write = |out: &mut Vec<u8>| writer.chunks(id.side, sequence, chunks, out);
            match cx.send_with(session, stream, FRAME_OVERHEAD_BYTES + len, write) {
                Ok(()) => {}
                Err(SendError::Backpressure) => return Ok(Sent::NoSpace),
                Err(error) => return Err(not_sent(error)),
            }
        }
        unsent.pop_front(count, len);
        if let Some(end) = self.ends.get_mut(id) {
            end.sending.sent += u64::from(count);
        }
        self.counts.chunks_sent += u64::from(count);
        Ok(Sent::Frame)
    }

    /// Bytes that an end of a call of this node to itself takes.
    fn own_space(&mut self, id: EndId) -> usize {
        let unread = self.ends.get_mut(id).map_or(0, |end| end.receiving.bytes());
        if unread < OWN_CALL_WINDOW_BYTES { CALL_BATCH_BYTES } else { 0 }
    }

    /// The next chunks of the peer's that came together, an error, or `None` after the last; or leaves `waker`.
    pub fn poll_next(
        &mut self,
        cx: &mut Cx<'_>,
        id: EndId,
        waker: &Waker,
    ) -> Poll<Option<Result<Chunks, RpcError>>> {
        if let Some(chunks) = self.take_chunks(cx, id) {
            return Poll::Ready(Some(Ok(chunks)));
        }
        let Some(end) = self.ends.get_mut(id) else {
            return Poll::Ready(Some(Err(RpcError::Cancelled)));
        };
        match end.receiving.take_end() {
            Some(error) => Poll::Ready(error.map(Err)),
            None => {
                end.receiver = Some(waker.clone());
                Poll::Pending
            }
        }
    }

    /// Takes what came behind the chunks that [`Rpc::poll_next`] gave, up to [`CALL_BATCH_BYTES`]. All of it
    /// counts as read.
    pub fn take_more(&mut self, cx: &mut Cx<'_>, id: EndId, ready: &mut VecDeque<Chunks>) {
        let mut bytes = 0;
        while bytes < CALL_BATCH_BYTES
            && let Some(chunks) = self.take_chunks(cx, id)
        {
            bytes += chunks.bytes();
            ready.push_back(chunks);
        }
    }

    fn take_chunks(&mut self, cx: &mut Cx<'_>, id: EndId) -> Option<Chunks> {
        let end = self.ends.get_mut(id)?;
        let (chunks, credit) = end.receiving.take()?;
        let grant = end.receiving.take_grant();
        let class = end.class;
        if credit > 0 {
            cx.consume(id.session, id.stream, credit);
        }
        if id.session == OWN_SESSION
            && let Some(other) = self.ends.get_mut(id.other())
        {
            other.sender.take().into_iter().for_each(Waker::wake);
        }
        if let Some(send_window) = grant {
            self.send_grant(cx, id, class, send_window);
        }
        Some(chunks)
    }

    /// Gives the peer credit, on the shared stream of the class: the call's own may be full of what is not
    /// read.
    fn send_grant(&mut self, cx: &mut Cx<'_>, id: EndId, class: Class, chunks: u32) {
        let session = id.session;
        let call = CallId(id.stream.0);
        let side = id.other().side;
        if session == OWN_SESSION {
            return self.on_grant(session, call, side, chunks);
        }
        let to = ReplyTo { session, call, class, has_stream: false };
        let Some(stream) = self.stream_of(to) else { return };
        let writer = FrameWriter { origin: self.origin, call_id: call };
        let write = |out: &mut Vec<u8>| writer.grant(side, chunks, out);
        if cx.send_with(session, stream, FRAME_OVERHEAD_BYTES, write)
            == Err(SendError::Backpressure)
        {
            self.wait_to_send(cx, session, stream, FRAME_OVERHEAD_BYTES, write);
        }
    }

    /// The peer takes further chunks of this end. One of a call that is over needs none.
    pub(super) fn on_grant(&mut self, session: SessionId, call: CallId, side: Side, chunks: u32) {
        let id = EndId { session, stream: StreamId(call.0), side };
        if let Some(end) = self.ends.get_mut(id) {
            end.sending.grant(chunks);
            end.sender.take().into_iter().for_each(Waker::wake);
        }
    }

    /// Ends the requests of an own call.
    pub fn finish_requests(&mut self, cx: &mut Cx<'_>, id: EndId) {
        let Some(end) = self.ends.get_mut(id).filter(|end| !end.sending.is_over) else { return };
        end.sending.is_over = true;
        let chunks = end.sending.sent;
        if id.session == OWN_SESSION {
            return self.on_requests_end(cx, id.other(), chunks);
        }
        let writer = FrameWriter { origin: self.origin, call_id: CallId(id.stream.0) };
        self.send_last(cx, id, FRAME_OVERHEAD_BYTES, |out| writer.end(Side::Caller, chunks, out));
    }

    /// Sends the last frame of a side, which waits if there is no space.
    fn send_last(&mut self, cx: &mut Cx<'_>, id: EndId, len: usize, write: impl Fn(&mut Vec<u8>)) {
        match cx.send_with(id.session, id.stream, len, &write) {
            Err(SendError::Backpressure) => {
                self.wait_to_send(cx, id.session, id.stream, len, write);
            }
            Ok(()) | Err(_) => cx.finish_stream(id.session, id.stream),
        }
    }

    /// Ends a call of a peer, or refuses it, with the answer of its handler. The body of a success is the whole
    /// response, unless that has chunks.
    pub(super) fn end_streams(
        &mut self,
        cx: &mut Cx<'_>,
        to: ReplyTo,
        answer: Result<Bytes, RpcFailure>,
    ) {
        let id = to.end();
        let mut end = self.ends.remove(id);
        while let Some((_, credit)) = end.as_mut().and_then(|end| end.receiving.take()) {
            // The caller may have more on its way, which the stream's end follows.
            cx.consume(id.session, id.stream, credit);
        }
        let chunks = end.filter(|end| end.shape.has_responses()).map(|end| end.sending.sent);
        let answer = sendable(answer);
        if to.session == OWN_SESSION {
            return match (answer, chunks) {
                (Ok(_), Some(chunks)) => self.on_responses_end(cx, id.other(), chunks),
                (answer, _) => self.end_call(cx, id.other(), own_result(answer)),
            };
        }
        let writer = FrameWriter { origin: self.origin, call_id: to.call };
        self.send_last(cx, id, answer_space(&answer), |out| match (&answer, chunks) {
            (Ok(_), Some(chunks)) => writer.end(Side::Server, chunks, out),
            (Ok(body), None) => writer.response(&[], body, out),
            (Err(f), _) => writer.error(f.status, f.kind, &f.detail, &f.body, out),
        });
    }

    /// A message on the stream of a call.
    pub(super) fn on_part(&mut self, cx: &mut Cx<'_>, stream: StreamRef, message: Message) {
        let session = stream.session;
        let call = CallId(stream.id.0);
        let credit = message.credit;
        let is_first = self.ends.take_fresh(session, stream.id);
        let at = |side| EndId { session, stream: stream.id, side };
        let frame = match classify(message.bytes) {
            Ok(Incoming::Chunks(id, side, sequence, chunks)) if id == call => {
                return self.on_chunks(cx, at(side).other(), sequence, chunks, credit);
            }
            frame => frame,
        };
        cx.consume(session, stream.id, credit);
        match frame {
            Ok(Incoming::Request(id, request)) if id == call && is_first => {
                let to = ReplyTo { session, call, class: message.class, has_stream: true };
                self.on_request(cx, stream.peer, to, request);
            }
            Ok(Incoming::End(id, Side::Caller, chunks)) if id == call => {
                self.on_requests_end(cx, at(Side::Server), chunks);
            }
            Ok(Incoming::End(id, Side::Server, chunks)) if id == call => {
                self.on_responses_end(cx, at(Side::Caller), chunks);
            }
            Ok(Incoming::Reply(id, result)) if id == call => {
                self.end_call(cx, at(Side::Caller), result);
            }
            Ok(_) => self.counts.unexpected += 1,
            Err(_) => self.counts.malformed += 1,
        }
    }

    fn on_chunks(
        &mut self,
        cx: &mut Cx<'_>,
        id: EndId,
        sequence: u64,
        chunks: Chunks,
        credit: u32,
    ) {
        let end = self.ends.get_mut(id);
        let pushed = end.map(|end| {
            end.receiving.push(sequence, chunks, credit)?;
            end.receiver.take().into_iter().for_each(Waker::wake);
            Ok(end.receiving.is_unread)
        });
        match pushed {
            Some(Ok(false)) => {}
            Some(Ok(true)) => drop(self.take_chunks(cx, id)),
            // What was under way when the call ended.
            None => cx.consume(id.session, id.stream, credit),
            Some(Err(Broken)) => self.break_off(cx, id),
        }
    }

    fn on_requests_end(&mut self, cx: &mut Cx<'_>, id: EndId, chunks: u64) {
        let Some(end) = self.ends.get_mut(id) else { return };
        match end.receiving.finish(chunks) {
            Ok(()) => end.receiver.take().into_iter().for_each(Waker::wake),
            Err(Broken) => self.break_off(cx, id),
        }
    }

    fn on_responses_end(&mut self, cx: &mut Cx<'_>, id: EndId, chunks: u64) {
        let Some(end) = self.ends.get_mut(id) else { return };
        match end.receiving.finish(chunks) {
            Ok(()) => self.settle_call(cx, id),
            Err(Broken) => self.break_off(cx, id),
        }
    }

    /// The last frame of the response came, or an own call failed.
    fn end_call(&mut self, cx: &mut Cx<'_>, id: EndId, result: CallResult) {
        let Some(end) = self.ends.get_mut(id) else { return };
        if end.receiving.end().is_some() {
            return;
        }
        if let Err(error) = &result {
            self.counts.errors[error.kind_index()] += 1;
        }
        end.receiving.complete(result.map(|reply| reply.body));
        self.settle_call(cx, id);
    }

    /// An own call is over: its owner hears of it, and nothing more is sent.
    fn settle_call(&mut self, cx: &mut Cx<'_>, id: EndId) {
        self.ends.end_deadline(id);
        let Some(end) = self.ends.get_mut(id) else { return };
        end.wake();
        if !core::mem::replace(&mut end.sending.is_over, true) && id.session != OWN_SESSION {
            cx.reset_stream(id.session, id.stream, ResetReason::Closed);
        }
    }

    /// Ends an own call that is not over, and tells its server.
    pub(super) fn give_up(&mut self, cx: &mut Cx<'_>, id: EndId, error: RpcError) {
        let is_over = |end: &mut End| end.receiving.end().is_some();
        if self.ends.get_mut(id).is_none_or(is_over) {
            return;
        }
        self.end_call(cx, id, Err(error));
        if id.session == OWN_SESSION {
            self.on_cancel(id.session, CallId(id.stream.0));
            self.ends.remove(id.other());
        } else {
            cx.reset_stream(id.session, id.stream, ResetReason::Closed);
        }
    }

    /// The peer broke the rules of a call, which ends.
    fn break_off(&mut self, cx: &mut Cx<'_>, id: EndId) {
        self.counts.malformed += 1;
        match id.side {
            Side::Caller => self.give_up(cx, id, RpcError::Transport),
            Side::Server => {
                self.end_served(id);
                cx.reset_stream(id.session, id.stream, ResetReason::Protocol);
            }
        }
    }

    /// The caller of a call is gone: stops its handler.
    fn end_served(&mut self, id: EndId) {
        if self.ends.remove(id).is_some() {
            self.on_cancel(id.session, CallId(id.stream.0));
        }
    }

    /// The owner of an end sends nothing more. A request that it did not finish is not passed off as whole: the
    /// call is cancelled.
    pub fn drop_sender(&mut self, cx: &mut Cx<'_>, id: EndId) {
        if id.side == Side::Caller && self.ends.get_mut(id).is_some_and(|e| !e.sending.is_over) {
            self.give_up(cx, id, RpcError::Cancelled);
        }
    }

    /// The owner of an end reads nothing more. This cancels an own call that is not over; the requests of a
    /// peer are read and dropped.
    pub fn drop_receiver(&mut self, cx: &mut Cx<'_>, id: EndId) {
        if id.side == Side::Caller {
            self.give_up(cx, id, RpcError::Cancelled);
            self.ends.remove(id);
            return;
        }
        if let Some(end) = self.ends.get_mut(id) {
            end.receiving.is_unread = true;
        }
        while self.take_chunks(cx, id).is_some() {}
    }

    /// Something happened to the stream of a call.
    pub(super) fn on_own_stream(&mut self, cx: &mut Cx<'_>, stream: StreamRef, event: StreamEvent) {
        let session = stream.session;
        let id = stream.id;
        let ends = [Side::Caller, Side::Server].map(|side| EndId { session, stream: id, side });
        match event {
            StreamEvent::Opened { .. } => self.ends.expect(session, id),
            StreamEvent::Writable if self.replies.is_waiting(session, id) => {
                self.retry_replies(cx, stream);
                if !self.replies.is_waiting(session, id) {
                    cx.finish_stream(session, id);
                }
            }
            StreamEvent::Writable => {
                for id in ends {
                    let waker = self.ends.get_mut(id).and_then(|end| end.sender.take());
                    waker.into_iter().for_each(Waker::wake);
                }
            }
            StreamEvent::Finished => {
                self.ends.take_fresh(session, id);
                for id in ends {
                    // The last frame comes before the end of its stream.
                    if self.ends.get_mut(id).is_some_and(|end| end.receiving.end().is_none()) {
                        self.break_off(cx, id);
                    }
                }
            }
            StreamEvent::Reset { reason, .. } => {
                self.ends.take_fresh(session, id);
                self.replies.retry(session, id, |_| Ok(()));
                let [caller, server] = ends;
                self.end_call(cx, caller, Err(reset(reason)));
                self.end_served(server);
            }
            StreamEvent::Flushed => {}
        }
    }

    /// A session ended, and with it its calls.
    pub(super) fn fail_streams(&mut self, session: SessionId) {
        self.ends.forget_streams(session);
        let ids: Vec<EndId> = self.ends.of_session(session).collect();
        for id in ids {
            self.ends.end_deadline(id);
            let Some(end) = self.ends.get_mut(id) else { continue };
            if id.side == Side::Server {
                self.ends.remove(id);
                continue;
            }
            if end.receiving.end().is_none() {
                self.counts.errors[RpcError::Transport.kind_index()] += 1;
            }
            end.receiving.complete(Err(RpcError::Transport));
            end.sending.is_over = true;
            end.wake();
        }
    }
}

impl ReplyTo {
    /// The session on which the call came.
    pub fn session(self) -> SessionId {
        self.session
    }

    /// Whether the call has a stream of its own, as all have whose request or response has chunks.
    pub fn has_stream(self) -> bool {
        self.has_stream
    }

    /// The server's end of the call, if that has a stream of its own.
    pub fn end(self) -> EndId {
        EndId { session: self.session, stream: StreamId(self.call.0), side: Side::Server }
    }
}
