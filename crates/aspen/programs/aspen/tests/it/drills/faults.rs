//! Drills with failing machines, clocks and disks.

use tempfile::TempDir;

use super::cluster::{Cluster, NODES, Shells};
use super::harness::Drill;
use crate::fake_clock::FakeClock;
use crate::full_disk::SmallDisk;

/// Two rounds of each probe, and no more, keep this drill short on a busy machine.
/// Its cluster comes from `init`.
#[test]
fn the_leader_is_killed_during_one_round() {
    let folder = TempDir::new().unwrap();
    let drill =
        Drill::start_on(&folder, |flags| Cluster::init(folder.path(), flags, Shells::default()));
    drill.write_all();
    let leader = drill.cluster.leader();
    std::thread::scope(|scope| {
        scope.spawn(|| drill.write_all());
        drill.cluster.kill(leader);
    });
    drill.cluster.restart(leader);
    drill.check();
}

#[test]
#[ignore = "cargo xtask test drills"]
fn the_leader_is_killed() {
    let folder = TempDir::new().unwrap();
    let drill = Drill::start(&folder, Shells::default());
    drill.while_writing(|| {
        let leader = drill.cluster.leader();
        drill.cluster.kill(leader);
        drill.wait_for_writes();
        drill.cluster.restart(leader);
        drill.cluster.make_leader(leader);
    });
    drill.check();
}

#[test]
#[ignore = "cargo xtask test drills"]
fn the_leader_is_suspended() {
    let folder = TempDir::new().unwrap();
    let drill = Drill::start(&folder, Shells::default());
    drill.while_writing(|| {
        let leader = drill.cluster.leader();
        drill.cluster.suspend(leader);
        drill.wait_for_writes();
        // It wakes with requests of its own term, and believes that it leads.
        drill.cluster.resume(leader);
        drill.wait_for_writes();
        drill.cluster.make_leader(leader);
    });
    drill.check();
}

#[test]
#[ignore = "cargo xtask test drills"]
fn all_nodes_are_off_for_a_day() {
    let folder = TempDir::new().unwrap();
    let clock = FakeClock::new(&folder, "+0");
    let nodes = NODES.map(|id| (id, clock.shell())).into();
    let drill = Drill::start(&folder, Shells { nodes, clients: clock.shell() });
    drill.while_writing(|| {
        NODES.into_iter().for_each(|id| drill.cluster.kill(id));
        clock.set("+25h");
        NODES.into_iter().for_each(|id| drill.cluster.restart(id));
    });
    drill.check();
}

#[test]
#[ignore = "cargo xtask test drills"]
fn the_clock_of_the_leader_jumps() {
    let folder = TempDir::new().unwrap();
    let clock = FakeClock::new(&folder, "+0");
    let nodes = [(1, clock.shell())].into();
    let drill = Drill::start(&folder, Shells { nodes, ..Shells::default() });
    drill.while_writing(|| {
        // Tokens last for 30 days, so a node that believed the first clock would reject all of them.
        for (offset, complaint) in [("+40d", " ahead"), ("-40d", " behind")] {
            drill.cluster.make_leader(1);
            clock.set(offset);
            drill.cluster.wait_for_complaint(complaint);
            drill.wait_for_writes();
        }
        clock.set("+0");
    });
    drill.check();
}

#[test]
#[ignore = "cargo xtask test drills"]
fn blobs_are_collected_during_writes() {
    let folder = TempDir::new().unwrap();
    let drill = Drill::start(&folder, Shells::default());
    let collect = || drop(drill.cluster.admin("blob gc --yes --older-than 0s"));
    drill.while_writing(|| {
        std::thread::scope(|scope| {
            let writes = scope.spawn(|| (0..3).for_each(|_| drill.wait_for_writes()));
            while !writes.is_finished() {
                collect();
            }
        });
    });
    collect();
    drill.check();
}

#[test]
#[ignore = "cargo xtask test full-disk"]
fn the_disk_of_a_follower_is_full() {
    let folder = TempDir::new().unwrap();
    let disk = SmallDisk::mount(folder.path().join("3"));
    disk.grow(512);
    let drill = Drill::start(&folder, Shells::default());
    drill.cluster.make_leader(1);
    drill.while_writing(|| {
        disk.fill();
        (0..3).for_each(|_| drill.wait_for_writes());
        disk.free();
        drill.cluster.make_leader(3);
    });
    drill.check();
}
