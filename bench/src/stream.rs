//! One reliable stream in bulk, beside what the kernel and the cipher charge for its packets.

use std::time::{Duration, Instant};

use bytes::Bytes;
use net_node::{MeshNode, NodeId, PeerAddr, StreamConfig, StreamMode, Subprotocol};

use crate::limits::sealed_packets;
use crate::measure::{Outcome, Plan, Series};
use crate::rpc::node;

pub(crate) const MESSAGE_BYTES: usize = 1 << 20;
const BULK: Subprotocol = Subprotocol(0x8000);
/// Window of a stream on loopback.
const WIDE: u32 = 8 << 20;

/// Sends messages for a time, on a stream that begins with this window. Returns how many, and MB/s.
pub(crate) async fn transfer(
    node: &MeshNode,
    peer: NodeId,
    window_bytes: u32,
    time: Duration,
) -> (u64, f64) {
    let config = StreamConfig {
        mode: StreamMode::ORDERED,
        window_bytes,
        subprotocol: BULK,
        ..StreamConfig::default()
    };
    let mut stream = node.open_stream(peer, config).await.unwrap();
    let message = Bytes::from(vec![7u8; MESSAGE_BYTES]);
    let start = Instant::now();
    let mut sent = 0u64;
    let mut confirmed = 0u64;
    while start.elapsed() < time {
        // Eight messages under way: the receiver confirms each with an empty one.
        while sent < confirmed + 8 {
            stream.send(message.clone()).await.unwrap();
            sent += 1;
        }
        stream.receive().await.unwrap().unwrap();
        confirmed += 1;
    }
    while confirmed < sent {
        stream.receive().await.unwrap().unwrap();
        confirmed += 1;
    }
    let rate = (sent * MESSAGE_BYTES as u64) as f64 / start.elapsed().as_secs_f64() / 1e6;
    (sent, rate)
}

/// Reads every stream that is opened and confirms each message.
pub(crate) fn spawn_reader(node: &MeshNode) {
    let mut listener = node.listen(BULK).unwrap();
    tokio::spawn(async move {
        while let Some(mut stream) = listener.accept().await {
            tokio::spawn(async move {
                while let Ok(Some(message)) = stream.receive().await {
                    assert_eq!(message.len(), MESSAGE_BYTES);
                    assert_eq!(message[MESSAGE_BYTES - 1], 7);
                    stream.send(Bytes::new()).await.unwrap();
                }
            });
        }
    });
}

/// 1 MiB messages on one stream, sender and receiver on a thread each.
pub(crate) fn bulk(plan: &Plan) -> Outcome {
    let receiver = on_its_thread(|| async {
        let node = node(2);
        spawn_reader(&node);
        node
    });
    let to = PeerAddr::direct(receiver.entity_id(), receiver.local_addr());
    crate::rpc::runtime().block_on(async {
        let a = node(1);
        let peer = a.connect(&to).await.unwrap();
        transfer(&a, peer, WIDE, plan.round_time / 4).await;
        let packet_bytes = a.peers()[0].1.packet_bytes;
        let mut ours = Series::default();
        let mut base = Series::default();
        let mut n = 0;
        for _ in 0..plan.rounds {
            let (sent, rate) = transfer(&a, peer, WIDE, plan.round_time).await;
            n += sent;
            ours.push(rate);
            base.push(sealed_packets(packet_bytes, plan.round_time).await);
        }
        let notes = vec![("packet size".to_owned(), packet_bytes as f64, "bytes")];
        Outcome { ours, base, base_name: "sealed packets, bare UDP", unit: "MB/s", n, notes }
    })
}

/// The same through a relay, beside a socket that only swaps addresses. Each node has a thread, and so has
/// what is between them.
pub(crate) fn relayed(plan: &Plan) -> Outcome {
    let receiver = on_its_thread(|| async {
        let node = node(2);
        spawn_reader(&node);
        node
    });
    let relay = on_its_thread(|| async { node(3) });
    let forwarder = on_its_thread({
        let to = receiver.local_addr();
        move || crate::limits::forward_to(to)
    });
    crate::rpc::runtime().block_on(async {
        let direct = |node: &MeshNode| PeerAddr::direct(node.entity_id(), node.local_addr());
        receiver.connect(&direct(&relay)).await.unwrap();
        let [ours_from, base_from] = [node(1), node(4)];
        ours_from.connect(&direct(&relay)).await.unwrap();
        let entity_id = receiver.entity_id();
        let relays = vec![relay.entity_id()];
        let through_relay = PeerAddr { entity_id, addrs: Vec::new(), relays };
        let peer = ours_from.connect(&through_relay).await.unwrap();
        base_from.connect(&PeerAddr::direct(entity_id, forwarder)).await.unwrap();
        transfer(&ours_from, peer, WIDE, plan.round_time / 4).await;
        transfer(&base_from, peer, WIDE, plan.round_time / 4).await;
        let mut ours = Series::default();
        let mut base = Series::default();
        let mut n = 0;
        for _ in 0..plan.rounds {
            let (sent, rate) = transfer(&ours_from, peer, WIDE, plan.round_time).await;
            n += sent;
            ours.push(rate);
            base.push(transfer(&base_from, peer, WIDE, plan.round_time).await.1);
        }
        let base_name = "through a socket that swaps addresses";
        Outcome { ours, base, base_name, unit: "MB/s", n, notes: Vec::new() }
    })
}

/// Starts something on a runtime and a thread of its own, where it stays.
pub(crate) fn on_its_thread<T: Send + 'static, F: Future<Output = T>>(
    start: impl FnOnce() -> F + Send + 'static,
) -> T {
    let (tell, told) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        crate::rpc::runtime().block_on(async {
            tell.send(start().await).unwrap();
            std::future::pending::<()>().await;
        });
    });
    told.recv().unwrap()
}
