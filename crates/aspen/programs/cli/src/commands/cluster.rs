//! `cluster`: members, health, backups and recovery. The request that each verb sends.

mod args;
mod backup;
mod change;
mod guard;
mod health;
mod members;
mod one_node;
mod rotation;
mod status;

use std::collections::BTreeSet;

use aspen_api::cluster::{
    AddLearner, AddPeer, ChangeMembership, ClusterMember, ExpungeNode, GetClusterTicket, GetHealth,
    GetMetrics, GetRaftMetrics, InitCluster, PromoteLearner, RemoveLearner, TransferLeader,
    TriggerSnapshot,
};
use aspen_client::Client;
use serde_json::json;

pub(crate) use self::args::ClusterCommand;
use self::change::{DryRun, is_member, votes};
use self::health::{health, metrics};
use self::one_node::ask;
use self::status::{changed, status};
use crate::outcome::{Failure, Outcome};

/// What `expunge` leaves to do.
const KEY_STAYS: &str = "tokens that this node's key signs stay valid. If others may have its disk, find the key with \
                         `aspen-cli token keys` and run `aspen-cli token revoke-key KEY`";

/// Refuses what no cluster could carry out as it was meant.
pub(super) fn check(command: &ClusterCommand) -> Result<(), Failure> {
    let ClusterCommand::ChangeMembership { members, .. } = command else { return Ok(()) };
    let mut seen = BTreeSet::new();
    match members.iter().find(|member| !seen.insert(*member)) {
        Some(member) => Err(Failure::usage(format!("the voter {member} appears twice"))),
        None => Ok(()),
    }
}

pub(super) async fn run(client: &Client, command: ClusterCommand) -> Result<Outcome, Failure> {
    match command {
        ClusterCommand::Init => Ok(changed(&client.send(InitCluster {}).await?)),
        ClusterCommand::Status => {
            let told = members::known_members(client).await?;
            let mut outcome = status(&told);
            let notes = outcome.note.into_iter().chain(members::unwell(client, &told).await);
            let notes: Vec<_> = notes.collect();
            outcome.note = (!notes.is_empty()).then(|| notes.join("\n"));
            Ok(outcome)
        }
        ClusterCommand::Health { of } => {
            let told = ask(client, of.node, GetHealth {}).await?;
            let machine = members::machine(client, told.raft_node_id).await;
            Ok(health(&told, machine.as_deref()))
        }
        ClusterCommand::Metrics { of } => {
            Ok(metrics(&ask(client, of.node, GetRaftMetrics {}).await?))
        }
        ClusterCommand::Prometheus { of } => {
            let text = ask(client, of.node, GetMetrics {}).await?.text;
            Ok(Outcome::new(json!({ "text": text }), text.trim_end()))
        }
        ClusterCommand::Ticket => {
            let ticket = client.send(GetClusterTicket {}).await?.ticket;
            let text = ticket.expose();
            Ok(Outcome::new(json!({ "ticket": text }), text))
        }
        ClusterCommand::RotateSecret { finish: false, .. } => rotation::begin(client).await,
        ClusterCommand::RotateSecret { finish: true, force } => {
            rotation::finish(client, force).await
        }
        ClusterCommand::AddLearner { node_id, addr } => {
            let request = AddLearner { node_id, addr };
            change::make(client, request, |nodes| is_member(nodes, node_id)).await
        }
        ClusterCommand::Promote { learner_id, replace_node, force } => {
            let request = PromoteLearner { learner_id, replace_node, is_force: force };
            let is_replaced =
                |nodes: &[ClusterMember]| replace_node.is_none_or(|old| !votes(nodes, old));
            let is_made = |nodes: &[ClusterMember]| votes(nodes, learner_id) && is_replaced(nodes);
            change::make(client, request, is_made).await
        }
        ClusterCommand::ChangeMembership { members, force, plan } => {
            if !force {
                guard::voters(client, &members).await?;
                let stays =
                    |node: &ClusterMember| !node.is_voter || members.contains(&node.node_id);
                guard::data(client, stays).await?;
            }
            if plan.dry_run {
                return change::with_voters(client, &members).await;
            }
            let wanted = members.clone();
            let is_made = |nodes: &[ClusterMember]| {
                nodes.iter().all(|node| node.is_voter == wanted.contains(&node.node_id))
            };
            change::make(client, ChangeMembership { members }, is_made).await
        }
        ClusterCommand::RemoveLearner { node_id, plan: DryRun { dry_run: true } } => {
            change::without(client, node_id).await
        }
        ClusterCommand::RemoveLearner { node_id, .. } => {
            let is_made = |nodes: &[ClusterMember]| !is_member(nodes, node_id);
            change::make(client, RemoveLearner { node_id }, is_made).await
        }
        ClusterCommand::Expunge { node_id, force, plan } => {
            if !force {
                guard::expunged(client, node_id).await?;
                guard::data(client, |node| node.node_id != node_id).await?;
            }
            if plan.dry_run {
                return change::without(client, node_id).await;
            }
            let is_made = |nodes: &[ClusterMember]| !is_member(nodes, node_id);
            let mut outcome = change::make(client, ExpungeNode { node_id }, is_made).await?;
            let notes: Vec<_> = outcome.note.take().into_iter().chain([KEY_STAYS.into()]).collect();
            Ok(outcome.with_note(notes.join("\n")))
        }
        ClusterCommand::UpdatePeer { node_id, addr, at } => {
            ask(client, at.node, AddPeer { node_id, addr }).await?;
            Ok(Outcome::new(json!({ "status": "success", "node_id": node_id.0 }), "ok"))
        }
        ClusterCommand::TransferLeader { to } => {
            client.send(TransferLeader { target: to }).await?;
            Ok(Outcome::new(json!({ "status": "success" }), "ok"))
        }
        ClusterCommand::Backup { file } => backup::run(client, &file).await,
        ClusterCommand::Snapshot { of } => {
            let index = ask(client, of.node, TriggerSnapshot {}).await?.snapshot_index;
            let json = json!({ "status": "success", "snapshot_index": index });
            let text = match index {
                Some(index) => format!("the newest snapshot holds the log up to {index}"),
                None => "a snapshot is being taken".to_owned(),
            };
            Ok(Outcome::new(json, text))
        }
    }
}
