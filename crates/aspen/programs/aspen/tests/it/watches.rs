//! Watches, on real nodes: what programs are told of keys that change.

use std::time::Duration;

use aspen_api::kv::{Change, Compact, ReadChanges};
use aspen_api::{ErrorCode, Key, KeyValueStore, Prefix, Revision};
use aspen_client::Client;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::process::{Node, client};
use crate::three::formed;

const WRITES: u64 = 300;

fn prefix() -> Prefix {
    "app/".parse().unwrap()
}

/// Follows the keys under `app/` until `app/end` is set.
async fn follow(client: Client) -> Vec<Change> {
    let watch = ReadChanges { wait_ms: 60_000, ..ReadChanges::since(prefix(), Revision(1)) };
    let mut pages = client.pages(watch);
    let mut seen = Vec::new();
    while seen.last().is_none_or(|change: &Change| change.key.as_bytes() != b"app/end") {
        seen.extend(pages.next().await.unwrap().unwrap().changes);
    }
    seen
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_watcher_gets_every_change_once_and_in_order_when_the_leader_dies() {
    let folder = TempDir::new().unwrap();
    let [first, second, third] = formed(&folder);
    let watchers: Vec<_> = [&first, &second, &third]
        .map(|node| tokio::spawn(follow(client(node.folder()))))
        .into_iter()
        .collect();
    let writer = client(second.folder());
    let mut acknowledged = Vec::new();
    let mut first = Some(first);
    for n in 0..WRITES {
        if n == WRITES / 3 {
            first.take().unwrap().kill();
        }
        let key: Key = format!("app/{}", n % 7).parse().unwrap();
        acknowledged.push(writer.set(key, n.to_string()).await.unwrap().revision);
    }
    writer.set("app/end".parse().unwrap(), "").await.unwrap();
    let mut seen = Vec::new();
    for watcher in watchers {
        seen.push(tokio::time::timeout(Duration::from_secs(60), watcher).await.unwrap().unwrap());
    }
    let revisions: Vec<_> = seen[0].iter().map(|change| change.revision).collect();
    assert_eq!(revisions[..revisions.len() - 1], acknowledged);
    assert!(revisions.is_sorted());
    assert!(seen.iter().all(|of_one| *of_one == seen[0]), "watchers saw different changes");
    let values = seen[0].iter().map(|change| change.item.as_ref().unwrap().value.clone());
    assert!(values.zip(0..WRITES).all(|(value, n)| value == n.to_string()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_waits_for_its_own_keys_and_says_what_is_no_longer_kept() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(folder.path(), &[]).unwrap();
    let client = client(node.folder());
    let key = |text: &str| -> Key { text.parse().unwrap() };
    let start = client.set(key("app/a"), "1").await.unwrap().revision;
    let next = |from: u64, wait_ms| ReadChanges {
        wait_ms,
        should_include_previous: true,
        ..ReadChanges::since(prefix(), Revision(from))
    };
    // Another key changes meanwhile, and the watch says how far the store has come.
    let (quiet, other) =
        tokio::join!(client.send(next(start.0 + 1, 300)), client.set(key("b"), "2"));
    let quiet = quiet.unwrap();
    // The step to the newest feature level may come as well.
    assert!(quiet.changes.is_empty() && quiet.up_to >= other.unwrap().revision);
    let waiting = client.send(next(quiet.up_to.0 + 1, 60_000));
    let (seen, set) = tokio::join!(waiting, client.set(key("app/a"), "3"));
    let seen = seen.unwrap();
    assert_eq!((seen.changes.len(), seen.changes[0].revision), (1, set.unwrap().revision));
    assert_eq!(seen.previous[0].as_ref().unwrap().value, "1");
    client.send(Compact { revision: seen.up_to }).await.unwrap();
    let error = client.send(next(start.0, 60_000)).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::Compacted);
    let from_there = client.send(next(seen.up_to.0, 0)).await.unwrap();
    assert_eq!(from_there.changes, seen.changes, "the oldest revision that is kept");
}

#[test]
fn the_command_line_shows_changes_as_they_happen() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(folder.path(), &[]).unwrap();
    let cli = Cli::of(&node);
    assert_eq!(cli.run(&["kv", "batch-write", "app/a=1", "app/b=2"]).code, 0);
    let first = cli.json(&["kv", "watch", "app/", "--since", "1", "--count", "1"]);
    let first: Vec<Value> =
        first.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(first.len(), 2, "the revision is shown whole");
    let first = &first[0];
    assert_eq!(
        (&first["key"], &first["value"], &first["kind"]),
        (&json!("app/a"), &json!("1"), &json!("set"))
    );
    std::thread::scope(|scope| {
        let watch =
            scope.spawn(|| cli.run(&["kv", "watch", "app/b", "--previous", "--count", "2"]));
        // The watch begins with the next change after it has asked, so changes are made until it has two.
        let mut n = 0;
        while !watch.is_finished() {
            n += 1;
            assert_eq!(cli.run(&["kv", "set", "app/b", &n.to_string()]).code, 0);
        }
        let shown = watch.join().unwrap();
        let lines: Vec<_> = shown.text().lines().collect();
        assert_eq!((shown.code, lines.len()), (0, 2), "{}", shown.stderr);
        assert!(
            lines[1].contains("\tset\tapp/b\t") && lines[1].contains("\tbefore: "),
            "{lines:?}"
        );
    });
    let stale = cli.run(&["kv", "compact", "3", "--yes"]);
    assert_eq!(stale.code, 0);
    assert_eq!(cli.json(&["kv", "watch", "--since", "1"]).refusal().1, "COMPACTED");
}
