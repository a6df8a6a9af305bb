//! The calls between agents and servers. Guests of the mesh cannot reach these services, and each side checks
//! the identity of the caller.

use std::net::SocketAddr;
use std::time::Duration;

use net_health::Names;
use net_node::NodeId;
use net_reconcile::Membership;
use net_redex::{Listed, NameChange};
use serde::{Deserialize, Serialize};

use crate::node::cluster_settings::Values;

/// The service of a server for agents.
pub(super) const SERVER: &str = "cluster.server";
/// [`SyncRequest`] to [`SyncReply`].
pub(super) const SYNC: &str = "sync";
/// [`ReadNames`] to a stream of [`NamePage`].
pub(super) const READ_NAMES: &str = "read-names";
/// [`WriteName`] to nothing.
pub(super) const WRITE_NAME: &str = "write-name";

/// The service of an agent for servers.
pub(super) const AGENT: &str = "cluster.agent";
/// [`Admit`] to nothing.
pub(super) const ADMIT: &str = "admit";
/// Nothing to Prometheus text.
pub(super) const METRICS: &str = "metrics";

/// Time for which a server holds a [`SyncRequest`] while nothing changes.
pub(super) const SYNC_WAIT: Duration = Duration::from_secs(60);
/// Time for a call, beyond the time for which it waits.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Asks for the [`View`], and waits while the agent has it already.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct SyncRequest {
    /// The hash of the agent's view; 0 for none.
    pub(super) known: u64,
    /// The revision of the mesh secrets in the agent's folder.
    pub(super) secrets_revision: u64,
    /// Sent once after each start, so that two copies of an agent do not overwrite its row in turns.
    pub(super) start: Option<Start>,
}

/// Where an agent runs, and which program.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Start {
    pub(super) addr: SocketAddr,
    pub(super) machine: String,
    pub(super) version: String,
    /// The highest feature level that it understands.
    pub(super) top_level: u32,
}

#[derive(Serialize, Deserialize)]
pub(super) enum SyncReply {
    /// The wait has ended: ask again.
    Waited,
    Changed {
        hash: u64,
        view: Box<View>,
    },
    /// A majority of the servers knows no such agent.
    Removed,
    /// The cluster's feature level is above that of the agent.
    TooOld,
}

/// All that an agent knows of its cluster. It has the mesh secret, so it has no `Debug`.
#[derive(Serialize, Deserialize)]
pub(super) struct View {
    pub(super) ticket: String,
    /// The text of the file with the mesh secrets.
    pub(super) secrets: String,
    pub(super) secrets_revision: u64,
    pub(super) settings: Values,
    pub(super) peers: Peers,
}

/// The nodes that hold blobs and logs together.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Peers(pub(super) Vec<Peer>);

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Peer {
    pub(super) node: u64,
    pub(super) name: String,
    pub(super) is_server: bool,
    pub(super) is_voter: bool,
    /// Whether it hands over its data, to be removed.
    pub(super) is_leaving: bool,
}

impl Peers {
    pub(super) fn ids(&self, is_wanted: impl Fn(&Peer) -> bool) -> Vec<NodeId> {
        self.0.iter().filter(|peer| is_wanted(peer)).map(|peer| NodeId(peer.node)).collect()
    }

    pub(super) fn get(&self, node: NodeId) -> Option<&Peer> {
        self.0.iter().find(|peer| peer.node == node.0)
    }

    pub(super) fn names(&self) -> Names {
        Names(self.0.iter().map(|peer| (NodeId(peer.node), peer.name.clone())).collect())
    }

    pub(super) fn membership(&self) -> Membership {
        let voters = self.ids(|peer| peer.is_voter).len();
        crate::node::members::membership(voters, self.ids(|peer| peer.is_leaving))
    }
}

/// The arguments of [`net_redex::NameStore::changes`].
#[derive(Serialize, Deserialize)]
pub(super) struct ReadNames {
    pub(super) since: u64,
    pub(super) waits: bool,
}

/// A part of the changes of the logs' names. A list of all names continues in the next page.
#[derive(Serialize, Deserialize)]
pub(super) struct NamePage {
    pub(super) version: u64,
    pub(super) changes: Vec<(u64, NameChange)>,
}

/// The changes of [`net_redex::NameStore`]. Each may be repeated.
#[derive(Serialize, Deserialize)]
pub(super) enum WriteName {
    Add(Listed),
    Update(Listed),
    Remove { name: String, id: String },
}

/// A client whose token a server has found to be an administrator's.
#[derive(Serialize, Deserialize)]
pub(super) struct Admit {
    pub(super) client: u64,
    /// The name in the token, for the audit.
    pub(super) holder: Option<String>,
}
