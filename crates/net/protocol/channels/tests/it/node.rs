//! A node of the simulator with channels, and programs that read their subscriptions or rest.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use net_channels::{
    ChannelConfig, Channels, Delivery, Item, Pattern, Published, Reader, SubscribeOptions,
    SubscriptionId, Unpacked,
};
use net_crypto::{EntityKeypair, MeshSecret, RngCore, Seeded};
use net_mesh_core::{Cx, Endpoint, EndpointConfig, Entry, Mesh, Protocols, Subprotocol};
use net_sim::{Host, HostId, LinkConfig, Transmit, World};
use net_types::{ChannelHash, EntityId, Instant, NodeId, PeerAddr, UnixMillis};

/// The wall clock when a simulation begins, in seconds.
pub(crate) const START: u64 = 1_800_000_000;

/// The driver's end of a subscription.
pub(crate) struct Inbox {
    deliveries: mpsc::Sender<Delivery>,
    unread: Arc<AtomicUsize>,
}

impl Reader for Inbox {
    fn take(&mut self, delivery: Delivery) {
        self.unread.fetch_add(delivery.cost(), Ordering::Relaxed);
        // A program that is gone reads nothing.
        let _ = self.deliveries.send(delivery);
    }

    fn unread_bytes(&self) -> usize {
        self.unread.load(Ordering::Relaxed)
    }
}

/// Asserts that no event came twice to members of a group as if it were new.
pub(crate) fn check_repeats<'a>(members: impl Iterator<Item = &'a Program>) {
    let new = members.flat_map(|program| &program.items).filter_map(|item| match item {
        Item::Event { sequence, is_again: false, .. } => Some(*sequence),
        _ => None,
    });
    let mut new: Vec<u64> = new.collect();
    new.sort_unstable();
    assert!(new.is_sorted_by(|a, b| a < b), "{new:?}");
}

/// A program that reads a subscription.
pub(crate) struct Program {
    pub(crate) id: SubscriptionId,
    inbox: mpsc::Receiver<Delivery>,
    unread: Arc<AtomicUsize>,
    pub(crate) unpacked: Unpacked,
    pub(crate) is_resting: bool,
    pub(crate) items: Vec<Item>,
}

impl Program {
    fn read(&mut self, now: Instant, channels: &mut Channels<Inbox>, cx: &mut Cx<'_>) {
        while !self.is_resting
            && let Ok(delivery) = self.inbox.try_recv()
        {
            self.unread.fetch_sub(delivery.cost(), Ordering::Relaxed);
            if let Delivery::Events(batch) = &delivery {
                channels.consume(cx, batch.credit);
            }
            self.items.extend(self.unpacked.take(delivery));
            self.items.extend(core::iter::from_fn(|| self.unpacked.next_event(|| now)));
        }
    }

    /// The sequences of the events that came.
    pub(crate) fn sequences(&self) -> Vec<u64> {
        let sequences = self.items.iter().filter_map(|item| match item {
            Item::Event { sequence, .. } => Some(*sequence),
            _ => None,
        });
        sequences.collect()
    }

    /// How many events it was told not to get.
    pub(crate) fn lost(&self) -> u64 {
        let lost = self.items.iter().map(|item| match item {
            Item::Lost { count, .. } => *count,
            _ => 0,
        });
        lost.sum()
    }

    /// Events that came or were told as lost.
    pub(crate) fn accounted(&self) -> u64 {
        self.sequences().len() as u64 + self.lost()
    }

    pub(crate) fn has_joined(&self) -> bool {
        self.items.iter().any(|item| matches!(item, Item::Joined { .. }))
    }
}

pub(crate) struct Node {
    pub(crate) mesh: Mesh,
    pub(crate) channels: Entry<Channels<Inbox>>,
    pub(crate) programs: Vec<Program>,
}

impl Node {
    pub(crate) fn new(now: Instant, i: u8) -> Self {
        let config = EndpointConfig::new(keys(i), MeshSecret::from_cookie("mesh"));
        let config = EndpointConfig { created_at_us: 1 + now.as_nanos() / 1_000, ..config };
        let mut rng = Seeded::from_u64(now.as_nanos() ^ u64::from(i));
        let endpoint = Endpoint::new(now, config, rng.seed_32()).unwrap();
        let clock = UnixMillis(START * 1_000 + now.as_nanos() / 1_000_000);
        let mut protocols = Protocols::default();
        let channels = Channels::new(keys(i), now, clock);
        let channels = protocols.add([Subprotocol::CHANNELS..=Subprotocol::CHANNELS], channels);
        rng.next_u64();
        Self { mesh: Mesh::new(endpoint, rng, protocols), channels, programs: Vec::new() }
    }

    /// Acts on the channels and lets everything follow that does without the network.
    pub(crate) fn with<T>(
        &mut self,
        now: Instant,
        act: impl FnOnce(&mut Channels<Inbox>, &mut Cx<'_>) -> T,
    ) -> T {
        let out = self.mesh.with(now, self.channels, act);
        self.work(now);
        out
    }

    pub(crate) fn publisher(&mut self, now: Instant, config: ChannelConfig) -> ChannelHash {
        self.with(now, |channels, cx| channels.register(cx, config).unwrap())
    }

    pub(crate) fn publish(
        &mut self,
        now: Instant,
        channel: ChannelHash,
        event: &[u8],
    ) -> Published {
        self.mesh.with(now, self.channels, |c, _| c.publish(now, channel, event).unwrap())
    }

    /// Starts a program that reads a subscription; returns its index.
    pub(crate) fn subscribe(
        &mut self,
        now: Instant,
        pattern: &str,
        options: SubscribeOptions,
    ) -> usize {
        let (deliveries, inbox) = mpsc::channel();
        let unread = Arc::new(AtomicUsize::new(0));
        let reader = Inbox { deliveries, unread: unread.clone() };
        let pattern = Pattern::new(pattern).unwrap();
        let id = self.mesh.with(now, self.channels, |channels, cx| {
            channels.subscribe(cx, pattern, options, reader).unwrap()
        });
        let unpacked = Unpacked::default();
        let items = Vec::new();
        self.programs.push(Program { id, inbox, unread, unpacked, is_resting: false, items });
        self.work(now);
        self.programs.len() - 1
    }

    /// What the driver and the programs do in a turn.
    pub(crate) fn work(&mut self, now: Instant) {
        loop {
            let mut has_more = self.mesh.process(now);
            has_more |= self.mesh.with(now, self.channels, |channels, cx| {
                self.programs.iter_mut().for_each(|program| program.read(now, channels, cx));
                channels.flush(cx)
            });
            if !has_more {
                return;
            }
        }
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
        let sent = self.mesh.poll_transmit(now, &mut bytes, 64);
        self.work(now);
        let sent = sent.or_else(|| self.mesh.poll_transmit(now, &mut bytes, 64))?;
        Some(Transmit { to: sent.to, bytes, segment_bytes: Some(sent.segment_bytes) })
    }

    fn next_timeout(&self) -> Option<Instant> {
        self.mesh.next_timeout()
    }
}

pub(crate) fn keys(i: u8) -> EntityKeypair {
    EntityKeypair::from_seed([i; 32])
}

pub(crate) fn entity(i: u8) -> EntityId {
    keys(i).entity_id()
}

pub(crate) fn node_id(i: u8) -> NodeId {
    entity(i).node_id()
}

pub(crate) fn addr(i: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, i], 4_000))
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

/// The publisher of most tests.
pub(crate) const P: HostId = HostId(0);

/// A network of `count` nodes, numbered from 1, of which the first has a session with each other.
pub(crate) fn star(seed: u64, link: LinkConfig, count: u8) -> World<Node> {
    let mut net = World::new(seed, link);
    for i in 1..=count {
        net.add_host(addr(i), Node::new(net.now(), i));
    }
    for i in 2..=count {
        act(&mut net, HostId(usize::from(i) - 1), |node, now| {
            let hub = PeerAddr::direct(entity(1), addr(1));
            node.mesh.endpoint_mut().add_peer(hub.clone()).unwrap();
            node.mesh.endpoint_mut().dial(now, &hub).unwrap();
        });
    }
    let is_up = |net: &mut World<Node>| {
        let endpoint = net.host(P).mesh.endpoint();
        (2..=count).all(|i| endpoint.live_session(node_id(i)).is_some())
    };
    net.run_until(Duration::from_secs(5), is_up).unwrap();
    net
}
