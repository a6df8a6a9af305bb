//! Members that come back at another address.

use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{TIMING, join, start};
use crate::process::{Node, free_udp_port, until};
use crate::three::formed;

/// Stops a node and starts it again at another port.
fn restart_elsewhere(node: Node) -> Node {
    let path = node.folder().to_owned();
    let old = node.field("udp");
    node.stop();
    let port = free_udp_port();
    let node = Node::start(&path, &[&TIMING[..], &["--bind-port", &port]].concat()).unwrap();
    assert_ne!(node.field("udp"), old);
    node
}

#[test]
fn a_node_is_found_by_its_hosts_name_when_its_address_is_wrong() {
    let folder = TempDir::new().unwrap();
    let peer = |node: &Node| {
        let (_, port) =
            node.field("udp").rsplit_once(':').map(|(a, b)| (a.to_owned(), b.to_owned())).unwrap();
        format!("{}@localhost:{port}", node.field("entity_id"))
    };
    let absent = format!("{}@host.invalid:1", "ab".repeat(32));
    let second = start(&folder, "2", &["--cookie", "secret", "--peers", &absent]);
    let first = start(&folder, "1", &["--cookie", "secret", "--peers", &peer(&second)]);
    let cli = Cli::of(&first);
    assert_eq!(cli.run(&["cluster", "init"]).code, 0);
    let id = second.field("node_id");
    let wrong = format!("{}@127.0.0.1:1", second.field("entity_id"));
    let added = cli.run(&["cluster", "add-learner", "--node-id", &id, "--addr", &wrong]);
    assert_eq!(added.code, 0, "{}", added.stderr);
    let of_second = Cli::of(&second);
    until("the learner's state", || (of_second.run(&["kv", "ls"]).code == 0).then_some(()));
}

fn knows(cli: &Cli, node: &Node) -> Option<()> {
    let status = cli.run(&["-v", "cluster", "status"]);
    let is_there =
        |line: &str| ["udp", "entity_id"].iter().all(|it| line.contains(&node.field(it)));
    status.text().lines().any(is_there).then_some(())
}

#[test]
fn members_that_move_are_found_again() {
    let folder = TempDir::new().unwrap();
    let first = start(&folder, "1", &["--node-id", "1"]);
    let cli = Cli::of(&first);
    let (second, two) = join(&folder, "2", &cli, &first);
    let (third, three) = join(&folder, "3", &cli, &first);
    // A learner stands for no election, so nothing else would make it call.
    let second = restart_elsewhere(second);
    until("the learner's new address", || knows(&cli, &second));
    let two = two.to_string();
    let three = three.to_string();
    assert_eq!(cli.run(&["cluster", "change-membership", "1", &two, &three]).code, 0);
    let third = restart_elsewhere(third);
    until("the voter's new address", || knows(&cli, &third));
    let of_second = Cli::of(&second);
    until("the new address at a follower", || knows(&of_second, &third));
    let kept = || std::fs::read_to_string(third.folder().join("address")).unwrap();
    until("the noted address", || (kept().trim() == third.field("udp")).then_some(()));
    // Those that moved must find each other without the one that did not.
    first.kill();
    assert_eq!(of_second.run(&["kv", "set", "k", "v"]).code, 0);
    drop(third);
}

/// Ends all nodes as a loss of power does and starts them at other ports.
fn restart_all(nodes: [Node; 3], ports: [String; 3]) -> [Node; 3] {
    let folders = nodes.map(|node| {
        let folder = node.folder().to_owned();
        node.kill();
        folder
    });
    let mut ports = ports.iter();
    folders.map(|folder| {
        let port = ports.next().unwrap();
        // Consensus has much to say of members that it does not reach, and the test reads none of it: a
        // full pipe would stop the node.
        let flags = [&TIMING[..], &["--bind-port", port]].concat();
        Node::start_with(&folder, "ASPEN_LOG", "info,openraft=off", &flags)
    })
}

/// Waits until every member shows every member where it is now.
fn know_each_other(nodes: &[Node; 3]) {
    for node in nodes {
        let cli = Cli::of(node);
        until("the new addresses", || nodes.iter().all(|n| knows(&cli, n).is_some()).then_some(()));
    }
    let written = Cli::of(&nodes[0]).run(&["kv", "set", "k", "v"]);
    assert_eq!(written.code, 0, "{}", written.stderr);
}

#[test]
fn members_that_take_each_others_addresses_find_each_other() {
    let folder = TempDir::new().unwrap();
    let nodes = formed(&folder);
    let port = |node: &Node| node.field("udp").rsplit_once(':').unwrap().1.to_owned();
    let ports = [port(&nodes[1]), port(&nodes[2]), port(&nodes[0])];
    know_each_other(&restart_all(nodes, ports));
}

#[test]
fn members_that_all_moved_are_each_named_once_to_any_other() {
    let folder = TempDir::new().unwrap();
    let nodes = restart_all(formed(&folder), [(); 3].map(|()| free_udp_port()));
    // The first learns of the third by asking the second, and the third of both.
    for [told, named] in [[0, 1], [1, 2]].map(|pair| pair.map(|at| &nodes[at])) {
        let addr = format!("{}@{}", named.field("entity_id"), named.field("udp"));
        let wrong = ["cluster", "update-peer", "--node-id", "77", "--addr", &addr];
        assert_eq!(Cli::of(told).run(&wrong).code, 1, "it is another member's identity");
        let id = named.field("node_id");
        let ran = Cli::of(told).run(&["cluster", "update-peer", "--node-id", &id, "--addr", &addr]);
        assert_eq!(ran.code, 0, "{}", ran.stderr);
    }
    know_each_other(&nodes);
}
