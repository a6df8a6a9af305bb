//! What is wrong now, and the command that fixes it.
//!
//! Invariant: a node that is away is one failure. Its replicas and daemons are part of that failure.

use net_host::activity::DaemonRow;
use net_types::visible;

use crate::mesh::{Log, Mesh, Node, State};
use crate::model::Id;

/// Something that is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    /// What it is about.
    pub(crate) about: Id,
    /// Its name.
    pub(crate) subject: String,
    /// What is wrong.
    pub(crate) text: String,
    /// What to type.
    pub(crate) command: String,
}

/// A name as a shell reads it.
fn quoted(name: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || matches!(c, '/' | '-' | '_' | '.');
    let name = visible(name);
    match !name.is_empty() && name.chars().all(is_plain) {
        true => name.into_owned(),
        false => format!("'{}'", name.replace('\'', "'\\''")),
    }
}

/// All failures of a mesh, the worst first.
pub(crate) fn failures(mesh: &Mesh, program: &str) -> Vec<Failure> {
    let nodes = mesh.nodes.iter().filter(|node| node.state.is_bad());
    let mut all: Vec<Failure> = nodes.map(|node| of_node(mesh, node, program)).collect();
    let health = match program {
        "net-mesh" => "net-mesh node health    # on that machine",
        _ => "aspen-cli cluster health",
    };
    for node in mesh.nodes.iter().filter(|node| !node.state.is_bad()) {
        for fault in node.row.activity.iter().flat_map(|activity| &activity.faults) {
            // Each replica of a log reports the same, and the leader too.
            if !all.iter().any(|known| known.text == *fault) && !is_of_log(mesh, fault) {
                all.push(Failure {
                    about: Id::Node(node.id),
                    subject: mesh.name(node.id),
                    text: fault.clone(),
                    command: health.to_owned(),
                });
            }
        }
    }
    all.extend(mesh.logs.iter().filter_map(|log| of_log(mesh, log, program)));
    for daemon in mesh.daemons.iter().filter(|it| !it.is_healthy() && !is_moving(mesh, it)) {
        let reason = daemon.reason.as_deref().unwrap_or_default();
        // It has begun to start, which takes a moment.
        if daemon.phase == "starting" && reason.is_empty() {
            continue;
        }
        let colon = if reason.is_empty() { "" } else { ": " };
        let verb = match daemon.phase.as_str() {
            "crash loop" | "failed" => "logs",
            "stopped" => "start",
            _ => "status",
        };
        all.push(Failure {
            about: Id::Daemon(daemon.name.clone()),
            subject: daemon.name.clone(),
            text: format!("{}{colon}{reason}", daemon.phase),
            command: format!("{program} daemon {verb} {}", quoted(&daemon.name)),
        });
    }
    all
}

/// Whether a fault of a node is that of a log, whose leader tells it as well.
fn is_of_log(mesh: &Mesh, fault: &str) -> bool {
    let log = fault.strip_prefix("log ").and_then(|text| text.split_once(": "));
    log.is_some_and(|(name, _)| {
        mesh.logs.iter().any(|log| log.row.name == name && log.row.fault.is_some())
    })
}

/// Whether a daemon is only waiting for another host, because its own is away.
fn is_moving(mesh: &Mesh, daemon: &DaemonRow) -> bool {
    let host = daemon.host.and_then(|host| mesh.node(host));
    daemon.phase == "unreachable" && host.is_some_and(|host| host.state.is_bad())
}

fn of_node(mesh: &Mesh, node: &Node, program: &str) -> Failure {
    let has_replica = |log: &&Log| !log.is_internal() && log.row.members.contains(&node.id);
    let replicas = match mesh.logs.iter().filter(has_replica).count() {
        0 => String::new(),
        1 => ". One log has a replica there".to_owned(),
        count => format!(". {count} logs have a replica there"),
    };
    let is_moving = |daemon: &&DaemonRow| daemon.host == Some(node.id) && is_moving(mesh, daemon);
    let daemons = match mesh.daemons.iter().filter(is_moving).count() {
        0 => String::new(),
        1 => ". One daemon moves to another node".to_owned(),
        count => format!(". {count} daemons move to other nodes"),
    };
    let text = match node.state {
        State::Silent(age_ms) if age_ms > 0 => {
            format!("has not answered for {}", net_console::age(age_ms / 1_000))
        }
        State::Gone => "is gone".to_owned(),
        _ => "does not answer".to_owned(),
    };
    let command = match program {
        "net-mesh" => "net-mesh node start    # on that machine",
        _ => "sudo systemctl restart aspen    # on that machine",
    };
    Failure {
        about: Id::Node(node.id),
        subject: mesh.name(node.id),
        text: format!("{text}{daemons}{replicas}"),
        command: command.to_owned(),
    }
}

fn of_log(mesh: &Mesh, log: &Log, program: &str) -> Option<Failure> {
    let row = &log.row;
    let is_away = |member: &&u64| {
        let state = mesh.node(**member).map_or(State::Gone, |node| node.state);
        !matches!(state, State::Ok | State::Cordoned | State::Outdated)
    };
    let away = row.members.iter().filter(is_away).count() as u64;
    let (all, there) = (row.members.len() as u64, row.in_contact);
    let text = match &row.fault {
        Some(fault) => fault.clone(),
        None if there < row.needed => {
            format!("takes no events: {there} of {all} replicas answer, and {} must", row.needed)
        }
        None if there + away < all => format!("{there} of {all} replicas answer"),
        None => return None,
    };
    Some(Failure {
        about: Id::Log(row.id.clone()),
        subject: row.name.clone(),
        text,
        command: format!("{program} log status {}", quoted(&row.name)),
    })
}
