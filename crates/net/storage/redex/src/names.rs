//! The name list: a map from the name of each log to its id and replicas. It is folded from the log
//! `sys/names`.
//!
//! Invariants:
//! - A name belongs to the first log that was listed with it, until that log is removed.
//! - Nodes that have read the same number of events have the same list.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use net_types::UnixMillis;
use serde::{Deserialize, Serialize};

use crate::Manifest;

/// The log that has the list.
pub const NAMES: &str = "sys/names";

/// A log in the list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: String,
    /// Node ids of its replicas, where a search for it begins.
    pub members: Vec<u64>,
    /// How new `members` is; the greater is newer.
    #[serde(default)]
    pub epoch: [u64; 3],
    /// What the log is, so that its replicas can be created even if its creator fails. Absent once the log has
    /// begun: empty replicas would then replace its events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest: Option<Box<Manifest>>,
    /// What people have asked for since it was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<ReplicaPolicy>,
}

/// Where people want the replicas of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaPolicy {
    /// Counts the policy changes for the log; the greater is newer.
    pub version: u64,
    /// The number of replicas, in place of that of the manifest.
    pub replicas: Option<usize>,
    /// Node ids of the replicas, while these nodes take the log and it has so many. Empty if any will do.
    pub nodes: Vec<u64>,
    /// Nodes that are to have no replica for a while.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub evictions: Vec<Eviction>,
    /// The limits that replace those of the manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
}

/// New limits for the events that a log keeps. `None` leaves a limit as it is, and 0 removes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// The number of events.
    pub events: Option<u64>,
    /// Their bytes.
    pub bytes: Option<u64>,
    /// Their age, in milliseconds.
    pub age_ms: Option<u64>,
    /// Whether the log also drops the events before the oldest one that its consumer groups have not
    /// acknowledged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_work_queue: Option<bool>,
}

/// A node that is to give up its replica of a log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Eviction {
    /// Its node id.
    pub node: u64,
    /// When it may have a replica again, Unix milliseconds.
    pub until_ms: u64,
    /// Whether it gives the replica up although no other node takes it.
    pub is_forced: bool,
}

impl Listed {
    pub(crate) fn new(manifest: &Manifest) -> Self {
        let Manifest { name, id, members, .. } = manifest.clone();
        Self { name, id, members, epoch: manifest.epoch(), manifest: None, policy: None }
    }

    /// Whether this is a later state of the same log than `known`.
    pub fn supersedes(&self, known: &Self) -> bool {
        let age = |log: &Self| (log.epoch, log.manifest.is_none());
        self.id == known.id && age(self) > age(known)
    }

    /// Takes over the members and the policy of another state of the same log, as far as they are newer.
    pub fn update(&mut self, other: Self) {
        let version = |log: &Self| log.policy.as_ref().map(|policy| policy.version);
        if self.id == other.id && version(&other) > version(self) {
            self.policy.clone_from(&other.policy);
        }
        if other.supersedes(self) {
            *self = Self { policy: self.policy.take(), ..other };
        }
    }
}

/// Maximum number of removed logs that are remembered.
const MAX_REMOVED: usize = 1_024;

/// An event of the list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// A log has got a name, if it was free.
    Created(Listed),
    /// A log was removed.
    Removed {
        /// Its id.
        id: String,
    },
    /// All logs; earlier events are needed no more.
    All(Vec<Listed>),
    /// A log has begun, or other nodes keep it now.
    Moved(Listed),
    /// The list gives out no more names, because another list is to take its logs.
    Closed {
        /// The id of that list; `None` opens this list again.
        into: Option<String>,
    },
    /// Logs have got their names, as far as these were free.
    Merged {
        /// Ids of the lists that have ended with that.
        lists: Vec<String>,
        /// The logs.
        logs: Vec<Listed>,
    },
}

/// The logs of a mesh by their names.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Names {
    by_name: BTreeMap<String, Listed>,
    by_id: BTreeMap<String, String>,
    /// Logs that were removed lately.
    removed: VecDeque<String>,
    /// How many of the last of these `take_removed` has yet to return.
    untaken: usize,
    /// Removals until this time may be forgotten.
    forgotten: UnixMillis,
    /// Changes since the list began, or was written as a whole.
    changes: usize,
    /// The list that is to take the logs of this one.
    pub(crate) closed: Option<String>,
    /// The lists whose logs this one has taken.
    pub(crate) merged: BTreeSet<String>,
}

impl Names {
    /// The settings of a log with its present retention.
    pub(crate) fn settings_of(&self, log: &Manifest) -> crate::Settings {
        let new =
            self.by_id(&log.id).and_then(|it| it.policy.as_ref()?.retention).unwrap_or_default();
        let mut settings = log.settings.clone();
        settings.keep_events = new.events.unwrap_or(settings.keep_events);
        settings.keep_bytes = new.bytes.unwrap_or(settings.keep_bytes);
        settings.keep_ms = new.age_ms.unwrap_or(settings.keep_ms);
        settings
    }

    /// See [`Retention::is_work_queue`].
    pub(crate) fn is_work_queue(&self, id: &str) -> bool {
        self.by_id(id).and_then(|log| log.policy.as_ref()?.retention?.is_work_queue) == Some(true)
    }

    /// Takes a change that was made at a time.
    pub(crate) fn apply(&mut self, change: Change, time: UnixMillis) {
        self.changes += 1;
        match change {
            Change::Created(_) if self.closed.is_some() => {}
            Change::Created(log) => self.add(log),
            Change::Moved(log) if self.has(&log.id) => self.add(log),
            Change::Moved(_) => {}
            Change::Closed { into } => {
                // A second target could take the logs a second time.
                self.closed = into.map(|into| self.closed.take().unwrap_or(into));
            }
            Change::Merged { lists, logs } => {
                // Of two lists that were closed for each other, the one that takes the logs continues.
                self.closed.take_if(|into| lists.contains(into));
                let is_repeated = lists.first().is_some_and(|list| self.merged.contains(list));
                if self.closed.is_none() && !is_repeated {
                    self.merged.extend(lists);
                    logs.into_iter().for_each(|log| self.add(log));
                }
            }
            Change::Removed { id } => {
                if let Some(name) = self.by_id.remove(&id) {
                    self.by_name.remove(&name);
                }
                self.removed.push_back(id);
                if self.removed.len() > MAX_REMOVED {
                    self.removed.pop_front();
                    self.forgotten = time;
                }
                self.untaken = self.removed.len().min(self.untaken + 1);
            }
            Change::All(logs) => {
                *self = Self { forgotten: time, ..Self::default() };
                logs.into_iter().for_each(|log| self.add(log));
            }
        }
    }

    fn add(&mut self, log: Listed) {
        if let Some(known) = self.by_name.get_mut(&log.name) {
            known.update(log);
        } else if !self.by_id.contains_key(&log.id) {
            self.by_id.insert(log.id.clone(), log.name.clone());
            self.by_name.insert(log.name.clone(), log);
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Listed> {
        self.by_name.get(name)
    }

    pub(crate) fn by_id(&self, id: &str) -> Option<&Listed> {
        self.by_name.get(self.by_id.get(id)?)
    }

    /// Whether a log has the name that it was created with.
    pub(crate) fn has(&self, id: &str) -> bool {
        self.by_id.contains_key(id)
    }

    /// Whether a log lost its name to another log when its list was merged into this one.
    pub(crate) fn is_displaced(&self, log: &Manifest) -> bool {
        (self.merged.contains(&log.list) || self.merged.contains(&log.id)) && !self.has(&log.id)
    }

    /// Whether another log than the one with this id has the name.
    pub(crate) fn is_taken(&self, name: &str, id: &str) -> bool {
        self.get(name).is_some_and(|log| log.id != id)
    }

    /// Whether a log may have been removed from the list.
    pub(crate) fn may_have_removed(&self, log: &Manifest) -> bool {
        log.created_ms <= self.forgotten.0 || self.removed.contains(&log.id)
    }

    /// The logs that were removed since this was asked last.
    pub(crate) fn take_removed(&mut self) -> Vec<String> {
        self.removed.iter().rev().take(std::mem::take(&mut self.untaken)).cloned().collect()
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Listed> {
        self.by_name.values()
    }

    /// Whether most of what is stored says nothing new.
    pub(crate) fn is_long(&self) -> bool {
        self.changes > 1_000 + 4 * self.by_name.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: UnixMillis = UnixMillis(10);

    fn log(name: &str, id: &str) -> Listed {
        let name = name.to_owned();
        let id = id.to_owned();
        Listed { name, id, members: Vec::new(), epoch: [0; 3], manifest: None, policy: None }
    }

    #[test]
    fn a_name_belongs_to_the_first_log_until_that_is_removed() {
        let mut names = Names::default();
        let mut apply = |change| {
            names.apply(change, NOW);
            names.get("a").map(|log| log.id.clone())
        };
        assert_eq!(apply(Change::Created(log("a", "1"))).as_deref(), Some("1"));
        assert_eq!(apply(Change::Created(log("a", "2"))).as_deref(), Some("1"));
        assert_eq!(apply(Change::Removed { id: "2".to_owned() }).as_deref(), Some("1"));
        assert_eq!(apply(Change::Removed { id: "1".to_owned() }), None);
        assert_eq!(apply(Change::Created(log("a", "3"))).as_deref(), Some("3"));
        let all = vec![log("b", "4"), log("b", "5")];
        assert_eq!(apply(Change::All(all)), None);
        assert!(names.has("4") && !names.has("5") && !names.has("3"));
    }

    #[test]
    fn a_move_changes_only_a_listed_log_and_never_goes_back() {
        let moved = |id, version| {
            Change::Moved(Listed { members: vec![version], epoch: [0, 0, version], ..log("a", id) })
        };
        let mut names = Names::default();
        names.apply(moved("1", 1), NOW);
        assert!(!names.has("1"));
        for change in [Change::Created(log("a", "1")), moved("1", 3), moved("1", 2), moved("2", 4)]
        {
            names.apply(change, NOW);
        }
        assert_eq!(names.get("a").map(|log| log.members.clone()), Some(vec![3]));
    }

    #[test]
    fn only_logs_that_are_newer_than_all_forgotten_removals_were_surely_not_removed() {
        let mut names = Names::default();
        let was_removed = |names: &Names, id: &str, created_ms| {
            names.may_have_removed(&Manifest {
                id: id.to_owned(),
                created_ms,
                ..Manifest::default()
            })
        };
        names.apply(Change::Removed { id: "1".to_owned() }, NOW);
        assert_eq!((names.take_removed().len(), names.take_removed().len()), (1, 0));
        assert!(was_removed(&names, "1", 5) && !was_removed(&names, "2", 5));
        (0..MAX_REMOVED).for_each(|_| names.apply(Change::Removed { id: "3".to_owned() }, NOW));
        assert!(was_removed(&names, "1", 5) && !was_removed(&names, "2", 11));
    }

    #[test]
    fn a_closed_list_takes_no_names_until_its_target_is_merged_into_it() {
        let merged = |list: &str, log| Change::Merged { lists: vec![list.into()], logs: vec![log] };
        let mut names = Names::default();
        names.apply(Change::Closed { into: Some("x".to_owned()) }, NOW);
        names.apply(Change::Closed { into: Some("y".to_owned()) }, NOW);
        names.apply(Change::Created(log("a", "1")), NOW);
        names.apply(merged("y", log("b", "2")), NOW);
        assert_eq!(names.all().count(), 0);
        names.apply(merged("x", log("c", "3")), NOW);
        assert!(names.closed.is_none() && names.has("3"));
        names.apply(Change::Removed { id: "3".to_owned() }, NOW);
        names.apply(merged("x", log("c", "3")), NOW);
        assert!(!names.has("3"), "a repeated merge brings no removed log back");
    }
}
