//! A mesh of nodes that store blobs.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use net_blobs::{BlobStorage, Blobs};
use net_node::{EntityKeypair, MeshConfig, MeshNode, MeshSecret, PeerAddr};
use tempfile::TempDir;

pub(crate) struct Member {
    pub(crate) node: MeshNode,
    pub(crate) storage: BlobStorage,
}

pub(crate) struct Mesh {
    pub(crate) folder: TempDir,
    pub(crate) members: Vec<Option<Member>>,
}

impl Mesh {
    pub(crate) async fn start(size: usize) -> Self {
        let members = (0..size).map(|_| None).collect();
        let mut mesh = Self { folder: TempDir::new().unwrap(), members };
        for at in 0..size {
            mesh.start_member(at).await;
        }
        mesh
    }

    pub(crate) fn data_dir(&self, at: usize) -> PathBuf {
        self.folder.path().join(at.to_string())
    }

    /// Starts a node that knows all others.
    pub(crate) async fn start_member(&mut self, at: usize) {
        let secret = MeshSecret::from_cookie("blobs");
        let bind = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0);
        let config = MeshConfig::new(EntityKeypair::from_seed([at as u8 + 1; 32]), secret, bind);
        let node = MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap();
        for other in self.members.iter().flatten() {
            let data_dir = PeerAddr::direct(other.node.entity_id(), other.node.local_addr());
            node.connect(&data_dir).await.unwrap();
        }
        let storage = BlobStorage::start(&node, &self.data_dir(at)).await.unwrap();
        self.members[at] = Some(Member { node, storage });
    }

    pub(crate) async fn stop(&mut self, at: usize) {
        let Member { node, storage } = self.members[at].take().unwrap();
        storage.stop();
        node.shutdown().await;
    }

    pub(crate) fn blobs(&self, at: usize) -> &Blobs {
        self.members[at].as_ref().unwrap().storage.blobs()
    }
}

/// Bytes without a pattern, the same for the same seed.
pub(crate) fn noise(seed: u64, len: usize) -> Vec<u8> {
    let mut state = seed | 1;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()
    };
    (0..len.div_ceil(8)).flat_map(|_| next()).take(len).collect()
}

/// Changes a bit of these bytes on a node's disk.
pub(crate) fn damage(data_dir: &std::path::Path, bytes: &[u8]) {
    use std::os::unix::fs::FileExt;
    let files = std::fs::read_dir(data_dir).unwrap().map(|file| file.unwrap().path());
    let find = |path: PathBuf| {
        let at = std::fs::read(&path).ok()?.windows(bytes.len()).position(|part| part == bytes)?;
        Some((path, at as u64))
    };
    let (path, at) = files.into_iter().find_map(find).unwrap();
    std::fs::File::options()
        .write(true)
        .open(path)
        .unwrap()
        .write_all_at(&[bytes[0] ^ 1], at)
        .unwrap();
}
