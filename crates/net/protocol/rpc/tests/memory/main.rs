//! A node that calls others a hundred thousand times a second: each call has one outcome, and nothing grows
//! with their number.
//!
//! `NET_SIM_SECONDS=3600 cargo test --release -p net-rpc --test memory` runs it for an hour of virtual time.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use net_crypto::{EntityKeypair, MeshSecret, RngCore, Seeded};
use net_mesh_core::{
    Cx, Endpoint, EndpointConfig, Entry, Mesh, Protocols, Subprotocol, Undelivered,
};
use net_rpc::{
    CallOptions, CallResult, Outgoing, ReplyTo, Rpc, RpcError, ServiceName, Shape, Waiter,
};
use net_sim::{Host, HostId, LinkConfig, Transmit, World};
use net_types::{CallId, Instant, NodeId, PeerAddr};

const CLIENT: HostId = HostId(0);
const SERVERS: usize = 2;
const TICK: Duration = Duration::from_millis(1);
const CALLS_PER_TICK: u64 = 100;
/// One call of so many is given up by its caller, and one is answered after its deadline.
const RARELY: u64 = 1_000;
const SHORT: Duration = Duration::from_millis(20);
/// Bytes that the process may hold beyond those after the first tenth: what its allocator does not give back.
const MARGIN_KIB: u64 = 4 << 10;

/// How calls ended.
#[derive(Default)]
struct Outcomes {
    answered: AtomicU64,
    late: AtomicU64,
    failed: AtomicU64,
    given_up: AtomicU64,
}

struct Caller(Option<Arc<Outcomes>>);

impl Waiter for Caller {
    fn finish(mut self, result: CallResult) {
        let Some(outcomes) = self.0.take() else { return };
        let outcome = match result {
            Ok(_) => &outcomes.answered,
            Err(RpcError::Timeout) => &outcomes.late,
            Err(_) => &outcomes.failed,
        };
        outcome.fetch_add(1, Relaxed);
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        if let Some(outcomes) = &self.0 {
            outcomes.given_up.fetch_add(1, Relaxed);
        }
    }
}

/// What the client does.
struct Load {
    next_at: Instant,
    made: u64,
    servers: [NodeId; SERVERS],
    given_up: Option<CallId>,
    outcomes: Arc<Outcomes>,
}

impl Load {
    /// Makes the calls that are due.
    fn call(&mut self, cx: &mut Cx<'_>, rpc: &mut Rpc<Caller, ()>) {
        if let Some(call) = self.given_up.take() {
            rpc.cancel(cx, call);
        }
        let name = echo();
        let body = Bytes::from_static(&[7; 32]);
        let [long, short] = [Duration::from_secs(30), SHORT].map(CallOptions::with_deadline);
        while self.next_at <= cx.now() {
            self.next_at += TICK;
            for _ in 0..CALLS_PER_TICK {
                self.made += 1;
                let options = if self.made.is_multiple_of(RARELY) { &short } else { &long };
                let request = Outgoing::new(&name, &body, options).unwrap();
                let server = self.servers[self.made as usize % SERVERS];
                let caller = Caller(Some(self.outcomes.clone()));
                let call = rpc.call(cx, server, &request, caller).unwrap().unwrap();
                if self.made % RARELY == RARELY / 2 {
                    self.given_up = Some(call);
                }
            }
        }
    }
}

struct Node {
    mesh: Mesh,
    rpc: Entry<Rpc<Caller, ()>>,
    load: Option<Load>,
    /// Calls whose callers wait for less, and when they are answered.
    slow: VecDeque<(Instant, ReplyTo)>,
}

fn keys(i: u8) -> EntityKeypair {
    EntityKeypair::from_seed([i; 32])
}

fn addr(i: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, i], 4_000))
}

fn echo() -> ServiceName {
    ServiceName::new("echo").unwrap()
}

impl Node {
    fn new(i: u8) -> Self {
        let config = EndpointConfig::new(keys(i), MeshSecret::from_cookie("mesh"));
        let mut rng = Seeded::from_u64(i.into());
        let endpoint = Endpoint::new(Instant::ZERO, config, rng.seed_32()).unwrap();
        let mut rpc = Rpc::new(endpoint.entity_id(), rng.next_u64());
        assert!(rpc.serve(echo(), Shape::Unary, ()));
        let mut protocols = Protocols::default();
        let rpc = protocols.add([Subprotocol::RPC..=Subprotocol::RPC], rpc);
        let mesh = Mesh::new(endpoint, rng, protocols);
        Self { mesh, rpc, load: None, slow: VecDeque::new() }
    }

    fn work(&mut self, now: Instant) {
        self.mesh.process(now);
        let Self { mesh, rpc, load, slow } = self;
        mesh.with(now, *rpc, |rpc, cx| {
            load.iter_mut().for_each(|load| load.call(cx, rpc));
            let mut arrived = VecDeque::new();
            rpc.take_arrived(cx, &mut arrived, &mut Vec::new());
            for call in arrived {
                if call.request.budget_ms > SHORT.as_millis() as u32 {
                    rpc.finish(cx, call.to, Ok(call.request.body));
                } else if rpc.keep(call.to) {
                    slow.push_back((now + SHORT * 2, call.to));
                }
            }
            while let Some((_, to)) = slow.pop_front_if(|(at, _)| *at <= now) {
                rpc.finish(cx, to, Ok(Bytes::new()));
            }
        });
        self.mesh.process(now);
    }
}

impl Host for Node {
    fn handle_datagram(&mut self, now: Instant, from: SocketAddr, datagram: &mut [u8]) {
        self.mesh.handle_datagram(now, from, datagram);
        self.work(now);
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.mesh.handle_timeout(now);
        self.work(now);
    }

    fn poll_transmit(&mut self, now: Instant) -> Option<Transmit> {
        let mut bytes = Vec::new();
        let sent = self.mesh.poll_transmit(now, &mut bytes, 64)?;
        Some(Transmit { to: sent.to, bytes, segment_bytes: Some(sent.segment_bytes) })
    }

    fn next_timeout(&self) -> Option<Instant> {
        let own = self.load.iter().map(|load| load.next_at);
        own.chain(self.slow.front().map(|(at, _)| *at)).chain(self.mesh.next_timeout()).min()
    }
}

/// KiB that the process has in memory.
fn resident_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}

/// Nothing is left of any call.
fn check_rest(node: &Node) {
    let rpc = node.mesh.get(node.rpc);
    assert_eq!((rpc.open_calls(), rpc.in_flight(), rpc.working_bytes()), (0, 0, 0));
    assert_eq!((rpc.waiting_reply_bytes(), node.slow.len()), (0, 0));
    assert_eq!(node.mesh.endpoint().undelivered(), Undelivered::NONE);
    let (memory, _) = node.mesh.endpoint().memory();
    assert_eq!((memory.unsent, memory.unread, memory.incomplete), (0, 0, 0));
    node.mesh.check_invariants();
}

#[test]
fn a_hundred_thousand_calls_a_second_leave_nothing_behind() {
    let seconds = std::env::var("NET_SIM_SECONDS").ok().and_then(|text| text.parse().ok());
    let tenth = Duration::from_secs(seconds.unwrap_or(1)) / 10;
    let link = LinkConfig { loss_ppm: 20, ..LinkConfig::with_latency(TICK) };
    let mut net = World::new(1, link);
    net.set_budget(u64::MAX);
    net.trace().stop();
    for i in 0..=SERVERS as u8 {
        net.add_host(addr(i), Node::new(i));
    }
    let servers = core::array::from_fn(|at| {
        let i = at as u8 + 1;
        let now = net.now();
        let server = PeerAddr::direct(keys(i).entity_id(), addr(i));
        net.host_mut(CLIENT).mesh.endpoint_mut().dial(now, &server).unwrap();
        server.entity_id.node_id()
    });
    net.run_for(Duration::from_secs(1)).unwrap();
    let outcomes = Arc::<Outcomes>::default();
    let next_at = net.now();
    let load = Load { next_at, made: 0, servers, given_up: None, outcomes: outcomes.clone() };
    net.host_mut(CLIENT).load = Some(load);
    let resident: Vec<u64> = (0..10)
        .map(|_| {
            net.run_for(tenth).unwrap();
            resident_kib()
        })
        .collect();
    let made = net.host_mut(CLIENT).load.take().unwrap().made;
    net.run_for(Duration::from_secs(30)).unwrap();
    net.ids().for_each(|id| check_rest(net.host(id)));
    let ended = [&outcomes.answered, &outcomes.late, &outcomes.failed, &outcomes.given_up];
    let ended = ended.map(|count| count.load(Relaxed));
    println!("{made} calls ended so: {ended:?}; KiB in memory: {resident:?}");
    assert!(made >= tenth.as_millis() as u64 * 10 * CALLS_PER_TICK);
    assert_eq!((ended.iter().sum::<u64>(), ended[2]), (made, 0));
    assert!(ended[1] > 0 && ended[3] > 0);
    assert!(resident[9] <= resident[0] + MARGIN_KIB, "{resident:?}");
}
