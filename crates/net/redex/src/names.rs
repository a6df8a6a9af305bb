//! The list of a mesh's logs, which says what log has a name.
//!
//! It is a fold of the log `sys/names`. Invariants: a name belongs to the log that was listed first, until that
//! is removed; all nodes that have read as many events have the same list.

use std::collections::{BTreeMap, VecDeque};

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
    /// Node ids of its first replicas, where a search for it begins.
    pub members: Vec<u64>,
    /// What the log is, so that its replicas can be created even if its creator fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest: Option<Box<Manifest>>,
}

impl Listed {
    pub(crate) fn new(manifest: &Manifest) -> Self {
        let Manifest { name, id, members, .. } = manifest.clone();
        Self { name, id, members, manifest: None }
    }
}

/// Removed logs that are remembered until their replicas here are removed.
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
}

/// See the module.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Names {
    by_name: BTreeMap<String, Listed>,
    by_id: BTreeMap<String, String>,
    /// Logs that were removed lately.
    removed: VecDeque<String>,
    /// Changes since the list began, or was written as a whole.
    changes: usize,
}

impl Names {
    pub(crate) fn apply(&mut self, change: Change) {
        self.changes += 1;
        match change {
            Change::Created(log) => self.add(log),
            Change::Removed { id } => {
                if let Some(name) = self.by_id.remove(&id) {
                    self.by_name.remove(&name);
                }
                self.removed.push_back(id);
                if self.removed.len() > MAX_REMOVED {
                    self.removed.pop_front();
                }
            }
            Change::All(logs) => {
                *self = Self::default();
                logs.into_iter().for_each(|log| self.add(log));
            }
        }
    }

    fn add(&mut self, log: Listed) {
        if !self.by_name.contains_key(&log.name) && !self.by_id.contains_key(&log.id) {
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

    /// The logs that were removed since this was asked last.
    pub(crate) fn take_removed(&mut self) -> VecDeque<String> {
        std::mem::take(&mut self.removed)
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

    fn log(name: &str, id: &str) -> Listed {
        Listed { name: name.to_owned(), id: id.to_owned(), members: Vec::new(), manifest: None }
    }

    #[test]
    fn a_name_belongs_to_the_first_log_until_that_is_removed() {
        let mut names = Names::default();
        let mut apply = |change| {
            names.apply(change);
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
}
