//! Members that are replaced, one after the other, until none of the first is left.

use aspen_api::KeyValueStore;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{join, join_with, only, start};
use crate::process::{client, until};

// The client runs while a program is waited for.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_client_outlives_every_member_that_its_ticket_names() {
    let folder = TempDir::new().unwrap();
    let first = start(&folder, "1", &["--node-id", "1"]);
    let client = client(first.folder());
    let write = |value: &'static str| client.set("k".parse().unwrap(), value);
    write("1").await.unwrap();
    let (second, two) = join(&folder, "2", &Cli::of(&first), &first);
    let two = two.to_string();
    let replace = ["--force", "--replace-node"];
    let promote = ["cluster", "promote", &two];
    assert_eq!(Cli::of(&first).run(&[&promote[..], &replace, &["1"]].concat()).code, 0);
    // The first still runs and says who took its place.
    write("2").await.unwrap();
    let (third, three) = join(&folder, "3", &Cli::of(&second), &second);
    let three = three.to_string();
    let promote = ["cluster", "promote"];
    let promote = [&promote[..], &[&three], &replace, &[&two]].concat();
    assert_eq!(Cli::of(&second).run(&promote).code, 0);
    write("3").await.unwrap();
    first.kill();
    second.kill();
    write("4").await.unwrap();
    assert_eq!(client.get("k".parse().unwrap()).await.unwrap().item.unwrap().version, 4);
    drop(third);
}

#[test]
fn a_node_that_was_replaced_says_so_and_can_be_expunged() {
    let folder = TempDir::new().unwrap();
    let first = start(&folder, "1", &["--node-id", "1"]);
    let (second, two) = join(&folder, "2", &Cli::of(&first), &first);
    let second_cli = Cli::with(&only(&second));
    let number = two.to_string();
    let promote = ["cluster", "promote", &number, "--replace-node", "1", "--force"];
    assert_eq!(Cli::of(&first).run(&promote).code, 0);
    let of_first = Cli::with(&only(&first));
    let status = until("what the removed node finds out", || {
        let status = of_first.json(&["cluster", "status"]).json();
        (status["is_removed"] == true).then_some(status)
    });
    let nodes = status["items"].as_array().unwrap();
    assert_eq!(
        (nodes.len(), &nodes[0]["node_id"], &status["told_by"]),
        (1, &two.into(), &two.into())
    );
    let text = of_first.run(&["cluster", "status"]);
    assert!(text.stderr.contains("was removed from the cluster"), "{}", text.stderr);
    let health = of_first.run(&["cluster", "health", "--node"]);
    assert_ne!(health.code, 0);
    assert!(health.text().contains("was removed from the cluster"), "{}", health.text());

    let addr = format!("{}@{}", first.field("entity_id"), first.field("udp"));
    let expunge = ["cluster", "expunge", "1"];
    let expunged = second_cli.run(&expunge);
    assert_eq!(expunged.code, 0, "{}", expunged.stderr);
    let again = second_cli.json(&["cluster", "add-learner", "--node-id", "1", "--addr", &addr]);
    assert_eq!(again.refusal(), (1, "CONFLICT".into()));
    assert!(again.stderr.contains("expunged"), "{}", again.stderr);
    assert_eq!(second_cli.run(&expunge).code, 3, "it is done");
}

#[test]
fn a_leader_that_is_replaced_hands_over_first() {
    // An election would take longer than a request may.
    const PATIENT: [&str; 2] = ["--election-timeout-min-ms", "30000"];
    let folder = TempDir::new().unwrap();
    let first = start(&folder, "1", &[&PATIENT[..], &["--node-id", "1"]].concat());
    let cli = Cli::of(&first);
    let (_second, two) = join_with(&folder, "2", &cli, &first, &PATIENT, &[]);
    assert_eq!(cli.run(&["cluster", "promote", &two.to_string(), "--force"]).code, 0);
    let (_third, three) = join_with(&folder, "3", &cli, &first, &PATIENT, &[]);
    let replace = ["cluster", "promote", &three.to_string(), "--replace-node", "1", "--force"];
    let replaced = cli.json(&replace);
    assert_eq!(replaced.code, 0, "{}", replaced.stderr);
    let nodes = replaced.json()["items"].clone();
    let voters = nodes.as_array().unwrap().iter().filter(|node| node["is_voter"] == true);
    assert_eq!(voters.count(), 2);
    assert_eq!(cli.run(&["--timeout", "20s", "kv", "set", "k", "v"]).code, 0);
}

#[test]
fn the_only_member_with_a_blob_hands_it_over_before_it_is_replaced() {
    let folder = TempDir::new().unwrap();
    let first = start(&folder, "1", &["--node-id", "1"]);
    let cli = Cli::of(&first);
    let put = ["--json", "blob", "put", "-", "--name", "one", "--replicas", "1"];
    let put = cli.run_with(&put, b"copy").json();
    let hash = put["hash"].as_str().unwrap();
    let others = ["2", "3", "4"].map(|name| join(&folder, name, &cli, &first));
    let ids = others.each_ref().map(|(_, id)| id.to_string());
    let replaced = cli.run(&["cluster", "change-membership", &ids[0], &ids[1], &ids[2]]);
    assert_eq!(replaced.code, 0, "{}", replaced.stderr);
    first.kill();
    assert_eq!(Cli::of(&others[0].0).run(&["blob", "get", hash]).text(), "copy");
}
