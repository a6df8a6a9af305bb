//! Moves blobs from a node whose room is almost used up to nodes with more room.
//!
//! Invariant: a copy is given up once another node has stored a new one, so that a blob never has fewer copies
//! than before.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use net_node::NodeId;

use crate::peers::Peers;
use crate::protocol::{BlobResult, StoreCopy, Usage};
use crate::record::Record;
use crate::store::{Store, unix_ms};
use crate::{BlobHash, Pressure};

/// Blobs that are moved after one look at the room.
const MAX_MOVES: usize = 16;
/// Percent of the room that may be used afterwards.
const ENOUGH: u64 = 70;

/// Moves blobs until the room that they need is below [`ENOUGH`], those first that were named longest ago. One
/// that was named within `age` stays: its pieces would not be removed yet. Only nodes that overflow themselves
/// get blobs. Returns whether any moved.
pub(crate) async fn relieve(peers: &Peers, age: Duration) -> BlobResult<bool> {
    let usages = peers.ask_others::<_, Usage>("usage", &()).await;
    let conditions = peers.reconciler.conditions();
    let willing = |(node, usage): (u64, BlobResult<Usage>)| {
        let usage =
            usage.ok().filter(|usage| usage.overflows && usage.pressure == Pressure::Low)?;
        conditions.takes_work(NodeId(node)).then_some((usage.free_bytes, NodeId(node)))
    };
    let mut targets: Vec<(u64, NodeId)> = usages.into_iter().filter_map(willing).collect();
    let Usage { free_bytes, disk_bytes, .. } = peers.store.run(Store::usage).await?;
    let enough = disk_bytes / 100 * (100 - ENOUGH);
    let before_ms = unix_ms().saturating_sub(age.as_millis() as u64);
    let oldest = peers.store.run(move |store| store.oldest(MAX_MOVES, before_ms)).await?;
    if targets.is_empty() || oldest.is_empty() || free_bytes >= enough {
        return Ok(false);
    }
    let reason = "the room for blobs on this node is almost used up";
    let Some(begun) = peers.reconciler.begin("move blobs", "blobs", reason) else {
        return Ok(false);
    };
    let moved = move_all(peers, oldest, &mut targets, enough - free_bytes).await;
    begun.end(moved.as_ref().map(drop).map_err(ToString::to_string));
    Ok(moved? > 0)
}

/// Moves blobs until so many bytes are free, and returns the bytes that moved.
async fn move_all(
    peers: &Peers,
    blobs: Vec<Record>,
    targets: &mut [(u64, NodeId)],
    needed: u64,
) -> BlobResult<u64> {
    let mut moved = 0;
    for record in blobs {
        if moved >= needed {
            break;
        }
        targets.sort_unstable_by_key(|(free, node)| (u64::MAX - free, *node));
        if let Some(at) = push(peers, &record, targets).await? {
            targets[at].0 = targets[at].0.saturating_sub(record.bytes);
            moved += record.bytes;
        }
    }
    Ok(moved)
}

/// Has the first node that lacks a blob store it, and gives up the own copy. Returns which one it was.
async fn push(
    peers: &Peers,
    record: &Record,
    targets: &[(u64, NodeId)],
) -> BlobResult<Option<usize>> {
    let blob: BlobHash = record.hash;
    for (at, (free, target)) in targets.iter().enumerate() {
        let hold =
            StoreCopy { record: record.clone(), from: vec![peers.own().0], is_urgent: false };
        if *free <= record.bytes {
            continue;
        }
        match peers.hold_at(*target, &hold, &AtomicU64::new(0)).await {
            // It had the blob already, which is no new copy.
            Ok(false) => {}
            Ok(true) => {
                let old = record.clone();
                let is_gone = peers.store.run(move |store| store.forget(&old)).await?;
                if is_gone {
                    peers.store.moved.blobs.fetch_add(1, Ordering::Relaxed);
                    peers.store.moved.bytes.fetch_add(record.bytes, Ordering::Relaxed);
                    tracing::info!(target: "net::blobs", %blob, %target, "a blob moved to a node with more room");
                }
                return Ok(Some(at));
            }
            Err(error) => {
                tracing::info!(target: "net::blobs", %blob, %target, %error, "a blob is not moved");
            }
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::net::{Ipv4Addr, SocketAddr};

    use net_node::{EntityKeypair, MeshConfig, MeshNode, MeshSecret, PeerAddr};

    use super::*;
    use crate::{BlobError, BlobStorage, KeepOptions, StorageOptions};

    const MIB: u64 = 1 << 20;

    async fn start(folder: &std::path::Path, seed: u8, capacity: u64) -> (MeshNode, BlobStorage) {
        let bind = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0);
        let secret = MeshSecret::from_cookie("overflow");
        let config = MeshConfig::new(EntityKeypair::from_seed([seed; 32]), secret, bind);
        let node = MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap();
        let capacity_bytes = Some(capacity);
        let options =
            StorageOptions { capacity_bytes, overflows: true, ..StorageOptions::default() };
        let storage = BlobStorage::start_with(&node, &folder.join(seed.to_string()), options).await;
        (node, storage.unwrap())
    }

    #[tokio::test]
    async fn a_full_node_keeps_what_fits_and_loses_no_copy() {
        let folder = tempfile::tempdir().unwrap();
        let (small, storage) = start(folder.path(), 1, 10 * MIB).await;
        let mut blobs = Vec::new();
        for n in 0..9_u8 {
            let data: Vec<u8> =
                (0..MIB as u32).map(|at| (at.wrapping_mul(31) >> 7) as u8 ^ n).collect();
            let kept =
                storage.blobs().put(std::io::Cursor::new(data), &KeepOptions::named("n")).await;
            blobs.push(kept.unwrap().hash);
        }
        let full = vec![0_u8; 3 << 20];
        let refused =
            storage.blobs().put(std::io::Cursor::new(full), &KeepOptions::named("n")).await;
        assert!(refused.is_err(), "a node stores no more than it may");
        let (large, other) = start(folder.path(), 2, 100 * MIB).await;
        large.connect(&PeerAddr::direct(small.entity_id(), small.local_addr())).await.unwrap();
        // The copies that now follow to the other node are no moves.
        let peers = storage.peers.clone();
        assert_eq!(peers.store.pressure().unwrap(), Pressure::High);
        peers.find_nodes(&blobs[0], 2).await;
        assert!(relieve(&peers, Duration::ZERO).await.unwrap());
        let collect = crate::protocol::Collect { age_ms: 0, is_dry: false };
        peers.store.collect(collect, unix_ms() + 1_000).unwrap();
        let usage = peers.store.usage().unwrap();
        assert!((1..=3).contains(&usage.moved_blobs), "{usage:?}");
        assert!(usage.free_bytes >= 3 * MIB, "{usage:?}");
        for blob in blobs {
            let holders = other.blobs().info(blob).await.unwrap().unwrap().nodes.len();
            assert!(holders >= 1);
            let mut data = Vec::new();
            storage.blobs().get(blob, &mut data).await.unwrap();
            assert_eq!(data.len() as u64, MIB);
        }
        small.shutdown().await;
        large.shutdown().await;
    }

    #[tokio::test]
    async fn a_node_that_is_short_of_room_lets_others_store_new_blobs() {
        let folder = tempfile::tempdir().unwrap();
        let (small, storage) = start(folder.path(), 1, 10 * MIB).await;
        // No part of it is like another, and so each takes room.
        let byte = |at: u64| ((at as u32).wrapping_mul(0x9e37_79b1) >> 24) as u8;
        let data = |len| std::io::Cursor::new((0..len).map(byte).collect::<Vec<u8>>());
        let options = KeepOptions::named("n");
        storage.blobs().put(data(9 * MIB), &options).await.unwrap();
        assert!(storage.blobs().with_room().await.put(data(12 * MIB), &options).await.is_err());
        let (large, other) = start(folder.path(), 2, 1_000 * MIB).await;
        large.connect(&PeerAddr::direct(small.entity_id(), small.local_addr())).await.unwrap();
        storage.peers.find_nodes(&BlobHash([0; 32]), 2).await;
        other.peers.find_nodes(&BlobHash([0; 32]), 2).await;
        let put = async || storage.blobs().with_room().await.put(data(12 * MIB), &options).await;
        let refused = put().await.unwrap_err();
        assert!(matches!(refused, BlobError::TooFewReplicas { have: 1, need: 2, .. }), "{refused}");
        let (third, last) = start(folder.path(), 3, 1_000 * MIB).await;
        for node in [&small, &large] {
            third.connect(&PeerAddr::direct(node.entity_id(), node.local_addr())).await.unwrap();
        }
        for peers in [&other.peers, &last.peers] {
            peers.find_nodes(&BlobHash([0; 32]), 3).await;
        }
        let stored = put().await.unwrap();
        assert!(stored.nodes.len() == 2 && !stored.nodes.contains(&small.node_id()));
        let mut read = Vec::new();
        storage.blobs().get(stored.hash, &mut read).await.unwrap();
        assert_eq!(read.len() as u64, 12 * MIB);
    }
}
