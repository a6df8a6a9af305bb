//! The members, from the node that knows them best, and how far that can be relied on.

use std::time::Duration;

use aspen_api::agents::{Agent, ListAgents};
use aspen_api::cluster::{ClusterMember, GetHealth, GetMembers, MembersResult, with_member_names};
use aspen_api::status::{ClusterStatus, GetStatus};
use aspen_api::{ApiError, ErrorCode, MemberId};
use aspen_client::Client;
use net_health::Names;

use crate::Failure;

/// Time for a member to give a sign of life; less than a whole command's, as it may be gone.
pub const SIGN_OF_LIFE: Duration = Duration::from_secs(5);

/// The members as the leader knows them, or as another member does if the leader does not answer: only
/// the leader hears what every member understands. `is_removed` is that of the node that was asked
/// first.
pub async fn known_members(client: &Client) -> Result<MembersResult, Failure> {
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

/// The agents. A cluster of an older version has none.
pub async fn agents(client: &Client) -> Result<Vec<Agent>, ApiError> {
    match client.send(ListAgents {}).await {
        Err(error) if error.code == ErrorCode::Unsupported => Ok(Vec::new()),
        listed => Ok(listed?.agents),
    }
}

/// The servers and the agents, as any server knows them.
pub async fn servers_and_agents(client: &Client) -> Result<MembersResult, ApiError> {
    let (told, agents) = tokio::try_join!(client.send(GetMembers { asker: None }), agents(client))?;
    Ok(told.with_agents(&agents))
}

/// The number of the member with a name. A number stands for itself, since it may be that of a former member.
pub fn find(told: &MembersResult, name: &str) -> Result<MemberId, Failure> {
    let ids = || told.state.nodes.iter().map(|node| node.node_id);
    let number = name.strip_prefix("node-").unwrap_or(name).parse::<MemberId>().ok();
    // A server that shares its machine with an agent has its number in the name, also in a list of servers.
    let is_named = |id: &MemberId| {
        told.name(*id) == name || told.machine(*id).is_some_and(|it| format!("{it}/{id}") == name)
    };
    match (ids().find(is_named), number) {
        (Some(named), Some(number)) if named != number && ids().any(|id| id == number) => {
            Err(Failure::usage(format!(
                "{name} is the machine of one member and the number of another. Write node-{named} or node-{number}"
            )))
        }
        (Some(id), _) | (None, Some(id)) => Ok(id),
        (None, None) => Err(unknown(told, name)),
    }
}

/// The member with a name or a number.
pub fn member<'t>(told: &'t MembersResult, name: &str) -> Result<&'t ClusterMember, Failure> {
    let id = find(told, name)?;
    told.state.nodes.iter().find(|node| node.node_id == id).ok_or_else(|| unknown(told, name))
}

fn unknown(told: &MembersResult, name: &str) -> Failure {
    let ids = || told.state.nodes.iter().map(|node| node.node_id);
    let list =
        |ids: Vec<MemberId>| Vec::from_iter(ids.into_iter().map(|id| told.name(id))).join(", ");
    let on_machine: Vec<MemberId> = ids().filter(|id| told.machine(*id) == Some(name)).collect();
    if on_machine.len() > 1 {
        return Failure::usage(format!(
            "several members run on {name}. Name one: {}",
            list(on_machine)
        ));
    }
    Failure::not_found(format!("{name} is not a member; the members are {}", list(ids().collect())))
}

/// The names of the members, by their node ids.
pub fn names(told: &MembersResult) -> Names {
    let name = |node: &ClusterMember| (node.addr.entity_id.node_id(), told.name(node.node_id));
    Names(told.state.nodes.iter().map(name).collect())
}

/// A failure with the names of members where consensus has written `node` and a number.
pub fn explain(told: &MembersResult, failure: Failure) -> Failure {
    Failure { message: with_member_names(&failure.message, &told.machines), ..failure }
}

/// What people must know who act on these members.
pub fn caveat(told: &MembersResult) -> Option<String> {
    let by = told.name(told.told_by);
    if told.is_removed {
        return Some(format!(
            "the node that was asked was removed from the cluster; these are the members as {by} \
             knows them: take a new ticket from one of them"
        ));
    }
    let age = Duration::from_millis(told.age_ms).as_secs();
    (told.age_ms > 0).then(|| {
        format!(
            "no leader confirms this: it is what {by} knew {age} s ago; \"aspen cluster \
             health\" says why"
        )
    })
}

/// The failure of a command that a member has given access and then refused, although its token is valid.
pub fn lost_access(what: &str, advice: &str) -> Failure {
    let why = "the member no longer knows this client, most likely because it has restarted";
    Failure::not_connected(format!("cannot {what}: {why}. {advice}"))
}

/// The members' problems, as the reporting node sees them.
pub async fn unwell(client: &Client, told: &MembersResult) -> Option<String> {
    let by = told.state.nodes.iter().find(|node| node.node_id == told.told_by)?;
    let asked = client.send_to(&by.addr, GetHealth {});
    let health = tokio::time::timeout(SIGN_OF_LIFE, asked).await.ok()?.ok()?;
    let reasons: Vec<_> = health.reasons.iter().map(|reason| reason.text.as_str()).collect();
    (!reasons.is_empty()).then(|| reasons.join("\n"))
}

/// The HTTP ports of a cluster.
pub struct HttpMembers {
    /// Such as `http://127.0.0.1:7080`. Those with the cluster's names come first.
    pub addresses: Vec<String>,
    /// The names of members that did not answer. Their addresses are unknown.
    pub silent: Vec<String>,
}

/// The members' HTTPS port under the names of their cluster, which outlast them.
async fn lasting_addresses(client: &Client, members: &[String]) -> Option<Vec<String>> {
    let (_, port) =
        members.iter().find_map(|url| url.strip_prefix("https://")?.rsplit_once(':'))?;
    let text = client.send(aspen_api::cluster::GetClusterTicket {}).await.ok()?.ticket;
    let ticket: aspen_api::ClusterTicket = text.expose().parse().ok()?;
    // During a rehearsal, the names lead to the real cluster.
    let names = ticket.identity.filter(|it| !it.is_quiet)?.names;
    let hosts = names.split(' ').filter_map(|name| name.rsplit_once(':'));
    let urls = hosts.map(|(host, _)| format!("https://{host}:{port}"));
    Some(urls.filter(|url| !members.contains(url)).collect())
}

/// Asks a member for the HTTP addresses of all members.
pub async fn http_members(client: &Client) -> Result<HttpMembers, Failure> {
    let status = client.send(GetStatus { has_names: false }).await?;
    let ClusterStatus { members, .. } = serde_json::from_str(&status.json)
        .map_err(|error| Failure::other(format!("cannot read the cluster's status: {error}")))?;
    let pages = members.iter().filter_map(|member| member.page.as_deref());
    let own: Vec<_> = pages.map(|page| page.trim_end_matches('/').to_owned()).collect();
    let addresses = [lasting_addresses(client, &own).await.unwrap_or_default(), own].concat();
    let silent = members.into_iter().filter(|member| !member.is_up).map(|member| member.name);
    Ok(HttpMembers { addresses, silent: silent.collect() })
}

/// The HTTP addresses of the members that answer.
pub async fn addresses(client: &Client) -> Result<Vec<String>, Failure> {
    Ok(http_members(client).await?.addresses)
}
