//! The `aspen cluster` command: members, health and recovery. Defines the arguments, and the request that each
//! subcommand sends.

mod agents;
mod args;
mod change;
mod health;
mod one_node;
mod rotation;
mod status;
mod stolen;
pub(crate) mod support_bundle;
mod upgrade;
mod verdict;

use std::collections::BTreeSet;

use aspen_api::cluster::{
    AcceptClusterSize, AddPeer, GetClusterTicket, GetHealth, GetMembers, GetMetrics,
    GetRaftMetrics, InitCluster, Machine, TransferLeader, TriggerSnapshot, member_name,
};
use aspen_client::Client;
use aspen_command::members::{self, SIGN_OF_LIFE, find, known_members};
use aspen_command::{Exit, Failure, Outcome, Session};
use aspen_identity::invitations::CreateInvitation;
use aspen_secrets::GetNodeAuthority;
use serde_json::json;
use tokio::time::timeout;

use self::args::{ClusterCommand, UpgradeCommand};
use self::change::Changer;
use self::health::{health, metrics};
use self::one_node::ask;
use self::status::{changed, status};

/// Refuses what no cluster could carry out as it was meant.
fn check(command: &ClusterCommand) -> Result<(), Failure> {
    let ClusterCommand::ChangeMembership { members, .. } = command else { return Ok(()) };
    let mut seen = BTreeSet::new();
    match members.iter().find(|member| !seen.insert(*member)) {
        Some(member) => Err(Failure::usage(format!("the voter {member} appears twice"))),
        None => Ok(()),
    }
}

async fn invite(client: &Client, ttl_seconds: u64, is_for_agent: bool) -> Result<Outcome, Failure> {
    let created = client.send(CreateInvitation { ttl_seconds, is_for_agent }).await?;
    let text = created.text.expose();
    let end = aspen_command::show::shown_time(created.expires_ms);
    let json = json!({ "invitation": text, "expires_ms": created.expires_ms });
    let note = format!(
        "run this on the new machine, with sudo for the Debian package. It works once, until {end}"
    );
    let flag = if is_for_agent { " --agent" } else { "" };
    Ok(Outcome::new(json, format!("aspen join {text}{flag}")).with_note(note))
}

/// The names of the members' machines. They need a token and a cluster, so there may be none.
async fn machines(client: &Client) -> Vec<Machine> {
    let members = timeout(SIGN_OF_LIFE, client.send(GetMembers { asker: None })).await;
    members.ok().and_then(Result::ok).map(|it| it.machines).unwrap_or_default()
}

pub(super) async fn run(session: &Session, command: ClusterCommand) -> Result<Outcome, Failure> {
    check(&command)?;
    let client = session.client()?;
    let printer = &session.printer();
    let globals = &session.globals;
    let is_verbose = globals.verbose > 0;
    let changer =
        async || Changer::new(client, printer, is_verbose, globals.json || globals.quiet).await;
    if let Some(outcome) = agents::run(session, &command).await? {
        return Ok(outcome);
    }
    match command {
        ClusterCommand::Init => Ok(changed(&client.send(InitCluster {}).await?, &[], is_verbose)),
        ClusterCommand::Status => {
            let told = known_members(client).await?;
            let agents = members::agents(client).await?;
            let mut all = told.clone().with_agents(&agents);
            let versions = upgrade::versions(client, &mut all, &agents).await;
            let outcome = status(&all, &versions, is_verbose);
            let outcome = crate::settings::with_differences(outcome, client, &told).await;
            let unwell = members::unwell(client, &told).await;
            Ok(unwell.iter().fold(outcome, |outcome, note| outcome.and_note(note)))
        }
        ClusterCommand::Health { node: None, without } => {
            verdict::health(client, &without, printer).await
        }
        ClusterCommand::Health { node: Some(node), .. } => {
            let told = ask(client, node, GetHealth {}).await?;
            Ok(health(&told, &member_name(told.raft_node_id, &machines(client).await)))
        }
        ClusterCommand::AcceptSize => {
            client.send(AcceptClusterSize {}).await?;
            Ok(Outcome::new(json!({ "status": "success" }), "ok"))
        }
        ClusterCommand::Lost => verdict::lost(client, printer).await,
        ClusterCommand::Metrics { of } => {
            Ok(metrics(&ask(client, of.node, GetRaftMetrics {}).await?, &machines(client).await))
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
        ClusterCommand::AddLearner { node_id, addr } => changer().await?.add(node_id, addr).await,
        ClusterCommand::Promote { learner, replace_node, force } => {
            changer().await?.promote(&learner, replace_node.as_deref(), force).await
        }
        ClusterCommand::ChangeMembership { members, options } => {
            changer().await?.set_voters(&members, options).await
        }
        ClusterCommand::Remove { member, options, theft } if theft.stolen => {
            stolen::remove(client, &member, (theft, options), changer().await?, printer).await
        }
        ClusterCommand::Remove { member, options, .. } => {
            changer().await?.remove(&member, options).await
        }
        ClusterCommand::Expunge { member, options } => {
            changer().await?.expunge(&member, options).await
        }
        ClusterCommand::UpdatePeer { node_id, addr, at } => {
            let node_id = find(&known_members(client).await?, &node_id)?;
            ask(client, at.node, AddPeer { node_id, addr }).await?;
            Ok(Outcome::new(json!({ "status": "success", "node_id": node_id.0 }), "ok"))
        }
        ClusterCommand::TransferLeader { to } => {
            let told = known_members(client).await?;
            let target = to.map(|name| find(&told, &name)).transpose()?;
            let sent = client.send(TransferLeader { target }).await;
            sent.map_err(|error| members::explain(&told, error.into()))?;
            Ok(Outcome::new(json!({ "status": "success" }), "ok"))
        }
        ClusterCommand::Invite { expires_in, agent } => {
            invite(client, expires_in.as_secs(), agent).await
        }
        ClusterCommand::Authority => {
            let none = || {
                Failure::new(
                    Exit::NotFound,
                    "the cluster has no authority: no node has --cluster-tls",
                )
            };
            let pem = client.send(GetNodeAuthority {}).await?.certificate.ok_or_else(none)?;
            Ok(Outcome::new(json!({ "certificate": pem }), pem.trim_end()))
        }
        ClusterCommand::RotateKeys { all: true, recovery_key_file, .. } => {
            stolen::rotate_all(client, recovery_key_file.as_deref(), printer).await
        }
        ClusterCommand::RotateKeys { new_recovery_key: true, yes, .. } => {
            stolen::new_recovery_key(client, yes).await
        }
        ClusterCommand::RotateKeys { keep_seal_key, .. } => {
            rotation::keys(client, keep_seal_key, printer).await
        }
        ClusterCommand::Release => release(client).await,
        ClusterCommand::Upgrade(UpgradeCommand::Finish) => upgrade::finish(client).await,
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

/// `cluster release`.
async fn release(client: &Client) -> Result<Outcome, Failure> {
    let was_quiet = client.send(aspen_backup::ReleaseCluster {}).await?;
    let text = if was_quiet {
        "hooks, schedules, jobs and pipelines run again. Old logins work once the cluster's name leads here"
    } else {
        "the cluster was not quiet"
    };
    Ok(Outcome::new(json!({ "status": "success", "was_quiet": was_quiet }), text))
}
