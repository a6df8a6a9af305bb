//! What nodes that know the secret, or another one, get out of others.

use std::collections::BTreeSet;

use net_crypto::MeshSecret;
use net_mesh_core::{DropReason, EndpointConfig, PeerPolicy};
use net_sim::{HostId, LinkConfig, World};

use crate::mesh::{Net, Node, addr, dial, grown, id, join, keys, living, secs};

fn link() -> LinkConfig {
    LinkConfig::with_latency(secs(1) / 100)
}

#[test]
fn a_node_that_is_not_allowed_costs_the_others_little_and_gets_no_answer() {
    let mut net: Net = World::new(1, link());
    let allowed: BTreeSet<_> = (0..3).map(|i| keys(i).entity_id()).collect();
    for i in 0..4 {
        let policy = PeerPolicy::Only(allowed.clone());
        let now = net.now();
        // Node 3 would talk to anyone.
        let limit = |config| if i < 3 { EndpointConfig { policy, ..config } } else { config };
        net.add_host(addr(i), Node::configured(now, i, limit));
        (0..i.min(2)).for_each(|other| dial(&mut net, i, other));
    }
    // What a call on the local network causes, once a minute.
    for _ in 0..5 {
        dial(&mut net, 3, 0);
        net.run_for(secs(60)).unwrap();
    }
    let counters = net.host(HostId(0)).mesh.endpoint().counters();
    assert!((5..=60).contains(&counters.drops(DropReason::HandshakeRefused)));
    let others = net.host(HostId(0)).sent_to.get(&addr(3)).copied();
    assert_eq!(others, None, "an outsider gets no answer");
    assert!((0..3).all(|i| !net.host(HostId(i)).known().contains(&id(3))));
}

#[test]
fn identities_that_live_for_seconds_leave_no_trace() {
    let lives =
        std::env::var("NET_SIM_NODES").ok().and_then(|count| count.parse().ok()).unwrap_or(12);
    let mut net = grown(1, link(), 6);
    net.run_for(secs(30)).unwrap();
    let before: Vec<_> = (0..6).map(|i| net.host(HostId(i)).mesh.endpoint().population()).collect();
    for i in 6..6 + lives {
        join(&mut net, i, &[i % 6]);
        net.run_for(secs(10) / 8).unwrap();
        if let Some(old) = i.checked_sub(8).filter(|old| *old >= 6) {
            net.crash(HostId(old.into()));
        }
    }
    living(&net).into_iter().filter(|i| *i >= 6).for_each(|i| drop(net.crash(HostId(i.into()))));
    net.run_for(secs(100)).unwrap();
    for (i, before) in before.into_iter().enumerate() {
        let node = net.host(HostId(i));
        let left = node.mesh.endpoint().population();
        assert_eq!((node.known().len(), node.mesh.endpoint().routes().count()), (6, 5), "{i}");
        // A former neighbour is dialled at times.
        let peers = left.peers - left.dials;
        assert_eq!((left.sessions, peers), (before.sessions, before.peers), "{i}: {left:?}");
    }
}

#[test]
fn a_mesh_at_the_addresses_of_another_one_stays_apart() {
    let mut net: Net = World::new(1, link());
    let add = |net: &mut Net, i: u16, of: u16| {
        let secret = MeshSecret::from_cookie(if i < 5 { "one" } else { "other" });
        let secrets = |config| EndpointConfig { secrets: secret.into(), ..config };
        let node = Node::configured(net.now(), i, secrets);
        if of == i {
            net.add_host(addr(of), node);
        } else {
            net.restart(HostId(of.into()), node);
        }
    };
    for i in 0..10 {
        add(&mut net, i, i);
        (i / 5 * 5..i).for_each(|other| dial(&mut net, i, other));
    }
    net.run_for(secs(30)).unwrap();
    // Two of each side start again where one of the other side was, and the others look for them there.
    (0..2).chain(5..7).for_each(|i| drop(net.crash(HostId(i))));
    for i in 0..2 {
        add(&mut net, i, i + 5);
        add(&mut net, i + 5, i);
    }
    net.run_for(secs(100)).unwrap();
    let mut refused = 0;
    for host in 0..10 {
        let node = net.host(HostId(host));
        let is_one = (0..5).any(|i| node.mesh.endpoint().node_id() == id(i));
        let own = if is_one { 0..5 } else { 5..10 };
        assert!(node.known().iter().all(|known| own.clone().any(|i| id(i) == *known)), "{host}");
        refused += node.mesh.endpoint().counters().drops(DropReason::HandshakeMac);
    }
    assert!(refused > 0);
}

#[test]
fn a_lossy_uplink_costs_preference_for_minutes_and_no_admission() {
    let mut net = grown(1, link(), 8);
    net.run_for(secs(30)).unwrap();
    for i in 1..8 {
        net.network().set_link(addr(0), addr(i), LinkConfig { loss_ppm: 500_000, ..link() });
    }
    for _ in 0..10 {
        net.run_for(secs(10)).unwrap();
        for i in 0..8 {
            for (of, standing) in net.host(HostId(i)).discovery().neighbour_statuses() {
                let [provable @ .., _] = standing.counts;
                assert_eq!(provable, [0; 3], "{i} of {of}");
            }
        }
    }
    (1..8).for_each(|i| net.network().set_link(addr(0), addr(i), link()));
    net.run_for(secs(400)).unwrap();
    assert!((0..8).all(|i| net.host(HostId(i)).discovery().neighbour_statuses().count() == 0));
    assert!((0..8).all(|i| net.host(HostId(i)).known().len() == 8));
}
