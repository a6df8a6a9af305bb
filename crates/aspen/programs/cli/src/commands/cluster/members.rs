//! The members, from the node that knows them best, and how far that can be relied on.

use std::time::Duration;

use aspen_api::MemberId;
use aspen_api::cluster::{GetHealth, GetMembers, MembersResult};
use aspen_client::Client;

use crate::outcome::Failure;

/// Time for a member to give a sign of life; less than a whole command's, as it may be gone.
pub(super) const SIGN_OF_LIFE: Duration = Duration::from_secs(5);

/// The members as the leader knows them, or as another member does if the leader does not answer: only
/// the leader hears what every member understands. `is_removed` is that of the node that was asked
/// first.
pub(super) async fn known_members(client: &Client) -> Result<MembersResult, Failure> {
    let told = client.send(GetMembers { asker: None }).await?;
    let leader = told.state.nodes.iter().find(|node| node.is_leader);
    let Some(leader) = leader.filter(|leader| leader.node_id != told.told_by) else {
        return Ok(told);
    };
    let asked = client.send_to(&leader.addr, GetMembers { asker: None });
    match tokio::time::timeout(SIGN_OF_LIFE, asked).await {
        Ok(Ok(of_leader)) => Ok(MembersResult { is_removed: told.is_removed, ..of_leader }),
        Ok(Err(_)) | Err(_) => Ok(told),
    }
}

/// What the machine of a node is called, if a member can tell that soon.
pub(super) async fn machine(client: &Client, node: MemberId) -> Option<String> {
    let asked = client.send(GetMembers { asker: None });
    let told = tokio::time::timeout(Duration::from_secs(1), asked).await.ok()?.ok()?;
    told.machine(node).map(str::to_owned)
}

/// What people must know who act on these members.
pub(super) fn caveat(told: &MembersResult) -> Option<String> {
    let by = told.told_by;
    if told.is_removed {
        return Some(format!(
            "the node that was asked was removed from the cluster; these are the members as node {by} \
             knows them: take a new ticket from one of them"
        ));
    }
    let age = Duration::from_millis(told.age_ms).as_secs();
    (told.age_ms > 0).then(|| {
        format!(
            "no leader confirms this: it is what node {by} knew {age} s ago; \"aspen-cli cluster \
             health\" says why"
        )
    })
}

/// The members' problems, as the reporting node sees them.
pub(super) async fn unwell(client: &Client, told: &MembersResult) -> Option<String> {
    let by = told.state.nodes.iter().find(|node| node.node_id == told.told_by)?;
    let asked = client.send_to(&by.addr, GetHealth {});
    let health = tokio::time::timeout(SIGN_OF_LIFE, asked).await.ok()?.ok()?;
    let reasons: Vec<_> = health.reasons.iter().map(|reason| reason.text.as_str()).collect();
    (!reasons.is_empty()).then(|| reasons.join("\n"))
}
