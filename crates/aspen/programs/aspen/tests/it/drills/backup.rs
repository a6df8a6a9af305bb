//! The drill in which all machines are destroyed, and a backup is all that is left.

use serde_json::Value;
use tempfile::TempDir;

use super::WAIT_TIMEOUT;
use super::cluster::Shells;
use super::harness::Drill;

/// Backs up while all probes write, and restores on new nodes.
fn destroy_and_restore(drill: &Drill, archive: &str) {
    let mut counts = Vec::new();
    let mut backup = Value::Null;
    drill.while_writing(|| {
        counts = drill.for_each(|writer| writer.acknowledged().len());
        // Hooks and daemons have then answered these rounds.
        assert!(drill.losses(WAIT_TIMEOUT).is_empty());
        backup = drill.cluster.admin(&format!("backup create {archive}"));
    });
    assert_eq!(backup["status"], "stored");
    drill.writers.iter().zip(counts).for_each(|(writer, count)| writer.keep_rounds(count));
    drill.cluster.restore(archive, backup["id"].as_str().unwrap());
    drill.cluster.wait_for_complaint("cluster release");
    drill.cluster.admin("cluster release");
    drill.write_all();
    drill.cluster.wait_for_health("healthy");
    drill.check();
}

#[test]
#[ignore = "cargo xtask test drills-recovery"]
fn all_nodes_are_destroyed_and_a_backup_is_restored() {
    let folder = TempDir::new().unwrap();
    let drill = Drill::start(&folder, Shells::default());
    let archive = folder.path().join("archive");
    // The second backup is of a restored cluster, and continues the first one.
    for _ in 0..2 {
        destroy_and_restore(&drill, archive.to_str().unwrap());
    }
    drill.cluster.admin(&format!("backup verify {}", archive.display()));
}
