//! Leader election with pre-vote.
//!
//! A member first asks whether it would win, and starts a real election only then. So a member that returns
//! from a partition does not disrupt the leader.

use std::collections::BTreeSet;

use net_types::{Instant, NodeId};
use net_wire::{EntryId, StoredVote};

use crate::members::{Epoch, majority};
use crate::message::Message;
use crate::replica::{Replica, RoleState, Store, VoteRequest};

impl Replica {
    /// No leader was heard for too long.
    pub(crate) fn start_election(&mut self, now: Instant, store: &mut impl Store) {
        if self.successor_in.take() == Some(self.term) && self.may_take_over() {
            return self.campaign(now, true, store);
        }
        self.leader = None;
        self.expect_leader(now);
        if self.saving.is_some() {
            return;
        }
        if !self.may_elect(store.last()) {
            self.report(store);
            self.revive(now, store);
            return self.ask_terms(now);
        }
        if self.decides_alone() {
            return self.campaign(now, false, store);
        }
        // One that does not count hears in answer who the members are now.
        let votes = BTreeSet::from([self.config.own]);
        self.standing = RoleState::Candidate { is_trial: true, votes };
        self.ask_votes(self.term + 1, store.last(), true, false);
        self.sleep_if_alone(now);
    }

    fn may_take_over(&self) -> bool {
        !self.config.is_recovering && self.saving.is_none()
    }

    /// The leader asks this member to take over. A node that stops asks that for all its sleeping logs at once.
    pub(crate) fn take_over(&mut self, now: Instant, store: &mut impl Store) {
        if self.is_asleep {
            self.successor_in = Some(self.term);
            self.timeout_at = self.timeout_at.min(now);
        } else if self.may_take_over() {
            self.campaign(now, true, store);
        }
    }

    fn ask_votes(&mut self, term: u64, last: Option<EntryId>, is_trial: bool, is_handover: bool) {
        let epoch = self.config.members.epoch;
        self.broadcast(&if epoch == Epoch::default() {
            Message::AskVote { term, last, is_trial, is_handover }
        } else {
            Message::AskVoteIn { term, last, is_trial, is_handover, epoch }
        });
    }

    /// Whether enough members have told their term for one that lost its log to know each leader that it helped
    /// to elect: any majority that it was part of has a member that answered.
    pub(crate) fn knows_terms(&self) -> bool {
        self.config.members.deciding().all(|set| {
            let told = set.iter().filter(|id| self.told_terms.contains(id)).count();
            told > set.len() - majority(set.len())
        })
    }

    /// Asks for the terms of others. A trial without a log gets no vote, and the newest term.
    pub(crate) fn ask_terms(&mut self, now: Instant) {
        let is_early = self.asked_at.is_some_and(|at| now.since(at) < self.config.heartbeat);
        if is_early || self.knows_terms() {
            return;
        }
        self.asked_at = Some(now);
        self.ask_votes(self.term + 1, None, true, false);
    }

    /// Begins a term and asks to lead it.
    pub(crate) fn campaign(&mut self, now: Instant, is_handover: bool, store: &mut impl Store) {
        self.term += 1;
        self.leader = None;
        self.expect_leader(now);
        self.standing = RoleState::Candidate { is_trial: false, votes: BTreeSet::new() };
        self.give_vote(self.config.own, store);
        self.ask_votes(self.term, store.last(), false, is_handover);
    }

    fn give_vote(&mut self, to: NodeId, store: &mut impl Store) {
        self.vote = StoredVote { term: self.term, node: to.0, committed: false };
        self.is_vote_stored = false;
        store.save_vote(self.vote);
    }

    /// A vote is durable, and counts from then on.
    pub fn vote_stored(&mut self, now: Instant, vote: StoredVote, store: &mut impl Store) {
        if vote != self.vote {
            return;
        }
        self.is_vote_stored = true;
        if vote.term != self.term {
            return;
        }
        if vote.node == self.config.own.0 {
            self.count_vote(now, self.config.own, false, store);
        } else {
            self.answer(NodeId(vote.node), self.term, false, true);
        }
    }

    fn answer(&mut self, to: NodeId, term: u64, is_trial: bool, is_granted: bool) {
        self.send(to, Message::Vote { term, known: self.term, is_trial, is_granted });
    }

    /// A candidate asks for a vote.
    pub(crate) fn asked(
        &mut self,
        now: Instant,
        from: NodeId,
        asks: &VoteRequest,
        store: &mut impl Store,
    ) {
        let VoteRequest { term, last, is_trial, is_handover, epoch } = *asks;
        let members = &self.config.members;
        if epoch < members.epoch || !(members.contains(from) || epoch > members.epoch) {
            self.answer(from, term, is_trial, false);
            return self.introduce(from);
        }
        self.seen = self.seen.max(epoch);
        let is_led = matches!(self.standing, RoleState::Leader(_))
            || self.heard_at.is_some_and(|at| now.since(at) < self.silence());
        if term < self.term || (is_led && !is_handover) {
            return self.answer(from, term, is_trial, false);
        }
        let is_fit = last >= store.last() && self.may_elect(last);
        if is_trial {
            return self.answer(from, term, true, is_fit && term > self.term);
        }
        if term > self.term {
            self.follow(now, term, None);
        }
        let is_free = self.vote.term < term || self.vote.node == from.0;
        if !is_fit || !is_free {
            return self.answer(from, term, false, false);
        }
        if self.vote.term == term {
            // Asked again: the first answer may be lost, or wait for the disk.
            if self.is_vote_stored {
                self.answer(from, term, false, true);
            }
            return;
        }
        self.expect_leader(now);
        self.give_vote(from, store);
    }

    /// A member answers.
    pub(crate) fn voted(
        &mut self,
        now: Instant,
        from: NodeId,
        (term, known): (u64, u64),
        is_trial: bool,
        is_granted: bool,
        store: &mut impl Store,
    ) {
        if self.config.is_recovering {
            self.told_terms.insert(from);
        }
        if known > self.term {
            return self.follow(now, known, None);
        }
        let asked = if is_trial { self.term + 1 } else { self.term };
        if is_granted && term == asked {
            self.count_vote(now, from, is_trial, store);
        }
    }

    fn count_vote(&mut self, now: Instant, from: NodeId, of_trial: bool, store: &mut impl Store) {
        let RoleState::Candidate { is_trial, votes } = &mut self.standing else { return };
        if *is_trial != of_trial {
            return;
        }
        votes.insert(from);
        if !self.config.members.is_quorum(|id| votes.contains(&id)) {
            return;
        }
        if of_trial { self.campaign(now, false, store) } else { self.lead(now, store) }
    }
}
