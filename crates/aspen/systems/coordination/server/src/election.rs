//! What the requests about elections do. [`aspen_coordination::election`] has the requests and their
//! guarantees.

use std::sync::Arc;

use aspen_api::service::Caller;
use aspen_api::{ApiError, KeyValueStore};
use aspen_coordination::election::{
    ElectionCampaign, ElectionLeader, ElectionObserve, ElectionProclaim, ElectionRenew,
    ElectionResign,
};
use aspen_coordination::lock::{Held, LockResult};

use crate::executor::Executor;
use crate::lock::{Kinds, Lock, LockOperation, check_times};
use crate::rows::{ELECTIONS, Objects};

/// Elections.
pub(crate) struct Elections;

impl Kinds for Elections {
    const TABLE: Objects = ELECTIONS;
}

type ElectionExecutor<S> = Executor<S, Lock<Elections>>;

pub(crate) async fn campaign<S: KeyValueStore + Clone>(
    elections: Arc<ElectionExecutor<S>>,
    caller: Caller,
    request: ElectionCampaign,
) -> Result<LockResult, ApiError> {
    let ElectionCampaign { name, candidate, note, ttl_ms, timeout_ms } = request;
    check_times(ttl_ms, timeout_ms)?;
    let campaign = LockOperation::Acquire(Held::wanted(candidate, note, ttl_ms));
    elections.run(&name, caller.request_id, campaign, timeout_ms).await
}

pub(crate) async fn renew<S: KeyValueStore + Clone>(
    elections: Arc<ElectionExecutor<S>>,
    caller: Caller,
    ElectionRenew { name, fencing_token, ttl_ms }: ElectionRenew,
) -> Result<LockResult, ApiError> {
    check_times(ttl_ms, 0)?;
    let renew = LockOperation::Renew { fencing_token, ttl_ms: Some(ttl_ms), note: None };
    elections.run(&name, caller.request_id, renew, 0).await
}

pub(crate) async fn proclaim<S: KeyValueStore + Clone>(
    elections: Arc<ElectionExecutor<S>>,
    caller: Caller,
    ElectionProclaim { name, fencing_token, note }: ElectionProclaim,
) -> Result<LockResult, ApiError> {
    let proclaim = LockOperation::Renew { fencing_token, ttl_ms: None, note: Some(note) };
    elections.run(&name, caller.request_id, proclaim, 0).await
}

pub(crate) async fn resign<S: KeyValueStore + Clone>(
    elections: Arc<ElectionExecutor<S>>,
    caller: Caller,
    ElectionResign { name, fencing_token }: ElectionResign,
) -> Result<LockResult, ApiError> {
    elections.run(&name, caller.request_id, LockOperation::Release { fencing_token }, 0).await
}

pub(crate) async fn leader<S: KeyValueStore + Clone>(
    elections: Arc<ElectionExecutor<S>>,
    _: Caller,
    ElectionLeader { name }: ElectionLeader,
) -> Result<LockResult, ApiError> {
    Ok(elections.inspect(&name).await?.result(true, elections.member.log_time()))
}

pub(crate) async fn observe<S: KeyValueStore + Clone>(
    elections: Arc<ElectionExecutor<S>>,
    caller: Caller,
    ElectionObserve { name, known_token, timeout_ms }: ElectionObserve,
) -> Result<LockResult, ApiError> {
    check_times(1, timeout_ms)?;
    let observe = LockOperation::Observe { known_token };
    elections.run(&name, caller.request_id, observe, timeout_ms).await
}
