//! The membership of a replicated log, and its quorums.
//!
//! The membership is not a log entry: each member stores the newest membership beside the log. The method is
//! from Schultz, Dardik and Tripakis ("Design and Analysis of a Logless Dynamic Reconfiguration Protocol",
//! 2021). We add a joint stage, which needs majorities of both the old and the new voters.
//!
//! Invariant: every quorum of a membership overlaps every quorum of the next membership.

use net_types::NodeId;
use net_wire::{numbers, record};

use crate::limits::MAX_MEMBERS;

numbers! {
    /// The stage of a membership change.
    pub enum Stage {
        /// There is none.
        Settled = 0,
        /// The next voters get the log, and do not count yet.
        Joining = 1,
        /// The voters and the next ones decide together.
        Joint = 2,
        /// The log has ended: it takes no entries any more.
        Ended = 3,
    }
}

record! {
    /// Tells which of two states of the members is newer: the greater one.
    #[derive(Copy, Default, PartialOrd, Ord, Hash)]
    pub struct Epoch {
        /// How often people had the log continue without a majority.
        pub generation: u64,
        /// Term of the leader that made it.
        pub term: u64,
        /// Counts the changes.
        pub version: u64,
    }

    /// The nodes that keep a log.
    pub struct Members {
        /// How new this is.
        pub epoch: Epoch,
        /// How far a change of the members has come.
        pub stage: Stage,
        /// Those that decide.
        pub voters: Vec<NodeId> [MAX_MEMBERS],
        /// Those that will, during a change.
        pub next: Vec<NodeId> [MAX_MEMBERS],
    }
}

/// More than half.
pub(crate) fn majority(of: usize) -> usize {
    of / 2 + 1
}

impl Members {
    /// The members of a new log.
    pub fn new(voters: impl IntoIterator<Item = NodeId>) -> Self {
        Self {
            epoch: Epoch::default(),
            stage: Stage::Settled,
            voters: voters.into_iter().collect(),
            next: Vec::new(),
        }
    }

    /// All nodes that have the log, or get it.
    pub fn all(&self) -> impl Iterator<Item = NodeId> {
        let new = self.next.iter().filter(|id| !self.voters.contains(id));
        self.voters.iter().chain(new).copied()
    }

    /// Whether a node has the log, or gets it.
    pub fn contains(&self, id: NodeId) -> bool {
        self.voters.contains(&id) || self.next.contains(&id)
    }

    /// The sets of which each must agree.
    pub(crate) fn deciding(&self) -> impl Iterator<Item = &[NodeId]> {
        let next = (self.stage == Stage::Joint).then_some(&self.next[..]);
        [&self.voters[..]].into_iter().chain(next)
    }

    /// Whether those of which `has` holds can decide.
    pub(crate) fn is_quorum(&self, has: impl Fn(NodeId) -> bool) -> bool {
        self.deciding().all(|set| set.iter().filter(|id| has(**id)).count() >= majority(set.len()))
    }

    /// The greatest position that `needed` members of each deciding set have reached; `needed` gets the size of
    /// the set.
    pub(crate) fn reached(
        &self,
        needed: impl Fn(usize) -> usize,
        position: impl Fn(NodeId) -> u64,
    ) -> u64 {
        let reached = self.deciding().map(|set| {
            let mut positions: Vec<u64> = set.iter().map(|id| position(*id)).collect();
            positions.sort_unstable_by(|a, b| b.cmp(a));
            positions.get(needed(set.len()).saturating_sub(1)).copied().unwrap_or_default()
        });
        reached.min().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_and_new_voters_decide_together() {
        let ids = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
        let mut members = Members { next: ids(&[3, 4, 5]), ..Members::new(ids(&[1, 2, 3])) };
        let quorum = |members: &Members, of: &[u64]| members.is_quorum(|id| of.contains(&id.0));
        members.stage = Stage::Joining;
        assert!(quorum(&members, &[1, 2]) && !quorum(&members, &[3, 4, 5]));
        members.stage = Stage::Joint;
        assert!(!quorum(&members, &[1, 2]) && !quorum(&members, &[4, 5, 1]));
        assert!(quorum(&members, &[1, 3, 4]));
        assert_eq!(members.reached(majority, |id| id.0), 2, "the old voters have less");
        assert_eq!(members.all().count(), 5);
    }
}
