//! How often a call allocates.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]
#![allow(clippy::print_stdout, reason = "the figure is published")]

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use net_node::{
    CallOptions, EntityKeypair, HandlerFuture, MeshConfig, MeshNode, MeshSecret, PeerAddr,
    RpcContext, ServiceName,
};

#[global_allocator]
static ALLOCATOR: dhat::Alloc = dhat::Alloc;

const IN_FLIGHT: u64 = 128;
const ROUNDS: u64 = 100;
/// For both ends together.
const MAX_PER_CALL: f64 = 8.0;

fn node(seed: u8) -> MeshNode {
    let identity = EntityKeypair::from_seed([seed; 32]);
    let secret = MeshSecret::from_cookie("mesh");
    MeshNode::bind(MeshConfig::new(identity, secret, ([127, 0, 0, 1], 0).into())).unwrap()
}

#[tokio::test]
async fn a_call_allocates_four_times_at_each_end_at_most() {
    let _profiler = dhat::Profiler::builder().testing().build();
    let caller = node(1);
    let server = node(2);
    let entity_id = server.entity_id();
    let addr = server.local_addr();
    caller.connect(&PeerAddr::direct(entity_id, addr)).await.unwrap();
    let name = ServiceName::new("echo").unwrap();
    let echo = |_: RpcContext, body: Bytes| HandlerFuture::ready(Ok(body));
    let _served = server.serve(name.clone(), Arc::new(echo)).unwrap();
    let round = async || {
        let call = |_| {
            let body = Bytes::from_static(&[7; 32]);
            let options = CallOptions::default();
            caller.call(server.node_id(), &name, body, options)
        };
        let answers = join_all((0..IN_FLIGHT).map(call)).await;
        assert!(answers.iter().all(Result::is_ok));
    };
    // Tables and buffers grow to what they need.
    for _ in 0..10 {
        round().await;
    }
    let before = dhat::HeapStats::get().total_blocks;
    for _ in 0..ROUNDS {
        round().await;
    }
    let blocks = dhat::HeapStats::get().total_blocks - before;
    let per_call = blocks as f64 / (ROUNDS * IN_FLIGHT) as f64;
    println!("{per_call:.2} allocations for a call, both ends together");
    assert!(per_call <= MAX_PER_CALL, "{per_call}");
}
