//! Logs and daemons of a cluster: who may use them, and what is left when their nodes die.

use std::time::Duration;

use aspen_api::cluster::{GetLeader, TransferLeader};
use aspen_api::{Key, KeyValueStore, MemberId, Prefix};
use aspen_client::Client;
use aspen_logs::{ClusterLogs, Intent};
use net_daemons::NewDaemon;
use net_node::NodeId;
use net_redex::{Logs, LogsError, Position};
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::cli::Cli;
use crate::cluster::start;
use crate::process::{Node, client, ticket};
use crate::three::formed;
use crate::tokens::{guarded, issued, key_file};

/// Time for anything to come about on a busy machine.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a command with a token that has these capabilities.
fn run_with(
    (folder, node, cli): (&TempDir, &Node, &Cli),
    capabilities: &[&str],
    args: &[&str],
) -> i32 {
    let key = key_file(node);
    let mut generate = vec!["token", "create", "--key-file", &key];
    capabilities.iter().for_each(|capability| generate.extend(["--capability", capability]));
    let token = issued(folder, cli, &generate);
    cli.run(&[&["--token", &token], args].concat()).code
}

#[test]
fn keys_logs_and_daemons_need_rights_of_their_own() {
    let folder = TempDir::new().unwrap();
    let (node, cli, root) = guarded(&folder);
    let at = (&folder, &node, &cli);
    let append = &["log", "append", "clicks/a", "x"][..];
    let tail = &["log", "tail", "clicks/a", "--from", "0", "--count", "1"][..];
    let run = &["daemon", "run", "native:counter", "--input", "clicks/a", "--output", "totals"][..];
    assert_eq!(cli.run(&["log", "ls"]).code, 5, "a ticket alone opens nothing");
    for command in [append, &["log", "ls"], run, &["daemon", "ls"]] {
        assert_eq!(run_with(at, &["full:"], command), 5, "{command:?}");
    }
    assert_eq!(run_with(at, &["log-write:clicks/"], append), 0);
    assert_eq!(run_with(at, &["log-write:clicks/"], tail), 5);
    assert_eq!(run_with(at, &["log-read:clicks/"], tail), 0);
    assert_eq!(run_with(at, &["log-read:clicks/"], append), 5);
    assert_eq!(run_with(at, &["log-full:other/"], append), 5);
    // A daemon reads and writes no log that its creator may not use.
    assert_eq!(run_with(at, &["daemon:"], run), 5);
    assert_eq!(run_with(at, &["daemon:", "log-read:", "log-write:other"], run), 5);
    assert_eq!(run_with(at, &["daemon:", "log-read:", "log-write:totals"], run), 0);
    assert_eq!(run_with(at, &["daemon:counter"], &["daemon", "show", "counter"]), 0);
    assert_eq!(run_with(at, &["daemon:other"], &["daemon", "stop", "counter"]), 5);
    assert_eq!(run_with(at, &["log-full:"], &["daemon", "ls"]), 5);
    for (capability, kind, name, is_listed) in [
        ("daemon:count", "daemon", "counter", true),
        ("daemon:other", "daemon", "counter", false),
        ("log-read:clicks/", "log", "clicks/a", true),
        ("log-full:other/", "log", "clicks/a", false),
    ] {
        let create =
            ["token", "create", "--key-file", &key_file(&node), "--capability", capability];
        let listed = cli.json(&["--token", &issued(&folder, &cli, &create), kind, "ls"]);
        assert_eq!((listed.code, listed.text().contains(name)), (0, is_listed), "{capability}");
    }
    assert_eq!(run_with(at, &["log-write:clicks/"], &["log", "ls"]), 5);
    assert_eq!(run_with(at, &["log-read:clicks/"], &["log", "ls", "other"]), 5);
    assert_eq!(run_with(at, &["log-full:"], &["log", "rm", "daemon/counter", "--yes"]), 5);
    // A new program could write what the daemon reads where its caller sees it.
    let update = &["daemon", "update", "counter", "native:counter"][..];
    assert_eq!(run_with(at, &["daemon:counter"], update), 5);
    // The letters of a name may have either case, and it is the same log.
    assert_eq!(run_with(at, &["log-write:Clicks/"], &["log", "append", "CLICKS/b", "x"]), 0);
    let history = ["daemon", "run", "native:counter", "--name", "spy", "--input", "DAEMON/counter"];
    assert_eq!(run_with(at, &["daemon:spy", "log-full:"], &history), 5);
    // The overview names all logs and daemons.
    assert_eq!(run_with(at, &["log-full:", "daemon:"], &["--json", "top", "--overview"]), 5);
    let shown = cli.json(&["--token", &root, "top", "--overview"]).json();
    assert_eq!(shown["daemons"][0]["name"], "counter");
    assert_eq!(cli.run(&["--token", &root, "daemon", "stop", "Counter"]).code, 0);
}

#[tokio::test]
async fn a_node_that_has_not_asked_for_access_gets_nothing() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    assert_eq!(cli.run(&["log", "append", "secrets", "x"]).code, 0);
    let client = client(node.folder());
    let member = ticket(node.folder()).peers()[0].clone();
    let member = member.entity_id.node_id();
    client.node().connect(&ticket(node.folder()).peers()[0]).await.unwrap();
    let logs = Logs::through(client.node(), member);
    assert!(matches!(logs.open("secrets").await, Err(LogsError::Denied(_))));
    assert!(logs.list().await.unwrap().0.is_empty());
    let own = Logs::new(client.node());
    assert!(own.open("secrets").await.is_err());
    let wants = vec![Intent::Read { prefix: "secrets".parse().unwrap() }];
    let _access = ClusterLogs::open(&client, wants).await.unwrap();
    assert!(logs.open("secrets").await.is_ok());
}

/// Appends events and writes keys until it is told to stop. Returns how many of each were acknowledged.
async fn work(client: Client, logs: ClusterLogs, mut stop: watch::Receiver<bool>) -> u64 {
    let clicks = logs.open("clicks").await.unwrap();
    let mut count = 0_u64;
    while timeout(Duration::from_millis(20), stop.wait_for(|stop| *stop)).await.is_err() {
        clicks.append(count.to_string()).await.unwrap();
        let key: Key = format!("app/{count}").parse().unwrap();
        // On a busy machine, the cluster may have no leader for longer than a client waits.
        let set = async {
            while client.set(key.clone(), count.to_string()).await.is_err() {
                sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(WAIT_TIMEOUT, set).await.expect("no key can be written");
        count += 1;
    }
    count
}

/// The index of the node that runs the daemon, once it is another one than `before`.
async fn host(logs: &ClusterLogs, ids: &[NodeId], before: Option<usize>) -> usize {
    let found = async {
        loop {
            if let Ok(shown) = logs.daemons().show("counter").await
                && shown.phase == "running"
                && let Some(at) = ids.iter().position(|id| Some(id.0) == shown.host)
                && Some(at) != before
            {
                return at;
            }
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(WAIT_TIMEOUT, found).await.expect("no node runs the daemon")
}

/// Has a node lead the cluster.
async fn lead(client: &Client, node: MemberId) {
    let led = async {
        while client.send(GetLeader {}).await.ok().and_then(|found| found.leader?.node_id.into())
            != Some(node)
        {
            // It may not be ready yet.
            let _ = client.send(TransferLeader { target: Some(node) }).await;
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(WAIT_TIMEOUT, led).await.expect("the daemon's host does not lead");
}

/// Kills the node that leads the cluster and runs the daemon, so many times, while events and keys are written.
async fn kill_host_and_leader(kills: usize) {
    let folder = TempDir::new().unwrap();
    let mut nodes = formed(&folder).map(Some);
    let of = |node: &Option<Node>| client(node.as_ref().unwrap().folder());
    let members = of(&nodes[0]).send(GetLeader {}).await.map(drop);
    members.unwrap();
    let client = of(&nodes[0]);
    let state = client.send(aspen_api::cluster::GetClusterState {}).await.unwrap();
    let mut known = state.nodes;
    // `formed` starts them in the order of their folders.
    known.sort_by_key(|member| {
        nodes.iter().position(|node| {
            node.as_ref().unwrap().field("node_id") == member.node_id.0.to_string()
        })
    });
    let ids: Vec<_> = known.iter().map(|member| member.addr.entity_id.node_id()).collect();
    let all = Prefix::ALL;
    let wants = vec![
        Intent::Read { prefix: all.clone() },
        Intent::Write { prefix: all.clone() },
        Intent::Daemons { prefix: all },
    ];
    let logs = ClusterLogs::open(&client, wants.clone()).await.unwrap();
    let inputs = vec!["clicks".to_owned()];
    let output = Some("totals".to_owned());
    let program = "native:counter".to_owned();
    let new = NewDaemon { program, inputs, output, ..NewDaemon::default() };
    logs.daemons().run("counter", new).await.unwrap();
    let (stop, stopped) = watch::channel(false);
    let writer = of(&nodes[1]);
    let written = ClusterLogs::open(&writer, wants).await.unwrap();
    let work = tokio::spawn(work(writer, written, stopped));
    for _ in 0..kills {
        let at = host(&logs, &ids, None).await;
        lead(&client, known[at].node_id).await;
        nodes[at].take().unwrap().kill();
        host(&logs, &ids, Some(at)).await;
        nodes[at] = Some(start(&folder, &(at + 1).to_string(), &[]));
    }
    stop.send_replace(true);
    let count = timeout(WAIT_TIMEOUT, work).await.unwrap().unwrap();
    let mut totals = logs.open("totals").await.unwrap().tail(Position::Start);
    for n in 0..count {
        let total = timeout(WAIT_TIMEOUT, totals.next()).await.unwrap().unwrap().unwrap();
        assert_eq!(total.data, (n + 1).to_string(), "event {n} of {count}");
        let key: Key = format!("app/{n}").parse().unwrap();
        assert_eq!(client.get(key).await.unwrap().item.unwrap().value, n.to_string());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_event_is_counted_once_when_the_leader_dies_with_the_daemon() {
    kill_host_and_leader(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test storms"]
async fn each_event_is_counted_once_when_the_leader_dies_with_the_daemon_twenty_times() {
    kill_host_and_leader(20).await;
}

#[test]
fn a_member_in_maintenance_hands_over_the_leadership_of_the_cluster() {
    let folder = TempDir::new().unwrap();
    let nodes = formed(&folder);
    let cli = Cli::of(&nodes[0]);
    let leader = || {
        let members = cli.json(&["cluster", "status"]).json()["items"].take();
        let leader = members.as_array()?.iter().find(|member| member["is_leader"] == true);
        Some(leader?["node_id"].to_string())
    };
    let first = crate::process::until("a leader", leader);
    crate::process::until("copies on the other members", || {
        (cli.run(&["cluster", "health", "--without", &first]).code == 0).then_some(())
    });
    let entered = cli.run(&["admin", "enter-maintenance", "--node", &first]);
    assert_eq!(entered.code, 0, "{}", entered.stderr);
    crate::process::until("another leader", || leader().filter(|next| *next != first));
}
