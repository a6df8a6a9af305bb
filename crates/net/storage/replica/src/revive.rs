//! Elects a leader when too few members may vote.
//!
//! A member that may have lost entries does not vote, because others may rely on those entries. If this leaves
//! no quorum, waiting cannot bring the entries back. So all members report their logs, and the affected members
//! then vote again, but only for a log as new as the newest report. A sole voter has no copy to compare with,
//! and waits for an operator.

use net_types::{Instant, NodeId};
use net_wire::{EntryId, StoredVote};

use crate::message::Message;
use crate::replica::{Replica, RoleState, Store};

/// What a member has said of its log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Report {
    /// When.
    pub(crate) at: Instant,
    pub(crate) term: u64,
    pub(crate) last: Option<EntryId>,
    pub(crate) is_late: bool,
}

impl Replica {
    /// Whether this member may have lost entries, and does not count.
    pub(crate) fn is_late(&self) -> bool {
        self.config.is_recovering && self.newest.is_none()
    }

    /// Whether this member may have lost entries that no other member has. Only [`Replica::continue_alone`]
    /// makes it lead again.
    pub fn is_stranded(&self) -> bool {
        self.is_late() && self.decides_alone() && self.saving.is_none()
    }

    /// Whether this member may vote for a log that ends with an entry, or lead with it.
    pub(crate) fn may_elect(&self, last: Option<EntryId>) -> bool {
        !self.config.is_recovering || self.newest.is_some_and(|newest| last >= newest)
    }

    /// Says what this member has, and asks all others the same.
    pub(crate) fn report(&mut self, store: &impl Store) {
        let term = self.term;
        let last = store.last();
        let is_late = self.is_late();
        self.broadcast(&Message::Report { term, last, is_late, asks: true });
    }

    /// A member says what it has.
    pub(crate) fn heard_report(
        &mut self,
        now: Instant,
        from: NodeId,
        report: Report,
        asks: bool,
        store: &mut impl Store,
    ) {
        // With a leader, or while one may be elected, all others get the log from it.
        if !matches!(self.standing, RoleState::Leader(_)) && self.leader.is_none() {
            self.reports.insert(from, report);
            if asks {
                let term = self.term;
                let last = store.last();
                let is_late = self.is_late();
                self.send(from, Message::Report { term, last, is_late, asks: false });
            }
        }
        self.revive(now, store);
    }

    /// Votes again, if that is needed and all members have been heard.
    pub(crate) fn revive(&mut self, now: Instant, store: &mut impl Store) {
        if !self.is_late() || self.leader.is_some() || self.decides_alone() {
            return;
        }
        let memory = self.silence() * 3;
        self.reports.retain(|_, report| now.since(report.at) < memory);
        let own = self.config.own;
        // Those that do not decide may know that they do by now.
        let is_heard = |id: NodeId| id == own || self.reports.contains_key(&id);
        let is_able = |id| self.reports.get(&id).is_some_and(|report| !report.is_late);
        if !self.config.members.all().all(is_heard) || self.config.members.is_quorum(is_able) {
            return;
        }
        let newest = self.reports.values().map(|report| report.last);
        self.newest = Some(newest.fold(store.last(), Option::max));
        // It may have voted in any of these terms.
        let terms = self.reports.values().map(|report| report.term);
        self.term = terms.fold(self.term, u64::max);
        self.vote = StoredVote { term: self.term, node: own.0, committed: false };
        self.is_vote_stored = false;
        store.save_vote(self.vote);
        self.expect_leader(now);
    }
}
