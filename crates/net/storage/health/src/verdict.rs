//! The verdict, and its faults.
//!
//! Both travel with the names of their fields. Nodes ignore fields that they do not know.

use core::cmp::Reverse;
use core::fmt;
use std::collections::BTreeMap;

use net_types::{NodeId, visible};
use serde::{Deserialize, Serialize};

use crate::limits::{MAX_FAULT_NAMES, MAX_FAULTS};
use crate::{Handover, Names};

/// Names that the line of a fault shows.
const SHOWN_NAMES: usize = 3;

/// How bad a fault is, the worst last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    /// Nothing is wrong.
    Healthy,
    /// Everything works, but an operator should look.
    Degraded,
    /// Something could not be checked.
    #[default]
    Unknown,
    /// Something does not work, or data is lost.
    Unhealthy,
}

impl Status {
    /// All of them, the worst last.
    pub const ALL: [Self; 4] = [Self::Healthy, Self::Degraded, Self::Unknown, Self::Unhealthy];

    /// Its word.
    pub fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unknown => "unknown",
            Self::Unhealthy => "unhealthy",
        }
    }
}

/// Something that is wrong.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Fault {
    /// How bad it is.
    pub status: Status,
    /// The part that has it, such as `logs`.
    pub system: String,
    /// Ids of the nodes that have it; none if it is a fault of the whole mesh.
    pub nodes: Vec<u64>,
    /// What is wrong.
    pub text: String,
    /// How many things it affects, if it is about things with names.
    pub count: u64,
    /// The first of their names. Not every caller may see them.
    pub names: Vec<String>,
    /// What to do, unless the text says it.
    pub advice: String,
    /// The command for that, or empty.
    pub command: String,
    /// Whether it stays although the nodes of a question hand their data over.
    pub blocks_handover: bool,
    /// What users call the things that it counts, such as `log`; or empty.
    pub kind: String,
    /// Ids of the nodes whose outage explains it; none if it has another cause.
    pub caused_by: Vec<u64>,
    /// Whether the loss of the majority explains it.
    pub needs_majority: bool,
}

/// A text about `count` things, with the first of their names.
pub(crate) fn with_names(text: &str, count: u64, names: &[String]) -> String {
    let shown = &names[..names.len().min(SHOWN_NAMES)];
    let more = if count > shown.len() as u64 { ", ..." } else { "" };
    if shown.is_empty() { text.to_owned() } else { format!("{text} ({}{more})", shown.join(", ")) }
}

/// A name as a shell reads it.
pub(crate) fn quoted(name: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || matches!(c, '/' | '-' | '_' | '.');
    let name = visible(name);
    if !name.is_empty() && name.chars().all(is_plain) {
        name.into_owned()
    } else {
        format!("'{}'", name.replace('\'', "'\\''"))
    }
}

impl Fault {
    /// A fault whose text says what to do.
    pub fn new(status: Status, system: &str, text: impl Into<String>) -> Self {
        Self { status, system: system.to_owned(), text: text.into(), ..Self::default() }
    }

    /// The same about one named thing, which the command gets as its last argument.
    #[must_use]
    pub fn about(self, name: &str, command: &str) -> Self {
        let command = format!("{command} {}", quoted(name));
        Self { count: 1, names: vec![name.to_owned()], command, ..self }
    }

    /// The text with the first names.
    pub fn summary(&self) -> String {
        with_names(&self.text, self.count, &self.names)
    }
}

/// A node in a verdict.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeHealth {
    /// Its node id.
    pub node: u64,
    /// Its name for people.
    pub name: String,
    /// Whether it answers.
    pub is_up: bool,
    /// Whether it votes in a cluster. No node of a mesh does.
    pub is_voter: bool,
    /// Whether an operator has taken it out of service for a repair.
    pub is_in_maintenance: bool,
    /// Present once it knows that it is being removed.
    pub handover: Option<Handover>,
}

/// The last complete backup of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LastBackup {
    /// The node cannot tell. A mesh records no backups.
    #[default]
    Unknown,
    /// The cluster has recorded none.
    Never,
    /// It began so many milliseconds ago.
    AgeMs(u64),
}

/// How a mesh or a cluster is, or would be without some nodes. The default is "cannot tell".
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Verdict {
    /// The status of the worst fault.
    pub status: Status,
    /// The faults, the worst first.
    pub faults: Vec<Fault>,
    /// The nodes, by id.
    pub nodes: Vec<NodeHealth>,
    /// Whether the copies are still being counted. Ask again for the result.
    pub is_counting: bool,
    /// Milliseconds since they were counted.
    pub age_ms: u64,
    /// The last complete backup.
    pub last_backup: LastBackup,
}

impl Verdict {
    /// Joins equal faults of different nodes, and puts names in place of ids.
    pub fn new(nodes: Vec<NodeHealth>, found: Vec<Fault>, names: &Names) -> Self {
        let mut faults: Vec<Fault> = Vec::new();
        for mut fault in found {
            fault.text = names.apply(&fault.text);
            fault.names.truncate(MAX_FAULT_NAMES);
            let is_same = |known: &&mut Fault| {
                (&known.text, &known.names, &known.command)
                    == (&fault.text, &fault.names, &fault.command)
                    && known.caused_by.is_empty() == fault.caused_by.is_empty()
            };
            match faults.iter_mut().find(is_same) {
                Some(known) => {
                    known.status = known.status.max(fault.status);
                    fault.nodes.retain(|node| !known.nodes.contains(node));
                    known.nodes.extend(fault.nodes);
                    fault.caused_by.retain(|node| !known.caused_by.contains(node));
                    known.caused_by.extend(fault.caused_by);
                }
                None => faults.push(fault),
            }
        }
        let name = |id: &u64| nodes.iter().find(|node| node.node == *id).map(|node| &node.name);
        faults.sort_by_key(|fault| {
            (Reverse(fault.status), fault.nodes.is_empty(), fault.nodes.iter().map(name).min())
        });
        faults.truncate(MAX_FAULTS);
        let status = faults.first().map_or(Status::Healthy, |fault| fault.status);
        Self { status, faults, nodes, ..Self::default() }
    }

    /// How many more machines may fail, whichever they are, while a majority of the voters stays. Members in
    /// maintenance count as failed. `None` for a mesh.
    pub fn machines_may_fail(&self) -> Option<usize> {
        let voters = || self.nodes.iter().filter(|node| node.is_voter);
        voters().next()?;
        let mut machines = BTreeMap::<_, usize>::new();
        for node in voters().filter(|node| node.is_up && !node.is_in_maintenance) {
            // Members that share a machine have names such as `db-1/2`.
            *machines.entry(node.name.split('/').next()).or_default() += 1;
        }
        let mut votes: Vec<usize> = machines.into_values().collect();
        // The machines with the most votes fail first.
        votes.sort_unstable();
        let mut count = 0;
        while votes.pop().is_some() && 2 * votes.iter().sum::<usize>() > voters().count() {
            count += 1;
        }
        Some(count)
    }

    /// How many machines may fail and the age of the last backup, for people. `age` shows seconds. `None` for a
    /// mesh.
    pub fn safety(&self, age: fn(u64) -> String) -> Option<String> {
        let machines = match self.machines_may_fail()? {
            0 => "no machine".to_owned(),
            1 => "1 machine".to_owned(),
            count => format!("{count} machines"),
        };
        let backup = match self.last_backup {
            LastBackup::Unknown => "last backup unknown".to_owned(),
            LastBackup::Never => "no backup yet".to_owned(),
            LastBackup::AgeMs(ms) => format!("last backup {} ago", age(ms / 1_000)),
        };
        Some(format!("{machines} may fail; {backup}"))
    }

    /// The same for a caller that may not see the names of logs, files and daemons.
    #[must_use]
    pub fn without_names(mut self) -> Self {
        for fault in self.faults.iter_mut().filter(|fault| !fault.names.is_empty()) {
            (fault.names, fault.command) = Default::default();
        }
        self
    }

    /// The name of a node.
    pub fn name(&self, node: u64) -> String {
        let known = self.nodes.iter().find(|known| known.node == node);
        known.map_or_else(|| NodeId(node).to_string(), |known| known.name.clone())
    }

    /// Whose fault it is: the names of its nodes, or else its system.
    pub fn subject(&self, fault: &Fault) -> String {
        let mut names: Vec<String> = fault.nodes.iter().map(|node| self.name(*node)).collect();
        names.sort();
        if names.is_empty() { fault.system.clone() } else { names.join(", ") }
    }

    /// Each fault in one line. Commands stand between backquotes.
    pub fn lines(&self) -> Vec<String> {
        let line = |fault: &Fault| {
            let end = match (&*fault.advice, &*fault.command) {
                ("", "") => String::new(),
                (advice, "") => format!(". {advice}"),
                ("", command) => format!(". Run `{command}`"),
                (advice, command) => format!(". {advice}: `{command}`"),
            };
            format!("{}: {}{end}", self.subject(fault), fault.summary()).replace('\n', " ")
        };
        self.faults.iter().map(line).collect()
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_faults_are_one_and_the_worst_decides() {
        let node =
            |node: u64| NodeHealth { node, name: format!("db-{node}"), ..Default::default() };
        let full =
            |node| Fault { nodes: vec![node], ..Fault::new(Status::Degraded, "logs", "full") };
        let crash = Fault::new(Status::Unknown, "daemons", "crash").about("a b", "daemon logs");
        let all = vec![full(2), full(1), crash];
        let verdict = Verdict::new(vec![node(1), node(2)], all, &Names::default());
        assert_eq!(verdict.status, Status::Unknown);
        let lines = ["daemons: crash (a b). Run `daemon logs 'a b'`", "db-1, db-2: full"];
        assert_eq!(verdict.lines(), lines);
        assert_eq!(verdict.without_names().lines()[0], "daemons: crash");
        assert_eq!(Verdict::default().status, Status::Unknown);
    }
}
