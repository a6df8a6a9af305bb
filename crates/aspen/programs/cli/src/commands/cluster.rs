//! `cluster`: members, health, backups and recovery. What can be typed, and the request that each verb sends.

mod backup;
mod change;
mod guard;
mod members;
mod one_node;
mod rotation;

use std::collections::BTreeSet;
use std::path::PathBuf;

use aspen_api::MemberId;
use aspen_api::cluster::{
    AddLearner, AddPeer, ChangeMembership, ClusterMember, ClusterStateResult, ExpungeNode,
    GetClusterTicket, GetHealth, GetMetrics, GetRaftMetrics, HealthCheck, HealthReason,
    HealthResult, InitCluster, Machine, MembersResult, PromoteLearner, RaftMetricsResult,
    RemoveLearner, TransferLeader, TriggerSnapshot,
};
use aspen_client::Client;
use clap::{Args, Subcommand};
use net_console::Table;
use net_types::PeerAddr;
use serde_json::{Value, json};

use self::change::{DryRun, is_member, votes};
use self::one_node::ask;
use crate::outcome::{Failure, Outcome};
use crate::values::parse_addr;

/// What `expunge` leaves to do.
const KEY_STAYS: &str = "tokens that this node's key signs stay valid. If others may have its disk, find the key with \
                         `aspen-cli token keys` and run `aspen-cli token revoke-key KEY`";

/// Chooses the member to ask.
#[derive(Debug, Args)]
pub(crate) struct AnyNode {
    /// Ask this member [default: the first that answers]
    #[arg(long, value_name = "ID")]
    pub(crate) node: Option<MemberId>,
}

/// Chooses the member that runs the operation.
#[derive(Debug, Args)]
pub(crate) struct FirstNode {
    /// Use this member [default: the first one in the ticket]
    #[arg(long, value_name = "ID")]
    pub(crate) node: Option<MemberId>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Create a cluster of one node: the first one in the ticket.
    #[command(after_help = "Example:\n  aspen-cli --ticket cluster-ticket.txt cluster init")]
    Init,
    /// Back up the cluster to a file. Writes continue meanwhile.
    #[command(after_help = "\
Examples:
  aspen-cli cluster backup monday.aspen
  aspen-node --data-dir ./restored --restore monday.aspen    a new cluster from it")]
    Backup {
        /// The file. It must not exist yet.
        file: PathBuf,
    },
    /// List the members and their roles.
    #[command(after_help = "Example:\n  aspen-cli --json cluster status")]
    Status,
    /// Check if a node serves reads and writes. Exit code 1 if it serves no writes.
    #[command(after_help = "\
Examples:
  aspen-cli cluster health
  aspen-cli cluster health --node 2")]
    Health {
        #[command(flatten)]
        of: AnyNode,
    },
    /// Show the Raft state of a node.
    #[command(after_help = "Example:\n  aspen-cli cluster metrics --node 2")]
    Metrics {
        #[command(flatten)]
        of: AnyNode,
    },
    /// Print a node's metrics as Prometheus text.
    #[command(after_help = "Example:\n  aspen-cli cluster prometheus | grep aspen_")]
    Prometheus {
        #[command(flatten)]
        of: AnyNode,
    },
    /// Print a ticket with all members. It is a secret: it gives access to the cluster.
    #[command(after_help = "\
Example:
  (umask 077; aspen-cli cluster ticket > ticket.txt)")]
    Ticket,
    /// Replace the mesh secret, which is in all tickets. Nodes and clients keep working.
    #[command(after_help = "\
Examples:
  aspen-cli cluster rotate-secret               1. members use a new secret, and accept the old one too
  (umask 077; aspen-cli cluster ticket > t)     2. give the new ticket to your clients
  aspen-cli cluster rotate-secret --finish      3. old tickets become invalid

Run these commands on a member, whose own ticket is always current. Daemons keep their keys.")]
    RotateSecret {
        /// Stop accepting the old secret. Clients with old tickets lose their connections
        #[arg(long)]
        finish: bool,
        /// With --finish: exclude members that do not have the new secret yet
        #[arg(long, requires = "finish")]
        force: bool,
    },
    /// Add a node as a learner: it copies the data and does not vote.
    #[command(after_help = "\
Examples:
  aspen-cli cluster add-learner --node-id 2 --addr '{\"id\":\"<64 hex>\",\"addrs\":[{\"Ip\":\"10.0.0.2:7000\"}]}'
  aspen-cli cluster add-learner --node-id 2 --addr <64 hex>@10.0.0.2:7000")]
    AddLearner {
        /// The node's number.
        #[arg(long)]
        node_id: MemberId,
        /// The node's identity and addresses.
        #[arg(long, value_parser = parse_addr)]
        addr: PeerAddr,
    },
    /// Make a learner a voter.
    #[command(after_help = "\
Examples:
  aspen-cli cluster promote 2
  aspen-cli cluster promote 4 --replace-node 2    4 votes instead of 2")]
    Promote {
        /// The learner's number.
        learner_id: MemberId,
        /// Remove this voter in the same step.
        #[arg(long)]
        replace_node: Option<MemberId>,
        /// Skip the checks: the learner has caught up, and the last change was five minutes ago.
        #[arg(long)]
        force: bool,
    },
    /// Set the voters. Voters that are not listed leave the cluster.
    #[command(after_help = "\
Examples:
  aspen-cli cluster change-membership 1 2 3
  aspen-cli cluster change-membership 1 --force    also with fewer than three voters")]
    ChangeMembership {
        /// The numbers of all new voters.
        #[arg(required = true, num_args = 1..=100, value_name = "ID")]
        members: Vec<MemberId>,
        /// Allow fewer than three voters, or too few that answer.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        plan: DryRun,
    },
    /// Remove a learner. It can be added again.
    #[command(after_help = "Example:\n  aspen-cli cluster remove-learner 4")]
    RemoveLearner {
        /// The learner's number.
        node_id: MemberId,
        #[command(flatten)]
        plan: DryRun,
    },
    /// Remove a dead member for good. Its identity can never return.
    #[command(after_help = "\
Examples:
  aspen-cli cluster expunge 3
  aspen-cli cluster expunge 3 --force    also if it lives

Its tokens stay valid. If the machine was stolen, also run `aspen-cli token revoke-key`.")]
    Expunge {
        /// The member's number.
        node_id: MemberId,
        /// Remove it even if it answers.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        plan: DryRun,
    },
    /// Tell one node the new address of another node.
    #[command(after_help = "\
Example:
  aspen-cli cluster update-peer --node-id 2 --addr <64 hex>@10.0.0.2:7000 --node 3")]
    UpdatePeer {
        /// The number of the node that moved.
        #[arg(long)]
        node_id: MemberId,
        /// The node's identity and addresses.
        #[arg(long, value_parser = parse_addr)]
        addr: PeerAddr,
        #[command(flatten)]
        at: FirstNode,
    },
    /// Hand over leadership to another voter.
    #[command(after_help = "Example:\n  aspen-cli cluster transfer-leader --to 3")]
    TransferLeader {
        /// The new leader [default: the leader chooses]
        #[arg(long)]
        to: Option<MemberId>,
    },
    /// Create a snapshot on one node and shorten its log.
    #[command(after_help = "Example:\n  aspen-cli cluster snapshot --node 2")]
    Snapshot {
        #[command(flatten)]
        of: FirstNode,
    },
}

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

fn node_json(node: &ClusterMember) -> Value {
    json!({
        "node_id": node.node_id.0,
        "endpoint_id": node.addr.entity_id.to_string(),
        "is_leader": node.is_leader,
        "is_voter": node.is_voter,
        "is_learner": node.is_learner,
        "addrs": node.addr.addrs.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "top_level": node.top_level.map(|level| level.0),
        "lacks_room": node.lacks_room,
    })
}

fn nodes_text(nodes: &[ClusterMember], machines: &[Machine]) -> String {
    let mut table = Table::new(&["NODE", "MACHINE", "ROLE", "ADDRESS", "IDENTITY"]);
    for node in nodes {
        let role = match (node.is_leader, node.is_voter) {
            (true, _) => "leader",
            (false, true) => "voter",
            (false, false) => "learner",
        };
        let addrs: Vec<_> = node.addr.addrs.iter().map(ToString::to_string).collect();
        let machine = machines.iter().find(|machine| machine.node_id == node.node_id);
        table.row([
            node.node_id.to_string(),
            machine.map_or("-", |machine| &machine.name).to_owned(),
            role.to_owned(),
            addrs.join(","),
            node.addr.entity_id.to_string(),
        ]);
    }
    table.lines(usize::MAX).join("\n")
}

fn status(told: &MembersResult) -> Outcome {
    let mut outcome = listed(&told.state, &told.machines);
    outcome.json["told_by"] = told.told_by.0.into();
    outcome.json["age_ms"] = told.age_ms.into();
    outcome.json["is_removed"] = told.is_removed.into();
    let notes: Vec<_> = members::caveat(told).into_iter().chain(outcome.note).collect();
    Outcome { note: (!notes.is_empty()).then(|| notes.join("\n")), ..outcome }
}

fn listed(state: &ClusterStateResult, machines: &[Machine]) -> Outcome {
    let node = |node: &ClusterMember| {
        let mut json = node_json(node);
        if let Some(machine) = machines.iter().find(|machine| machine.node_id == node.node_id) {
            json["machine"] = machine.name.as_str().into();
        }
        json
    };
    let nodes: Vec<_> = state.nodes.iter().map(node).collect();
    let json = json!({ "nodes": nodes, "feature_level": state.level.0 });
    let notes: Vec<_> = held_back(state).into_iter().chain(without_room(state)).collect();
    let note = (!notes.is_empty()).then(|| notes.join("\n"));
    Outcome { note, ..Outcome::new(json, nodes_text(&state.nodes, machines)) }
}

/// Which members' data disks are almost full.
fn without_room(state: &ClusterStateResult) -> Option<String> {
    let nodes = state.nodes.iter().filter(|node| node.lacks_room);
    let names: Vec<_> = nodes.map(|node| format!("node {}", node.node_id)).collect();
    (!names.is_empty()).then(|| {
        format!(
            "disk almost full: {}. Delete keys or other files, or enlarge the disk",
            names.join(", ")
        )
    })
}

/// Which members keep the feature level from rising to what others understand.
fn held_back(state: &ClusterStateResult) -> Option<String> {
    let wanted = state.nodes.iter().filter_map(|node| node.top_level).max()?;
    if wanted <= state.level {
        return None;
    }
    let holding = state.nodes.iter().filter(|node| node.top_level.is_none_or(|top| top < wanted));
    let holding: Vec<_> = holding
        .map(|node| match node.top_level {
            Some(top) => format!("node {} understands level {top}", node.node_id),
            None => format!("node {} has not reported", node.node_id),
        })
        .collect();
    let level = state.level;
    Some(match holding.is_empty() {
        true => format!("the cluster is at feature level {level} and about to rise to {wanted}"),
        false => format!(
            "the cluster is at feature level {level} and waits for {wanted}: {}",
            holding.join(", ")
        ),
    })
}

fn changed(state: &ClusterStateResult) -> Outcome {
    let mut outcome = listed(state, &[]);
    outcome.json["status"] = "success".into();
    outcome
}

fn health(health: &HealthResult, machine: Option<&str>) -> Outcome {
    let status = health.status.name();
    let json = json!({
        "status": status,
        // The number by which every other command names the node.
        "node_id": health.raft_node_id.0,
        "raft_node_id": health.raft_node_id.0,
        "machine": machine,
        "mesh_node_id": health.node_id.to_string(),
        "endpoint_id": health.entity_id.to_string(),
        "uptime_seconds": health.uptime_seconds,
        "is_initialized": health.is_initialized,
        "is_alive": health.can(HealthCheck::Alive),
        "is_readable": health.can(HealthCheck::Readable),
        "is_writable": health.can(HealthCheck::Writable),
        "membership_node_count": health.membership_node_count,
        "reasons": health.reasons.iter().map(reason_json).collect::<Vec<_>>(),
    });
    let place = match (health.is_initialized, health.membership_node_count) {
        (false, _) => "waits to be added to a cluster".to_owned(),
        (true, 1) => "is a cluster of one node".to_owned(),
        (true, count) => format!("is in a cluster of {count} nodes"),
    };
    let (number, uptime) = (health.raft_node_id, health.uptime_seconds);
    let machine = machine.map(|machine| format!(" ({machine})")).unwrap_or_default();
    let mut text = format!("node {number}{machine} is {status}, {place}, and runs for {uptime} s");
    for health_check in HealthCheck::ALL {
        let is_able = if health.can(*health_check) { "yes" } else { "no" };
        text.push_str(&format!("\n{}\t{is_able}", health_check.name()));
    }
    for reason in &health.reasons {
        let prevented =
            reason.prevents.map(|health_check| format!("not {}: ", health_check.name()));
        text.push_str(&format!("\n  {}{}", prevented.unwrap_or_default(), reason.text));
    }
    let outcome = Outcome::new(json, text);
    match health.can(HealthCheck::Writable) {
        true => outcome,
        false => outcome.negative(),
    }
}

fn reason_json(reason: &HealthReason) -> Value {
    json!({ "prevents": reason.prevents.map(HealthCheck::name), "text": reason.text })
}

fn metrics(metrics: &RaftMetricsResult) -> Outcome {
    let state = metrics.state.name();
    let replication: Vec<_> = metrics
        .replication
        .iter()
        .map(|to| json!({ "node_id": to.node_id.0, "matched_index": to.matched_index }))
        .collect();
    let json = json!({
        "node_id": metrics.node_id.0,
        "state": state,
        "leader": metrics.leader.map(|leader| leader.0),
        "term": metrics.term,
        "last_log_index": metrics.last_log_index,
        "last_applied_index": metrics.last_applied_index,
        "snapshot_index": metrics.snapshot_index,
        "purged_index": metrics.purged_index,
        "replication": replication,
    });
    let index = |index: Option<u64>| index.map_or("-".to_owned(), |index| index.to_string());
    let mut lines = vec![
        format!("node\t{}", metrics.node_id),
        format!("state\t{state}"),
        format!("leader\t{}", index(metrics.leader.map(|leader| leader.0))),
        format!("term\t{}", metrics.term),
        format!("last log\t{}", index(metrics.last_log_index)),
        format!("applied\t{}", index(metrics.last_applied_index)),
        format!("snapshot\t{}", index(metrics.snapshot_index)),
        format!("purged\t{}", index(metrics.purged_index)),
    ];
    lines.extend(
        metrics
            .replication
            .iter()
            .map(|to| format!("follower {}\t{}", to.node_id, index(to.matched_index))),
    );
    Outcome::new(json, lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use aspen_api::cluster::HealthStatus;
    use aspen_api::{Level, MemberId, Revision};
    use net_types::{EntityId, NodeId, PeerAddr};

    use super::*;
    use crate::outcome::{Exit, Text};

    fn node(id: u64, is_voter: bool, is_leader: bool) -> ClusterMember {
        ClusterMember {
            node_id: MemberId(id),
            addr: PeerAddr::direct(EntityId([id as u8; 32]), "127.0.0.1:1".parse().unwrap()),
            is_voter,
            is_learner: !is_voter,
            is_leader,
            top_level: None,
            lacks_room: false,
        }
    }

    #[test]
    fn status_lists_voters_and_learners() {
        let state = ClusterStateResult {
            nodes: vec![
                node(1, true, true),
                ClusterMember { lacks_room: true, ..node(2, false, false) },
            ],
            level: Level(1),
        };
        let machines = [Machine { node_id: MemberId(1), name: "db-1".into() }];
        let outcome = listed(&state, &machines);
        let (one, two) = ("01".repeat(32), "02".repeat(32));
        let expected = json!({ "nodes": [
            { "node_id": 1, "endpoint_id": one, "is_leader": true, "is_voter": true,
              "is_learner": false, "addrs": ["127.0.0.1:1"], "top_level": null,
              "lacks_room": false, "machine": "db-1" },
            { "node_id": 2, "endpoint_id": two, "is_leader": false, "is_voter": false,
              "is_learner": true, "addrs": ["127.0.0.1:1"], "top_level": null,
              "lacks_room": true },
        ], "feature_level": 1 });
        assert_eq!(outcome.json, expected);
        let lines = format!(
            "NODE  MACHINE  ROLE     ADDRESS      IDENTITY\n\
             1     db-1     leader   127.0.0.1:1  {one}\n\
             2     -        learner  127.0.0.1:1  {two}"
        );
        assert_eq!(outcome.text, Text::Lines(lines));
        assert_eq!(changed(&state).json["status"], "success");
        assert!(outcome.note.unwrap().contains("disk almost full: node 2."));
        let told = |age_ms, is_removed| {
            let (state, since, told_by) = (state.clone(), Revision(5), MemberId(1));
            let machines = machines.to_vec();
            status(&MembersResult { state, since, told_by, age_ms, is_removed, machines }).note
        };
        assert!(!told(0, false).unwrap().contains("knew"));
        assert!(told(14_200, false).unwrap().contains("what node 1 knew 14 s ago"));
        assert!(told(0, true).unwrap().contains("was removed from the cluster"));
    }

    #[test]
    fn status_names_who_holds_the_feature_level_back() {
        let with = |tops: [Option<u32>; 2]| {
            let nodes = [(1, tops[0]), (2, tops[1])];
            let nodes = nodes.map(|(id, top)| ClusterMember {
                top_level: top.map(Level),
                ..node(id, true, id == 1)
            });
            held_back(&ClusterStateResult { nodes: nodes.to_vec(), level: Level(1) })
        };
        assert_eq!(with([Some(1), Some(1)]), None);
        assert!(with([Some(2), Some(1)]).unwrap().contains("node 2 understands level 1"));
        assert!(with([Some(2), None]).unwrap().contains("node 2 has not reported"));
        assert!(with([Some(2), Some(3)]).unwrap().contains("node 1 understands level 2"));
    }

    #[test]
    fn a_node_that_serves_no_writes_is_a_negative_outcome() {
        let reason = |prevents| HealthReason { prevents, text: "why".into() };
        let mut result = HealthResult {
            status: HealthStatus::Unhealthy,
            node_id: NodeId(7),
            raft_node_id: MemberId(1),
            entity_id: EntityId([1; 32]),
            uptime_seconds: 9,
            is_initialized: true,
            membership_node_count: 3,
            reasons: vec![reason(Some(HealthCheck::Readable))],
        };
        assert_eq!(health(&result, Some("db")).exit, Exit::Failed);
        let text = "node 1 (db) is unhealthy, is in a cluster of 3 nodes, and runs for 9 s\n\
                    alive\tyes\nreadable\tno\nwritable\tno\n  not readable: why";
        assert_eq!(health(&result, Some("db")).text, Text::Lines(text.to_owned()));
        assert_eq!(
            health(&result, Some("db")).json["reasons"],
            json!([{ "prevents": "readable", "text": "why" }])
        );
        result.reasons = vec![reason(Some(HealthCheck::Writable))];
        assert_eq!(health(&result, Some("db")).exit, Exit::Failed, "reads are served");
        (result.status, result.reasons) = (HealthStatus::Degraded, vec![reason(None)]);
        let outcome = health(&result, Some("db"));
        assert_eq!(outcome.exit, Exit::Done);
        assert_eq!(outcome.json["status"], "degraded");
        assert_eq!(outcome.json["membership_node_count"], 3);
        assert_eq!(
            (&outcome.json["node_id"], &outcome.json["raft_node_id"]),
            (&json!(1), &json!(1))
        );
    }
}
