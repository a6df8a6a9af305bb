//! The client for a cluster's logs and daemons.

use std::ops::Deref;
use std::sync::Arc;

use aspen_api::{ApiError, ErrorCode};
use aspen_client::{Access, Client};
use net_daemons::Daemons;
use net_redex::{Gate, Logs, LogsError};

use crate::{Intent, OpenLogs};

/// The logs and daemons of a cluster, for as long as this lives. Another member replaces a lost member, so that
/// readers continue and appends are repeated there.
pub struct ClusterLogs {
    logs: Logs,
    daemons: Daemons,
    gate: Gate,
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
        let request = OpenLogs { wants };
        let access = Arc::new(Access::open(client, request.clone(), |opened| opened.ttl_ms).await?);
        let gate = Gate::from(access.members()).with_renewal(Arc::new(move || {
            let access = access.clone();
            let request = request.clone();
            Box::pin(async move {
                access.send(request).await.map(drop).map_err(|error| match error.code {
                    ErrorCode::Unauthorized | ErrorCode::Forbidden => {
                        LogsError::Denied(error.message)
                    }
                    _ => LogsError::Unreachable(error.message),
                })
            })
        }));
        let logs = Logs::through(client.node(), gate.clone());
        let daemons = Daemons::through(client.node(), gate.clone());
        Ok(Self { logs, daemons, gate })
    }

    /// The daemons of the cluster.
    pub fn daemons(&self) -> &Daemons {
        &self.daemons
    }

    /// The member that gets the requests, and its fallbacks. The access lasts as long as the gate.
    pub fn gate(&self) -> Gate {
        self.gate.clone()
    }
}
