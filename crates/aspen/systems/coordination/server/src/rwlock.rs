//! What the requests about read-write locks do. [`aspen_coordination::rwlock`] has the requests and their
//! guarantees.

use std::sync::Arc;

use aspen_api::LogTime;
use aspen_api::codec::{DecodeError, Wire};
use aspen_api::kv::Item;
use aspen_api::service::Caller;
use aspen_api::{ApiError, Key, KeyValueStore, Revision};
use aspen_coordination::limits::MAX_LOCK_READERS;
use aspen_coordination::lock::Held;
use aspen_coordination::rwlock::{
    RwLockDowngrade, RwLockHolders, RwLockRead, RwLockRelease, RwLockRenew, RwLockResult,
    RwLockStatus, RwLockWrite,
};
use bytes::Bytes;

use crate::executor::Executor;
use crate::lock::check_times;
use crate::machine::{Machine, Moment};
use crate::rows::{Objects, RWLOCKS};

/// A read-write lock.
#[derive(Default)]
pub(crate) struct RwLock {
    is_write: bool,
    /// All have the same token. Some may have ended.
    holders: Vec<Held>,
}

/// What can be done with it.
pub(crate) enum RwLockOperation {
    Acquire {
        wanted: Held,
        is_write: bool,
    },
    /// Of the grant with the holder and the token of `Held`; to its time to live.
    Renew {
        held: Held,
        is_downgrade: bool,
    },
    Release(Held),
}

impl RwLock {
    fn holders(&self, now_ms: LogTime) -> impl Iterator<Item = &Held> {
        self.holders.iter().filter(move |held| held.deadline_ms > now_ms)
    }

    fn result(&self, holder: &str, is_success: bool, now_ms: LogTime) -> RwLockResult {
        let held = if is_success {
            self.holders(now_ms).find(|held| held.holder == holder)
        } else {
            self.holders(now_ms).max_by_key(|held| held.deadline_ms)
        };
        let is_write = self.is_write && held.is_some();
        RwLockResult { is_success, is_write, held: held.cloned() }
    }

    /// The position of a grant that has not ended.
    fn position(&self, grant: &Held, now_ms: LogTime) -> Option<usize> {
        self.holders.iter().position(|held| {
            held.holder == grant.holder
                && held.fencing_token == grant.fencing_token
                && held.deadline_ms > now_ms
        })
    }

    /// Whether a holder can have the lock now.
    fn is_open_to(
        &self,
        wanted: &Held,
        is_write: bool,
        Moment { now_ms, is_behind }: Moment,
    ) -> bool {
        let is_own = |held: &Held| held.holder == wanted.holder;
        let has_it = self.holders(now_ms).any(is_own);
        match (is_write, self.holders(now_ms).next().is_some()) {
            (_, false) => !is_behind,
            // The only holder renews its lock, or turns reading into writing.
            (true, true) => self.holders(now_ms).all(is_own),
            (false, true) if self.is_write => false,
            (false, true) => {
                has_it || !is_behind && self.holders(now_ms).count() < MAX_LOCK_READERS
            }
        }
    }

    fn acquire(&mut self, wanted: &Held, is_write: bool, now_ms: LogTime) {
        self.holders.retain(|held| held.deadline_ms > now_ms);
        let is_same_phase = is_write == self.is_write;
        let token = self.holders.first().filter(|_| is_same_phase).map(|held| held.fencing_token);
        self.holders.retain(|held| held.holder != wanted.holder);
        self.is_write = is_write;
        let deadline_ms = now_ms.plus_ms(wanted.ttl_ms);
        // A new phase gets the revision that stores it.
        let fencing_token = token.unwrap_or(0);
        self.holders.push(Held { fencing_token, deadline_ms, ..wanted.clone() });
    }
}

impl Machine for RwLock {
    const TABLE: Objects = RWLOCKS;
    type Operation = RwLockOperation;
    type Reply = RwLockResult;

    fn decode(state: Bytes, record: &Item) -> Result<Self, DecodeError> {
        let RwLockHolders { is_write, holders } = RwLockHolders::from_bytes(state)?;
        let mut lock = Self { is_write, holders };
        lock.committed(Revision(record.create_revision.0));
        Ok(lock)
    }

    fn encode(&self) -> Option<Bytes> {
        let holders = RwLockHolders { is_write: self.is_write, holders: self.holders.clone() };
        (!self.holders.is_empty()).then(|| holders.to_bytes())
    }

    fn token(&self) -> Option<u64> {
        self.holders.first().map(|held| held.fencing_token)
    }

    fn lives_ms(&self, now_ms: LogTime) -> Option<u64> {
        self.holders.iter().map(|held| held.deadline_ms.ms_since(now_ms)).max()
    }

    fn apply(&mut self, operation: &RwLockOperation, moment: Moment) -> Option<RwLockResult> {
        let now_ms = moment.now_ms;
        let (holder, is_success) = match operation {
            RwLockOperation::Acquire { wanted, is_write } => {
                let is_open = self.is_open_to(wanted, *is_write, moment);
                // A writer that wants to read would wait for itself.
                let is_writer =
                    self.is_write && self.holders(now_ms).any(|h| h.holder == wanted.holder);
                if is_open {
                    self.acquire(wanted, *is_write, now_ms);
                } else if is_writer {
                } else {
                    return None;
                }
                (&wanted.holder, is_open)
            }
            RwLockOperation::Renew { held, is_downgrade } => {
                let own = self.position(held, now_ms);
                if let Some(at) = own {
                    self.holders[at].ttl_ms = held.ttl_ms;
                    self.holders[at].deadline_ms = now_ms.plus_ms(held.ttl_ms);
                    self.is_write &= !is_downgrade;
                }
                (&held.holder, own.is_some())
            }
            RwLockOperation::Release(held) => {
                let own = self.position(held, now_ms);
                own.map(|at| self.holders.remove(at));
                (&held.holder, own.is_some())
            }
        };
        Some(self.result(holder, is_success, now_ms))
    }

    fn refuse(&self, _: &RwLockOperation, now_ms: LogTime) -> RwLockResult {
        self.result("", false, now_ms)
    }

    fn committed(&mut self, revision: Revision) {
        for held in self.holders.iter_mut().filter(|held| held.fencing_token == 0) {
            held.fencing_token = revision.0;
        }
    }

    fn sign(answer: &mut RwLockResult, revision: Revision) {
        if let Some(held) = answer.held.as_mut().filter(|held| held.fencing_token == 0) {
            held.fencing_token = revision.0;
        }
    }

    fn next_change_ms(&self, now_ms: LogTime) -> Option<LogTime> {
        self.holders(now_ms).map(|held| held.deadline_ms).min()
    }
}

type RwLockExecutor<S> = Executor<S, RwLock>;

async fn acquire<S: KeyValueStore + Clone>(
    locks: Arc<RwLockExecutor<S>>,
    caller: Caller,
    (name, holder, ttl_ms, timeout_ms): (Key, String, u64, u64),
    is_write: bool,
) -> Result<RwLockResult, ApiError> {
    check_times(ttl_ms, timeout_ms)?;
    let wanted = Held::wanted(holder, String::new(), ttl_ms);
    let acquire = RwLockOperation::Acquire { wanted, is_write };
    locks.run(&name, caller.request_id, acquire, timeout_ms).await
}

pub(crate) async fn read<S: KeyValueStore + Clone>(
    locks: Arc<RwLockExecutor<S>>,
    caller: Caller,
    RwLockRead { name, holder, ttl_ms, timeout_ms }: RwLockRead,
) -> Result<RwLockResult, ApiError> {
    acquire(locks, caller, (name, holder, ttl_ms, timeout_ms), false).await
}

pub(crate) async fn write<S: KeyValueStore + Clone>(
    locks: Arc<RwLockExecutor<S>>,
    caller: Caller,
    RwLockWrite { name, holder, ttl_ms, timeout_ms }: RwLockWrite,
) -> Result<RwLockResult, ApiError> {
    acquire(locks, caller, (name, holder, ttl_ms, timeout_ms), true).await
}

pub(crate) async fn renew<S: KeyValueStore + Clone>(
    locks: Arc<RwLockExecutor<S>>,
    caller: Caller,
    RwLockRenew { name, holder, fencing_token, ttl_ms }: RwLockRenew,
) -> Result<RwLockResult, ApiError> {
    check_times(ttl_ms, 0)?;
    let held = Held { fencing_token, ..Held::wanted(holder, String::new(), ttl_ms) };
    let renew = RwLockOperation::Renew { held, is_downgrade: false };
    locks.run(&name, caller.request_id, renew, 0).await
}

pub(crate) async fn release<S: KeyValueStore + Clone>(
    locks: Arc<RwLockExecutor<S>>,
    caller: Caller,
    RwLockRelease { name, holder, fencing_token }: RwLockRelease,
) -> Result<RwLockResult, ApiError> {
    let held = Held { fencing_token, ..Held::wanted(holder, String::new(), 0) };
    locks.run(&name, caller.request_id, RwLockOperation::Release(held), 0).await
}

pub(crate) async fn downgrade<S: KeyValueStore + Clone>(
    locks: Arc<RwLockExecutor<S>>,
    caller: Caller,
    RwLockDowngrade { name, holder, fencing_token, ttl_ms }: RwLockDowngrade,
) -> Result<RwLockResult, ApiError> {
    check_times(ttl_ms, 0)?;
    let held = Held { fencing_token, ..Held::wanted(holder, String::new(), ttl_ms) };
    let downgrade = RwLockOperation::Renew { held, is_downgrade: true };
    locks.run(&name, caller.request_id, downgrade, 0).await
}

pub(crate) async fn status<S: KeyValueStore + Clone>(
    locks: Arc<RwLockExecutor<S>>,
    _: Caller,
    RwLockStatus { name }: RwLockStatus,
) -> Result<RwLockHolders, ApiError> {
    let lock = locks.inspect(&name).await?;
    let now_ms = locks.member.log_time();
    let holders: Vec<_> = lock.holders(now_ms).cloned().collect();
    Ok(RwLockHolders { is_write: lock.is_write && !holders.is_empty(), holders })
}
