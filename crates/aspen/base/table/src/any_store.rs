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

macro_rules! forward {
    ($($method:ident($($name:ident: $type:ty),*) -> $reply:ty;)*) => {
        trait Boxed: Send + Sync {
            $(fn $method(&self, $($name: $type),*) -> BoxFuture<'_, Result<$reply, ApiError>>;)*
        }

        impl<S: KeyValueStore> Boxed for S {
            $(fn $method(&self, $($name: $type),*) -> BoxFuture<'_, Result<$reply, ApiError>> {
                Box::pin(KeyValueStore::$method(self, $($name),*))
            })*
        }

        impl KeyValueStore for AnyStore {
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
    transact_once(id: Option<RequestId>, transaction: Transact) -> TransactResult;
    grant_lease(grant: LeaseGrant) -> LeaseGrantResult;
    revoke_lease(revoke: LeaseRevoke) -> LeaseRevokeResult;
    keep_lease_alive(keepalive: LeaseKeepalive) -> LeaseKeepaliveResult;
    lease_time_to_live(of: LeaseTimeToLive) -> LeaseTimeToLiveResult;
    list_leases(list: LeaseList) -> LeaseListResult;
}

impl AnyStore {
    /// Hides the type of a store.
    pub fn new(store: impl KeyValueStore) -> Self {
        Self(Arc::new(store), None)
    }

    /// The same store, whose writes count for the quota of a team. A handler of a request needs this only if
    /// another team than its caller's is to pay.
    #[must_use]
    pub fn for_team(&self, team: Option<&str>) -> Self {
        Self(self.0.clone(), team.map(TeamName::new))
    }
}
