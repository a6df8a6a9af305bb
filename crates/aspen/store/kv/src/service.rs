//! Request handlers of the key-value service and the lease service.

use std::sync::Arc;

use aspen_api::kv::{ChangesResult, Compact, ReadChanges, Transact, TransactResult};
use aspen_api::lease::{
    LeaseGrant, LeaseGrantResult, LeaseImport, LeaseKeepalive, LeaseKeepaliveResult, LeaseRevoke,
};
use aspen_api::service::{Caller, Family, Routes, Service, Tier};
use aspen_api::{Action, ApiError, Key, KeySet, family};

use crate::follow::read_changes;
use crate::lease_auth::out_of_reach;
use crate::view::{QueryVisitor, key_queries, lease_queries};
use crate::{Mutation, Query, ReplicatedState};

/// Reads and transactions.
#[derive(Clone, Debug)]
pub struct KvService<C, S> {
    /// The state that clients see. Plugins may stand before it.
    pub clients: C,
    /// The state that services of other members see.
    pub services: S,
}

/// Leases.
#[derive(Clone, Debug)]
pub struct LeaseService<S>(pub S);

/// Routes of what a view of keys answers.
struct KeyReads<'s, C, S>(&'s Arc<KvService<C, S>>, Routes);

impl<C: ReplicatedState, S: ReplicatedState> QueryVisitor for KeyReads<'_, C, S> {
    fn visit<Q: Query>(self) -> Self {
        let route = |own: Arc<KvService<C, S>>, caller: Caller, query: Q| async move {
            if caller.is_service {
                read(&own.services, caller, query).await
            } else {
                read(&own.clients, caller, query).await
            }
        };
        Self(self.0, self.1.on(self.0, route))
    }
}

/// Routes of what a view of leases answers.
struct LeaseReads<'s, S>(&'s Arc<S>, Routes);

impl<S: ReplicatedState> QueryVisitor for LeaseReads<'_, S> {
    fn visit<Q: Query>(self) -> Self {
        let route =
            |state: Arc<S>, caller, query: Q| async move { read(&*state, caller, query).await };
        Self(self.0, self.1.on(self.0, route))
    }
}

async fn read<S: ReplicatedState, Q: Query>(
    state: &S,
    caller: Caller,
    query: Q,
) -> Result<Q::Reply, ApiError> {
    let reply = state.read(query).await?;
    let is_shown =
        |key: &Key| caller.reach.as_ref().is_none_or(|r| r.around(key.as_bytes()).is_some());
    if Q::leased_keys(&reply).iter().all(is_shown) {
        Ok(reply)
    } else {
        Err(out_of_reach(Action::Read))
    }
}

async fn changes<C: ReplicatedState, S: ReplicatedState>(
    own: Arc<KvService<C, S>>,
    _: Caller,
    read: ReadChanges,
) -> Result<ChangesResult, ApiError> {
    read_changes(&own.services, read).await
}

async fn transact<C: ReplicatedState, S: ReplicatedState>(
    own: Arc<KvService<C, S>>,
    Caller { request_id, reach, is_service, .. }: Caller,
    request: Transact,
) -> Result<TransactResult, ApiError> {
    if is_service {
        own.services.mutate(request_id, reach, request).await
    } else {
        own.clients.mutate(request_id, reach, request).await
    }
}

async fn write<S: ReplicatedState, M: Mutation>(
    state: Arc<S>,
    caller: Caller,
    request: M,
) -> Result<M::Reply, ApiError> {
    state.mutate(caller.request_id, caller.reach, request).await
}

async fn import_lease<S: ReplicatedState>(
    state: Arc<S>,
    caller: Caller,
    LeaseImport { lease_id, ttl_seconds }: LeaseImport,
) -> Result<LeaseGrantResult, ApiError> {
    // Every caller has at least the rights of this owner.
    let owner = KeySet::of(Vec::new());
    state
        .mutate(
            caller.request_id,
            Some(owner),
            LeaseGrant { lease_id: Some(lease_id), ttl_seconds },
        )
        .await
}

async fn keep_alive<S: ReplicatedState>(
    state: Arc<S>,
    caller: Caller,
    request: LeaseKeepalive,
) -> Result<LeaseKeepaliveResult, ApiError> {
    state.keep_alive(caller.reach, request).await
}

impl<C: ReplicatedState, S: ReplicatedState> Service for KvService<C, S> {
    fn family(&self) -> Family {
        Family { number: family::KV, name: "kv", tier: Tier::Core }
    }

    fn routes(self: Arc<Self>) -> Routes {
        let KeyReads(_, reads) = key_queries(KeyReads(&self, Routes::default()));
        let store = Arc::new(self.services.clone());
        reads.on(&self, changes::<C, S>).on(&self, transact::<C, S>).on(&store, write::<S, Compact>)
    }
}

impl<S: ReplicatedState> Service for LeaseService<S> {
    fn family(&self) -> Family {
        Family { number: family::LEASE, name: "leases", tier: Tier::Core }
    }

    fn routes(self: Arc<Self>) -> Routes {
        let state = Arc::new(self.0.clone());
        let LeaseReads(_, reads) = lease_queries(LeaseReads(&state, Routes::default()));
        reads
            .on(&state, write::<S, LeaseGrant>)
            .on(&state, write::<S, LeaseRevoke>)
            .on(&state, import_lease)
            .on(&state, keep_alive)
    }
}
