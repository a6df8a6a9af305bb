//! Streams of two nodes without sockets and runtimes, whose time the tests decide.

use core::net::SocketAddr;
use core::time::Duration;

use net_crypto::{EntityKeypair, MeshSecret, Seeded};
use net_mesh_core::{Endpoint, EndpointConfig, Protocols, StreamConfig};
use net_types::{Instant, PeerAddr};

use super::*;
use crate::state::Core;

const MINE: StreamConfig = StreamConfig {
    mode: StreamMode::RELIABLE,
    class: net_mesh_core::Class::Foreground,
    weight: 16,
    window_bytes: 64 << 10,
    subprotocol: Subprotocol::FIRST_APPLICATION,
};

struct Pair {
    now: Instant,
    nodes: [Core; 2],
}

fn addr(i: usize) -> PeerAddr {
    let keys = EntityKeypair::from_seed([i as u8; 32]);
    PeerAddr::direct(keys.entity_id(), SocketAddr::from(([10, 0, 0, i as u8], 1)))
}

fn node_id(i: usize) -> NodeId {
    addr(i).entity_id.node_id()
}

impl Pair {
    /// Two nodes with a session, the second of which listens.
    fn new() -> (Self, mpsc::Receiver<Parts>) {
        let now = Instant::ZERO;
        let nodes = [0, 1].map(|i| {
            let keys = EntityKeypair::from_seed([i as u8; 32]);
            let config = EndpointConfig::new(keys, MeshSecret::from_cookie("mesh"));
            let endpoint = Endpoint::new(now, config, [i as u8; 32]).unwrap();
            Core::new(endpoint, Seeded::from_u64(i as u64), Protocols::default(), None)
        });
        let mut pair = Self { now, nodes };
        pair.dial();
        let (_, incoming) =
            pair.nodes[1].streams(now, |streams, _| streams.listen(MINE.subprotocol));
        (pair, incoming)
    }

    /// The first node makes a session, which takes over from the one before.
    fn dial(&mut self) {
        self.nodes[0].mesh.endpoint_mut().dial(self.now, &addr(1)).unwrap();
        self.run(Duration::from_millis(10));
    }

    /// Lets time pass, from one deadline to the next; packets take none.
    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            while self.exchange(0, 1) | self.exchange(1, 0) {}
            let next = self.nodes.iter().filter_map(|node| node.mesh.next_timeout()).min();
            self.now = next.map_or(end, |at| at.clamp(self.now, end));
            self.nodes.iter_mut().for_each(|node| node.mesh.handle_timeout(self.now));
            if self.now == end {
                return;
            }
        }
    }

    fn exchange(&mut self, from: usize, to: usize) -> bool {
        let mut out = Vec::new();
        let mut is_any = false;
        while self.nodes[from].mesh.poll_transmit(self.now, &mut out, 1).is_some() {
            self.nodes[to].mesh.handle_datagram(self.now, addr(from).addrs[0], &mut out);
            (is_any, out) = (true, Vec::new());
        }
        for node in &mut self.nodes {
            node.mesh.process(self.now);
        }
        is_any
    }

    fn open(&mut self) -> Parts {
        self.nodes[0].streams(self.now, |streams, cx| {
            let session = cx.live_session(node_id(1)).unwrap();
            let id = cx.open_stream(session, MINE).unwrap();
            streams.add(node_id(1), session, id, MINE.mode)
        })
    }

    fn send(&mut self, stream: &Parts, message: Bytes) {
        let session = stream.session;
        let id = stream.id;
        self.nodes[0].streams(self.now, |_, cx| cx.send(session, id, message)).unwrap();
        self.run(Duration::from_millis(10));
    }
}

fn take(stream: &mut Parts) -> Option<Bytes> {
    match stream.inbox.try_recv() {
        Ok(Item::Message(message, _)) => Some(message),
        _ => None,
    }
}

#[test]
fn a_stream_that_rests_outlives_the_use_of_its_session() {
    let (mut pair, mut incoming) = Pair::new();
    let out = pair.open();
    pair.send(&out, Bytes::from_static(b"first"));
    let mut stream = incoming.try_recv().unwrap();
    assert_eq!(take(&mut stream).unwrap(), "first");
    for _ in 0..2 {
        pair.dial();
        pair.run(Duration::from_secs(60));
    }
    assert_ne!(pair.nodes[0].mesh.endpoint().live_session(node_id(1)), Some(out.session));
    pair.send(&out, Bytes::from_static(b"second"));
    assert_eq!(take(&mut stream).unwrap(), "second");
    for (i, stream) in [(0, &out), (1, &stream)] {
        let session = stream.session;
        let id = stream.id;
        pair.nodes[i].streams(pair.now, |streams, cx| streams.release(cx, session, id, false));
    }
    pair.run(Duration::from_secs(1));
    assert_eq!(pair.nodes[0].mesh.endpoint().population().sessions, 1);
}

#[test]
fn what_ended_streams_hold_counts_until_it_is_taken() {
    let (mut pair, mut incoming) = Pair::new();
    for _ in 0..10 {
        let out = pair.open();
        pair.send(&out, Bytes::from_static(&[0; 30_000]));
        pair.nodes[0].streams(pair.now, |streams, cx| {
            streams.finish(cx, out.session, out.id);
            streams.release(cx, out.session, out.id, false);
        });
        pair.run(Duration::from_secs(1));
    }
    let unread = |pair: &mut Pair| {
        pair.nodes[1].streams(pair.now, |streams, _| streams.unread[1].load(Ordering::Relaxed))
    };
    assert_eq!(pair.nodes[1].mesh.endpoint().memory().0.unread, 0);
    assert_eq!(unread(&mut pair), 10 * (30_000 + MESSAGE_OVERHEAD_BYTES));
    for _ in 0..10 {
        let mut stream = incoming.try_recv().unwrap();
        let message = take(&mut stream).unwrap();
        stream.took(&message);
    }
    assert_eq!(unread(&mut pair), 0);
    // Readers that are far behind get no further streams.
    pair.nodes[1].streams(pair.now, |streams, _| {
        streams.unread[1].store(REFUSE_STREAMS_ABOVE_UNREAD_BYTES + 1, Ordering::Relaxed);
    });
    let mut out = pair.open();
    pair.send(&out, Bytes::from_static(&[0; 30_000]));
    let refused = StreamError::Reset(ResetReason::Refused);
    assert!(matches!(out.inbox.try_recv(), Ok(Item::Failed(error)) if error == refused));
}
