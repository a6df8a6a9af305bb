//! Tokens outlive the member that signed them, until its key is revoked.

use aspen_auth::{Claims, Token};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{TIMING, join_with, start};
use crate::process::{Node, until};
use crate::ran::Ran;
use crate::tokens::{guarded, issued, key_file};

pub(crate) const GUARD: &str = "--require-token-auth";

/// A token that the key of a node has signed.
pub(crate) fn signed(folder: &TempDir, node: &Node, capability: &str) -> String {
    let create = ["token", "create", "--key-file", &key_file(node), "--capability", capability];
    issued(folder, &Cli::of(node), &create)
}

/// Runs a command with a token, once the node can answer it.
pub(crate) fn with(node: &Node, token: &str, command: &[&str]) -> Ran {
    until("an answer", || {
        let ran = Cli::of(node).json(&[&["--token", token], command].concat());
        (![6, 7].contains(&ran.code)).then_some(ran)
    })
}

/// Asserts that a node refuses a token, and why.
fn assert_refused(node: &Node, token: &str, why: &str) {
    let refused = with(node, token, &["cluster", "status"]);
    assert_eq!(refused.refusal(), (5, "UNAUTHORIZED".into()));
    assert!(refused.stderr.contains(why), "{}", refused.stderr);
}

/// A new token with the dates and sponsors of another one, as a thief with the first node's disk can sign it.
fn backdated(folder: &TempDir, token: &str) -> String {
    let token: Token = std::fs::read_to_string(token).unwrap().trim().parse().unwrap();
    let key =
        net_crypto::load_key_file(&folder.path().join("1/node_key")).unwrap().unwrap().keypair;
    let claims = Claims { nonce: None, ..token.claims().clone() };
    Token::sign(&key, claims).unwrap().to_text().expose().to_owned()
}

/// What `token keys` says of a key.
fn state_of(node: &Node, admin: &str, key: &str) -> Value {
    let listed = with(node, admin, &["token", "keys"]).json();
    let found = listed["items"].as_array().unwrap().iter().find(|one| one["key"] == key);
    found.map_or(Value::Null, |one| one["state"].clone())
}

#[test]
fn tokens_outlive_an_expunged_member_until_its_key_is_revoked() {
    let folder = TempDir::new().unwrap();
    let (first, cli, root) = guarded(&folder);
    let (second, two) = join_with(&folder, "2", &cli, &first, &[GUARD], &["--token", &root]);
    let app = signed(&folder, &first, "full:app/");
    let old_key = first.field("entity_id");
    let bob = issued(&folder, &cli, &["--token", &root, "repo", "token", "bob"]);
    let admin = signed(&folder, &second, "admin");
    let revoke = ["token", "revoke-key", &old_key, "--keep-before", "now", "--yes"];
    assert_eq!(with(&first, &admin, &revoke).refusal(), (1, "CONFLICT".into()), "a member");

    with(&first, &root, &["cluster", "change-membership", &two.to_string()]).json();
    until("the second node to lead alone", || {
        let nodes = with(&second, &admin, &["cluster", "status"]).json()["items"].take();
        (nodes.as_array().unwrap().len() == 1 && nodes[0]["is_leader"] == true).then_some(())
    });
    first.kill();
    let expunged = with(&second, &root, &["cluster", "expunge", "1"]);
    assert_eq!(expunged.code, 0, "{}", expunged.stderr);
    // A restart leaves only what the store has.
    let path = second.folder().to_owned();
    second.kill();
    let second = Node::start(&path, &[&TIMING[..], &[GUARD]].concat()).unwrap();
    with(&second, &app, &["kv", "set", "app/a", "1"]).json();
    with(&second, &bob, &["repo", "ls"]).json();
    assert_eq!(state_of(&second, &root, &old_key), json!("former"));

    assert_eq!(with(&second, &app, &revoke).refusal(), (5, "FORBIDDEN".into()));
    assert_eq!(with(&second, &root, &revoke).refusal(), (1, "CONFLICT".into()), "its own token");
    with(&second, &admin, &revoke).json();
    for token in [&root, &app] {
        assert_refused(&second, token, "revoked");
    }
    assert_eq!(state_of(&second, &admin, &old_key), json!("revoked"));
    let keys = with(&second, &admin, &["token", "keys"]).json();
    assert_ne!(keys["items"][0]["machine"], "node-1", "a former member keeps its name");

    // The cluster has recorded Bob's token, and no other with the same claims about its age.
    with(&second, &bob, &["repo", "ls"]).json();
    assert_refused(&second, &backdated(&folder, &bob), "does not list");
    let two = two.to_string();
    with(&second, &admin, &["token", "revoke-key", &old_key, "--keep-member", &two, "--yes"])
        .json();
    assert_refused(&second, &bob, "revoked");
    assert_eq!(with(&second, &admin, &["token", "ls"]).json()["count"], 0);
}

#[test]
fn tokens_and_revocations_survive_a_restore_and_new_keys_count_only_in_their_cluster() {
    let folder = TempDir::new().unwrap();
    let (first, _, root) = guarded(&folder);
    let app = signed(&folder, &first, "read:app/");
    let revoked = signed(&folder, &first, "admin");
    let backup = folder.path().join("backup").display().to_string();
    with(&first, &root, &["kv", "set", "app/a", "1"]).json();
    with(&first, &root, &["token", "revoke", &revoked]).json();
    let issue =
        |name| issued(&folder, &Cli::of(&first), &["--token", &root, "repo", "token", name]);
    let earlier = issue("earlier");
    with(&first, &root, &["backup", "create", &backup]).json();
    let later = issue("later");

    let [one, other] = ["2", "3"].map(|name| start(&folder, name, &[GUARD, "--restore", &backup]));
    for node in [&one, &other] {
        assert_eq!(with(node, &app, &["kv", "get", "app/a"]).json()["value"], "1");
        assert_eq!(state_of(node, &root, &node.field("entity_id")), json!("member"));
        assert_refused(node, &revoked, "revoked");
        with(node, &earlier, &["repo", "ls"]).json();
        assert_refused(node, &later, "does not list");
    }
    let new = signed(&folder, &one, "admin");
    assert_refused(&first, &new, "not trusted");
    assert_refused(&other, &new, "not trusted");
    with(&one, &new, &["token", "revoke-key", &first.field("entity_id"), "--yes"]).json();
    assert_refused(&one, &root, "revoked");
    with(&other, &root, &["cluster", "status"]).json();
}
