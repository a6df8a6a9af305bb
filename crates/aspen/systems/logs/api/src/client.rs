//! The client for a cluster's logs and daemons.

use std::ops::Deref;

use aspen_api::ApiError;
use aspen_client::{Access, Client};
use net_daemons::Daemons;
use net_redex::{Gate, Logs};

use crate::{Intent, OpenLogs};

/// The logs and daemons of a cluster, for as long as this lives. Another member replaces a lost member, so that
/// readers continue and appends are repeated there.
pub struct ClusterLogs {
    logs: Logs,
    daemons: Daemons,
    access: Access,
}

impl Deref for ClusterLogs {
    type Target = Logs;

    fn deref(&self) -> &Logs {
        &self.logs
    }
}

impl ClusterLogs {
    /// Asks all members for access and uses the first that gives it.
    ///
    /// `FORBIDDEN` if the client's token allows less than it `wants`.
    #[net_task::boxed]
    pub async fn open(client: &Client, wants: Vec<Intent>) -> Result<Self, ApiError> {
        let wants = wants.into_iter().map(Intent::in_lower_case).collect();
        let access = Access::open(client, OpenLogs { wants }, |opened| opened.ttl_ms).await?;
        let node = client.node();
        let gate = Gate::from(access.members());
        let logs = Logs::through(node, gate.clone());
        let daemons = Daemons::through(node, gate);
        Ok(Self { logs, daemons, access })
    }

    /// The daemons of the cluster.
    pub fn daemons(&self) -> &Daemons {
        &self.daemons
    }

    /// The member that gets the requests, and its fallbacks.
    pub fn gate(&self) -> Gate {
        self.access.members().into()
    }
}
