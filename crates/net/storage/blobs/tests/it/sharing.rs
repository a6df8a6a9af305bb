//! Blobs on several nodes.

use std::io::Cursor;
use std::time::Duration;

use net_blobs::{BlobError, BlobHash, Blobs, KeepOptions};

use crate::mesh::{Mesh, damage, noise};

async fn read(blobs: &Blobs, hash: BlobHash) -> Vec<u8> {
    let mut bytes = Vec::new();
    blobs.get(hash, &mut bytes).await.unwrap();
    bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blob_survives_all_but_one_of_its_nodes() {
    let mut mesh = Mesh::start(3).await;
    let bytes = noise(1, 9_000_000);
    let options = KeepOptions { replicas: 3, ..KeepOptions::named("noise") };
    let stored = mesh.blobs(0).put(Cursor::new(bytes.clone()), &options).await.unwrap();
    assert_eq!(stored.nodes.len(), 3);
    mesh.stop(0).await;
    mesh.stop(1).await;
    assert!(read(mesh.blobs(2), stored.hash).await == bytes);
}

#[tokio::test(flavor = "multi_thread")]
async fn blobs_of_any_size_are_read_as_they_were_written() {
    let mesh = Mesh::start(1).await;
    for len in [0, 1, 300_000, 5_000_000] {
        let bytes = noise(len as u64, len);
        let blobs = mesh.blobs(0);
        let stored = blobs.put(Cursor::new(bytes.clone()), &KeepOptions::named("a")).await.unwrap();
        assert!(read(blobs, stored.hash).await == bytes, "{len}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn too_few_nodes_are_an_error_and_no_lie() {
    let mesh = Mesh::start(2).await;
    let options = KeepOptions { replicas: 3, ..KeepOptions::named("a") };
    let stored = mesh.blobs(0).put(Cursor::new(vec![1; 100]), &options).await;
    assert!(
        matches!(stored, Err(BlobError::TooFewReplicas { have: 2, need: 3, .. })),
        "{stored:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_pieces_never_reach_a_reader() {
    let mesh = Mesh::start(3).await;
    let bytes = noise(2, 6_000_000);
    let options = KeepOptions { replicas: 2, ..KeepOptions::named("a") };
    let stored = mesh.blobs(0).put(Cursor::new(bytes.clone()), &options).await.unwrap();
    for at in [0, 3_000_000, 5_999_000] {
        damage(&mesh.data_dir(0), &bytes[at..at + 32]);
    }
    // Through the damaged node, and through a node without the blob.
    assert!(read(mesh.blobs(0), stored.hash).await == bytes);
    assert!(read(mesh.blobs(2), stored.hash).await == bytes);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collection_removes_what_has_no_name_and_nothing_else() {
    let mut mesh = Mesh::start(2).await;
    let shared = noise(3, 4_000_000);
    let own = noise(4, 2_000_000);
    let longer = [&shared[..], &own[..]].concat();
    let options = KeepOptions { replicas: 2, ..KeepOptions::named("a") };
    let first = mesh.blobs(0).put(Cursor::new(shared.clone()), &options).await.unwrap().hash;
    let second = mesh.blobs(0).put(Cursor::new(longer.clone()), &options).await.unwrap().hash;
    mesh.blobs(1).keep(second, &KeepOptions::named("b")).await.unwrap();
    mesh.blobs(1).release(second, Some("a")).await.unwrap();
    let collect = async |mesh: &Mesh| {
        let collected = mesh.blobs(0).collect(Duration::ZERO, false).await.unwrap();
        collected.into_values().map(|node| node.unwrap().bytes).sum::<u64>()
    };
    assert_eq!(collect(&mesh).await, 0);
    mesh.blobs(0).release(second, None).await.unwrap();
    let removed = collect(&mesh).await;
    assert!(removed > 2 * 2_000_000 && removed < 2 * 4_000_000, "{removed}");
    assert!(matches!(mesh.blobs(1).release(second, None).await, Err(BlobError::NotFound(_))));
    // What was released can be kept again.
    let again = mesh.blobs(1).put(Cursor::new(longer.clone()), &options).await.unwrap().hash;
    assert_eq!((again, collect(&mesh).await), (second, 0));
    assert!(read(mesh.blobs(0), second).await == longer);
    mesh.blobs(1).release(second, None).await.unwrap();
    // Also after a start from disk.
    mesh.stop(0).await;
    mesh.start_member(0).await;
    assert!(read(mesh.blobs(0), first).await == shared);
    let (listed, silent) = mesh.blobs(0).list().await.unwrap();
    assert!(silent.is_empty());
    assert_eq!(listed.iter().map(|blob| blob.hash).collect::<Vec<_>>(), [first]);
}

#[tokio::test(flavor = "multi_thread")]
async fn parts_that_were_stored_through_other_nodes_are_joined() {
    let mesh = Mesh::start(5).await;
    let bytes = noise(3, 6_000_000);
    let options = KeepOptions::named("part");
    let part = mesh.blobs(0).put(Cursor::new(bytes.clone()), &options).await.unwrap();
    let lacks = |at: &usize| {
        let node = mesh.members[*at].as_ref().unwrap().node.node_id();
        !part.nodes.contains(&node)
    };
    let other = (0..5).find(lacks).unwrap();
    let joined = mesh.blobs(other).join(&[part.data, part.data], &options).await.unwrap();
    mesh.blobs(other).keep_part(joined, &options).await.unwrap();
    assert!(read(mesh.blobs(0), joined.hash).await == [&bytes[..], &bytes].concat());
}

#[tokio::test(flavor = "multi_thread")]
async fn scenario_24_ranges_are_read_in_a_tree_of_50_gib() {
    use futures_util::TryStreamExt;
    const GIB: u64 = 1 << 30;
    let mesh = Mesh::start(2).await;
    let blobs = mesh.blobs(0);
    let options = KeepOptions::named("sparse");
    let zeros = blobs.send(Cursor::new(vec![0; 1 << 20])).await.unwrap();
    let mut parts = vec![blobs.join(&vec![zeros; 1_024], &options).await.unwrap(); 50];
    parts.insert(37, blobs.send(Cursor::new(b"mark")).await.unwrap());
    let whole = blobs.join(&parts, &options).await.unwrap();
    assert_eq!(whole.bytes, 50 * GIB + 4);
    blobs.keep_part(whole, &options).await.unwrap();
    for (at, expected) in [(37 * GIB - 2, b"\0\0mark\0\0"), (whole.bytes - 8, &[0; 8])] {
        let range = mesh.blobs(1).read_range(whole, at..at + 8);
        assert_eq!(range.try_collect::<Vec<_>>().await.unwrap().concat(), expected);
    }
}
