//! A quiet log sends nothing, and still survives the death of its nodes.

use core::time::Duration;
use std::collections::BTreeSet;

use crate::world::World;

/// Time in which a quiet log elects a leader and falls asleep.
const SETTLE: Duration = Duration::from_secs(20);
const STEP: Duration = Duration::from_millis(100);

/// A sleeping log with one event, and its leader.
fn asleep(seed: u64) -> (World, usize) {
    let mut world = World::new(seed, if seed.is_multiple_of(2) { 3 } else { 5 }, 0);
    world.run(SETTLE);
    world.write();
    world.run(SETTLE);
    assert!(world.is_asleep() && world.acknowledged() == 1);
    let leader = world.leader().unwrap();
    (world, leader)
}

#[test]
fn a_quiet_log_sends_nothing_until_an_append_wakes_it() {
    net_sim::seeds!(20, |seed| {
        let (mut world, leader) = asleep(seed);
        let sent = world.sent;
        world.run(Duration::from_secs(600));
        assert_eq!(world.sent, sent);
        world.write();
        world.run(STEP);
        assert_eq!((world.acknowledged(), world.leader()), (2, Some(leader)));
    });
}

#[test]
fn the_dead_leader_of_a_sleeping_log_is_replaced_without_a_request() {
    net_sim::seeds!(20, |seed| {
        let (mut world, old) = asleep(seed);
        world.crash(old);
        for _ in 0..200 {
            if world.leader().is_none() {
                world.run(STEP);
            }
        }
        assert!(world.leader().is_some(), "another member leads");
        // Other logs wait for this one to finish.
        world.run(Duration::from_secs(3));
        assert!(world.is_asleep(), "a dead member keeps no log awake");
        world.write();
        world.run(SETTLE);
        world.start(old);
        world.run(SETTLE);
        assert!(world.is_asleep() && world.have_all());
        world.converge();
    });
}

#[test]
fn a_request_does_not_wait_for_delayed_elections() {
    net_sim::seeds!(20, |seed| {
        let (mut world, old) = asleep(seed);
        world.backlog = Duration::from_secs(3_600);
        world.crash(old);
        for _ in 0..50 {
            world.write();
            world.run(STEP);
        }
        assert!(world.acknowledged() > 1);
    });
}

#[test]
fn a_leader_that_restarts_at_once_or_loses_its_disk_is_replaced() {
    net_sim::seeds!(20, |seed| {
        let (mut world, old) = asleep(seed);
        world.crash(old);
        world.start(old);
        world.run(SETTLE);
        world.lose(world.leader().unwrap());
        world.run(SETTLE * 2);
        assert!(world.leader().is_some() && world.is_asleep() && world.have_all());
    });
}

#[test]
fn the_restart_of_a_follower_costs_no_election() {
    net_sim::seeds!(20, |seed| {
        let (mut world, leader) = asleep(seed);
        let term = world.term();
        let follower = (leader + 1) % world.size();
        world.crash(follower);
        world.run(SETTLE);
        world.start(follower);
        world.run(SETTLE);
        assert!(world.is_asleep() && world.have_all());
        assert_eq!(world.term(), term);
    });
}

#[test]
fn a_sleeping_leader_that_is_cut_off_steps_down_and_catches_up_later() {
    net_sim::seeds!(20, |seed| {
        let (mut world, old) = asleep(seed);
        world.cut(BTreeSet::from([old]));
        world.run(SETTLE);
        assert!(world.leader().is_some_and(|leader| leader != old));
        world.write();
        world.run(STEP);
        world.read();
        world.run(SETTLE);
        assert!(world.is_asleep());
        world.cut(BTreeSet::new());
        world.run(SETTLE);
        assert!(world.is_asleep() && world.have_all());
    });
}

#[test]
fn a_trim_reaches_sleeping_members() {
    net_sim::seeds!(5, |seed| {
        let (mut world, _) = asleep(seed);
        world.trim(1);
        world.run(SETTLE);
        assert!(world.is_asleep() && world.kept().all(|entries| entries == 1));
    });
}
