//! The list of draining sessions, which are checked round robin for unfinished work.
//!
//! Invariant: one pass checks at most [`CHECKS_PER_PASS`] sessions, however many are draining. Every session is
//! checked regularly.

use core::ops::Bound::{Excluded, Unbounded};
use std::collections::BTreeSet;

use net_types::SessionId;

/// Sessions asked in one turn. A few drain at a time, unless the whole mesh reconnects.
const CHECKS_PER_PASS: usize = 8;

/// Draining sessions.
#[derive(Default)]
pub(crate) struct Draining {
    sessions: BTreeSet<SessionId>,
    /// The one that was asked last.
    last: Option<SessionId>,
}

impl Draining {
    pub(crate) fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    pub(crate) fn insert(&mut self, session: SessionId) {
        self.sessions.insert(session);
    }

    pub(crate) fn remove(&mut self, session: SessionId) {
        self.sessions.remove(&session);
    }

    /// Calls `ask` with the next sessions.
    pub(crate) fn ask(&mut self, mut ask: impl FnMut(SessionId)) {
        for _ in 0..self.sessions.len().min(CHECKS_PER_PASS) {
            let after = self.last.map_or(Unbounded, Excluded);
            let next = self.sessions.range((after, Unbounded)).next();
            self.last = next.or(self.sessions.first()).copied();
            self.last.into_iter().for_each(&mut ask);
        }
    }

    /// Draining sessions, by id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = SessionId> {
        self.sessions.iter().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_is_short_and_every_session_has_its_own() {
        let mut draining = Draining::default();
        draining.ask(|_| panic!("none drains"));
        for id in 0..100 {
            draining.insert(SessionId(id));
        }
        let mut asked = Vec::new();
        for _ in 0..13 {
            let before = asked.len();
            draining.ask(|id| asked.push(id));
            assert_eq!(asked.len() - before, CHECKS_PER_PASS);
        }
        assert_eq!(asked[..100], draining.iter().collect::<Vec<_>>());
        assert_eq!(asked[100..], asked[..4]);
        (1..100).for_each(|id| draining.remove(SessionId(id)));
        draining.ask(|id| asked.push(id));
        assert_eq!(asked[104..], [SessionId(0)]);
    }
}
