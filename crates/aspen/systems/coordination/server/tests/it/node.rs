//! A node of one process: the service over a store in memory, with a clock that tests move.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use aspen_api::service::{BoxFuture, Interceptor, Member, Origin, Registry};
use aspen_api::testing::OpenGuard;
use aspen_api::{
    ApiError, ClientId, Key, MemberId, Request, RequestFrame, RequestId, Response, Revision,
};
use aspen_api::{LogTime, UnixMillis};
use aspen_coordination_server::{CoordinationService, RegistryService};
use aspen_kv::{Intercepted, MemoryStore, Store};
use aspen_table::AnyStore;

/// The service over a store in memory. Clones are the same node.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) store: Store<Arc<MemoryStore>>,
    pub(crate) registry: Arc<Registry>,
    lead: Arc<Lead>,
    next: Arc<AtomicU64>,
}

struct Lead {
    store: Arc<MemoryStore>,
    leads: AtomicBool,
}

impl Member for Lead {
    fn id(&self) -> MemberId {
        MemberId(1)
    }

    fn leader_id(&self) -> Option<MemberId> {
        self.leads.load(Ordering::Relaxed).then_some(self.id())
    }

    fn log_time(&self) -> LogTime {
        LogTime(self.store.log_time_ms())
    }

    fn wall(&self) -> UnixMillis {
        UnixMillis(self.log_time().0)
    }

    fn leadership(&self, _: Option<u64>) -> BoxFuture<'static, Option<u64>> {
        Box::pin(std::future::pending())
    }
}

impl Node {
    pub(crate) fn start() -> Self {
        Self::over(Arc::new(MemoryStore::new()))
    }

    /// A node that has what another one has stored, and none of its memory.
    pub(crate) fn over(memory: Arc<MemoryStore>) -> Self {
        let lead = Arc::new(Lead { store: memory.clone(), leads: AtomicBool::new(true) });
        let store = Store(memory);
        let service = CoordinationService::new(store.clone(), lead.clone());
        let registry = Registry::new(Arc::new(OpenGuard)).with(service);
        let registry =
            registry.unwrap().with(RegistryService(AnyStore::new(store.clone()))).unwrap();
        Self { store, registry: Arc::new(registry), lead, next: Arc::new(AtomicU64::new(1)) }
    }

    /// The same node with an interceptor before its store.
    pub(crate) fn behind(self, interceptor: Arc<dyn Interceptor>) -> Self {
        let store = Store(Intercepted::new(self.store.0.clone(), vec![interceptor]));
        let service = CoordinationService::new(store, self.lead.clone());
        let registry = Registry::new(Arc::new(OpenGuard)).with(service).unwrap();
        Self { registry: Arc::new(registry), ..self }
    }

    /// The node that leads after this one.
    pub(crate) fn successor(&self) -> Self {
        self.set_leads(false);
        let next = self.other();
        next.set_leads(true);
        next
    }

    /// Another node of the same cluster, which does not lead yet.
    pub(crate) fn other(&self) -> Self {
        let other = Self { next: self.next.clone(), ..Self::over(self.store.0.clone()) };
        other.set_leads(false);
        other
    }

    /// Sets whether the node believes that it leads.
    pub(crate) fn set_leads(&self, leads: bool) {
        self.lead.leads.store(leads, Ordering::Relaxed);
    }

    pub(crate) async fn ask<R: Request>(&self, request: R) -> Result<R::Reply, ApiError> {
        let counter = self.next.fetch_add(1, Ordering::Relaxed);
        self.ask_once(request, counter).await
    }

    /// Asks under the number of a request that may have been asked before.
    pub(crate) fn ask_once<R: Request>(
        &self,
        request: R,
        counter: u64,
    ) -> impl Future<Output = Result<R::Reply, ApiError>> + Send + 'static {
        self.ask_since(request, counter, Revision(0))
    }

    /// Does the same for a client that had seen a revision when it asked first.
    pub(crate) fn ask_since<R: Request>(
        &self,
        request: R,
        counter: u64,
        since: Revision,
    ) -> impl Future<Output = Result<R::Reply, ApiError>> + Send + 'static {
        let id = RequestId { client: ClientId([1; 16]), counter, since };
        let answer = self.registry.dispatch(Origin::Process, RequestFrame::of(&request, id, None));
        async { Response::decode(answer.await).unwrap().result }
    }

    /// Lets log time pass, and everything that was due happen.
    pub(crate) async fn pass(&self, ms: u64) {
        self.store.0.advance_ms(ms);
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }
}

pub(crate) fn name(text: &str) -> Key {
    text.parse().unwrap()
}
