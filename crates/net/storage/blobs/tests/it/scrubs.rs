//! Damage on disks is found and repaired.

use std::io::Cursor;
use std::time::Duration;

use net_blobs::{BlobHash, Blobs, KeepOptions, Usage};

use crate::mesh::{Mesh, damage, noise};

/// Runs a scrub on all nodes to its end.
async fn scrub(blobs: &Blobs) -> Vec<Usage> {
    assert!(blobs.scrub().await.unwrap().values().all(Result::is_ok));
    loop {
        let usages: Vec<_> =
            blobs.usage().await.unwrap().into_values().map(Result::unwrap).collect();
        if usages.iter().all(|usage| !usage.scrub.is_running) {
            return usages;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn put(mesh: &Mesh, bytes: &[u8], replicas: usize) -> BlobHash {
    let options = KeepOptions { replicas, ..KeepOptions::named("a") };
    mesh.blobs(0).put(Cursor::new(bytes.to_vec()), &options).await.unwrap().hash
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scrub_repairs_each_node_from_the_pieces_that_others_still_have() {
    let mut mesh = Mesh::start(2).await;
    let bytes = noise(1, 6_000_000);
    let blob = put(&mesh, &bytes, 2).await;
    damage(&mesh.data_dir(0), &bytes[..64]);
    damage(&mesh.data_dir(1), &bytes[bytes.len() - 64..]);
    for Usage { scrub, damaged_blobs, .. } in scrub(mesh.blobs(0)).await {
        assert_eq!((scrub.items, scrub.damaged, scrub.repaired, damaged_blobs), (1, 1, 1, 0));
        assert!(scrub.ended_ms.is_some());
    }
    mesh.stop(1).await;
    let mut read = Vec::new();
    mesh.blobs(0).get(blob, &mut read).await.unwrap();
    assert!(read == bytes);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_copy_does_not_count_until_the_blob_is_stored_again() {
    let mesh = Mesh::start(1).await;
    let blobs = mesh.blobs(0);
    let [read, unread] = [noise(1, 999), noise(3, 999)];
    let hashes = [put(&mesh, &read, 1).await, put(&mesh, &unread, 1).await];
    let copies = async |blob| {
        let info = blobs.info(blob).await.unwrap().unwrap();
        (info.nodes.len(), info.damaged.len())
    };
    [&read, &unread].into_iter().for_each(|bytes| damage(&mesh.data_dir(0), bytes));
    assert!(blobs.get(hashes[0], &mut Vec::new()).await.is_err());
    assert_eq!([copies(hashes[0]).await, copies(hashes[1]).await], [(0, 1), (1, 0)]);
    let usage = scrub(blobs).await[0];
    assert_eq!((usage.scrub.damaged, usage.scrub.repaired, usage.damaged_blobs), (2, 0, 2));
    let storage = &mesh.members[0].as_ref().unwrap().storage;
    assert!(storage.health()()[0].starts_with("damaged blobs on this node: 2."));
    let metrics = storage.collector().collect();
    let damaged = metrics.iter().find(|family| family.name() == "net_blobs_damaged").unwrap();
    assert_eq!(damaged.get_metric()[0].get_gauge().get_value().to_string(), "2");
    put(&mesh, &unread, 1).await;
    assert_eq!([copies(hashes[0]).await, copies(hashes[1]).await], [(0, 1), (1, 0)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_starts_with_a_lost_piece_notices_it_without_a_read() {
    let mut mesh = Mesh::start(1).await;
    let bytes = noise(1, 6_000_000);
    let blob = put(&mesh, &bytes, 1).await;
    // The new node gets a copy of the folder, since the old tasks may still hold the lock.
    let mut copy = std::process::Command::new("cp");
    assert!(copy.arg("-a").args([mesh.data_dir(0), mesh.data_dir(1)]).status().unwrap().success());
    mesh.stop(0).await;
    damage(&mesh.data_dir(1), &bytes[..64]);
    mesh.members.push(None);
    mesh.start_member(1).await;
    while mesh.blobs(1).info(blob).await.unwrap().unwrap().damaged.is_empty() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
