//! Discards a replica whose log has diverged from the other replicas.
//!
//! Invariant: the node's health report names the discarded files, unless another replica has proved that it has
//! all their events.

use std::sync::Weak;
use std::time::Duration;

use super::files::QuarantineReason;
use super::peers::Peers;
use super::{LogId, ReplicaHandle, Store, run_blocking};
use crate::protocol::Entries;
use crate::routing::Retry;
use crate::seek::last_with_events;

/// Time that the replicas of a recovered log have to answer. The network may have healed only just now.
const ANSWER_TIME: Duration = Duration::from_secs(10);

/// Sets a replica aside, and gets the log again.
pub(super) async fn give_up(store: Weak<Store>, id: LogId, why: QuarantineReason) {
    let found = store.upgrade().and_then(|it| Some((it.get(&id)?, it.shared.peers.clone())));
    let Some((held, peers)) = found else { return };
    // The person who recovered the log could not see this replica, which may have been working all along.
    let why = match held.running() {
        Ok(handle) if why == QuarantineReason::Recovered && is_contained(handle, &peers).await => {
            why
        }
        Ok(_) | Err(_) => QuarantineReason::Diverged,
    };
    let Some(store) = store.upgrade().filter(|store| store.is_current(&held)) else { return };
    if let Err(error) = store.refetch(&held.manifest(), why, "it differs from the others").await {
        tracing::error!(target: "net::logs", %error, "cannot get a log again");
    }
}

/// Whether another member shows that it has the last entry with events of this replica.
async fn is_contained(handle: &ReplicaHandle, peers: &Peers) -> bool {
    let log = handle.log.clone();
    let manifest = handle.manifest();
    let last = match run_blocking(move || last_with_events(&log)).await {
        Ok(Some(last)) => last,
        Ok(None) => return true,
        Err(_) => return false,
    };
    let log_id = manifest.id.clone();
    let from = last.id.index;
    let wanted = Entries { log_id, from, until: from + 1 };
    let mut max_wait = Retry::new(ANSWER_TIME);
    loop {
        let mut has_answer = false;
        // Nodes that are only joining may have no entries yet.
        for member in
            manifest.members().filter(|it| manifest.members.contains(&it.0) && *it != peers.own())
        {
            let Ok(found) = peers.entries(member, &wanted).await else { continue };
            if found
                .entries
                .first()
                .is_some_and(|it| it.term == last.id.term && it.payload == last.payload)
            {
                return true;
            }
            has_answer = true;
        }
        if has_answer || !max_wait.wait().await {
            return false;
        }
    }
}
