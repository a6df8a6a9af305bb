//! Documents, on real nodes. `crates/aspen/systems/documents/server/tests/clients` tests automerge-repo itself.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use serde_json::json;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::start;
use crate::process::{Node, until};
use crate::tokens::{guarded, issued, key_file};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn scenario_12_documents_are_created_changed_merged_and_removed_across_a_crash() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let doc = |node: &Node, line: &str| Cli::of(node).json(&words(&format!("doc {line}")));
    let url = doc(&node, r#"create notes {"old":1}"#).json()["url"].as_str().unwrap().to_owned();
    for line in
        ["fork notes draft", "set notes title Plan", "unset draft old", "merge notes --from draft"]
    {
        doc(&node, line).json();
    }
    node.kill();
    let node = start(&folder, "1", &[]);
    assert_eq!(doc(&node, "get notes").json()["value"], json!({ "title": "Plan" }));
    let history = doc(&node, "history notes").json();
    let first = history["items"][2]["id"].as_str().unwrap();
    assert_eq!(doc(&node, &format!("get notes old --at {first}")).json()["value"], 1);
    let file = folder.path().join("file").display().to_string();
    doc(&node, &format!("export notes {file}")).json();
    doc(&node, "rm notes --yes").json();
    assert_eq!(doc(&node, "get notes").code, 3);
    let back = doc(&node, &format!("import notes {file} --url {url}")).json();
    assert_eq!((&back["url"], &back["changes"]), (&json!(url), &json!(3)));
}

#[test]
fn a_version_comes_back_by_the_clock_of_the_cluster() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let doc = |line: &str| cli.json(&words(&format!("doc {line}")));
    doc(r#"create plan {"title":"one"}"#).json();
    let stored_ms = doc("set plan title two").json()["updated_at_ms"].as_u64().unwrap();
    let seconds = format!("@{}.{:03}", stored_ms / 1_000, stored_ms % 1_000);
    let date = Command::new("date").args(["-u", "-d", &seconds, "+%FT%T.%3NZ"]).output().unwrap();
    let time = String::from_utf8(date.stdout).unwrap().trim().to_owned();
    let last = doc("set plan title three").json()["heads"][0].as_str().unwrap().to_owned();
    assert_eq!(doc(&format!("get plan title --at {time}")).json()["value"], "two");
    let restored = doc(&format!("restore plan --at {time}")).json();
    assert_eq!(restored["version_stored_at_ms"], stored_ms);
    assert_eq!(doc("get plan title").json()["value"], "two");
    doc(&format!("restore plan --at {last}")).json();
    assert_eq!(doc("get plan title").json()["value"], "three");
    for time in ["yesterday 14:00", "2h ago"] {
        assert_eq!(cli.run(&["doc", "restore", "plan", "--at", time]).code, 3, "{time}");
    }
    assert_eq!(cli.run(&["doc", "restore", "plan", "--at", "2200-01-01"]).code, 2);
}

#[test]
fn a_nearly_full_document_warns_until_it_is_compacted() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &["--document-memory-mib", "1"]);
    let cli = Cli::of(&node);
    let doc = |line: &str| cli.json(&words(&format!("doc {line}")));
    let warns = || cli.run(&["cluster", "health"]).text().contains("aspen doc compact");
    doc("create plan").json();
    doc(&format!("set plan text {}", "x".repeat(6_000))).json();
    assert!(doc("ls").json()["items"][0]["used_percent"].as_u64().unwrap() >= 80);
    until("the warning", || warns().then_some(()));
    let refused = cli.run(&["doc", "set", "plan", "more", &"x".repeat(2_000)]);
    assert!(refused.stderr.contains("--document-memory-mib"), "{}", refused.stderr);
    doc("unset plan text").json();
    let old = doc("show plan").json()["url"].as_str().unwrap().to_owned();
    let new = doc(&format!("compact {old} --yes")).json()["url"].as_str().unwrap().to_owned();
    assert_eq!(doc(&format!("show {new}")).json()["name"], "plan");
    let stale = cli.run(&["doc", "rm", &old, "--yes"]);
    assert!(stale.code == 3 && stale.stderr.contains(&new), "{}", stale.stderr);
    until("the end of the warning", || (!warns()).then_some(()));
    assert!(node.stop().1.contains("a document is nearly full"));
}

#[test]
fn a_token_reaches_only_its_prefixes() {
    let folder = TempDir::new().unwrap();
    let (node, cli, root) = guarded(&folder);
    let run = |token: &str, line: &str| cli.json(&words(&format!("--token {token} {line}")));
    for name in ["a/1", "b/1", "c/1"] {
        run(&root, &format!("doc create {name}")).json();
    }
    let rights = "--capability doc-write:a/ --capability doc-read:a --capability doc-read:c/";
    let token = issued(
        &folder,
        &cli,
        &words(&format!("token create {rights} --key-file {}", key_file(&node))),
    );
    for line in ["doc ls", "sql table rows documents"] {
        let list = run(&token, line).json();
        let names: Vec<_> =
            list["items"].as_array().unwrap().iter().map(|it| &it["name"]).collect();
        assert_eq!(names, ["a/1", "c/1"]);
    }
    for line in
        ["doc set c/1 x 1", "doc rm a/1 --yes", "doc compact a/1 --yes", "doc merge a/1 --from b/1"]
    {
        assert_eq!(run(&token, line).code, 5, "{line}");
    }
    assert_eq!(run(&root, "kv set _sys:doc/document/a/1 x").code, 5);
}

#[test]
fn another_site_needs_a_token_and_loses_its_socket_with_it() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &["--http-port", "0"]);
    let cli = Cli::of(&node);
    let address = std::fs::read_to_string(node.folder().join("http-address")).unwrap();
    let open = |path: &str, origin: &str| {
        let mut stream = TcpStream::connect(address.trim()).unwrap();
        let mut status = [0; 12];
        let upgrade = "Connection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: a";
        write!(
            stream,
            "GET {path} HTTP/1.1\r\nHost: localhost\r\nOrigin: http://{origin}\r\n{upgrade}\r\n\r\n"
        )
        .unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(90))).unwrap();
        stream.read_exact(&mut status).unwrap();
        (String::from_utf8_lossy(&status[9..]).into_owned(), stream)
    };
    let created =
        cli.run(&["token", "create", "--capability", "doc-read:", "--key-file", &key_file(&node)]);
    let token = created.text().trim();
    assert_eq!(open("/documents", "localhost").0, "101");
    for (path, status) in [
        ("/documents", "403"),
        ("/documents?token=", "401"),
        (&format!("/metrics?token={token}"), "403"),
    ] {
        assert_eq!(open(path, "other.example").0, status, "{path}");
    }
    let path = format!("/documents?token={token}");
    let mut heard = Vec::new();
    let (status, mut socket) = open(&path, "other.example");
    assert_eq!(status, "101");
    cli.json(&["token", "revoke", token]).json();
    socket.read_to_end(&mut heard).unwrap();
    assert!(String::from_utf8_lossy(&heard).contains("revoked"));
    assert_eq!(open(&path, "other.example").0, "401");
    let _open_while_the_node_stops = open("/documents", "localhost");
    let (exit, log) = node.stop();
    assert!(exit.success() && !log.contains(token));
}
