//! Formats commands and audit entries for people. Escape the text before it reaches a terminal.

use std::time::Duration;

use net_node::NodeId;

use crate::{Applied, Author, Command, Order, Remaining, Verdict};

/// How a text names nodes. By default it uses their ids.
pub trait NodeNames {
    /// A node's name.
    fn name_of(&self, node: NodeId) -> String {
        node.to_string()
    }

    /// The same within a sentence.
    fn title(&self, node: NodeId) -> String {
        format!("node {node}")
    }

    /// A text with names instead of ids.
    fn renamed(&self, text: &str) -> String {
        text.to_owned()
    }
}

/// Names nodes by their ids.
pub struct PlainIds;

impl NodeNames for PlainIds {}

/// A line of the audit.
pub struct AuditDescription {
    /// When, Unix milliseconds.
    pub at_ms: u64,
    /// Who; empty if that is not known.
    pub by: String,
    /// What.
    pub what: String,
    /// `begun`, `waiting`, `refused`, `done` or `failed`.
    pub effect: &'static str,
}

impl AuditDescription {
    /// An entry in words, which end with the reason if it was refused.
    pub fn with_reason(entry: &Applied, names: &dyn NodeNames) -> Self {
        let (mut deed, reason) = describe(entry, names);
        deed.what.extend(reason.map(|reason| format!(": {reason}")));
        deed
    }
}

fn minutes(ms: u64) -> String {
    humantime::format_duration(Duration::from_secs(ms / 1_000)).to_string()
}

/// Work that is left, each part with its reason.
pub fn listed(remaining: &[Remaining]) -> String {
    let lines = remaining.iter().map(|left| format!("{}: {}", left.what, left.why));
    lines.collect::<Vec<_>>().join("; ")
}

/// A command in words that follow "wants to". Text that its author has chosen is in quotes.
pub fn words(command: &Command, names: &dyn NodeNames) -> String {
    let node = |id: &u64| names.title(NodeId(*id));
    match command {
        Command::AddOperator { name, key } => {
            format!("add the operator {name:?} with the key {key}")
        }
        Command::RemoveOperator { name } => format!("remove the operator {name:?}"),
        Command::LoseOperator { name } => {
            format!("remove the operator {name:?} after 24h, because the key is lost")
        }
        Command::KeepOperator { name } => format!("cancel the removal of the operator {name:?}"),
        Command::Cordon { node: id } => format!("cordon {}", node(id)),
        Command::Uncordon { node: id } => format!("uncordon {}", node(id)),
        Command::EnterMaintenance { node: id, for_ms, .. } => {
            format!("ask to begin a maintenance of {} for {}", node(id), minutes(*for_ms))
        }
        Command::ForceMaintenance { node: id, for_ms, .. } => {
            format!("begin a maintenance of {} for {}, without a check", node(id), minutes(*for_ms))
        }
        Command::Answer { objections, .. } if objections.is_empty() => {
            "agree to its maintenance".to_owned()
        }
        Command::Answer { objections, .. } => {
            let reasons: Vec<_> = objections.iter().map(|it| names.renamed(&it.why)).collect();
            format!("decline its maintenance: {}", reasons.join("; "))
        }
        Command::ExitMaintenance { node: id } => format!("end the maintenance of {}", node(id)),
        Command::Freeze { reason, ttl_ms } => {
            format!("freeze the mesh for {}: {reason:?}", minutes(*ttl_ms))
        }
        Command::Thaw {} => "thaw the mesh".to_owned(),
        Command::Order { order } => order_words(order, names),
        Command::Outcome { order, failures, .. } if failures.is_empty() => {
            format!("finish the command to {}", order_words(order, names))
        }
        Command::Outcome { order, failures, .. } => {
            format!(
                "report a failure to {}: {}",
                order_words(order, names),
                names.renamed(&listed(failures))
            )
        }
        Command::Sign { .. } => "sign a command".to_owned(),
        Command::Drained { remaining } if remaining.is_empty() => {
            "report that it is empty for its maintenance".to_owned()
        }
        Command::Drained { remaining } => {
            let left = remaining.iter().map(|left| format!("{} ({})", left.what, left.why));
            format!("report what could not leave: {}", left.collect::<Vec<_>>().join(", "))
        }
        Command::Note { by, text } => {
            let id = NodeId(*by);
            let by = names.name_of(id);
            // Most commands are nodes for a moment, and have no name.
            if by == id.to_string() {
                names.renamed(text)
            } else {
                format!("{}, for {by}", names.renamed(text))
            }
        }
    }
}

fn order_words(order: &Order, names: &dyn NodeNames) -> String {
    let title = |id: &u64| names.title(NodeId(*id));
    match order {
        Order::RestartDaemons { node } => format!("restart all daemons of {}", title(node)),
        Order::ClearAvoidList { node } => format!("take {} off the avoid lists", title(node)),
        Order::DropReplicas { node, logs } if logs.trim().is_empty() => {
            format!("move all replicas off {}", title(node))
        }
        Order::DropReplicas { node, logs } => {
            format!("move the replicas of {logs:?} off {}", title(node))
        }
        Order::InvalidatePlacement { node } => {
            format!("place the daemons of {} again", title(node))
        }
        Order::FlushAvoidLists {} => "empty all avoid lists".to_owned(),
        Order::ForceEvictReplica { node, log } => {
            format!("evict the replica of {log:?} from {}", title(node))
        }
        Order::ForceRestartDaemon { daemon } => format!("restart the daemon {daemon:?} by force"),
        Order::ForceCutover { daemon, to } => {
            format!("force the daemon {daemon:?} over to {}", title(to))
        }
        Order::KillMigration { daemon, to } => {
            format!("end the move of the daemon {daemon:?} to {}", title(to))
        }
    }
}

/// An entry in words, and why it was refused.
pub fn describe(entry: &Applied, names: &dyn NodeNames) -> (AuditDescription, Option<String>) {
    let by = match &entry.by {
        by if entry.holder.is_some() => by.with_holder(entry.holder.as_deref()),
        Author::Operator(name) => name.clone(),
        Author::Node(node) => names.title(*node),
        Author::Unknown => "(unknown)".to_owned(),
    };
    let what = match &entry.completes {
        Some((first, command)) => format!("sign what {first} began: {}", words(command, names)),
        None => words(&entry.command, names),
    };
    let (effect, reason) = match &entry.verdict {
        Verdict::Done if matches!(&entry.command, Command::Outcome { failures, .. } if !failures.is_empty()) => {
            ("failed", None)
        }
        Verdict::Done => ("done", None),
        Verdict::Waiting => ("waiting", None),
        Verdict::Refused(refusal) => ("refused", Some(refusal.to_string())),
    };
    (AuditDescription { at_ms: entry.at.0, by, what, effect }, reason)
}
