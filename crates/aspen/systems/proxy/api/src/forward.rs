//! The client's side: listens on this machine and forwards connections to targets of nodes.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::cluster::GetMembers;
use aspen_api::{ApiError, ErrorCode, MemberId};
use aspen_client::Client;
use bytes::Bytes;
use net_node::{PeerAddr, RpcError, RpcSender, RpcStream};
use net_types::lock;
use thiserror::Error;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::limits::MAX_TUNNELS;
use crate::tunnel::carry;
use crate::{OpenTunnel, SERVICE, TUNNEL};

/// Time for a node to open a connection, or to say why it cannot.
const OPEN: Duration = Duration::from_secs(15);
/// Maximum lifetime of a connection.
const MAX_CONNECTION_TIME: Duration = Duration::from_secs(30 * 86_400);
/// Pause after a connection could not be accepted, as for want of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Why there is no connection to a target.
#[derive(Debug, Error)]
pub enum ForwardError {
    /// The node refuses or cannot connect, or the cluster cannot be asked.
    #[error(transparent)]
    Refused(#[from] ApiError),
    /// The call that was to carry the connection failed.
    #[error("the node does not carry the connection: {0}")]
    Call(#[from] RpcError),
}

/// Opens connections through the nodes of a cluster. Clones share what is known of the nodes.
#[derive(Clone)]
pub struct Forwarder {
    client: Client,
    /// The node to go through; any if it is `None`.
    node: Option<MemberId>,
    /// The node that worked last.
    last: Arc<Mutex<Option<PeerAddr>>>,
}

/// A connection that a node has opened.
pub(crate) struct Tunnel {
    out: RpcSender<Bytes>,
    into: RpcStream<Bytes>,
}

impl Tunnel {
    /// Sends bytes ahead of the connection's own bytes.
    pub(crate) async fn send(&mut self, bytes: Bytes) -> io::Result<()> {
        self.out.send(&bytes).await.map_err(|error| io::Error::other(error.to_string()))
    }

    pub(crate) async fn carry(mut self, connection: TcpStream) -> io::Result<()> {
        carry(connection, &mut self.out, &mut self.into).await?;
        // Dropping the call now would cancel it, with the last bytes still under way.
        self.out.finish();
        let _ = timeout(OPEN, self.into.next()).await;
        Ok(())
    }
}

impl Forwarder {
    /// Goes through the node `node`, or through any that allows it.
    pub fn new(client: Client, node: Option<MemberId>) -> Self {
        Self { client, node, last: Arc::default() }
    }

    /// Opens a connection, to find out whether that is possible.
    #[net_task::boxed]
    pub async fn check(&self, target: &str) -> Result<(), ForwardError> {
        self.connect(target).await.map(drop)
    }

    /// Forwards every connection to one target, until the listener fails.
    #[net_task::boxed]
    pub async fn serve(&self, listener: TcpListener, target: &str) {
        self.each(listener, |forwarder, connection| {
            let target = target.to_owned();
            async move {
                match forwarder.connect(&target).await {
                    Ok(tunnel) => tunnel.carry(connection).await,
                    Err(error) => Err(io::Error::other(error.to_string())),
                }
            }
        })
        .await;
    }

    /// Serves each connection by a task of its own.
    pub(crate) async fn each<F>(&self, listener: TcpListener, serve: impl Fn(Self, TcpStream) -> F)
    where
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        let permits = Arc::new(Semaphore::new(MAX_TUNNELS));
        while let Ok(permit) = permits.clone().acquire_owned().await {
            let connection = match listener.accept().await {
                Ok((connection, _)) => connection,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let served = serve(self.clone(), connection);
            net_task::spawn(async move {
                if let Err(error) = served.await {
                    tracing::warn!(%error, "a connection failed");
                }
                drop(permit);
            });
        }
    }

    /// Has a node connect to a target. A node that does not answer, or opens no connections, is passed over.
    pub(crate) async fn connect(&self, target: &str) -> Result<Tunnel, ForwardError> {
        let mut last = ApiError::new(ErrorCode::NotFound, "the cluster has no such node");
        let nodes = self.nodes().await?;
        for node in nodes {
            let request = OpenTunnel { target: target.to_owned() };
            let opened = match timeout(OPEN, self.client.send_to(&node, request)).await {
                Ok(Ok(opened)) => opened,
                Ok(Err(error)) if is_final(error.code) => return Err(error.into()),
                Ok(Err(error)) => {
                    last = error;
                    continue;
                }
                Err(_) => {
                    last = ApiError::new(ErrorCode::Timeout, "the node does not answer");
                    continue;
                }
            };
            let caller = self.client.node().client(SERVICE).at(node.entity_id.node_id());
            let (mut out, into) = caller.deadline(MAX_CONNECTION_TIME).duplex(TUNNEL).await?;
            out.send(&Bytes::copy_from_slice(&opened.ticket.to_be_bytes())).await?;
            *lock(&self.last) = Some(node);
            return Ok(Tunnel { out, into });
        }
        Err(last.into())
    }

    /// The nodes to try, starting with the last node that worked.
    async fn nodes(&self) -> Result<Vec<PeerAddr>, ApiError> {
        let members = self.client.send(GetMembers { asker: None }).await?.state.nodes;
        let wanted = members.into_iter().filter(|m| self.node.is_none_or(|node| m.node_id == node));
        let mut nodes: Vec<_> = wanted.map(|member| member.addr).collect();
        let last = lock(&self.last).as_ref().map(|node| node.entity_id);
        nodes.sort_by_key(|node| Some(node.entity_id) != last);
        Ok(nodes)
    }
}

/// Whether other nodes would say the same.
fn is_final(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::InvalidRequest | ErrorCode::Unauthorized)
}
