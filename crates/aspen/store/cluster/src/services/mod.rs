//! The two services with direct access to Raft: node status and membership.

mod guard;
mod members;
mod node;

use std::sync::Arc;

use aspen_api::service::{Registry, RegistryError, Service};
use aspen_kv::{KvService, LeaseService, ReplicatedState};

use crate::node::ClusterNode;

pub use guard::{MemberGuard, Proposal};
pub use members::MembersService;
pub use node::NodeService;

/// A registry with the core services of `node`, and the services of its `systems`. `keys` is the state whose
/// keys clients see: [`ClusterNode::state`], or something around it.
pub fn core_services(
    node: &ClusterNode,
    keys: impl ReplicatedState,
    metrics: &prometheus::Registry,
    systems: Vec<Arc<dyn Service>>,
) -> Result<Registry, RegistryError> {
    let core = Registry::new(Arc::new(node.clone()))
        .with(NodeService::new(node.clone(), metrics.clone(), systems.clone()))?
        .with(KvService { clients: keys, services: node.state() })?
        .with(LeaseService(node.replica().clone()))?
        .with(MembersService(node.clone()))?;
    systems.into_iter().try_fold(core, Registry::with_shared)
}
