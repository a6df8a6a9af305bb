//! Grants the leases of etcd in the cluster, with the same ids, and renews them while the import runs.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::convert::Infallible;
use std::time::{Duration, Instant};

use aspen_api::lease::{LeaseImport, LeaseKeepalive, LeaseRevoke, LeaseTimeToLive};
use aspen_api::limits::MAX_TIME_TO_LIVE;
use aspen_api::{ApiError, ErrorCode, LeaseId};
use aspen_client::Client;
use aspen_command::Failure;
use futures_util::{StreamExt, TryStreamExt, stream};

use super::limits::{MAX_LEASE_REQUESTS, MAX_RENEWALS};
use super::source::Source;

/// The shortest life in etcd. A lease that has ended since the copied revision gets it too.
const MIN_SECONDS: u64 = 2;
const RENEWAL_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Leases<'c> {
    client: &'c Client,
    /// The life of each lease, and its last renewal.
    kept: RefCell<HashMap<u64, (Duration, Instant)>>,
}

async fn for_each(
    ids: impl IntoIterator<Item = u64>,
    work: impl AsyncFn(u64) -> Result<(), Failure>,
) -> Result<(), Failure> {
    stream::iter(ids).map(Ok).try_for_each_concurrent(MAX_LEASE_REQUESTS, |id| work(id)).await
}

fn unless_ended<T>(result: Result<T, ApiError>) -> Result<Option<T>, Failure> {
    match result {
        Err(error) if error.code == ErrorCode::NotFound => Ok(None),
        result => Ok(Some(result?)),
    }
}

impl<'c> Leases<'c> {
    pub(super) fn new(client: &'c Client) -> Self {
        Self { client, kept: RefCell::default() }
    }

    pub(super) fn ids(&self) -> Vec<u64> {
        self.kept.borrow().keys().copied().collect()
    }

    /// Grants the leases that the cluster lacks.
    pub(super) async fn grant(
        &self,
        source: &Source,
        mut ids: HashSet<u64>,
    ) -> Result<(), Failure> {
        ids.retain(|id| LeaseId(*id).is_valid() && !self.kept.borrow().contains_key(id));
        let grant = async |id| {
            let ttl_seconds =
                source.granted_seconds(id).await?.clamp(MIN_SECONDS, MAX_TIME_TO_LIVE.as_secs());
            let life = (Duration::from_secs(ttl_seconds), Instant::now());
            match self.client.send(LeaseImport { lease_id: LeaseId(id), ttl_seconds }).await {
                // An earlier import has granted it.
                Err(error) if error.code == ErrorCode::Conflict => self.renew(id).await,
                Err(error) => Err(error.into()),
                Ok(_) => {
                    self.kept.borrow_mut().insert(id, life);
                    Ok(())
                }
            }
        };
        for_each(ids, grant).await
    }

    /// Revokes the leases that etcd has ended, so that their holders find out here too. `used` have keys.
    pub(super) async fn revoke_ended(
        &self,
        source: &Source,
        used: &HashSet<u64>,
    ) -> Result<(), Failure> {
        let revoke = async |id| {
            if source.granted_seconds(id).await? > 0 {
                return Ok(());
            }
            self.kept.borrow_mut().remove(&id);
            let lease_id = LeaseId(id);
            // A client, or the import of another prefix, may have attached keys.
            let found =
                self.client.send(LeaseTimeToLive { lease_id, should_include_keys: false }).await;
            if unless_ended(found)?.is_some_and(|lease| lease.key_count == 0) {
                unless_ended(self.client.send(LeaseRevoke { lease_id }).await)?;
            }
            Ok(())
        };
        for_each(self.ids().into_iter().filter(|id| !used.contains(id)), revoke).await
    }

    async fn renew(&self, id: u64) -> Result<(), Failure> {
        let now = Instant::now();
        let renewed =
            unless_ended(self.client.send(LeaseKeepalive { lease_id: LeaseId(id) }).await)?;
        let mut kept = self.kept.borrow_mut();
        match renewed {
            Some(lease) => kept.insert(id, (Duration::from_secs(lease.ttl_seconds), now)),
            None => kept.remove(&id),
        };
        Ok(())
    }

    /// Renews leases of the cluster, now and from now on.
    pub(super) async fn keep(&self, ids: impl IntoIterator<Item = u64>) -> Result<(), Failure> {
        for_each(ids, async |id| self.renew(id).await).await
    }

    /// The leases that have used a quarter of their life, the first to expire first.
    fn due(&self) -> Vec<u64> {
        let now = Instant::now();
        let kept = self.kept.borrow();
        let due = kept.iter().filter(|(_, (life, renewed))| *renewed + *life / 4 <= now);
        let mut due: Vec<_> = due.map(|(id, (life, renewed))| (*renewed + *life, *id)).collect();
        due.sort_unstable();
        due.into_iter().take(MAX_RENEWALS).map(|(_, id)| id).collect()
    }

    pub(super) async fn keep_alive(&self) -> Infallible {
        loop {
            // Failed renewals stay due. If a lease expires, the import notices its missing keys.
            let _ = self.keep(self.due()).await;
            tokio::time::sleep(RENEWAL_PAUSE).await;
        }
    }
}
