//! The versions of the members for `aspen cluster status`, and `aspen cluster upgrade finish`.

use std::collections::BTreeMap;

use aspen_api::MemberId;
use aspen_api::agents::Agent;
use aspen_api::cluster::{FinishUpgrade, GetNodeInfo, MembersResult};
use aspen_client::Client;
use aspen_command::members::SIGN_OF_LIFE;
use aspen_command::{Failure, Outcome};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The version of each member's program, where it is known.
pub(super) type Versions = BTreeMap<MemberId, String>;

/// Asks each server for its version, and notes its level in `told`: only a leader knows the levels of others.
/// Agents have told theirs at their last start.
pub(super) async fn versions(
    client: &Client,
    told: &mut MembersResult,
    agents: &[Agent],
) -> Versions {
    let mut questions = JoinSet::new();
    for (index, server) in told.state.nodes.iter().enumerate().filter(|(_, it)| !it.is_agent()) {
        let client = client.clone();
        let addr = server.addr.clone();
        questions.spawn(async move {
            (index, timeout(SIGN_OF_LIFE, client.send_to(&addr, GetNodeInfo {})).await)
        });
    }
    let mut versions: Versions =
        agents.iter().filter_map(|it| Some((it.node_id, it.build.clone()?.version))).collect();
    for (index, answer) in questions.join_all().await {
        if let Ok(Ok(info)) = answer {
            let server = &mut told.state.nodes[index];
            server.top_level = Some(info.top_level);
            versions.insert(server.node_id, info.version);
        }
    }
    versions
}

/// The state of an upgrade.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Progress {
    /// For scripts.
    pub(super) state: &'static str,
    /// For people: whether the way back is open, and what to do next.
    pub(super) note: Option<String>,
}

pub(super) fn progress(told: &MembersResult, versions: &Versions) -> Progress {
    let members = &told.state.nodes;
    let newest = members.iter().filter_map(|it| it.top_level).fold(told.state.level, Ord::max);
    let behind = members.iter().filter(|it| it.top_level.is_none_or(|top| top < newest));
    let behind: Vec<_> = behind.map(|it| told.name(it.node_id)).collect();
    let is_mixed = versions.values().min() != versions.values().max();
    let (state, note) = if newest > told.state.level && behind.is_empty() {
        let note = "all members have the new version, and the way back is open. To close it and turn new \
                    features on: aspen cluster upgrade finish";
        ("unfinished", Some(note.to_owned()))
    } else if newest > told.state.level {
        let names = behind.join(", ");
        (
            "rolling",
            Some(format!("an upgrade has begun, and the way back is open. It waits for {names}")),
        )
    } else if is_mixed {
        let note = "the versions differ, but have the same formats: the way back is open";
        ("rolling", Some(note.to_owned()))
    } else if behind.is_empty() {
        ("none", None)
    } else {
        ("unknown", None)
    };
    Progress { state, note }
}

pub(super) async fn finish(client: &Client) -> Result<Outcome, Failure> {
    let finished = client.send(FinishUpgrade {}).await?;
    let has_changed = finished.level > finished.previous;
    let text = if has_changed {
        "the upgrade is finished: new features are on, and the way back is closed"
    } else {
        "nothing to finish: the cluster uses all features of its members"
    };
    let json = json!({ "status": "success", "has_changed": has_changed, "feature_level": finished.level.0 });
    Ok(Outcome::new(json, text))
}
