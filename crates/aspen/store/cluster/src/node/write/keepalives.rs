//! Batches lease keepalives into one log entry, if they arrive close together and their callers have the same
//! rights over keys.
//!
//! Invariant: every waiter gets a reply, even if the first caller has gone.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use aspen_api::lease::{LeaseKeepalive, LeaseKeepaliveResult};
use aspen_api::limits::MAX_KEPT_ALIVE;
use aspen_api::{ApiError, KeySet, LeaseId};
use aspen_kv::limits::MAX_JUDGED_LEASES;
use aspen_kv::{Command, kept_alive};
use net_types::lock;
use tokio::sync::oneshot;

use super::propose::Proposer;
use crate::limits::KEEPALIVE_BATCH_WINDOW;
use crate::node::errors::unknown;

/// A caller that waits, and the lease that it renews.
type Waiting = (LeaseId, oneshot::Sender<Result<LeaseKeepaliveResult, ApiError>>);

/// Renews leases, many with one command.
#[derive(Default)]
pub(crate) struct Keepalives(Mutex<HashMap<Option<KeySet>, Vec<Waiting>>>);

impl Keepalives {
    /// Renews a lease in one batch with other renewals of the same reach.
    pub(crate) async fn renew(
        self: &Arc<Self>,
        proposer: &Arc<Proposer>,
        reach: Option<KeySet>,
        LeaseKeepalive { lease_id }: LeaseKeepalive,
    ) -> Result<LeaseKeepaliveResult, ApiError> {
        let (tx, rx) = oneshot::channel();
        let is_first = {
            let mut all = lock(&self.0);
            let waiting = all.entry(reach.clone()).or_default();
            waiting.push((lease_id, tx));
            waiting.len() == 1
        };
        if is_first {
            let all = self.clone();
            let proposer = proposer.clone();
            proposer.consensus.runtime.clone().spawn(async move {
                tokio::time::sleep(KEEPALIVE_BATCH_WINDOW).await;
                let mut waiting = lock(&all.0).remove(&reach).unwrap_or_default();
                let most = if reach.is_some() { MAX_JUDGED_LEASES } else { MAX_KEPT_ALIVE };
                while !waiting.is_empty() {
                    let rest = waiting.split_off(waiting.len().min(most));
                    renew_all(&proposer, reach.clone(), waiting).await;
                    waiting = rest;
                }
            });
        }
        rx.await.map_err(|_| unknown())?
    }
}

async fn renew_all(proposer: &Arc<Proposer>, reach: Option<KeySet>, waiting: Vec<Waiting>) {
    let leases = waiting.iter().map(|(lease, _)| *lease).collect();
    let reply = proposer.commit_within(Command::KeepAlive { leases }, None, reach, None).await;
    for (at, (lease, answer)) in waiting.into_iter().enumerate() {
        let kept = reply.as_ref().map_err(ApiError::clone);
        // The caller may have given up.
        let _ = answer.send(kept.and_then(|reply| kept_alive(lease, reply, at)));
    }
}
