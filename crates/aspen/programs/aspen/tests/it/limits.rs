//! How much one node does for its clients: beyond it they are refused, and counted.

use std::net::UdpSocket;

use aspen_api::cluster::{AddLearner, ClusterStateResult, GetHealth, GetMetrics, MetricsResult};
use aspen_api::kv::{Transact, TransactResult, WriteOperation};
use aspen_api::limits::MAX_REQUESTS_PER_CLIENT;
use aspen_api::{
    ErrorCode, Key, KeyValueStore, MemberId, RequestFrame, RequestId, Response, service,
};
use aspen_client::Client;
use bytes::Bytes;
use net_node::{
    CallOptions, EntityKeypair, MeshConfig, MeshNode, MeshSecret, PeerAddr, ServiceName,
};
use tempfile::TempDir;
use tokio::task::JoinHandle;

use crate::cli::Cli;
use crate::process::{Node, client, ticket};

/// A counter as the node tells it.
fn counter(cli: &Cli, name: &str) -> u64 {
    let metrics = cli.run(&["cluster", "prometheus"]);
    let line = metrics.text().lines().find_map(|line| line.strip_prefix(name));
    line.unwrap().trim().parse().unwrap()
}

fn write(number: usize) -> Transact {
    let key = Key::new(format!("k{number}")).unwrap();
    Transact::always([WriteOperation::set(key, "v")])
}

/// Occupies the node for as long as it waits for a learner that does not answer.
fn slow_request(learner: &UdpSocket) -> AddLearner {
    let entity = EntityKeypair::from_seed([9; 32]).entity_id();
    let addr = PeerAddr::direct(entity, learner.local_addr().unwrap());
    AddLearner { node_id: MemberId(9), addr }
}

/// Sends what it is given at once, over one session, without a client library that would wait.
async fn caller(node: &Node) -> impl Fn(Bytes) -> JoinHandle<Bytes> + use<> {
    let ticket = ticket(node.folder());
    let secret = MeshSecret::new(ticket.mesh_key.0);
    let bind = "127.0.0.1:0".parse().unwrap();
    let own = MeshConfig::new(EntityKeypair::from_seed([8; 32]), secret, bind);
    let own = MeshNode::bind(own).unwrap();
    let peer = own.connect(&ticket.peers()[0]).await.unwrap();
    let name = ServiceName::new(service::CLIENT).unwrap();
    move |body| {
        let own = own.clone();
        let name = name.clone();
        tokio::spawn(async move {
            own.call(peer, &name, body, CallOptions::default()).await.unwrap().body
        })
    }
}

// The clients go on while a program is waited for.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_client_that_asks_too_much_at_once_is_refused_and_ours_does_not() {
    const WRITES: usize = 156;
    let folder = TempDir::new().unwrap();
    let node = Node::start(folder.path(), &[]).unwrap();
    let cli = Cli::of(&node);
    let call = caller(&node).await;
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let slow = slow_request(&silent);
    let occupy = || call(RequestFrame::of(&slow, RequestId::NONE, None));
    let mut waiting: Vec<_> = (0..MAX_REQUESTS_PER_CLIENT).map(|_| occupy()).collect();
    let write = |number| {
        let reply = call(RequestFrame::of(&write(number), RequestId::NONE, None));
        async { Response::<TransactResult>::decode(reply.await.unwrap()).unwrap().result }
    };
    // On a busy machine the first requests end before the last ones arrive: others take their places.
    let mut kept = 0;
    let mut refused = 1;
    while write(0).await.is_ok() {
        kept = 1;
        waiting.push(occupy());
    }
    let writes: Vec<_> = (1..WRITES).map(write).collect();
    for write in writes {
        match write.await {
            Ok(_) => kept += 1,
            Err(error) => {
                assert_eq!(error.code, ErrorCode::ServiceUnavailable);
                assert!(error.message.contains("100 requests of this client"), "{error}");
                refused += 1;
            }
        }
    }
    for add in waiting {
        let reply = Response::<ClusterStateResult>::decode(add.await.unwrap()).unwrap();
        let error = reply.result.unwrap_err();
        match error.code {
            ErrorCode::ServiceUnavailable if error.message.contains("of this client") => {
                refused += 1;
            }
            _ => assert!(error.message.contains("does not answer"), "{error}"),
        }
    }
    assert_eq!(counter(&cli, "aspen_client_requests_refused_total "), refused);
    let found = cli.json(&["kv", "ls"]).json()["count"].as_u64();
    assert_eq!(found, Some(kept), "only writes that were refused did not happen");

    let ours = client(node.folder());
    let writes: Vec<_> = (0..2 * WRITES)
        .map(|number| {
            let ours = ours.clone();
            let key = Key::new(format!("ours{number}")).unwrap();
            tokio::spawn(async move { ours.set(key, "v").await })
        })
        .collect();
    for write in writes {
        write.await.unwrap().unwrap();
    }
    assert_eq!(counter(&cli, "aspen_client_requests_refused_total "), refused);
}

/// One request, once; whether it was answered.
async fn is_served(client: &Client, node: &Node) -> bool {
    let peer = ticket(node.folder()).peers()[0].clone();
    match client.send_to(&peer, GetHealth {}).await {
        Ok(_) => true,
        Err(error) => {
            assert_eq!(error.code, ErrorCode::AtCapacity, "{error}");
            assert!(error.message.contains("clients already"), "{error}");
            false
        }
    }
}

#[tokio::test]
async fn more_clients_may_be_connected_than_are_served_at_once() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(folder.path(), &["--max-clients", "3"]).unwrap();
    let clients: Vec<_> = (0..20).map(|_| client(node.folder())).collect();
    for client in clients.iter().chain(&clients) {
        assert!(is_served(client, &node).await);
    }
    assert_eq!(counter_over(&clients[0], &node).await, 0);
}

/// Refusals for lack of a slot, asked by a client that has one.
async fn counter_over(client: &Client, node: &Node) -> u64 {
    let peer = ticket(node.folder()).peers()[0].clone();
    let text = client.send_to(&peer, GetMetrics {}).await.unwrap().text;
    let line = text.lines().find_map(|line| line.strip_prefix("aspen_clients_refused_total "));
    line.unwrap().parse().unwrap()
}

// The clients go on while a program is waited for.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_client_waits_while_a_node_works_for_as_many_as_it_may() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(folder.path(), &["--max-clients", "1"]).unwrap();
    let call = caller(&node).await;
    let client = client(node.folder());
    let requests = async || {
        let metrics = call(RequestFrame::of(&GetMetrics {}, RequestId::NONE, None)).await.unwrap();
        let metrics = Response::<MetricsResult>::decode(metrics).unwrap().result.unwrap().text;
        let learners = |line: &str| {
            line.strip_prefix("aspen_requests_total{request=\"AddLearner\"} ")?.parse().ok()
        };
        metrics.lines().find_map(learners).unwrap_or(0u64)
    };
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    for round in 1.. {
        let slow = call(RequestFrame::of(&slow_request(&silent), RequestId::NONE, None));
        // Until it has arrived, asked by the same client, which has the slot.
        while requests().await < round {}
        let refused = Cli::of(&node).json(&["--timeout", "300ms", "kv", "set", "k", "v"]);
        requests().await;
        // A machine may be so busy that the slow request ends first.
        if !slow.is_finished() {
            assert_eq!(refused.refusal(), (6, "AT_CAPACITY".into()));
            assert!(refused.stderr.contains("works for 1 clients already"), "{}", refused.stderr);
            client.set(Key::new("k").unwrap(), "v").await.unwrap();
            break;
        }
    }
    assert!(counter_over(&client, &node).await > 0);
    let (_, log) = node.stop();
    assert_eq!(log.matches("--max-clients").count(), 1, "one line for all of them: {log}");
}
