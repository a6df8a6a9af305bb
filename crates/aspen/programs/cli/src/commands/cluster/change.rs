//! Changes of the members: shown before they are made if that is asked for, and told as made although the
//! answer was lost.

use std::time::{Duration, Instant};

use aspen_api::cluster::{ClusterMember, ClusterStateResult};
use aspen_api::{ErrorCode, MemberId, Request};
use aspen_client::Client;
use clap::Args;
use tokio::time::{sleep, timeout};

use super::members::known_members;
use super::status::{changed, listed};
use crate::outcome::{Exit, Failure, Outcome};

/// Time for a new leader to finish a change that the last leader began.
const FINISH_TIME: Duration = Duration::from_secs(3);
/// Time between two checks whether it has.
const FINISH_PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct DryRun {
    /// Show the new members without changing anything.
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// Has the leader change the members. `is_made` tells by the members whether the change has been made.
pub(super) async fn make<R: Request<Reply = ClusterStateResult>>(
    client: &Client,
    request: R,
    is_made: impl Fn(&[ClusterMember]) -> bool,
) -> Result<Outcome, Failure> {
    let before = current_members(client).await;
    let error = match client.send(request).await {
        Ok(state) => return Ok(changed(&state)),
        Err(error) => error,
    };
    // A leader can be lost after the change and before its answer. The request then times out, or the next
    // leader refuses its repetition.
    let may_be_made = match error.code {
        ErrorCode::Timeout => true,
        ErrorCode::Conflict | ErrorCode::NotFound => {
            before.as_ref().is_some_and(|before| !is_made(&before.nodes))
        }
        _ => false,
    };
    let roles = |state: &ClusterStateResult| -> Vec<_> {
        state.nodes.iter().map(|node| (node.node_id, node.is_voter)).collect()
    };
    let until = Instant::now() + FINISH_TIME;
    while may_be_made && Instant::now() < until {
        match current_members(client).await {
            Some(now) if is_made(&now.nodes) => {
                return Ok(changed(&now).with_note("the answer was lost, but the change was made"));
            }
            Some(now) if before.as_ref().is_none_or(|before| roles(before) == roles(&now)) => break,
            Some(_) | None => sleep(FINISH_PAUSE).await,
        }
    }
    Err(error.into())
}

/// The members, if a node that is in touch with the leader names them soon.
async fn current_members(client: &Client) -> Option<ClusterStateResult> {
    let told = timeout(FINISH_TIME, known_members(client)).await.ok()?.ok()?;
    (told.age_ms == 0).then_some(told.state)
}

/// Shows the members without one.
pub(super) async fn without(client: &Client, node: MemberId) -> Result<Outcome, Failure> {
    let mut state = known_members(client).await?.state;
    ensure_known(&state, node)?;
    state.nodes.retain(|other| other.node_id != node);
    Ok(planned(&state))
}

/// Shows the members with others as voters.
pub(super) async fn with_voters(client: &Client, voters: &[MemberId]) -> Result<Outcome, Failure> {
    let mut state = known_members(client).await?.state;
    voters.iter().try_for_each(|voter| ensure_known(&state, *voter))?;
    state.nodes.retain(|node| node.is_learner || voters.contains(&node.node_id));
    for node in &mut state.nodes {
        node.is_voter = voters.contains(&node.node_id);
        node.is_learner = !node.is_voter;
    }
    Ok(planned(&state))
}

fn ensure_known(state: &ClusterStateResult, node: MemberId) -> Result<(), Failure> {
    match is_member(&state.nodes, node) {
        true => Ok(()),
        false => {
            let message = format!("node {node} is not a member");
            Err(Failure { exit: Exit::NotFound, code: "NOT_FOUND", message })
        }
    }
}

fn planned(state: &ClusterStateResult) -> Outcome {
    let mut outcome = listed(state, &[]);
    outcome.json["status"] = "dry_run".into();
    outcome.with_note("nothing was changed; these would be the members")
}

/// Whether a node is a member.
pub(super) fn is_member(nodes: &[ClusterMember], node: MemberId) -> bool {
    nodes.iter().any(|known| known.node_id == node)
}

/// Whether a node votes.
pub(super) fn votes(nodes: &[ClusterMember], node: MemberId) -> bool {
    nodes.iter().any(|known| known.node_id == node && known.is_voter)
}
