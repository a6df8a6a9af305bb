//! A backend that lets its own users in.

use std::fs::{self, File};

use super::{Listeners, Machine, cluster};
use crate::process::until;

/// A cluster, and the start of the commands of its backend.
fn with_backend() -> (Machine, String) {
    let (node, _) = cluster();
    let rights = "--capability doc-admin:app/ --capability full:app/ --capability subscribe:app/";
    let token =
        node.text(&format!("token create notes {rights} --capability secret-read:"), "token");
    (node, format!("--token {token} token user"))
}

#[test]
fn a_user_stays_within_the_backend_and_ends_with_it() {
    let (node, backend) = with_backend();
    let listed = node.json("token ls");
    let token = node.text(&format!("{backend} create Ann --capability full:app/ann/"), "token");
    assert_eq!(node.json("token ls"), listed);
    let code = |line: &str| node.cli(&format!("--token {token} {line}")).code;
    for line in [
        "--capability read:",
        "--capability secret-read:",
        "--capability admin",
        "--capability read:app/ann",
        "--expires-in 2h",
    ] {
        assert_ne!(node.cli(&format!("{backend} create Ann {line}")).code, 0, "{line}");
    }
    for name in ["app/1", "app/10", "app/11"] {
        node.json(&format!("doc create {name}"));
    }
    assert_eq!(code("kv set app/ann/a 1"), 0);
    for line in [
        "kv get app/bob/a",
        "doc get app/1",
        "token user create Bob",
        "token user grant Ann doc-read:app/",
        "console",
    ] {
        assert_eq!(code(line), 5, "{line}");
    }
    let header = format!("Authorization: Bearer {token}");
    assert_eq!(Listeners(&node).status(7080, "/", &["-H", &header]), 401);

    assert_eq!(node.cli(&format!("{backend} grant Ann doc-read:other/1")).code, 5);
    node.json(&format!("{backend} grant Ann doc-read:app/1 doc-write:app/11"));
    assert_eq!(["doc get app/1", "doc get app/10", "doc set app/1 a 1"].map(code), [0, 5, 5]);
    assert_eq!(node.json(&format!("--token {token} doc ls"))["count"], 2);
    node.json(&format!("{backend} revoke Ann doc-read:app/11"));
    assert_eq!(code("doc get app/11"), 5);

    assert_eq!(node.json(&format!("{backend} revoke Ann doc-read:app/"))["count"], 0);
    node.json(&format!("{backend} grant Ann doc-read:app/1"));
    node.json("user set notes --revoke doc-admin:app/");
    assert_eq!(["doc get app/1", "kv get app/ann/a"].map(code), [5, 0]);
    let brief = node.text(&format!("{backend} create Ann --expires-in 3s"), "token");
    until("the expiry", || {
        (node.cli(&format!("--token {brief} user whoami")).code == 5).then_some(())
    });
    let id = node.json("token ls notes")["items"][0]["id"].clone();
    node.json(&format!("token revoke notes --id {} --yes", id.as_str().unwrap()));
    assert_eq!(code("kv get app/ann/a"), 5);
}

#[test]
fn a_running_program_follows_its_grants_to_channels() {
    let (node, backend) = with_backend();
    let token = node.text(&format!("{backend} create ann"), "token");
    node.json(&format!("{backend} grant ann subscribe:app/1/"));
    let mut command = node.command(crate::cli::program());
    command
        .args(["--token", &token, "channel", "sub", "app/1/"])
        .stdout(File::create(node.path("events")).unwrap());
    let mut subscriber = command.spawn().unwrap();
    let events = || fs::read_to_string(node.path("events")).unwrap();
    let delivers = |word: &str| {
        until(word, || {
            node.cli(&format!("channel pub app/1/chat {word} --wait 5s"));
            events().contains(word).then_some(())
        });
    };
    delivers("first");
    node.json(&format!("{backend} revoke ann subscribe:app/1/"));
    until("the roster", || {
        (!node.cli("service programs").text().contains("subscribe:app/1/")).then_some(())
    });
    assert_eq!(node.cli("channel pub app/1/chat private --wait 2s").code, 3);
    node.json(&format!("{backend} grant ann subscribe:app/1/"));
    delivers("again");
    assert!(!events().contains("private"));
    subscriber.kill().and_then(|()| subscriber.wait()).unwrap();
}
