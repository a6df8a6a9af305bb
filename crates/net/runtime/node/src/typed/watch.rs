//! Metrics and observers for typed calls, by service.
//!
//! Invariants:
//! - A call never waits for an observer. Events that do not fit the observer's queue are dropped and counted.
//! - The number of counted services is bounded, and services in use are not evicted.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use net_rpc::{RpcError, RpcFailure, ServiceName, Shape};
use net_types::{NodeId, lock};

use crate::MeshNode;
use crate::limits::{MAX_COUNTED_SERVICES, MAX_WAITING_CALL_EVENTS};

/// A call that has ended.
#[derive(Clone, Debug)]
pub struct CallEvent {
    /// The service and its method.
    pub service: ServiceName,
    /// The other node; `None` if the call found none.
    pub peer: Option<NodeId>,
    /// Whether this node answered it, or made it.
    pub is_served: bool,
    /// Which sides had streams.
    pub shape: Shape,
    /// `None` for a success, or a word for the error: a kind of [`RpcError`], or that of the handler's failure.
    pub error: Option<&'static str>,
    /// From its beginning to its end.
    pub duration: Duration,
    /// Bytes of its requests.
    pub request_bytes: u64,
    /// Bytes of its responses.
    pub response_bytes: u64,
}

/// The counters of one service, on one side.
#[derive(Default)]
pub(crate) struct Counts {
    calls: AtomicU64,
    errors: AtomicU64,
    nanos: AtomicU64,
}

/// The same, as it is read.
pub(crate) struct ServiceRow {
    pub(crate) service: String,
    pub(crate) is_served: bool,
    pub(crate) calls: u64,
    pub(crate) errors: u64,
    pub(crate) time: Duration,
}

/// All that is watched of a node's typed calls.
#[derive(Default)]
pub(crate) struct Watch {
    /// By side and name.
    services: Mutex<BTreeMap<(bool, String), Arc<Counts>>>,
    observer: Mutex<Option<SyncSender<CallEvent>>>,
    /// Whether there is an observer, for those who need not look.
    is_observed: AtomicBool,
    unobserved: AtomicU64,
}

impl Watch {
    /// The counts of a service. When there are too many, one that is not in use gives up its slot.
    fn counts(&self, is_served: bool, service: &ServiceName) -> Arc<Counts> {
        let mut services = lock(&self.services);
        let key = (is_served, service.as_str().to_owned());
        if let Some(counts) = services.get(&key) {
            return counts.clone();
        }
        let counts = Arc::new(Counts::default());
        if services.len() >= MAX_COUNTED_SERVICES {
            let idle = services.iter().find(|(_, counts)| Arc::strong_count(counts) == 1);
            let Some(idle) = idle.map(|(key, _)| key.clone()) else { return counts };
            services.remove(&idle);
        }
        services.insert(key, counts.clone());
        counts
    }

    pub(crate) fn rows(&self) -> Vec<ServiceRow> {
        let services = lock(&self.services);
        let rows = services.iter().map(|((is_served, service), counts)| ServiceRow {
            service: service.clone(),
            is_served: *is_served,
            calls: counts.calls.load(Ordering::Relaxed),
            errors: counts.errors.load(Ordering::Relaxed),
            time: Duration::from_nanos(counts.nanos.load(Ordering::Relaxed)),
        });
        rows.collect()
    }

    /// Ended calls that the observer was too slow for.
    pub(crate) fn unobserved(&self) -> u64 {
        self.unobserved.load(Ordering::Relaxed)
    }

    fn observe(&self, event: impl FnOnce() -> CallEvent) {
        if !self.is_observed.load(Ordering::Relaxed) {
            return;
        }
        let observer = lock(&self.observer);
        if observer.as_ref().is_some_and(|observer| observer.try_send(event()).is_err()) {
            self.unobserved.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// A method of a service, on one side.
pub(super) struct Method {
    pub(super) name: ServiceName,
    is_served: bool,
    counts: Arc<Counts>,
    watch: Arc<Watch>,
}

impl Method {
    pub(super) fn new(watch: &Arc<Watch>, is_served: bool, name: ServiceName) -> Self {
        let counts = watch.counts(is_served, &name);
        Self { name, is_served, counts, watch: watch.clone() }
    }
}

/// Bytes of the streams of a call, and whether its caller has sent all requests.
#[derive(Default)]
pub(super) struct Traffic {
    pub(super) has_all_requests: AtomicBool,
    pub(super) requests: AtomicU64,
    pub(super) responses: AtomicU64,
}

/// A call that is watched to its end. Dropped without one, it was cancelled.
pub(super) struct Watched {
    method: Arc<Method>,
    shape: Shape,
    start: Instant,
    error: Option<&'static str>,
    pub(super) peer: Option<NodeId>,
    pub(super) request_bytes: usize,
    pub(super) response_bytes: usize,
    /// Of a call with streams.
    pub(super) traffic: Option<Arc<Traffic>>,
}

impl Watched {
    pub(super) fn new(method: &Arc<Method>, shape: Shape, request_bytes: usize) -> Self {
        Self {
            method: method.clone(),
            shape,
            start: Instant::now(),
            error: Some("cancelled"),
            peer: None,
            request_bytes,
            response_bytes: 0,
            traffic: (shape != Shape::Unary).then(Arc::default),
        }
    }

    /// An own call has begun at a node: without another end, it was cancelled.
    pub(super) fn begin(&mut self, peer: NodeId) {
        (self.peer, self.error) = (Some(peer), Some("cancelled"));
    }

    /// An own call ended.
    pub(super) fn end<T>(&mut self, result: &Result<T, RpcError>) {
        self.error = result.as_ref().err().map(RpcError::kind);
    }

    /// A handler ended.
    pub(super) fn answer<T>(&mut self, result: &Result<T, RpcFailure>) {
        self.error = result.as_ref().err().map(|failure| failure.kind);
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        let duration = self.start.elapsed();
        let counts = &self.method.counts;
        counts.calls.fetch_add(1, Ordering::Relaxed);
        counts.errors.fetch_add(self.error.is_some().into(), Ordering::Relaxed);
        counts.nanos.fetch_add(duration.as_nanos() as u64, Ordering::Relaxed);
        self.method.watch.observe(|| {
            let bytes = |of: fn(&Traffic) -> &AtomicU64| {
                self.traffic.as_ref().map_or(0, |traffic| of(traffic).load(Ordering::Relaxed))
            };
            CallEvent {
                service: self.method.name.clone(),
                peer: self.peer,
                is_served: self.method.is_served,
                shape: self.shape,
                error: self.error,
                duration,
                request_bytes: self.request_bytes as u64 + bytes(|traffic| &traffic.requests),
                response_bytes: self.response_bytes as u64 + bytes(|traffic| &traffic.responses),
            }
        });
    }
}

impl MeshNode {
    /// Has `observer` hear of every typed call that ends, on a thread of its own and in place of the one
    /// before. Calls do not wait for it: of those that end while it is 1,024 behind, it hears nothing. Fails
    /// when the system has no thread.
    pub fn observe_calls(
        &self,
        observer: impl FnMut(CallEvent) + Send + 'static,
    ) -> std::io::Result<()> {
        let (events, ended) = sync_channel::<CallEvent>(MAX_WAITING_CALL_EVENTS);
        // It ends when it is replaced, or with the node.
        let thread = std::thread::Builder::new().name("call-observer".to_owned());
        thread.spawn(move || ended.into_iter().for_each(observer))?;
        let watch = &self.shared.watch;
        *lock(&watch.observer) = Some(events);
        watch.is_observed.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Ends the observation that [`MeshNode::observe_calls`] began.
    pub fn stop_observing_calls(&self) {
        self.shared.watch.is_observed.store(false, Ordering::Relaxed);
        *lock(&self.shared.watch.observer) = None;
    }
}
