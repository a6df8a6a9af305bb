//! Lists each daemon's dependencies other than logs, for health checks and for the removal of nodes.

use std::time::Duration;

use futures_util::stream::iter;
use futures_util::{StreamExt, TryStreamExt};
use net_blobs::BlobHash;
use net_node::NodeId;
use tokio::time::timeout;

use crate::node::NodeWorld;
use crate::operator::read_history;
use crate::record::State;

/// Daemons that are looked at together.
const PARALLEL_READS: usize = 16;
/// Time to read a history, an election of its log included.
const READ_TIME: Duration = Duration::from_secs(8);

/// What one daemon depends on.
#[derive(Clone, Debug, Default)]
pub struct Dependence {
    /// Its name.
    pub daemon: String,
    /// Its program and its state, as far as they are blobs, each with the name that keeps it.
    pub blobs: Vec<(BlobHash, String)>,
    /// The nodes that run it or could. Empty if it is stopped.
    pub hosts: Vec<NodeId>,
}

pub(crate) async fn all(world: &NodeWorld) -> Result<Vec<Dependence>, String> {
    let names = timeout(READ_TIME, world.daemons()).await.map_err(|_| "no answer".to_owned())?;
    let names = iter(names.map_err(|fault| fault.to_string())?);
    names.map(|name| one(world, name)).buffered(PARALLEL_READS).try_collect().await
}

async fn one(world: &NodeWorld, daemon: String) -> Result<Dependence, String> {
    // Callers without the right to see names get this text too.
    let unread = || "the history of a daemon cannot be read".to_owned();
    let history = timeout(READ_TIME, read_history(world, &daemon)).await;
    let history = history.map_err(|_| unread())?.map_err(|_| unread())?;
    let Some(spec) = &history.spec else { return Ok(Dependence::default()) };
    let state = history.saved.iter().filter_map(|saved| match &saved.state {
        State::Blob { hash, .. } => Some((hash, "state")),
        State::Inline { .. } | State::Initial {} => None,
    });
    let named =
        |(hash, what): (&String, _)| Some((hash.parse().ok()?, format!("{what} of {daemon}")));
    let blobs = [(&spec.program, "program")].into_iter().chain(state).filter_map(named).collect();
    let mut hosts = world.eligible(&spec.program, &spec.requires);
    let conditions = world.reconciler.conditions();
    hosts.retain(|node| {
        let may_have = history.host == Some(node.0) || conditions.takes_work(*node);
        spec.is_running && may_have && !world.node.is_silent(*node)
    });
    Ok(Dependence { daemon, blobs, hosts })
}
