//! Refreshes the client's list of members, so that it still works after all members in its ticket are replaced.

use std::sync::{Arc, Weak};
use std::time::Duration;

use aspen_api::cluster::GetMembers;
use tokio::sync::Notify;

use crate::requests::Requests;

/// Shortest time between two questions about the members: a request that had to be repeated calls for
/// one.
const MIN_PAUSE: Duration = Duration::from_millis(500);
/// Maximum time between two questions about the members. At least one known member must remain after this time.
/// One question is about as much as the heartbeats of a session meanwhile.
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// Time for an answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Asks for the members now and then while the client lives.
pub(crate) async fn follow_members(client: Weak<Requests>, doubt: Arc<Notify>) {
    loop {
        tokio::time::sleep(MIN_PAUSE).await;
        // Whether there was a doubt or time has passed, it is time to ask.
        let _ = tokio::time::timeout(MAX_PAUSE - MIN_PAUSE, doubt.notified()).await;
        let Some(requests) = client.upgrade() else { return };
        ask(requests).await;
    }
}

async fn ask(client: Arc<Requests>) {
    match client.send(GetMembers { asker: None }, ANSWER_TIMEOUT).await {
        Ok(told) => client.routing.follow(told),
        Err(error) => tracing::debug!(%error, "the members are unknown"),
    }
}
