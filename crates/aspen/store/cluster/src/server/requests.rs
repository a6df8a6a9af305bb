//! The RPC service `aspen`, which serves requests from clients and other nodes.
//!
//! A request passes admission control ([`Admission`]), and then the node's [`Registry`] runs it. The same
//! holds for each page of a watch, which the node asks for itself.
//!
//! Invariants:
//! - Each admitted request is released exactly once.
//! - A draining node admits no new requests, and is drained once none is in flight.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use aspen_api::cluster::Done;
use aspen_api::limits::{MAX_WAITS_PER_CLIENT, MAX_WATCHES_PER_CLIENT};
use aspen_api::service::{self, Origin, Registry, RouteCounts, Services};
use aspen_api::{ApiError, Response, Revision};
use aspen_kv::serve_watches;
use bytes::Bytes;
use futures_util::{FutureExt, sink, stream};
use net_metrics::{Families, collector};
use net_node::{
    CallContext, HandlerFuture, MeshNode, RpcContext, RpcFailure, RpcHandler, RpcSender, RpcStream,
    ServeError, ServeHandle, Served, Status,
};
use net_types::EntityId;
use prometheus::core::Collector;
use tokio::sync::Notify;

use super::admission::{Admission, Refusal};
use crate::condition::stopped;
use crate::limits::MAX_WATCH_STREAMS_PER_CLIENT;
use crate::net::service_name;
use crate::node::ClusterNode;

/// Answers the requests that reach a node. Clones are handles of the same one.
#[derive(Clone)]
pub struct RequestServer(Arc<Inner>);

struct Inner {
    node: ClusterNode,
    registry: Arc<Registry>,
    admission: Admission,
    /// The requests that wait for something.
    waits: Admission,
    watch_streams: Admission,
    /// The reads of the pages of watches.
    watch_reads: Admission,
    /// Requests that are not answered yet.
    under_way: AtomicU64,
    idle: Notify,
    is_draining: AtomicBool,
}

/// Counts one request until it is answered or given up.
struct InFlightGuard(Arc<Inner>);

impl InFlightGuard {
    fn begin(server: &Arc<Inner>) -> Self {
        server.under_way.fetch_add(1, Ordering::AcqRel);
        Self(server.clone())
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        let was_last = self.0.under_way.fetch_sub(1, Ordering::AcqRel) == 1;
        if was_last && self.0.is_draining.load(Ordering::Relaxed) {
            self.0.idle.notify_waiters();
        }
    }
}

/// An admitted request of a client. Dropping it frees its slot.
struct Admitted {
    server: Arc<Inner>,
    admission: fn(&Inner) -> &Admission,
    client: Option<EntityId>,
    bytes: usize,
}

impl Drop for Admitted {
    fn drop(&mut self) {
        (self.admission)(&self.server).leave(self.client, self.bytes);
    }
}

impl RequestServer {
    /// Serves the requests that `registry` knows, of at most `max_clients` clients.
    pub fn new(node: ClusterNode, registry: Registry, max_clients: usize) -> Self {
        Self(Arc::new(Inner {
            node,
            registry: Arc::new(registry),
            admission: Admission::new(max_clients),
            waits: Admission::for_waits(MAX_WAITS_PER_CLIENT),
            watch_streams: Admission::for_waits(MAX_WATCH_STREAMS_PER_CLIENT),
            watch_reads: Admission::for_waits(MAX_WATCHES_PER_CLIENT),
            under_way: AtomicU64::new(0),
            idle: Notify::new(),
            is_draining: AtomicBool::new(false),
        }))
    }

    /// The node's services for callers of one origin.
    pub fn services(&self, origin: Origin) -> Services {
        Services::new(self.0.registry.clone(), origin)
    }

    /// The node's services.
    pub fn registry(&self) -> &Registry {
        &self.0.registry
    }

    /// Answers one message of a peer, whose identity the transport has authenticated.
    pub async fn handle(&self, from: EntityId, body: Bytes) -> Bytes {
        let _under_way = InFlightGuard::begin(&self.0);
        if self.0.is_draining.load(Ordering::Relaxed) {
            return refusal(stopped());
        }
        self.0.registry.dispatch(Origin::Mesh(from), body).await
    }

    /// Lets a request in.
    ///
    /// `AT_CAPACITY` beyond the limit of clients, `SERVICE_UNAVAILABLE` beyond the limits of requests and of
    /// bytes.
    fn admit(
        &self,
        client: EntityId,
        bytes: usize,
        admission: fn(&Inner) -> &Admission,
    ) -> Result<Admitted, ApiError> {
        let of_kind = admission;
        let consensus = self.0.node.consensus();
        let admission = of_kind(&self.0);
        let now = consensus.config.clock.now();
        let client = match admission.enter(client, bytes) {
            Err(_) if consensus.is_member(client) => admission.enter_member(bytes).map(|()| None),
            result => result.map(|()| Some(client)),
        };
        match client {
            Ok(client) => {
                Ok(Admitted { server: self.0.clone(), admission: of_kind, client, bytes })
            }
            Err(refusal) => Err(admission.refuse(refusal, now)),
        }
    }

    /// Answers a request of a client, if an admission lets it in.
    fn answer(
        &self,
        client: EntityId,
        body: Bytes,
        admission: fn(&Inner) -> &Admission,
    ) -> impl Future<Output = Bytes> + use<> {
        let admitted = self.admit(client, body.len(), admission);
        let server = self.clone();
        async move {
            match admitted {
                Ok(_admitted) => server.handle(client, body).await,
                Err(error) => refusal(error),
            }
        }
    }

    /// Serves the watch stream of a client.
    async fn watch(
        self,
        client: EntityId,
        commands: RpcStream<Bytes>,
        pages: RpcSender<Bytes>,
    ) -> Result<(), RpcFailure> {
        let busy = |error: ApiError| RpcFailure::new(Status::BACKPRESSURE, "busy", error.message);
        let _admitted = self.admit(client, 0, |inner| &inner.watch_streams).map_err(busy)?;
        let dispatch = move |frame| self.answer(client, frame, |inner| &inner.watch_reads).boxed();
        let pages = sink::unfold(pages, |mut pages, batch: Vec<Bytes>| async move {
            pages.send_all(stream::iter(batch)).await.map(|()| pages)
        });
        serve_watches(dispatch, commands, pages).await;
        Ok(())
    }

    /// Refuses new requests and waits at most `limit` for those under way; whether none is left.
    #[net_task::boxed]
    pub async fn drain(&self, limit: Duration) -> bool {
        self.0.is_draining.store(true, Ordering::Relaxed);
        self.0.node.begin_to_drain();
        let drained = async {
            loop {
                let idle = self.0.idle.notified();
                if self.0.under_way.load(Ordering::Acquire) == 0 {
                    return;
                }
                idle.await;
            }
        };
        tokio::time::timeout(limit, drained).await.is_ok()
    }

    /// What the server measures.
    pub fn collector(&self) -> Box<dyn Collector> {
        let server = self.clone();
        collector("requests", move |out| server.collect(out))
    }

    fn collect(&self, out: &mut Families) {
        let each =
            |of: fn(&RouteCounts) -> u64| self.0.registry.counts().map(move |c| (c.name, of(c)));
        let name = "aspen_requests_total";
        let help = "Requests that arrived.";
        out.counters(name, help, "request", each(|c| c.requests()));
        let name = "aspen_errors_total";
        let help = "Requests answered with an error.";
        out.counters(name, help, "request", each(|c| c.errors()));
        let help = "Time from a request to its answer.";
        out.histograms("aspen_request_seconds", help, "kind", self.0.registry.times().rows());
        let (clients, refused) = self.0.admission.counts();
        out.gauge("aspen_clients", "Clients with requests under way.", clients as f64);
        for (name, help, refusal) in [
            (
                "aspen_clients_refused_total",
                "Requests of clients without a slot.",
                Refusal::Clients,
            ),
            (
                "aspen_client_requests_refused_total",
                "Requests beyond a client's limit.",
                Refusal::Requests,
            ),
            ("aspen_request_bytes_refused_total", "Requests beyond the memory.", Refusal::Bytes),
        ] {
            out.counter(name, help, refused[refusal as usize]);
        }
    }
}

/// The response to a request that is not carried out.
fn refusal(error: ApiError) -> Bytes {
    Response::<Done> { applied: Revision(0), result: Err(error) }.encode()
}

/// Answers requests of clients, as many as an admission lets in.
fn for_clients(server: &RequestServer, admission: fn(&Inner) -> &Admission) -> Arc<dyn RpcHandler> {
    let server = server.clone();
    Arc::new(move |context: RpcContext, body: Bytes| {
        HandlerFuture::later(server.answer(context.entity, body, admission).map(Ok))
    })
}

/// A node's services; they stop when this is dropped.
#[must_use = "the services stop when this is dropped"]
pub struct ClusterServices {
    _handles: [ServeHandle; 3],
    _watches: Served,
}

impl ClusterServices {
    /// Offers the consensus of `node` and the requests of `server` on `mesh`.
    pub fn serve(
        mesh: &MeshNode,
        node: &ClusterNode,
        server: &RequestServer,
    ) -> Result<Self, ServeError> {
        let for_raft = node.clone();
        let raft: Arc<dyn RpcHandler> = Arc::new(move |context: RpcContext, body| {
            let node = for_raft.clone();
            HandlerFuture::later(async move { Ok(node.handle_raft(context.entity, body).await) })
        });
        let client = for_clients(server, |inner| &inner.admission);
        let waits = for_clients(server, |inner| &inner.waits);
        let raft = mesh.serve(service_name(service::RAFT), raft)?;
        let client = mesh.serve(service_name(service::CLIENT), client)?;
        let waits = mesh.serve(service_name(service::WAITS), waits)?;
        let server = server.clone();
        let watch = move |call: CallContext, commands, pages| {
            server.clone().watch(call.entity, commands, pages)
        };
        let watches = mesh.service(service::CLIENT).unlisted().duplex(service::WATCH_METHOD, watch);
        Ok(Self { _handles: [raft, client, waits], _watches: watches.start()? })
    }
}
