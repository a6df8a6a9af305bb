//! Leases: keys that end with the program that wrote them.
//!
//! Invariant: a lease is renewed until it is revoked or dropped; [`Lease::lost`] returns if it ends before.

use std::time::Duration;

use aspen_api::LeaseId;
use aspen_api::lease::{LeaseGrant, LeaseKeepalive, LeaseRevoke};
use aspen_client::Renewal;
use net_sdk::{Error, ErrorKind};
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::Cluster;

/// A lease that this program renews. Dropping it revokes the lease.
pub struct Lease {
    cluster: Cluster,
    id: LeaseId,
    renewing: AbortHandle,
    lost: watch::Receiver<Option<String>>,
}

impl Cluster {
    /// Grants a lease, and keeps it. If this program dies, the lease ends after `ttl`, in whole seconds.
    #[net_task::boxed]
    pub async fn lease(&self, ttl: Duration) -> Result<Lease, Error> {
        let ttl_seconds = ttl.as_secs_f64().ceil().max(1.0) as u64;
        let asked = Instant::now();
        let granted = self.client().send(LeaseGrant { lease_id: None, ttl_seconds });
        let id = self.answer(granted).await?.lease_id;
        let client = self.client().clone();
        let (tell, lost) = watch::channel(None);
        let renewing = net_task::spawn(async move {
            let renew = |within| {
                let renewed = client.send_within(LeaseKeepalive { lease_id: id }, within);
                async { renewed.await.map(|_| true) }
            };
            let why = Renewal::new(Duration::from_secs(ttl_seconds), asked).keep(renew).await;
            tell.send_replace(Some(why));
        });
        Ok(Lease { cluster: self.clone(), id, renewing: renewing.abort_handle(), lost })
    }
}

impl Lease {
    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Its number, for [`Cluster::set`].
    pub fn id(&self) -> u64 {
        self.id.0
    }

    /// Waits until the lease is lost, and says why. Its keys are deleted then.
    pub fn lost(&self) -> impl Future<Output = Error> + Send + 'static {
        let mut lost = self.lost.clone();
        let id = self.id;
        async move {
            let why = lost.wait_for(Option::is_some).await.ok().and_then(|why| why.clone());
            let why = why.unwrap_or_else(|| "it was revoked".to_owned());
            Error::new(ErrorKind::Conflict, format!("lost the lease {}: {why}", id.0))
                .with_code("LEASE_LOST")
        }
    }

    /// Ends the lease, and deletes its keys.
    #[net_task::boxed]
    pub async fn revoke(&self) -> Result<(), Error> {
        self.renewing.abort();
        let revoked = self.cluster.client().send(LeaseRevoke { lease_id: self.id });
        match self.cluster.answer(revoked).await {
            Err(error) if error.kind == ErrorKind::NotFound => Ok(()),
            revoked => revoked.map(drop),
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.renewing.is_finished() {
            return;
        }
        self.renewing.abort();
        let client = self.cluster.client().clone();
        let lease_id = self.id;
        // If this fails, the lease ends by itself.
        self.cluster.runtime().spawn(async move { client.send(LeaseRevoke { lease_id }).await });
    }
}
