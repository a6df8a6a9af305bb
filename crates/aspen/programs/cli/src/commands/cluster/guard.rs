//! Changes that need `--force`: leaving a cluster unable to lose a member or to write, and expunging a live
//! member.
//!
//! It guards against slips of the hand, on what this client sees; the cluster itself checks what
//! must hold in any case.

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_api::MemberId;
use aspen_api::cluster::{ClusterMember, Ping};
use aspen_blobs::{ClusterBlobs, Rights};
use aspen_client::Client;
use aspen_logs::{ClusterLogs, Intent};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::members::known_members;
use crate::outcome::{Exit, Failure};

/// Fewest voters of which one can fail.
const SAFE_VOTERS: usize = 3;
/// Members that have a blob, unless its owner has chosen otherwise.
const USUAL_COPIES: usize = 3;
/// Time for a member to give a sign of life.
const SIGN_OF_LIFE: Duration = Duration::from_secs(1);

/// Refuses a set of voters that should not be made by mistake.
pub(super) async fn voters(client: &Client, members: &[MemberId]) -> Result<(), Failure> {
    let nodes = known_members(client).await?.state.nodes;
    // What names a stranger is refused by the cluster, with a reason of its own.
    let is_known = |member: &MemberId| nodes.iter().any(|node| node.node_id == *member);
    if !members.iter().all(is_known) {
        return Ok(());
    }
    let silent = silent(client, nodes.iter().filter(|node| members.contains(&node.node_id))).await;
    match objection(&nodes, members, &silent) {
        None => Ok(()),
        Some(text) => Err(refusal(&text)),
    }
}

/// Refuses to expunge a member that answers: it cannot come back, and its number may be a slip.
pub(super) async fn expunged(client: &Client, member: MemberId) -> Result<(), Failure> {
    let nodes = known_members(client).await?.state.nodes;
    // A stranger and the leader are refused by the cluster, with reasons of its own.
    let found = nodes.iter().find(|node| node.node_id == member && !node.is_leader);
    if found.is_none() || !silent(client, found.into_iter()).await.is_empty() {
        return Ok(());
    }
    Err(refusal(&format!(
        "node {member} answers, and once it is expunged it cannot come back without an empty data \
         folder"
    )))
}

/// Refuses to remove members with which logs or blobs would be lost.
pub(super) async fn data(
    client: &Client,
    stays: impl Fn(&ClusterMember) -> bool,
) -> Result<(), Failure> {
    let nodes = known_members(client).await?.state.nodes;
    let id = |node: &ClusterMember| node.addr.entity_id.node_id().0;
    let left: BTreeSet<u64> = nodes.iter().filter(|node| stays(node)).map(id).collect();
    if left.len() == nodes.len() {
        return Ok(());
    }
    let (blobs, logs) = tokio::join!(blobs(client, &left), logs(client, &left));
    blobs.and(logs)
}

/// Refuses to remove members without which a blob cannot be read, such as a file or the commits of a
/// repository.
async fn blobs(client: &Client, left: &BTreeSet<u64>) -> Result<(), Failure> {
    let opened = ClusterBlobs::open(client, Rights::Manage).await;
    let listed = opened.map_err(|error| unsure("blobs", &error))?.list().await;
    let (blobs, silent) = listed.map_err(|error| unsure("blobs", &error))?;
    // The blobs of silent nodes are not listed, and may return with them.
    let silent_leave = silent.iter().any(|node| !left.contains(&node.0));
    if silent_leave && silent.len() >= USUAL_COPIES {
        return Err(unsure("blobs", &format!("{} members do not answer", silent.len())));
    }
    let mut lost = blobs.iter().filter(|blob| {
        !blob.is_readable_from(|node| left.contains(&node.0))
            && (silent_leave || blob.is_readable_from(|_| true))
    });
    let Some(first) = lost.next() else { return Ok(()) };
    Err(refusal(&format!(
        "{} blobs (files, commits or large values) would be lost with the nodes that leave. Wait until new members have \
         copied them, and remove one node after the other; \"aspen-cli blob show {}\" lists the nodes of one",
        1 + lost.count(),
        first.hash
    )))
}

/// Refuses to remove members that have most replicas of a log: its events would be lost with them.
async fn logs(client: &Client, left: &BTreeSet<u64>) -> Result<(), Failure> {
    let opened = ClusterLogs::open(client, vec![Intent::Operate {}]).await;
    let listed = opened.map_err(|error| unsure("logs", &error))?.list_known().await;
    let (logs, _) = listed.map_err(|error| unsure("logs", &error))?;
    let manifests = logs.iter().map(|log| &log.manifest);
    let lost = manifests.filter(|log| is_lost(&log.members, left)).map(|log| log.name.as_str());
    match lost.collect::<Vec<_>>()[..] {
        [] => Ok(()),
        [first, ref others @ ..] => Err(refusal(&format!(
            "the log {first:?} and {} others have most of their replicas on nodes that would leave. Remove one \
             node after the other; \"aspen-cli log status {first}\" shows when its replicas have moved",
            others.len()
        ))),
    }
}

/// Whether fewer than a majority of the replicas are on nodes that are left.
fn is_lost(replicas: &[u64], left: &BTreeSet<u64>) -> bool {
    2 * replicas.iter().filter(|node| left.contains(node)).count() <= replicas.len()
}

fn unsure(what: &str, why: &dyn std::fmt::Display) -> Failure {
    refusal(&format!("cannot tell whether {what} would be lost ({why})"))
}

pub(super) fn refusal(text: &str) -> Failure {
    Failure {
        exit: Exit::Failed,
        code: "CONFLICT",
        message: format!("not changed: {text}; add --force to do it anyway"),
    }
}

/// The members that give no sign of life here.
async fn silent(
    client: &Client,
    nodes: impl Iterator<Item = &ClusterMember>,
) -> BTreeSet<MemberId> {
    let mut silent = BTreeSet::new();
    let mut asked = JoinSet::new();
    for node in nodes {
        silent.insert(node.node_id);
        let (client, node_id, addr) = (client.clone(), node.node_id, node.addr.clone());
        asked.spawn(async move {
            let answer = timeout(SIGN_OF_LIFE, client.send_to(&addr, Ping {})).await;
            (node_id, answer.is_ok_and(|answer| answer.is_ok()))
        });
    }
    while let Some(answer) = asked.join_next().await {
        if let Ok((node_id, true)) = answer {
            silent.remove(&node_id);
        }
    }
    silent
}

fn objection(
    nodes: &[ClusterMember],
    members: &[MemberId],
    silent: &BTreeSet<MemberId>,
) -> Option<String> {
    let voters = nodes.iter().filter(|node| node.is_voter).count();
    let needed = members.len() / 2 + 1;
    if members.len().saturating_sub(silent.len()) < needed {
        let names: Vec<_> = silent.iter().map(ToString::to_string).collect();
        let (names, count) = (names.join(", "), members.len());
        return Some(format!(
            "{needed} of {count} voters must answer for the cluster to write, and these do not \
             answer here: {names}"
        ));
    }
    if members.len() < SAFE_VOTERS && members.len() < voters {
        return Some(format!(
            "of {voters} voters {} would be left, and with fewer than {SAFE_VOTERS} the loss of one \
             stops the cluster",
            members.len()
        ));
    }
    None
}

#[cfg(test)]
mod tests {
    use net_types::{EntityId, PeerAddr};

    use super::*;

    #[test]
    fn a_log_needs_a_majority_of_its_replicas() {
        let left = BTreeSet::from([1, 2]);
        assert!(!is_lost(&[1, 2, 3], &left) && !is_lost(&[1], &left));
        assert!(is_lost(&[1, 3, 4], &left) && is_lost(&[3], &left) && is_lost(&[1, 3], &left));
    }

    #[test]
    fn a_change_must_leave_three_voters_and_a_majority_that_answers() {
        let node = |id: u64, is_voter| ClusterMember {
            node_id: MemberId(id),
            addr: PeerAddr::direct(EntityId([id as u8; 32]), "127.0.0.1:1".parse().unwrap()),
            is_voter,
            is_learner: !is_voter,
            is_leader: id == 1,
            top_level: None,
            lacks_room: false,
        };
        let judge = |voters: u64, members: &[u64], silent: &[u64]| {
            let nodes: Vec<_> = (1..=5).map(|id| node(id, id <= voters)).collect();
            let ids = |ids: &[u64]| ids.iter().copied().map(MemberId).collect::<Vec<_>>();
            objection(&nodes, &ids(members), &ids(silent).into_iter().collect())
        };
        for (voters, members, silent, expected) in [
            (1, &[1, 2][..], &[][..], None),
            (1, &[1, 2], &[2], Some("2 of 2 voters must answer")),
            (3, &[1, 2, 3, 4, 5], &[4, 5], None),
            (3, &[1, 2, 4], &[4], None),
            (3, &[1, 4, 5], &[4, 5], Some("do not answer here: 4, 5")),
            (5, &[1, 2, 3], &[], None),
            (3, &[1, 2], &[], Some("of 3 voters 2 would be left")),
            (2, &[1], &[], Some("of 2 voters 1 would be left")),
            (2, &[1, 3], &[], None),
        ] {
            let found = judge(voters, members, silent);
            match expected {
                None => assert_eq!(found, None, "{voters} {members:?} {silent:?}"),
                Some(text) => assert!(found.as_ref().unwrap().contains(text), "{found:?}"),
            }
        }
    }
}
