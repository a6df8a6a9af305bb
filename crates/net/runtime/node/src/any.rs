//! Calls to any provider of a service, with load balancing and retries.
//!
//! Invariants:
//! - Every picked provider is returned to its pool, even if the call is dropped.
//! - An attempt that loses to a hedged attempt is cancelled at its provider.

mod streams;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use net_balancer::{Attempts, Failure, Outcome, Pick, Plan, Pool, Routing, Step, Unavailable};
use net_directory::caps::{Predicate, WHERE_HEADER};
use net_directory::limits::MAX_FOUND_SERVICES;
use net_directory::{Callers, Directory, Group, State};
use net_mesh_core::Verb;
use net_rpc::{
    CallOptions, RpcError, RpcFailure, RpcReply, STOPPING, ServiceName, Status, TOO_SLOW, UPSTREAM,
};
use net_types::{ChannelHash, Instant, NodeId, lock};
use rand_core::{OsRng, RngCore};

use crate::access::{MEMBER_HEADER, denied};
use crate::limits::PROVIDER_WATCH_INTERVAL;
use crate::shared::Shared;
use crate::state::Core;
use crate::{MeshNode, NO_MATCH};
pub(crate) use streams::{AnyStream, Opened, RESUMES_AT};

/// Time that calls have to end by themselves once their deadline has passed.
const END_TIME: Duration = Duration::from_millis(50);

/// How a call reaches a node that answers its service.
#[derive(Clone, Debug, Default)]
pub struct AnyOptions {
    /// Options of the call; its deadline is that of all attempts together.
    pub call: CallOptions,
    /// How a provider is chosen.
    pub routing: Routing,
    /// How often the call is tried.
    pub plan: Plan,
    /// What providers must be able to do beside the service. The node that gets the call checks it again; see
    /// [`parse_condition`](crate::parse_condition).
    pub only: Option<Arc<Predicate>>,
}

/// The pools of services that were called, by the hash of their names.
pub(crate) type Pools = BTreeMap<ChannelHash, Pool>;

impl Shared {
    /// Acts on the pool of a service.
    fn pool<T>(&self, service: &ServiceName, act: impl FnOnce(&mut Pool) -> T) -> T {
        let mut pools = lock(&self.pools);
        if pools.len() >= MAX_FOUND_SERVICES && !pools.contains_key(&service.hash()) {
            pools.pop_first();
        }
        act(pools.entry(service.hash()).or_default())
    }

    /// Whether the node that a call was sent to last says nothing although it should. An idle node is probed.
    fn is_last_silent(&self, now: Instant, tried: &[NodeId]) -> bool {
        let Some(last) = tried.last() else { return false };
        let mut core = self.lock();
        let is_silent = core.mesh.endpoint_mut().expect(now, *last).is_none();
        core.wake();
        is_silent
    }
}

/// An attempt under way. Dropped before its end, it says nothing of its provider.
struct Attempt {
    shared: Arc<Shared>,
    service: ServiceName,
    provider: NodeId,
    pick: Option<Pick>,
    /// When its call ends at the latest.
    deadline: Instant,
}

impl Attempt {
    fn end(&mut self, outcome: Outcome) {
        let now = self.shared.now();
        let deadline = self.deadline;
        if let Some(pick) = self.pick.take() {
            self.shared.pool(&self.service, |pool| pool.end(now, pick, outcome, deadline));
        }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.end(Outcome::Unknown);
    }
}

/// What an error says of the provider, and of another attempt.
fn judge(error: &RpcError) -> (Outcome, Failure) {
    match error {
        RpcError::NoRoute(_) => (Outcome::Silent, Failure::NotStarted),
        RpcError::Timeout | RpcError::Transport => (Outcome::Silent, Failure::Uncertain),
        RpcError::ServerError { status: Status::NOT_FOUND, kind, .. } if kind == NO_MATCH => {
            (Outcome::Unknown, Failure::Declined)
        }
        // Another node may be quicker.
        RpcError::ServerError { kind, .. } if kind == TOO_SLOW => {
            (Outcome::Unknown, Failure::Declined)
        }
        RpcError::ServerError { kind, .. } if kind == STOPPING => {
            (Outcome::Failed, Failure::Declined)
        }
        RpcError::ServerError { status, kind, .. } => {
            let (outcome, failure) = match *status {
                // It is no provider any more, or has too much to do.
                Status::NOT_FOUND | Status::BACKPRESSURE => (Outcome::Failed, Failure::NotStarted),
                Status::INTERNAL | Status::TIMEOUT => (Outcome::Failed, Failure::Uncertain),
                // Its node stops.
                Status::CANCELLED => (Outcome::Unknown, Failure::Uncertain),
                _ => (Outcome::Answered, Failure::Final),
            };
            (outcome, if kind == UPSTREAM { Failure::Final } else { failure })
        }
        RpcError::Cancelled | RpcError::Backpressure | RpcError::TooLarge(_) => {
            (Outcome::Unknown, Failure::Final)
        }
        RpcError::BadReply(_) => (Outcome::Answered, Failure::Final),
    }
}

/// Providers that meet a condition. Busy ones count if no other does.
fn matching(directory: &mut Directory, service: &str, only: &Predicate) -> Arc<[NodeId]> {
    let fit = |nodes: Arc<[NodeId]>, directory: &Directory| -> Arc<[NodeId]> {
        let is_fit =
            |id: &NodeId| directory.get(*id).is_some_and(|it| only.matches(&it.offer.capabilities));
        nodes.iter().copied().filter(is_fit).collect()
    };
    let first = fit(directory.providers(service), directory);
    if first.is_empty() {
        fit(directory.providers_in(service, State::Busy), directory)
    } else {
        first
    }
}

/// Providers that this node may call, without those that are silent unless all are.
fn candidates(
    core: &mut Core,
    now: Instant,
    service: &str,
    only: Option<&Predicate>,
) -> Result<Arc<[NodeId]>, RpcError> {
    let endpoint = core.mesh.endpoint();
    if let Err(lack) = endpoint.check_right(endpoint.entity_id(), Verb::Call, service) {
        let RpcFailure { status, kind, body, .. } = denied();
        return Err(RpcError::ServerError {
            status,
            kind: kind.to_owned(),
            detail: lack.to_string(),
            body,
        });
    }
    let entry = core.directory;
    let own = core.mesh.endpoint().entity_id().node_id();
    let groups: BTreeSet<Group> = core.memberships.keys().copied().collect();
    let directory = core.mesh.get_mut(entry);
    let all = match only {
        Some(only) => matching(directory, service, only),
        None => directory.providers(service),
    };
    let admits = |id: &NodeId| directory.admits(*id, service, own, &groups);
    let admitting = if all.iter().all(admits) {
        all
    } else {
        let admitting: Arc<[NodeId]> = all.iter().copied().filter(admits).collect();
        if admitting.is_empty() {
            let RpcFailure { status, kind, detail, body } = denied();
            return Err(RpcError::ServerError { status, kind: kind.to_owned(), detail, body });
        }
        admitting
    };
    // One that says nothing although it should gets no new calls; its session may yet recover.
    let is_there = |id: &NodeId| !core.mesh.endpoint().is_silent(now, *id);
    if admitting.iter().all(is_there) {
        return Ok(admitting);
    }
    let there: Arc<[NodeId]> = admitting.iter().copied().filter(is_there).collect();
    Ok(if there.is_empty() { admitting } else { there })
}

/// What a call hears for which no provider is chosen.
fn no_route(service: &ServiceName, only: Option<&Predicate>, error: Unavailable) -> RpcError {
    RpcError::NoRoute(match error {
        Unavailable::NoProvider => match only {
            Some(only) => format!("no node with {only} answers {}", service.as_str()),
            None => format!("no node answers {}", service.as_str()),
        },
        Unavailable::AllFail { .. } => error.to_string(),
    })
}

impl MeshNode {
    /// Calls a service at one of the nodes that answer it, and at another one if that fails as the plan allows.
    #[net_task::boxed]
    pub async fn call_any(
        &self,
        service: &ServiceName,
        body: Bytes,
        options: &AnyOptions,
    ) -> Result<RpcReply, RpcError> {
        let shared = &*self.shared;
        let start = self.shared.now();
        let deadline = start + options.call.deadline;
        let mut attempts = Attempts::new(start, options.plan, deadline);
        let mut tried = Vec::new();
        let mut last = None;
        let mut running = FuturesUnordered::new();
        loop {
            let now = shared.now();
            let may_retry = || shared.pool(service, |pool| pool.may_retry(now));
            match attempts.step(now, may_retry) {
                Step::Start => match self.attempt(service, options, &tried, deadline) {
                    Ok(attempt) => {
                        let provider = attempt.provider;
                        let deadline = deadline.since(now);
                        tried.push(provider);
                        let call = self.options_at(provider, service, options);
                        let call = CallOptions { deadline, ..call };
                        let call = self.call(provider, service, body.clone(), call);
                        running.push(async move { (attempt, call.await) });
                    }
                    Err(error) if running.is_empty() => return Err(last.unwrap_or(error)),
                    // Those that run may yet answer.
                    Err(_) => attempts.on_failure(now, Failure::NotStarted, 0, || false),
                },
                Step::Fail => return Err(last.unwrap_or(RpcError::Timeout)),
                Step::Wait(until) => {
                    let look = now + PROVIDER_WATCH_INTERVAL;
                    let until = if options.plan.is_idempotent { until.min(look) } else { until };
                    // The calls under way have the same deadline, and say then how their nodes fared.
                    let until = if until == deadline { until + END_TIME } else { until };
                    let ended = tokio::select! {
                        ended = running.next(), if !running.is_empty() => ended,
                        () = tokio::time::sleep_until(shared.to_tokio(until)) => None,
                    };
                    let Some((mut attempt, result)) = ended else {
                        if !running.is_empty() && shared.is_last_silent(until, &tried) {
                            attempts.hedge(until);
                        }
                        continue;
                    };
                    let error = match result {
                        Ok(reply) => {
                            attempt.end(Outcome::Answered);
                            return Ok(reply);
                        }
                        Err(error) => error,
                    };
                    let (outcome, failure) = judge(&error);
                    attempt.end(outcome);
                    last = Some(error);
                    let now = shared.now();
                    let may_retry = || shared.pool(service, |pool| pool.may_retry(now));
                    attempts.on_failure(now, failure, OsRng.next_u64(), may_retry);
                }
            }
        }
    }

    /// Picks a provider for an attempt of a call that ends at `deadline`, if possible none that it `tried`.
    fn attempt(
        &self,
        service: &ServiceName,
        options: &AnyOptions,
        tried: &[NodeId],
        deadline: Instant,
    ) -> Result<Attempt, RpcError> {
        let pick = self.pick(service, options, tried)?;
        let shared = self.shared.clone();
        let service = service.clone();
        let provider = pick.provider;
        Ok(Attempt { shared, service, provider, pick: Some(pick), deadline })
    }

    fn pick(
        &self,
        service: &ServiceName,
        options: &AnyOptions,
        tried: &[NodeId],
    ) -> Result<Pick, RpcError> {
        let now = self.shared.now();
        let random = OsRng.next_u64();
        let only = options.only.as_deref();
        let nodes = candidates(&mut self.shared.lock(), now, service.as_str(), only)?;
        let pick = |pool: &mut Pool| pool.pick(now, random, options.routing, &nodes, tried);
        self.shared.pool(service, pick).map_err(|error| no_route(service, only, error))
    }

    /// The options of a call to one provider, with its condition.
    pub(crate) fn options_at(
        &self,
        provider: NodeId,
        service: &ServiceName,
        options: &AnyOptions,
    ) -> CallOptions {
        let mut call = self.with_membership(provider, service, &options.call);
        if let Some(only) = &options.only {
            call.headers.push((WHERE_HEADER.to_owned(), only.to_string().into_bytes()));
        }
        call
    }

    /// The options of a call to a provider that only admits members of groups. One that has not announced
    /// itself here may do so, and is shown a membership too.
    pub(crate) fn with_membership(
        &self,
        provider: NodeId,
        service: &ServiceName,
        options: &CallOptions,
    ) -> CallOptions {
        let core = self.shared.lock();
        let member_of = |callers: &Callers| {
            let (nodes, groups) = callers.named()?;
            let chain = groups.iter().find_map(|group| core.memberships.get(group));
            chain.filter(|_| !nodes.contains(&self.node_id()))
        };
        let chain = match core.mesh.get(core.directory).get(provider) {
            Some(known) => known.offer.callers(service.as_str()).and_then(member_of),
            None => core.memberships.values().next(),
        };
        let mut options = options.clone();
        if let Some(chain) = chain {
            let mut bytes = Vec::new();
            chain.encode(&mut bytes);
            options.headers.push((MEMBER_HEADER.to_owned(), bytes));
        }
        options
    }
}

#[cfg(test)]
mod tests;
