//! A relay holds nothing of what it passes on.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use net_crypto::{EntityKeypair, MeshSecret};
use net_node::{
    CallOptions, HandlerFuture, MeshConfig, MeshNode, PeerAddr, RpcContext, ServiceName,
};

use crate::mesh::program::Running;

/// Bytes of a marker that no program contains: text that follows from a number.
fn marker(number: u64) -> Vec<u8> {
    (0..4)
        .flat_map(|i| {
            format!("{:016x}", (number ^ i).wrapping_mul(0x9E37_79B9_7F4A_7C15)).into_bytes()
        })
        .collect()
}

/// How often a text is in the writable memory of a process.
fn count_in_memory(pid: u32, text: &[u8]) -> usize {
    let maps = std::fs::read_to_string(format!("/proc/{pid}/maps")).unwrap();
    let mut memory = File::open(format!("/proc/{pid}/mem")).unwrap();
    let mut count = 0;
    for line in maps.lines().filter(|line| line.split(' ').nth(1).unwrap().starts_with("rw")) {
        let (from, to) = line.split(' ').next().unwrap().split_once('-').unwrap();
        let [from, to] = [from, to].map(|at| u64::from_str_radix(at, 16).unwrap());
        let mut bytes = vec![0; (to - from) as usize];
        // What the kernel keeps for itself cannot be read.
        if memory.seek(SeekFrom::Start(from)).is_ok() && memory.read_exact(&mut bytes).is_ok() {
            count += bytes.windows(text.len()).filter(|window| window == &text).count();
        }
    }
    count
}

fn node(seed: u8, secret: &MeshSecret) -> MeshNode {
    let loopback = SocketAddr::from(([127, 0, 0, 1], 0));
    let identity = EntityKeypair::from_seed([seed; 32]);
    MeshNode::bind(MeshConfig::new(identity, secret.clone(), loopback)).unwrap()
}

#[tokio::test]
async fn no_byte_of_a_call_is_in_the_memory_or_the_log_of_its_relay() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("log");
    let relay = Running::start_logged(folder.path(), "relay", &log);
    let secret = std::fs::read_to_string(folder.path().join("secret")).unwrap();
    let secret = MeshSecret::from_cookie(secret.trim());
    let (entity, address) = relay.address.split_once('@').unwrap();
    let relay_addr = PeerAddr::direct(entity.parse().unwrap(), address.parse().unwrap());
    let caller = node(1, &secret);
    let callee = node(2, &secret);
    for end in [&caller, &callee] {
        end.connect(&relay_addr).await.unwrap();
    }
    let name = ServiceName::new("echo").unwrap();
    let echo = |_: RpcContext, body: Bytes| HandlerFuture::ready(Ok(body));
    let _served = callee.serve(name.clone(), Arc::new(echo)).unwrap();
    let relays = vec![relay_addr.entity_id];
    let behind = PeerAddr { entity_id: callee.entity_id(), addrs: Vec::new(), relays };
    let peer = caller.connect(&behind).await.unwrap();
    let secret_text = marker(1);
    let told_text = marker(2);
    for _ in 0..20 {
        let body = Bytes::from(secret_text.repeat(1_000));
        caller.call(peer, &name, body, CallOptions::default()).await.unwrap();
    }
    // What the relay is told itself is there, so the search finds what there is.
    let echo_of_relay = ServiceName::new("net.echo").unwrap();
    let body = Bytes::from(told_text.repeat(1_000));
    let options = CallOptions::default();
    caller.call(relay_addr.entity_id.node_id(), &echo_of_relay, body, options).await.unwrap();
    assert!(count_in_memory(relay.pid(), &told_text) > 0);
    assert_eq!(count_in_memory(relay.pid(), &secret_text), 0);
    let log = std::fs::read(log).unwrap();
    assert!(!log.windows(32).any(|part| part == &secret_text[..32]));
}
