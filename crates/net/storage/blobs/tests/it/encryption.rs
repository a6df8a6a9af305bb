//! Pieces are encrypted on disk.

use std::io::Cursor;
use std::net::Ipv4Addr;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use net_blobs::{BlobError, BlobKey, BlobStorage, Blobs, KeepOptions, StorageOptions, Usage};
use net_node::{EntityKeypair, MeshConfig, MeshNode, MeshSecret, PeerAddr};
use tempfile::TempDir;

use crate::mesh::noise;

fn node(number: u8) -> MeshNode {
    let keypair = EntityKeypair::from_seed([number; 32]);
    let secret = MeshSecret::from_cookie("a");
    let config = MeshConfig::new(keypair, secret, (Ipv4Addr::LOCALHOST, 0).into());
    MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap()
}

/// Starts a store, once the tasks of the last one have given the folder up.
async fn start(
    node: &MeshNode,
    folder: &Path,
    key: Option<BlobKey>,
) -> Result<BlobStorage, BlobError> {
    while folder.exists() && net_disk::FolderLock::acquire(folder).is_err() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    BlobStorage::start_with(node, folder, StorageOptions { key, ..StorageOptions::default() }).await
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = folder.read_dir().unwrap().map(|file| file.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

fn has(folder: &Path, bytes: &[u8]) -> bool {
    let contents = files(folder).into_iter().filter_map(|path| std::fs::read(path).ok());
    contents.into_iter().any(|content| content.windows(32).any(|part| part == &bytes[..32]))
}

/// The usage of a node, once it satisfies a condition.
async fn usage_when(blobs: &Blobs, node: &MeshNode, is_reached: impl Fn(&Usage) -> bool) -> Usage {
    loop {
        let usage = blobs.usage().await.unwrap().remove(&node.node_id()).unwrap().unwrap();
        if is_reached(&usage) {
            return usage;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_folder_becomes_encrypted_and_then_needs_its_key() {
    let data_dir = TempDir::new().unwrap();
    let folder = data_dir.path().join("blobs");
    let file = data_dir.path().join("keys/key");
    let old = noise(1, 50_000);
    let new = noise(3, 50_000);
    let named = KeepOptions::named("a");
    let storage = start(&node(1), &folder, None).await.unwrap();
    let old_hash = storage.blobs().put(Cursor::new(old.clone()), &named).await.unwrap().hash;
    assert!(has(&folder, &old));
    drop(storage);

    let own = node(1);
    let key = BlobKey::from_file(&file, &folder).unwrap();
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let storage = start(&own, &folder, Some(key)).await.unwrap();
    let new_hash = storage.blobs().put(Cursor::new(new.clone()), &named).await.unwrap().hash;
    let usage = usage_when(storage.blobs(), &own, |usage| usage.unencrypted_bytes == 0).await;
    assert!(usage.is_encrypted && !has(&folder, &old) && !has(&folder, &new));
    drop(storage);

    for (key, expected) in [(None, "has no key"), (Some(BlobKey::new(&[7; 32])), "another key")] {
        let refusal = start(&node(1), &folder, key).await.err().unwrap().to_string();
        assert!(refusal.contains(expected), "{refusal}");
    }
    let missing = data_dir.path().join("missing");
    assert!(BlobKey::from_file(&missing, &folder).is_err() && !missing.exists());

    let key = BlobKey::from_file(&file, &folder).unwrap();
    let storage = start(&node(1), &folder, Some(key)).await.unwrap();
    for (hash, bytes) in [(old_hash, old), (new_hash, new)] {
        let mut read = Vec::new();
        storage.blobs().get(hash, &mut read).await.unwrap();
        assert!(read == bytes);
    }
}

#[test]
fn a_damaged_or_exposed_key_file_is_refused() {
    let data_dir = TempDir::new().unwrap();
    let file = data_dir.path().join("key");
    let digits = "5a".repeat(32);
    for (text, mode, is_ok) in [
        (&digits[..], 0o600, true),
        (&digits[..], 0o640, false),
        (&digits[2..], 0o600, false),
        ("", 0o600, false),
    ] {
        std::fs::write(&file, text).unwrap();
        std::fs::set_permissions(&file, PermissionsExt::from_mode(mode)).unwrap();
        assert_eq!(BlobKey::from_file(&file, data_dir.path()).is_ok(), is_ok, "{text} {mode:o}");
        assert_eq!(std::fs::read_to_string(&file).unwrap(), text);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scrub_repairs_an_encrypted_piece_from_a_node_with_another_key() {
    let data_dir = TempDir::new().unwrap();
    let nodes = [node(1), node(2)];
    let folders = ["1", "2"].map(|name| data_dir.path().join(name));
    nodes[0].connect(&PeerAddr::direct(nodes[1].entity_id(), nodes[1].local_addr())).await.unwrap();
    let first = start(&nodes[0], &folders[0], Some(BlobKey::new(&[1; 32]))).await.unwrap();
    let _second = start(&nodes[1], &folders[1], Some(BlobKey::new(&[2; 32]))).await.unwrap();
    let blobs = first.blobs();
    let options = KeepOptions { replicas: 2, ..KeepOptions::named("a") };
    blobs.put(Cursor::new(noise(1, 50_000)), &options).await.unwrap();

    let is_segment = |path: &PathBuf| path.extension().is_some_and(|ending| ending == "seg");
    let segment = files(&folders[0]).into_iter().find(is_segment).unwrap();
    let segment = std::fs::File::options().write(true).open(segment).unwrap();
    segment.write_all_at(&[0; 64], 25_000).unwrap();
    blobs.scrub().await.unwrap();
    let usage = usage_when(blobs, &nodes[0], |usage| usage.scrub.ended_ms.is_some()).await;
    assert_eq!((usage.scrub.damaged, usage.scrub.repaired, usage.damaged_blobs), (1, 1, 0));
}
