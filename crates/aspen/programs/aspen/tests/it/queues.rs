//! Queues on real nodes: every verb, workers that run commands, and the death of the leader under load.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use aspen_client::{Client, ClientOptions};
use aspen_coordination::queue::{NewItem, QueueAck, QueueDequeue, QueueEnqueue};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::only;
use crate::process::{Node, signal, until};
use crate::three::formed;

#[test]
fn every_verb_moves_items_as_it_says() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(folder.path(), &[]).unwrap();
    let cli = Cli::of(&node);
    let queue = |args: &[&str]| cli.json(&[&["queue"], args].concat());
    assert_eq!(queue(&["enqueue", "mail", r#"{"to": 1}"#]).json()["item_id"], 1);
    let taken = cli.run(&["queue", "dequeue", "mail", "--wait"]);
    assert_eq!((taken.code, taken.text()), (0, r#"{"to": 1}"#));
    let (_, receipt) = taken.stderr.trim().rsplit_once(' ').unwrap();
    assert_eq!(
        queue(&["extend", "mail", receipt, "--visibility", "5min"]).json()["is_success"],
        true
    );
    assert_eq!(queue(&["ack", "mail", receipt]).json()["is_success"], true);
    let again = queue(&["ack", "mail", receipt]);
    assert_eq!((again.code, &again.document()["status"]), (1, &json!("conflict")));
    let empty = cli.run(&["queue", "dequeue", "mail"]);
    assert_eq!((empty.code, empty.text()), (3, ""));

    let added = cli.run_with(&["queue", "enqueue-batch", "mail", "--file", "-"], b"a\nb\nc\n");
    assert_eq!(added.text(), "2\n3\n4\n");
    let taken = queue(&["dequeue", "mail", "--max", "2"]).json();
    let receipts = [0, 1].map(|n| taken["items"][n]["receipt"].as_str().unwrap().to_owned());
    assert_eq!(queue(&["nack", "mail", &receipts[0], "--reject", "--error", "no route"]).code, 0);
    assert_eq!(queue(&["nack", "mail", &receipts[1], "--delay", "10min"]).code, 0);
    assert_eq!(queue(&["peek", "mail"]).json()["items"][0]["payload"], "c");
    let all = queue(&["peek", "mail", "--all"]).json();
    assert_eq!((&all["count"], &all["items"][0]["state"]), (&json!(2), &json!("delayed")));
    let dead = queue(&["dlq", "mail"]).json()["items"][0].clone();
    let found = ["payload", "reason", "last_error"].map(|name| dead[name].clone());
    assert_eq!(found, ["a", "explicitly_rejected", "no route"].map(Value::from));
    let status = queue(&["show", "mail"]).json();
    let counts = ["ready", "delayed", "in_flight", "dead"].map(|name| status[name].clone());
    assert_eq!(counts, [1, 1, 0, 1].map(Value::from));
    let listed = queue(&["ls"]).json();
    assert_eq!((&listed["count"], &listed["items"][0]["name"]), (&json!(1), &json!("mail")));
    assert_eq!(listed["items"][0]["dead"], 1);
    assert_eq!(queue(&["purge", "mail"]).refusal(), (2, "USAGE".into()), "it asks first");
    assert_eq!(queue(&["redrive", "mail", "2"]).json()["count"], 1);
    assert_eq!(queue(&["redrive", "mail", "99"]).refusal(), (3, "NOT_FOUND".into()));
    assert_eq!(queue(&["purge", "mail", "--yes"]).json()["count"], 3);
    assert_eq!(queue(&["rm", "mail", "--yes"]).json()["was_deleted"], true);
    assert_eq!(queue(&["ls"]).json()["count"], 0);
    assert_eq!(queue(&["show", "mail"]).code, 3);

    assert_eq!(
        queue(&["create", "jobs", "--max-attempts", "1", "--ttl", "1h"]).json()["was_created"],
        true
    );
    assert_eq!(queue(&["create", "jobs"]).code, 1);
}

#[test]
fn a_worker_acknowledges_what_its_command_has_done() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(&folder.path().join("node"), &[]).unwrap();
    let cli = Cli::of(&node);
    cli.run(&["queue", "enqueue", "jobs", "first"]);
    let script = "cat; echo \" $ASPEN_QUEUE $ASPEN_ITEM_ID $ASPEN_ATTEMPT\"; exit";
    let run = |code: &str| {
        let script = format!("{script} {code}");
        let ran = cli.run(&["queue", "dequeue", "jobs", "--wait", "--", "sh", "-c", &script]);
        (ran.code, ran.text().to_owned())
    };
    assert_eq!(run("7"), (7, "first jobs 1 1\n".into()));
    assert_eq!(run("0"), (0, "first jobs 1 2\n".into()));
    assert_eq!(cli.run(&["queue", "dequeue", "jobs", "--", "cat"]).code, 3);

    // A worker that is asked to end gives its item back at once, and the attempt does not count.
    let done = folder.path().join("done");
    let script = format!("cat >> {0}; [ $ASPEN_ITEM_ID = 4 ] && exec sleep 600", done.display());
    let worker =
        ["queue", "dequeue", "jobs", "--forever", "--", "sh", "-c", &format!("{script}; true")];
    let worker = cli.start(&worker);
    cli.run(&["queue", "enqueue-batch", "jobs", "a", "b", "c"]);
    until("the last item", || (std::fs::read_to_string(&done).ok()? == "abc").then_some(()));
    signal(&worker, "TERM");
    assert_eq!(worker.wait_with_output().unwrap().status.code(), Some(128 + 15));
    let status = cli.json(&["queue", "show", "jobs"]).json();
    assert_eq!((&status["ready"], &status["total_acknowledged"]), (&json!(1), &json!(3)));
    assert_eq!(run("0"), (0, "c jobs 4 1\n".into()));
    // The worker got "b" and "c" with its acknowledgements.
    let requests = "aspen_requests_total{request=\"QueueAckAndDequeue\"} 2\n";
    assert!(cli.run(&["cluster", "prometheus"]).text().contains(requests));
}

const PRODUCERS: usize = 6;
const ITEMS: usize = 100;

async fn produce(client: Client, producer: usize, added: Arc<AtomicUsize>) {
    for n in 0..ITEMS {
        let items = vec![NewItem::new(format!("{producer}/{n}"))];
        let name = "mail".parse().unwrap();
        client
            .send(QueueEnqueue { name, items })
            .await
            .expect("no producer notices the leader's death");
        added.fetch_add(1, Ordering::Relaxed);
    }
}

/// Takes items until all are done; notes each one whose acknowledgement succeeded.
async fn consume(client: Client, done: Arc<Mutex<BTreeMap<String, usize>>>) {
    while done.lock().unwrap().len() < PRODUCERS * ITEMS {
        let dequeue = QueueDequeue {
            name: "mail".parse().unwrap(),
            consumer: "worker".to_owned(),
            max_items: 3,
            visibility_timeout_ms: Some(5_000),
            wait_ms: 500,
        };
        for taken in client.send(dequeue).await.expect("no consumer notices it either").items {
            let ack = QueueAck { name: "mail".parse().unwrap(), receipts: vec![taken.receipt] };
            if client.send(ack).await.unwrap().is_success() {
                let payload = String::from_utf8(taken.item.payload.to_vec()).unwrap();
                *done.lock().unwrap().entry(payload).or_default() += 1;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_death_of_the_leader_loses_and_doubles_no_item() {
    let folder = TempDir::new().unwrap();
    let nodes = formed(&folder);
    let connect = |n: usize| {
        Client::connect(&crate::process::ticket(nodes[n % 3].folder()), ClientOptions::default())
            .unwrap()
    };
    let added = Arc::new(AtomicUsize::new(0));
    let done = Arc::new(Mutex::default());
    let producers = (0..PRODUCERS).map(|n| tokio::spawn(produce(connect(n), n, added.clone())));
    let consumers = (0..PRODUCERS).map(|n| tokio::spawn(consume(connect(n), done.clone())));
    let tasks: Vec<_> = producers.chain(consumers).collect();
    while added.load(Ordering::Relaxed) < PRODUCERS * ITEMS / 3 {
        tokio::task::yield_now().await;
    }
    let [leader, second, _third] = nodes;
    leader.kill();
    for task in tasks {
        task.await.unwrap();
    }
    let done = done.lock().unwrap();
    let twice: Vec<_> = done.iter().filter(|(_, count)| **count != 1).collect();
    assert!(twice.is_empty(), "acknowledged more than once: {twice:?}");
    let status = Cli::with(&only(&second)).json(&["queue", "show", "mail"]).json();
    let total = json!(PRODUCERS * ITEMS);
    assert_eq!((&status["total_enqueued"], &status["total_acknowledged"]), (&total, &total));
}
