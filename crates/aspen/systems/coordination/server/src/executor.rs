//! Carries out operations on objects such as locks and queues.
//!
//! Each object that is in use has a task on the leader. The task takes all operations that wait for it, applies
//! them in the order in which they came, stores the result in one transaction and then answers. So many callers
//! of one object share a round of consensus, and an operation that has to wait costs none until it succeeds.
//! Waiting operations are in the leader's memory alone: after a change of leader their callers ask again.
//!
//! Invariants: the transaction compares the record that the state came from, so no other change is overwritten,
//! and the [mark](crate::leader_mark) of the leader, so a former leader changes nothing; a request that is
//! repeated gets its first answer.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::LogTime;
use aspen_api::service::Member;
use aspen_api::team::{self, TeamName};
use aspen_api::{ApiError, ErrorCode, Key, KeyValueStore, RequestId};
use aspen_coordination::keys::object_key;
use net_types::lock;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use crate::active::Active;
use crate::leader_mark::LeaderMark;
use crate::limits::MAX_WAITING_OPERATIONS;
use crate::machine::Machine;
use crate::object::{Object, damaged};
use crate::record::read;
use crate::reply_cache::ReplyCache;

/// Time after which an object that is not used has no task any more.
const IDLE: Duration = Duration::from_secs(10);
/// Longest time between two looks at operations that wait: callers may be gone, or another node may lead.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// An operation and who waits for its answer.
pub(crate) struct PendingOperation<M: Machine> {
    pub(crate) operation: M::Operation,
    pub(crate) id: Option<RequestId>,
    /// The team of its caller.
    pub(crate) team: Option<TeamName>,
    /// Whether it is known that the request was not carried out before the state was loaded.
    pub(crate) is_checked: bool,
    /// The log time until which it waits.
    pub(crate) until_ms: LogTime,
    pub(crate) reply: oneshot::Sender<Result<M::Reply, ApiError>>,
}

/// Carries out the operations of one primitive.
pub(crate) struct Executor<S, M: Machine> {
    pub(crate) store: S,
    pub(crate) member: Arc<dyn Member>,
    pub(crate) mark: Arc<LeaderMark>,
    pub(crate) answers: Mutex<ReplyCache<M::Reply>>,
    objects: Mutex<Active<mpsc::Sender<PendingOperation<M>>>>,
    /// Runs the tasks of objects. All callers share a task, so it must not stay on the runtime of the first.
    runtime: Handle,
}

fn busy(text: String) -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, text)
}

impl<S: KeyValueStore + Clone, M: Machine> Executor<S, M> {
    pub(crate) fn new(store: S, member: Arc<dyn Member>, mark: Arc<LeaderMark>) -> Arc<Self> {
        let (answers, objects) = Default::default();
        Arc::new(Self { store, member, mark, answers, objects, runtime: Handle::current() })
    }

    /// Carries out an operation, and waits at most `wait_ms` if it cannot be carried out at once.
    pub(crate) async fn run(
        self: &Arc<Self>,
        name: &Key,
        id: Option<RequestId>,
        operation: M::Operation,
        wait_ms: u64,
    ) -> Result<M::Reply, ApiError> {
        let key = object_key(&M::TABLE, name)?;
        let until_ms = self.member.log_time().plus_ms(wait_ms);
        let (reply, answer) = oneshot::channel();
        self.submit(
            key,
            PendingOperation {
                operation,
                id,
                team: team::current(),
                is_checked: false,
                until_ms,
                reply,
            },
        )?;
        answer.await.unwrap_or_else(|_| {
            Err(ApiError::new(ErrorCode::Timeout, "the node stopped before it had an answer"))
        })
    }

    /// The state of an object that has no rows beside its record, linearizably.
    pub(crate) async fn inspect(&self, name: &Key) -> Result<M, ApiError> {
        let key = object_key(&M::TABLE, name)?;
        match self.store.get(key.clone()).await?.item {
            None => Ok(M::default()),
            Some(item) => read(&item).map(|(machine, _)| machine).map_err(|_| damaged(&key)),
        }
    }

    fn submit(self: &Arc<Self>, key: Key, asked: PendingOperation<M>) -> Result<(), ApiError> {
        let mut objects = lock(&self.objects);
        if let Some(object) = objects.get(&key) {
            return object.try_send(asked).map_err(|_| {
                busy(format!("{MAX_WAITING_OPERATIONS} operations wait for this name already"))
            });
        }
        let (sender, arriving) = mpsc::channel(MAX_WAITING_OPERATIONS);
        objects.insert(key.clone(), asked.team.clone(), sender.clone()).map_err(busy)?;
        // A new channel has space.
        let _ = sender.try_send(asked);
        self.runtime.spawn(serve(self.clone(), key, arriving));
        Ok(())
    }

    /// Ends the task of an object, unless an operation has just come.
    fn retire(&self, key: &Key, arriving: &mpsc::Receiver<PendingOperation<M>>) -> bool {
        let mut objects = lock(&self.objects);
        let is_over = arriving.is_empty();
        if is_over {
            objects.remove(key);
        }
        is_over
    }
}

/// Works for one object as long as it is used.
async fn serve<S: KeyValueStore + Clone, M: Machine>(
    executor: Arc<Executor<S, M>>,
    key: Key,
    mut arriving: mpsc::Receiver<PendingOperation<M>>,
) {
    let mut object = Object::new(executor.clone(), key.clone());
    loop {
        let pause =
            if object.is_idle() { IDLE } else { object.next_change_in().min(POLL_INTERVAL) };
        match tokio::time::timeout(pause, arriving.recv()).await {
            Ok(Some(asked)) => object.push(asked),
            Ok(None) => return,
            Err(_) if object.is_idle() && executor.retire(&key, &arriving) => return,
            Err(_) => {}
        }
        while object.waiting.len() < MAX_WAITING_OPERATIONS
            && let Ok(asked) = arriving.try_recv()
        {
            object.push(asked);
        }
        object.turn().await;
    }
}
