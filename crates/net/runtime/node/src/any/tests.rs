//! Services whose nodes fall silent, rest, leave and are cut off, under a steady load in virtual time.

use std::net::SocketAddr;
use std::time::Duration;

use net_balancer::{Attempts, Pick, Plan};
use net_crypto::{EntityKeypair, MeshSecret, Seeded};
use net_directory::State;
use net_discovery::Discovery;
use net_mesh_core::{Endpoint, EndpointConfig, Protocols};
use net_rpc::{CallResult, HandlerFuture, Outgoing, RpcContext, Shape};
use net_sim::{Host, HostId, LinkConfig, SimRng, Transmit, World};
use net_types::PeerAddr;
use tokio::sync::oneshot;

use super::*;
use crate::state::{Handler, ResultSender};

const SECOND: Duration = Duration::from_secs(1);
/// Time between two calls.
const PACE: Duration = Duration::from_millis(10);
/// Time that each has.
const WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// A call as [`MeshNode::call_any`] makes it, with one attempt at a time.
struct Call {
    began: Instant,
    attempts: Attempts,
    tried: Vec<NodeId>,
    /// The present attempt, and its result once there was a session for it.
    running: Option<(Pick, Option<oneshot::Receiver<CallResult>>)>,
    last: Option<RpcError>,
}

/// When a call began and ended, and which node answered it.
type Ended = (Instant, Instant, Result<NodeId, RpcError>);

struct Node {
    core: Core,
    pool: Pool,
    rng: SimRng,
    calls: Vec<Call>,
    /// When the next one is made.
    next_call: Option<Instant>,
    ended: Vec<Ended>,
}

fn keys(i: u8) -> EntityKeypair {
    EntityKeypair::from_seed([i + 1; 32])
}

fn addr(i: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, i], 4_000))
}

fn id(i: u8) -> NodeId {
    keys(i).entity_id().node_id()
}

fn who() -> ServiceName {
    ServiceName::new("who").unwrap()
}

impl Node {
    fn new(i: u8) -> Self {
        let config = EndpointConfig::new(keys(i), MeshSecret::from_cookie("mesh"));
        let endpoint = Endpoint::new(Instant::ZERO, config, [i; 32]).unwrap();
        let rng = Seeded::from_u64(i.into());
        let discovery = Discovery::new(Vec::new());
        Self {
            core: Core::new(endpoint, rng, Protocols::default(), Some(discovery)),
            pool: Pool::default(),
            rng: SimRng::new(i.into(), "callers"),
            calls: Vec::new(),
            next_call: None,
            ended: Vec::new(),
        }
    }

    fn serve(&mut self, now: Instant) {
        let handler = |_: RpcContext, body| HandlerFuture::ready(Ok(body));
        let handler = Handler::for_all(Arc::new(handler));
        assert!(self.core.rpc(now, |rpc, _| rpc.serve(who(), Shape::Unary, handler)));
        let directory = self.core.directory;
        let served = self.core.mesh.with(now, directory, |d, cx| d.serve(cx, "who", Callers::ALL));
        served.unwrap();
    }

    fn set_state(&mut self, now: Instant, state: State) {
        let directory = self.core.directory;
        self.core.mesh.with(now, directory, |directory, cx| directory.set_state(cx, state));
    }

    fn work(&mut self, now: Instant) {
        self.core.mesh.process(now);
        self.core.rpc(now, |rpc, cx| {
            let mut arrived = Default::default();
            rpc.take_arrived(cx, &mut arrived, &mut Vec::new());
            arrived.into_iter().for_each(|call| rpc.finish(cx, call.to, Ok(call.request.body)));
        });
        while let Some(at) = self.next_call.filter(|at| *at <= now) {
            self.next_call = Some(at + PACE);
            let attempts = Attempts::new(now, Plan::default(), now + WAIT_TIMEOUT);
            let tried = Vec::new();
            let running = None;
            let last = None;
            self.calls.push(Call { began: now, attempts, tried, running, last });
        }
        for mut call in core::mem::take(&mut self.calls) {
            match self.advance(now, &mut call) {
                Some(result) => self.ended.push((call.began, now, result)),
                None => self.calls.push(call),
            }
        }
        self.core.mesh.process(now);
    }

    /// Continues a call as far as it can be; returns how it ended.
    fn advance(&mut self, now: Instant, call: &mut Call) -> Option<Result<NodeId, RpcError>> {
        loop {
            if let Some((pick, result)) = call.running.take() {
                let Some(mut receiver) = result.or_else(|| self.send(now, pick.provider)) else {
                    call.running = (now < call.began + WAIT_TIMEOUT).then_some((pick, None));
                    return call.running.is_none().then_some(Err(RpcError::Timeout));
                };
                let Ok(result) = receiver.try_recv() else {
                    call.running = Some((pick, Some(receiver)));
                    return None;
                };
                let provider = pick.provider;
                let deadline = call.began + WAIT_TIMEOUT;
                let Err(error) = result else {
                    self.pool.end(now, pick, Outcome::Answered, deadline);
                    return Some(Ok(provider));
                };
                let (outcome, failure) = judge(&error);
                self.pool.end(now, pick, outcome, deadline);
                call.last = Some(error);
                let random = self.rng.next_u64();
                call.attempts.on_failure(now, failure, random, || self.pool.may_retry(now));
            }
            match call.attempts.step(now, || self.pool.may_retry(now)) {
                Step::Start => {
                    let nodes = candidates(&mut self.core, now, "who", None).unwrap();
                    let random = self.rng.next_u64();
                    let routing = Routing::RoundRobin;
                    match self.pool.pick(now, random, routing, &nodes, &call.tried) {
                        Ok(pick) => {
                            call.tried.push(pick.provider);
                            call.running = Some((pick, None));
                        }
                        Err(error) => return Some(Err(no_route(&who(), None, error))),
                    }
                }
                Step::Wait(_) => return None,
                Step::Fail => return Some(Err(call.last.take().unwrap())),
            }
        }
    }

    /// Sends a request, or dials its node.
    fn send(&mut self, now: Instant, to: NodeId) -> Option<oneshot::Receiver<CallResult>> {
        let (tell, result) = oneshot::channel();
        let name = who();
        let body = Bytes::new();
        let options = CallOptions::with_deadline(WAIT_TIMEOUT);
        let request = Outgoing::new(&name, &body, &options).unwrap();
        self.core.rpc(now, |rpc, cx| {
            let call = rpc.call(cx, to, &request, ResultSender(tell)).unwrap();
            if call.is_none() {
                // Without an address it waits for one.
                let _ = cx.dial(to);
            }
            call.map(|_| result)
        })
    }
}

impl Host for Node {
    fn handle_datagram(&mut self, now: Instant, from: SocketAddr, datagram: &mut [u8]) {
        self.core.mesh.handle_datagram(now, from, datagram);
        self.work(now);
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.core.mesh.handle_timeout(now);
        self.work(now);
    }

    fn poll_transmit(&mut self, now: Instant) -> Option<Transmit> {
        let mut bytes = Vec::new();
        let sent = self.core.mesh.poll_transmit(now, &mut bytes, 64);
        self.core.mesh.process(now);
        let sent = sent?;
        Some(Transmit { to: sent.to, bytes, segment_bytes: Some(sent.segment_bytes) })
    }

    fn next_timeout(&self) -> Option<Instant> {
        self.next_call.into_iter().chain(self.core.mesh.next_timeout()).min()
    }
}

const CALLER: HostId = HostId(0);

struct Drill(World<Node>);

impl Drill {
    /// Node 0 calls a service that nodes 1 to `providers` answer.
    fn new(seed: u64, providers: u8) -> Self {
        let mut net = World::new(seed, LinkConfig::with_latency(Duration::from_millis(2)));
        net.trace().stop();
        for i in 0..=providers {
            net.add_host(addr(i), Node::new(i));
        }
        let mut drill = Self(net);
        for i in 1..=providers {
            drill.act(i, |node, now| {
                node.serve(now);
                let caller = PeerAddr::direct(keys(0).entity_id(), addr(0));
                node.core.mesh.endpoint_mut().dial(now, &caller).unwrap();
            });
        }
        drill.0.run_for(SECOND * 3).unwrap();
        drill.act(0, |node, now| node.next_call = Some(now));
        drill.run(SECOND);
        drill
    }

    fn act<T>(&mut self, i: u8, act: impl FnOnce(&mut Node, Instant) -> T) -> T {
        let now = self.0.now();
        act(self.0.host_mut(HostId(i.into())), now)
    }

    /// Lets time pass; returns the calls that ended.
    fn run(&mut self, time: Duration) -> Vec<Ended> {
        self.0.run_for(time).unwrap();
        core::mem::take(&mut self.0.host_mut(CALLER).ended)
    }
}

fn answered_by(ended: &[Ended], i: u8) -> usize {
    ended.iter().filter(|(_, _, result)| *result == Ok(id(i))).count()
}

fn failed(ended: &[Ended]) -> impl Iterator<Item = &Ended> {
    ended.iter().filter(|(_, _, result)| result.is_err())
}

#[test]
fn a_node_that_falls_silent_gets_no_calls_after_two_seconds() {
    net_sim::seeds!(2, |seed| {
        let mut drill = Drill::new(seed, 3);
        let cut = drill.0.now();
        drill.0.network().isolate(addr(2));
        let ended = drill.run(SECOND * 10);
        let lost = failed(&ended).count();
        assert!((20..=200 / 3 + 4).contains(&lost), "{lost} of {} calls", ended.len());
        assert!(failed(&ended).all(|(began, ..)| *began <= cut + SECOND * 2));
        assert_eq!(answered_by(&ended, 2), 0);
        drill.0.network().heal_all();
        drill.run(SECOND * 10);
        assert!(answered_by(&drill.run(SECOND), 2) > 20, "it is back");
    });
}

#[test]
fn without_a_node_that_takes_calls_they_fail_at_once() {
    let mut drill = Drill::new(1, 2);
    drill.act(1, |node, now| node.set_state(now, State::Draining));
    drill.run(SECOND);
    let ended = drill.run(SECOND);
    assert_eq!((answered_by(&ended, 1), answered_by(&ended, 2)), (0, ended.len()));
    drill.act(2, |node, now| {
        let discovery = node.core.discovery.unwrap();
        node.core.mesh.with(now, discovery, |discovery, cx| discovery.leave(cx));
    });
    drill.run(SECOND);
    let ended = drill.run(SECOND);
    assert_eq!(failed(&ended).count(), ended.len());
    let is_at_once =
        |(began, end, result): &Ended| began == end && matches!(result, Err(RpcError::NoRoute(_)));
    assert!(ended.len() > 90 && ended.iter().all(is_at_once));
    drill.act(1, |node, now| node.set_state(now, State::Available));
    drill.run(SECOND);
    let ended = drill.run(SECOND);
    assert_eq!(answered_by(&ended, 1), ended.len());
}

#[test]
fn a_caller_that_was_cut_off_for_half_a_minute_still_knows_its_service() {
    net_sim::seeds!(2, |seed| {
        let mut drill = Drill::new(seed, 3);
        drill.0.network().isolate(addr(0));
        drill.run(SECOND * 10);
        // This one sends a close message, which the caller does not hear.
        drill.act(1, |node, now| node.core.begin_end(now));
        drill.run(SECOND);
        drill.act(1, |node, now| node.core.close(now));
        drill.run(SECOND * 19);
        drill.0.network().heal_all();
        drill.run(SECOND * 5);
        let ended = drill.run(SECOND * 5);
        assert!(failed(&ended).count() <= 5, "{:?}", failed(&ended).next());
        assert!(answered_by(&ended, 2) > 100 && answered_by(&ended, 3) > 100);
    });
}
