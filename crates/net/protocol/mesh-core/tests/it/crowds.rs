//! Many peers at once: behind one address, at a node that restarts, at addresses most of which are dead.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use net_crypto::{EntityKeypair, MeshSecret};
use net_mesh_core::limits::{DIALLED_ADDRS_BURST, HANDSHAKES_PER_NODE_PER_SEC, MAX_DIALLED_ADDRS};
use net_mesh_core::{DropReason, EndpointConfig, Event};
use net_sim::{HostId, LinkConfig, NatKind};
use net_types::limits::MAX_PEER_ADDRS;
use net_types::{Instant, NodeId, PeerAddr};

use crate::node::{SimNode, addr, peer};
use crate::world::{A, Actor, B, Net, act, connected, empty, millis, node, nodes, secs};

fn keys(i: u16) -> EntityKeypair {
    let mut seed = [0xcc; 32];
    seed[..2].copy_from_slice(&i.to_le_bytes());
    EntityKeypair::from_seed(seed)
}

fn id(i: u16) -> NodeId {
    keys(i).entity_id().node_id()
}

fn address(i: u16) -> SocketAddr {
    let [high, low] = i.to_be_bytes();
    SocketAddr::from(([10, 1, high, low], 4_000))
}

fn member(now: Instant, i: u16) -> SimNode {
    let config = EndpointConfig::new(keys(i), MeshSecret::from_cookie("test"));
    SimNode::with_config(now, u64::from(i) << 32, config)
}

/// Adds members 0 to `count`; returns their hosts.
fn crowd(net: &mut Net, count: u16) -> Vec<HostId> {
    let mut add = |i| {
        let actor = Actor::Node(Box::new(member(net.now(), i)));
        net.add_host(address(i), actor)
    };
    (0..count).map(&mut add).collect()
}

/// Has the members without a session with node 1 dial it, unless they do; returns how many there were.
fn dial_hub(net: &mut Net, crowd: &[HostId]) -> usize {
    let lacks = |host: &&HostId| node(net, **host).session_with(1).is_none();
    let without: Vec<HostId> = crowd.iter().filter(lacks).copied().collect();
    for host in &without {
        act(net, *host, |n, now| {
            n.endpoint.add_peer(peer(1)).unwrap();
            n.endpoint.dial(now, &peer(1)).unwrap();
        });
    }
    without.len()
}

/// Time until 200 nodes behind one address have joined, while an Init a millisecond comes from there. These are
/// of identities that the node has never met, made by one who knows the secret.
fn join_under_flood(has_cookies: bool) -> Option<Duration> {
    let link = LinkConfig { jitter: millis(15), ..LinkConfig::with_latency(millis(20)) };
    let mut net = empty(1, link);
    crate::world::add(&mut net, 1, |now| SimNode::new(now, 1, 1));
    let crowd = crowd(&mut net, 200);
    let shared = IpAddr::from([10, 9, 9, 9]);
    let hosts: Vec<SocketAddr> = crowd.iter().map(|host| net.addr(*host)).collect();
    net.network().translate(shared, NatKind::PortRestricted, &hosts);
    let mut forge = |i| {
        let mut forger = member(Instant::ZERO, i);
        let from = SocketAddr::new(shared, 30_000 + i);
        forger.endpoint.dial(Instant::ZERO, &peer(1)).unwrap();
        let init = forger.take_datagrams(Instant::ZERO).remove(0).bytes;
        if !has_cookies {
            return (from, init);
        }
        let answer = act(&mut net, A, |n, now| {
            n.feed(now, from, &init);
            n.take_datagrams(now)
        });
        answer.iter().for_each(|reply| forger.feed(Instant::ZERO, addr(1), &reply.bytes));
        let with_cookie = forger.take_datagrams(Instant::ZERO).pop();
        (from, with_cookie.map_or(init, |sent| sent.bytes))
    };
    let forged: Vec<_> = (10_000..10_400).map(&mut forge).collect();
    for (ms, (from, init)) in (0..30_000).zip(forged.iter().cycle()) {
        if ms % 500 == 0 && dial_hub(&mut net, &crowd) == 0 {
            return Some(millis(ms));
        }
        act(&mut net, A, |n, now| n.feed(now, *from, init));
        net.run_for(millis(1)).unwrap();
    }
    None
}

#[test]
fn two_hundred_nodes_behind_one_address_join_while_it_floods() {
    for has_cookies in [false, true] {
        let time = join_under_flood(has_cookies);
        println!("joined after {time:?}, with cookies in the flood: {has_cookies}");
        assert!(time.is_some());
    }
}

#[test]
fn a_hub_that_restarts_has_all_its_peers_back_and_is_not_flooded() {
    let count = std::env::var("NET_SIM_NODES").ok().and_then(|count| count.parse().ok());
    let count = count.unwrap_or(300);
    let mut net = empty(1, LinkConfig::with_latency(millis(20)));
    net.set_budget(u64::MAX);
    crate::world::add(&mut net, 1, |now| SimNode::new(now, 1, 1));
    let crowd = crowd(&mut net, count);
    while dial_hub(&mut net, &crowd) > 0 {
        net.run_for(secs(1)).unwrap();
    }
    net.crash(A).unwrap();
    net.run_for(secs(5)).unwrap();
    let hub = SimNode::new(net.local_now(A), 2, 1);
    net.restart(A, Actor::Node(Box::new(hub)));
    let mut each_second = Vec::new();
    let mut before = 0;
    let is_back = |net: &Net| {
        let back = (0..count).filter(|i| node(net, A).endpoint.live_session(id(*i)).is_some());
        back.count() == usize::from(count)
    };
    while !is_back(&net) {
        assert!(each_second.len() < 60, "{each_second:?}");
        net.run_for(secs(1)).unwrap();
        let n = node(&net, A);
        let done = n.counters().handshakes_ok + n.drops(DropReason::HandshakePaced);
        each_second.push(done - before);
        before = done;
    }
    println!("handshakes of {count} peers by the second: {each_second:?}");
    // With and without a cookie, and those that were turned away.
    let most = 3 * u64::from(HANDSHAKES_PER_NODE_PER_SEC);
    assert!(each_second.iter().all(|done| *done <= most), "{each_second:?}");
}

/// Peers that give seven dead addresses before the one that they have.
fn mostly_dead(i: u16) -> PeerAddr {
    let dead = (1..MAX_PEER_ADDRS as u8).map(|at| {
        let [high, low] = i.to_be_bytes();
        SocketAddr::from(([10, 100 + at, high, low], 4_000))
    });
    PeerAddr {
        addrs: dead.chain([address(i)]).collect(),
        ..PeerAddr::direct(keys(i).entity_id(), address(i))
    }
}

#[test]
fn dead_addresses_hold_up_no_dial() {
    for (count, limit) in [(1, millis(500)), (50, secs(2))] {
        let mut net = empty(1, LinkConfig::with_latency(millis(25)));
        crate::world::add(&mut net, 1, |now| SimNode::new(now, 1, 1));
        crowd(&mut net, count);
        act(&mut net, A, |n, now| {
            (0..count).for_each(|i| n.endpoint.dial(now, &mostly_dead(i)).unwrap());
        });
        let is_met = |net: &Net| {
            (0..count).all(|i| {
                let endpoint = &node(net, A).endpoint;
                let way = endpoint.live_session(id(i)).and_then(|session| endpoint.way(session));
                way.is_some_and(|way| way.addr == address(i))
            })
        };
        net.run_until(limit, |net| is_met(net)).unwrap();
    }
}

#[test]
fn a_cold_start_with_thousands_of_peers_leaves_space_in_a_home_router() {
    const PEERS: u16 = 5_000;
    const ENTRY_LIFE: Duration = Duration::from_secs(120);
    let mut node = member(Instant::ZERO, PEERS);
    let dialled = |i| PeerAddr::direct(keys(i).entity_id(), address(i));
    (0..PEERS).for_each(|i| node.endpoint.dial(Instant::ZERO, &dialled(i)).unwrap());
    // What the router remembers, and whom the node tried, in their order.
    let mut entries: BTreeMap<SocketAddr, Instant> = BTreeMap::new();
    let mut tried = Vec::new();
    let mut now = Instant::ZERO;
    let mut swept_at = Instant::ZERO;
    while tried.len() < usize::from(PEERS) {
        for datagram in node.take_datagrams(now) {
            if entries.insert(datagram.to, now).is_none() && !tried.contains(&datagram.to) {
                tried.push(datagram.to);
            }
        }
        if now.since(swept_at) >= secs(1) {
            swept_at = now;
            entries.retain(|_, used_at| now.since(*used_at) < ENTRY_LIFE);
            let since = now.since(Instant::ZERO).as_secs() as usize + 1;
            assert!(tried.len() <= DIALLED_ADDRS_BURST as usize + 20 * since);
        }
        assert!(entries.len() <= MAX_DIALLED_ADDRS);
        now = node.endpoint.next_timeout().unwrap();
        net_sim::Host::handle_timeout(&mut node, now);
    }
    assert!(tried.iter().copied().eq((0..PEERS).map(address)), "the oldest are not first");
    assert!(now < Instant::ZERO + secs(600));
    let given_up = |event: &&Event| matches!(event, Event::DialFailed { .. });
    assert!(node.events.iter().filter(given_up).count() > 4_000);
    assert_eq!(node.counters().dials_paced, u64::from(PEERS) - u64::from(DIALLED_ADDRS_BURST));
}

#[test]
fn a_dial_that_waits_gives_way_to_one_that_need_not() {
    let last = DIALLED_ADDRS_BURST as u16;
    let mut node = member(Instant::ZERO, u16::MAX);
    let at = |i, addr| PeerAddr::direct(keys(i).entity_id(), addr);
    (0..=last).for_each(|i| node.endpoint.dial(Instant::ZERO, &at(i, address(i))).unwrap());
    assert_eq!(node.endpoint.population().dials, usize::from(last));
    let here = SocketAddr::from(([127, 0, 0, 1], 1));
    node.endpoint.dial(Instant::ZERO, &at(last, here)).unwrap();
    net_sim::Host::handle_timeout(&mut node, Instant::ZERO + secs(1) / 2);
    node.endpoint.check_invariants();
    assert_eq!(node.endpoint.population().dials, usize::from(last) + 1);
}

#[test]
fn addresses_that_a_peer_names_without_end_hold_up_no_dial() {
    let mut net = connected(1, LinkConfig::with_latency(millis(5)));
    let session = node(&net, A).session_with(2).unwrap();
    let last = DIALLED_ADDRS_BURST as u16;
    act(&mut net, A, |n, now| {
        let dialled = |i| PeerAddr::direct(keys(i).entity_id(), address(i));
        (0..last).for_each(|i| n.endpoint.dial(now, &dialled(i)).unwrap());
        n.endpoint.dial(now, &mostly_dead(last)).unwrap();
    });
    for i in 0..100 {
        let named = SocketAddr::from(([10, 90, 0, i], 4_000));
        act(&mut net, A, |n, now| n.endpoint.challenge(now, session, named));
        net.run_for(millis(10)).unwrap();
    }
    let begins = Event::Dialling { peer: id(last) };
    assert!(
        node(&net, A).events.contains(&begins),
        "it needs eight addresses, 20 of which come a second"
    );
}

#[test]
fn a_peer_that_starts_again_is_found_while_others_wait_to_be_dialled() {
    let mut net = nodes(1, LinkConfig::with_latency(millis(5)), 2);
    let known =
        PeerAddr { addrs: [mostly_dead(9).addrs, vec![addr(2)]].concat()[1..].to_vec(), ..peer(2) };
    act(&mut net, A, |n, now| {
        n.endpoint.add_peer(known.clone()).unwrap();
        n.endpoint.dial(now, &known).unwrap();
    });
    net.run_for(secs(130)).unwrap();
    act(&mut net, A, |n, now| {
        let dialled = |i| PeerAddr::direct(keys(i).entity_id(), address(i));
        (0..1_000).for_each(|i| n.endpoint.dial(now, &dialled(i)).unwrap());
    });
    let before = node(&net, A).session_with(2).unwrap();
    net.crash(B).unwrap();
    let again = SimNode::new(net.local_now(B), 3, 2);
    net.restart(B, Actor::Node(Box::new(again)));
    let is_found =
        |net: &Net| node(net, A).session_with(2).is_some_and(|session| session != before);
    net.run_until(secs(5), |net| is_found(net)).unwrap();
}
