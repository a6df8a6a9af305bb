//! A node of one process: parts over a store in memory, with a leadership that tests end. The tests of
//! schedules use it too.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aspen_api::service::{BoxFuture, Member, Origin, Registry, Services};
use aspen_api::testing::OpenGuard;
use aspen_api::{
    ApiError, ClientId, MemberId, Request, RequestFrame, RequestId, Response, Revision,
};
use aspen_api::{LogTime, UnixMillis};
use aspen_kv::{MemoryStore, Store};
use aspen_part::{Part, Site};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Leads in one term after the other.
struct Terms {
    term: watch::Sender<u64>,
    clock: Box<dyn Fn() -> u64 + Send + Sync>,
}

impl Member for Terms {
    fn id(&self) -> MemberId {
        MemberId(1)
    }

    fn leader_id(&self) -> Option<MemberId> {
        Some(self.id())
    }

    fn log_time(&self) -> LogTime {
        LogTime((self.clock)())
    }

    fn wall(&self) -> UnixMillis {
        UnixMillis(self.log_time().0)
    }

    fn leadership(&self, known: Option<u64>) -> BoxFuture<'static, Option<u64>> {
        let mut term = self.term.subscribe();
        Box::pin(async move { Some(*term.wait_for(|term| Some(*term) != known).await.unwrap()) })
    }
}

/// A node within the test's process.
pub(crate) struct Node {
    pub(crate) site: Site,
    #[allow(dead_code, reason = "only the tests of schedules move its clock")]
    pub(crate) memory: Arc<MemoryStore>,
    registry: Arc<Registry>,
    terms: Arc<Terms>,
    requests: AtomicU64,
    _work: JoinSet<()>,
}

impl Node {
    pub(crate) async fn start(
        folder: tempfile::TempDir,
        memory: Arc<MemoryStore>,
        clock: impl Fn() -> u64 + Send + Sync + 'static,
        part: impl FnOnce(&Site) -> Part,
    ) -> Arc<Self> {
        let site = aspen_part::testing::site(Store(memory.clone()), folder).await.unwrap();
        let terms = Arc::new(Terms { term: watch::Sender::new(1), clock: Box::new(clock) });
        let site = Site { member: terms.clone(), ..site };
        let part = part(&site);
        let registry = Registry::new(Arc::new(OpenGuard));
        let registry =
            Arc::new(part.services.into_iter().try_fold(registry, Registry::with_shared).unwrap());
        site.others.set(&Services::new(registry.clone(), Origin::Process));
        let work = part.work.into_iter().collect();
        tokio::task::yield_now().await;
        Arc::new(Self { site, memory, registry, terms, requests: AtomicU64::new(1), _work: work })
    }

    /// Has the node forget what it has in memory, wherever its work stands.
    pub(crate) fn new_term(&self) {
        self.terms.term.send_modify(|term| *term += 1);
    }

    /// A request under an id of its own. Each call of the result sends it again.
    pub(crate) fn repeatable<R: Request>(
        &self,
        request: &R,
    ) -> impl Fn() -> BoxFuture<'static, Result<R::Reply, ApiError>> + use<R> {
        let counter = self.requests.fetch_add(1, Ordering::Relaxed);
        let id = RequestId { client: ClientId([1; 16]), counter, since: Revision(0) };
        let registry = self.registry.clone();
        let frame = RequestFrame::of(request, id, None);
        move || {
            let answer = registry.dispatch(Origin::Process, frame.clone());
            Box::pin(async { Response::decode(answer.await).unwrap().result })
        }
    }

    pub(crate) async fn ask<R: Request>(&self, request: R) -> Result<R::Reply, ApiError> {
        self.repeatable(&request)().await
    }
}
