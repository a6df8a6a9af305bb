//! Retries an optimistic transaction until it commits, and deduplicates retried requests.
//!
//! Invariant: each result, even an error, is based on rows that existed together at one revision.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use aspen_api::codec::Wire;
use aspen_api::kv::{Consistency, Lifetime};
use aspen_api::service::Member;
use aspen_api::{ApiError, ErrorCode, RequestId, Revision};
use bytes::Bytes;
use net_types::Backoff;

use crate::any_store::AnyStore;
use crate::limits::{KEEP_REPLY_MS, MAX_TXN_ATTEMPTS, TXN_PAUSES};
use crate::table::Table;
use crate::txn::Txn;

/// The replies to recent requests, by their ids.
pub const REPLIES: Table<String, Bytes> = Table::raw("replies", "_sys:reply/{}");

/// Begins transactions on a store. Cheap to clone.
#[derive(Clone)]
pub struct Transactor {
    pub(crate) store: AnyStore,
    pub(crate) member: Option<Arc<dyn Member>>,
    pub(crate) consistency: Consistency,
}

/// Counts the attempts of one change.
struct Attempts {
    left: usize,
    backoff: Backoff,
}

impl Attempts {
    fn new() -> Self {
        Self { left: MAX_TXN_ATTEMPTS, backoff: Backoff::new(TXN_PAUSES) }
    }

    /// Waits after a conflict. The jitter keeps the losers of one round from meeting again.
    #[net_task::boxed]
    async fn wait(&mut self) -> Result<(), ApiError> {
        self.left -= 1;
        if self.left == 0 {
            let text = format!("other changes came first {MAX_TXN_ATTEMPTS} times; try again");
            return Err(ApiError::new(ErrorCode::ServiceUnavailable, text));
        }
        tokio::time::sleep(self.backoff.jittered(RandomState::new().hash_one(self.left))).await;
        Ok(())
    }
}

impl Transactor {
    /// Transactions with linearizable reads.
    pub fn new(store: AnyStore) -> Self {
        Self { store, member: None, consistency: Consistency::Linearizable }
    }

    /// Refuses writes that enlarge their rows while the disks of `member`'s cluster are almost full.
    #[must_use]
    pub fn on(self, member: Arc<dyn Member>) -> Self {
        Self { member: Some(member), ..self }
    }

    /// Reads with another consistency. Writes stay safe, but a result without writes may be as old as its
    /// reads.
    #[must_use]
    pub fn consistency(self, consistency: Consistency) -> Self {
        Self { consistency, ..self }
    }

    /// One attempt, for a caller that handles a conflict itself.
    pub fn begin(&self) -> Txn {
        Txn::new(self.clone())
    }

    /// Runs `body` and commits its writes. After a conflict it runs `body` again, so other effects of `body`
    /// must be harmless to repeat. If `body` fails, nothing is written.
    ///
    /// `SERVICE_UNAVAILABLE` after [`MAX_TXN_ATTEMPTS`] conflicts, and the errors of [`Txn::commit`].
    pub async fn run<T, E, F>(&self, mut body: impl FnMut(Txn) -> F) -> Result<T, E>
    where
        E: From<ApiError>,
        F: Future<Output = Result<T, E>>,
    {
        let mut attempts = Attempts::new();
        loop {
            let txn = self.begin();
            let result = body(txn.clone()).await;
            if finish(&txn, result.is_ok()).await? {
                return result;
            }
            attempts.wait().await?;
        }
    }

    /// Like [`Transactor::run`], and stores the reply with the writes. For ten minutes, a repetition of the
    /// request gets this reply and writes nothing. The reply is stored unencrypted, so it must hold no secret.
    pub async fn once<T, F>(
        &self,
        id: Option<RequestId>,
        mut body: impl FnMut(Txn) -> F,
    ) -> Result<T, ApiError>
    where
        T: Wire,
        F: Future<Output = Result<T, ApiError>>,
    {
        let Some(id) = id else { return self.run(body).await };
        let name = format!("{:032x}/{:x}", u128::from_be_bytes(id.client.0), id.counter);
        let mut attempts = Attempts::new();
        loop {
            let txn = self.begin();
            let mut result = body(txn.clone()).await;
            if let Err(full) = txn.check_disk_space() {
                result = result.and(Err(full));
            }
            let reply = result.as_ref().ok().filter(|_| txn.has_writes()).map(Wire::to_bytes);
            let is_final = match reply {
                Some(reply) if commit_with_reply(&txn, &name, &reply).await? => return result,
                Some(_) => false,
                None => finish(&txn, false).await?,
            };
            // A first request reads no reply. A repetition ends here, whatever its own effect made `body`
            // return.
            if let Some(first) = stored_reply(&self.store, &name).await? {
                return Ok(T::from_newer(first)?);
            } else if is_final {
                return result;
            }
            attempts.wait().await?;
        }
    }
}

/// Ends an attempt. Returns whether its result holds, or else it had a conflict.
#[net_task::boxed]
async fn finish(txn: &Txn, is_success: bool) -> Result<bool, ApiError> {
    if is_success && txn.has_writes() { txn.commit().await } else { txn.is_consistent().await }
}

#[net_task::boxed]
async fn stored_reply(store: &AnyStore, name: &String) -> Result<Option<Bytes>, ApiError> {
    Ok(REPLIES.get(store, name).await?.map(|row| row.value))
}

#[net_task::boxed]
async fn commit_with_reply(txn: &Txn, name: &String, reply: &Bytes) -> Result<bool, ApiError> {
    // The writes have passed the check. A request that frees space needs its reply too.
    txn.allow_on_full_disk();
    txn.expect(&REPLIES, name, Revision(0));
    txn.set_with_lifetime(&REPLIES, name, reply, Lifetime::Ttl { ttl_ms: KEEP_REPLY_MS });
    txn.commit().await
}
