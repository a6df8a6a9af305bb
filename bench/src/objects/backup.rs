//! Backups of one node to a folder on the same disk: of large files beside restic, and again after no change.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use super::million::{disk_bytes, fill};
use super::{Server, peer_program};
use crate::measure::{Outcome, Plan, Series};
use crate::peers::node_program;

const FILES: u64 = 200;
const FILE_BYTES: usize = 10_000_000;
const ROUNDS: usize = 3;

/// Seconds of a piece of work, until its writes are on the disk.
fn seconds(work: impl FnOnce()) -> f64 {
    let sync = || Command::new("sync").status().unwrap();
    sync();
    let begun = Instant::now();
    work();
    sync();
    begun.elapsed().as_secs_f64()
}

fn run(command: &mut Command) {
    assert!(command.stdout(Stdio::null()).status().unwrap().success(), "{command:?}");
}

fn back_up(server: &Server, folder: &Path) {
    run(Command::new(node_program())
        .args(["--quiet", "backup", "create", "ours", "--recovery-key-file", "key", "--ticket"])
        .arg(server.folder.path().join("cluster-ticket.txt"))
        .current_dir(folder));
}

fn restore(folder: &Path) {
    let mut node = Command::new(node_program())
        .arg("start")
        .args([
            "--http-port",
            "0",
            "--data-dir",
            "node",
            "--restore",
            "ours",
            "--recovery-key-file",
            "key",
        ])
        .current_dir(folder)
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    while !folder.join("node/cluster-ticket.txt").exists() {
        assert!(node.try_wait().unwrap().is_none(), "the restore has failed");
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
    node.kill().and_then(|()| node.wait()).unwrap();
}

/// 2 GB that cannot be compressed. The result is the time of a backup and its restore.
pub(crate) fn first(_: &Plan) -> Outcome {
    let server = Server::ours();
    let files = tempfile::tempdir().unwrap();
    let agent = ureq::Agent::new_with_defaults();
    let mut body = vec![0; FILE_BYTES];
    server.make_bucket();
    for number in 0..FILES {
        blake3::Hasher::new().update(&number.to_le_bytes()).finalize_xof().fill(&mut body);
        server.put(&agent, &number.to_string(), &body);
        std::fs::write(files.path().join(number.to_string()), &body).unwrap();
    }
    let [mut ours, mut base] = [(); 2].map(|()| Series::default());
    let mut parts = [(); 4].map(|()| Series::default());
    for _ in 0..ROUNDS {
        let folder = tempfile::tempdir().unwrap();
        let restic = |words: &[&str]| {
            run(Command::new(peer_program("restic"))
                .args(["--repo", "theirs", "--cache-dir", "cache"])
                .args(words)
                .env("RESTIC_PASSWORD", "a")
                .current_dir(&folder));
        };
        restic(&["init"]);
        let times = [
            seconds(|| back_up(&server, folder.path())),
            seconds(|| restore(folder.path())),
            seconds(|| restic(&["backup", "--compression", "off", files.path().to_str().unwrap()])),
            seconds(|| restic(&["restore", "latest", "--target", "files"])),
        ];
        ours.push(times[0] + times[1]);
        base.push(times[2] + times[3]);
        parts.iter_mut().zip(times).for_each(|(part, time)| part.push(time));
    }
    let names = ["our backup", "our restore", "restic backup", "restic restore"];
    let notes =
        names.iter().zip(parts).map(|(name, part)| ((*name).to_owned(), part.median(), "s"));
    Outcome { ours, base, base_name: "restic", unit: "s", n: FILES, notes: notes.collect() }
}

/// 100,000 objects of 1 KiB. The result is the time of a backup that finds no change.
pub(crate) fn unchanged(_: &Plan) -> Outcome {
    let count = 100_000;
    let server = Server::ours();
    let folder = tempfile::tempdir().unwrap();
    server.make_bucket();
    fill(&server, count);
    let [mut ours, mut base, mut written] = [(); 3].map(|()| Series::default());
    base.push(seconds(|| back_up(&server, folder.path())));
    for _ in 0..ROUNDS {
        let before = disk_bytes(folder.path());
        ours.push(seconds(|| back_up(&server, folder.path())));
        written.push((disk_bytes(folder.path()) - before) as f64 / 1e6);
    }
    let restored = seconds(|| restore(folder.path()));
    let notes =
        vec![("written".to_owned(), written.median(), "MB"), ("restore".to_owned(), restored, "s")];
    Outcome { ours, base, base_name: "the first backup", unit: "s", n: count as u64, notes }
}
