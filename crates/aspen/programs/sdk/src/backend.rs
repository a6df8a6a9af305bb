//! Gives the node of a program the events, calls, logs, blobs and daemons of its cluster.
//!
//! Each part is opened at its first use. So a program that only reads keys costs the cluster nothing more.

use std::sync::Arc;

use aspen_api::cluster::GetMembers;
use aspen_api::{ApiError, ErrorCode};
use aspen_blobs::{ClusterBlobs, Rights};
use aspen_logs::{ClusterLogs, Intent, OpenLogs};
use aspen_roster::Program;
use futures_util::future::{BoxFuture, join_all};
use net_node::{MeshNode, NodeId, PeerAddr};
use net_redex::{Gate, Use};
use net_sdk::{Backend, BlobAccess, Error, Node};
use tokio::sync::OnceCell;

use crate::Cluster;
use crate::cluster::prefix;
use crate::error::of_cluster;

struct ClusterBackend {
    cluster: Cluster,
    /// The error says that the token has no right for events or calls.
    program: Result<Program, Error>,
    gate: OnceCell<Gate>,
}

/// Starts the node of a program.
pub(crate) async fn node_of(cluster: &Cluster) -> Result<Node, Error> {
    let program = match Program::bind(cluster.client()).await {
        Err(error)
            if !matches!(
                error.code,
                ErrorCode::Forbidden
                    | ErrorCode::Unsupported
                    | ErrorCode::FeatureDisabled
                    | ErrorCode::CapabilityUnavailable
            ) =>
        {
            return Err(of_cluster(error));
        }
        program => program.map_err(of_cluster),
    };
    let mesh = program.as_ref().map_or(cluster.client().node(), Program::node).clone();
    let backend = ClusterBackend { cluster: cluster.clone(), program, gate: OnceCell::new() };
    Ok(Node::of_cluster(&mesh, Arc::new(backend)))
}

impl ClusterBackend {
    /// Asks a member for access; `None` if it is silent.
    async fn open_at(&self, member: &PeerAddr, open: OpenLogs) -> Option<Result<NodeId, ApiError>> {
        let id = member.entity_id.node_id();
        let opened =
            self.node().while_alive(id, self.cluster.client().send_to(member, open)).await?;
        Some(opened.map(|_| id))
    }
}

impl Backend for ClusterBackend {
    fn node(&self) -> &MeshNode {
        self.cluster.client().node()
    }

    fn enter(&self) -> Result<(), Error> {
        let program = self.program.as_ref().map_err(Error::clone)?;
        program.enter();
        program.refusal().map_or(Ok(()), |refusal| Err(of_cluster(refusal)))
    }

    fn entered(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async {
            self.program.as_ref().map_err(Error::clone)?.entered().await.map_err(of_cluster)
        })
    }

    fn gate(&self) -> BoxFuture<'_, Result<Gate, Error>> {
        let open = || async {
            let logs = ClusterLogs::open(self.cluster.client(), vec![Intent::Allowed {}]);
            self.cluster.answer(logs).await.map(|logs| logs.gate())
        };
        Box::pin(async move { self.gate.get_or_try_init(open).await.cloned() })
    }

    fn blobs(&self, purpose: Use) -> BoxFuture<'_, Result<BlobAccess, Error>> {
        let rights = match purpose {
            Use::Read | Use::Consume => Rights::Read,
            Use::Append => Rights::Write,
            Use::Remove => Rights::Manage,
        };
        Box::pin(async move {
            let blobs =
                self.cluster.answer(ClusterBlobs::open(self.cluster.client(), rights)).await?;
            Ok(Box::new(blobs) as BlobAccess)
        })
    }

    fn hosts<'a>(&'a self, kind: &'a str) -> BoxFuture<'a, Result<Vec<NodeId>, Error>> {
        Box::pin(async move {
            let open = OpenLogs { wants: vec![Intent::Daemons { prefix: prefix(kind)? }] };
            let members =
                self.cluster.answer(self.cluster.client().send(GetMembers { asker: None })).await?;
            let voters = members.state.nodes.iter().filter(|member| member.is_voter);
            let answers =
                join_all(voters.map(|member| self.open_at(&member.addr, open.clone()))).await;
            let hosts: Vec<NodeId> = answers.iter().flatten().flatten().copied().collect();
            match answers.into_iter().flatten().find_map(Result::err) {
                Some(error) if hosts.is_empty() => Err(of_cluster(error)),
                _ => Ok(hosts),
            }
        })
    }
}
