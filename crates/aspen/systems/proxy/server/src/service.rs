//! The part of a node that connects to targets for clients.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::service::{BoxFuture, Caller, Family, Origin, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, family};
use aspen_part::{InvalidSetting, Part, Site};
use aspen_proxy::limits::MAX_TUNNELS;
use aspen_proxy::{OpenTunnel, SERVICE, TUNNEL, TunnelOpened, carry};
use bytes::Bytes;
use clap::Args;
use net_node::{CallContext, MeshNode, NodeId, RpcFailure, RpcSender, RpcStream, Served};
use net_types::{Guard, lock};
use rand_core::{OsRng, RngCore};
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::Targets;

/// Time for a target to answer.
const CONNECT: Duration = Duration::from_secs(10);
/// Time for the client to take a connection.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(10);

/// Which connections a node opens for clients.
#[derive(Clone, Debug, Default, Args)]
#[group(skip)]
pub struct Settings {
    /// Connect to these targets for "aspen service proxy": "loopback", HOST:PORT, HOST:*, or "*", separated by
    /// commas. [default: none]
    #[arg(long, env = "ASPEN_PROXY_ALLOW", value_name = "TARGETS")]
    pub proxy_allow: Option<Targets>,
}

/// Connects to TCP targets for clients.
struct ProxyService {
    mesh: MeshNode,
    proxy: Arc<Proxy>,
    served: Mutex<Option<Served>>,
}

struct Proxy {
    /// `None` if the node connects to nothing.
    targets: Option<Targets>,
    permits: Arc<Semaphore>,
    waiting: Mutex<HashMap<u64, Connection>>,
}

/// A connection that its client has not taken yet.
struct Connection {
    client: NodeId,
    socket: TcpStream,
    permit: OwnedSemaphorePermit,
}

/// Connections for clients, as a part of a node.
pub fn part(site: &Site, settings: Settings) -> Result<Part, InvalidSetting> {
    let targets = settings.proxy_allow;
    let permits = Arc::new(Semaphore::new(MAX_TUNNELS));
    let proxy = Arc::new(Proxy { targets, permits, waiting: Mutex::default() });
    let service = ProxyService { mesh: site.mesh.clone(), proxy, served: Mutex::default() };
    Ok(Part::service(service))
}

impl Service for ProxyService {
    fn family(&self) -> Family {
        Family { number: family::PROXY, name: "proxy", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default().on(&self.proxy, open)
    }

    fn start(&self) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async {
            if self.proxy.targets.is_none() {
                return Ok(());
            }
            let proxy = self.proxy.clone();
            let service = self.mesh.service(SERVICE).unlisted();
            let service = service.duplex(TUNNEL, move |context, stream, sender| {
                work(proxy.clone(), context, stream, sender)
            });
            let served = service.start();
            let served =
                served.map_err(|e| ApiError::new(ErrorCode::InternalError, e.to_string()))?;
            *lock(&self.served) = Some(served);
            Ok(())
        })
    }

    fn stop(&self, _: Duration) -> BoxFuture<'_, ()> {
        let served = lock(&self.served).take();
        Box::pin(async move { drop(served) })
    }
}

impl Proxy {
    fn waiting(&self) -> Guard<'_, HashMap<u64, Connection>> {
        lock(&self.waiting)
    }

    /// The addresses of a target that may be connected to.
    async fn resolve(&self, target: &str) -> Result<Vec<SocketAddr>, ApiError> {
        let refuse = |code, text: String| Err(ApiError::new(code, text));
        let Some(targets) = &self.targets else {
            let text = "this node opens no connections for clients; start it with --proxy-allow";
            return refuse(ErrorCode::FeatureDisabled, text.to_owned());
        };
        let Some((host, _)) = target.rsplit_once(':') else {
            let text = format!("{target:?} is no target; write HOST:PORT");
            return refuse(ErrorCode::InvalidRequest, text);
        };
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let found: Vec<_> = match timeout(CONNECT, lookup_host(target)).await {
            Ok(Ok(found)) => found.collect(),
            Ok(Err(error)) => {
                return refuse(ErrorCode::NotFound, format!("cannot resolve {target}: {error}"));
            }
            Err(_) => {
                return refuse(ErrorCode::NotFound, format!("cannot resolve {target}: timeout"));
            }
        };
        let allowed: Vec<_> = found.into_iter().filter(|a| targets.allow(host, *a)).collect();
        if allowed.is_empty() {
            refuse(
                ErrorCode::Forbidden,
                format!(
                    "this node does not connect to {target}; --proxy-allow lists what it allows"
                ),
            )
        } else {
            Ok(allowed)
        }
    }
}

async fn open(
    proxy: Arc<Proxy>,
    caller: Caller,
    OpenTunnel { target }: OpenTunnel,
) -> Result<TunnelOpened, ApiError> {
    let Origin::Mesh(client) = caller.origin else {
        let text = "connections are carried by the mesh; ask with aspen service proxy";
        return Err(ApiError::new(ErrorCode::InvalidRequest, text));
    };
    // Connect to the addresses that were checked: a name may resolve differently later.
    let addrs = proxy.resolve(&target).await?;
    let permit = proxy.permits.clone().try_acquire_owned().map_err(|_| {
        let text = format!("this node carries {MAX_TUNNELS} connections already");
        ApiError::new(ErrorCode::ServiceUnavailable, text)
    })?;
    let failed = |why: String| {
        ApiError::new(ErrorCode::NotFound, format!("cannot connect to {target}: {why}"))
    };
    let socket = timeout(CONNECT, TcpStream::connect(&addrs[..])).await;
    let socket =
        socket.map_err(|_| failed("timeout".into()))?.map_err(|e| failed(e.to_string()))?;
    let ticket = OsRng.next_u64();
    proxy.waiting().insert(ticket, Connection { client: client.node_id(), socket, permit });
    let waiting = proxy.clone();
    net_task::spawn(async move {
        tokio::time::sleep(ACCEPT_TIMEOUT).await;
        waiting.waiting().remove(&ticket);
    });
    Ok(TunnelOpened { ticket })
}

/// Carries the connection whose ticket the client shows first.
async fn work(
    proxy: Arc<Proxy>,
    context: CallContext,
    mut stream: RpcStream<Bytes>,
    mut sender: RpcSender<Bytes>,
) -> Result<(), RpcFailure> {
    let first = stream.next().await.and_then(Result::ok);
    let ticket = first.and_then(|first| first[..].try_into().ok()).map(u64::from_be_bytes);
    let taken = ticket.and_then(|ticket| {
        let mut waiting = proxy.waiting();
        let is_his = waiting.get(&ticket).is_some_and(|c| c.client == context.peer);
        is_his.then(|| waiting.remove(&ticket)).flatten()
    });
    let Some(Connection { socket, permit, .. }) = taken else {
        return Err(RpcFailure::new(
            net_node::Status::NOT_FOUND,
            "no_ticket",
            "no connection has this ticket",
        ));
    };
    if let Err(error) = carry(socket, &mut sender, &mut stream).await {
        tracing::debug!(%error, "a connection of a client ended early");
    }
    drop(permit);
    Ok(())
}
