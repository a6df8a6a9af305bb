//! `aspen blob`, and values of keys that are blobs, on real nodes.

use std::time::{Duration, Instant};

use aspen_blobs::{ClusterBlobs, Rights, RowBlobs, large};
use net_blobs::KeepOptions;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{only, start};
use crate::process::{Node, client, until};
use crate::three::formed;

/// Bytes that do not repeat.
fn noise(len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    blake3::Hasher::new().update(b"noise").finalize_xof().fill(&mut bytes);
    bytes
}

#[test]
fn a_collection_frees_what_deleted_keys_needed_and_nothing_else() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(&folder.path().join("node"), &[]).unwrap();
    let cli = Cli::of(&node);
    let kept = noise(3_000_000);
    let deleted = noise(2_000_000).into_iter().rev().collect::<Vec<u8>>();
    assert_eq!(cli.run_with(&["kv", "set", "kept", "--file", "-"], &kept).code, 0);
    assert_eq!(cli.run_with(&["kv", "set", "deleted", "--file", "-"], &deleted).code, 0);
    assert_eq!(cli.run(&["kv", "rm", "deleted"]).code, 0);
    let collect =
        |age| cli.json(&["blob", "gc", "--yes", "--older-than", age]).json()["items"].take();
    assert_eq!(collect("1h")[0]["bytes"], 0);
    let freed = collect("0s")[0]["bytes"].as_u64().unwrap();
    assert!((2_000_000..2_100_000).contains(&freed), "{freed}");
    assert!(cli.run(&["kv", "get", "kept"]).stdout == kept);
}

#[test]
fn scenario_09_blobs_are_on_all_members_and_outlive_the_leader() {
    let folder = TempDir::new().unwrap();
    let [first, second, third] = formed(&folder);
    let [one, two, three] = [&first, &second, &third].map(|node| Cli::with(&only(node)));
    let file = folder.path().join("photo.jpg");
    let photo = noise(200_000);
    std::fs::write(&file, &photo).unwrap();
    let added = two.run(&["blob", "put", file.to_str().unwrap()]);
    assert_eq!(added.code, 0, "{}", added.stderr);
    let hash = added.text().trim();
    assert_eq!(one.run(&["blob", "pin", hash, "--name", "album"]).code, 0);
    let found = three.json(&["blob", "show", hash]).json();
    assert_eq!(found["names"], serde_json::json!(["album", "photo.jpg"]));
    assert_eq!((&found["bytes"], found["nodes"].as_array().unwrap().len()), (&200_000.into(), 3));
    let large = noise(5_000_000);
    let set = one.run_with(&["kv", "set", "film", "--file", "-"], &large);
    assert_eq!(set.code, 0, "{}", set.stderr);

    first.kill();
    let killed_at = Instant::now();
    assert!(three.run(&["blob", "get", hash]).stdout == photo);
    // No reader waits for the dead node.
    assert!(killed_at.elapsed() < Duration::from_secs(5), "{:?}", killed_at.elapsed());
    let all = Cli::of(&second);
    assert!(all.run(&["kv", "get", "film"]).stdout == large);
    let name = ["blob", "unpin", hash, "--name", "album"];
    assert_eq!(all.run(&name).code, 0);

    // The node catches up by itself.
    let first = start(&folder, "1", &[]);
    let one = Cli::with(&only(&first));
    until("the name to be gone", || {
        let found = one.json(&["blob", "show", hash]).json();
        (found["names"] == serde_json::json!(["photo.jpg"])).then_some(())
    });
    assert_eq!(one.run(&["blob", "unpin", hash]).code, 0);
    assert_eq!(two.run(&["blob", "show", hash]).code, 3);
    let listed = one.json(&["blob", "ls"]).json()["items"].take();
    assert_eq!(listed[0]["names"], serde_json::json!(["kv"]));
    let value = listed[0]["hash"].as_str().unwrap();
    assert_eq!(one.run(&["blob", "unpin", value]).code, 1, "a key needs it");
}

#[test]
fn a_value_that_looks_like_a_reference_comes_back_as_it_is() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let hash = cli.run_with(&["blob", "put", "-", "--name", "secret"], b"secret");
    let fake = format!("__blob:{}:6", hash.text().trim());
    assert_eq!(cli.run(&["kv", "set", "k", &fake]).code, 0);
    assert_eq!(cli.run(&["kv", "get", "k"]).text(), fake);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blob_is_held_until_its_row_is_written_whichever_member_sweeps() {
    let folder = TempDir::new().unwrap();
    let nodes = formed(&folder);
    let client = client(nodes[0].folder());
    let blobs = ClusterBlobs::open(&client, Rights::Write).await.unwrap();
    let rows = RowBlobs::of_client(&client, &blobs);
    let options = KeepOptions::named(large::NAME);
    let put = async || rows.put(std::io::Cursor::new(noise(100_000)), &options).await.unwrap();
    // The blob exists already, without a row.
    put().await.1.end().await;
    let (stored, hold) = put().await;
    let survives = || {
        for node in &nodes {
            Cli::with(&only(node)).json(&["blob", "gc", "--yes", "--older-than", "0s"]).json();
        }
        Cli::of(&nodes[0]).run(&["blob", "get", &stored.hash.to_string()]).code == 0
    };
    assert!(survives());
    hold.end().await;
    assert!(!survives());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_node_guards_the_names_of_all_systems() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(&folder.path().join("node"), &[]).unwrap();
    let cli = Cli::of(&node);
    let client = client(node.folder());
    let blobs = ClusterBlobs::open(&client, Rights::Manage).await.unwrap();
    for name in ["kv", "s3", "git", "ci", "plugins", "program of counter"] {
        let refused = cli.run_with(&["blob", "put", "-", "--name", name], b"mine");
        assert!(
            refused.code == 2 && refused.stderr.contains("own use"),
            "{name}: {}",
            refused.stderr
        );
        let stored = blobs.for_system().put(name.as_bytes(), &KeepOptions::named(name)).await;
        let hash = stored.unwrap().hash.to_string();
        assert_eq!(cli.run(&["blob", "pin", &hash, "--name", "mine"]).code, 0);
        assert_eq!(cli.run(&["blob", "unpin", &hash]).code, 1, "{name}");
        assert_eq!(cli.run(&["blob", "unpin", &hash, "--name", name]).code, 2, "{name}");
        assert_eq!(cli.run(&["blob", "unpin", &hash, "--name", "mine"]).code, 0);
        assert_eq!(cli.json(&["blob", "show", &hash]).json()["names"], serde_json::json!([name]));
    }
    let lost = format!("__blob:{}:9", "7".repeat(64));
    aspen_api::KeyValueStore::set(&client, "lost".parse().unwrap(), lost).await.unwrap();
    assert!(cli.run(&["blob", "gc"]).stderr.contains("on no member"));
}
