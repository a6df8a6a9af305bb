//! What the kernel and the cipher charge together for packets in bulk: one thread seals and sends them, another
//! receives and opens them, and nothing else is done.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use net_crypto::{
    DirectionKeys, EntityKeypair, Initiator, MeshSecret, OpenKey, Responder, SealKey, Suite,
    TAG_BYTES,
};

use super::udp::{Batched, MAX_TRAIN_BYTES};

/// Bytes of a packet that are authenticated only; the first eight are its counter.
const HEADER_BYTES: usize = 64;

/// The keys of both ends of one direction.
fn keys() -> (SealKey, OpenKey) {
    let a = EntityKeypair::from_seed([1; 32]);
    let b = EntityKeypair::from_seed([2; 32]);
    let secret = MeshSecret::from_cookie("bench");
    let (mut initiator, init) =
        Initiator::start(&a, &b.entity_id(), &secret, [3; 32], &[]).unwrap();
    let (responder, _) = Responder::read_init(&b, &secret, [4; 32], &init).unwrap();
    let (receiver, response) = responder.finish(&[]).unwrap();
    let (sender, _) = initiator.finish(&response).unwrap();
    let suite =
        if net_crypto::has_hardware_aes() { Suite::Aes256Gcm } else { Suite::ChaCha20Poly1305 };
    (
        SealKey::new(suite, &DirectionKeys::derive(&sender.send, suite)),
        OpenKey::new(suite, &DirectionKeys::derive(&receiver.receive, suite)),
    )
}

async fn send(key: SealKey, to: SocketAddr, packet_bytes: usize, is_over: &AtomicBool) {
    let socket = Batched::bind().await;
    let mut train = vec![7; MAX_TRAIN_BYTES / packet_bytes * packet_bytes];
    let mut counter = 0u64;
    while !is_over.load(Ordering::Relaxed) {
        for packet in train.chunks_exact_mut(packet_bytes) {
            let (header, body) = packet.split_at_mut(HEADER_BYTES);
            let (payload, tag) = body.split_at_mut(body.len() - TAG_BYTES);
            header[..8].copy_from_slice(&counter.to_le_bytes());
            tag.copy_from_slice(&key.seal_in_place(counter, header, payload).unwrap());
            counter += 1;
        }
        socket.send(to, &train, packet_bytes).await;
    }
}

/// Payload that arrives and opens, MB/s, in packets of `packet_bytes`.
pub(crate) async fn sealed_packets(packet_bytes: usize, time: Duration) -> f64 {
    let (seal, open) = keys();
    let mut socket = Batched::bind().await;
    let to = socket.io.local_addr().unwrap();
    let is_over = Arc::new(AtomicBool::new(false));
    let sender = {
        let is_over = is_over.clone();
        let send = move || crate::rpc::runtime().block_on(send(seal, to, packet_bytes, &is_over));
        std::thread::spawn(send)
    };
    let start = Instant::now();
    let mut opened = 0;
    while start.elapsed() < time {
        let open_each = |_, datagrams: &mut [u8], stride: usize| {
            for packet in datagrams.chunks_exact_mut(stride) {
                let (header, body) = packet.split_at_mut(HEADER_BYTES);
                let counter = u64::from_le_bytes(*header.first_chunk().unwrap());
                opened += open.open_in_place(counter, header, body).unwrap().len();
            }
        };
        socket.receive_each(open_each).await;
    }
    let rate = opened as f64 / start.elapsed().as_secs_f64() / 1e6;
    is_over.store(true, Ordering::Relaxed);
    sender.join().unwrap();
    rate
}
