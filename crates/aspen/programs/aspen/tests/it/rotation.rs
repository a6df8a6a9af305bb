//! The mesh secret of a cluster changes while its members and clients work.

use aspen_api::ClusterTicket;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{join, start};
use crate::process::{ticket, until};
use crate::three::formed;

const UNREACHABLE: i32 = 6;

#[test]
fn old_tickets_work_until_the_change_is_finished() {
    let folder = TempDir::new().unwrap();
    let [first, second, third] = formed(&folder);
    let old = ticket(first.folder());
    let set = |ticket: &ClusterTicket| {
        Cli::with(ticket).run(&["--timeout", "3s", "kv", "set", "a", "b"]).code
    };
    let rotate =
        |flags: &[&str]| Cli::of(&first).json(&[&["cluster", "rotate-secret"], flags].concat());
    let begun = rotate(&[]);
    assert_eq!((begun.code, &begun.json()["without_new"]), (0, &serde_json::json!([])));
    let new = until("a new ticket", || {
        Some(ticket(first.folder())).filter(|new| new.mesh_key != old.mesh_key)
    });
    assert_eq!(new.cluster_id, old.cluster_id);
    assert_eq!((set(&old), set(&new)), (0, 0));
    assert_eq!(rotate(&[]).refusal(), (1, "CONFLICT".to_owned()));
    // A stolen ticket does not become a new one, and brings no node in.
    let thief = Cli::with(&old);
    assert_eq!(thief.run(&["kv", "ls"]).code, 0);
    let entity = format!("{}@127.0.0.1:9", first.field("entity_id"));
    for stays in [
        &["cluster", "ticket"][..],
        &["cluster", "add-learner", "--node-id", "7", "--addr", &entity],
        &["backup", "create", "stolen"],
        &["kv", "set", "_sys:mesh-secret:current", "x"],
    ] {
        assert_eq!(thief.json(stays).refusal().1, "FORBIDDEN", "{stays:?}");
    }

    assert_eq!(rotate(&["--finish"]).code, 0);
    until("the end of the old secret", || (set(&old) == UNREACHABLE).then_some(()));
    assert_eq!(set(&new), 0);
    // A cluster from a backup has another secret, which can change too.
    let backup = folder.path().join("backup");
    let backup = backup.to_str().unwrap();
    assert_eq!(Cli::with(&new).run(&["backup", "create", backup]).code, 0);
    let restored = start(&folder, "restored", &["--restore", backup]);
    let changed = Cli::of(&restored).run(&["cluster", "rotate-secret"]);
    assert_eq!(changed.code, 0, "{}", changed.stderr);
    restored.kill();
    // Members that start again have the new secret in their folders.
    first.kill();
    second.kill();
    let again = ["1", "2"].map(|name| start(&folder, name, &[]));
    until("the cluster after the restarts", || (set(&new) == 0).then_some(()));
    drop((again, third));
}

#[test]
fn nodes_that_join_after_a_change_share_logs_and_keep_an_old_ticket_in_their_settings() {
    let folder = TempDir::new().unwrap();
    let first = start(&folder, "1", &["--node-id", "1"]);
    let cli = Cli::of(&first);
    let change = || {
        let old = ticket(first.folder()).mesh_key;
        for step in [&["cluster", "rotate-secret"][..], &["cluster", "rotate-secret", "--finish"]] {
            let done = Cli::of(&first).run(step);
            assert_eq!(done.code, 0, "{}", done.stderr);
        }
        until("a new ticket", || (ticket(first.folder()).mesh_key != old).then_some(()));
    };
    assert_eq!(cli.run(&["log", "append", "clicks", "a"]).code, 0);
    change();
    let joined = first.folder().join("join-ticket");
    std::fs::copy(first.folder().join("cluster-ticket.txt"), &joined).unwrap();
    let cli = Cli::of(&first);
    let (second, two) = join(&folder, "2", &cli, &first);
    let (third, three) = join(&folder, "3", &cli, &first);
    let two = two.to_string();
    let three = three.to_string();
    assert_eq!(cli.run(&["cluster", "change-membership", "1", &two, &three]).code, 0);
    for node in [&first, &second, &third] {
        let added = Cli::of(node).run(&["log", "append", "clicks", "b"]);
        assert_eq!(added.code, 0, "{}", added.stderr);
        let created = Cli::of(node).run(&["log", "append", &node.field("node_id"), "c"]);
        assert_eq!(created.code, 0, "{}", created.stderr);
    }
    let run = ["daemon", "run", "native:counter", "--input", "clicks", "--output", "totals"];
    let ran = Cli::of(&second).run(&run);
    assert_eq!(ran.code, 0, "{}", ran.stderr);

    change();
    second.kill();
    // Its settings still name the ticket with which it joined.
    let second = start(&folder, "2", &["--ticket", joined.to_str().unwrap()]);
    let set = || Cli::of(&second).run(&["--timeout", "5s", "kv", "set", "a", "b"]);
    until("the restarted member", || (set().code == 0).then_some(()));
    drop(third);
}
