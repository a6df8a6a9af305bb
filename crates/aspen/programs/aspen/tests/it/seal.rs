//! The key that seals the secrets of a cluster: created once, passed on to members, and kept from everyone
//! else.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use aspen_api::service::CLIENT;
use aspen_api::{ErrorCode, RequestFrame, RequestId, Response};
use aspen_secrets::{GetSealKey, ROOT_TOKEN_FILE, SealKeyReply};
use net_node::{CallOptions, ServiceName};
use net_types::EntityId;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{join_with, start};
use crate::process::{Node, client, until};
use crate::tokens;

/// What a node answers to a call of Vault's API.
fn call(node: &Node, request: &str, token: &str, body: &str) -> String {
    let mut http = TcpStream::connect(node.field("http")).unwrap();
    let length = body.len();
    write!(
        http,
        "{request} HTTP/1.1\r\nHost: localhost\r\nX-Vault-Token: {token}\r\nContent-Length: {length}\r\n\
         Connection: close\r\n\r\n{body}"
    )
    .unwrap();
    let mut answer = String::new();
    http.read_to_string(&mut answer).unwrap();
    answer
}

fn root_token(node: &Node) -> String {
    fs::read_to_string(node.folder().join(ROOT_TOKEN_FILE)).unwrap().trim().to_owned()
}

/// The flag for a key file in a folder.
fn key_file(folder: &TempDir, name: &str) -> [String; 2] {
    ["--seal-key-file".to_owned(), folder.path().join(name).display().to_string()]
}

fn is_unsealed(node: &Node) -> Option<()> {
    call(node, "GET /v1/sys/health", "", "").starts_with("HTTP/1.1 200").then_some(())
}

#[test]
fn members_pass_the_key_on_and_clients_get_none() {
    let folder = TempDir::new().unwrap();
    let [flag, path] = key_file(&folder, "key-1");
    let first = start(&folder, "1", &[&flag, &path]);
    let token = root_token(&first);
    let cli = Cli::of(&first);
    let body = r#"{"data": {"password": "hunter2"}}"#;
    assert!(call(&first, "POST /v1/secret/data/a", &token, body).starts_with("HTTP/1.1 200"));

    let [_, second_path] = key_file(&folder, "key-2");
    let (second, _) = join_with(&folder, "2", &cli, &first, &[&flag, &second_path], &[]);
    let (third, _) = join_with(&folder, "3", &cli, &first, &[], &[]);
    for node in [&second, &third] {
        until("the key", || is_unsealed(node));
        assert!(call(node, "GET /v1/secret/data/a", &token, "").contains("hunter2"));
        assert!(call(node, "GET /v1/secret/data/a", "", "").starts_with("HTTP/1.1 403"));
    }
    assert_eq!(fs::read(&path).unwrap(), fs::read(&second_path).unwrap());
    assert!(!third.folder().join(ROOT_TOKEN_FILE).exists());

    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let client = client(first.folder());
        let refused = client.send(GetSealKey {}).await.unwrap_err();
        assert_eq!(refused.code, ErrorCode::Forbidden);
        // The same from a client that claims to be a member.
        let member: EntityId = first.field("entity_id").parse().unwrap();
        let service = ServiceName::new(CLIENT).unwrap();
        let claim = &GetSealKey {};
        let frame = RequestFrame::passed_on(claim, RequestId::NONE);
        let options = CallOptions::default();
        let answer = client.node().call(member.node_id(), &service, frame, options).await.unwrap();
        let answer = Response::<SealKeyReply>::decode(answer.body).unwrap();
        assert_eq!(answer.result.unwrap_err().code, ErrorCode::ServiceUnavailable);
    });
}

#[test]
fn a_cluster_without_its_key_is_sealed_until_it_gets_it_back() {
    let folder = TempDir::new().unwrap();
    let data = folder.path().join("data");
    let [flag, path] = key_file(&folder, "key");
    let node = Node::start(&data, &[&flag, &path]).unwrap();
    let token = root_token(&node);
    assert!(node.stop().0.success());

    let node = Node::start(&data, &[]).unwrap();
    let answer = call(&node, "GET /v1/secret/data/a", &token, "");
    assert!(answer.starts_with("HTTP/1.1 503") && answer.contains("Vault is sealed"), "{answer}");
    assert!(answer.contains("--seal-key-file"), "{answer}");
    let ready = call(&node, "GET /readyz", "", "");
    assert!(ready.starts_with("HTTP/1.1 503") && ready.contains("secrets: sealed"), "{ready}");
    assert!(
        call(&node, "GET /healthz", "", "").starts_with("HTTP/1.1 200"),
        "a restart does not help"
    );
    assert!(node.stop().0.success());

    let node = Node::start(&data, &[&flag, &path]).unwrap();
    until("the key", || is_unsealed(&node));
    assert!(call(&node, "GET /v1/secret/data/a", &token, "").starts_with("HTTP/1.1 404"));
}

#[test]
fn a_key_file_in_the_data_folder_is_refused() {
    let folder = TempDir::new().unwrap();
    let inside = folder.path().join("key").display().to_string();
    let (status, log) = Node::start(folder.path(), &["--seal-key-file", &inside]).err().unwrap();
    assert_eq!(status.code(), Some(2), "{log}");
    assert!(log.contains("inside the data folder"), "{log}");
    assert!(!Path::new(&inside).exists());
}

/// A capability token of a node, as text.
fn capability(folder: &TempDir, node: &Node, capability: &str) -> (String, String) {
    let key = tokens::key_file(node);
    let create = ["token", "create", "--capability", capability, "--key-file", &key];
    let file = tokens::issued(folder, &Cli::of(node), &create);
    (fs::read_to_string(&file).unwrap().trim().to_owned(), file)
}

#[test]
fn a_capability_token_has_the_rights_of_its_policy_until_it_is_revoked() {
    // Nodes check such tokens for secrets also if they need none for anything else.
    for more in [&[][..], &["--enable-token-auth"]] {
        let folder = TempDir::new().unwrap();
        let [flag, path] = key_file(&folder, "key");
        let node = start(&folder, "1", &[&[flag.as_str(), &path], more].concat());
        let root = root_token(&node);
        let status = |answer: String| answer[9..12].to_owned();
        let policy = r#"{"policy": "path \"secret/data/app/*\" { capabilities = [\"read\"] }"}"#;
        assert_eq!(status(call(&node, "PUT /v1/sys/policies/acl/app", &root, policy)), "204");
        let (token, file) = capability(&folder, &node, "policy:app");
        let read = |path: &str| status(call(&node, &format!("GET /v1/{path}"), &token, ""));
        assert_eq!(read("secret/data/app/db"), "404");
        assert_eq!(read("secret/data/other"), "403");
        assert_eq!(read("auth/token/lookup-self"), "200");
        let (admin, _) = capability(&folder, &node, "admin");
        assert_eq!(status(call(&node, "GET /v1/sys/mounts", &admin, "")), "200");
        let (other, _) = capability(&folder, &node, "full:");
        assert_eq!(status(call(&node, "GET /v1/secret/data/app/db", &other, "")), "403");

        assert_eq!(Cli::of(&node).run(&["token", "revoke", &file]).code, 0);
        assert_eq!(read("secret/data/app/db"), "403");
        let cli = Cli::of(&node);
        let id = cli.json(&["token", "show", &file]).json()["token_id"].take();
        let row = format!("_sys:revoked-token/{}", id.as_str().unwrap());
        assert_eq!(cli.run(&["kv", "get", &row]).code, 0);
        assert_eq!(cli.run(&["kv", "rm", &row]).code, 5);
        assert_eq!(cli.run(&["kv", "set", &row, "x", "--ttl", "1s"]).code, 5);
    }
}

#[test]
fn clients_of_the_store_change_no_rows_that_give_rights_to_secrets() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    for row in
        ["__secrets:system/mounts", "_sys:issued-token/00", "_sys:token-key/00", "_sys:job/head"]
    {
        assert_eq!(cli.run(&["kv", "set", row, "x"]).code, 5, "{row}");
    }
    assert_eq!(cli.run(&["kv", "set", "__secret", "x"]).code, 0);
}

#[test]
fn a_node_is_not_ready_while_its_audit_log_is_full() {
    let folder = TempDir::new().unwrap();
    let data = folder.path().join("data");
    let [flag, path] = key_file(&folder, "key");
    assert!(Node::start(&data, &[&flag, &path]).unwrap().stop().0.success());
    let log = data.join("secrets-audit.jsonl");
    let _ = fs::remove_file(&log);
    std::os::unix::fs::symlink("/dev/full", &log).unwrap();
    let node = Node::start(&data, &[&flag, &path]).unwrap();
    let says = |path: &str, status: &str, text: &str| {
        let answer = call(&node, &format!("GET {path}"), "", "");
        (answer[9..12] == *status && answer.contains(text)).then_some(())
    };
    until("the complaint", || says("/readyz", "503", "audit log"));
    until("the same for Vault's clients", || says("/v1/sys/health", "503", "audit log"));
    fs::remove_file(&log).unwrap();
    until("readiness without a call for secrets", || says("/readyz", "200", ""));
    assert!(call(&node, "GET /v1/sys/mounts", &root_token(&node), "").starts_with("HTTP/1.1 200"));
    assert!(fs::read_to_string(&log).unwrap().contains(r#""client":"127.0.0.1:"#));
}

#[test]
fn a_node_without_a_quorum_is_not_healthy_for_clients_of_vault() {
    let folder = TempDir::new().unwrap();
    let [flag, path] = key_file(&folder, "key");
    let first = start(&folder, "1", &[&flag, &path, "--node-id", "1"]);
    let cli = Cli::of(&first);
    let (second, two) = join_with(&folder, "2", &cli, &first, &[], &[]);
    assert_eq!(cli.run(&["cluster", "change-membership", "1", &two.to_string()]).code, 0);
    until("the key", || is_unsealed(&first));
    second.kill();
    until("the loss of the quorum", || {
        let answer = call(&first, "GET /v1/sys/health", "", "");
        (answer.starts_with("HTTP/1.1 503") && answer.contains("no quorum")).then_some(())
    });
}

#[test]
fn replaced_keys_reach_all_members_and_the_old_seal_key_opens_nothing() {
    let folder = TempDir::new().unwrap();
    let [[flag, path], [_, second_path]] = ["key-1", "key-2"].map(|name| key_file(&folder, name));
    let first = start(&folder, "1", &[&flag, &path]);
    let token = root_token(&first);
    let cli = Cli::of(&first);
    let (second, _) = join_with(&folder, "2", &cli, &first, &[&flag, &second_path], &[]);
    let (third, _) = join_with(&folder, "3", &cli, &first, &[], &[]);
    [&second, &third].into_iter().for_each(|node| until("the key", || is_unsealed(node)));
    cli.json(&["secret", "put", "a", "password=hunter2"]).json();
    let old = fs::read_to_string(&path).unwrap();
    let read = "GET /v1/secret/data/a";

    let rows = cli.json(&["kv", "count", "__secrets:"]).json()["count"].as_u64().unwrap();
    assert_eq!(
        cli.json(&["cluster", "rotate-keys"]).json()["count"],
        rows - 1,
        "all but the keyring"
    );
    for node in [&first, &second, &third] {
        until("the new key", || call(node, read, &token, "").contains("hunter2").then_some(()));
        let written = call(node, "POST /v1/secret/data/b", &token, r#"{"data": {"a": "b"}}"#);
        assert!(written.starts_with("HTTP/1.1 200"), "{written}");
    }
    let new = fs::read_to_string(&path).unwrap();
    assert!(new.starts_with(&old) && new.lines().count() == 2);
    assert_eq!(fs::read_to_string(&second_path).unwrap(), new);
    call(&first, "GET /v1/secret/data/none", &token, "");
    until("the audit", || {
        let lines = [r#"read "secret/data/a""#, r#"read "secret/data/none": status 404  [failed]"#];
        let audit = cli.run(&["admin", "audit"]);
        lines.iter().all(|line| audit.text().contains(line)).then_some(())
    });

    // A member that cannot use its file is named, until it can.
    let newest = || fs::read_to_string(&path).unwrap();
    let set_mode =
        |mode| fs::set_permissions(&second_path, PermissionsExt::from_mode(mode)).unwrap();
    set_mode(0o644);
    let third_path = folder.path().join("key-4").display().to_string();
    let (fourth, _) = join_with(&folder, "4", &cli, &first, &[&flag, &third_path], &[]);
    until("the key", || is_unsealed(&fourth));
    let rotated = cli.json(&["cluster", "rotate-keys"]).json();
    assert_eq!(rotated["stored_by"].as_array().unwrap().len(), 2, "{rotated}");
    let is_reported = || cli.run(&["cluster", "health"]).text().contains("in memory only");
    until("the fault", || is_reported().then_some(()));
    set_mode(0o600);
    until("the file", || (fs::read_to_string(&second_path).unwrap() == newest()).then_some(()));
    let new = newest();
    // A running member repairs a file that is out of date or gone.
    fs::write(&path, &old).unwrap();
    fs::remove_file(&second_path).unwrap();
    let is_whole = |path| fs::read_to_string(path).is_ok_and(|text| text == new);
    until("the repairs", || (is_whole(&path) && is_whole(&second_path)).then_some(()));

    drop((first, second, third, fourth));
    fs::write(&path, &old).unwrap();
    let first = start(&folder, "1", &[&flag, &path]);
    assert!(call(&first, read, &token, "").contains("is sealed"));
    // The new key is enough.
    fs::write(&path, new.lines().last().unwrap()).unwrap();
    until("the key", || call(&first, read, &token, "").contains("hunter2").then_some(()));
}

#[test]
fn a_refused_rotation_names_the_members_without_the_key() {
    let folder = TempDir::new().unwrap();
    let [flag, path] = key_file(&folder, "key");
    let first = start(&folder, "1", &[&flag, &path]);
    let cli = Cli::of(&first);
    let second = join_with(&folder, "2", &cli, &first, &["--machine", "db-2"], &[]);
    until("its name", || cli.run(&["cluster", "status"]).text().contains("db-2").then_some(()));
    drop(second);
    let refusal = cli.run(&["cluster", "rotate-keys"]).stderr;
    assert!(refusal.contains("these have not: db-2."), "{refusal}");
}
