//! No single member opens a cluster that requires tokens.

use std::fs;

use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{join, join_with, start};
use crate::folders::copy;
use crate::process::{Node, ticket, ticket_path, until};
use crate::token_keys::{GUARD, signed, with};
use crate::tokens::guarded;

const OPEN: &str = "--require-token-auth=false";

/// What a node says when it does not start.
fn refusal(folder: &TempDir, name: &str, flags: &[&str]) -> String {
    Node::start(&folder.path().join(name), flags).map(drop).unwrap_err().1
}

/// What `add-learner` says about a new node with these flags.
fn add(folder: &TempDir, name: &str, (member, token): (&Node, &str), flags: &[&str]) -> String {
    let ticket = ticket_path(member.folder());
    let mut node = start(folder, name, &[&["--ticket", ticket.to_str().unwrap()], flags].concat());
    let advice = node.next_line();
    let id = node.field("node_id");
    let addr = advice.split('\'').nth(1).unwrap();
    with(member, token, &["cluster", "add-learner", "--node-id", &id, "--addr", addr]).stderr
}

#[test]
fn no_member_of_a_guarded_cluster_runs_without_tokens() {
    let folder = TempDir::new().unwrap();
    let (first, _, root) = guarded(&folder);
    assert!(add(&folder, "2", (&first, &root), &[]).contains("Restart it with"));
    let removed = with(&first, &root, &["kv", "rm", "_sys:token-rule/required"]);
    assert_eq!(removed.refusal(), (5, "FORBIDDEN".into()));
    first.kill();
    for flags in [&[][..], &[OPEN], &["--enable-token-auth", OPEN]] {
        assert!(refusal(&folder, "1", flags).contains("has run with the flag before"));
    }
    fs::remove_file(folder.path().join("1/requires_tokens")).unwrap();
    assert!(refusal(&folder, "1", &[OPEN]).contains("its cluster requires tokens"));
    start(&folder, "1", &[GUARD]);
}

#[test]
fn one_guarded_member_binds_an_open_leader_and_its_backups() {
    let folder = TempDir::new().unwrap();
    let first = start(&folder, "1", &[]);
    let cli = Cli::of(&first);
    let admin = signed(&folder, &first, "admin");
    assert!(add(&folder, "3", (&first, &admin), &[GUARD]).contains("this cluster does not"));

    join(&folder, "2", &cli, &first).0.kill();
    let second = start(&folder, "2", &[GUARD]);
    until("a report of the open member", || {
        let health = cli.run(&["cluster", "health"]);
        health.text().contains("open to clients without a token").then_some(())
    });
    second.kill();
    assert!(add(&folder, "4", (&first, &admin), &[]).contains("Restart it with"));
    let backup = folder.path().join("backup").display().to_string();
    cli.json(&["backup", "create", &backup]).json();
    first.stop();
    assert!(refusal(&folder, "1", &[]).contains("its cluster requires tokens"));
    assert!(refusal(&folder, "new", &["--restore", &backup]).contains("required tokens"));

    // Only a restore gives an open cluster again.
    start(&folder, "new", &["--restore", &backup, OPEN]).kill();
    let new = start(&folder, "new", &[]);
    until("a leader", || (Cli::of(&new).run(&["kv", "set", "k", "v"]).code == 0).then_some(()));
    join(&folder, "5", &Cli::of(&new), &new);
}

#[test]
fn health_names_a_member_that_was_down_until_it_starts_with_tokens() {
    let folder = TempDir::new().unwrap();
    let first = start(&folder, "1", &[]);
    let cli = Cli::of(&first);
    let admin = signed(&folder, &first, "admin");
    let (second, _) = join(&folder, "2", &cli, &first);
    until("the learner's own log to list it", || {
        let members = ticket(second.folder()).peers().len();
        (members == 2 && cli.run(&["cluster", "health"]).code == 0).then_some(())
    });
    second.stop();
    first.stop();

    // A start that fails decides nothing.
    refusal(&folder, "1", &[GUARD, "--output-root-token", "/proc/none/root.token"]);
    start(&folder, "1", &[]).stop();
    let first = start(&folder, "1", &[GUARD]);
    let is_open = || {
        let health = Cli::of(&first).run(&["--token", &admin, "cluster", "health"]);
        health.text().contains("open to clients without a token")
    };
    until("a report of the member that is down", || is_open().then_some(()));
    assert!(refusal(&folder, "2", &[]).contains("its cluster requires tokens"));
    let _second = start(&folder, "2", &[GUARD]);
    until("the end of the report", || (!is_open()).then_some(()));
}

#[test]
fn a_copy_from_before_the_rule_is_refused_by_a_voter_that_never_met_it() {
    let folder = TempDir::new().unwrap();
    let first = start(&folder, "1", &[]);
    let cli = Cli::of(&first);
    let admin = signed(&folder, &first, "admin");
    let (second, second_id) = join(&folder, "2", &cli, &first);
    let address = second.field("udp");
    let old = folder.path().join("old");
    until("the learner's own log to list it", || {
        (ticket(second.folder()).peers().len() == 2).then_some(())
    });
    second.stop();
    copy(&folder.path().join("2"), &old, "");
    first.stop();
    let first = start(&folder, "1", &[GUARD]);
    let second = start(&folder, "2", &[GUARD]);
    until("both members to be guarded", || {
        let rows = Cli::of(&first).run(&["--token", &admin, "kv", "ls", "_sys:token-rule/member/"]);
        (rows.text().matches("/member/").count() == 2).then_some(())
    });
    second.stop();

    let cli = Cli::of(&first);
    let options = ["--token", &admin];
    let (_third, third_id) = join_with(&folder, "3", &cli, &first, &[GUARD], &options);
    let voters = [&first.field("node_id"), &second_id.to_string(), &third_id.to_string()];
    with(&first, &admin, &["cluster", "change-membership", voters[0], voters[1], voters[2]]).json();
    first.stop();
    let started = Node::start(&old, &["--bind-port", address.rsplit(':').next().unwrap()]);
    let (_, said) = started.map_or_else(|end| end, Node::wait);
    assert!(said.contains("older data folder") && !said.contains("requires tokens now"), "{said}");
}
