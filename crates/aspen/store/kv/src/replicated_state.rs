//! The interface between the key-value services and the replicated state machine.
//!
//! A node implements [`ReplicatedState`] with Raft, and tests implement it in memory. Only the core services
//! use it. All other code uses [`KeyValueStore`], which [`Store`] implements.

use core::future::Future;
use core::time::Duration;
use std::sync::Arc;

use aspen_api::kv::{
    BatchRead, BatchReadResult, ChangesResult, Consistency, ReadChanges, ReadKey, ReadResult,
    ScanKeys, ScanResult, Transact, TransactResult,
};
use aspen_api::lease::{
    LeaseGrant, LeaseGrantResult, LeaseKeepalive, LeaseKeepaliveResult, LeaseList, LeaseListResult,
    LeaseRevoke, LeaseRevokeResult, LeaseTimeToLive, LeaseTimeToLiveResult,
};
use aspen_api::{
    Action, ApiError, ErrorCode, KeySet, KeyValueStore, Kind, LeaseId, RequestId, StoreFuture,
};

use crate::applier::no_lease;
use crate::follow::read_changes;
use crate::lease_auth::out_of_reach;
use crate::{Command, Mutation, Query, Renewal, Reply, Watchers};

/// A replica of the state machine, and the way to change all of them.
pub trait ReplicatedState: Clone + Send + Sync + 'static {
    /// Has a command applied, once for each id, and gives its reply once it is applied here. A
    /// refusal is an error. `reach` are the keys of leases that the caller may touch, `None` all.
    fn propose(
        &self,
        command: Command,
        id: Option<RequestId>,
        reach: Option<KeySet>,
    ) -> impl StoreFuture<Reply>;

    /// Answers a read from a state that is at least as fresh as this says.
    fn query<Q: Query>(&self, consistency: Consistency, query: Q) -> impl StoreFuture<Q::Reply>;

    /// Tasks that wait for changes; woken once a change shows in a stale read of this replica.
    fn watchers(&self) -> &Arc<Watchers>;

    /// Whether this replica hears of no leader, so that it may miss changes. Its watchers are woken then.
    fn is_cut_off(&self) -> bool {
        false
    }

    /// Waits for a time.
    fn pause(&self, time: Duration) -> impl Future<Output = ()> + Send;

    /// Carries out a request that is one command.
    fn mutate<M: Mutation>(
        &self,
        id: Option<RequestId>,
        reach: Option<KeySet>,
        request: M,
    ) -> impl StoreFuture<M::Reply> {
        async move {
            let reply = self.propose(request.into_command(), id, reach).await?;
            M::reply(reply).ok_or_else(other_reply)
        }
    }

    /// Renews a lease. Implementations may renew several with one command.
    fn keep_alive(
        &self,
        reach: Option<KeySet>,
        keepalive: LeaseKeepalive,
    ) -> impl StoreFuture<LeaseKeepaliveResult> {
        async move {
            let LeaseKeepalive { lease_id } = keepalive;
            let command = Command::KeepAlive { leases: vec![lease_id] };
            let reply = self.propose(command, None, reach).await?;
            kept_alive(lease_id, &reply, 0)
        }
    }

    /// Answers a read as fresh as it asks to be.
    fn read<Q: Query>(&self, query: Q) -> impl StoreFuture<Q::Reply> {
        async move {
            let consistency = match query.kind() {
                Kind::Read(consistency) => consistency,
                Kind::Local => Consistency::Stale,
                Kind::Node | Kind::Once | Kind::Write | Kind::Membership => {
                    Consistency::Linearizable
                }
            };
            self.query(consistency, query).await
        }
    }
}

/// The answer to the keepalive at position `at` of a command, in the reply to the command.
pub fn kept_alive(
    lease_id: LeaseId,
    reply: &Reply,
    at: usize,
) -> Result<LeaseKeepaliveResult, ApiError> {
    let renewal = match reply {
        Reply::KeepAlive { renewals } => renewals.get(at),
        _ => None,
    };
    match renewal {
        Some(Renewal::Renewed { ttl_seconds }) => {
            Ok(LeaseKeepaliveResult { lease_id, ttl_seconds: *ttl_seconds })
        }
        Some(Renewal::Gone {}) => Err(no_lease()),
        Some(Renewal::OutOfReach {}) => Err(out_of_reach(Action::Write)),
        None => Err(other_reply()),
    }
}

fn other_reply() -> ApiError {
    ApiError::new(ErrorCode::InternalError, "the reply is one to another command")
}

/// The store over a replica of this process.
#[derive(Clone, Debug)]
pub struct Store<S>(pub S);

impl<S: ReplicatedState> KeyValueStore for Store<S> {
    async fn read(&self, read: ReadKey) -> Result<ReadResult, ApiError> {
        self.0.read(read).await
    }

    async fn batch_read(&self, read: BatchRead) -> Result<BatchReadResult, ApiError> {
        self.0.read(read).await
    }

    async fn scan(&self, scan: ScanKeys) -> Result<ScanResult, ApiError> {
        self.0.read(scan).await
    }

    async fn changes(&self, read: ReadChanges) -> Result<ChangesResult, ApiError> {
        read_changes(&self.0, read).await
    }

    async fn transact_once(
        &self,
        id: Option<RequestId>,
        transaction: Transact,
    ) -> Result<TransactResult, ApiError> {
        self.0.mutate(id, None, transaction).await
    }

    async fn grant_lease(&self, grant: LeaseGrant) -> Result<LeaseGrantResult, ApiError> {
        self.0.mutate(None, None, grant).await
    }

    async fn revoke_lease(&self, revoke: LeaseRevoke) -> Result<LeaseRevokeResult, ApiError> {
        self.0.mutate(None, None, revoke).await
    }

    async fn keep_lease_alive(
        &self,
        keepalive: LeaseKeepalive,
    ) -> Result<LeaseKeepaliveResult, ApiError> {
        self.0.keep_alive(None, keepalive).await
    }

    async fn lease_time_to_live(
        &self,
        of: LeaseTimeToLive,
    ) -> Result<LeaseTimeToLiveResult, ApiError> {
        self.0.read(of).await
    }

    async fn list_leases(&self, list: LeaseList) -> Result<LeaseListResult, ApiError> {
        self.0.read(list).await
    }
}
