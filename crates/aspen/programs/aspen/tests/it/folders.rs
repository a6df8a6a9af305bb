//! Data folders that are not what their node promised with: each is refused, with what is wrong and the
//! way out, and nothing that was acknowledged is lost.

use std::fs;
use std::path::Path;

use net_types::EntityId;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{TIMING, only, start};
use crate::process::{Node, free_udp_port, until};
use crate::three::formed;

/// What a node says that does not start on a folder.
fn refusal(folder: &Path, flags: &[&str]) -> String {
    let Err((status, log)) = Node::start(folder, &[&TIMING[..], flags].concat()) else {
        panic!("it starts on {}", folder.display())
    };
    assert_eq!(status.code(), Some(1), "{log}");
    assert!(!log.contains("panicked"), "{log}");
    log
}

/// Copies a folder, or the files and folders in it whose names begin with `prefix`.
pub(crate) fn copy(from: &Path, to: &Path, prefix: &str) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let (path, name) = entry.map(|entry| (entry.path(), entry.file_name())).unwrap();
        if !name.to_str().unwrap().starts_with(prefix) {
            continue;
        }
        if path.is_dir() {
            copy(&path, &to.join(name), "");
        } else {
            fs::copy(&path, to.join(name)).unwrap();
        }
    }
}

fn put(cli: &Cli, prefix: &str, count: usize) {
    let pairs: Vec<_> = (0..count).map(|n| format!("{prefix}{n}=v")).collect();
    let words = ["kv", "batch-write"].into_iter().chain(pairs.iter().map(String::as_str));
    let ran = cli.run(&words.collect::<Vec<_>>());
    assert_eq!(ran.code, 0, "{}", ran.stderr);
}

fn count(cli: &Cli, prefix: &str) -> u64 {
    cli.json(&["kv", "ls", prefix, "--limit", "1000"]).json()["count"].as_u64().unwrap()
}

#[test]
fn a_voter_that_lost_its_log_does_not_vote_acknowledged_writes_away() {
    let folder = TempDir::new().unwrap();
    let [first, second, third] = formed(&folder);
    let cli = Cli::of(&first);
    let paths = [&first, &second, &third].map(|node| node.folder().to_owned());
    third.stop();
    put(&cli, "app/", 30);
    first.kill();
    second.kill();
    let log = paths[1].join("log");
    let away = folder.path().join("away");
    fs::rename(&log, &away).unwrap();
    let _third = Node::start(&paths[2], &TIMING).unwrap();
    for _ in 0..2 {
        let said = refusal(&paths[1], &[]);
        assert!(
            said.contains("the log has no files") && said.contains("cluster expunge"),
            "{said}"
        );
    }
    fs::remove_dir_all(&log).unwrap();
    fs::rename(&away, &log).unwrap();
    let _second = Node::start(&paths[1], &TIMING).unwrap();
    until("the writes that were acknowledged", || {
        let ran = cli.json(&["--timeout", "2s", "kv", "count", "app/"]);
        (ran.code == 0).then(|| assert_eq!(ran.document()["count"], 30))
    });
}

#[test]
fn a_voter_that_kept_only_its_key_is_refused_before_it_follows_or_votes() {
    for has_leader in [true, false] {
        let folder = TempDir::new().unwrap();
        let [mut first, second, third] = formed(&folder);
        let cli = Cli::of(&first);
        let id = second.field("node_id");
        let paths = [&first, &second, &third].map(|node| node.folder().to_owned());
        let port = second.field("udp").rsplit(':').next().unwrap().to_owned();
        third.stop();
        second.kill();
        let _third = has_leader.then(|| {
            let third = Node::start(&paths[2], &TIMING).unwrap();
            until("the first node to lead", || {
                cli.run(&["cluster", "transfer-leader", "--to", &first.field("node_id")]);
                let nodes = cli.json(&["cluster", "status"]).document()["items"].take();
                (nodes[0]["is_leader"] == true).then_some(())
            });
            third
        });

        let bare = folder.path().join("bare");
        let ticket = paths[0].join("cluster-ticket.txt");
        copy(&paths[1], &bare, "node_key");
        let flags = ["--node-id", &id, "--bind-port", &port, "--ticket", ticket.to_str().unwrap()];
        for flags in [&["--existing"][..], &[], &flags] {
            assert!(refusal(&bare, flags).contains("only node_key is left"));
        }
        copy(&paths[1], &bare, "node_id");
        let started = Node::start(&bare, &[&TIMING[..], &flags].concat());
        let (_, said) = started.map_or_else(|end| end, Node::wait);
        assert!(said.contains("cluster expunge") && !said.contains("leader=Some"), "{said}");
        assert!(!first.has_ended());
    }
}

#[test]
fn a_folder_that_lacks_a_part_or_has_an_older_one_is_refused() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "node", &[]);
    let path = node.folder().to_owned();
    put(&Cli::of(&node), "a/", 20);
    node.stop();
    let whole = folder.path().join("whole");
    copy(&path, &whole, "");
    let damaged = |change: &dyn Fn(&Path)| {
        fs::remove_dir_all(&path).unwrap();
        copy(&whole, &path, "");
        change(&path);
        refusal(&path, &[])
    };
    let without = |names: &[&str]| {
        damaged(&|path| {
            for name in names {
                if path.join(name).is_dir() {
                    fs::remove_dir_all(path.join(name)).unwrap();
                } else {
                    fs::remove_file(path.join(name)).unwrap();
                }
            }
        })
    };
    for (lost, says) in [
        (&["log"][..], "the log has no files"),
        (&["member"], "the file member is missing"),
        (&["log", "member"], "the file member is missing"),
        (&["log", "member", "address"], "no log that led to it"),
    ] {
        let said = without(lost);
        assert!(said.contains(says) && said.contains("cluster expunge"), "{lost:?}: {said}");
    }

    // The state alone, in the folder of a new node.
    let alone = folder.path().join("alone");
    copy(&whole, &alone, "state");
    let said = refusal(&alone, &[]);
    assert!(said.contains("no log that led to it"), "{said}");

    // What the node wrote since it last started is in newer files.
    fs::remove_dir_all(&path).unwrap();
    copy(&whole, &path, "");
    let node = Node::start(&path, &TIMING).unwrap();
    put(&Cli::of(&node), "b/", 20);
    node.stop();
    fs::remove_dir_all(path.join("log")).unwrap();
    copy(&whole.join("log"), &path.join("log"), "");
    let said = refusal(&path, &[]);
    assert!(said.contains("the log is older than it was"), "{said}");

    fs::remove_dir_all(&path).unwrap();
    copy(&whole, &path, "");
    let node = Node::start(&path, &TIMING).unwrap();
    assert_eq!(count(&Cli::of(&node), "a/"), 20, "the whole folder is as good as before");
}

/// The reasons that a node gives for its health.
fn reasons(node: &Node) -> String {
    Cli::with(&only(node)).json(&["cluster", "health", "--node"]).document()["reasons"].to_string()
}

#[test]
fn a_member_that_comes_back_with_an_older_folder_is_refused_and_named() {
    let folder = TempDir::new().unwrap();
    let [first, second, third] = formed(&folder);
    let cli = Cli::of(&first);
    let path = second.folder().to_owned();
    let id = second.field("node_id");
    second.stop();
    let old = folder.path().join("old");
    copy(&path, &old, "");
    let second = Node::start(&path, &TIMING).unwrap();
    put(&cli, "a/", 30);
    let own = Cli::with(&only(&second));
    until("the member's part in it", || {
        let ran = own.json(&["kv", "ls", "a/", "--consistency", "stale"]);
        (ran.code == 0 && ran.document()["count"] == 30).then_some(())
    });
    second.stop();
    fs::remove_dir_all(&path).unwrap();
    copy(&old, &path, "");
    let (status, said) = Node::start(&path, &TIMING).unwrap().wait();
    assert_eq!(status.code(), Some(1), "{said}");
    assert!(said.contains("older data folder"), "{said}");
    assert!(said.contains(&format!("cluster expunge {id}")), "{said}");
    let named = format!("{id} came back at");
    until("the leader's word of it", || reasons(&first).contains(&named).then_some(()));
    until("another member's word of it", || reasons(&third).contains(&named).then_some(()));
    // Each start of the old folder counts, as one of the newest would.
    for _ in 0..2 {
        let said = refusal(&path, &[]);
        assert!(said.contains("other members have refused it"), "{said}");
    }
    put(&cli, "b/", 30);
}

/// Waits until each node has noted the start of each other one.
fn acquainted(nodes: [&Node; 3]) {
    let entities = nodes.map(|node| node.field("entity_id").parse::<EntityId>().unwrap());
    for node in nodes {
        until("the members' notes of each other", || {
            let notes = fs::read(node.folder().join("member")).unwrap();
            let has = |id: &EntityId| notes.windows(32).any(|bytes| bytes == id.as_bytes());
            entities.iter().all(has).then_some(())
        });
    }
}

/// Starts a copy of a member's folder beside it, which is refused and changes nothing.
fn copy_is_refused(is_copied_while_it_runs: bool) {
    let folder = TempDir::new().unwrap();
    let [first, second, third] = formed(&folder);
    let cli = Cli::of(&first);
    let path = third.folder().to_owned();
    let copied = folder.path().join("copy");
    acquainted([&first, &second, &third]);
    let third = if is_copied_while_it_runs {
        third.while_suspended(|| copy(&path, &copied, ""));
        third
    } else {
        third.stop();
        copy(&path, &copied, "");
        Node::start(&path, &TIMING).unwrap()
    };
    put(&cli, "a/", 10);
    until("the member's health", || {
        (Cli::of(&third).json(&["cluster", "health", "--node"]).code == 0).then_some(())
    });
    let port = free_udp_port();
    let second_self =
        Node::start(&copied, &[&TIMING[..], &["--bind-port", &port]].concat()).unwrap();
    let here = second_self.field("udp");
    let there = third.field("udp");
    let (status, said) = second_self.wait();
    assert_eq!(status.code(), Some(1), "{said}");
    let names_both = |text: &str| text.contains(&here) && text.contains(&there);
    assert!(names_both(&said) && said.contains("a folder of its own"), "{said}");
    for node in [&first, &second, &third] {
        until("both addresses in each member's health", || {
            names_both(&reasons(node)).then_some(())
        });
    }
    put(&cli, "b/", 10);
    let own = Cli::with(&only(&third));
    until("the original's part in what follows", || {
        let ran = own.json(&["kv", "ls", "b/", "--consistency", "stale"]);
        (ran.code == 0 && ran.document()["count"] == 10).then_some(())
    });
}

#[test]
fn a_copy_of_a_stopped_members_folder_does_not_take_its_place() {
    copy_is_refused(false);
}

#[test]
fn a_copy_of_a_running_members_folder_does_not_take_its_place() {
    copy_is_refused(true);
}

#[test]
fn a_copy_of_a_cluster_of_one_is_no_second_cluster() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "node", &[]);
    let copied = folder.path().join("copy");
    node.while_suspended(|| copy(node.folder(), &copied, ""));
    let port = free_udp_port();
    let said = refusal(&copied, &["--bind-port", &port]);
    assert!(said.contains(&node.field("udp")) && said.contains(&port), "{said}");
    let own = node.field("udp");
    node.kill();
    let moved = Node::start(&copied, &[&TIMING[..], &["--bind-port", &port]].concat()).unwrap();
    assert_ne!(moved.field("udp"), own, "it has moved, now that the other is gone");
}

#[test]
fn a_folder_without_a_node_is_refused_where_there_must_be_one() {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("node");
    let said = refusal(&path, &["--existing"]);
    assert!(said.contains("is its disk mounted?") && !path.exists(), "{said}");
    let node = start(&folder, "node", &[]);
    put(&Cli::of(&node), "a/", 3);
    node.stop();
    let away = folder.path().join("away");
    fs::rename(&path, &away).unwrap();
    fs::create_dir(&path).unwrap();
    refusal(&path, &["--existing"]);
    assert_eq!(fs::read_dir(&path).unwrap().count(), 0, "nothing begins on a mount point");
    fs::remove_dir(&path).unwrap();
    fs::rename(&away, &path).unwrap();
    let node = start(&folder, "node", &["--existing"]);
    assert_eq!(count(&Cli::of(&node), "a/"), 3);
}

#[test]
fn a_log_file_that_was_cut_short_is_named_with_the_way_out() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "node", &[]);
    let path = node.folder().to_owned();
    for _ in 0..4 {
        put(&Cli::of(&node), "a/", 10);
    }
    node.kill();
    let newest = fs::read_dir(path.join("log")).unwrap().map(|entry| entry.unwrap().path());
    let newest = newest.filter(|path| path.extension().is_some_and(|e| e == "seg")).max().unwrap();
    fs::File::options().write(true).open(&newest).unwrap().set_len(3_000).unwrap();
    let said = refusal(&path, &[]);
    let name = newest.file_name().unwrap().to_str().unwrap();
    for part in [name, "byte 3000", "at most the entries from", "cluster expunge"] {
        assert!(said.contains(part), "{part}: {said}");
    }
}
