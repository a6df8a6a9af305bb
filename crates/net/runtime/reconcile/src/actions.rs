//! The last actions of a node, with their reasons.

use std::collections::VecDeque;

use net_types::UnixMillis;
use serde::{Deserialize, Serialize};

/// Maximum number of actions that are kept.
const MAX_ACTIONS: usize = 256;
/// Maximum size of each text in bytes.
const MAX_TEXT_BYTES: usize = 1_000;

/// Something that a node did, or would have done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Action {
    /// Its number on this node.
    pub id: u64,
    /// When it began last, Unix milliseconds.
    pub at_ms: u64,
    /// What, such as `start daemon`.
    pub what: String,
    /// Of what, such as `resize/2`.
    pub subject: String,
    /// Why.
    pub reason: String,
    /// How often in a row it was tried.
    pub attempts: u64,
    /// How it ended.
    pub outcome: Outcome,
}

/// How an action ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// It has not.
    Running,
    /// As intended.
    Done,
    /// It failed, and why.
    Failed(String),
    /// It did not begin: the mesh is frozen.
    Frozen,
}

/// The last actions of a node, with their reasons.
#[derive(Default)]
pub(crate) struct Actions {
    all: VecDeque<Action>,
    next: u64,
}

fn short(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_TEXT_BYTES)].to_owned()
}

impl Actions {
    /// Notes an action. One that is tried again stays one entry.
    pub(crate) fn begin(
        &mut self,
        now: UnixMillis,
        (what, subject, reason): (&str, &str, &str),
        outcome: Outcome,
    ) -> u64 {
        let is_same = |known: &Action| known.what == what && known.subject == subject;
        let known = self.all.iter().rposition(is_same);
        let again = known
            .filter(|at| matches!(self.all[*at].outcome, Outcome::Failed(_) | Outcome::Frozen))
            .and_then(|at| self.all.remove(at));
        self.next += 1;
        let attempts = again.map_or(0, |action| action.attempts) + 1;
        let what = short(what);
        let subject = short(subject);
        let reason = short(reason);
        let id = self.next;
        self.all.push_back(Action { id, at_ms: now.0, what, subject, reason, attempts, outcome });
        if self.all.len() > MAX_ACTIONS {
            self.all.pop_front();
        }
        id
    }

    /// Notes how an action ended, unless that is known.
    pub(crate) fn end(&mut self, id: u64, outcome: Outcome) {
        let found = self.all.iter_mut().rev().find(|action| action.id == id);
        if let Some(action) = found.filter(|action| action.outcome == Outcome::Running) {
            action.outcome = match outcome {
                Outcome::Failed(reason) => Outcome::Failed(short(&reason)),
                outcome => outcome,
            };
        }
    }

    pub(crate) fn list(&self) -> Vec<Action> {
        self.all.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_action_that_is_tried_again_stays_one_entry() {
        let mut actions = Actions::default();
        let start = ("start daemon", "resize", "its host is gone");
        for at in 1..=3 {
            let id = actions.begin(UnixMillis(at), start, Outcome::Running);
            actions.end(id, Outcome::Failed("no space".to_owned()));
        }
        let id = actions.begin(UnixMillis(4), start, Outcome::Running);
        actions.end(id, Outcome::Done);
        actions.end(id, Outcome::Failed("late".to_owned()));
        actions.begin(UnixMillis(5), start, Outcome::Running);
        let list = actions.list();
        let seen: Vec<_> = list.iter().map(|one| (one.attempts, &one.outcome)).collect();
        assert_eq!(seen, [(4, &Outcome::Done), (1, &Outcome::Running)]);
    }

    #[test]
    fn old_actions_are_dropped() {
        let mut actions = Actions::default();
        for at in 0..1_000 {
            let subject = at.to_string();
            actions.begin(UnixMillis(at), ("move", &subject, ""), Outcome::Running);
        }
        assert_eq!(actions.list().len(), MAX_ACTIONS);
    }
}
