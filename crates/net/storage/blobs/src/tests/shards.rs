//! Erasure coding on real sockets and disks.

use std::time::Duration;

use futures_util::TryStreamExt;

use super::rig::{MIB, Rig, noise};
use crate::store::Store;
use crate::totals::{PIECE, key};
use crate::{BlobError, BlobHash, KeepOptions, Policy};

fn policy(code: &str, after_ms: u64) -> Option<Policy> {
    Some(Policy { tier: crate::Tier::Shards(code.parse().unwrap()), after_ms })
}

/// The codes and numbers of a blob's shards, and its whole copies.
async fn layout(rig: &Rig, blob: BlobHash) -> (Vec<String>, usize) {
    let info = rig.info(blob).await;
    let mut shards: Vec<_> =
        info.shards.iter().map(|(_, it)| format!("{} {}", it.code, it.index)).collect();
    shards.sort();
    (shards, info.nodes.len() - info.shards.len())
}

/// Damages a piece of a blob, and the store does not notice.
fn rot(store: &Store, blob: BlobHash) {
    let record = store.record(&blob).unwrap().unwrap();
    let mut last = blob;
    let mut note = |key: &BlobHash| {
        last = *key;
        Ok(true)
    };
    store.walk(&record, &mut note).unwrap();
    let key = key(PIECE, &last);
    store.segments.set(&key, &store.segments.get(&key).unwrap().unwrap().value, b"rot").unwrap();
}

fn coded(code: &str, total: usize) -> (Vec<String>, usize) {
    ((0..total).map(|index| format!("{code} {index}")).collect(), 0)
}

#[tokio::test(flavor = "multi_thread")]
async fn scenario_24_ranges_of_a_blob_survive_the_loss_of_each_pair_of_nodes() {
    let mut rig = Rig::new();
    rig.add("aabbcc").await;
    rig.meet().await;
    let bytes = noise(1, 3 * MIB);
    let options = KeepOptions::named("old/a");
    let stored = rig.blobs(0).put(std::io::Cursor::new(bytes.clone()), &options).await.unwrap();
    let young = rig.put(0, "old/young/a", 0, &noise(2, 99_000)).await;
    rig.blobs(1).set_policy("old/", policy("4+2", 0)).await.unwrap();
    rig.blobs(2).set_policy("old/young/", policy("4+2", u64::MAX)).await.unwrap();
    rig.settle().await;
    rig.collect().await;
    assert_eq!(
        (layout(&rig, stored.hash).await, layout(&rig, young).await),
        (coded("4+2", 6), (vec![], 3))
    );
    let on_disk: u64 = (0..6).map(|at| rig.peers(at).store.usage().unwrap().piece_bytes).sum();
    assert!(on_disk < 3 * MIB as u64 * 151 / 100 + 3 * 99_000, "{on_disk}");
    let read = async |reader: usize, at: usize| {
        rig.peers(reader).store.cache.expire(u64::MAX);
        let range = rig.blobs(reader).read_range(stored.data, at as u64..at as u64 + 70_000);
        range.try_collect::<Vec<_>>().await.map(|parts| parts.concat() == bytes[at..at + 70_000])
    };
    for (one, two) in (0..6).flat_map(|one| (0..one).map(move |two| (one, two))) {
        rig.hide(&[one, two]);
        let reader = (0..6).find(|at| ![one, two].contains(at)).unwrap();
        assert_eq!(read(reader, (one * 5 + two) * 100_000).await, Ok(true));
    }
    rig.hide(&[0, 1, 2]);
    assert_eq!(read(3, 0).await, Err(BlobError::Incomplete(stored.hash)));
    for at in 0..3 {
        rig.stop(at).await;
    }
    rig.settle().await;
    assert!(rig.faults().concat().contains("unreadable blobs: 1."));
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_shards_return_and_a_blob_follows_its_policy() {
    let mut rig = Rig::new();
    rig.add("aaa").await;
    rig.meet().await;
    let refused = rig.blobs(0).set_policy("", policy("4+2", 0)).await.unwrap_err();
    assert!(refused.to_string().contains("needs 6 machines"), "{refused}");
    rig.blobs(0).set_policy("", policy("2+1", 0)).await.unwrap();
    // A single piece has no tree.
    let files = [noise(1, 99_000), noise(2, 2 * MIB)];
    let blobs = [rig.put(0, "a", 0, &files[0]).await, rig.put(1, "b", 0, &files[1]).await];
    let check = async |rig: &mut Rig, expected: (Vec<String>, usize)| {
        rig.settle().await;
        rig.collect().await;
        for (blob, file) in blobs.iter().zip(&files) {
            assert_eq!(layout(rig, *blob).await, expected);
            assert!(rig.get(0, *blob).await == *file);
        }
    };
    check(&mut rig, coded("2+1", 3)).await;
    rig.stop(1).await;
    std::fs::remove_dir_all(rig.data_dir(1)).unwrap();
    rig.start(1, 'a').await;
    check(&mut rig, coded("2+1", 3)).await;
    rig.add("a").await;
    rig.meet().await;
    rig.blobs(3).set_policy("", policy("2+2", 0)).await.unwrap();
    check(&mut rig, coded("2+2", 4)).await;
    rig.blobs(2).set_policy("", None).await.unwrap();
    check(&mut rig, (vec![], 3)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scrub_repairs_a_shard_and_encoded_parts_can_be_joined() {
    let mut rig = Rig::new();
    rig.add("abc").await;
    rig.meet().await;
    assert!(rig.blobs(0).set_policy("", policy("2+1", 0)).await.unwrap().is_empty());
    let bytes = noise(1, 2 * MIB);
    let options = KeepOptions::named("a");
    let part = rig.blobs(0).put(std::io::Cursor::new(bytes.clone()), &options).await.unwrap();
    rig.settle().await;
    rig.collect().await;
    let store = rig.peers(2).store.clone();
    rot(&store, part.hash);
    let _scrub = rig.peers(2).reconciler.run(crate::scrub::task(rig.peers(2)));
    store.scrub.start();
    while store.scrub.status().is_running {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!((store.scrub.status().damaged, store.scrub.status().repaired), (1, 1));
    rig.hide(&[0]);
    let joined = rig.blobs(1).join(&[part.data, part.data], &options).await.unwrap();
    rig.blobs(1).keep_part(joined, &options).await.unwrap();
    assert!(rig.get(2, joined.hash).await == [&bytes[..], &bytes].concat());
}

#[tokio::test(flavor = "multi_thread")]
async fn new_copies_give_way_only_to_shards_that_were_read() {
    let mut rig = Rig::new();
    rig.add("aaaaaa").await;
    rig.meet().await;
    rig.blobs(0).set_policy("", policy("4+2", 0)).await.unwrap();
    let bytes = noise(1, 99_000);
    let blob = rig.put(0, "a", 0, &bytes).await;
    for is_rotten in [true, false] {
        rig.settle().await;
        rig.collect().await;
        assert_eq!(layout(&rig, blob).await, coded("4+2", 6));
        if is_rotten {
            (0..6).for_each(|at| rot(&rig.peers(at).store, blob));
            rig.put(0, "a", 0, &bytes).await;
        }
    }
    assert!(rig.get(0, blob).await == bytes);
}
