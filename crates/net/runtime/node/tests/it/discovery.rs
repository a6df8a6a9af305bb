//! Nodes that were told of one other find the whole mesh.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net_node::{
    CallOptions, EntityKeypair, HandlerFuture, MeshConfig, MeshNode, MeshSecret, RpcContext,
    ServiceName,
};

use crate::pair::{addr_of, metrics};

fn node(seed: u8) -> MeshNode {
    let identity = EntityKeypair::from_seed([seed; 32]);
    let secret = MeshSecret::from_cookie("mesh");
    let config = MeshConfig::new(identity, secret, ([127, 0, 0, 1], 0).into());
    MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap()
}

#[tokio::test]
async fn a_node_calls_one_that_it_was_never_told_of() {
    let nodes = [1, 2, 3, 4].map(node);
    for pair in nodes.windows(2) {
        pair[1].connect(&addr_of(&pair[0])).await.unwrap();
    }
    let name = ServiceName::new("echo").unwrap();
    let echo = |_: RpcContext, body: Bytes| HandlerFuture::ready(Ok(body));
    let _served = nodes[3].serve(name.clone(), Arc::new(echo)).unwrap();
    let first = &nodes[0];
    let last = nodes[3].node_id();
    let found = async {
        while !first.members().iter().any(|(id, _)| *id == last) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), found).await.unwrap();
    let reply = first.call(last, &name, Bytes::from_static(b"hello"), CallOptions::default()).await;
    assert_eq!(reply.unwrap().body, "hello");
    assert!(metrics(first).contains("net_known_nodes 4"));
    assert_eq!(first.suspicions(), []);
}

#[tokio::test]
async fn one_that_shuts_down_is_forgotten_by_the_others_and_no_partition_is_seen() {
    let nodes = [1, 2, 3].map(node);
    nodes[1].connect(&addr_of(&nodes[0])).await.unwrap();
    nodes[2].connect(&addr_of(&nodes[1])).await.unwrap();
    let are_known = async |count| {
        while nodes[..2].iter().any(|node| node.members().len() != count) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), are_known(3)).await.unwrap();
    nodes[2].shutdown().await;
    // Far less than the lifetime of what it said last.
    tokio::time::timeout(Duration::from_secs(10), are_known(2)).await.unwrap();
    assert!(nodes[0].partition().borrow().is_empty());
    assert!(metrics(&nodes[0]).contains("net_partitions 0"));
}
