//! Prints the members of a cluster for `aspen cluster`, with notes on full disks and on upgrades.

use aspen_api::cluster::{ClusterMember, ClusterStateResult, Machine, MembersResult, member_name};
use aspen_command::{Columns, Outcome, Text, columns, members};
use net_commands::Layout;

use super::upgrade::{Versions, progress};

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

pub(super) fn status(told: &MembersResult, versions: &Versions, is_verbose: bool) -> Outcome {
    let mut outcome = table(&told.state, &told.machines, Some(versions), is_verbose);
    let upgrade = progress(told, versions);
    outcome.json["upgrade"] = upgrade.state.into();
    outcome.json["told_by"] = told.told_by.0.into();
    outcome.json["age_ms"] = told.age_ms.into();
    outcome.json["is_removed"] = told.is_removed.into();
    let notes: Vec<_> = count(&told.state)
        .into_iter()
        .chain(members::caveat(told))
        .chain(upgrade.note)
        .chain(outcome.note)
        .collect();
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
    table(state, machines, None, is_verbose)
}

fn table(
    state: &ClusterStateResult,
    machines: &[Machine],
    versions: Option<&Versions>,
    is_verbose: bool,
) -> Outcome {
    let columns: Columns<ClusterMember> = columns!(|it| {
        name "MACHINE": member_name(it.node_id, machines),
        role: role(it),
        version: versions.and_then(|all| all.get(&it.node_id)),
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
    let mut shown = [columns.listed, columns.details].concat();
    shown.retain(|(_, key)| versions.is_some() || *key != "version");
    let text = Text::List(Layout::new(&shown).listing(count - usize::from(versions.is_none())));
    let outcome = Outcome::list(&columns, &state.nodes, "").with("feature_level", state.level.0);
    Outcome { text, note: full_disks(state, machines), ..outcome }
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
              "is_disk_full": false, "machine": "db-1", "name": "db-1", "role": "leader", "version": null },
            { "node_id": 2, "endpoint_id": two, "is_leader": false, "is_voter": false,
              "is_learner": true, "addrs": ["127.0.0.1:1"], "top_level": null,
              "is_disk_full": true, "machine": null, "name": "node-2", "role": "learner", "version": null },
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
            status(
                &MembersResult { state, since, told_by, age_ms, is_removed, machines },
                &Versions::new(),
                false,
            )
            .note
        };
        assert!(!told(0, false).unwrap().contains("knew"));
        assert!(told(14_200, false).unwrap().contains("what db-1 knew 14 s ago"));
        assert!(told(0, true).unwrap().contains("was removed from the cluster"));
    }

    #[test]
    fn status_shows_versions_and_whether_the_way_back_is_open() {
        let with = |builds: [Option<(&str, u32)>; 2]| {
            let builds = [1, 2].into_iter().zip(builds);
            let nodes = builds.clone().map(|(id, build)| ClusterMember {
                top_level: build.map(|(_, top)| Level(top)),
                ..node(id, true, id == 1)
            });
            let state = ClusterStateResult { nodes: nodes.collect(), level: Level(2) };
            let versions = builds.filter_map(|(id, it)| Some((MemberId(id), it?.0.to_owned())));
            let (since, age_ms, is_removed, machines) = Default::default();
            let told_by = MemberId(1);
            let told = MembersResult { state, since, told_by, age_ms, is_removed, machines };
            status(&told, &versions.collect(), false)
        };
        let old = Some(("0.1.0", 2));
        let new = Some(("0.2.0", 3));
        for (builds, state, note) in [
            ([old, old], "none", ""),
            ([old, None], "unknown", ""),
            ([old, Some(("0.1.1", 2))], "rolling", "same formats: the way back is open"),
            ([old, new], "rolling", "the way back is open. It waits for node-1"),
            ([new, None], "rolling", "It waits for node-2"),
            ([new, new], "unfinished", "aspen cluster upgrade finish"),
        ] {
            let outcome = with(builds);
            assert_eq!(outcome.json["upgrade"], state);
            assert_eq!(outcome.note.is_none(), note.is_empty());
            assert!(outcome.note.unwrap_or_default().ends_with(note), "{builds:?}");
        }
        let outcome = with([new, None]);
        let lines = "MACHINE  ROLE    VERSION  ADDRESS\n\
                     node-1   leader  0.2.0    127.0.0.1:1\n\
                     node-2   voter   -        127.0.0.1:1";
        assert_eq!(outcome.text.section(&outcome.json), lines);
    }
}
