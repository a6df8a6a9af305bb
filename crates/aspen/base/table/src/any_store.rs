//! A type-erased store. Systems that use it need no type parameter, and compile in their own crates.

use std::sync::Arc;

use aspen_api::kv::{
    BatchRead, BatchReadResult, ChangesResult, ReadChanges, ReadKey, ReadResult, ScanKeys,
    ScanResult, Transact, TransactResult,
};
use aspen_api::lease::{
    LeaseGrant, LeaseGrantResult, LeaseKeepalive, LeaseKeepaliveResult, LeaseList, LeaseListResult,
    LeaseRevoke, LeaseRevokeResult, LeaseTimeToLive, LeaseTimeToLiveResult,
};
use aspen_api::service::BoxFuture;
use aspen_api::team::{self, TeamName};
use aspen_api::{ApiError, KeyValueStore, RequestId, StoreFuture};

/// Any [`KeyValueStore`], at the price of one allocation for each call. Clones are handles of the same store.
#[derive(Clone)]
pub struct AnyStore(Arc<dyn Boxed>, Option<TeamName>);

/// A store that passes each transaction through a function first.
struct Adjusted<S, F>(S, F);

macro_rules! forward {
    ($($method:ident($($name:ident: $type:ty),*) -> $reply:ty;)*) => {
        trait Boxed: Send + Sync {
            fn transact_once(
                &self,
                id: Option<RequestId>,
                transaction: Transact,
            ) -> BoxFuture<'_, Result<TransactResult, ApiError>>;

            $(fn $method(&self, $($name: $type),*) -> BoxFuture<'_, Result<$reply, ApiError>>;)*
        }

        impl<S, F> Boxed for Adjusted<S, F>
        where
            S: KeyValueStore,
            F: Fn(&mut Transact) -> Result<(), ApiError> + Send + Sync,
        {
            fn transact_once(
                &self,
                id: Option<RequestId>,
                mut transaction: Transact,
            ) -> BoxFuture<'_, Result<TransactResult, ApiError>> {
                match (self.1)(&mut transaction) {
                    Ok(()) => Box::pin(self.0.transact_once(id, transaction)),
                    Err(error) => Box::pin(std::future::ready(Err(error))),
                }
            }

            $(fn $method(&self, $($name: $type),*) -> BoxFuture<'_, Result<$reply, ApiError>> {
                Box::pin(self.0.$method($($name),*))
            })*
        }

        impl KeyValueStore for AnyStore {
            fn transact_once(
                &self,
                id: Option<RequestId>,
                transaction: Transact,
            ) -> impl StoreFuture<TransactResult> {
                team::scope(self.1.clone(), self.0.transact_once(id, transaction))
            }

            $(fn $method(&self, $($name: $type),*) -> impl StoreFuture<$reply> {
                team::scope(self.1.clone(), Boxed::$method(&*self.0, $($name),*))
            })*
        }
    };
}

forward! {
    read(read: ReadKey) -> ReadResult;
    batch_read(read: BatchRead) -> BatchReadResult;
    scan(scan: ScanKeys) -> ScanResult;
    changes(read: ReadChanges) -> ChangesResult;
    grant_lease(grant: LeaseGrant) -> LeaseGrantResult;
    revoke_lease(revoke: LeaseRevoke) -> LeaseRevokeResult;
    keep_lease_alive(keepalive: LeaseKeepalive) -> LeaseKeepaliveResult;
    lease_time_to_live(of: LeaseTimeToLive) -> LeaseTimeToLiveResult;
    list_leases(list: LeaseList) -> LeaseListResult;
}

impl AnyStore {
    /// Hides the type of a store.
    pub fn new(store: impl KeyValueStore) -> Self {
        Self::adjusting(store, |_| Ok(()))
    }

    /// The same, where `adjust` may change or refuse each transaction, such as with
    /// [`fit_to_level`](crate::fit_to_level).
    pub fn adjusting(
        store: impl KeyValueStore,
        adjust: impl Fn(&mut Transact) -> Result<(), ApiError> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(Adjusted(store, adjust)), None)
    }

    /// The same store, whose writes count for the quota of a team. A handler of a request needs this only if
    /// another team than its caller's is to pay.
    #[must_use]
    pub fn for_team(&self, team: Option<&str>) -> Self {
        Self(self.0.clone(), team.map(TeamName::new))
    }
}
