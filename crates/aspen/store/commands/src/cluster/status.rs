//! Prints the members of a cluster for `aspen cluster`, with notes on full disks and on the feature level.

use aspen_api::cluster::{ClusterMember, ClusterStateResult, Machine, MembersResult, member_name};
use aspen_command::{Columns, Outcome, Text, columns, members};

/// The columns that `--verbose` adds to the table.
const VERBOSE_COLUMNS: usize = 2;

fn role(node: &ClusterMember) -> &'static str {
    match (node.is_leader, node.is_voter) {
        (true, _) => "leader",
        (false, true) => "voter",
        (false, false) if node.is_agent() => "agent",
        (false, false) => "learner",
    }
}

pub(super) fn status(told: &MembersResult, is_verbose: bool) -> Outcome {
    let mut outcome = listed(&told.state, &told.machines, is_verbose);
    outcome.json["told_by"] = told.told_by.0.into();
    outcome.json["age_ms"] = told.age_ms.into();
    outcome.json["is_removed"] = told.is_removed.into();
    let notes: Vec<_> =
        count(&told.state).into_iter().chain(members::caveat(told)).chain(outcome.note).collect();
    Outcome { note: (!notes.is_empty()).then(|| notes.join("\n")), ..outcome }
}

/// Such as `3 servers, 27 agents`, if there are agents.
fn count(state: &ClusterStateResult) -> Option<String> {
    let agents = state.nodes.iter().filter(|node| node.is_agent()).count();
    let counted = |count, word| format!("{count} {word}{}", if count == 1 { "" } else { "s" });
    let servers = counted(state.nodes.len() - agents, "server");
    (agents > 0).then(|| format!("{servers}, {}", counted(agents, "agent")))
}

pub(super) fn listed(
    state: &ClusterStateResult,
    machines: &[Machine],
    is_verbose: bool,
) -> Outcome {
    let columns: Columns<ClusterMember> = columns!(|it| {
        name "MACHINE": member_name(it.node_id, machines),
        role: role(it),
        addrs "ADDRESS": it.addr.addrs.iter().map(ToString::to_string).collect::<Vec<_>>();
        node_id: it.node_id.0,
        endpoint_id: it.addr.entity_id.to_string(),
        machine: machines.iter().find(|machine| machine.node_id == it.node_id).map(|found| &found.name),
        is_leader: it.is_leader,
        is_voter: it.is_voter,
        is_learner: it.is_learner,
        top_level: it.top_level.map(|level| level.0),
        is_disk_full: it.is_disk_full,
    });
    let count = columns.listed.len() + if is_verbose { VERBOSE_COLUMNS } else { 0 };
    let text = Text::List(columns.layout().listing(count));
    let outcome = Outcome::list(&columns, &state.nodes, "").with("feature_level", state.level.0);
    let notes: Vec<_> =
        held_back(state, machines).into_iter().chain(full_disks(state, machines)).collect();
    let note = (!notes.is_empty()).then(|| notes.join("\n"));
    Outcome { text, note, ..outcome }
}

/// Which members' data disks are almost full.
fn full_disks(state: &ClusterStateResult, machines: &[Machine]) -> Option<String> {
    let nodes = state.nodes.iter().filter(|node| node.is_disk_full);
    let names: Vec<_> = nodes.map(|node| member_name(node.node_id, machines)).collect();
    (!names.is_empty()).then(|| {
        format!(
            "disk almost full: {}. Delete keys or other files, or enlarge the disk",
            names.join(", ")
        )
    })
}

/// Which members keep the feature level from rising to what others understand.
fn held_back(state: &ClusterStateResult, machines: &[Machine]) -> Option<String> {
    let wanted = state.nodes.iter().filter_map(|node| node.top_level).max()?;
    if wanted <= state.level {
        return None;
    }
    let servers = state.nodes.iter().filter(|node| !node.is_agent());
    let holding = servers.filter(|node| node.top_level.is_none_or(|top| top < wanted));
    let holding: Vec<_> = holding
        .map(|node| match node.top_level {
            Some(top) => format!("{} understands level {top}", member_name(node.node_id, machines)),
            None => format!("{} has not reported", member_name(node.node_id, machines)),
        })
        .collect();
    let level = state.level;
    Some(if holding.is_empty() {
        format!("the cluster is at feature level {level} and about to rise to {wanted}")
    } else {
        format!(
            "the cluster is at feature level {level} and waits for {wanted}: {}",
            holding.join(", ")
        )
    })
}

pub(super) fn changed(
    state: &ClusterStateResult,
    machines: &[Machine],
    is_verbose: bool,
) -> Outcome {
    let mut outcome = listed(state, machines, is_verbose);
    outcome.json["status"] = "success".into();
    outcome
}

#[cfg(test)]
mod tests {
    use aspen_api::{Level, MemberId, Revision};
    use net_types::{EntityId, PeerAddr};
    use serde_json::json;

    use super::*;

    fn node(id: u64, is_voter: bool, is_leader: bool) -> ClusterMember {
        ClusterMember {
            node_id: MemberId(id),
            addr: PeerAddr::direct(EntityId([id as u8; 32]), "127.0.0.1:1".parse().unwrap()),
            is_voter,
            is_learner: !is_voter,
            is_leader,
            top_level: None,
            is_disk_full: false,
        }
    }

    #[test]
    fn status_lists_voters_and_learners() {
        let state = ClusterStateResult {
            nodes: vec![
                node(1, true, true),
                ClusterMember { is_disk_full: true, ..node(2, false, false) },
            ],
            level: Level(1),
        };
        let machines = [Machine { node_id: MemberId(1), name: "db-1".into() }];
        let outcome = listed(&state, &machines, true);
        let one = "01".repeat(32);
        let two = "02".repeat(32);
        let expected = json!({ "count": 2, "items": [
            { "node_id": 1, "endpoint_id": one, "is_leader": true, "is_voter": true,
              "is_learner": false, "addrs": ["127.0.0.1:1"], "top_level": null,
              "is_disk_full": false, "machine": "db-1", "name": "db-1", "role": "leader" },
            { "node_id": 2, "endpoint_id": two, "is_leader": false, "is_voter": false,
              "is_learner": true, "addrs": ["127.0.0.1:1"], "top_level": null,
              "is_disk_full": true, "machine": null, "name": "node-2", "role": "learner" },
        ], "feature_level": 1 });
        assert_eq!(outcome.json, expected);
        let lines = format!(
            "MACHINE  ROLE     ADDRESS      NODE ID  ENDPOINT ID\n\
             db-1     leader   127.0.0.1:1        1  {one}\n\
             node-2   learner  127.0.0.1:1        2  {two}"
        );
        assert_eq!(outcome.text.section(&outcome.json), lines);
        assert_eq!(changed(&state, &[], false).json["status"], "success");
        assert!(outcome.note.unwrap().contains("disk almost full: node-2."));
        let told = |age_ms, is_removed| {
            let state = state.clone();
            let since = Revision(5);
            let told_by = MemberId(1);
            let machines = machines.to_vec();
            status(&MembersResult { state, since, told_by, age_ms, is_removed, machines }, false)
                .note
        };
        assert!(!told(0, false).unwrap().contains("knew"));
        assert!(told(14_200, false).unwrap().contains("what db-1 knew 14 s ago"));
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
            held_back(&ClusterStateResult { nodes: nodes.to_vec(), level: Level(1) }, &[])
        };
        assert_eq!(with([Some(1), Some(1)]), None);
        assert!(with([Some(2), Some(1)]).unwrap().contains("node-2 understands level 1"));
        assert!(with([Some(2), None]).unwrap().contains("node-2 has not reported"));
        assert!(with([Some(2), Some(3)]).unwrap().contains("node-1 understands level 2"));
    }
}
