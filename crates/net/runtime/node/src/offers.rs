//! The node's API for announcing its capabilities, and for searching the offers of other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use net_directory::caps::{CapabilitySet, Predicate};
use net_directory::{DirectoryCounts, Group, Known, OfferError, State};
use net_types::NodeId;

use crate::{Location, MeshNode, TokenChain};

/// The groups that this node is a member of, and what proves it.
pub(crate) type Memberships = BTreeMap<Group, Arc<TokenChain>>;

fn machine(known: &Known) -> Option<String> {
    let value = |key| known.offer.capabilities.values(key).next();
    value("machine").or_else(|| value("software.hostname")).map(str::to_owned)
}

impl MeshNode {
    /// Has the mesh hear nothing of what this node offers until `part` declared what it can do, for some
    /// seconds at most. A node that starts again is known by its last offer meanwhile, and not by a part of the
    /// next one.
    pub fn wait_for(&self, part: &'static str) {
        let now = self.shared.now();
        let mut core = self.shared.lock();
        let directory = core.directory;
        core.mesh.with(now, directory, |directory, cx| directory.wait_for(cx, part));
    }

    /// Says what this node can do, in place of what the same part of the program said before. The mesh hears of
    /// it within a second; all parts are told as one.
    pub fn declare(
        &self,
        part: &'static str,
        capabilities: impl Into<Arc<CapabilitySet>>,
    ) -> Result<(), OfferError> {
        let now = self.shared.now();
        let capabilities = capabilities.into();
        let mut core = self.shared.lock();
        let directory = core.directory;
        core.mesh.with(now, directory, |d, cx| d.declare(cx, part, capabilities))?;
        core.wake();
        Ok(())
    }

    /// Says whether this node takes work. Callers of any node of a service leave out those that do not.
    pub fn set_state(&self, state: State) {
        let now = self.shared.now();
        let mut core = self.shared.lock();
        let directory = core.directory;
        core.mesh.with(now, directory, |directory, cx| directory.set_state(cx, state));
        core.wake();
    }

    /// Joins a group: calls of services that only its members may call show the chain, whose first issuer is
    /// the group's authority.
    pub fn join_group(&self, group: Group, chain: TokenChain) {
        self.shared.lock().memberships.insert(group, Arc::new(chain));
    }

    /// All nodes that offer something, this one included, by node id.
    pub fn offers(&self) -> Vec<(NodeId, Known)> {
        let core = self.shared.lock();
        core.mesh.get(core.directory).iter().map(|(id, known)| (id, known.clone())).collect()
    }

    /// What the machine of a node is called, if the node says it.
    pub fn machine_of(&self, node: NodeId) -> Option<String> {
        let core = self.shared.lock();
        machine(core.mesh.get(core.directory).get(node)?)
    }

    /// Where a node runs, if the mesh lists it: its tag `zone`, and its tag `machine` or else its host name.
    pub fn location_of(&self, node: NodeId) -> Option<Location> {
        let core = self.shared.lock();
        let known = core.mesh.get(core.directory).get(node)?;
        let zone = known.offer.capabilities.values("zone").next().map(str::to_owned);
        Some(Location { zone, machine: machine(known) })
    }

    /// The names of the machines of all nodes that say them.
    pub fn machines(&self) -> BTreeMap<NodeId, String> {
        let core = self.shared.lock();
        let offers = core.mesh.get(core.directory).iter();
        offers.filter_map(|(id, known)| Some((id, machine(known)?))).collect()
    }

    /// Nodes whose capabilities a predicate matches, by node id.
    pub fn find(&self, predicate: &Predicate) -> Vec<(NodeId, Known)> {
        let mut core = self.shared.lock();
        let entry = core.directory;
        let directory = core.mesh.get_mut(entry);
        let found: BTreeSet<NodeId> = directory.find(predicate).into_iter().collect();
        let known = |id: NodeId| Some((id, directory.get(id)?.clone()));
        found.into_iter().filter_map(known).collect()
    }

    /// Nodes that answer a service now, by node id.
    pub fn providers(&self, service: &str) -> Arc<[NodeId]> {
        let mut core = self.shared.lock();
        let entry = core.directory;
        core.mesh.get_mut(entry).providers(service)
    }

    /// What became of other nodes' offers.
    pub fn directory_counts(&self) -> DirectoryCounts {
        let core = self.shared.lock();
        core.mesh.get(core.directory).counts()
    }
}
