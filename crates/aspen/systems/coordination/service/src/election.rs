//! Elections: a lock whose holder leads, and tells others how to reach it.
//!
//! A leader's fencing token is larger than the tokens of all earlier leaders. A transaction with [`fence`]
//! changes nothing once another candidate may lead.

use std::sync::Arc;

use aspen_api::kv::{Compare, Consistency};
use aspen_api::service::Caller;
use aspen_api::{Action, ApiError, Key, KeyValueStore, Kind, Needs, Over, family, request};

use crate::executor::Executor;
use crate::limits::{MAX_HOLDER_BYTES, MAX_HOLDER_NOTE_BYTES};
use crate::lock::{self, Held, Kinds, Lock, LockOperation, LockResult, check_times};
use crate::rows::{ELECTIONS, Objects};

request! {
    /// Makes a candidate the leader, or waits in order of arrival. A leader that repeats this renews its term.
    pub struct ElectionCampaign {
        /// The election's name.
        pub name: Key,
        /// A name for the candidate that no other process uses.
        pub candidate: String [MAX_HOLDER_BYTES],
        /// What the leader tells others, such as its address.
        pub note: String [MAX_HOLDER_NOTE_BYTES],
        /// Time until the term ends unless it is renewed, 1 ms to an hour.
        pub ttl_ms: u64,
        /// How long to wait, at most five minutes; 0 tries once.
        pub timeout_ms: u64,
    }
    number: family::COORDINATION, 34;
    reply: LockResult;
    kind: |_| Kind::Write;
    needs: |election| Needs::right(Action::Write, Over::Name(&election.name));
    waits: |election| election.timeout_ms;

    /// Renews the term of a leader.
    pub struct ElectionRenew {
        /// The election's name.
        pub name: Key,
        /// The leader's token.
        pub fencing_token: u64,
        /// Time until the term ends unless it is renewed, 1 ms to an hour.
        pub ttl_ms: u64,
    }
    number: family::COORDINATION, 35;
    reply: LockResult;
    kind: |_| Kind::Write;
    needs: |election| Needs::right(Action::Write, Over::Name(&election.name));

    /// Changes what a leader tells others, and renews its term.
    pub struct ElectionProclaim {
        /// The election's name.
        pub name: Key,
        /// The leader's token.
        pub fencing_token: u64,
        /// What the leader tells others from now on.
        pub note: String [MAX_HOLDER_NOTE_BYTES],
    }
    number: family::COORDINATION, 36;
    reply: LockResult;
    kind: |_| Kind::Write;
    needs: |election| Needs::right(Action::Write, Over::Name(&election.name));

    /// Ends the term of a leader. Without effect if another candidate leads.
    pub struct ElectionResign {
        /// The election's name.
        pub name: Key,
        /// The leader's token.
        pub fencing_token: u64,
    }
    number: family::COORDINATION, 37;
    reply: LockResult;
    kind: |_| Kind::Write;
    needs: |election| Needs::right(Action::Write, Over::Name(&election.name));

    /// Tells who leads.
    pub struct ElectionLeader {
        /// The election's name.
        pub name: Key,
    }
    number: family::COORDINATION, 38;
    reply: LockResult;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |election| Needs::right(Action::Read, Over::Name(&election.name));

    /// Waits until the leader differs from the leader that the caller knows.
    pub struct ElectionObserve {
        /// The election's name.
        pub name: Key,
        /// The token of the leader that the caller knows; 0 if it knows none.
        pub known_token: u64,
        /// How long to wait, at most five minutes.
        pub timeout_ms: u64,
    }
    number: family::COORDINATION, 39;
    reply: LockResult;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |election| Needs::right(Action::Read, Over::Name(&election.name));
    waits: |election| election.timeout_ms;
}

/// Holds as long as this term of the leader of election `name` does.
pub fn fence(leader: &Held, name: &Key) -> Result<Compare, ApiError> {
    lock::fence(&ELECTIONS, name, leader.fencing_token)
}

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
