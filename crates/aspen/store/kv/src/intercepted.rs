//! Wraps the replicated state, so that interceptors such as plugins can answer requests for some keys.

use core::any::Any;
use core::future::Future;
use core::time::Duration;
use std::sync::Arc;

use aspen_api::kv::{Consistency, ReadKey, Transact, TransactResult};
use aspen_api::lease::{LeaseKeepalive, LeaseKeepaliveResult};
use aspen_api::service::{BoxFuture, Interceptor};
use aspen_api::{ApiError, ErrorCode, KeySet, RequestId};

use crate::{Command, Mutation, Query, ReplicatedState, Reply, Watchers};

/// The replicated state, with interceptors before it. The first interceptor that answers wins.
#[derive(Clone)]
pub struct Intercepted<R> {
    state: R,
    interceptors: Arc<[Arc<dyn Interceptor>]>,
}

impl<R> Intercepted<R> {
    /// Puts interceptors before a state.
    pub fn new(state: R, interceptors: Vec<Arc<dyn Interceptor>>) -> Self {
        Self { state, interceptors: interceptors.into() }
    }

    fn intercept(
        &self,
        transaction: &Transact,
        reach: Option<&KeySet>,
    ) -> Option<BoxFuture<'_, Result<TransactResult, ApiError>>> {
        self.interceptors.iter().find_map(|own| own.transact(transaction, reach))
    }
}

fn other_type() -> ApiError {
    ApiError::new(ErrorCode::InternalError, "the reply has another type")
}

impl<R: ReplicatedState> ReplicatedState for Intercepted<R> {
    async fn propose(
        &self,
        command: Command,
        id: Option<RequestId>,
        reach: Option<KeySet>,
    ) -> Result<Reply, ApiError> {
        if let Command::Transact { request } = &command
            && let Some(result) = self.intercept(request, reach.as_ref())
        {
            return Ok(Reply::Transact { result: result.await? });
        }
        self.state.propose(command, id, reach).await
    }

    /// The state may pass a request on to the leader here, and not in `propose`.
    async fn mutate<M: Mutation>(
        &self,
        id: Option<RequestId>,
        reach: Option<KeySet>,
        request: M,
    ) -> Result<M::Reply, ApiError> {
        let transaction = (&request as &dyn Any).downcast_ref::<Transact>();
        if let Some(result) = transaction.and_then(|own| self.intercept(own, reach.as_ref())) {
            return M::reply(Reply::Transact { result: result.await? }).ok_or_else(other_type);
        }
        self.state.mutate(id, reach, request).await
    }

    async fn query<Q: Query>(
        &self,
        consistency: Consistency,
        query: Q,
    ) -> Result<Q::Reply, ApiError> {
        let read = (&query as &dyn Any).downcast_ref::<ReadKey>();
        if let Some(result) =
            read.and_then(|read| self.interceptors.iter().find_map(|own| own.read(read)))
        {
            let result: Box<dyn Any + Send> = Box::new(result.await?);
            // A read of a key has this type of reply.
            return result.downcast().map(|reply| *reply).map_err(|_| other_type());
        }
        self.state.query(consistency, query).await
    }

    fn watchers(&self) -> &Arc<Watchers> {
        self.state.watchers()
    }

    fn is_cut_off(&self) -> bool {
        self.state.is_cut_off()
    }

    fn pause(&self, time: Duration) -> impl Future<Output = ()> + Send {
        self.state.pause(time)
    }

    async fn keep_alive(
        &self,
        reach: Option<KeySet>,
        keepalive: LeaseKeepalive,
    ) -> Result<LeaseKeepaliveResult, ApiError> {
        self.state.keep_alive(reach, keepalive).await
    }
}
