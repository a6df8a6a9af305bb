//! What was acknowledged stays, in its order, whatever fails.

use core::time::Duration;
use std::collections::BTreeSet;

use crate::world::{Faults, World};

const STEP: Duration = Duration::from_millis(100);

#[test]
fn nothing_acknowledged_is_lost_reordered_or_hidden_again() {
    net_sim::seeds!(50, |seed| {
        let mut world = World::new(seed, if seed % 2 == 0 { 3 } else { 5 }, 0);
        trouble(&mut world, 40);
        world.converge();
    });
}

#[test]
fn nor_while_other_nodes_take_the_log() {
    net_sim::seeds!(50, |seed| {
        let mut world = World::new(seed, 1 + 2 * (seed % 2) as usize, 3);
        trouble(&mut world, 43);
        world.converge();
    });
}

#[test]
fn nor_while_the_log_sleeps_between_the_faults() {
    net_sim::seeds!(20, |seed| {
        let mut world = World::new(seed, 3 + 2 * (seed % 2) as usize, 2);
        let mut sleeps = 0;
        for _ in 0..100 {
            let steps = world.rng.below(6);
            trouble_for(&mut world, 43, steps);
            let pause = world.rng.below(12_000);
            world.run(Duration::from_millis(pause));
            sleeps += u32::from(world.is_asleep());
        }
        assert!(sleeps > 0);
        world.converge();
    });
}

/// Lets nodes and links fail for a minute, with writes and reads meanwhile.
fn trouble(world: &mut World, kinds: u64) {
    trouble_for(world, kinds, 600);
}

fn trouble_for(world: &mut World, kinds: u64, steps: u64) {
    for _ in 0..steps {
        let at = world.rng.below(world.size() as u64) as usize;
        match world.rng.below(kinds) {
            0 => world.crash(at),
            1..4 => world.start(at),
            4 => world.cut(BTreeSet::from([at])),
            5 => world.cut(BTreeSet::from([at, (at + 1) % world.size()])),
            6..8 => world.cut(BTreeSet::new()),
            8 => world.faults = Faults { loss: 200_000, delay: Duration::from_millis(300) },
            9 => world.faults = Faults { loss: 0, delay: Duration::from_millis(5) },
            10 => world.trim(20),
            11 => world.lose(at),
            12..18 => world.read(),
            40.. => world.change(),
            _ => world.write(),
        }
        world.run(STEP);
    }
}

#[test]
fn a_successor_leads_soon_and_the_old_leaders_rest_is_set_aside() {
    net_sim::seeds!(20, |seed| {
        let mut world = World::new(seed, 3, 0);
        world.run(Duration::from_secs(5));
        let first = world.leader().unwrap();
        world.write();
        world.run(STEP);
        assert_eq!(world.acknowledged(), 1);
        world.cut(BTreeSet::from([first]));
        world.write();
        world.run(Duration::from_secs(6));
        assert_eq!(world.acknowledged(), 1, "a leader alone acknowledges nothing");
        assert!(world.leader().is_some_and(|leader| leader != first), "another member leads");
        world.write();
        world.run(STEP);
        assert_eq!(world.acknowledged(), 2);
        world.cut(BTreeSet::new());
        world.run(Duration::from_secs(5));
        assert!(world.quarantined() > 0);
        world.converge();
    });
}
