//! What nodes offer, as the others hear of it.
//!
//! `NET_SIM_NODES=300 cargo test --release -p net-discovery --test it offers:: -- --nocapture` prints how long
//! an announcement takes and what it costs in a mesh of that size.

use std::sync::Arc;
use std::time::Duration;

use net_directory::Callers;
use net_directory::caps::{CapabilitySet, Predicate};
use net_sim::{HostId, SimRng};

use crate::mesh::{Net, Node, act, dial, grown, id, living, secs};
use crate::scale::{count, interval, link};

const PART: &str = "machine";

/// What a machine has: a graphics processor among 42 tags.
fn machine(free_gb: u64) -> Arc<CapabilitySet> {
    let features = (0..35).map(|i| format!("hardware.cpu_feature=feature-{i}"));
    let rest = ["vendor=nvidia", "model=NVIDIA H200", "count=8", "vram_gb=150"];
    let rest = rest.map(|tag| format!("hardware.gpu.0.{tag}"));
    let free = format!("hardware.gpu.0.free_gb={free_gb}");
    let tags = features.chain(rest).chain(["hardware.gpu".to_owned(), free]);
    let set = tags.fold(CapabilitySet::builder(), |set, tag| set.tag(&tag)).tag("region:eu");
    Arc::new(set.build().unwrap())
}

fn declare(net: &mut Net, i: u16, set: &Arc<CapabilitySet>) {
    act(net, i, |node, now| {
        node.offer(now, |directory, cx| directory.declare(cx, PART, set.clone()).unwrap());
    });
}

/// How many nodes have a graphics processor, as node `i` knows it.
fn processors(net: &mut Net, i: u16) -> usize {
    let gpu: Predicate = "gpu.vram_gb >= 40".parse().unwrap();
    net.host_mut(HostId(i.into())).directory().find(&gpu).len()
}

#[test]
fn nodes_that_start_again_are_found_by_what_they_have_all_the_time() {
    const WATCHERS: u16 = 3;
    net_sim::seeds!(1, |seed| {
        let all = count() + WATCHERS;
        let mut net = grown(seed, link(), all);
        (0..all).for_each(|i| declare(&mut net, i, &machine(100)));
        net.run_for(interval() * 3).unwrap();
        let mut rng = SimRng::new(seed, "restarts");
        // Nodes whose search for what they have is under way, and when it ends.
        let mut searching = Vec::new();
        for step in 0..u64::from(count()) * 4 + 200 {
            if let Ok(i) = u16::try_from(step / 4)
                && step % 4 == 0
                && i < count()
            {
                net.crash(HostId(i.into()));
                let now = net.now();
                net.restart(HostId(i.into()), Node::new(now, i, 0));
                dial(&mut net, i, count() + rng.below(WATCHERS.into()) as u16);
                act(&mut net, i, |node, now| {
                    node.offer(now, |directory, cx| {
                        directory.wait_for(cx, PART);
                        directory.serve(cx, "echo", Callers::ALL).unwrap();
                    });
                });
                searching.push((i, now + Duration::from_millis(50 + rng.below(8_000))));
            }
            let now = net.now();
            for (i, _) in searching.extract_if(.., |(_, at)| *at <= now) {
                declare(&mut net, i, &machine(90));
            }
            net.run_for(Duration::from_millis(50)).unwrap();
            for watcher in count()..all {
                assert_eq!(
                    processors(&mut net, watcher),
                    usize::from(all),
                    "{watcher} at step {step}"
                );
            }
        }
        assert!(searching.is_empty());
        net.run_for(interval()).unwrap();
        let serves = net.host_mut(HostId(count().into())).directory().providers("echo").len();
        assert_eq!(serves, usize::from(count()));
    });
}

#[test]
fn what_a_node_offered_before_it_started_again_is_taken_back() {
    net_sim::seeds!(5, |seed| {
        let mut net = grown(seed, link(), 8);
        declare(&mut net, 3, &machine(100));
        net.run_for(secs(20)).unwrap();
        assert!(living(&net).into_iter().all(|i| processors(&mut net, i) == 1));
        net.crash(HostId(3));
        let now = net.now();
        net.restart(HostId(3), Node::new(now, 3, 0));
        dial(&mut net, 3, 5);
        net.run_for(secs(60)).unwrap();
        let left: Vec<_> = living(&net).into_iter().map(|i| processors(&mut net, i)).collect();
        assert_eq!(left, [0; 8]);
    });
}

#[test]
#[allow(clippy::print_stdout, reason = "figures for those who ask for them")]
fn an_offer_that_changes_reaches_every_node_within_seconds() {
    const OFFERS: u64 = 20;
    const PACE: Duration = Duration::from_secs(3);
    const STEP: Duration = Duration::from_millis(10);
    net_sim::seeds!(1, |seed| {
        let mut net = grown(seed, link(), count());
        (0..count()).for_each(|i| declare(&mut net, i, &machine(0)));
        net.run_for(interval() * 3 + secs(60)).unwrap();
        let sent = |net: &mut Net| -> u64 {
            let hosts = (0..count()).map(|i| HostId(i.into()));
            hosts.map(|host| std::mem::take(&mut net.host_mut(host).sent).0).sum()
        };
        sent(&mut net);
        net.run_for(PACE * OFFERS as u32).unwrap();
        let at_rest = sent(&mut net);
        let mut rng = SimRng::new(seed, "offers");
        let mut times = Vec::new();
        for round in 1..=OFFERS {
            let from = rng.below(count().into()) as u16;
            let begun = net.now();
            let set = machine(round);
            declare(&mut net, from, &set);
            let mut waiting: Vec<u16> = (0..count()).filter(|i| *i != from).collect();
            while net.now().since(begun) < PACE {
                net.run_for(STEP).unwrap();
                let time = net.now().since(begun);
                let has_heard = |i: &mut u16| {
                    let known = net.host_mut(HostId((*i).into())).directory().get(id(from));
                    known.is_some_and(|known| known.offer.capabilities == set)
                };
                times.extend(waiting.extract_if(.., has_heard).map(|_| time));
            }
            assert!(waiting.is_empty(), "{waiting:?} have not heard of it in {PACE:?}");
        }
        let cost = sent(&mut net).saturating_sub(at_rest);
        times.sort_unstable();
        println!(
            "{} nodes, an offer of {} bytes: median {:?}, last {:?}, {} bytes a node",
            count(),
            machine(1).to_bytes().len(),
            times[times.len() / 2],
            times[times.len() - 1],
            cost / OFFERS / u64::from(count())
        );
    });
}
