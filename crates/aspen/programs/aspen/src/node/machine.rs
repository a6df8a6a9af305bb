//! The information that a node announces about its machine, and that it has about the machines of other
//! members.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use aspen_api::service::Member;
use aspen_cluster::{ClusterNode, MachineNames};
use net_detect::{Detector, Helper, LocationNames, Roots, Settings, Watch};
use net_metrics::collector as collect;
use net_node::caps::CapabilitySet;
use net_node::{MeshNode, NodeId};
use net_types::lock;
use prometheus::core::Collector;

/// The part of the node's offer that this is.
const PART: &str = "machine";
/// Time between two looks at the names of machines; less than the mesh remembers a node that is gone.
const LOOK: Duration = Duration::from_secs(15);
/// The same while a name is missing.
const SEARCH: Duration = Duration::from_secs(1);

/// The names of the members' machines. A machine that is off says its name no more, and then it matters most.
#[derive(Clone)]
pub(crate) struct Machines {
    mesh: MeshNode,
    known: Arc<Mutex<BTreeMap<NodeId, String>>>,
    /// Has them for the next start, as JSON by node id.
    file: PathBuf,
}

impl Machines {
    /// The machines that the mesh tells of, and those that a data folder remembers.
    pub(crate) fn of(mesh: &MeshNode, folder: &Path) -> Self {
        let file = folder.join("machines");
        // The names come back with their machines if the file is lost.
        let stored = fs::read(&file).ok().and_then(|text| serde_json::from_slice(&text).ok());
        let stored: BTreeMap<u64, String> = stored.unwrap_or_default();
        let known = stored.into_iter().map(|(id, name)| (NodeId(id), name)).collect();
        Self { mesh: mesh.clone(), known: Arc::new(Mutex::new(known)), file }
    }

    /// The name of each machine that is known.
    pub(crate) fn names(&self) -> MachineNames {
        let machines = self.clone();
        Arc::new(move |id| {
            machines.mesh.machine_of(id).or_else(|| lock(&machines.known).get(&id).cloned())
        })
    }

    /// Keeps the names of the members' machines in mind.
    pub(crate) async fn keep(self, node: ClusterNode) {
        let mut changes = node.watch_members();
        loop {
            let members = node.member_nodes();
            let before = lock(&self.known).clone();
            let known = self.learn(&members);
            if known != before {
                let all: BTreeMap<u64, &String> =
                    known.iter().map(|(id, name)| (id.0, name)).collect();
                let text = serde_json::to_vec(&all).unwrap_or_default();
                let file = self.file.clone();
                let _ = net_task::spawn_blocking(move || fs::write(file, text)).await;
            }
            let pause = if known.len() < members.len() { SEARCH } else { LOOK };
            if tokio::time::timeout(pause, changes.changed()).await == Ok(false) {
                return;
            }
        }
    }

    fn learn(&self, members: &[NodeId]) -> BTreeMap<NodeId, String> {
        let named = members.iter().filter_map(|id| Some((*id, self.mesh.machine_of(*id)?)));
        let named: Vec<_> = named.collect();
        let mut known = lock(&self.known);
        known.retain(|id, _| members.contains(id));
        known.extend(named);
        known.clone()
    }
}

/// What the process measures of itself. `page` is the address of its console.
pub(crate) fn collector(page: String) -> Box<dyn Collector> {
    collect("process", move |out| {
        let texts = [("version", env!("CARGO_PKG_VERSION")), ("page", &*page)];
        out.info("aspen_node_info", "The program, and its console.", &texts);
        if let Some(bytes) = net_host::activity::memory_bytes() {
            out.gauge("process_resident_memory_bytes", "Memory of the process.", bytes as f64);
        }
    })
}

/// Why tags that stand for what is found cannot be told, if they cannot.
pub(crate) fn check(settings: &Settings) -> Result<(), String> {
    let tags = settings.tags.iter().fold(CapabilitySet::builder(), |tags, tag| tags.tag(tag));
    tags.build().map(drop).map_err(|error| error.to_string())
}

/// Has the node tell its zone and its machine from its first offer on.
pub(crate) fn locate(location: &LocationNames, mesh: &MeshNode) -> Result<(), String> {
    let tags = location.capabilities().map_err(|error| error.to_string())?;
    mesh.declare(LocationNames::PART, tags).map_err(|error| error.to_string())
}

/// Has the node tell what there is, and what changes. The disk of `folder` counts as its own.
pub(crate) fn watch(settings: &Settings, folder: &Path, mesh: &MeshNode) -> Option<Watch> {
    let start = || -> io::Result<Watch> {
        let helper = Helper::new(std::env::current_exe()?, None);
        let roots = Roots::of_machine(folder.to_owned());
        let detector = Detector::new(roots, settings.clone(), helper);
        mesh.wait_for(PART);
        let settings = settings.clone();
        let mesh = mesh.clone();
        let tell = move |set| mesh.declare(PART, set).map_err(|error| error.to_string());
        Watch::start(detector, move || Ok(settings.clone()), tell)
    };
    let failed = |error: &io::Error| {
        tracing::warn!(%error, "cannot announce the hardware of this machine");
    };
    start().inspect_err(failed).ok()
}
