//! What a session takes of a node's memory while nothing happens on it.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use net_crypto::{EntityKeypair, MeshSecret};
use net_mesh_core::{Endpoint, EndpointConfig, Event, SessionEvent, StreamConfig};
use net_types::{Instant, PeerAddr};

#[global_allocator]
static ALLOCATOR: dhat::Alloc = dhat::Alloc;

const CLIENTS: u16 = 50;
/// Longest time in which an idle session releases what its handshake needed.
const IDLE: Duration = Duration::from_secs(30);

fn endpoint(number: u16) -> Endpoint {
    let mut seed = [1; 32];
    seed[..2].copy_from_slice(&number.to_le_bytes());
    let config = EndpointConfig::new(EntityKeypair::from_seed(seed), MeshSecret::from_cookie("m"));
    Endpoint::new(Instant::ZERO, config, seed).unwrap()
}

/// The server is 0.
fn addr(number: u16) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], 1_000 + number))
}

/// A server with its clients, and the bytes that the server holds.
struct Ground {
    now: Instant,
    nodes: Vec<Endpoint>,
    held: i64,
    buffer: Vec<u8>,
}

impl Ground {
    /// Has a node do something, and counts what the server keeps of it.
    fn act<T>(&mut self, number: u16, work: impl FnOnce(&mut Endpoint, &mut Vec<u8>) -> T) -> T {
        let before = dhat::HeapStats::get().curr_bytes;
        let result = work(&mut self.nodes[usize::from(number)], &mut self.buffer);
        if number == 0 {
            self.held += dhat::HeapStats::get().curr_bytes as i64 - before as i64;
        }
        result
    }

    /// Delivers what a node has to send; whether that was anything.
    fn deliver(&mut self, from: u16) -> bool {
        let now = self.now;
        self.buffer.clear();
        let Some(sent) = self.act(from, |node, buffer| node.poll_transmit(now, buffer, 64)) else {
            return false;
        };
        let datagrams = self.buffer.clone();
        for datagram in datagrams.chunks(sent.segment_bytes) {
            let mut datagram = datagram.to_vec();
            let to = sent.to.port() - 1_000;
            self.act(to, |node, _| node.handle_datagram(now, addr(from), &mut datagram));
            self.read(to);
        }
        true
    }

    fn read(&mut self, number: u16) {
        let now = self.now;
        self.act(number, |node, _| {
            while let Some(event) = node.poll_event() {
                if let Event::Session {
                    session,
                    event: SessionEvent::Message { stream_id, credit, .. },
                    ..
                } = event
                {
                    node.consume(now, session, stream_id, credit);
                }
            }
        });
    }

    /// Runs until a time, datagrams arriving at once.
    fn run_until(&mut self, end: Instant) {
        loop {
            while (0..=CLIENTS).any(|number| self.deliver(number)) {}
            let due = self.nodes.iter().filter_map(Endpoint::next_timeout).min();
            let Some(due) = due.filter(|due| *due <= end) else { break };
            self.now = self.now.max(due);
            let now = self.now;
            for number in 0..=CLIENTS {
                if self.nodes[usize::from(number)].next_timeout().is_some_and(|due| due <= now) {
                    self.act(number, |node, _| node.handle_timeout(now));
                    self.read(number);
                }
            }
        }
        self.now = end;
    }
}

#[test]
fn an_idle_session_takes_less_than_eight_kibibytes() {
    let _profiler = dhat::Profiler::builder().testing().build();
    let nodes: Vec<_> = (0..=CLIENTS).map(endpoint).collect();
    let server = PeerAddr::direct(nodes[0].entity_id(), addr(0));
    let buffer = Vec::with_capacity(1 << 20);
    let mut ground = Ground { now: Instant::ZERO, nodes, held: 0, buffer };
    for number in 1..=CLIENTS {
        ground.act(number, |node, _| node.dial(Instant::ZERO, &server)).unwrap();
    }
    ground.run_until(Instant::ZERO + Duration::from_secs(1));
    let now = ground.now;
    let peer = server.entity_id.node_id();
    for number in 1..=CLIENTS {
        ground.act(number, |node, _| {
            let session = node.live_session(peer).unwrap();
            let stream = node.open_stream(now, session, StreamConfig::default()).unwrap();
            node.send(now, session, stream, Bytes::from_static(&[7; 1_000])).unwrap();
        });
    }
    ground.run_until(now + IDLE);
    assert_eq!(ground.nodes[0].connected(ground.now).count(), usize::from(CLIENTS));
    let each = ground.held / i64::from(CLIENTS);
    println!("{each} bytes a session");
    assert!((1..8 << 10).contains(&each), "{each} bytes a session");
}
