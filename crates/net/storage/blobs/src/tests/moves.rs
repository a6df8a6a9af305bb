//! Zones, moves and the cache, on real sockets and disks.

use std::io::Cursor;

use super::rig::{MIB, Rig, noise};
use crate::layout::Layout;
use crate::protocol::Leave;
use crate::{BlobError, KeepOptions};

#[tokio::test(flavor = "multi_thread")]
async fn each_zone_has_a_copy_also_after_a_zone_was_away() {
    let mut rig = Rig::new();
    rig.add("aabbcc").await;
    rig.meet().await;
    let mut blobs = Vec::new();
    for seed in 0..6 {
        blobs.push(rig.put(usize::from(seed), "n", 0, &noise(seed, 99)).await);
    }
    let zones =
        async |rig: &Rig, blob| rig.holders(blob).await.iter().map(|at| at / 2).collect::<Vec<_>>();
    rig.settle().await;
    assert_eq!(rig.actions(), 0, "a quiet mesh moves nothing");
    rig.stop(4).await;
    let missing = async |rig: &Rig| {
        rig.blobs(0).usage().await.unwrap()[&rig.id(0)].clone().unwrap().missing_copies
    };
    assert_eq!(missing(&rig).await, None, "a node has left since the last look");
    rig.stop(5).await;
    for (seed, blob) in (0..).zip(&blobs) {
        assert_eq!(
            (zones(&rig, *blob).await, rig.get(0, *blob).await),
            (vec![0, 1], noise(seed, 99))
        );
    }
    rig.settle().await;
    assert_eq!((rig.holders(blobs[0]).await.len(), missing(&rig).await), (3, Some(0)));
    // One node returns with its copies, and the other one with an empty disk.
    std::fs::remove_dir_all(rig.data_dir(5)).unwrap();
    rig.start(4, 'c').await;
    rig.start(5, 'c').await;
    rig.settle().await;
    for blob in blobs {
        assert_eq!(zones(&rig, blob).await, [0, 1, 2]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_that_move_copies_to_a_small_one_do_not_fill_it() {
    let mut rig = Rig::new();
    rig.add("aa").await;
    rig.meet().await;
    for seed in 0..40 {
        rig.put(0, "n", 2, &noise(seed, 100_000)).await;
    }
    rig.capacity_bytes = Some(2 * MIB as u64);
    rig.add("b").await;
    rig.settle().await;
    let percent = rig.peers(2).store.usage().unwrap().bytes * 100 / (2 * MIB as u64);
    assert!((70..=85).contains(&percent), "{percent} %");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_coldest_blobs_move_to_a_new_node_until_the_disks_are_even() {
    let mut rig = Rig::new();
    rig.capacity_bytes = Some(3 * MIB as u64);
    rig.add("a").await;
    let mut blobs = Vec::new();
    for seed in 0..12 {
        blobs.push(rig.put(0, "n", 1, &noise(seed, 200_000)).await);
    }
    rig.get(0, blobs[0]).await;
    rig.add("a").await;
    rig.settle().await;
    rig.collect().await;
    let mut holders = Vec::new();
    for (seed, blob) in (0..).zip(blobs) {
        holders.extend(rig.holders(blob).await);
        assert!(rig.get(0, blob).await == noise(seed, 200_000));
    }
    assert_eq!(holders, [0, 1, 1, 1, 1, 1, 1, 0, 0, 0, 0, 0]);
    let actions = rig.actions();
    let usage = rig.peers(0).store.usage().unwrap();
    assert_eq!(
        (usage.moved_blobs, usage.piece_bytes, usage.missing_copies),
        (6, 1_200_000, Some(0))
    );
    rig.settle().await;
    assert_eq!(rig.actions(), actions);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_read_needs_no_holder_and_many_reads_attract_a_copy_within_its_zone() {
    let mut rig = Rig::new();
    rig.add("aab").await;
    rig.meet().await;
    let bytes = noise(1, 3 * MIB);
    let blob = rig.put(0, "n", 2, &bytes).await;
    assert!(rig.get(1, blob).await == bytes);
    rig.hide(&[0, 2]);
    assert!(rig.get(1, blob).await == bytes);
    rig.hide(&[]);
    rig.settle().await;
    assert_eq!(rig.holders(blob).await, [0, 2], "a cached blob is no copy");
    assert!(rig.peers(1).store.usage().unwrap().cache_bytes >= 3 * MIB as u64);
    for _ in 0..20 {
        rig.blobs(1).piece(blob, blob).await.unwrap();
    }
    rig.settle().await;
    assert_eq!(rig.holders(blob).await, [1, 2]);
    rig.blobs(0).release(blob, None).await.unwrap();
    assert_eq!(rig.peers(1).store.usage().unwrap().cache_bytes, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn holders_that_rely_on_each_other_do_not_all_leave() {
    let mut rig = Rig::new();
    rig.add("aa").await;
    for seed in 0..20 {
        let blob = rig.put(0, "n", 2, &noise(seed, 9)).await;
        let record = rig.peers(0).store.record(&blob).unwrap().unwrap();
        let others = vec![rig.id(0).0, rig.id(1).0];
        let leave = Leave { record, layout: Layout::Copies(1), others, into: None };
        let left = tokio::join!(rig.peers(0).leave(leave.clone()), rig.peers(1).leave(leave));
        assert_ne!((left.0.unwrap(), left.1.unwrap()), (true, true));
        assert!(!rig.holders(blob).await.is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mesh_counts_a_node_that_is_gone_until_it_is_forgotten() {
    let mut rig = Rig::new();
    rig.is_mesh = true;
    rig.add("aa").await;
    rig.meet().await;
    let gone = rig.id(1);
    assert!(rig.blobs(0).forget_node(gone).await.is_err(), "it runs");
    rig.stop(1).await;
    rig.stop(0).await;
    rig.start(0, 'a').await;
    let put = async || rig.blobs(0).put(Cursor::new([1]), &KeepOptions::named("n")).await;
    let refused = put().await.unwrap_err();
    assert!(matches!(refused, BlobError::TooFewReplicas { have: 1, need: 2, .. }), "{refused}");
    assert!(refused.to_string().contains(&format!("mesh forget {gone}")), "{refused}");
    assert_eq!(rig.blobs(0).list().await.unwrap().1, [gone]);
    rig.blobs(0).forget_node(gone).await.unwrap();
    put().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn scenario_24_a_node_that_is_short_of_space_lets_others_store_new_blobs() {
    let mut rig = Rig::new();
    rig.capacity_bytes = Some(10 * MIB as u64);
    rig.add("a").await;
    rig.put(0, "n", 0, &noise(0, 9 * MIB)).await;
    let put = async |rig: &Rig| {
        let input = Cursor::new(noise(1, 3 * MIB));
        rig.blobs(0).with_free_space().await.put(input, &KeepOptions::named("n")).await
    };
    assert!(put(&rig).await.is_err(), "a node stores no more than it may");
    rig.capacity_bytes = Some(1_000 * MIB as u64);
    rig.add("a").await;
    let refused = put(&rig).await.unwrap_err();
    assert!(matches!(refused, BlobError::TooFewReplicas { have: 1, need: 2, .. }), "{refused}");
    rig.add("a").await;
    let blob = put(&rig).await.unwrap().hash;
    assert_eq!(rig.holders(blob).await, [1, 2]);
    assert!(rig.get(0, blob).await == noise(1, 3 * MIB));
}
