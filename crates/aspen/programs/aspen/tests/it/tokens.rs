//! Nodes that check capability tokens, and the commands that deal with them.

use std::os::unix::fs::PermissionsExt;

use aspen_api::Level;
use serde_json::json;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{join_with, start};
use crate::process::{Node, until};

/// A node that requires tokens, its client, and the file with its root token.
pub(crate) fn guarded(folder: &TempDir) -> (Node, Cli, String) {
    let root = folder.path().join("root.token").display().to_string();
    let flags = ["--node-id", "1", "--require-token-auth", "--output-root-token", &root];
    let node = start(folder, "1", &flags);
    let cli = Cli::of(&node);
    (node, cli, root)
}

pub(crate) fn key_file(node: &Node) -> String {
    node.folder().join("node_key").display().to_string()
}

/// A token as a file that a command takes.
pub(crate) fn issued(folder: &TempDir, cli: &Cli, args: &[&str]) -> String {
    let ran = cli.run(args);
    assert_eq!(ran.code, 0, "{}", ran.stderr);
    let path = folder.path().join(format!("{}.token", blake3::hash(ran.text().as_bytes())));
    std::fs::write(&path, ran.text()).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
    path.display().to_string()
}

#[test]
fn a_token_for_keys_opens_blobs_by_their_hash_and_no_more() {
    let folder = TempDir::new().unwrap();
    let (node, cli, root) = guarded(&folder);
    let issue = |capability: &str| {
        let key = key_file(&node);
        let generate = ["token", "create", "--capability", capability, "--key-file", &key];
        issued(&folder, &cli, &generate)
    };
    let reader = issue("read:app/");
    let writer = issue("write:app/");
    let run = |token: &str, args: &[&str]| {
        let args: Vec<_> = ["--token", token].iter().chain(args).copied().collect();
        cli.run_with(&args, b"film")
    };
    let add = ["blob", "put", "-", "--name", "film"];
    assert_eq!(run(&reader, &add).code, 5);
    let added = run(&writer, &add);
    assert_eq!(added.code, 0, "{}", added.stderr);
    let hash = added.text().trim();
    assert_eq!(run(&reader, &["blob", "get", hash]).text(), "film");
    for command in [&["blob", "ls"][..], &["blob", "unpin", hash]] {
        assert_eq!(run(&writer, command).code, 5, "{command:?}");
        assert_eq!(run(&root, command).code, 0, "{command:?}");
    }
}

#[test]
fn a_watch_needs_no_right_beyond_its_prefix() {
    let folder = TempDir::new().unwrap();
    let (node, cli, root) = guarded(&folder);
    let create = ["token", "create", "--capability", "read:app/", "--key-file", &key_file(&node)];
    let token = issued(&folder, &cli, &create);
    let mut watch = cli.start(&["--token", &token, "kv", "watch", "app/", "--count", "1"]);
    let status = until("a change", || {
        cli.run(&["--token", &root, "kv", "set", "app/a", "1"]);
        watch.try_wait().unwrap()
    });
    assert!(status.success());
}

#[test]
fn a_fence_needs_no_right_over_the_keys_of_locks() {
    let folder = TempDir::new().unwrap();
    let (node, cli, _) = guarded(&folder);
    let key = key_file(&node);
    let generate = ["token", "create", "--capability", "full:app", "--key-file", &key];
    let token = issued(&folder, &cli, &generate);
    let run = |args: &[&str], stdin: String| {
        let args: Vec<_> = ["--token", &token, "--json"].iter().chain(args).copied().collect();
        cli.run_with(&args, stdin.as_bytes())
    };
    let lock = run(&["lock", "acquire", "app", "--holder", "x"], String::new()).json();
    let write = |condition: &str| {
        let condition = format!(r#"{{"key": "__coord:lock:app", {condition}}}"#);
        let document =
            format!(r#"{{"if": [{condition}], "then": [{{"set": "app/v", "value": "1"}}]}}"#);
        run(&["kv", "txn", "-"], document).code
    };
    let fence = |token: u64| format!(r#""create_revision": {token}"#);
    let held = lock["fencing_token"].as_u64().unwrap();
    assert_eq!((write(&fence(held)), write(&fence(held + 1))), (0, 1));
    for look in [&fence(0), r#""exists": true"#, r#""mod_revision": 7"#] {
        assert_eq!(write(look), 5, "{look} tells of other things");
    }
}

#[test]
fn a_guarded_node_serves_nobody_without_a_token() {
    let folder = TempDir::new().unwrap();
    let (node, cli, root) = guarded(&folder);
    let mode = std::fs::metadata(&root).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let refused = cli.json(&["kv", "get", "k"]);
    assert_eq!(refused.refusal(), (5, "UNAUTHORIZED".into()));
    assert!(refused.stderr.contains("ASPEN_TOKEN"), "{}", refused.stderr);
    assert_eq!(cli.json(&["cluster", "status"]).refusal(), (5, "UNAUTHORIZED".into()));
    assert_eq!(cli.run(&["cluster", "health", "--node"]).code, 0, "it needs no token");
    assert_eq!(cli.run(&["--token", &root, "kv", "set", "k", "v"]).code, 0);
    assert_eq!(cli.run(&["--token", &root, "kv", "set", "_sys:own", "v"]).code, 0);
    let key = key_file(&node);
    let elsewhere = folder.path().join("other_key");
    std::fs::write(&elsewhere, format!("{}\n", "ab".repeat(32))).unwrap();
    let elsewhere = elsewhere.display().to_string();
    let generate = |key: &str, rest: &[&str]| {
        let args = [&["token", "create", "--key-file", key], rest].concat();
        issued(&folder, &cli, &args)
    };
    let foreign = generate(&elsewhere, &["--capability", "admin"]);
    let refused = cli.json(&["--token", &foreign, "kv", "get", "k"]);
    assert_eq!(refused.refusal(), (5, "UNAUTHORIZED".into()));
    let bound = generate(&key, &["--capability", "admin", "--audience", &"cd".repeat(32)]);
    let refused = cli.json(&["--token", &bound, "kv", "get", "k"]);
    assert_eq!(refused.refusal(), (5, "UNAUTHORIZED".into()));
    assert!(refused.stderr.contains("another identity"), "{}", refused.stderr);
    // A restart neither replaces the root token nor makes it worthless.
    let text = std::fs::read_to_string(&root).unwrap();
    let path = node.folder().to_owned();
    node.stop();
    let flags = ["--require-token-auth", "--output-root-token", &root];
    let _node = Node::start(&path, &flags).unwrap();
    assert_eq!(std::fs::read_to_string(&root).unwrap(), text);
    assert_eq!(cli.run(&["--token", &root, "kv", "get", "k"]).text(), "v");
}

#[test]
fn a_token_allows_what_it_says_until_it_is_revoked() {
    let folder = TempDir::new().unwrap();
    let (node, cli, root) = guarded(&folder);
    let key = key_file(&node);
    let token = issued(
        &folder,
        &cli,
        &[
            "token",
            "create",
            "--key-file",
            &key,
            "--capability",
            "read:app/",
            "--capability",
            "write:app/mine/",
            "--expires-in",
            "1h",
        ],
    );
    let with = |args: &[&str]| cli.json(&[&["--token", &token][..], args].concat());
    assert_eq!(with(&["kv", "set", "app/mine/a", "1"]).code, 0);
    assert_eq!(with(&["kv", "get", "app/mine/a"]).json()["value"], "1");
    assert_eq!(with(&["kv", "ls", "app/"]).json()["count"], 1);
    for args in [
        &["kv", "set", "app/other", "1"][..],
        &["kv", "rm", "app/mine/a"],
        &["kv", "get", "elsewhere"],
        &["kv", "ls", ""],
        &["kv", "batch-write", "app/mine/b=1", "app/other=1"],
        &["kv", "get", "_sys:own"],
        &["cluster", "snapshot"],
        &["token", "revoke", &root],
    ] {
        assert_eq!(with(args).refusal(), (5, "FORBIDDEN".into()), "{args:?}");
    }
    assert_eq!(with(&["cluster", "status"]).code, 0, "who has a token may look at the cluster");

    let inspected = cli.json(&["token", "show", &token]).json();
    assert_eq!(inspected["capabilities"], json!(["read:app/", "write:app/mine/"]));
    assert_eq!(
        (&inspected["audience"], &inspected["issuer"]),
        (&json!("bearer"), &json!(node.field("entity_id")))
    );
    let revoked = cli.json(&["--token", &root, "token", "revoke", &token]).json();
    assert_eq!(revoked["token_id"], inspected["token_id"]);
    let refused = with(&["kv", "get", "app/mine/a"]);
    assert_eq!(refused.refusal(), (5, "UNAUTHORIZED".into()));
    assert!(refused.stderr.contains("revoked"), "{}", refused.stderr);
}

#[test]
fn a_lease_with_keys_of_others_is_closed_to_a_token() {
    let folder = TempDir::new().unwrap();
    let (node, cli, root) = guarded(&folder);
    let generate = |capability: &str| {
        let key = key_file(&node);
        let args = ["token", "create", "--key-file", &key, "--capability", capability];
        issued(&folder, &cli, &args)
    };
    let app = generate("full:app/");
    let everything = generate("full:");
    let with = |token: &str, args: &[&str]| cli.json(&[&["--token", token][..], args].concat());
    let hang = |token: &str, key: &str, lease: &str| {
        with(token, &["kv", "set", key, "v", "--lease", lease])
    };
    let touch = [
        &["kv", "lease", "keepalive"][..],
        &["kv", "lease", "show", "--keys"],
        &["kv", "lease", "revoke", "--dry-run"],
        &["kv", "lease", "revoke", "--yes"],
    ];
    for (id, token, foreign) in [("7", &app, "other/x"), ("8", &everything, "_sys:x")] {
        assert_eq!(with(token, &["kv", "lease", "grant", "600s", "--id", id]).code, 0);
        assert_eq!(hang(token, "app/a", id).code, 0);
        assert_eq!(hang(&root, foreign, id).code, 0);
        for args in touch {
            let refused = with(token, &[args, &[id]].concat());
            assert_eq!(refused.refusal(), (5, "FORBIDDEN".into()), "{args:?}");
            assert!(refused.stderr.contains("the lease has keys"), "{}", refused.stderr);
        }
        assert_eq!(hang(token, "app/b", id).refusal(), (5, "FORBIDDEN".into()));
        assert_eq!(with(token, &["kv", "lease", "show", id]).json()["key_count"], 2);
        // With its own keys alone it is the caller's again.
        assert_eq!(with(&root, &["kv", "rm", foreign]).code, 0);
        assert_eq!(hang(token, "app/b", id).code, 0);
        for args in touch {
            let ran = with(token, &[args, &[id]].concat());
            assert_eq!(ran.code, 0, "{args:?}: {}", ran.stderr);
        }
        assert_eq!(with(token, &["kv", "get", "app/b"]).document()["does_exist"], false);
    }
}

#[test]
fn a_lease_without_keys_is_closed_to_other_tokens() {
    let folder = TempDir::new().unwrap();
    let (node, cli, root) = guarded(&folder);
    until("the level at which leases have owners", || {
        let status = cli.json(&["--token", &root, "cluster", "status"]).json();
        (status["feature_level"].as_u64() >= Some(Level::LEASE_OWNERS.0.into())).then_some(())
    });
    let generate = |capability: &str| {
        let key = key_file(&node);
        let args = ["token", "create", "--key-file", &key, "--capability", capability];
        issued(&folder, &cli, &args)
    };
    let app = generate("full:app/");
    let again = generate("full:app/");
    let other = generate("full:b/");
    let with = |token: &str, args: &[&str]| cli.json(&[&["--token", token][..], args].concat());
    assert_eq!(with(&app, &["kv", "lease", "grant", "600s", "--id", "7"]).code, 0);
    let hang = ["kv", "set", "b/x", "v", "--lease", "7"];
    for args in
        [&hang[..], &["kv", "lease", "keepalive", "7"], &["kv", "lease", "revoke", "7", "--yes"]]
    {
        assert_eq!(with(&other, args).refusal(), (5, "FORBIDDEN".into()), "{args:?}");
    }
    for owner in [&app, &again] {
        assert_eq!(with(owner, &["kv", "set", "app/x", "v", "--lease", "7"]).code, 0);
        assert_eq!(with(owner, &["kv", "lease", "keepalive", "7"]).code, 0);
    }
}

#[test]
fn a_token_is_handed_on_narrower_only() {
    let folder = TempDir::new().unwrap();
    let (node, cli, _root) = guarded(&folder);
    let key = key_file(&node);
    let team_key = folder.path().join("team_key");
    std::fs::write(&team_key, format!("{}\n", "12".repeat(32))).unwrap();
    let team = net_crypto::load_key_file(&team_key).unwrap().unwrap().keypair.entity_id();
    let team_key = team_key.display().to_string();
    let team = team.to_string();
    let held = issued(
        &folder,
        &cli,
        &[
            "token",
            "create",
            "--key-file",
            &key,
            "--audience",
            &team,
            "--capability",
            "full:team/",
            "--capability",
            "delegate",
        ],
    );
    let delegate = |capability: &str| {
        cli.json(&["token", "delegate", &held, "--key-file", &team_key, "--capability", capability])
    };
    let wider = delegate("read:");
    assert_eq!(wider.refusal().0, 2);
    assert!(wider.stderr.contains("allows more"), "{}", wider.stderr);
    let narrower = delegate("read:team/public/").json();
    assert_eq!(narrower["delegation_depth"], 1);
    let token = narrower["token"].as_str().unwrap();
    assert_eq!(cli.run(&["--token", token, "kv", "get", "team/public/x"]).code, 3);
    let refused = cli.json(&["--token", token, "kv", "get", "team/x"]);
    assert_eq!(refused.refusal(), (5, "FORBIDDEN".into()));
}

#[test]
fn a_guarded_cluster_grows_and_takes_its_members_tokens_everywhere() {
    let folder = TempDir::new().unwrap();
    let (first, cli, root) = guarded(&folder);
    let admin = ["--token", &root];
    let guard = ["--require-token-auth"];
    let (second, two) = join_with(&folder, "2", &cli, &first, &guard, &admin);
    let (third, three) = join_with(&folder, "3", &cli, &first, &guard, &admin);
    let two = two.to_string();
    let three = three.to_string();
    let with = |args: &[&str]| cli.run(&[&admin[..], args].concat());
    assert_eq!(with(&["cluster", "change-membership", "1", &two, &three]).code, 0);
    assert_eq!(with(&["kv", "set", "k", "v"]).code, 0);
    until("the tickets with all members", || {
        let known = |node| crate::process::ticket(node).peers().len() == 3;
        (known(second.folder()) && known(third.folder())).then_some(())
    });
    first.kill();
    // The issuer is gone, but a member all the same.
    let of_second = Cli::of(&second);
    assert_eq!(of_second.run(&[&admin[..], &["kv", "get", "k"]].concat()).text(), "v");
    assert_eq!(of_second.json(&["kv", "get", "k"]).refusal(), (5, "UNAUTHORIZED".into()));
}

#[test]
fn the_longest_token_can_be_taken_back_too() {
    let folder = TempDir::new().unwrap();
    let (node, cli, root) = guarded(&folder);
    let key = key_file(&node);
    let args =
        ["token", "create", "--key-file", &key, "--capability", "read:", "--expires-in", "3650d"];
    let token = issued(&folder, &cli, &args);
    let get = ["--token", &token, "kv", "get", "k"];
    assert_eq!(cli.run(&get).code, 3, "it may look");
    let revoked = cli.run(&["--token", &root, "token", "revoke", &token]);
    assert_eq!(revoked.code, 0, "{}", revoked.stderr);
    assert_eq!(cli.json(&get).refusal(), (5, "UNAUTHORIZED".into()));
}
