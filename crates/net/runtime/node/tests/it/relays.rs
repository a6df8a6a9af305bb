//! Calls between nodes that reach each other only through a third.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net_node::{
    CallOptions, HandlerFuture, MeshNode, NodeId, PeerAddr, RpcContext, RpcError, ServeHandle,
    ServiceName,
};

use crate::pair::{addr_of, metrics, node};

fn name() -> ServiceName {
    ServiceName::new("echo").unwrap()
}

/// A caller and a callee, whose address the caller does not know, but which relays it is near.
async fn apart(relays: &[MeshNode]) -> (MeshNode, MeshNode, PeerAddr) {
    let caller = node(1, "mesh");
    let callee = node(2, "mesh");
    for relay in relays {
        caller.add_peer(addr_of(relay));
        callee.connect(&addr_of(relay)).await.unwrap();
    }
    let relays = relays.iter().map(MeshNode::entity_id).collect();
    let addr = PeerAddr { entity_id: callee.entity_id(), addrs: Vec::new(), relays };
    (caller, callee, addr)
}

fn serve_echo(node: &MeshNode) -> ServeHandle {
    let echo = |_: RpcContext, body: Bytes| HandlerFuture::ready(Ok(body));
    node.serve(name(), Arc::new(echo)).unwrap()
}

async fn echo(caller: &MeshNode, peer: NodeId, body: Bytes) -> Result<Bytes, RpcError> {
    let options = CallOptions { deadline: Duration::from_secs(5), ..CallOptions::default() };
    caller.call(peer, &name(), body, options).await.map(|reply| reply.body)
}

fn relayed(node: &MeshNode) -> u64 {
    let metrics = metrics(node);
    let mut lines = metrics.lines();
    let value = lines.find_map(|line| line.strip_prefix("net_relayed_packets_total "));
    value.unwrap().parse().unwrap()
}

#[tokio::test]
async fn a_call_passes_a_relay_and_fails_without() {
    let relay = node(3, "mesh");
    let (caller, callee, addr) = apart(std::slice::from_ref(&relay)).await;
    let _served = serve_echo(&callee);
    let peer = caller.connect(&addr).await.unwrap();
    for len in [10, 1 << 20] {
        let body = Bytes::from(vec![7; len]);
        assert_eq!(echo(&caller, peer, body.clone()).await.unwrap(), body);
    }
    assert!(relayed(&relay) > 200);
    relay.shutdown().await;
    echo(&caller, peer, Bytes::new()).await.unwrap_err();
}

#[tokio::test]
async fn calls_continue_through_another_relay_when_one_ends() {
    let relays = [node(3, "mesh"), node(4, "mesh")];
    let (caller, callee, addr) = apart(&relays).await;
    let _served = serve_echo(&callee);
    let peer = caller.connect(&addr).await.unwrap();
    let before = relays.each_ref().map(relayed);
    for _ in 0..50 {
        echo(&caller, peer, Bytes::from_static(b"!")).await.unwrap();
    }
    let used = relays.iter().zip(before).max_by_key(|(relay, before)| relayed(relay) - before);
    used.unwrap().0.shutdown().await;
    assert_eq!(echo(&caller, peer, Bytes::from_static(b"?")).await.unwrap(), "?");
}

#[tokio::test]
async fn a_crowd_that_calls_at_once_loses_no_packet_at_its_relay() {
    let relay = node(3, "mesh");
    let (_caller, callee, addr) = apart(std::slice::from_ref(&relay)).await;
    let _served = serve_echo(&callee);
    let mut callers = Vec::new();
    for seed in 50..200 {
        let caller = node(seed, "mesh");
        caller.add_peer(addr_of(&relay));
        callers.push((caller.connect(&addr).await.unwrap(), caller));
    }
    for _ in 0..3 {
        let calls = callers.iter().map(|(peer, caller)| echo(caller, *peer, Bytes::new()));
        futures_util::future::try_join_all(calls).await.unwrap();
    }
    assert!(metrics(&relay).contains("net_drops_total{reason=\"relay_paced\"} 0\n"));
}
