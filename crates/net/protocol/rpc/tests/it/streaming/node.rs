//! A simulated node that makes and serves calls with chunks.
//!
//! Whatever polls an end does so only after its waker was woken, so that a wake-up that is missing shows.

use std::collections::{BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Poll, Wake, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use net_crypto::{EntityKeypair, MeshSecret, RngCore, Seeded};
use net_mesh_core::{
    Endpoint, EndpointConfig, Entry, Mesh, Protocols, StreamConfig, StreamMode, Subprotocol,
};
use net_rpc::limits::CALL_WINDOW_CHUNKS;
use net_rpc::{
    CallOptions, CallResult, Codec, EndId, FrameWriter, Outgoing, ReplyTo, RequestInfo, Rpc,
    RpcError, RpcFailure, ServiceName, Shape, Side, Status, Unsent, Waiter,
};
use net_sim::{Host, Transmit};
use net_types::{CallId, Instant, NodeId, OriginHash};

pub(super) const SHAPES: [Shape; 3] = [Shape::ServerStream, Shape::ClientStream, Shape::Duplex];

/// No unary call is made here.
pub(super) struct NoWaiter;

impl Waiter for NoWaiter {
    fn finish(self, _result: CallResult) {}
}

/// Whether something is to be polled.
pub(super) struct Flag(AtomicBool);

impl Flag {
    fn new() -> Arc<Self> {
        Arc::new(Self(AtomicBool::new(true)))
    }
}

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, SeqCst);
    }
}

/// What a handler does with its call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Plan {
    /// Sends back what comes, or as many chunks as the request says, or their number.
    Answer,
    /// Fails after this many chunks, sent or received.
    Fail(u64),
    /// Neither reads nor answers.
    Rest,
}

/// A handler at work.
pub(super) struct Served {
    to: ReplyTo,
    shape: Shape,
    plan: Plan,
    pub(super) budget: Duration,
    woken: Arc<Flag>,
    is_stopped: Arc<AtomicBool>,
    /// Chunks of a server's stream that are to be sent.
    left: u64,
    done: u64,
    unsent: Unsent,
}

/// An own call.
pub(super) struct Call {
    pub(super) id: EndId,
    shape: Shape,
    woken: Arc<Flag>,
    pub(super) is_resting: bool,
    left: u64,
    sent: u64,
    unsent: Unsent,
    got: Vec<Bytes>,
    pub(super) outcomes: Vec<Result<(), RpcError>>,
}

pub(super) struct Node {
    pub(super) mesh: Mesh,
    rpc: Entry<Rpc<NoWaiter, Plan>>,
    pub(super) calls: Vec<Call>,
    pub(super) served: Vec<Served>,
    pub(super) started: BTreeSet<String>,
}

pub(super) type TestRpc = Rpc<NoWaiter, Plan>;

fn number(chunk: &Bytes) -> u64 {
    u64::from_le_bytes(chunk[..8].try_into().unwrap())
}

/// Chunk `at` of a stream, of different lengths.
fn chunk(at: u64) -> Bytes {
    let len = 8 + (at as usize % 7) * 300;
    at.to_le_bytes().into_iter().chain(std::iter::repeat(7)).take(len).collect()
}

/// Adds the chunks of a stream from `at` on that are ready together, up to its end. Returns how many there are
/// then.
fn ready_chunks(at: u64, end: u64, unsent: &mut Unsent) -> u64 {
    let ready = end.min(at + 1 + at % 5);
    (at..ready).for_each(|at| push(&chunk(at), unsent));
    ready
}

fn push(body: &[u8], unsent: &mut Unsent) {
    let write = |out: &mut Vec<u8>| {
        out.extend_from_slice(body);
        Ok(())
    };
    unsent.push(write).unwrap();
}

fn service(shape: Shape, plan: Plan) -> ServiceName {
    let plan = match plan {
        Plan::Answer => "answer",
        Plan::Fail(_) => "fail",
        Plan::Rest => "rest",
    };
    ServiceName::new(&format!("{}.{plan}", shape.label())).unwrap()
}

pub(super) fn keys(i: u8) -> EntityKeypair {
    EntityKeypair::from_seed([i; 32])
}

pub(super) fn node_id(i: u8) -> NodeId {
    keys(i).entity_id().node_id()
}

pub(super) fn addr(i: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, i], 4_000))
}

impl Node {
    pub(super) fn new(now: Instant, i: u8) -> Self {
        let config = EndpointConfig::new(keys(i), MeshSecret::from_cookie("mesh"));
        let mut rng = Seeded::from_u64(i.into());
        let endpoint = Endpoint::new(now, config, rng.seed_32()).unwrap();
        let mut rpc = TestRpc::new(endpoint.entity_id(), rng.next_u64());
        for shape in SHAPES {
            for plan in [Plan::Answer, Plan::Fail(3), Plan::Rest] {
                assert!(rpc.serve(service(shape, plan), shape, plan));
            }
        }
        let mut protocols = Protocols::default();
        let rpc = protocols.add([Subprotocol::RPC..=Subprotocol::RPC], rpc);
        let mesh = Mesh::new(endpoint, rng, protocols);
        let calls = Vec::new();
        let served = Vec::new();
        let started = BTreeSet::new();
        Self { mesh, rpc, calls, served, started }
    }

    pub(super) fn rpc(&self) -> &TestRpc {
        self.mesh.get(self.rpc)
    }

    /// Calls a peer; the call has `left` chunks on each side that has any.
    pub(super) fn call(
        &mut self,
        now: Instant,
        peer: NodeId,
        (shape, plan): (Shape, Plan),
        left: u64,
        deadline: Duration,
    ) -> Option<usize> {
        let options = CallOptions::with_deadline(deadline);
        let body = if shape.has_requests() {
            Bytes::new()
        } else {
            Bytes::copy_from_slice(&left.to_le_bytes())
        };
        let name = service(shape, plan);
        let request = Outgoing::new(&name, &body, &options).unwrap();
        let opened = self
            .mesh
            .with(now, self.rpc, |rpc, cx| rpc.open(cx, peer, &request, shape, CALL_WINDOW_CHUNKS));
        let id = opened.ok().flatten()?;
        let left = if shape.has_requests() { left } else { 0 };
        let woken = Flag::new();
        let got = Vec::new();
        let outcomes = Vec::new();
        let sent = 0;
        let unsent = Unsent::default();
        let call = Call { id, shape, woken, is_resting: false, left, sent, unsent, got, outcomes };
        self.calls.push(call);
        self.work(now);
        Some(self.calls.len() - 1)
    }

    /// Opens a stream for a call and sends any frames on it, which need not fit together.
    pub(super) fn send_strange(&mut self, now: Instant, peer: NodeId, frames: &[u64]) {
        let Some(session) = self.mesh.endpoint().live_session(peer) else { return };
        let subprotocol = Subprotocol::RPC;
        let mode = StreamMode::ORDERED;
        let config = StreamConfig { subprotocol, mode, ..StreamConfig::default() };
        self.mesh.with(now, self.rpc, |_, cx| {
            let Ok(stream) = cx.open_stream(session, config) else { return };
            let writer = FrameWriter { origin: OriginHash(1), call_id: CallId(stream.0) };
            for frame in frames {
                let number = frame >> 8;
                let side = if frame & 1 == 0 { Side::Caller } else { Side::Server };
                let shape = SHAPES[number as usize % 3];
                let info = RequestInfo {
                    service: service(shape, Plan::Answer).hash(),
                    budget_ms: 1_000,
                    response_window: shape.has_responses().into(),
                    codec: Codec::Raw,
                };
                let mut out = Vec::new();
                match frame % 7 {
                    0 | 1 if shape.has_requests() => writer.request_init(&info, &[], &mut out),
                    0..=2 => writer.request(&info, &[], &number.to_le_bytes(), &mut out),
                    3 => writer.chunks(side, number % 3, b"\x08\0\0\0abcdefgh", &mut out),
                    4 => writer.end(side, number % 3, &mut out),
                    5 => writer.response(&[], b"12345678", &mut out),
                    _ => writer.grant(side, u32::MAX, &mut out),
                }
                // A stream that was reset meanwhile takes no more.
                let _ = cx.send(session, stream, out.into());
            }
            cx.finish_stream(session, stream);
        });
        self.work(now);
    }

    /// Has the owner of a call rest, or look at it again.
    pub(super) fn set_resting(&mut self, now: Instant, at: usize, is_resting: bool) {
        self.calls[at].is_resting = is_resting;
        self.calls[at].woken.0.store(true, SeqCst);
        self.work(now);
    }

    /// The owner of a call drops it.
    pub(super) fn drop_call(&mut self, now: Instant, at: usize) {
        let id = self.calls[at].id;
        self.mesh.with(now, self.rpc, |rpc, cx| {
            rpc.drop_sender(cx, id);
            rpc.drop_receiver(cx, id);
        });
        self.calls[at].is_resting = true;
        self.work(now);
    }

    /// Runs what was woken until nothing is.
    pub(super) fn work(&mut self, now: Instant) {
        loop {
            self.mesh.process(now);
            self.take_arrived(now);
            let Self { mesh, rpc, calls, served, .. } = self;
            let mut has_worked = false;
            for call in calls.iter_mut().filter(|c| !c.is_resting) {
                if call.woken.0.swap(false, SeqCst) {
                    has_worked = true;
                    mesh.with(now, *rpc, |rpc, cx| call.poll(rpc, cx));
                }
            }
            served.retain_mut(|call| {
                if call.is_stopped.load(SeqCst) {
                    return false;
                }
                if !call.woken.0.swap(false, SeqCst) {
                    return true;
                }
                has_worked = true;
                mesh.with(now, *rpc, |rpc, cx| match call.poll(rpc, cx) {
                    Poll::Ready(answer) => {
                        rpc.finish(cx, call.to, answer);
                        false
                    }
                    Poll::Pending => true,
                })
            });
            if !has_worked {
                return;
            }
        }
    }

    fn take_arrived(&mut self, now: Instant) {
        let mut arrived = VecDeque::new();
        let mut unused = Vec::new();
        self.mesh.with(now, self.rpc, |rpc, cx| rpc.take_arrived(cx, &mut arrived, &mut unused));
        for call in arrived {
            let is_stopped = Arc::new(AtomicBool::new(false));
            let stops = is_stopped.clone();
            self.mesh.with(now, self.rpc, |rpc, _| {
                assert!(rpc.keep(call.to), "a handler begins whose call was given up");
                rpc.set_stop(call.to, move || stops.store(true, SeqCst));
            });
            let is_new = self.started.insert(format!("{:?}", call.to));
            assert!(is_new, "{:?} begins twice", call.to);
            let shape = call.request.shape;
            let left = if shape.has_requests() { 0 } else { number(&call.request.body) };
            self.served.push(Served {
                to: call.to,
                shape,
                plan: call.handler,
                budget: Duration::from_millis(call.request.budget_ms.into()),
                woken: Flag::new(),
                is_stopped,
                left,
                done: 0,
                unsent: Unsent::default(),
            });
        }
    }
}

impl Served {
    fn poll(
        &mut self,
        rpc: &mut TestRpc,
        cx: &mut net_mesh_core::Cx<'_>,
    ) -> Poll<Result<Bytes, RpcFailure>> {
        let waker = Waker::from(self.woken.clone());
        let end = self.to.end();
        if self.plan == Plan::Rest {
            return Poll::Pending;
        }
        loop {
            if !self.unsent.is_empty() {
                ready!(rpc.poll_send(cx, end, &mut self.unsent, &waker)).unwrap();
            }
            if matches!(self.plan, Plan::Fail(at) if at <= self.done) {
                return Poll::Ready(Err(RpcFailure::new(Status::INTERNAL, "planned", "")));
            }
            if !self.shape.has_requests() {
                if self.done == self.left {
                    return Poll::Ready(Ok(Bytes::new()));
                }
                self.done = ready_chunks(self.done, self.left, &mut self.unsent);
                continue;
            }
            match ready!(rpc.poll_next(cx, end, &waker)) {
                Some(Ok(mut chunks)) => {
                    while let Some(body) = chunks.first() {
                        if self.shape.has_responses() {
                            push(body, &mut self.unsent);
                        }
                        self.done += 1;
                        chunks.advance();
                    }
                }
                Some(Err(error)) => panic!("{error} without a stop"),
                None if self.shape.has_responses() => return Poll::Ready(Ok(Bytes::new())),
                None => return Poll::Ready(Ok(Bytes::copy_from_slice(&self.done.to_le_bytes()))),
            }
        }
    }
}

impl Call {
    fn poll(&mut self, rpc: &mut TestRpc, cx: &mut net_mesh_core::Cx<'_>) {
        let waker = Waker::from(self.woken.clone());
        while self.sent < self.left || !self.unsent.is_empty() {
            if self.unsent.is_empty() {
                self.sent = ready_chunks(self.sent, self.left, &mut self.unsent);
            }
            match rpc.poll_send(cx, self.id, &mut self.unsent, &waker) {
                Poll::Ready(Ok(())) => {}
                // The end is told below.
                Poll::Ready(Err(_)) | Poll::Pending => break,
            }
        }
        if self.sent == self.left && self.unsent.is_empty() {
            rpc.finish_requests(cx, self.id);
        }
        while self.outcomes.is_empty() {
            match rpc.poll_next(cx, self.id, &waker) {
                Poll::Ready(Some(Ok(mut chunks))) => {
                    while let Some(body) = chunks.first() {
                        self.got.push(Bytes::copy_from_slice(body));
                        chunks.advance();
                    }
                }
                Poll::Ready(Some(Err(error))) => self.outcomes.push(Err(error)),
                Poll::Ready(None) => self.outcomes.push(Ok(())),
                Poll::Pending => return,
            }
        }
        assert_eq!(rpc.poll_next(cx, self.id, &waker), Poll::Ready(None), "a second outcome");
    }

    /// What came is a beginning of what was sent, and all of it after a success.
    pub(super) fn check(&self, expected: u64) {
        let is_ok = self.outcomes == [Ok(())];
        if self.shape == Shape::ClientStream {
            assert_eq!(self.got.len(), usize::from(is_ok));
            assert!(self.got.iter().all(|got| number(got) == expected));
            return;
        }
        let all: Vec<_> = (0..self.got.len() as u64).map(chunk).collect();
        assert_eq!(self.got, all);
        assert!(!is_ok || all.len() as u64 == expected, "{} of {expected}", all.len());
    }
}

impl Host for Node {
    fn handle_datagram(&mut self, now: Instant, from: SocketAddr, datagram: &mut [u8]) {
        let relayed = self.mesh.endpoint_mut().relay(now, from, datagram);
        assert_eq!(relayed, net_mesh_core::Relayed::Own, "there are no relays");
        self.mesh.handle_datagram(now, from, datagram);
        self.work(now);
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.mesh.handle_timeout(now);
        self.work(now);
    }

    fn poll_transmit(&mut self, now: Instant) -> Option<Transmit> {
        let mut bytes = Vec::new();
        let sent = self.mesh.poll_transmit(now, &mut bytes, 64);
        self.work(now);
        let sent = sent?;
        Some(Transmit { to: sent.to, bytes, segment_bytes: Some(sent.segment_bytes) })
    }

    fn next_timeout(&self) -> Option<Instant> {
        self.mesh.next_timeout()
    }
}
