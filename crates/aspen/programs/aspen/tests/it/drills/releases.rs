//! Drills with the data of released versions. `releases/VERSION.tar.gz` has the folders of three nodes, a
//! backup, and what the probes of that version have written to them.
//!
//! The clocks are set back to the time of the recording, since tokens, certificates and jobs would have ended.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use tempfile::TempDir;

use super::WAIT_TIMEOUT;
use super::cluster::{Cluster, NODES, Shells};
use super::harness::Drill;
use super::probe::repository;
use crate::fake_clock::FakeClock;

/// Rows name paths, such as the archive of a scheduled backup. So each run uses the same folder.
const FOLDER: &str = "aspen-release";
/// A recording is a year old from its first day, so that its drills do not begin to fail as it ages.
const RECORDING_AGE_SECONDS: u64 = 365 * 86_400;

/// Small files keep the recording small.
fn shells(clock: &FakeClock) -> Shells {
    let nodes = (1..=6).map(|id| (id, clock.shell())).collect();
    Shells { nodes, clients: format!("{}; export BULK_KB=20", clock.shell()) }
}

fn folder() -> TempDir {
    let _ = fs::remove_dir_all(Path::new("/tmp").join(FOLDER));
    tempfile::Builder::new().prefix(FOLDER).rand_bytes(0).tempdir_in("/tmp").unwrap()
}

fn now_seconds() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs()
}

fn tar(folder: &TempDir, mode: &str, archive: &Path, more: &[&str]) {
    let status = Command::new("tar").current_dir(folder).arg(mode).arg(archive).args(more).status();
    assert!(status.unwrap().success());
}

/// The recordings, oldest first.
fn recordings() -> Vec<PathBuf> {
    let files = fs::read_dir(repository().join("releases")).unwrap().map(|it| it.unwrap().path());
    let version = |path: &Path| -> Option<Vec<u32>> {
        let name = path.file_name()?.to_str()?.strip_suffix(".tar.gz")?;
        name.split('.').map(|number| number.parse().ok()).collect()
    };
    let mut all: Vec<_> = files.filter_map(|path| Some((version(&path)?, path))).collect();
    assert!(!all.is_empty(), "no release was recorded");
    all.sort();
    all.into_iter().map(|(_, path)| path).collect()
}

/// Unpacks a recording, and lets `start` start nodes on it. Then all probes find their rounds, and write more.
fn continue_from(recording: &Path, start: impl FnOnce(&Cluster, &Path)) {
    let (folder, drill) = Drill::resume(folder, |folder, flags| {
        tar(folder, "-xzf", recording, &["--no-same-owner"]);
        let recorded: u64 =
            fs::read_to_string(folder.path().join("time")).unwrap().parse().unwrap();
        let clock =
            FakeClock::new(folder, &format!("{:+}", recorded as i64 + 10 - now_seconds() as i64));
        let cluster = Cluster::stopped(folder.path(), flags, shells(&clock));
        start(&cluster, folder.path());
        cluster
    });
    // The outside servers of probes run only now. A node that has missed one asks again only after minutes.
    drill.cluster.restart_each();
    drill.cluster.wait_for_health("healthy");
    drill.check();
    drill.cluster.admin("cluster upgrade finish");
    drill.write_all();
    drill.check();
    // The next drill uses the same folder.
    drill.cluster.kill_all();
    drop(folder);
}

#[test]
#[ignore = "cargo xtask test releases"]
fn the_folders_of_the_last_release_are_opened() {
    continue_from(&recordings().pop().unwrap(), |cluster, _| {
        // A node serves only once it has reached others.
        std::thread::scope(|scope| NODES.map(|id| drop(scope.spawn(move || cluster.restart(id)))));
    });
}

#[test]
#[ignore = "cargo xtask test releases"]
fn the_backups_of_all_releases_are_restored() {
    for recording in recordings() {
        continue_from(&recording, |cluster, folder| {
            NODES.into_iter().for_each(|id| fs::remove_dir_all(cluster.data(id)).unwrap());
            let [backup, key] =
                ["backup", "recovery.key"].map(|it| folder.join(it).display().to_string());
            cluster.found([4, 5, 6], &["--restore", &backup, "--recovery-key-file", &key]);
            cluster.admin("cluster release");
        });
    }
}

/// Makes the recording for this version.
#[test]
#[ignore = "not a test: a step of a release, see docs/design/upgrades.md"]
fn this_version_is_recorded() {
    let archive = repository().join(format!("releases/{}.tar.gz", env!("CARGO_PKG_VERSION")));
    assert!(
        !archive.exists(),
        "{} exists, and the data of a release never changes",
        archive.display()
    );
    let folder = folder();
    let drill = Drill::start_on(&folder, |flags| {
        let clock = FakeClock::new(&folder, &format!("-{RECORDING_AGE_SECONDS}"));
        let cluster = Cluster::init(folder.path(), flags, shells(&clock));
        let keys = cluster.admin("cluster rotate-keys --new-recovery-key --yes");
        let key = keys["recovery_key"].as_str().unwrap();
        net_crypto::write_private(&folder.path().join("recovery.key"), key).unwrap();
        cluster
    });
    // One round is then in the stored state, and one in the log behind it.
    drill.write_all();
    NODES
        .into_iter()
        .for_each(|id| drop(drill.cluster.admin(&format!("cluster snapshot --node {id}"))));
    drill.write_all();
    assert!(drill.losses(WAIT_TIMEOUT).is_empty());
    drill.cluster.wait_for_health("healthy");
    let backup = drill.cluster.admin(&format!("backup create {}/backup", folder.path().display()));
    assert_eq!(backup["status"], "stored");
    drill.cluster.kill_all();
    drill.save_rounds();
    fs::write(folder.path().join("time"), (now_seconds() - RECORDING_AGE_SECONDS).to_string())
        .unwrap();
    // Nodes make these again. Logs have the paths of the machine.
    let left_out = ["--exclude=reserve", "--exclude=compiled", "--exclude=./?.log"];
    tar(&folder, "-czf", &archive, &[&left_out[..], &["--sparse", "."]].concat());
}
