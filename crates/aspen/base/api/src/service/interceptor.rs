//! A trait that lets plugins answer key-value requests for some keys instead of the store.

use super::BoxFuture;
use crate::kv::{ReadKey, ReadResult, Transact, TransactResult};
use crate::{ApiError, KeySet};

/// Answers clients about some keys instead of the store.
pub trait Interceptor: Send + Sync + 'static {
    /// Reads a key; `None` if the store answers.
    fn read(&self, read: &ReadKey) -> Option<BoxFuture<'_, Result<ReadResult, ApiError>>>;

    /// Carries out a transaction; `None` if the store does. `reach` are the keys of leases that the caller may
    /// touch, `None` all.
    fn transact(
        &self,
        transaction: &Transact,
        reach: Option<&KeySet>,
    ) -> Option<BoxFuture<'_, Result<TransactResult, ApiError>>>;
}
