//! What the requests about locks do. [`aspen_coordination::lock`] has the requests and their guarantees.

use std::marker::PhantomData;
use std::sync::Arc;

use aspen_api::LogTime;
use aspen_api::codec::{DecodeError, Wire};
use aspen_api::kv::Item;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, KeyValueStore, Revision};
use aspen_coordination::limits::{MAX_COORDINATION_WAIT, MAX_HOLD};
use aspen_coordination::lock::{Held, LockAcquire, LockRelease, LockRenew, LockResult, LockStatus};
use bytes::Bytes;

use crate::executor::Executor;
use crate::machine::{Machine, Moment};
use crate::rows::{LOCKS, Objects};

/// The kind of lock: locks and elections have separate names.
pub(crate) trait Kinds: Send + Sync + 'static {
    /// Where they are stored.
    const TABLE: Objects;
}

/// Locks.
pub(crate) struct Locks;

impl Kinds for Locks {
    const TABLE: Objects = LOCKS;
}

/// Something with one holder at a time.
pub(crate) struct Lock<K> {
    held: Option<Held>,
    kinds: PhantomData<K>,
}

impl<K> Default for Lock<K> {
    fn default() -> Self {
        Self { held: None, kinds: PhantomData }
    }
}

/// What can be done with it.
pub(crate) enum LockOperation {
    /// `fencing_token` and `deadline_ms` of the future holder are still open.
    Acquire(Held),
    Renew {
        fencing_token: u64,
        /// `None` keeps the time to live.
        ttl_ms: Option<u64>,
        /// `None` keeps the note.
        note: Option<String>,
    },
    Release {
        fencing_token: u64,
    },
    /// Waits until the grant with this token is over, and there is a holder again.
    Observe {
        known_token: u64,
    },
}

impl<K> Lock<K> {
    /// Who holds it at a log time.
    pub(crate) fn holder(&self, now_ms: LogTime) -> Option<&Held> {
        self.held.as_ref().filter(|held| held.deadline_ms > now_ms)
    }

    pub(crate) fn result(&self, is_success: bool, now_ms: LogTime) -> LockResult {
        LockResult { is_success, held: self.holder(now_ms).cloned() }
    }

    fn acquire(&mut self, wanted: &Held, Moment { now_ms, is_behind }: Moment) -> Option<()> {
        let fencing_token = match self.holder(now_ms) {
            Some(held) if held.holder == wanted.holder => held.fencing_token,
            Some(_) => return None,
            None if is_behind => return None,
            // The revision that stores this.
            None => 0,
        };
        let deadline_ms = now_ms.plus_ms(wanted.ttl_ms);
        self.held = Some(Held { fencing_token, deadline_ms, ..wanted.clone() });
        Some(())
    }
}

impl<K: Kinds> Machine for Lock<K> {
    const TABLE: Objects = K::TABLE;
    type Operation = LockOperation;
    type Reply = LockResult;

    fn decode(state: Bytes, record: &Item) -> Result<Self, DecodeError> {
        let mut held = Held::from_bytes(state)?;
        if held.fencing_token == 0 {
            held.fencing_token = record.create_revision.0;
        }
        Ok(Self { held: Some(held), kinds: PhantomData })
    }

    fn encode(&self) -> Option<Bytes> {
        self.held.as_ref().map(Wire::to_bytes)
    }

    fn token(&self) -> Option<u64> {
        self.held.as_ref().map(|held| held.fencing_token)
    }

    /// The end of a lock is also that of its record, so that a fence does not hold any longer.
    fn lives_ms(&self, now_ms: LogTime) -> Option<u64> {
        self.held.as_ref().map(|held| held.deadline_ms.ms_since(now_ms))
    }

    fn apply(&mut self, operation: &LockOperation, moment: Moment) -> Option<LockResult> {
        let now_ms = moment.now_ms;
        // The token of a grant that is not stored yet is 0, which no caller has.
        let has = |lock: &Self, token| {
            token != 0 && lock.holder(now_ms).is_some_and(|held| held.fencing_token == token)
        };
        let is_success = match operation {
            LockOperation::Acquire(wanted) => self.acquire(wanted, moment).is_some(),
            LockOperation::Renew { fencing_token, ttl_ms, note } => {
                let is_holder = has(self, *fencing_token);
                if let Some(held) = self.held.as_mut().filter(|_| is_holder) {
                    held.ttl_ms = ttl_ms.unwrap_or(held.ttl_ms);
                    held.deadline_ms = now_ms.plus_ms(held.ttl_ms);
                    held.note = note.clone().unwrap_or_else(|| held.note.clone());
                }
                return Some(self.result(is_holder, now_ms));
            }
            LockOperation::Release { fencing_token } => {
                let is_holder = has(self, *fencing_token);
                if is_holder {
                    self.held = None;
                }
                return Some(self.result(is_holder, now_ms));
            }
            LockOperation::Observe { known_token } => {
                self.holder(now_ms).is_some() && !has(self, *known_token)
            }
        };
        is_success.then(|| self.result(true, now_ms))
    }

    fn is_in_line(operation: &LockOperation) -> bool {
        !matches!(operation, LockOperation::Observe { .. })
    }

    fn refuse(&self, _: &LockOperation, now_ms: LogTime) -> LockResult {
        self.result(false, now_ms)
    }

    fn committed(&mut self, revision: Revision) {
        if let Some(held) = self.held.as_mut().filter(|held| held.fencing_token == 0) {
            held.fencing_token = revision.0;
        }
    }

    fn sign(answer: &mut LockResult, revision: Revision) {
        if let Some(held) = answer.held.as_mut().filter(|held| held.fencing_token == 0) {
            held.fencing_token = revision.0;
        }
    }

    fn next_change_ms(&self, now_ms: LogTime) -> Option<LogTime> {
        self.holder(now_ms).map(|held| held.deadline_ms)
    }
}

/// `INVALID_REQUEST` unless a time is from 1 ms to an hour, and a wait at most five minutes.
pub(crate) fn check_times(ttl_ms: u64, timeout_ms: u64) -> Result<(), ApiError> {
    let invalid = |text: String| Err(ApiError::new(ErrorCode::InvalidRequest, text));
    let most_ttl = MAX_HOLD.as_millis() as u64;
    let most_wait = MAX_COORDINATION_WAIT.as_millis() as u64;
    if !(1..=most_ttl).contains(&ttl_ms) {
        return invalid(format!("the time to live is {ttl_ms} ms; it must be 1 to {most_ttl} ms"));
    }
    if timeout_ms > most_wait {
        invalid(format!("the wait is {timeout_ms} ms; it can be at most {most_wait} ms"))
    } else {
        Ok(())
    }
}

type LockExecutor<S> = Executor<S, Lock<Locks>>;

pub(crate) async fn acquire<S: KeyValueStore + Clone>(
    locks: Arc<LockExecutor<S>>,
    caller: Caller,
    request: LockAcquire,
) -> Result<LockResult, ApiError> {
    let LockAcquire { name, holder, note, ttl_ms, timeout_ms } = request;
    check_times(ttl_ms, timeout_ms)?;
    let wanted = Held::wanted(holder, note, ttl_ms);
    locks.run(&name, caller.request_id, LockOperation::Acquire(wanted), timeout_ms).await
}

pub(crate) async fn renew<S: KeyValueStore + Clone>(
    locks: Arc<LockExecutor<S>>,
    caller: Caller,
    LockRenew { name, fencing_token, ttl_ms }: LockRenew,
) -> Result<LockResult, ApiError> {
    check_times(ttl_ms, 0)?;
    let renew = LockOperation::Renew { fencing_token, ttl_ms: Some(ttl_ms), note: None };
    locks.run(&name, caller.request_id, renew, 0).await
}

pub(crate) async fn release<S: KeyValueStore + Clone>(
    locks: Arc<LockExecutor<S>>,
    caller: Caller,
    LockRelease { name, fencing_token }: LockRelease,
) -> Result<LockResult, ApiError> {
    locks.run(&name, caller.request_id, LockOperation::Release { fencing_token }, 0).await
}

pub(crate) async fn status<S: KeyValueStore + Clone>(
    locks: Arc<LockExecutor<S>>,
    _: Caller,
    LockStatus { name }: LockStatus,
) -> Result<LockResult, ApiError> {
    let lock: Lock<Locks> = locks.inspect(&name).await?;
    Ok(lock.result(true, locks.member.log_time()))
}
