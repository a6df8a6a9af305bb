//! What users of the mesh try first, by the numbers of the scenarios.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net_node::{
    CallOptions, ChannelConfig, EntityKeypair, HandlerFuture, Item, MeshConfig, MeshNode,
    MeshSecret, PeerAddr, PeerPolicy, RpcContext, ServiceName, StreamConfig, StreamError,
    StreamMode, Subprotocol, SubscribeOptions,
};
use tokio::net::UdpSocket;

use crate::pair::{addr_of, metrics, node};

const TRANSFER: Subprotocol = Subprotocol(0x8001);

fn ordered(window_bytes: u32) -> StreamConfig {
    let mode = StreamMode::ORDERED;
    StreamConfig { mode, window_bytes, subprotocol: TRANSFER, ..StreamConfig::default() }
}

/// Passes datagrams on between a node and the one that dials it, but for each tenth.
async fn lossy(to: SocketAddr) -> (SocketAddr, tokio::task::JoinHandle<()>) {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let addr = socket.local_addr().unwrap();
    let path = tokio::spawn(async move {
        let mut buffer = vec![0; 65_536];
        let mut other = None;
        let mut count = 0u32;
        while let Ok((len, from)) = socket.recv_from(&mut buffer).await {
            count += 1;
            if from != to {
                other = Some(from);
            }
            let Some(next) = (if from == to { other } else { Some(to) }) else { continue };
            if !count.is_multiple_of(10) {
                socket.send_to(&buffer[..len], next).await.unwrap();
            }
        }
    });
    (addr, path)
}

#[tokio::test]
async fn scenario_20_a_large_transfer_survives_the_loss_of_each_tenth_packet() {
    let sender = node(1, "mesh");
    let receiver = node(2, "mesh");
    let mut streams = receiver.listen(TRANSFER).unwrap();
    let (through, _path) = lossy(receiver.local_addr()).await;
    let peer = sender.connect(&PeerAddr::direct(receiver.entity_id(), through)).await.unwrap();
    let contents: Vec<u8> =
        (0..3u32 << 20).map(|i| (i.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
    for (window_bytes, len) in [(1 << 20, contents.len()), (512, 20_000)] {
        let stream = sender.open_stream(peer, ordered(window_bytes)).await.unwrap();
        let sent = contents[..len].to_vec();
        let sending = tokio::spawn(async move {
            for part in sent.chunks(if len > 1 << 20 { 60_000 } else { 400 }) {
                stream.send(Bytes::copy_from_slice(part)).await.unwrap();
            }
            stream.finish();
            stream
        });
        let mut incoming = streams.accept().await.unwrap();
        let mut received = Vec::with_capacity(len);
        while let Some(part) = incoming.receive().await.unwrap() {
            received.extend_from_slice(&part);
        }
        assert!(received == contents[..len], "the transfer differs");
        sending.await.unwrap();
    }
    // One that the receiver gives up is reset at the sender.
    let stream = sender.open_stream(peer, ordered(1 << 16)).await.unwrap();
    stream.send(Bytes::from_static(b"unwanted")).await.unwrap();
    drop(streams.accept().await.unwrap());
    let ended = loop {
        if let Err(error) = stream.send(Bytes::from_static(b"more")).await {
            break error;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    assert!(matches!(ended, StreamError::Reset { .. } | StreamError::Finished), "{ended:?}");
}

#[tokio::test]
#[ignore = "cargo xtask test endurance"]
async fn scenario_20_both_ends_give_up_a_stream_whose_path_is_gone() {
    let sender = node(1, "mesh");
    let receiver = node(2, "mesh");
    let mut streams = receiver.listen(TRANSFER).unwrap();
    let (through, path) = lossy(receiver.local_addr()).await;
    let peer = sender.connect(&PeerAddr::direct(receiver.entity_id(), through)).await.unwrap();
    let mut stream = sender.open_stream(peer, ordered(512)).await.unwrap();
    stream.send(Bytes::from_static(b"first")).await.unwrap();
    let mut incoming = streams.accept().await.unwrap();
    assert_eq!(incoming.receive().await.unwrap().unwrap(), "first");
    path.abort();
    stream.send(Bytes::from_static(b"lost")).await.unwrap();
    for end in [&mut stream, &mut incoming] {
        let ended = tokio::time::timeout(Duration::from_secs(120), end.receive()).await.unwrap();
        assert!(matches!(ended, Err(StreamError::SessionClosed)), "{ended:?}");
    }
}

#[tokio::test]
async fn scenario_22_two_members_of_a_group_divide_a_hundred_events() {
    let publishing = node(1, "mesh");
    let one = node(2, "mesh");
    let two = node(3, "mesh");
    let publisher = publishing.publisher(ChannelConfig::new("jobs").unwrap()).unwrap();
    let mut members = Vec::new();
    for node in [&one, &two] {
        node.connect(&addr_of(&publishing)).await.unwrap();
        let options =
            SubscribeOptions { group: "workers".to_owned(), ..SubscribeOptions::default() };
        members.push(node.subscribe("jobs", options).await.unwrap());
    }
    for i in 0..100u8 {
        assert_eq!(publisher.publish([i]).unwrap().subscribers, 1, "a group counts as one");
    }
    assert_eq!(publisher.flush(Duration::from_secs(10)).await, 0);
    drop(publisher);
    let mut shares = Vec::new();
    for mut member in members {
        let mut share = Vec::new();
        loop {
            match member.next().await.unwrap() {
                Item::Event { payload, is_again, .. } => {
                    assert!(!is_again);
                    share.push(payload[0]);
                }
                Item::Joined { .. } => {}
                Item::Left { reason: None, .. } => break,
                other => panic!("{other:?}"),
            }
        }
        shares.push(share);
    }
    assert!(shares.iter().all(|share| share.len().abs_diff(50) <= 1), "{shares:?}");
    let mut all = shares.concat();
    all.sort_unstable();
    assert_eq!(all, Vec::from_iter(0..100));
}

/// The program of scenario 32: it knows the id of the node that it works with, and no more.
async fn program(node: &MeshNode, other: net_node::NodeId) -> Vec<Bytes> {
    let name = ServiceName::new("reverse").unwrap();
    let mut answers = Vec::new();
    for len in [0usize, 10, 100_000] {
        let body: Bytes = (0..len).map(|i| i as u8).collect::<Vec<_>>().into();
        let options = CallOptions { deadline: Duration::from_secs(10), ..CallOptions::default() };
        answers.push(node.call(other, &name, body, options).await.unwrap().body);
    }
    answers
}

fn serve(node: &MeshNode) -> net_node::ServeHandle {
    let reverse = |_: RpcContext, body: Bytes| {
        HandlerFuture::ready(Ok(body.iter().rev().copied().collect::<Vec<u8>>().into()))
    };
    node.serve(ServiceName::new("reverse").unwrap(), Arc::new(reverse)).unwrap()
}

/// A node that takes part in discovery and talks to `peers` alone.
fn member(seed: u8, ip: &str, peers: &[u8]) -> MeshNode {
    let keys = |seed: u8| EntityKeypair::from_seed([seed; 32]);
    let secret = MeshSecret::from_cookie("mesh");
    let mut config = MeshConfig::new(keys(seed), secret, SocketAddr::new(ip.parse().unwrap(), 0));
    config.discovers = true;
    let allowed: BTreeSet<_> = peers.iter().map(|seed| keys(*seed).entity_id()).collect();
    config.endpoint.policy = PeerPolicy::Only(allowed);
    MeshNode::bind(config).unwrap()
}

#[tokio::test]
async fn scenario_32_a_program_runs_unchanged_on_one_node_on_two_and_across_two_relays() {
    let one = node(1, "mesh");
    let _served = serve(&one);
    let expected = program(&one, one.node_id()).await;
    let two = node(2, "mesh");
    two.add_peer(addr_of(&one));
    assert_eq!(program(&two, one.node_id()).await, expected);
    // One end has IPv6 alone, the other IPv4, and the relay that has both may not talk to the latter.
    let nodes = [
        member(5, "::1", &[6, 8]),
        member(6, "::", &[5, 7]),
        member(7, "127.0.0.1", &[6, 8]),
        member(8, "127.0.0.1", &[7, 5]),
    ];
    let relay = &nodes[1];
    for (i, ip) in [(0, "::1"), (2, "127.0.0.1")] {
        let addr = SocketAddr::new(ip.parse().unwrap(), relay.local_addr().port());
        nodes[i].connect(&PeerAddr::direct(relay.entity_id(), addr)).await.unwrap();
    }
    nodes[3].connect(&addr_of(&nodes[2])).await.unwrap();
    let near = &nodes[0];
    let far = &nodes[3];
    let _served_far = serve(far);
    let found = async {
        while !near.members().iter().any(|(id, _)| *id == far.node_id()) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), found).await.unwrap();
    assert_eq!(program(near, far.node_id()).await, expected);
    let way = near.peers().into_iter().find(|(id, _)| *id == far.node_id()).unwrap().1;
    assert!(way.is_routed, "{way:?}");
    for relay in &nodes[1..3] {
        assert!(!metrics(relay).contains("net_relayed_packets_total 0\n"));
    }
}

#[tokio::test]
async fn a_socket_of_both_families_shows_ipv4_addresses_as_others_do() {
    let any = SocketAddr::from(([0u16; 8], 0));
    let identity = EntityKeypair::from_seed([1; 32]);
    let config = MeshConfig::new(identity, MeshSecret::from_cookie("mesh"), any);
    let both = MeshNode::bind(config).unwrap();
    let one = node(2, "mesh");
    let other = node(3, "mesh");
    both.connect(&addr_of(&one)).await.unwrap();
    let address = SocketAddr::from(([127, 0, 0, 1], both.local_addr().port()));
    let peer = other.connect(&PeerAddr::direct(both.entity_id(), address)).await.unwrap();
    let name = ServiceName::new("none").unwrap();
    let answer = other.call(peer, &name, Bytes::new(), CallOptions::default()).await;
    assert!(answer.is_err());
    let mut seen: Vec<SocketAddr> = both.peers().iter().map(|(_, peer)| peer.addr).collect();
    seen.sort();
    let mut expected = [one.local_addr(), other.local_addr()];
    expected.sort();
    assert_eq!(seen, expected);
}
