//! Three nodes, each on a small file system of its own, that fill up together.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use aspen_api::{ErrorCode, Key, KeyValueStore};
use bytes::Bytes;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::TIMING;
use crate::forge::APP;
use crate::forge_cluster::noise;
use crate::git::{Work, token, url};
use crate::http::ask;
use crate::jobs::words;
use crate::lfs::{Objects, oid};
use crate::process::{Node, client, until};
use crate::ran::Ran;
use crate::three::formed;

/// A file system of 80 MiB, mounted until this is dropped.
pub(crate) struct SmallDisk(PathBuf);

impl SmallDisk {
    pub(crate) fn mount(path: PathBuf) -> Self {
        std::fs::create_dir(&path).unwrap();
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=80m", "tmpfs"]).arg(&path);
        assert!(
            mount.status().unwrap().success(),
            "this test may not mount: run `cargo xtask test full-disk`"
        );
        Self(path)
    }

    /// Takes the last free byte.
    pub(crate) fn fill(&self) {
        let mut file = std::fs::File::create(self.0.join("of another program")).unwrap();
        while file.write(&[1; 4096]).is_ok() {}
    }

    /// Gives back what [`Self::fill`] has taken.
    pub(crate) fn free(&self) {
        std::fs::remove_file(self.0.join("of another program")).unwrap();
    }

    pub(crate) fn grow(&self, mib: u32) {
        let mut mount = Command::new("mount");
        mount.args(["-o", &format!("remount,size={mib}m")]).arg(&self.0);
        assert!(mount.status().unwrap().success());
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

fn restart(path: &Path) -> Node {
    Node::start(path, &TIMING).unwrap_or_else(|(_, log)| panic!("{log}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "cargo xtask test full-disk"]
async fn nodes_that_filled_up_together_start_and_write_again_once_half_is_deleted() {
    let folder = TempDir::new().unwrap();
    let disks = ["1", "2", "3"].map(|name| SmallDisk::mount(folder.path().join(name)));
    let nodes = formed(&folder);
    let writer = client(&disks[0].0);
    let value = Bytes::from(vec![7; 64 << 10]);
    let mut count = 0;
    let refused = loop {
        let key = Key::new(format!("{}/{count:04}", ["even", "odd"][count % 2])).unwrap();
        match writer.set(key, value.clone()).await {
            Ok(_) => count += 1,
            Err(error) => break error,
        }
    };
    assert_eq!(refused.code, ErrorCode::DiskFull, "{refused}");
    assert!(refused.message.contains("aspen kv rm"), "{refused}");
    assert!(count > 300, "{count} values of 64 KiB on 80 MiB");
    until("a node that says why it takes no writes", || {
        let mut listeners = nodes.iter().map(|node| ask(&node.field("http"), "/writablez"));
        listeners
            .any(|answer| answer.contains("503") && answer.contains("almost full"))
            .then_some(())
    });

    disks.iter().for_each(SmallDisk::fill);
    nodes.into_iter().for_each(Node::kill);
    let nodes = disks.each_ref().map(|disk| restart(&disk.0));
    let cli = Cli::of(&nodes[0]);
    until("the deletion of one half", || {
        let ran = cli.run(&["kv", "rm", "even/", "--prefix", "--yes"]);
        (ran.code == 0).then_some(())
    });
    until("a write", || (cli.run(&["kv", "set", "after", "1"]).code == 0).then_some(()));
    let kept = cli.json(&["kv", "count", "odd/"]).json();
    assert_eq!(kept["count"], count / 2, "{kept}");
}

#[test]
#[ignore = "cargo xtask test full-disk"]
fn pushes_leave_space_for_the_store_and_lose_nothing_on_a_full_disk() {
    let folder = TempDir::new().unwrap();
    let disk = SmallDisk::mount(folder.path().join("1"));
    let node = restart(&disk.0);
    let cli = Cli::of(&node);
    cli.json(&["repo", "create", APP]).json();
    let url = url(&node, APP, &token(&node, "alice", &["repo-write:"]));
    let work = Work::init(&folder, "work", &url);
    let mut stored = String::new();
    for round in 0.. {
        let commit = work.commit("noise", noise(round, 3 << 20));
        let pushed = work.run(&["push", "origin", "main"]);
        if pushed.code != 0 {
            assert!(pushed.stderr.contains("almost full"), "{}", pushed.stderr);
            break;
        }
        stored = commit;
    }
    cli.json(&["kv", "set", "still", "writable"]).json();

    disk.fill();
    work.refused(&["push", "origin", "main"]);
    assert_eq!(Work::clone(&folder, "full", &[&url]).git(&["rev-parse", "HEAD"]), stored);
    disk.free();
    // Building a cache needs more space than the cache takes afterwards.
    disk.grow(160);
    std::fs::remove_dir_all(disk.0.join("forge")).unwrap();
    assert_eq!(Work::clone(&folder, "cold", &[&url]).git(&["rev-parse", "HEAD"]), stored);
}

#[test]
#[ignore = "cargo xtask test full-disk"]
fn a_team_that_fills_its_quota_of_blobs_leaves_space_for_others() {
    let folder = TempDir::new().unwrap();
    let disk = SmallDisk::mount(folder.path().join("1"));
    disk.grow(240);
    let flags = [&TIMING[..], &["--enable-token-auth", "--s3-port", "0"]].concat();
    let node = Node::start(&disk.0, &flags).unwrap_or_else(|(_, log)| panic!("{log}"));
    let cli = Cli::of(&node);
    // Each upload has a new token and a new identity.
    let put = |team, round| {
        let token = token(&node, team, &["job:a."]);
        let args = ["--token", &token, "blob", "put", "-", "--name", "f"];
        cli.run_with(&args, &noise(round, 3 << 20))
    };
    let refused = (1..).map(|round| put("shop", round)).find(|ran| ran.code != 0).unwrap();
    assert!(refused.stderr.contains("the team shop would exceed its quota"), "{}", refused.stderr);
    let said = crate::blob_quotas::put_object(&node, "shop", 5 << 20);
    assert!(said.contains("QuotaExceeded"), "{said}");
    cli.json(&["repo", "create", APP]).json();
    let lfs = |team| {
        let objects = Objects::of(&node, APP, &token(&node, team, &["repo-write:"]));
        objects.batch("upload", &oid(b""), 1 << 30).1.to_string()
    };
    // The disk's usage varies a little, so the quota may have space for a piece again.
    let mut said = (2_000..2_010).map(|round| (put("shop", round), lfs("shop")).1);
    assert!(said.any(|said| said.contains("the team shop would exceed its quota")));
    assert_eq!(put("other", 1_000).code, 0);
    assert!(lfs("third").contains("href"), "the node may have most pieces of a large object");
}

#[test]
#[ignore = "cargo xtask test full-disk"]
fn restarts_take_no_space() {
    let folder = TempDir::new().unwrap();
    let disk = SmallDisk::mount(folder.path().join("1"));
    let free_after_a_write = || {
        let node = restart(&disk.0);
        until("a write", || (Cli::of(&node).run(&words("kv set a 1")).code == 0).then_some(()));
        node.kill();
        aspen_cluster::disk::DiskUsage::of(&disk.0).unwrap().available_bytes
    };
    let [first, .., last] = [(); 4].map(|()| free_after_a_write());
    assert!(first < last + (1 << 20), "{first} bytes were free, and now {last}");
}

#[test]
#[ignore = "cargo xtask test full-disk"]
fn logs_use_the_quota_of_their_team_and_give_it_back() {
    let folder = TempDir::new().unwrap();
    let disk = SmallDisk::mount(folder.path().join("1"));
    disk.grow(240);
    let flags = [&TIMING[..], &["--enable-token-auth"]].concat();
    let node = Node::start(&disk.0, &flags).unwrap_or_else(|(_, log)| panic!("{log}"));
    let cli = Cli::of(&node);
    let [shop, other] = ["shop", "other"].map(|team| token(&node, team, &["log-full:", "job:a."]));
    let run = |token: &str, line: &str, input: &[u8]| {
        cli.run_with(&[&["--token", token], &words(line)[..]].concat(), input)
    };
    let events = [vec![b'e'; 1 << 20], vec![b'\n']].concat().repeat(2);
    let is_refused =
        |ran: &Ran| ran.code != 0 && ran.stderr.contains("the team shop would exceed its quota");
    let mut appends = (0..200).map(|_| run(&shop, "log append a", &events));
    let refused = appends.find(|ran| ran.code != 0).unwrap();
    assert!(is_refused(&refused), "{}", refused.stderr);
    assert!(is_refused(&run(&shop, "log create b", b"")), "a further log has no further share");
    let blob = run(&shop, "blob put - --name f", &noise(1, 5 << 20));
    assert!(blob.stderr.contains("the team shop would exceed its quota"), "{}", blob.stderr);

    assert_eq!(run(&other, "log append c", &events).code, 0);
    assert_eq!(run(&other, "blob put - --name g", &noise(2, 3 << 20)).code, 0);
    assert_eq!(run(&shop, "log rm a --yes", b"").code, 0);
    until("the quota is free again", || {
        (run(&shop, "log append b", &events).code == 0).then_some(())
    });
}

#[test]
#[ignore = "cargo xtask test full-disk"]
fn a_team_that_fills_its_quota_of_the_store_leaves_space_for_others() {
    let folder = TempDir::new().unwrap();
    let disk = SmallDisk::mount(folder.path().join("1"));
    disk.grow(240);
    let flags = [&TIMING[..], &["--enable-token-auth"]].concat();
    let node = Node::start(&disk.0, &flags).unwrap_or_else(|(_, log)| panic!("{log}"));
    let cli = Cli::of(&node);
    let [shop, other] = ["shop", "other"].map(|team| token(&node, team, &["full:"]));
    let run = |token: &str, args: &[&str], input: &[u8]| {
        cli.run_with(&[&["--token", token], args].concat(), input)
    };
    let set = |token: &str, at: usize| {
        run(token, &["kv", "set", &format!("a/{at}"), "--file", "-"], &noise(at, 500 << 10))
    };
    let refused = (1..).map(|at| set(&shop, at)).find(|ran| ran.code != 0).unwrap();
    let sentence = "the team shop would exceed its quota of the store";
    assert!(refused.stderr.contains(sentence), "{}", refused.stderr);
    let item = "x".repeat(100_000);
    let enqueue = |token: &str| run(token, &["queue", "enqueue", "q", &item], b"");
    let refused = (1..).map(|_| enqueue(&shop)).find(|ran| ran.code != 0).unwrap();
    assert!(refused.stderr.contains(sentence), "{}", refused.stderr);

    assert_eq!([set(&other, 0).code, enqueue(&other).code], [0, 0]);
    assert_eq!(run(&other, &["blob", "put", "-", "--name", "f"], &noise(0, 1 << 20)).code, 0);
    cli.json(&["job", "submit", "t"]).json();
    // The limit sinks while the store writes its files, so a few deleted keys would not always be enough.
    assert_eq!(run(&shop, &["kv", "rm", "a/", "--prefix", "--yes"], b"").code, 0);
    assert_eq!(set(&shop, 1).code, 0);
}
