//! Lists the reasons of the health verdict, each with its subject and the command that fixes it.

use net_health::{Fault, Verdict};

use crate::mesh::Mesh;
use crate::model::Id;

/// Something that is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    /// What it is about.
    pub(crate) about: Id,
    /// The nodes that have it.
    pub(crate) nodes: Vec<u64>,
    /// Its name.
    pub(crate) subject: String,
    /// What is wrong.
    pub(crate) text: String,
    /// What to type.
    pub(crate) command: String,
}

/// All failures of a mesh, the worst first. `asked` is the node that has given the verdict.
pub(crate) fn failures(
    mesh: &Mesh,
    verdict: &Verdict,
    asked: u64,
    is_cluster: bool,
) -> Vec<Failure> {
    let health = if is_cluster { "cluster" } else { "mesh" };
    let failure = |fault: &Fault| Failure {
        about: about(mesh, fault).unwrap_or(Id::Node(asked)),
        nodes: fault.nodes.clone(),
        subject: verdict.subject(fault),
        text: fault.summary(),
        command: match &*fault.command {
            "" => format!("aspen {health} health"),
            // The first action is to start the member. Its removal needs the advice around it.
            _ if is_cluster && !fault.caused_by.is_empty() => "aspen cluster health".to_owned(),
            command => command.to_owned(),
        },
    };
    let mut all: Vec<Failure> = verdict.folded().faults.iter().map(failure).collect();
    if all.is_empty() && verdict.status != net_health::Status::Healthy {
        let text = "cannot tell: the node is too old for a verdict";
        all.push(failure(&Fault::new(verdict.status, "health", text)));
    }
    all
}

fn about(mesh: &Mesh, fault: &Fault) -> Option<Id> {
    let Some(name) = fault.names.first() else { return fault.nodes.first().copied().map(Id::Node) };
    match &*fault.system {
        "daemons" => Some(Id::Daemon(name.clone())),
        "logs" => {
            mesh.logs.iter().find(|log| log.row.name == *name).map(|it| Id::Log(it.row.id.clone()))
        }
        _ => None,
    }
}
