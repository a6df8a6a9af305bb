//! Writes the node's log messages about other members: by name, with one line when an outage begins and one
//! when it ends.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aspen_api::MemberId;
use aspen_api::cluster::{ClusterMember, Machine, Ping, member_name, with_member_names};
use net_health::Names;
use tokio::task::JoinSet;

use crate::node::status::ClusterAccess;

/// The default filter of the log. Raft warns at each attempt to reach a member, so those modules are quieter.
pub(crate) const FILTER: &str = "info,openraft=warn,openraft::core::heartbeat=error,openraft::replication=error,\
                                 openraft::engine::handler::replication_handler=error,s3s=off,h2=off";
/// Time between two checks of the members.
const INTERVAL: Duration = Duration::from_secs(1);
/// Failed checks in a row after which a member counts as offline.
const MAX_MISSES: u32 = 2;

/// Follows the members until the node stops.
pub(crate) async fn follow(reach: ClusterAccess) {
    let mut misses = BTreeMap::<MemberId, u32>::new();
    let mut known = (Names::default(), Vec::new());
    loop {
        let (mut members, machines) = reach.agents.with_servers(&reach.node);
        let current = (reach.names(), machines);
        if current != known {
            use_names(current.clone());
            known = current;
        }
        // Only the leader needs a session with each learner and agent.
        let is_leader = reach.node.is_leader();
        members.retain(|it| it.node_id != reach.node.member_id() && (it.is_voter || is_leader));
        misses.retain(|id, _| members.iter().any(|member| member.node_id == *id));
        let silent = silent(&reach, &members).await;
        for member in &members {
            let answers = !silent.contains(&member.node_id);
            let count = misses.entry(member.node_id).or_default();
            let was_offline = *count >= MAX_MISSES;
            *count = if answers { 0 } else { count.saturating_add(1) };
            let name = || member_name(member.node_id, &known.1);
            if *count == MAX_MISSES {
                tracing::warn!("{} has stopped answering. See: aspen cluster health", name());
            } else if answers && was_offline {
                tracing::info!("{} answers again", name());
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// The members that do not answer. A member with a live session is not asked.
async fn silent(reach: &ClusterAccess, members: &[ClusterMember]) -> BTreeSet<MemberId> {
    let peers = reach.mesh.peers();
    let is_live = |member: &ClusterMember| {
        let id = member.addr.entity_id.node_id();
        peers.iter().any(|(peer, session)| *peer == id && !session.is_silent)
    };
    let mut asked = JoinSet::new();
    for member in members.iter().filter(|member| !is_live(member)).cloned() {
        let reach = reach.clone();
        asked.spawn(async move { (!answers(&reach, &member).await).then_some(member.node_id) });
    }
    asked.join_all().await.into_iter().flatten().collect()
}

async fn answers(reach: &ClusterAccess, member: &ClusterMember) -> bool {
    if !member.is_agent() {
        return reach.ask(member, Ping {}).await.is_ok();
    }
    // An agent takes no requests of clients.
    let mesh = &reach.mesh;
    let id = member.addr.entity_id.node_id();
    !mesh.is_silent(id)
        && mesh.while_alive(id, mesh.connect(&member.addr)).await.is_some_and(|it| it.is_ok())
}

/// Has the log show names in place of the node ids and the numbers of members.
fn use_names((names, machines): (Names, Vec<Machine>)) {
    net_console::rewrite_logs(move |field| names.apply(&with_member_names(field, &machines)));
}
