//! A mesh of nodes that store logs.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use net_node::caps::CapabilitySet;
use net_node::{EntityKeypair, MeshConfig, MeshNode, MeshSecret, PeerAddr};
use net_redex::{Event, Log, Logs, Position, ReplicaReport, Storage, StorageOptions};
use tempfile::TempDir;

pub(crate) struct Member {
    pub(crate) node: MeshNode,
    pub(crate) storage: Storage,
}

pub(crate) struct Mesh {
    folder: TempDir,
    pub(crate) members: Vec<Option<Member>>,
    /// For members that start from now on.
    pub(crate) options: StorageOptions,
    /// The zones of the first members.
    zones: Vec<&'static str>,
}

impl Mesh {
    pub(crate) async fn start(size: usize) -> Self {
        Self::start_in(size, &[], StorageOptions::default()).await
    }

    pub(crate) async fn start_in(
        size: usize,
        zones: &[&'static str],
        options: StorageOptions,
    ) -> Self {
        let members = (0..size).map(|_| None).collect();
        let zones = zones.to_vec();
        let mut mesh = Self { folder: TempDir::new().unwrap(), members, options, zones };
        for at in 0..size {
            mesh.start_member(at).await;
            // A test may stop the only node that knows the list next.
            until("the list of logs", async || mesh.follows_list(at)).await;
        }
        mesh
    }

    pub(crate) fn folder(&self, at: usize) -> PathBuf {
        self.folder.path().join(at.to_string())
    }

    pub(crate) fn follows_list(&self, at: usize) -> bool {
        self.folder(at).join("names").exists()
    }

    /// The node id of a member, also of one that does not run.
    pub(crate) fn id(&self, at: usize) -> u64 {
        EntityKeypair::from_seed([at as u8 + 1; 32]).entity_id().node_id().0
    }

    /// Starts a node that knows all others.
    pub(crate) async fn start_member(&mut self, at: usize) {
        let others = self.members.iter().flatten();
        let others = others.map(|it| PeerAddr::direct(it.node.entity_id(), it.node.local_addr()));
        let others: Vec<PeerAddr> = others.collect();
        let is_first = others.is_empty();
        self.start_with(at, others, is_first).await;
    }

    /// Starts the first node of another mesh.
    pub(crate) async fn start_alone(&mut self, at: usize) {
        self.start_with(at, Vec::new(), true).await;
    }

    /// Starts a node that knows only these others, and begins no list.
    pub(crate) async fn start_near(&mut self, at: usize, others: &[usize]) {
        let others = others.iter().map(|other| self.address(*other)).collect();
        self.start_with(at, others, false).await;
    }

    pub(crate) fn address(&self, at: usize) -> PeerAddr {
        let node = &self.member(at).node;
        PeerAddr::direct(node.entity_id(), node.local_addr())
    }

    async fn start_with(&mut self, at: usize, others: Vec<PeerAddr>, is_first: bool) {
        let secret = MeshSecret::from_cookie("logs");
        let bind = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0);
        let config = MeshConfig::new(EntityKeypair::from_seed([at as u8 + 1; 32]), secret, bind);
        let node = MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap();
        if let Some(zone) = self.zones.get(at) {
            let tags = CapabilitySet::builder().tag(&format!("zone={zone}")).build().unwrap();
            node.declare("location", tags).unwrap();
        }
        for other in &others {
            node.connect(other).await.unwrap();
        }
        let options = StorageOptions { is_first, ..self.options.clone() };
        let storage = Storage::start_with(&node, &self.folder(at), options).await.unwrap();
        if self.members.len() <= at {
            self.members.resize_with(at + 1, || None);
        }
        self.members[at] = Some(Member { node, storage });
    }

    /// Stops a node in an orderly way.
    pub(crate) async fn stop(&mut self, at: usize) {
        let Member { node, storage } = self.members[at].take().unwrap();
        storage.stop().await;
        node.shutdown().await;
    }

    pub(crate) fn member(&self, at: usize) -> &Member {
        self.members[at].as_ref().unwrap()
    }

    pub(crate) fn logs(&self, at: usize) -> &Logs {
        self.member(at).storage.logs()
    }

    /// Whether the health of a node has a text.
    pub(crate) fn has_fault(&self, at: usize, text: &str) -> bool {
        self.member(at).storage.faults().iter().any(|fault| fault.contains(text))
    }

    /// Waits until a log has so many replicas, all of them voters with all events.
    pub(crate) async fn wait_for_replicas(&self, at: usize, name: &str, count: usize) {
        until(name, async || {
            self.logs(at).status(name).await.is_ok_and(|status| {
                let is_whole =
                    |it: &&ReplicaReport| it.next == status.log.next && it.role != "catching up";
                status.log.manifest.members.len() == count
                    && !status.log.manifest.is_changing()
                    && status.reachable().filter(is_whole).count() == count
            })
        })
        .await;
    }

    /// A log as one of the nodes sees it.
    pub(crate) async fn log(&self, at: usize, name: &str) -> Log {
        self.member(at).storage.logs().open(name).await.unwrap()
    }
}

pub(crate) async fn read(log: &Log, from: Position) -> Vec<Event> {
    let mut events = log.read(from).await.unwrap();
    let mut all = Vec::new();
    while let Some(event) = events.next().await {
        all.push(event.unwrap());
    }
    all
}

pub(crate) fn texts(events: &[Event]) -> Vec<&str> {
    events.iter().map(|event| std::str::from_utf8(&event.data).unwrap()).collect()
}

/// Waits until something is true, for a minute at most.
pub(crate) async fn until(what: &str, mut is_true: impl AsyncFnMut() -> bool) {
    let begun = Instant::now();
    while !is_true().await {
        assert!(begun.elapsed() < Duration::from_secs(60), "waited in vain for {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Makes a folder a copy of another one.
pub(crate) fn copy_folder(from: &Path, to: &Path) {
    if to.exists() {
        std::fs::remove_dir_all(to).unwrap();
    }
    let copy = std::process::Command::new("cp").arg("-R").args([from, to]).status();
    assert!(copy.unwrap().success());
}
