//! The `aspen cluster` subcommands that name an agent. A server carries them out.

use aspen_api::agents::{Agent, GetAgentMetrics};
use aspen_api::cluster::GetTime;
use aspen_client::Client;
use aspen_command::members::{self, agents, servers_and_agents};
use aspen_command::show::shown_time;
use aspen_command::{Failure, Outcome, Session};
use net_commands::Printer;
use serde_json::json;

use super::args::{AnyNode, ClusterCommand, FirstNode};
use super::change::Changer;
use super::rotation;
use super::stolen::REVIEW_MS;

const AFTER_A_THEFT: &str = "the mesh secret is new. The thief can read the files and logs on that disk, but no \
                             keys or secrets. See \"A stolen agent\" in docs/agents.md";

/// The one member that a command names.
fn subject(command: &ClusterCommand) -> Option<&str> {
    match command {
        ClusterCommand::Remove { member, .. }
        | ClusterCommand::Expunge { member, .. }
        | ClusterCommand::Promote { learner: member, .. } => Some(member),
        ClusterCommand::Prometheus { of: AnyNode { node } }
        | ClusterCommand::Metrics { of: AnyNode { node } }
        | ClusterCommand::Snapshot { of: FirstNode { node } }
        | ClusterCommand::Health { node: Some(node), .. }
        | ClusterCommand::TransferLeader { to: node } => node.as_deref(),
        _ => None,
    }
}

/// The agent with a name, and all agents. Fails if no member has the name. If the cluster does not answer, the
/// command for servers is tried, which may need less to work.
async fn find(client: &Client, name: &str) -> Result<Option<(Agent, Vec<Agent>)>, Failure> {
    let Some(all) = agents(client).await.ok().filter(|all| !all.is_empty()) else {
        return Ok(None);
    };
    let Ok(told) = servers_and_agents(client).await else { return Ok(None) };
    let id = members::find(&told, name)?;
    Ok(all.iter().find(|agent| agent.node_id == id).cloned().map(|agent| (agent, all)))
}

/// Runs a command if it names an agent.
pub(super) async fn run(
    session: &Session,
    command: &ClusterCommand,
) -> Result<Option<Outcome>, Failure> {
    let client = session.client()?;
    let Some(name) = subject(command) else { return Ok(None) };
    let Some((agent, all)) = find(client, name).await? else { return Ok(None) };
    let (options, is_stolen) = match command {
        ClusterCommand::Remove { options, theft, .. } => (*options, theft.stolen),
        // An agent returns only with a new invitation.
        ClusterCommand::Expunge { options, .. } => (*options, false),
        ClusterCommand::Prometheus { .. } => {
            let text = client.send(GetAgentMetrics { key: agent.addr.entity_id }).await?.text;
            return Ok(Some(Outcome::new(json!({ "text": text }), text.trim_end())));
        }
        _ => {
            return Err(Failure::usage(format!(
                "{name} is an agent, and has no copy of the store. `aspen cluster health` checks it with all \
                 members. To make it a server, remove it, and join on an empty folder without --agent"
            )));
        }
    };
    let globals = &session.globals;
    let printer = &session.printer();
    let changer = Changer::new(client, printer, globals.verbose > 0, globals.json || globals.quiet);
    let outcome = changer.await?.remove_agent((&all, agent.node_id), (options, is_stolen)).await?;
    if !is_stolen || outcome.json["status"] == "dry_run" {
        return Ok(Some(outcome));
    }
    rotation::replace_secret(client).await.map_err(|failure| {
        let message = format!(
            "{name} is removed, but still knows the mesh secret: {}. Then run `aspen cluster rotate-secret \
             --finish`, and rotate the secret once more",
            failure.message
        );
        Failure { message, ..failure }
    })?;
    Ok(Some(outcome.and_note(AFTER_A_THEFT)))
}

/// Names the agents that the thief of a server may have added. `since_ms` is when the server was last safe.
pub(super) async fn warn_of_recent(
    client: &Client,
    since_ms: Option<u64>,
    printer: &Printer,
) -> Result<(), Failure> {
    let now_ms = client.send(GetTime {}).await?.wall_ms;
    let since_ms = since_ms.unwrap_or(now_ms.saturating_sub(REVIEW_MS));
    let line = |agent: &Agent| {
        format!(
            "\n  node-{}  {}, added {}",
            agent.node_id,
            agent.machine,
            shown_time(agent.added_ms)
        )
    };
    let all = agents(client).await?;
    let lines: String = all.iter().filter(|agent| agent.added_ms >= since_ms).map(line).collect();
    if !lines.is_empty() {
        printer.warn(&format!(
            "these agents have joined lately, and stay. If one is not yours, remove it with --stolen too:{lines}"
        ));
    }
    Ok(())
}
