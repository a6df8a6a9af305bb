//! `channel ls`, and subscriptions of all channels.

use std::process::Stdio;

use serde_json::json;

use crate::mesh::program::{Killed, Running, command, run, until};

#[test]
fn all_channels_are_listed_and_heard_together() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _node = Running::start(folder, "default", None);
    let start =
        |args: &[&str]| Killed(command(folder, args).stdout(Stdio::null()).spawn().unwrap());
    let publish = |channel| start(&["channel", "pub", channel, "1", "--wait", "1h"]);
    let _publishers = [publish("sensors/a"), publish("news"), publish("news")];
    let list = until(folder, &["channel", "ls"], |list| {
        list[0]["nodes"].as_array().is_some_and(|nodes| nodes.len() == 2) && list.get(1).is_some()
    });
    let names = list.as_array().unwrap().iter().map(|row| row["channel"].clone());
    assert_eq!(names.collect::<Vec<_>>(), [json!("news"), json!("sensors/a")]);
    let heard = run(folder, &["channel", "sub", "/", "--count", "3"]);
    assert!(heard.status.success());
    let heard = String::from_utf8(heard.stdout).unwrap();
    assert_eq!(heard.matches("\"news\"").count(), 2);
    assert_eq!(heard.matches("\"sensors/a\"").count(), 1);
    let wildcard = run(folder, &["channel", "sub", "sensors/*"]);
    assert_eq!(wildcard.status.code(), Some(2));
    assert!(String::from_utf8(wildcard.stderr).unwrap().contains("sensors/."));
}
