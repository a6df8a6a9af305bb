//! Nodes on loopback whose background work the test runs itself.

use std::io::{Cursor, Read};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use net_node::caps::CapabilitySet;
use net_node::{EntityKeypair, MeshConfig, MeshNode, MeshSecret, NodeId, PeerAddr};
use net_types::lock;
use tempfile::TempDir;

use crate::groups::CHECKS_BEFORE_REPAIR;
use crate::mover::Mover;
use crate::peers::Peers;
use crate::repair::Repair;
use crate::{BlobHash, BlobInfo, BlobStorage, Blobs, KeepOptions, StorageOptions};

pub(crate) const MIB: usize = 1 << 20;

struct Member {
    node: MeshNode,
    storage: BlobStorage,
    repair: Repair,
    mover: Mover,
}

pub(super) struct Rig {
    folder: TempDir,
    members: Vec<Option<Member>>,
    /// The nodes that run, as each of them sees them at once.
    running: Arc<std::sync::Mutex<Vec<NodeId>>>,
    /// Whether the nodes find each other as in a mesh, which takes a moment.
    pub(super) is_mesh: bool,
    pub(super) capacity_bytes: Option<u64>,
}

pub(crate) fn noise(seed: u8, len: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    blake3::Hasher::new()
        .update(&[seed])
        .finalize_xof()
        .take(len as u64)
        .read_to_end(&mut bytes)
        .unwrap();
    bytes
}

/// Hexadecimal digits, which compress to about half.
pub(super) fn digits(seed: u8, len: usize) -> Vec<u8> {
    data_encoding::HEXLOWER.encode(&noise(seed, len / 2)).into_bytes()
}

impl Rig {
    pub(super) fn new() -> Self {
        let folder = TempDir::new().unwrap();
        let running = Arc::default();
        Self { folder, members: Vec::new(), running, is_mesh: false, capacity_bytes: None }
    }

    /// Starts a node in each of these zones.
    pub(super) async fn add(&mut self, zones: &str) {
        for zone in zones.chars() {
            self.members.push(None);
            self.start(self.members.len() - 1, zone).await;
        }
    }

    pub(super) async fn start(&mut self, at: usize, zone: char) {
        let secret = MeshSecret::from_cookie("rig");
        let bind = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0);
        let config = MeshConfig::new(EntityKeypair::from_seed([at as u8 + 1; 32]), secret, bind);
        let node = MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap();
        node.declare(
            "zone",
            CapabilitySet::builder().tag(&format!("zone={zone}")).build().unwrap(),
        )
        .unwrap();
        let running = self.running.clone();
        let members: crate::Members = Arc::new(move || lock(&running).clone());
        let members = (!self.is_mesh).then_some(members);
        let capacity_bytes = self.capacity_bytes;
        let options = StorageOptions { members, capacity_bytes, ..StorageOptions::default() };
        let storage = BlobStorage::start_with(&node, &self.data_dir(at), options).await.unwrap();
        lock(&storage.tasks).clear();
        for other in self.members.iter().flatten() {
            node.connect(&PeerAddr::direct(other.node.entity_id(), other.node.local_addr()))
                .await
                .unwrap();
        }
        lock(&self.running).push(node.node_id());
        let repair = Repair::new(storage.peers.clone());
        let mover = Mover::new(storage.peers.clone());
        self.members[at] = Some(Member { node, storage, repair, mover });
    }

    /// Waits until all nodes know each other's zones and loads.
    pub(super) async fn meet(&self) {
        let running = lock(&self.running).clone();
        for Member { node, storage, .. } in self.members.iter().flatten() {
            let knows = |id: &NodeId| {
                storage.peers.nodes().contains(id)
                    && node.location_of(*id).is_some_and(|it| it.zone.is_some())
            };
            node.until(|_| running.iter().all(knows).then_some(())).await;
            storage.peers.survey().await;
        }
    }

    /// Stops a node, and takes it off the list of members.
    pub(super) async fn stop(&mut self, at: usize) {
        let Member { node, storage, .. } = self.members[at].take().unwrap();
        lock(&self.running).retain(|id| *id != node.node_id());
        storage.stop();
        node.shutdown().await;
    }

    /// Leaves nodes out of the list of members, or brings them back.
    pub(super) fn hide(&self, hidden: &[usize]) {
        let all = (0..self.members.len()).filter(|at| self.members[*at].is_some());
        *lock(&self.running) =
            all.filter(|at| !hidden.contains(at)).map(|at| self.id(at)).collect();
        self.members.iter().flatten().for_each(|it| lock(&it.storage.peers.known).clear());
    }

    pub(super) fn data_dir(&self, at: usize) -> std::path::PathBuf {
        self.folder.path().join(at.to_string())
    }

    pub(super) fn peers(&self, at: usize) -> &Arc<Peers> {
        &self.members[at].as_ref().unwrap().storage.peers
    }

    pub(super) fn blobs(&self, at: usize) -> &Blobs {
        self.members[at].as_ref().unwrap().storage.blobs()
    }

    pub(super) fn id(&self, at: usize) -> NodeId {
        self.peers(at).own()
    }

    pub(super) async fn put(
        &self,
        at: usize,
        name: &str,
        replicas: usize,
        bytes: &[u8],
    ) -> BlobHash {
        let options = KeepOptions { replicas, ..KeepOptions::named(name) };
        self.blobs(at).put(Cursor::new(bytes.to_vec()), &options).await.unwrap().hash
    }

    pub(super) async fn get(&self, at: usize, blob: BlobHash) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.blobs(at).get(blob, &mut bytes).await.unwrap();
        bytes
    }

    pub(super) async fn info(&self, blob: BlobHash) -> BlobInfo {
        let first = self.members.iter().flatten().next().unwrap();
        first.storage.blobs().info(blob).await.unwrap().unwrap()
    }

    /// The numbers of the nodes that have a copy or a shard.
    pub(super) async fn holders(&self, blob: BlobHash) -> Vec<usize> {
        let nodes = self.info(blob).await.nodes;
        let holds = |at: &usize| self.members[*at].is_some() && nodes.contains(&self.id(*at).0);
        (0..self.members.len()).filter(holds).collect()
    }

    /// Runs the background work of all nodes, for as long as a missing copy waits.
    pub(super) async fn settle(&mut self) {
        for _ in 0..=CHECKS_BEFORE_REPAIR {
            self.meet().await;
            for Member { repair, mover, .. } in self.members.iter_mut().flatten() {
                repair.look().await.unwrap();
                while mover.step().await.unwrap() {}
            }
        }
    }

    /// Removes what nothing keeps from the disks and the caches.
    pub(super) async fn collect(&self) {
        let first = self.members.iter().flatten().next().unwrap();
        let collected = first.storage.blobs().collect(Duration::ZERO, false).await.unwrap();
        assert!(collected.values().all(Result::is_ok), "{collected:?}");
    }

    pub(super) fn faults(&self) -> Vec<String> {
        self.members.iter().flatten().flat_map(|it| it.storage.health()()).collect()
    }

    /// The actions of all nodes so far.
    pub(super) fn actions(&self) -> usize {
        self.members.iter().flatten().map(|it| it.storage.peers.reconciler.actions().len()).sum()
    }
}
