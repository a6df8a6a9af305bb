//! An in-memory store without Raft, for testing code that uses the store.
//!
//! Invariant: an entry gets its revision and is applied under the same lock.

use core::future::Future;
use core::time::Duration;
use std::sync::{Arc, Mutex};

use aspen_api::kv::Consistency;
use aspen_api::{ApiError, ErrorCode, KeySet, RequestId, Revision};

use crate::{
    Applier, Command, Header, MemoryTables, Proposal, Query, ReplicatedState, Reply, View,
    Watchers, load_header, wake_watchers,
};
use futures_channel::oneshot;
use net_types::lock;

/// The state machine over memory, with a log time that only moves when told to.
///
/// [`Store`](crate::Store) over it is a whole store. It is linearizable, keeps every revision until it
/// is compacted, and removes expired keys with each write.
#[derive(Debug, Default)]
pub struct MemoryStore {
    state: Mutex<State>,
    watchers: Arc<Watchers>,
}

#[derive(Debug, Default)]
struct State {
    tables: MemoryTables,
    revision: u64,
    log_time_ms: u64,
    /// Pauses by the log time of their end.
    pauses: Vec<(u64, oneshot::Sender<()>)>,
}

impl MemoryStore {
    /// An empty store at log time 0.
    pub fn new() -> Self {
        Self::default()
    }

    /// Moves log time, and ends the pauses that are over by then.
    pub fn advance_ms(&self, ms: u64) {
        let mut state = lock(&self.state);
        state.log_time_ms = state.log_time_ms.saturating_add(ms);
        let now = state.log_time_ms;
        // Dropping the sender ends the pause.
        state.pauses.retain(|(end, pause)| *end > now && !pause.is_canceled());
    }

    /// The log time.
    pub fn log_time_ms(&self) -> u64 {
        lock(&self.state).log_time_ms
    }

    /// What the store knows of itself.
    pub fn header(&self) -> Result<Header, ApiError> {
        load_header(&lock(&self.state).tables).map_err(|_| broken())
    }
}

impl ReplicatedState for Arc<MemoryStore> {
    async fn propose(
        &self,
        command: Command,
        request_id: Option<RequestId>,
        reach: Option<KeySet>,
    ) -> Result<Reply, ApiError> {
        command.admit()?;
        let mut state = lock(&self.state);
        let State { tables, revision, log_time_ms, .. } = &mut *state;
        *revision += 1;
        let proposal = Proposal {
            wall: None,
            log_time_ms: *log_time_ms,
            request_id,
            reach,
            quota: None,
            command,
        };
        let mut applier = Applier::open(tables).map_err(|_| broken())?;
        let reply = applier.apply(Revision(*revision), &proposal).map_err(|_| broken())?;
        let header = applier.finish().map_err(|_| broken())?;
        wake_watchers((&*tables, &header), Revision(*revision - 1), &self.watchers)
            .map_err(|_| broken())?;
        match reply {
            Reply::Refused { error } => Err(error),
            reply => Ok(reply),
        }
    }

    async fn query<Q: Query>(&self, _: Consistency, query: Q) -> Result<Q::Reply, ApiError> {
        query.check()?;
        let state = lock(&self.state);
        let view = View::open(&state.tables, state.log_time_ms).map_err(|_| broken())?;
        Ok(query.answer(&view)?)
    }

    fn watchers(&self) -> &Arc<Watchers> {
        &self.watchers
    }

    fn pause(&self, time: Duration) -> impl Future<Output = ()> + Send {
        let (sender, over) = oneshot::channel();
        let mut state = lock(&self.state);
        let end = state.log_time_ms.saturating_add(time.as_millis() as u64);
        state.pauses.push((end, sender));
        async {
            // The end of the pause drops the sender.
            let _ = over.await;
        }
    }
}

fn broken() -> ApiError {
    ApiError::new(ErrorCode::InternalError, "the store's tables are damaged")
}
