//! Drills in which machines come and go. After each step, health agrees with what the probes find.

use std::process::Command;

use tempfile::TempDir;

use super::WAIT_TIMEOUT;
use super::cluster::{NODES, Shells};
use super::harness::Drill;
use crate::ran::Ran;

impl Drill {
    /// Fails unless the probes find all their rounds, nothing is listed as lost, and health has a status.
    fn agrees(&self, status: &str) {
        let losses = self.losses(WAIT_TIMEOUT);
        assert!(losses.is_empty(), "{losses:?}");
        self.cluster.wait_for_health(status);
        self.cluster.admin("cluster lost");
    }
}

#[test]
#[ignore = "cargo xtask test drills-recovery"]
fn all_machines_are_replaced() {
    let folder = TempDir::new().unwrap();
    let drill = Drill::start(&folder, Shells::default());
    drill.while_writing(|| {
        for old in NODES {
            drill.cluster.replace(old, old + 3);
            drill.wait_for_writes();
            drill.cluster.wait_for_health("healthy");
        }
    });
    drill.agrees("healthy");
}

#[test]
#[ignore = "cargo xtask test drills-recovery"]
fn two_of_five_voters_are_killed() {
    let folder = TempDir::new().unwrap();
    let drill = Drill::start(&folder, Shells::default());
    let cluster = &drill.cluster;
    drill.write_all();
    [4, 5].into_iter().for_each(|id| cluster.add_learner(id));
    cluster.admin("cluster change-membership 1 2 3 4 5");
    // The 2+1 shards of one probe promise less than five voters.
    cluster.admin("blob policy shards/ --erasure 3+2 --after 0s");
    cluster.wait_for_health("healthy");
    cluster.admin("cluster health --without 1 --without 2");
    drill.while_writing(|| {
        drill.wait_for_writes();
        [1, 2].into_iter().for_each(|id| cluster.kill(id));
    });
    drill.agrees("degraded");
    [1, 2].into_iter().for_each(|id| cluster.restart(id));
    drill.check();
}

#[test]
#[ignore = "cargo xtask test drills-recovery"]
fn a_majority_is_lost_and_the_last_member_recovers() {
    let folder = TempDir::new().unwrap();
    let drill = Drill::start(&folder, Shells::default());
    let cluster = &drill.cluster;
    cluster.make_leader(3);
    drill.write_all();
    drill.agrees("healthy");
    [1, 2].into_iter().for_each(|id| cluster.kill(id));
    cluster.wait_for_health("unhealthy");
    cluster.kill(3);
    let mut recover = Command::new(env!("CARGO_BIN_EXE_aspen"));
    recover.args(["cluster", "recover", "--yes", "--data-dir"]).arg(cluster.data(3));
    assert_eq!(Ran::finish(recover, b"").code, 0);
    cluster.restart(3);
    drill.write_all();
    // One node has too few shards, and health must know exactly that.
    let losses = drill.losses(WAIT_TIMEOUT / 8);
    assert!(losses.iter().all(|loss| loss.probe == "blobs-shards"), "{losses:?}");
    cluster.wait_for_health("unhealthy");
    let lost = cluster.run(&["--json", "cluster", "lost"]).document()["items"].take();
    let is_of_shards =
        |unit: &serde_json::Value| unit["name"].as_str().unwrap().starts_with("shards/");
    assert!(lost.as_array().unwrap().iter().all(is_of_shards), "{lost}");
    // The probe stores one blob as shards before its first round.
    assert!(lost.as_array().unwrap().len() > losses.len(), "{lost} {losses:?}");
}

#[test]
#[ignore = "cargo xtask test drills-recovery"]
fn two_copies_are_damaged_and_the_third_machine_is_replaced() {
    let folder = TempDir::new().unwrap();
    let drill = Drill::start(&folder, Shells::default());
    // Shards of 2+1 do not survive two bad disks.
    assert_eq!(drill.cluster.run(&["blob", "policy", "shards/", "--remove"]).code, 0);
    drill.write_all();
    super::retry("whole copies", || {
        let listed = drill.cluster.admin("cluster health --without 1");
        let shards = drill.cluster.run(&["cluster", "health", "--without", "1", "--without", "2"]);
        if shards.text().contains("could not be read") { Err(listed.to_string()) } else { Ok(()) }
    });
    drill.agrees("healthy");
    [1, 2].into_iter().for_each(|id| drill.cluster.damage_blobs(id));
    drill.cluster.replace(3, 4);
    drill.agrees("healthy");
}
