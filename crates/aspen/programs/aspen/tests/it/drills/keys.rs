//! The drill in which the keys of secrets are replaced.

use std::fs;

use tempfile::TempDir;

use super::cluster::Shells;
use super::harness::Drill;

#[test]
#[ignore = "cargo xtask test drills"]
fn the_keys_are_replaced_while_a_node_is_down() {
    let folder = TempDir::new().unwrap();
    let drill = Drill::start(&folder, Shells::default());
    let keys = |id| fs::read_to_string(drill.cluster.data(id).with_extension("seal")).unwrap();
    drill.while_writing(|| {
        drill.cluster.admin("cluster rotate-keys --keep-seal-key");
        drill.cluster.kill(3);
        drill.cluster.admin("cluster rotate-keys");
        drill.wait_for_writes();
        drill.cluster.restart(3);
        drill.cluster.make_leader(3);
    });
    drill.check();
    assert!(keys(1).lines().count() >= 2 && keys(3).lines().last() == keys(1).lines().last());
}
