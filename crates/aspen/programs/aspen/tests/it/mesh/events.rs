//! Events from one shell to another.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Stdio};

use serde_json::{Value, json};

use crate::kill::kill;
use crate::mesh::program::{Running, answer, command, run, until};

fn start(folder: &Path, args: &[&str]) -> Child {
    command(folder, args).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap()
}

#[test]
fn events_of_any_bytes_arrive_as_they_are() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _node = Running::start(folder, "default", None);
    let reader = start(folder, &["channel", "sub", "files/", "--count", "4"]);
    let mut writer = start(folder, &["channel", "pub", "files/a"]);
    writer.stdin.take().unwrap().write_all(b"\xff\0\n\ntext\r\n").unwrap();
    assert!(writer.wait().unwrap().success());
    let file = folder.join("file");
    std::fs::write(&file, "two\nlines\n").unwrap();
    assert_eq!(
        answer(folder, &["channel", "pub", "files/b", "--file", file.to_str().unwrap()])["published"],
        1
    );
    let printed = reader.wait_with_output().unwrap().stdout;
    let event = |line: &str| serde_json::from_str::<Value>(line).unwrap()["event"].clone();
    let events: Vec<Value> = String::from_utf8(printed).unwrap().lines().map(event).collect();
    assert_eq!(
        events,
        [json!({ "base64": "/wA=" }), json!(""), json!("text\r"), json!("two\nlines\n")]
    );
    std::fs::write(&file, vec![b'a'; (1 << 20) + 1]).unwrap();
    let mut reader = start(folder, &["channel", "sub", "files/c", "--count", "1"]);
    let refused = run(folder, &["channel", "pub", "files/c", "--file", file.to_str().unwrap()]);
    reader.kill().unwrap();
    reader.wait().unwrap();
    // Although clients have gone.
    crate::mesh::program::wait_until_healthy(folder, &[]);
    assert_eq!((refused.status.code(), refused.stdout.len()), (Some(2), 0));
}

#[test]
fn a_subscriber_ends_with_its_reader_and_a_publisher_that_is_stopped_says_what_it_did() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _node = Running::start(folder, "default", None);
    let mut reader = start(folder, &["channel", "sub", "x"]);
    let mut writer = start(folder, &["channel", "pub", "x"]);
    let mut lines = writer.stdin.take().unwrap();
    lines.write_all(b"first\n").unwrap();
    BufReader::new(reader.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
    lines.write_all(b"second\n").unwrap();
    assert!(reader.wait().unwrap().success());
    let kill = kill().arg(writer.id().to_string()).status().unwrap();
    assert!(kill.success());
    let output = writer.wait_with_output().unwrap();
    assert!(output.status.success());
    assert_eq!(serde_json::from_slice::<Value>(&output.stdout).unwrap()["published"], 2);
}

#[test]
fn a_subscriber_that_is_stopped_has_written_all_that_it_acknowledged() {
    const EVENTS: usize = 50_000;
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _node = Running::start(folder, "default", None);
    let written = folder.join("written");
    let file = std::fs::File::create(&written).unwrap();
    let mut reader = command(folder, &["channel", "sub", "x"]).stdout(file).spawn().unwrap();
    let mut writer = start(folder, &["channel", "pub", "x"]);
    let lines: String = (0..EVENTS).map(|event| format!("{event}\n")).collect();
    writer.stdin.take().unwrap().write_all(lines.as_bytes()).unwrap();
    let published = writer.wait_with_output().unwrap().stdout;
    let published: Value = serde_json::from_slice(&published).unwrap();
    assert_eq!(
        (&published["published"], &published["unacknowledged"]),
        (&json!(EVENTS), &json!(0))
    );
    assert!(kill().arg(reader.id().to_string()).status().unwrap().success());
    assert!(reader.wait().unwrap().success());
    assert_eq!(std::fs::read_to_string(&written).unwrap().lines().count(), EVENTS);
}

#[test]
fn the_first_event_reaches_all_who_subscribed_before() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _node = Running::start(folder, "default", None);
    let readers = [(); 3].map(|()| start(folder, &["channel", "sub", "x"]));
    until(folder, &["mesh", "graph"], |found| found.as_array().unwrap().len() == 4);
    let published = run(folder, &["channel", "pub", "x", "first"]);
    for mut reader in readers {
        reader.kill().unwrap();
        reader.wait().unwrap();
    }
    let published: Value = serde_json::from_slice(&published.stdout).unwrap();
    assert_eq!(published, json!({ "published": 1, "subscribers": 3, "unacknowledged": 0 }));
}

#[test]
fn a_publisher_that_is_stopped_while_it_waits_leaves_the_mesh() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _node = Running::start(folder, "default", None);
    let writer = start(folder, &["channel", "pub", "x", "1", "--wait", "1h"]);
    until(folder, &["mesh", "graph"], |found| found.as_array().unwrap().len() == 2);
    assert!(kill().arg(writer.id().to_string()).status().unwrap().success());
    assert_eq!(writer.wait_with_output().unwrap().status.code(), Some(1));
    assert_eq!(answer(folder, &["mesh", "graph"]).as_array().unwrap().len(), 1);
}

#[test]
fn a_subscriber_hears_events_after_its_node_has_started_again_at_another_port() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let node = Running::start(folder, "default", None);
    let mut reader = start(folder, &["channel", "sub", "x", "--count", "2"]);
    let mut events = BufReader::new(reader.stdout.take().unwrap()).lines();
    let mut passes = |event: &str| {
        answer(folder, &["channel", "pub", "x", event, "--wait", "30s"]);
        assert!(events.next().unwrap().unwrap().contains(event));
    };
    passes("before");
    drop(node);
    let _again = Running::start(folder, "default", None);
    passes("after");
    assert!(reader.wait().unwrap().success());
}
