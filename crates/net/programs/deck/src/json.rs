//! The deck's overview as JSON, for scripts.
//!
//! Invariant: keys are stable, ids of nodes are text, and times and sizes are integers.

use net_types::NodeId;
use serde_json::{Value, json};

use crate::mesh::Mesh;
use crate::model::Model;
use crate::rows::state;

fn id(node: u64) -> String {
    NodeId(node).to_string()
}

/// The lists that the overview fills.
pub fn to_json(model: &Model) -> Value {
    let mesh = &model.mesh;
    let failures = model.failures.iter().map(|failure| {
        json!({ "subject": failure.subject, "problem": failure.text, "command": failure.command })
    });
    json!({
        "status": model.status.name(),
        "frozen": mesh.frozen.as_ref().map(|frozen| {
            json!({ "reason": frozen.reason, "by": frozen.by, "until_ms": frozen.until_ms })
        }),
        "nodes": nodes(mesh),
        "daemons": daemons(model),
        "logs": logs(mesh),
        "failures": failures.collect::<Value>(),
        "actions": actions(mesh),
        "left_out": { "nodes": mesh.more[0], "daemons": mesh.more[1], "logs": mesh.more[2] },
    })
}

fn nodes(mesh: &Mesh) -> Value {
    let nodes = mesh.nodes.iter().map(|node| {
        let activity = node.row.activity.as_ref();
        // The age is a number of its own.
        let (state, _) = state(node.state);
        let peers = node.row.neighbours.iter();
        let peers = peers.map(|(peer, us)| json!({ "node": id(*peer), "round_trip_us": us }));
        json!({
            "node": id(node.id),
            "name": mesh.name(node.id),
            "machine": node.row.machine,
            "state": state.split(' ').next(),
            "silent_ms": node.row.fault.as_ref().map(|_| node.row.age_ms),
            "round_trip_us": node.row.round_trip_us,
            "subnet": node.row.subnet,
            "peers": peers.collect::<Value>(),
            "cpu_ms": node.current().and_then(|activity| activity.usage.cpu_ms),
            "memory_bytes": node.current().and_then(|activity| activity.usage.memory_bytes),
            "daemons": node.daemons,
            "leads": node.leads,
            "disk_bytes": activity.map(|activity| activity.disk_bytes),
            "free_bytes": activity.map(|activity| activity.free_bytes),
        })
    });
    nodes.collect()
}

fn daemons(model: &Model) -> Value {
    let daemons = model.mesh.daemons.iter().map(|daemon| {
        let usage = model.rates.usage(daemon);
        json!({
            "name": daemon.name,
            "state": daemon.phase,
            "node": daemon.host.map(id),
            "moves_to": daemon.target.map(id),
            "inputs": daemon.inputs,
            "output": daemon.output,
            "events_read": daemon.read,
            "events_written": daemon.written,
            "lag": model.rates.lag(daemon),
            "millicores": usage.map(|usage| usage.millicores),
            "reason": daemon.reason,
        })
    });
    daemons.collect()
}

fn logs(mesh: &Mesh) -> Value {
    let logs = mesh.logs.iter().map(|log| {
        json!({
            "name": log.row.name,
            "id": log.row.id,
            "leader": id(log.leader),
            "replicas": log.row.members.iter().map(|member| id(*member)).collect::<Vec<_>>(),
            "replicas_in_contact": log.row.in_contact,
            "next_event": log.row.next,
            "bytes": log.row.bytes,
            "fault": log.row.fault,
        })
    });
    logs.collect()
}

fn actions(mesh: &Mesh) -> Value {
    let actions = mesh.actions.iter().map(|(node, action)| {
        json!({
            "node": id(*node),
            "at_ms": action.at_ms,
            "action": action.what,
            "subject": action.subject,
            "reason": action.reason,
            "attempts": action.attempts,
            "result": action.outcome,
            "error": action.error,
        })
    });
    actions.collect()
}
