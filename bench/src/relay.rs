//! What relays cost, and how long their loss is felt.

use std::net::SocketAddr;
use std::process::Child;
use std::time::{Duration, Instant};

use net_crypto::Seeded;
use net_mesh_core::{Endpoint, EndpointConfig, Relayed, Route};
use net_node::{EntityKeypair, MeshConfig, MeshNode, MeshSecret, NodeId, PeerAddr};
use net_wire::limits::ROUTING_HEADER_BYTES;
use net_wire::{Header, Kind, RoutingHeader};

use crate::limits;
use crate::measure::{Outcome, Plan, Series};
use crate::rpc::{call_for, node, runtime, serve_echo};

const ROUTES: u16 = 1_000;
const PACKET_BYTES: usize = 1_200;

fn keys(i: u16) -> EntityKeypair {
    let mut seed = [7; 32];
    seed[..2].copy_from_slice(&i.to_le_bytes());
    EntityKeypair::from_seed(seed)
}

fn addr(i: u16) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, i as u8], 4_000))
}

/// An endpoint with sessions to two neighbours and routes through the second.
fn relay() -> (Endpoint, net_types::Instant) {
    let mut now = net_types::Instant::ZERO;
    let endpoint = |i: u16| {
        let config = EndpointConfig::new(keys(i), MeshSecret::from_cookie("bench"));
        Endpoint::new(net_types::Instant::ZERO, config, Seeded::from_u64(i.into()).seed_32())
    };
    let mut ends = [0, 1, 2].map(|i| endpoint(i).unwrap());
    for i in [1, 2] {
        ends[0].dial(now, &PeerAddr::direct(keys(i).entity_id(), addr(i))).unwrap();
    }
    for _ in 0..20 {
        now += Duration::from_millis(1);
        for from in 0..3 {
            let mut bytes = Vec::new();
            while let Some(sent) = ends[from].poll_transmit(now, &mut bytes, 1) {
                let at = (0..3).find(|i| addr(*i) == sent.to).unwrap();
                ends[at as usize].handle_datagram(now, addr(from as u16), &mut bytes);
                bytes.clear();
            }
        }
    }
    let [mut relay, ..] = ends;
    for i in 0..ROUTES {
        let next_hops = vec![keys(2).entity_id().node_id()];
        let route = Route { entity: keys(100 + i).entity_id(), addrs: Vec::new(), next_hops };
        assert!(relay.set_route(route));
    }
    (relay, now)
}

/// Nanoseconds from a packet in memory to its next hop, beside the rewriting of its header alone.
pub(crate) fn decide(plan: &Plan) -> Outcome {
    let (mut relay, mut now) = relay();
    let packet = |i: u16| {
        let destination = keys(100 + i % ROUTES).entity_id().node_id();
        let mut bytes = RoutingHeader { ttl: 16, destination, source: NodeId(7) }.encode().to_vec();
        bytes.extend_from_slice(&Header::new(Kind::Data, net_types::SessionId(9), 0).encode());
        bytes.resize(PACKET_BYTES, 0);
        bytes
    };
    let mut packets: Vec<Vec<u8>> = (0..ROUTES).map(packet).collect();
    let mut queue: Vec<(SocketAddr, usize)> = Vec::with_capacity(packets.len());
    let mut ours = Series::default();
    let mut base = Series::default();
    let mut n = 0u64;
    let counter_at = ROUTING_HEADER_BYTES + 16;
    for _ in 0..plan.rounds {
        let begun = Instant::now();
        let before = n;
        while begun.elapsed() < plan.round_time {
            now += Duration::from_millis(10);
            for bytes in &mut packets {
                n += 1;
                bytes[1] = 16;
                bytes[counter_at..counter_at + 8].copy_from_slice(&n.to_le_bytes());
                match relay.relay(now, addr(1), std::hint::black_box(bytes)) {
                    Relayed::To(to) => queue.push((to, bytes.len())),
                    other => panic!("{other:?}"),
                }
            }
            assert_eq!(std::hint::black_box(&queue).len(), packets.len());
            queue.clear();
        }
        ours.push(begun.elapsed().as_nanos() as f64 / (n - before) as f64);
        let begun = Instant::now();
        let mut done = 0u64;
        while begun.elapsed() < plan.round_time / 4 {
            for bytes in &mut packets {
                done += 1;
                bytes[1] = 16;
                bytes[counter_at..counter_at + 8].copy_from_slice(&done.to_le_bytes());
                let mut routing = RoutingHeader::decode(std::hint::black_box(bytes)).unwrap();
                routing.ttl -= 1;
                bytes[..ROUTING_HEADER_BYTES].copy_from_slice(&routing.encode());
                queue.push((addr(1), bytes.len()));
            }
            std::hint::black_box(&queue);
            queue.clear();
        }
        base.push(begun.elapsed().as_nanos() as f64 / done as f64);
    }
    let base_name = "reading and writing the header";
    Outcome { ours, base, base_name, unit: "ns", n, notes: Vec::new() }
}

fn direct(node: &MeshNode) -> PeerAddr {
    PeerAddr::direct(node.entity_id(), node.local_addr())
}

/// What a relay adds to a call, beside what a socket that swaps addresses adds to a UDP round trip.
pub(crate) fn rpc_hop(plan: &Plan) -> Outcome {
    runtime().block_on(async {
        let a = node(1);
        let far = node(2);
        let near = node(3);
        let relay = node(4);
        let _served = [serve_echo(&far), serve_echo(&near)];
        far.connect(&direct(&relay)).await.unwrap();
        a.connect(&direct(&relay)).await.unwrap();
        let relays = vec![relay.entity_id()];
        let behind = PeerAddr { entity_id: far.entity_id(), addrs: Vec::new(), relays };
        let far = a.connect(&behind).await.unwrap();
        let near = a.connect(&direct(&near)).await.unwrap();
        call_for(&a, far, plan.round_time / 4).await;
        let mut ours = Series::default();
        let mut base = Series::default();
        let mut n = 0;
        let time = plan.round_time / 2;
        for _ in 0..plan.rounds {
            let mut through = call_for(&a, far, time).await;
            let mut past = call_for(&a, near, time).await;
            n += through.len() as u64;
            ours.push(through.percentile_us(0.5) - past.percentile_us(0.5));
            let mut through = limits::ping_pong_forwarded(time).await;
            let mut past = limits::ping_pong(time).await;
            base.push(through.percentile_us(0.5) - past.percentile_us(0.5));
        }
        let base_name = "a socket that swaps addresses";
        Outcome { ours, base, base_name, unit: "us", n, notes: Vec::new() }
    })
}

/// The relay of a measurement that kills it.
pub(crate) async fn run_relay() {
    let identity = Seeded::from_u64(std::process::id().into()).seed_32();
    let node = node_with(EntityKeypair::from_seed(identity), Duration::from_millis(500));
    println!("{} {}", node.entity_id(), node.local_addr());
    std::future::pending::<()>().await;
}

fn node_with(identity: EntityKeypair, heartbeat: Duration) -> MeshNode {
    let loopback = SocketAddr::from(([127, 0, 0, 1], 0));
    let mut config = MeshConfig::new(identity, MeshSecret::from_cookie("bench"), loopback);
    config.endpoint.heartbeat_interval = heartbeat;
    MeshNode::bind(config).unwrap()
}

pub(crate) fn start_relay() -> (Child, PeerAddr) {
    let (process, line) = limits::start_peer("relay");
    let (entity, addr) = line.split_once(' ').unwrap();
    (process, PeerAddr::direct(entity.parse().unwrap(), addr.parse().unwrap()))
}

/// Milliseconds without a reply when the relay of a session is killed and another one is there.
async fn outage(heartbeat: Duration) -> f64 {
    let mut relays = [start_relay(), start_relay()];
    let [a, b] = [1, 2].map(|seed| node_with(EntityKeypair::from_seed([seed; 32]), heartbeat));
    let _served = serve_echo(&b);
    for (_, relay) in &relays {
        a.connect(relay).await.unwrap();
        b.connect(relay).await.unwrap();
    }
    let ids = relays.iter().map(|(_, relay)| relay.entity_id).collect();
    let behind = PeerAddr { entity_id: b.entity_id(), addrs: Vec::new(), relays: ids };
    let peer = a.connect(&behind).await.unwrap();
    call_for(&a, peer, heartbeat * 2).await;
    let through = a.peers().into_iter().find(|(id, _)| *id == peer).unwrap().1.addr;
    let used = relays.iter_mut().find(|(_, relay)| relay.addrs[0] == through).unwrap();
    used.0.kill().unwrap();
    let killed = Instant::now();
    let name = net_node::ServiceName::new("echo").unwrap();
    let body = bytes::Bytes::from_static(b"?");
    a.call(peer, &name, body, net_node::CallOptions::default()).await.unwrap();
    let outage = killed.elapsed();
    a.shutdown().await;
    b.shutdown().await;
    for (process, _) in &mut relays {
        // One is dead already.
        let _ = process.kill();
        process.wait().unwrap();
    }
    outage.as_secs_f64() * 1e3
}

/// How long calls wait when the relay between their ends is killed, beside the time that is allowed.
pub(crate) fn reroute(plan: &Plan) -> Outcome {
    runtime().block_on(async {
        let mut ours = Series::default();
        let mut base = Series::default();
        let mut quick = Series::default();
        for _ in 0..plan.rounds {
            ours.push(outage(Duration::from_millis(500)).await);
            quick.push(outage(Duration::from_millis(50)).await);
            base.push(2_000.0);
        }
        let notes = vec![("with a heartbeat of 50 ms".to_owned(), quick.median(), "ms")];
        let n = plan.rounds as u64;
        Outcome { ours, base, base_name: "allowed", unit: "ms", n, notes }
    })
}
