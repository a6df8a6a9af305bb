//! Wrong clocks, and two nodes with one key.

use net_mesh_core::Topic;
use net_sim::{HostId, LinkConfig, World};

use crate::mesh::{Net, Node, act, addr, dial, id, join, secs};

const MINUTE_US: i64 = 60_000_000;

fn add(net: &mut Net, i: u16, skew_us: i64) {
    let now = net.now();
    net.add_host(addr(i), Node::new(now, i, skew_us));
    dial(net, i, 0);
}

#[test]
fn a_clock_may_be_wrong_by_minutes_and_both_ends_see_by_how_much() {
    let mut net = World::new(1, LinkConfig::default());
    join(&mut net, 0, &[]);
    let skews = [0, 5 * MINUTE_US, -5 * MINUTE_US, 60 * MINUTE_US, -60 * MINUTE_US];
    (1..).zip(skews).for_each(|(i, skew_us)| add(&mut net, i, skew_us));
    net.run_for(secs(20)).unwrap();
    for (i, skew_us) in (1..).zip(skews) {
        let is_visible = act(&mut net, 0, |node, _| node.known().contains(&id(i)));
        assert_eq!(is_visible, skew_us.abs() < 10 * MINUTE_US, "{skew_us} us");
        for (here, there, expected) in [(0, i, skew_us), (i, 0, -skew_us)] {
            let ahead_us = act(&mut net, here, |node, now| {
                let mut peers = node.mesh.endpoint().connected(now);
                peers.find(|(peer, _)| *peer == id(there)).unwrap().1.clock_ahead_us
            });
            assert!(ahead_us.abs_diff(expected) < 100_000, "{ahead_us} of {expected}");
        }
    }
}

#[test]
fn a_node_that_restarts_with_an_earlier_clock_is_believed_again_soon() {
    let mut net = World::new(1, LinkConfig::default());
    join(&mut net, 0, &[]);
    add(&mut net, 1, 4 * MINUTE_US);
    net.run_for(secs(20)).unwrap();
    let before =
        act(&mut net, 0, |node, now| now.since(node.discovery().node(id(1)).unwrap().heard_at));
    assert!(before < secs(20));
    net.crash(HostId(1));
    net.run_for(secs(5)).unwrap();
    let now = net.now();
    net.restart(HostId(1), Node::new(now, 1, -4 * MINUTE_US));
    dial(&mut net, 1, 0);
    net.run_for(secs(10)).unwrap();
    act(&mut net, 0, |node, now| {
        let known = node.discovery().node(id(1)).unwrap();
        assert!(now.since(known.heard_at) < secs(10));
        assert!(!node.discovery().has_duplicate_key(now));
    });
    act(&mut net, 1, |node, now| assert!(!node.discovery().has_duplicate_key(now)));
}

#[test]
fn a_clock_that_is_corrected_brings_its_node_back() {
    let mut net = World::new(1, LinkConfig::default());
    join(&mut net, 0, &[]);
    for (i, skew_us) in [(1, 60 * MINUTE_US), (2, -60 * MINUTE_US)] {
        add(&mut net, i, skew_us);
        net.run_for(secs(20)).unwrap();
        assert!(!act(&mut net, 0, |node, _| node.known().contains(&id(i))));
        let topic = Topic(9);
        act(&mut net, i, |node, now| node.announce(now, topic, b"early"));
        net.run_for(secs(5)).unwrap();
        act(&mut net, i, |node, now| {
            let endpoint = node.mesh.endpoint_mut();
            endpoint.set_clock(now, endpoint.unix_us(now).strict_add_signed(-skew_us));
            node.announce(now, topic, b"late");
            let mut peers = node.mesh.endpoint().connected(now);
            assert!(peers.all(|(_, peer)| peer.clock_ahead_us.abs() < 100_000));
        });
        net.run_for(secs(120)).unwrap();
        for (here, there) in [(0, i), (i, 0)] {
            assert!(act(&mut net, here, |node, _| node.known().contains(&id(there))), "{here}");
        }
        let heard = net.host(HostId(0)).discovery().node(id(i)).unwrap().announcement(topic);
        assert_eq!(heard.as_deref(), Some(&b"late"[..]), "{skew_us} us");
    }
}

#[test]
fn a_copy_of_a_node_that_runs_elsewhere_is_noticed_by_both() {
    let mut net = World::new(1, LinkConfig::default());
    (0..4).for_each(|i| join(&mut net, i, &(0..i).collect::<Vec<_>>()));
    net.run_for(secs(20)).unwrap();
    // Node 3 again, at another address.
    let now = net.now();
    let copy = net.add_host(addr(9), Node::new(now, 3, 0));
    let peers = [0, 1, 2].map(|other| {
        let entity = crate::mesh::keys(other).entity_id();
        net_types::PeerAddr::direct(entity, addr(other))
    });
    let local = net.local_now(copy);
    for peer in peers {
        net.host_mut(copy).mesh.endpoint_mut().dial(local, &peer).unwrap();
    }
    net.run_for(secs(300)).unwrap();
    let now = net.local_now(copy);
    let has_noticed =
        [HostId(3), copy].map(|host| net.host(host).discovery().has_duplicate_key(now));
    assert!(has_noticed.contains(&true), "{has_noticed:?}");
}

#[test]
fn two_that_share_a_key_and_one_peer_alone_learn_of_each_other() {
    let mut net = World::new(1, LinkConfig::default());
    (0..2).for_each(|i| join(&mut net, i, &(0..i).collect::<Vec<_>>()));
    let now = net.now();
    let copy = net.add_host(addr(9), Node::new(now, 1, 0));
    net.network().partition(&[addr(9)], &[addr(1)]);
    let peer = net_types::PeerAddr::direct(crate::mesh::keys(0).entity_id(), addr(0));
    let local = net.local_now(copy);
    net.host_mut(copy).mesh.endpoint_mut().dial(local, &peer).unwrap();
    net.run_for(secs(600)).unwrap();
    let now = net.local_now(copy);
    let has_duplicate_key = |host| net.host(host).discovery().has_duplicate_key(now);
    assert_eq!([HostId(1), copy, HostId(0)].map(has_duplicate_key), [true, true, false]);
}
