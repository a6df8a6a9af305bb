//! What the mesh costs a node while nothing is sent: heartbeats, nodes that are new, and what nodes offer.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use net_crypto::{EntityKeypair, MeshSecret, Seeded};
use net_directory::caps::{Amount, CapabilitySet, Gpu, Hardware, Model};
use net_directory::{Directory, Offer};
use net_discovery::{Discovery, Message, Presence, Signed};
use net_mesh_core::{
    Cx, Endpoint, EndpointConfig, Entry, Mesh, Message as Arrived, PeerEvent, Protocol, Protocols,
    StreamConfig, StreamEvent, StreamRef, Subprotocol, Topic,
};
use net_types::{PeerAddr, SessionId, StreamId};

use crate::measure::{Outcome, Plan, Series};

/// Wall clock of the nodes in microseconds, when they begin.
const UNIX_US: u64 = 1_700_000_000_000_000;
/// Heartbeats or announcements that are handled in one go.
const TOGETHER: usize = 20;

fn keys(i: u32) -> EntityKeypair {
    let mut seed = [7; 32];
    seed[..4].copy_from_slice(&i.to_le_bytes());
    EntityKeypair::from_seed(seed)
}

fn addr(i: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, i], 4_000))
}

/// Tells its neighbour of other nodes.
#[derive(Default)]
struct Teller {
    link: Option<(SessionId, StreamId)>,
    told: u32,
}

impl Teller {
    /// Tells of nodes that are new to the neighbour.
    fn tell(&mut self, cx: &mut Cx<'_>) {
        for _ in 0..TOGETHER {
            self.told += 1;
            self.say(cx, self.told, Topic::PRESENCE, &Presence::default().encode());
        }
    }

    fn say(&self, cx: &mut Cx<'_>, node: u32, topic: Topic, body: &[u8]) {
        let generation = cx.unix_us();
        let lifetime = Duration::from_secs(3_600);
        let signed = Signed::new(&keys(1_000 + node), topic, generation, lifetime, body);
        let wave = Message::Wave { hops: 1, time_us: 1, signed: signed.as_bytes() };
        let (session, stream) = self.link.unwrap();
        cx.send(session, stream, wave.encode().into()).unwrap();
    }
}

impl Protocol for Teller {
    fn on_message(&mut self, cx: &mut Cx<'_>, stream: StreamRef, message: Arrived) {
        cx.consume(stream.session, stream.id, message.credit);
    }

    fn on_stream(&mut self, _cx: &mut Cx<'_>, _stream: StreamRef, _event: StreamEvent) {}

    fn on_peer(&mut self, cx: &mut Cx<'_>, event: &PeerEvent) {
        if let PeerEvent::Up { session, is_initiator: true, .. } = event {
            let subprotocol = Subprotocol::DISCOVERY;
            let config = StreamConfig { subprotocol, ..StreamConfig::default() };
            self.link = Some((*session, cx.open_stream(*session, config).unwrap()));
        }
    }
}

fn mesh<P: Protocol>(i: u32, protocol: P) -> (Mesh, Entry<P>) {
    mesh_beside(i, protocol, Protocols::default())
}

/// A node with a protocol of discovery's number beside others.
fn mesh_beside<P: Protocol>(i: u32, protocol: P, mut protocols: Protocols) -> (Mesh, Entry<P>) {
    let secret = MeshSecret::from_cookie("bench");
    let config = EndpointConfig { created_at_us: UNIX_US, ..EndpointConfig::new(keys(i), secret) };
    let mut rng = Seeded::from_u64(i.into());
    let endpoint = Endpoint::new(net_types::Instant::ZERO, config, rng.seed_32()).unwrap();
    let entry = protocols.add([Subprotocol::DISCOVERY..=Subprotocol::DISCOVERY], protocol);
    (Mesh::new(endpoint, rng, protocols), entry)
}

/// The datagrams that a node has to send.
fn sent(mesh: &mut Mesh, now: net_types::Instant) -> Vec<Vec<u8>> {
    mesh.handle_timeout(now);
    let mut datagrams = Vec::new();
    let mut bytes = Vec::new();
    while let Some(sent) = mesh.poll_transmit(now, &mut bytes, 64) {
        datagrams.extend(bytes.chunks(sent.segment_bytes).map(<[u8]>::to_vec));
        bytes.clear();
    }
    datagrams
}

/// Nanoseconds that a node takes for these datagrams of a peer.
fn handle(mesh: &mut Mesh, now: net_types::Instant, from: u8, datagrams: Vec<Vec<u8>>) -> f64 {
    let begun = Instant::now();
    for mut datagram in std::hint::black_box(datagrams) {
        mesh.handle_datagram(now, addr(from), &mut datagram);
        mesh.process(now);
    }
    begun.elapsed().as_nanos() as f64
}

/// Has two nodes send each other what they have to say.
fn exchange(node: &mut Mesh, peer: &mut Mesh, now: net_types::Instant) {
    for _ in 0..20 {
        let to_node = sent(peer, now);
        handle(node, now, 2, to_node);
        let to_peer = sent(node, now);
        handle(peer, now, 1, to_peer);
    }
}

/// A node that offers a GPU, five models, and twenty services and tools; `number` is what changes.
fn offer(number: u64) -> Vec<u8> {
    let gpu = Gpu {
        vendor: "nvidia".to_owned(),
        model: "H200".to_owned(),
        vram_gb: Some(Amount::Known(141)),
        ..Gpu::default()
    };
    let hardware = Hardware { cpu_cores: Some(number), gpus: vec![gpu], ..Hardware::default() };
    let model = |i: u64| Model {
        id: format!("llama3.{i}:8b"),
        context_length: Some(8_192 << i),
        ..Model::default()
    };
    let models: Vec<Model> = (0..5).map(model).collect();
    let set = CapabilitySet::builder().hardware(&hardware).models(&models);
    let set = (0..20).fold(set, |set, i| {
        set.serves(&format!("service-{i}")).tool_runs(&format!("web.search{i}"))
    });
    let capabilities = Arc::new(set.build().unwrap());
    Offer { capabilities, ..Offer::default() }.encode().unwrap()
}

/// Announcements of what known nodes offer now, beside the checks of their signatures.
pub(crate) fn offers(plan: &Plan) -> Outcome {
    let mut protocols = Protocols::default();
    let directory = protocols.add([], Directory::default());
    let (mut node, _) = mesh_beside(1, Discovery::new(Vec::new()), protocols);
    let (mut peer, teller) = mesh(2, Teller::default());
    let mut now = net_types::Instant::ZERO;
    let direct = PeerAddr::direct(keys(1).entity_id(), addr(1));
    peer.endpoint_mut().dial(now, &direct).unwrap();
    exchange(&mut node, &mut peer, now);
    peer.with(now, teller, |teller, cx| teller.tell(cx));
    exchange(&mut node, &mut peer, now);
    let mut ours = Series::default();
    let mut base = Series::default();
    let mut n = 0;
    for _ in 0..plan.rounds {
        let begun = Instant::now();
        let mut spent = 0.0;
        let before = n;
        while begun.elapsed() < plan.round_time {
            now += Duration::from_secs(1);
            // Those that are silent for a minute are forgotten.
            peer.with(now, teller, |teller, cx| {
                teller.told = 0;
                teller.tell(cx);
            });
            exchange(&mut node, &mut peer, now);
            let body = offer(n);
            peer.with(now, teller, |teller, cx| {
                (1..=TOGETHER as u32).for_each(|i| teller.say(cx, i, Topic::OFFER, &body));
            });
            let waves = sent(&mut peer, now);
            spent += handle(&mut node, now, 2, waves);
            n += TOGETHER as u64;
        }
        ours.push(spent / (n - before) as f64);
        let signed = Signed::new(&keys(9), Topic::OFFER, 1, Duration::ZERO, &offer(1));
        let begun = Instant::now();
        let mut checked = 0;
        while begun.elapsed() < plan.round_time / 4 {
            assert!(std::hint::black_box(&signed).verify());
            checked += 1;
        }
        base.push(begun.elapsed().as_nanos() as f64 / f64::from(checked));
    }
    assert_eq!(node.get(directory).counts().taken, n);
    let notes = vec![
        ("without the signature".to_owned(), (ours.median() - base.median()) / 1e3, "us"),
        ("an offer".to_owned(), offer(1).len() as f64, "bytes"),
    ];
    Outcome { ours, base, base_name: "the signature alone", unit: "ns", n, notes }
}

/// Heartbeats, and announcements beside the checks of their signatures.
pub(crate) fn run(plan: &Plan) -> Outcome {
    let (mut node, discovery) = mesh(1, Discovery::new(Vec::new()));
    let (mut peer, teller) = mesh(2, Teller::default());
    let mut now = net_types::Instant::ZERO;
    let direct = PeerAddr::direct(keys(1).entity_id(), addr(1));
    peer.endpoint_mut().dial(now, &direct).unwrap();
    exchange(&mut node, &mut peer, now);
    let mut ours = Series::default();
    let mut base = Series::default();
    let mut heartbeats = Series::default();
    let mut n = 0;
    for _ in 0..plan.rounds {
        let begun = Instant::now();
        let mut spent = 0.0;
        let mut beats = (0.0, 0);
        let before = n;
        while begun.elapsed() < plan.round_time {
            // The node checks so many signatures in a second.
            now += Duration::from_secs(1);
            exchange(&mut node, &mut peer, now);
            peer.with(now, teller, |teller, cx| teller.tell(cx));
            let waves = sent(&mut peer, now);
            spent += handle(&mut node, now, 2, waves);
            n += TOGETHER as u64;
            exchange(&mut node, &mut peer, now);
            let mut beating = Vec::new();
            for _ in 0..TOGETHER {
                now += Duration::from_millis(500);
                beating.extend(sent(&mut peer, now));
            }
            beats.1 += beating.len();
            beats.0 += handle(&mut node, now, 2, beating);
        }
        ours.push(spent / (n - before) as f64);
        heartbeats.push(beats.0 / beats.1 as f64);
        let signed = Signed::new(&keys(9), Topic::PRESENCE, 1, Duration::ZERO, &[0; 7]);
        let begun = Instant::now();
        let mut checked = 0;
        while begun.elapsed() < plan.round_time / 4 {
            assert!(std::hint::black_box(&signed).verify());
            checked += 1;
        }
        base.push(begun.elapsed().as_nanos() as f64 / f64::from(checked));
    }
    assert_eq!(node.get(discovery).counts().taken, n);
    let notes = vec![("a heartbeat".to_owned(), heartbeats.median(), "ns")];
    Outcome { ours, base, base_name: "the signature alone", unit: "ns", n, notes }
}
