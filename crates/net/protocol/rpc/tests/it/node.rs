//! A node of the simulator with calls and a protocol that records what happens on its streams.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::mpsc;

use bytes::Bytes;
use net_crypto::{EntityKeypair, MeshSecret, RngCore, Seeded};
use net_mesh_core::{
    Cx, Endpoint, EndpointConfig, Entry, Mesh, Message, PeerEvent, Protocol, Protocols,
    StreamEvent, StreamRef, Subprotocol,
};
use net_rpc::{CallOptions, CallResult, Outgoing, Rpc, ServiceName, Shape, Waiter};
use net_sim::{Host, HostId, Transmit, World};
use net_types::{Instant, NodeId, PeerAddr, SessionId, StreamId};
use net_wire::{Flags, Header, Kind};

/// The number of recorded streams.
pub(crate) const RECORDED: Subprotocol = Subprotocol::FIRST_APPLICATION;

/// Bytes that the sessions of a node may hold.
pub(crate) const MEMORY_BYTES: usize = 32 << 20;

/// Gives a call's result to the test.
pub(crate) struct Tell(mpsc::Sender<CallResult>);

impl Waiter for Tell {
    fn finish(self, result: CallResult) {
        // A caller that does not look needs no result.
        let _ = self.0.send(result);
    }
}

/// A stream of a session.
pub(crate) type Key = (SessionId, StreamId);

/// What happened to peers and on streams.
#[derive(Default)]
pub(crate) struct Record {
    /// Whether messages stay unread.
    pub(crate) is_resting: bool,
    pub(crate) peers: Vec<PeerEvent>,
    pub(crate) messages: BTreeMap<Key, Vec<Bytes>>,
    pub(crate) events: BTreeMap<Key, Vec<StreamEvent>>,
}

impl Protocol for Record {
    fn on_message(&mut self, cx: &mut Cx<'_>, stream: StreamRef, message: Message) {
        if !self.is_resting {
            cx.consume(stream.session, stream.id, message.credit);
        }
        self.messages.entry((stream.session, stream.id)).or_default().push(message.bytes);
    }

    fn on_stream(&mut self, cx: &mut Cx<'_>, stream: StreamRef, event: StreamEvent) {
        if event == StreamEvent::Finished {
            cx.finish_stream(stream.session, stream.id);
        }
        self.events.entry((stream.session, stream.id)).or_default().push(event);
    }

    fn on_peer(&mut self, _cx: &mut Cx<'_>, event: &PeerEvent) {
        self.peers.push(event.clone());
    }
}

/// A node that answers calls of "echo" with their body.
pub(crate) struct Node {
    pub(crate) mesh: Mesh,
    pub(crate) record: Entry<Record>,
    rpc: Entry<Rpc<Tell, ()>>,
    /// Whether data that comes is taken for lost, so that it is never acknowledged.
    pub(crate) is_deaf: bool,
}

impl Node {
    fn new(now: Instant, i: u8) -> Self {
        let config = EndpointConfig::new(keys(i), MeshSecret::from_cookie("mesh"));
        let config = EndpointConfig { max_memory_bytes: MEMORY_BYTES, ..config };
        let mut rng = Seeded::from_u64(i.into());
        let endpoint = Endpoint::new(now, config, rng.seed_32()).unwrap();
        let mut rpc = Rpc::new(endpoint.entity_id(), rng.next_u64());
        assert!(rpc.serve(echo(), Shape::Unary, ()));
        let mut protocols = Protocols::default();
        let rpc = protocols.add([Subprotocol::RPC..=Subprotocol::RPC], rpc);
        let record = protocols.add([RECORDED..=RECORDED], Record::default());
        Self { mesh: Mesh::new(endpoint, rng, protocols), record, rpc, is_deaf: false }
    }

    pub(crate) fn record(&self) -> &Record {
        self.mesh.get(self.record)
    }

    /// Bytes that its sessions hold, and those of replies that did not fit in them.
    pub(crate) fn held_bytes(&self) -> (usize, usize) {
        let rpc = self.mesh.get(self.rpc);
        (self.mesh.endpoint().memory().0.total(), rpc.waiting_reply_bytes())
    }

    /// Calls "echo" of a peer; `None` without a session or space.
    pub(crate) fn call(
        &mut self,
        now: Instant,
        peer: NodeId,
        body: &Bytes,
    ) -> Option<mpsc::Receiver<CallResult>> {
        let (tell, result) = mpsc::channel();
        let options = CallOptions::default();
        let request = Outgoing::new(&echo(), body, &options).unwrap();
        let call =
            self.mesh.with(now, self.rpc, |rpc, cx| rpc.call(cx, peer, &request, Tell(tell)));
        call.ok().flatten().map(|_| result)
    }

    fn answer(&mut self, now: Instant) {
        self.mesh.process(now);
        self.mesh.with(now, self.rpc, |rpc, cx| {
            let mut arrived = VecDeque::new();
            rpc.take_arrived(cx, &mut arrived, &mut Vec::new());
            arrived.into_iter().for_each(|call| rpc.finish(cx, call.to, Ok(call.request.body)));
        });
    }
}

impl Host for Node {
    fn handle_datagram(&mut self, now: Instant, from: SocketAddr, datagram: &mut [u8]) {
        let is_data = |h: Header| h.kind == Kind::Data && !h.flags.contains(Flags::CONTROL);
        if self.is_deaf && Header::decode(datagram).is_ok_and(is_data) {
            return;
        }
        self.mesh.handle_datagram(now, from, datagram);
        self.answer(now);
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.mesh.handle_timeout(now);
        self.answer(now);
    }

    fn poll_transmit(&mut self, now: Instant) -> Option<Transmit> {
        let mut bytes = Vec::new();
        let sent = self.mesh.poll_transmit(now, &mut bytes, 64);
        self.mesh.process(now);
        let sent = sent?;
        Some(Transmit { to: sent.to, bytes, segment_bytes: Some(sent.segment_bytes) })
    }

    fn next_timeout(&self) -> Option<Instant> {
        self.mesh.next_timeout()
    }
}

fn echo() -> ServiceName {
    ServiceName::new("echo").unwrap()
}

fn keys(i: u8) -> EntityKeypair {
    EntityKeypair::from_seed([i; 32])
}

fn addr(i: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, i], 4_000))
}

pub(crate) fn peer(i: u8) -> PeerAddr {
    PeerAddr::direct(keys(i).entity_id(), addr(i))
}

pub(crate) fn node_id(i: u8) -> NodeId {
    keys(i).entity_id().node_id()
}

/// Adds nodes 1 to `count`.
pub(crate) fn add_nodes(net: &mut World<Node>, count: u8) {
    for i in 1..=count {
        net.add_host(addr(i), Node::new(net.now(), i));
    }
}

/// Acts on a node at its own time.
pub(crate) fn act<T>(
    net: &mut World<Node>,
    id: HostId,
    act: impl FnOnce(&mut Node, Instant) -> T,
) -> T {
    let now = net.local_now(id);
    act(net.host_mut(id), now)
}
