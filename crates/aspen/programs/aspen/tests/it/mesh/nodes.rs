//! Three nodes, of which each was told of one other.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use tempfile::TempDir;

use crate::mesh::program::{
    Running, answer, command, document, get, run, until, wait_until_healthy,
};

#[test]
fn nodes_find_each_other_and_are_measured_also_through_a_third() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let first = Running::start(folder, "first", None);
    let second = Running::start(folder, "second", Some(&first));
    let third = Running::start(folder, "third", Some(&second));
    let knows_all = |found: &serde_json::Value| found.as_array().unwrap().len() == 3;
    until(folder, &["--node", "first", "mesh", "graph"], knows_all);
    let routes = answer(folder, &["--node", "first", "mesh", "route", "ls"]);
    assert_eq!(routes.as_array().unwrap().len(), 2);
    // An id may be cut short.
    let ping =
        answer(folder, &["--node", "first", "mesh", "ping", &third.node[..8], "--count", "2"]);
    assert_eq!((&ping["received"], &ping["node"]), (&2.into(), &third.node.clone().into()));
    let via =
        ["--node", "first", "mesh", "ping", &third.node, "--via", &second.node, "--count", "2"];
    assert_eq!(answer(folder, &via)["received"], 2);
    wait_until_healthy(folder, &["--node", &second.address]);
    let bench =
        answer(folder, &["--node", "first", "mesh", "bench", &third.node, "--time", "50ms"]);
    assert!(bench["calls_per_s"].as_u64().unwrap() > 0);
}

#[test]
#[ignore = "cargo xtask test networks"]
fn nodes_on_one_network_find_each_other_untold() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    assert!(takes_multicast(), "no network of this machine takes multicast");
    let _first = Running::start_at(folder, "first", "0.0.0.0:0", None);
    let _second = Running::start_at(folder, "second", "0.0.0.0:0", None);
    let knows_both = |found: &serde_json::Value| found.as_array().unwrap().len() == 2;
    until(folder, &["--node", "first", "mesh", "graph"], knows_both);
}

#[test]
fn an_identity_has_one_node_and_one_that_was_killed_is_not_asked() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let code = |args: &[&str]| run(folder, args).status.code().unwrap();
    let first = Running::start(folder, "default", None);
    let other = Running::start(folder, "other", None);
    assert_eq!(code(&["mesh", "start", "--listen", "127.0.0.1:0"]), 4);
    assert_eq!(answer(folder, &["mesh", "status"])["node"], first.node);
    drop(first);
    assert_eq!(code(&["--node", "default", "mesh", "status"]), 6);
    // Nor is another one in its place, unless it ended by itself.
    assert_eq!(code(&["mesh", "status"]), 6);
    assert_eq!(answer(folder, &["--node", "other", "mesh", "status"])["node"], other.node);
    Running::start(folder, "default", None);
}

#[test]
fn a_node_ends_cleanly_when_its_terminal_closes() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = command(folder.path(), &["mesh", "start", "--listen", "127.0.0.1:0"]);
    assert_eq!(Running::spawn(&mut command).end("-HUP"), Some(0));
}

#[test]
fn an_identity_is_shown_and_is_removed_unless_a_node_runs_as_it() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let code = |args: &[&str]| run(folder, args).status.code().unwrap();
    let node = Running::start(folder, "first", None);
    let show = ["mesh", "identity", "show", "first"];
    let shown = answer(folder, &show);
    assert_eq!((&shown["node"], &shown["running"]), (&node.node.clone().into(), &true.into()));
    let file = std::path::PathBuf::from(shown["file"].as_str().unwrap());
    let remove = ["mesh", "identity", "rm", "first", "--yes"];
    assert_eq!(code(&remove), 5);
    drop(node);
    assert_eq!(answer(folder, &show)["running"], false);
    assert_eq!(code(&remove[..4]), 2, "there is no terminal to ask at");
    assert!(file.exists());
    assert_eq!(answer(folder, &remove)["node"], shown["node"]);
    assert!(!file.exists());
    assert_eq!((code(&show), code(&remove)), (3, 3));
    fs::write(&file, "damaged").unwrap();
    assert!(answer(folder, &["mesh", "identity", "ls"])[0]["error"].is_string());
    assert_eq!((code(&show), code(&remove), file.exists()), (1, 0, false));
}

#[test]
fn a_node_serves_what_it_counts_on_loopback_unless_told_otherwise() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let start = |identity: &str, address: &str| {
        let start = ["--identity", identity, "mesh", "start", "--listen", "127.0.0.1:0"];
        Running::spawn(&mut command(folder, &[&start[..], &["--metrics", address]].concat()))
    };
    for (identity, address, ip) in
        [("first", "0", "127.0.0.1"), ("second", "127.0.0.2:0", "127.0.0.2")]
    {
        let node = start(identity, address);
        let url = node.metrics.as_ref().unwrap();
        assert!(url.starts_with(&format!("http://{ip}:")), "{url}");
        let answer = get(url, "/metrics");
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
        assert!(answer.contains("\nnet_packets_total{dir=\"in\"} "), "{answer}");
    }
    let refused = ["mesh", "start", "--listen", "127.0.0.1:0", "--metrics", "127.0.0.1"];
    assert_eq!(run(folder, &refused).status.code(), Some(2));
    assert_eq!(run(folder, &["mesh", "status"]).status.code(), Some(6));
}

#[test]
fn completions_need_no_node() {
    for shell in ["bash", "zsh", "fish", "powershell", "elvish"] {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_aspen"));
        let completions =
            document(&command.args(["--json", "completions", shell]).output().unwrap().stdout);
        assert!(completions["script"].as_str().unwrap().contains("rotate"), "{shell}");
    }
}

#[test]
fn a_node_that_starts_again_at_another_port_finds_its_peers() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let first = Running::start(folder, "first", None);
    let second = Running::start(folder, "second", Some(&first));
    let kept = folder.join("peers/first");
    until(folder, &["--node", "first", "mesh", "status"], |_| kept.exists());
    drop(first);
    let _first = Running::start(folder, "first", None);
    let has_peer = |peers: &serde_json::Value| peers[0]["node"] == second.node;
    until(folder, &["--node", "first", "mesh", "peer", "ls"], has_peer);
}

#[test]
fn a_node_that_reaches_none_that_it_joins_is_not_well_and_counts_no_one_who_asks() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let first = Running::start(folder, "first", None);
    let other_secret = ["--secret-file", folder.join("other").to_str().unwrap()].map(str::to_owned);
    let ask = |args: &[&str]| {
        let mut all: Vec<&str> = other_secret.iter().map(String::as_str).collect();
        all.extend(args);
        run(folder, &all)
    };
    fs::write(folder.join("other"), "another secret").unwrap();
    let mut start = vec!["--secret-file", &other_secret[1], "--identity", "second"];
    start.extend(["mesh", "start", "--listen", "127.0.0.1:0", "--join", &first.address]);
    let _second = Running::spawn(&mut command(folder, &start));
    let health = ask(&["--node", "second", "mesh", "health"]);
    assert_eq!(health.status.code(), Some(1));
    let health: serde_json::Value = serde_json::from_slice(&health.stdout).unwrap();
    assert!(health["faults"].to_string().contains(&first.address), "{health}");
    assert_eq!(health["nodes"].as_array().unwrap().len(), 1);
    wait_until_healthy(folder, &["--node", "first"]);
}

#[test]
fn a_secret_is_made_by_a_node_alone_and_told_when_others_can_read_it() {
    let folder = tempfile::tempdir().unwrap();
    let nodes = folder.path().join("nodes");
    let other = folder.path().join("other");
    let node = Running::start(&nodes, "default", None);
    assert_eq!(
        run(&other, &["--node", &node.address, "mesh", "peer", "ls"]).status.code(),
        Some(3)
    );
    assert!(!other.join("secret").exists());
    let warning = || {
        let output = crate::mesh::program::text_command(&nodes)
            .args(["mesh", "peer", "ls"])
            .output()
            .unwrap();
        String::from_utf8(output.stderr).unwrap()
    };
    assert_eq!(warning(), "");
    let secret = nodes.join("secret");
    fs::set_permissions(&secret, Permissions::from_mode(0o644)).unwrap();
    assert!(warning().contains(&format!("chmod 600 {}", secret.display())));
}

/// Whether a socket can join a group on the network of the default route.
/// A machine with its own copy of the mesh secret.
fn machine(folder: &Path, secret: &Path) -> TempDir {
    let machine = tempfile::tempdir_in(folder).unwrap();
    fs::copy(secret, machine.path().join("secret")).unwrap();
    machine
}

#[test]
fn a_mesh_changes_its_secret_and_excludes_a_machine() {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path().join("home");
    let first = Running::start(&home, "first", None);
    let secret = home.join("secret");
    let [friend, stolen] = [(); 2].map(|()| machine(folder.path(), &secret));
    let second = Running::start(friend.path(), "second", Some(&first));
    let third = Running::start(stolen.path(), "third", Some(&first));
    let knows = |folder: &Path, count: usize| {
        let peers = |found: &serde_json::Value| found.as_array().unwrap().len() == count;
        until(folder, &["mesh", "peer", "ls"], peers);
    };
    knows(&home, 2);
    assert_eq!(run(&home, &["mesh", "secret", "rotate", "--finish"]).status.code(), Some(3));
    assert_eq!(answer(&home, &["mesh", "secret", "rotate"])["accepts_old"], true);
    assert_eq!(run(&home, &["mesh", "secret", "rotate"]).status.code(), Some(4));
    fs::copy(&secret, friend.path().join("secret")).unwrap();
    knows(&home, 2);
    // The other nodes are named too, until they have shown the new secret. Each call waits a while for that.
    let refusal =
        || String::from_utf8(run(&home, &["mesh", "secret", "rotate", "--finish"]).stderr).unwrap();
    let names = |text: &str, node: &Running| text.contains(&format!("/{}", &node.node[..4]));
    let is_settled = |text: &String| !names(text, &first) && !names(text, &second);
    let text = std::iter::repeat_with(refusal).take(10).find(is_settled);
    assert!(text.as_ref().is_some_and(|text| names(text, &third)), "{text:?}");
    for folder in [&home, friend.path()] {
        answer(folder, &["mesh", "secret", "rotate", "--finish", "--force"]);
    }
    knows(&home, 1);
    assert_eq!(answer(&home, &["mesh", "peer", "ls"])[0]["node"], second.node);
    // Nodes that start again find each other with the new secret.
    drop(second);
    let _second = Running::start(friend.path(), "second", Some(&first));
    knows(friend.path(), 1);
}

fn takes_multicast() -> bool {
    let any = std::net::Ipv4Addr::UNSPECIFIED;
    let socket = std::net::UdpSocket::bind((any, 0)).unwrap();
    socket.join_multicast_v4(&[239, 255, 77, 66].into(), &any).is_ok()
}

#[test]
fn scenario_29_identities_are_kept_and_failures_have_codes_of_their_own() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let code = |args: &[&str]| run(folder, args).status.code().unwrap();
    let made = answer(folder, &["mesh", "identity", "create", "a"]);
    assert_eq!(code(&["mesh", "identity", "create", "a"]), 4);
    assert_eq!(answer(folder, &["mesh", "identity", "ls"])[0], made);
    let rotated = answer(folder, &["mesh", "identity", "rotate", "a"]);
    assert_ne!(rotated["identity"], made["identity"]);
    assert_eq!(answer(folder, &["mesh", "identity", "ls"]).as_array().unwrap().len(), 1);
    assert_eq!(code(&["mesh", "identity", "rotate", "b"]), 3);
    assert_eq!(code(&["mesh", "identity", "create", "../b"]), 2);
    assert_eq!(code(&["mesh", "peer", "ls"]), 6);
    assert_eq!(code(&["--node", "nonsense@", "mesh", "peer", "ls"]), 2);
    assert_eq!(code(&["--context", "none", "mesh", "peer", "ls"]), 2);
    let no_port = format!("{}@localhost:99999", made["identity"].as_str().unwrap());
    for args in [
        &["mesh", "ping", "a", "--count", "0"][..],
        &["mesh", "bench", "a", "--time", "0s"],
        &["none"],
        &["mesh", "start", "--join", &no_port],
        &["mesh", "start", "--listen", "127.0.0.1:0", "--heartbeat", "1ms"],
        &["mesh", "start", "--public-addr", "0.0.0.0:4646"],
    ] {
        let refused = run(folder, args);
        let error: serde_json::Value = serde_json::from_slice(&refused.stderr).unwrap();
        assert_eq!((refused.status.code(), &error["code"]), (Some(2), &"USAGE".into()), "{args:?}");
    }
    fs::write(folder.join("config.toml"), "identity = \"a\"\nnode = \"b\"\n").unwrap();
    let error = run(folder, &["mesh", "peer", "ls"]);
    assert!(String::from_utf8_lossy(&error.stderr).contains("no node is running"));
}
