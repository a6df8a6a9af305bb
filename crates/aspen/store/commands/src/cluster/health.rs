//! Prints the health and the Raft state of one node, for `aspen cluster`.

use aspen_api::cluster::{
    HealthCheck, HealthReason, HealthResult, Machine, RaftMetricsResult, ReplicationProgress,
    member_name,
};
use aspen_command::{Columns, Outcome, columns};
use net_commands::shown;
use serde_json::{Value, json};

pub(super) fn health(health: &HealthResult, machine: &str) -> Outcome {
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
    let location = match (health.is_initialized, health.membership_node_count) {
        (false, _) => "waits to be added to a cluster".to_owned(),
        (true, 1) => "is a cluster of one node".to_owned(),
        (true, count) => format!("is in a cluster of {count} nodes"),
    };
    let uptime = health.uptime_seconds;
    let mut text = format!("{machine} is {status}, {location}, and runs for {uptime} s");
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
    if health.can(HealthCheck::Writable) { outcome } else { outcome.negative() }
}

fn reason_json(reason: &HealthReason) -> Value {
    json!({ "prevents": reason.prevents.map(HealthCheck::name), "text": reason.text })
}

pub(super) fn metrics(metrics: &RaftMetricsResult, machines: &[Machine]) -> Outcome {
    let name = |id| member_name(id, machines);
    let follower = |to: &ReplicationProgress| {
        format!("{} at {}", name(to.node_id), shown("", &json!(to.matched_index)))
    };
    let columns: Columns<RaftMetricsResult> = columns!(|it| {
        state: it.state.name(),
        name: name(it.node_id),
        leader_name: it.leader.map(name),
        term: it.term,
        last_log_index: it.last_log_index,
        last_applied_index: it.last_applied_index,
        snapshot_index: it.snapshot_index,
        purged_index: it.purged_index,
        followers: it.replication.iter().map(follower).reduce(|all, next| format!("{all}, {next}")),
    });
    let progress = |to: &ReplicationProgress| json!({ "node_id": to.node_id.0, "matched_index": to.matched_index });
    Outcome::record(&columns, metrics)
        .with("node_id", metrics.node_id.0)
        .with("leader", metrics.leader.map(|leader| leader.0))
        .with("replication", metrics.replication.iter().map(progress).collect::<Value>())
}

#[cfg(test)]
mod tests {
    use aspen_api::MemberId;
    use aspen_api::cluster::HealthStatus;
    use aspen_command::{Exit, Text};
    use net_types::{EntityId, NodeId};

    use super::*;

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
        assert_eq!(health(&result, "db").exit, Exit::Failed);
        let text = "db is unhealthy, is in a cluster of 3 nodes, and runs for 9 s\n\
                    alive\tyes\nreadable\tno\nwritable\tno\n  not readable: why";
        assert_eq!(health(&result, "db").text, Text::Lines(text.to_owned()));
        assert_eq!(
            health(&result, "db").json["reasons"],
            json!([{ "prevents": "readable", "text": "why" }])
        );
        result.reasons = vec![reason(Some(HealthCheck::Writable))];
        assert_eq!(health(&result, "db").exit, Exit::Failed, "reads are served");
        (result.status, result.reasons) = (HealthStatus::Degraded, vec![reason(None)]);
        let outcome = health(&result, "db");
        assert_eq!(outcome.exit, Exit::Done);
        assert_eq!(outcome.json["status"], "degraded");
        assert_eq!(outcome.json["membership_node_count"], 3);
        assert_eq!(
            (&outcome.json["node_id"], &outcome.json["raft_node_id"]),
            (&json!(1), &json!(1))
        );
    }
}
