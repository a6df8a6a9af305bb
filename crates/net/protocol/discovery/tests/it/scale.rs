//! Whole meshes: they grow together, stay sparse, and survive churn, partitions and nodes that lie.
//!
//! `NET_SIM_NODES=1000 cargo test --release -p net-discovery --test it scale:: -- --nocapture` runs them at
//! another size and prints what control traffic costs.

use std::collections::BTreeSet;
use std::time::Duration;

use net_discovery::limits::{
    MIN_NEIGHBOURS, PRESENCE_INTERVAL_PER_NODE, PRESENCE_MAX_INTERVAL, PRESENCE_MIN_INTERVAL,
};
use net_sim::{HostId, LinkConfig, SimRng};
use net_types::NodeId;

use crate::liars::{Liar, all_kinds};
use crate::mesh::{Net, Node, addr, broken_pairs, dial, grown, id, living, secs};

/// Nodes of a mesh, unless the environment says otherwise.
pub(crate) fn count() -> u16 {
    std::env::var("NET_SIM_NODES").ok().and_then(|count| count.parse().ok()).unwrap_or(16)
}

pub(crate) fn link() -> LinkConfig {
    LinkConfig { jitter: secs(1) / 200, ..LinkConfig::with_latency(secs(1) / 100) }
}

/// Time in which every node hears of a change: intervals grow with the mesh.
pub(crate) fn interval() -> Duration {
    PRESENCE_MIN_INTERVAL.max(PRESENCE_INTERVAL_PER_NODE * u32::from(count()))
}

/// Prints what nodes sent on average since the last call.
#[allow(clippy::print_stdout, reason = "figures for those who ask for them")]
fn report(net: &mut Net, what: &str, over: Duration) {
    let nodes = living(net);
    let sum = nodes.iter().fold((0, 0), |sum, i| {
        let sent = std::mem::take(&mut net.host_mut(HostId((*i).into())).sent);
        (sum.0 + sent.0, sum.1 + sent.1)
    });
    let per = nodes.len() as f64 * over.as_secs_f64();
    let kbits = sum.0 as f64 * 8.0 / 1_000.0 / per;
    let packets = sum.1 as f64 / per;
    println!("{} nodes, {what}: {kbits:.1} kbit/s, {packets:.1} packets/s a node", nodes.len());
}

fn assert_complete(net: &Net) {
    let all = living(net);
    for i in &all {
        let node = net.host(HostId((*i).into()));
        node.discovery().check_nodes();
        assert_eq!(node.known().len(), all.len(), "{i} knows another number");
        let neighbours = node.discovery().neighbours().count();
        assert!((MIN_NEIGHBOURS..40).contains(&neighbours), "{i} has {neighbours}");
    }
}

#[test]
fn a_mesh_grows_together_from_two_hints_for_each_node_and_stays_sparse() {
    net_sim::seeds!(1, |seed| {
        let mut net = grown(seed, link(), count());
        net.run_for(interval() * 3).unwrap();
        report(&mut net, "while it grows", interval() * 3);
        assert_complete(&net);
        assert_eq!(broken_pairs(&net, &[living(&net)]), []);
        if count() > 100 {
            net.run_for(secs(300)).unwrap();
            report(&mut net, "later", secs(300));
        }
        net.run_for(secs(60)).unwrap();
        report(&mut net, "at rest", secs(60));
        assert_complete(&net);
    });
}

/// Has sessions end by their silence or come up, and then time pass until there is a way between all nodes of
/// each group, at most so many intervals.
#[allow(clippy::print_stdout, reason = "figures for those who ask for them")]
fn heal(net: &mut Net, what: &str, first: Duration, groups: &[Vec<u16>], most: u32) {
    net.run_for(first).unwrap();
    for passed in 1..=most {
        net.run_for(interval()).unwrap();
        let broken = broken_pairs(net, groups);
        println!("{what}, {passed} intervals later: {} pairs without a way", broken.len());
        if broken.is_empty() {
            return report(net, what, first + interval() * passed);
        }
        assert!(passed < most, "{broken:?}");
    }
}

/// A fifth of the nodes dies, and as many come in their place.
fn replace_a_fifth(net: &mut Net, seed: u64) {
    let mut rng = SimRng::new(seed, "churn");
    let gone: Vec<u16> = (0..count()).filter(|_| rng.below(5) == 0).collect();
    for i in &gone {
        net.crash(HostId((*i).into()));
    }
    // Sessions end by their own silence.
    heal(net, "after the loss of a fifth", secs(20), &[living(net)], 4);
    for i in &gone {
        let now = net.now();
        net.restart(HostId((*i).into()), Node::new(now, *i, 0));
        let known = living(net)[rng.below(u64::from(count()) / 2) as usize];
        if known != *i {
            dial(net, *i, known);
        }
    }
    heal(net, "after as many came", secs(0), &[living(net)], 4);
}

/// Two halves are whole meshes while nothing passes between them, and one when it does.
fn part_and_meet(net: &mut Net) {
    let (one, other): (Vec<u16>, Vec<u16>) = (0..count()).partition(|i| i % 2 == 0);
    let addrs = |half: &[u16]| half.iter().map(|i| addr(*i)).collect::<Vec<_>>();
    net.network().partition(&addrs(&one), &addrs(&other));
    heal(net, "in halves", secs(20), &[one, other], 4);
    net.network().heal_all();
    heal(net, "after they met", secs(60), &[living(net)], 4);
}

/// One node in twenty joins to lie to four others each, and honest ones still reach each other.
fn suffer_liars(net: &mut Net, seed: u64) {
    let honest: Vec<u16> = (0..count()).collect();
    let all = count() + count().div_ceil(20);
    let mut rng = SimRng::new(seed, "liars");
    for i in count()..all {
        let now = net.now();
        net.add_host(addr(i), Node::liar(now, i, Liar::new(false, all_kinds)));
        (0..4).for_each(|_| dial(net, i, rng.below(count().into()) as u16));
    }
    heal(net, "with one liar in twenty", secs(40), std::slice::from_ref(&honest), 4);
    let real: BTreeSet<NodeId> = (0..all).map(id).collect();
    for i in &honest {
        let node = net.host(HostId((*i).into()));
        node.discovery().check_nodes();
        assert!(node.known().is_subset(&real), "{i} knows a node that is made up");
    }
}

#[test]
fn when_a_fifth_of_the_nodes_is_replaced_the_others_keep_their_ways() {
    net_sim::seeds!(1, |seed| {
        let mut net = grown(seed, link(), count());
        net.run_for(interval() * 3).unwrap();
        replace_a_fifth(&mut net, seed);
        net.run_for(PRESENCE_MAX_INTERVAL * 4).unwrap();
        assert_complete(&net);
    });
}

#[test]
fn ways_that_died_are_found_again_before_their_nodes_speak() {
    net_sim::seeds!(2, |seed| {
        let count = count().max(40);
        let mut net = grown(seed, link(), count);
        // At rest, nodes speak every two minutes.
        net.run_for(PRESENCE_MAX_INTERVAL * 3).unwrap();
        let mut rng = SimRng::new(seed, "deaths");
        for i in (0..count).filter(|_| rng.below(4) == 0).collect::<Vec<_>>() {
            net.crash(HostId(i.into()));
        }
        net.run_for(secs(30)).unwrap();
        assert_eq!(broken_pairs(&net, &[living(&net)]), []);
    });
}

#[test]
fn a_mesh_whose_nodes_all_start_again_is_whole_soon() {
    net_sim::seeds!(1, |seed| {
        let mut net = grown(seed, link(), count());
        net.run_for(interval() * 3).unwrap();
        let mut rng = SimRng::new(seed, "restarts");
        for i in 0..count() {
            net.crash(HostId(i.into()));
            let now = net.now();
            net.restart(HostId(i.into()), Node::new(now, i, 0));
            let other = rng.below(count().into()) as u16;
            if other != i {
                dial(&mut net, i, other);
            }
            net.run_for(secs(5) / count().into()).unwrap();
        }
        net.run_for(secs(60).max(interval() * 2)).unwrap();
        report(&mut net, "after all started again", secs(60).max(interval() * 2));
        assert_eq!(broken_pairs(&net, &[living(&net)]), []);
        assert_complete(&net);
    });
}

#[test]
fn nodes_that_pause_cost_no_others_their_sessions() {
    net_sim::seeds!(1, |seed| {
        let mut net = grown(seed, link(), count());
        net.run_for(interval() * 3).unwrap();
        let awake: Vec<u16> = (0..count()).filter(|i| i % 8 != 0).collect();
        let sessions = |net: &Net| -> Vec<_> {
            let pairs = awake.iter().flat_map(|a| awake.iter().map(move |b| (*a, *b)));
            let live = |(a, b): (u16, u16)| {
                let endpoint = net.host(HostId(a.into())).mesh.endpoint();
                endpoint.live_session(id(b)).map(|session| (a, b, session))
            };
            pairs.filter_map(live).collect()
        };
        let before = sessions(&net);
        let mut rng = SimRng::new(seed, "pauses");
        for _ in 0..20 {
            let paused = HostId((rng.below(u64::from(count()).div_ceil(8)) * 8) as usize);
            net.stop(paused);
            net.run_for(secs(1 + rng.below(20))).unwrap();
            net.resume(paused, true);
            net.run_for(secs(rng.below(10))).unwrap();
        }
        let after = sessions(&net);
        assert!(before.iter().all(|session| after.contains(session)));
    });
}

#[test]
fn a_mesh_outlives_churn_then_a_partition_then_liars() {
    net_sim::seeds!(1, |seed| {
        let mut net = grown(seed, link(), count());
        net.run_for(interval() * 3).unwrap();
        report(&mut net, "while it grows", interval() * 3);
        replace_a_fifth(&mut net, seed);
        part_and_meet(&mut net);
        suffer_liars(&mut net, seed);
    });
}

#[test]
fn a_node_that_is_gone_leaves_no_trace() {
    net_sim::seeds!(1, |seed| {
        let mut net = grown(seed, link(), 12);
        net.run_for(secs(30)).unwrap();
        net.crash(HostId(5));
        net.run_for(PRESENCE_MAX_INTERVAL * 4).unwrap();
        for i in living(&net) {
            let node = net.host(HostId(i.into()));
            assert!(!node.known().contains(&id(5)));
            assert_eq!(node.mesh.endpoint().route(id(5)), None);
        }
    });
}
