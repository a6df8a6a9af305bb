//! Nodes with discovery as hosts of the simulator, and what must hold of a whole mesh.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use net_crypto::{EntityKeypair, MeshSecret, Seeded};
use net_directory::Directory;
use net_discovery::Discovery;
use net_mesh_core::{
    Cx, Endpoint, EndpointConfig, Entry, Mesh, Protocol, Protocols, Relayed, Subprotocol, Topic,
};
use net_sim::{Host, HostId, LinkConfig, SimRng, Transmit, World};
use net_types::{Instant, NodeId, PeerAddr};

/// The wall clock at the world's beginning.
const UNIX_US: u64 = 1_700_000_000_000_000;

pub(crate) struct Node {
    pub(crate) mesh: Mesh,
    /// Of one that takes part as it should.
    discovery: Option<Entry<Discovery>>,
    directory: Entry<Directory>,
    relayed: VecDeque<Transmit>,
    /// Bytes and datagrams that it sent.
    pub(crate) sent: (u64, u64),
    /// How often it sent to whom.
    pub(crate) sent_to: BTreeMap<SocketAddr, u64>,
}

pub(crate) type Net = World<Node>;

pub(crate) fn keys(i: u16) -> EntityKeypair {
    let mut seed = [7; 32];
    seed[..2].copy_from_slice(&i.to_le_bytes());
    EntityKeypair::from_seed(seed)
}

pub(crate) fn id(i: u16) -> NodeId {
    /// Checks of whole meshes ask a million times.
    static IDS: [OnceLock<NodeId>; 1 << 16] = [const { OnceLock::new() }; 1 << 16];
    *IDS[usize::from(i)].get_or_init(|| keys(i).entity_id().node_id())
}

pub(crate) fn addr(i: u16) -> SocketAddr {
    let [high, low] = i.to_be_bytes();
    SocketAddr::from(([10, 0, high, low], 4_000))
}

pub(crate) fn secs(s: u64) -> Duration {
    Duration::from_secs(s)
}

impl Node {
    /// Node `i`, whose wall clock is `skew_us` ahead.
    pub(crate) fn new(now: Instant, i: u16, skew_us: i64) -> Self {
        let ahead = |config: EndpointConfig| {
            let created_at_us = config.created_at_us.wrapping_add_signed(skew_us);
            EndpointConfig { created_at_us, ..config }
        };
        Self::configured(now, i, ahead)
    }

    /// Node `i` with other settings.
    pub(crate) fn configured(
        now: Instant,
        i: u16,
        change: impl FnOnce(EndpointConfig) -> EndpointConfig,
    ) -> Self {
        let mut node = Self::with(now, i, change, Discovery::new(Vec::new()));
        node.0.discovery = Some(node.1);
        node.0
    }

    /// A node with another protocol instead of discovery, which passes nothing on.
    pub(crate) fn liar<P: Protocol>(now: Instant, i: u16, protocol: P) -> Self {
        Self::with(now, i, |config| config, protocol).0
    }

    fn with<P: Protocol>(
        now: Instant,
        i: u16,
        change: impl FnOnce(EndpointConfig) -> EndpointConfig,
        protocol: P,
    ) -> (Self, Entry<P>) {
        let created_at_us = UNIX_US + now.since(Instant::ZERO).as_micros() as u64;
        let config = change(EndpointConfig {
            created_at_us,
            heartbeat_interval: secs(4),
            ..EndpointConfig::new(keys(i), MeshSecret::from_cookie("mesh"))
        });
        let mut rng = Seeded::from_u64(config.created_at_us ^ (u64::from(i) << 40));
        let endpoint = Endpoint::new(now, config, rng.seed_32()).unwrap();
        let mut protocols = Protocols::default();
        let numbers = [Subprotocol::DISCOVERY..=Subprotocol::DISCOVERY];
        let directory = protocols.add([], Directory::default());
        let entry = protocols.add(numbers, protocol);
        let mesh = Mesh::new(endpoint, rng, protocols);
        (
            Self {
                mesh,
                discovery: None,
                directory,
                relayed: VecDeque::new(),
                sent: (0, 0),
                sent_to: BTreeMap::new(),
            },
            entry,
        )
    }

    pub(crate) fn discovery(&self) -> &Discovery {
        self.mesh.get(self.discovery.unwrap())
    }

    /// What the node knows of the offers of all nodes.
    pub(crate) fn directory(&mut self) -> &mut Directory {
        self.mesh.get_mut(self.directory)
    }

    /// Changes what the node offers.
    pub(crate) fn offer(&mut self, now: Instant, act: impl FnOnce(&mut Directory, &Cx<'_>)) {
        self.mesh.with(now, self.directory, |directory, cx| act(directory, cx));
    }

    /// Has the node say something about a topic.
    pub(crate) fn announce(&mut self, now: Instant, topic: Topic, body: &'static [u8]) {
        let entry = self.discovery.unwrap();
        self.mesh.with(now, entry, |_, cx| cx.announce(topic, Bytes::from_static(body)));
    }

    /// Leaves the mesh.
    pub(crate) fn leave(&mut self, now: Instant) {
        let entry = self.discovery.unwrap();
        self.mesh.with(now, entry, |discovery, cx| discovery.leave(cx));
    }

    pub(crate) fn known(&self) -> BTreeSet<NodeId> {
        self.discovery().nodes().map(|(id, _)| id).collect()
    }
}

impl Host for Node {
    fn handle_datagram(&mut self, now: Instant, from: SocketAddr, datagram: &mut [u8]) {
        match self.mesh.endpoint_mut().relay(now, from, datagram) {
            Relayed::Own => {
                self.mesh.handle_datagram(now, from, datagram);
                self.mesh.process(now);
            }
            Relayed::To(_) if self.discovery.is_none() => {}
            Relayed::To(to) => {
                let bytes = datagram.to_vec();
                self.relayed.push_back(Transmit { to, bytes, segment_bytes: None });
            }
            Relayed::Dropped => {}
        }
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.mesh.handle_timeout(now);
    }

    fn poll_transmit(&mut self, now: Instant) -> Option<Transmit> {
        if let Some(relayed) = self.relayed.pop_front() {
            *self.sent_to.entry(relayed.to).or_default() += 1;
            return Some(relayed);
        }
        let mut bytes = Vec::new();
        let sent = self.mesh.poll_transmit(now, &mut bytes, 64);
        self.mesh.process(now);
        let sent = sent?;
        *self.sent_to.entry(sent.to).or_default() += 1;
        self.sent.0 += bytes.len() as u64;
        self.sent.1 += bytes.len().div_ceil(sent.segment_bytes) as u64;
        Some(Transmit { to: sent.to, bytes, segment_bytes: Some(sent.segment_bytes) })
    }

    fn next_timeout(&self) -> Option<Instant> {
        self.mesh.next_timeout()
    }
}

/// Adds node `i`, which is host `i`, and has it dial others.
pub(crate) fn join(net: &mut Net, i: u16, dials: &[u16]) {
    let host = net.add_host(addr(i), Node::new(net.now(), i, 0));
    assert_eq!(host, HostId(i.into()));
    dials.iter().for_each(|other| dial(net, i, *other));
}

pub(crate) fn dial(net: &mut Net, i: u16, other: u16) {
    act(net, i, |node, now| {
        let peer = PeerAddr::direct(keys(other).entity_id(), addr(other));
        node.mesh.endpoint_mut().dial(now, &peer).unwrap();
    });
}

/// A mesh of `count` nodes, each of which was told of two that were there before.
pub(crate) fn grown(seed: u64, link: LinkConfig, count: u16) -> Net {
    let mut net = World::new(seed, link);
    if count > 100 {
        net.trace().stop();
    }
    net.set_budget(u64::MAX);
    let mut rng = SimRng::new(seed, "joins");
    for i in 0..count {
        let known: BTreeSet<u16> =
            (0..2).filter(|_| i > 0).map(|_| rng.below(i.into()) as u16).collect();
        join(&mut net, i, &known.into_iter().collect::<Vec<_>>());
        net.run_for(Duration::from_millis(50)).unwrap();
    }
    net
}

pub(crate) fn act<T>(net: &mut Net, i: u16, act: impl FnOnce(&mut Node, Instant) -> T) -> T {
    let now = net.local_now(HostId(i.into()));
    act(net.host_mut(HostId(i.into())), now)
}

pub(crate) fn living(net: &Net) -> Vec<u16> {
    net.ids().filter(|host| net.is_alive(*host)).map(|host| host.0 as u16).collect()
}

/// Follows the next hops of each node from one to another; the hops, or where it ended.
pub(crate) fn walk(
    net: &Net,
    from: u16,
    to: u16,
    hosts: &dyn Fn(NodeId) -> u16,
) -> Result<u8, u16> {
    let mut at = from;
    let mut before = None;
    for hops in 0..=16 {
        if at == to {
            return Ok(hops);
        }
        let node = net.host(HostId(at.into()));
        if node.discovery.is_none() {
            return Err(at);
        }
        let endpoint = node.mesh.endpoint();
        let routes = endpoint.route(id(to)).map_or(&[][..], |route| &route.next_hops);
        let is_usable = |hop: &&NodeId| {
            endpoint.live_session(**hop).is_some()
                && Some(**hop) != before
                && net.is_alive(HostId(hosts(**hop).into()))
        };
        let target = id(to);
        let Some(next) = routes.iter().chain([&target]).find(is_usable) else { return Err(at) };
        before = Some(id(at));
        at = hosts(*next);
    }
    Err(at)
}

/// Pairs of living nodes of the `groups` between which no packet would pass.
pub(crate) fn broken_pairs(net: &Net, groups: &[Vec<u16>]) -> Vec<(u16, u16, u16)> {
    let hosts: BTreeMap<NodeId, u16> =
        net.ids().map(|host| (id(host.0 as u16), host.0 as u16)).collect();
    let host_of = |node: NodeId| hosts[&node];
    let mut broken = Vec::new();
    for group in groups {
        for from in group {
            for to in group {
                if let Err(at) = walk(net, *from, *to, &host_of) {
                    broken.push((*from, *to, at));
                }
            }
        }
    }
    broken
}
