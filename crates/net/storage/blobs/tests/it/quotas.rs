//! The disk quotas of teams on each node.

use std::io::Cursor;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use net_blobs::{Access, BlobError, BlobStorage, Blobs, KeepOptions, Part, StorageOptions};
use net_node::{EntityKeypair, MeshConfig, MeshNode, MeshSecret, NodeId, PeerAddr};
use tempfile::TempDir;

use crate::mesh::noise;

/// A blob of this size is one piece, and counts 8 KiB more at most.
const PIECE: usize = 200_000;
/// The capacity of a node, in pieces. Teams get 22.5 of them.
const CAPACITY: usize = 25;

fn keys(seed: u8) -> EntityKeypair {
    EntityKeypair::from_seed([seed; 32])
}

fn id(seed: u8) -> NodeId {
    keys(seed).entity_id().node_id()
}

async fn node(seed: u8, others: &[&MeshNode]) -> MeshNode {
    let bind = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0);
    let config = MeshConfig::new(keys(seed), MeshSecret::from_cookie("shares"), bind);
    let node = MeshNode::bind(config).unwrap();
    for other in others {
        node.connect(&PeerAddr::direct(other.entity_id(), other.local_addr())).await.unwrap();
    }
    node
}

/// Starts one of the members 1 to `count`. All other nodes are clients of the team `a`.
async fn member(node: &MeshNode, folder: &TempDir, count: u8) -> BlobStorage {
    let is_member = move |node| (1..=count).any(|seed| id(seed) == node);
    let access = move |node| if is_member(node) { Access::Member } else { Access::Write };
    let options = StorageOptions {
        admission: Arc::new(access),
        members: Some(Arc::new(move || (1..=count).map(id).collect())),
        teams: Some(Arc::new(move |node| (!is_member(node)).then(|| "a".to_owned()))),
        capacity_bytes: Some((CAPACITY * PIECE) as u64),
        ..StorageOptions::default()
    };
    let folder = folder.path().join(node.node_id().to_string());
    BlobStorage::start_with(node, &folder, options).await.unwrap()
}

/// Sends pieces until the quota is full, and keeps none. Returns those that the node has stored.
async fn fill(blobs: &Blobs, seed: u64) -> Vec<Part> {
    let send = |at| blobs.send(Cursor::new(noise(seed * 100 + 2 * at as u64, PIECE)));
    join_all((0..CAPACITY).map(send)).await;
    // A piece may count twice while it is written, so the rest goes one by one.
    let mut sent = Vec::new();
    for at in 0..CAPACITY {
        match send(at).await {
            Ok(part) => sent.push(part),
            Err(error) => assert!(matches!(error, BlobError::QuotaExceeded(_)), "{error}"),
        }
    }
    sent
}

#[tokio::test(flavor = "multi_thread")]
async fn a_team_gets_most_of_the_space_until_a_collection_and_leaves_some_to_others() {
    let folder = TempDir::new().unwrap();
    let first = node(1, &[]).await;
    let storage = member(&first, &folder, 1).await;
    let client = Blobs::through(&node(10, &[&first]).await, id(1));
    assert_eq!(fill(&client, 1).await.len(), 17);
    assert!(storage.blobs().usage().await.unwrap()[&id(1)].as_ref().unwrap().has_full_quota);

    // Neither a restart, nor a new identity, nor the name of another team gives more. The node restarts in
    // a copy of its folder, since its old tasks may still hold the lock.
    drop((storage, client));
    let copy = TempDir::new().unwrap();
    let mut command = std::process::Command::new("cp");
    assert!(
        command.arg("-a").arg(folder.path().join(".")).arg(copy.path()).status().unwrap().success()
    );
    first.shutdown().await;
    let first = node(1, &[]).await;
    let storage = member(&first, &copy, 1).await;
    let client = Blobs::through(&node(11, &[&first]).await, id(1)).for_team(Some("b"));
    assert_eq!(fill(&client, 3).await, []);

    let put = async |team, seed| {
        let blobs = storage.blobs().for_team(team);
        let options = KeepOptions::named("n");
        blobs.put(Cursor::new(noise(seed, PIECE)), &options).await
    };
    let refusal = put(Some("a"), 401).await.unwrap_err().to_string();
    assert!(refusal.starts_with("the team a would exceed its quota"), "{refusal}");
    put(Some("b"), 403).await.unwrap();
    for team in 5..9 {
        fill(&storage.blobs().for_team(Some(&team.to_string())), team).await;
    }
    put(None, 405).await.unwrap();
    put(None, 407).await.unwrap();

    storage.blobs().collect(Duration::ZERO, false).await.unwrap();
    // Younger pieces would be left, and must not wait for a day because the first collection made some space.
    assert!(storage.blobs().usage().await.unwrap()[&id(1)].as_ref().unwrap().has_full_quota);
    assert!(!fill(&client, 3).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_count_so_that_a_team_gains_nothing_by_using_several_nodes() {
    let folder = TempDir::new().unwrap();
    let first = node(1, &[]).await;
    let second = node(2, &[&first]).await;
    let members = [member(&first, &folder, 2).await, member(&second, &folder, 2).await];
    let client = node(10, &[&first, &second]).await;
    let [one, two] = [1, 2].map(|seed| Blobs::through(&client, id(seed)));
    let on_one = fill(&one, 1).await;
    let on_two = fill(&two, 2).await;
    let mut copies = 0;
    for (blobs, parts) in [(&one, on_one), (&two, on_two)] {
        for part in parts {
            let stored = blobs.keep_part(part, &KeepOptions::named("n")).await;
            copies += stored.map_or(0, |stored| stored.nodes.len() - 1);
        }
    }
    assert!(copies > 0, "a full quota has space for some copies");
    for (seed, member) in [301, 303].into_iter().zip(&members) {
        let other = member.blobs().for_team(Some("b"));
        other.send(Cursor::new(noise(seed, PIECE))).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_team_that_stores_for_others_keeps_a_part_of_its_quota_for_each() {
    let folder = TempDir::new().unwrap();
    let first = node(1, &[]).await;
    let _storage = member(&first, &folder, 1).await;
    let worker = Blobs::through(&node(10, &[&first]).await, id(1));
    let mut all = fill(&worker.for_team(Some("b")), 1).await.len();
    let second = fill(&worker.for_team(Some("c")), 2).await.len();
    assert!(second > 0 && all > second, "{all} {second}");
    all += second;
    for name in 3..6 {
        all += fill(&worker.for_team(Some(&name.to_string())), name).await.len();
    }
    assert!(all <= 17, "further names give no more than the quota: {all}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_administrator_lowers_the_copies_of_a_name() {
    let folder = TempDir::new().unwrap();
    let first = node(1, &[]).await;
    let storage = member(&first, &folder, 1).await;
    let client = Blobs::through(&node(10, &[&first]).await, id(1));
    let put = async |blobs: &Blobs, replicas| {
        let options = KeepOptions { replicas, ..KeepOptions::named("backup") };
        let hash = blobs.put(Cursor::new(noise(1, 100)), &options).await.unwrap().hash;
        storage.blobs().info(hash).await.unwrap().unwrap().names["backup"]
    };
    assert_eq!(put(&client, 0).await, 3);
    assert_eq!(put(&client, 1).await, 3);
    assert_eq!(put(storage.blobs(), 1).await, 1);
}
