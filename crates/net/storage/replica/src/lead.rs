//! The leader's side of replication: sends entries, tracks each follower's progress and advances the commit
//! index.
//!
//! Invariants:
//! - The leader commits only entries of its own term by counting replicas (Raft, 5.4.2). Older entries commit
//!   with them.
//! - A leader that loses contact with a quorum steps down, so that clients look for the new leader.

use std::collections::BTreeMap;

use net_types::{Instant, NodeId};
use net_wire::{EntryId, LogEntry};

use crate::limits::MAX_REPLICATION_UNDER_WAY;
use crate::members::{Epoch, majority};
use crate::message::Message;
use crate::replica::{Replica, RoleState, Store, after};
use crate::sleep::Rest;

/// What the leader knows of another member.
#[derive(Clone, Debug)]
pub(crate) struct Progress {
    /// Position up to which the member has the leader's log, and safe.
    matched: u64,
    /// Position up to which entries were sent.
    next: u64,
    /// The last question that it has answered.
    answered: u64,
    /// The commit position that it was told.
    told: u64,
    /// Messages with entries that were not answered.
    under_way: usize,
    /// Whether it is not known where the member's log leaves the leader's. One message is under way then.
    is_probed: bool,
    /// The position from which it was probed last.
    probe: u64,
    /// `matched` at the last heartbeat.
    was_matched: u64,
    /// Whether entries are being read for it.
    is_reading: bool,
    pub(crate) heard_at: Instant,
    pub(crate) rest: Rest,
    /// Whether the member lost its log: what it has does not count.
    pub(crate) is_late: bool,
    /// The newest members that it has stored.
    pub(crate) epoch: Epoch,
}

impl Progress {
    /// A member of which nothing is known but that its log may end at a position.
    pub(crate) fn new(now: Instant, next: u64) -> Self {
        Self {
            matched: 0,
            answered: 0,
            next,
            told: 0,
            under_way: 0,
            is_probed: true,
            probe: next,
            was_matched: 0,
            is_reading: false,
            heard_at: now,
            rest: Rest::Awake,
            is_late: false,
            epoch: Epoch::default(),
        }
    }

    /// Whether the member has the log up to `end` and the members of an epoch, and has answered a question.
    pub(crate) fn has_all(&self, end: u64, epoch: Epoch, question: u64) -> bool {
        self.matched == end && self.epoch >= epoch && self.answered >= question && !self.is_late
    }

    /// Whether a new member has what was committed before it came.
    pub(crate) fn has_joined(&self) -> bool {
        self.matched > 0 && !self.is_late
    }
}

impl Replica {
    pub(crate) fn lead(&mut self, now: Instant, store: &mut impl Store) {
        let next = after(store.last());
        let others = self.config.members.all().filter(|member| *member != self.config.own);
        let others = others.map(|member| (member, Progress::new(now, next))).collect();
        self.standing = RoleState::Leader(others);
        self.leader = Some(self.config.own);
        self.question = 0;
        // Stored state decides, since the member may have restarted after it was told to continue alone.
        let epoch = self.config.members.epoch;
        let is_recovery = epoch.generation > 0
            && epoch.version == 0
            && store.last().is_none_or(|last| last.term < epoch.term);
        let opening = store.opening(EntryId { term: self.term, index: next }, is_recovery);
        store.append(vec![opening]);
        self.timeout_at = now + self.config.heartbeat;
        self.flush(store);
    }

    pub(crate) fn others(&mut self) -> Option<&mut BTreeMap<NodeId, Progress>> {
        match &mut self.standing {
            RoleState::Leader(others) => Some(others),
            RoleState::Follower | RoleState::Candidate { .. } => None,
        }
    }

    /// Whether a member has been heard lately, and counts.
    pub(crate) fn is_active(&self, now: Instant, id: NodeId) -> bool {
        let RoleState::Leader(others) = &self.standing else { return false };
        let is_active =
            |member: &Progress| !member.is_late && now.since(member.heard_at) < self.silence();
        id == self.config.own || others.get(&id).is_some_and(is_active)
    }

    /// How many members the leader hears, itself included, how many must have an entry before it is
    /// acknowledged, and how many there are. During a change, of those that lack most.
    pub fn contact(&self, now: Instant) -> (usize, usize, usize) {
        let contact = |set: &[NodeId]| {
            let have = set.iter().filter(|id| self.is_active(now, **id)).count();
            (have, self.needed_of(set.len()), set.len())
        };
        let sets = self.config.members.deciding().map(contact);
        sets.min_by_key(|(have, need, _)| have.checked_sub(*need)).unwrap_or((0, 1, 1))
    }

    /// The other members as their leader knows them: the position up to which each has the log, and whether it
    /// answers.
    pub fn progress(&self, now: Instant) -> Vec<(NodeId, u64, bool)> {
        let RoleState::Leader(others) = &self.standing else { return Vec::new() };
        let silence = self.silence();
        let row = |(id, member): (&NodeId, &Progress)| {
            (*id, member.matched, now.since(member.heard_at) < silence)
        };
        others.iter().map(row).collect()
    }

    /// Shows the others that the leader lives.
    pub(crate) fn send_heartbeats(&mut self, now: Instant, store: &mut impl Store) {
        if !self.config.members.is_quorum(|id| self.is_active(now, id)) {
            return self.follow(now, self.term, None);
        }
        self.busy_heartbeats = self.busy_heartbeats.saturating_sub(1);
        self.tell_members();
        self.advance(now, store);
        self.timeout_at = now + self.config.heartbeat;
        for member in self.others().into_iter().flat_map(BTreeMap::values_mut) {
            member.told = 0;
            if member.matched == member.was_matched {
                // What was sent may be lost, or wait for a slow disk: one message finds out.
                if member.under_way > 0 && !member.is_probed && member.matched > 0 {
                    (member.is_probed, member.probe) = (true, member.matched);
                }
                member.under_way = 0;
                member.next = if member.is_probed { member.probe } else { member.next };
            }
            member.was_matched = member.matched;
        }
        self.flush(store);
    }

    /// Sends what others lack. To be called after each turn.
    pub fn flush(&mut self, store: &impl Store) {
        let end = after(store.last());
        let purged = store.purged();
        let committed = self.committed;
        let mut reads = Vec::new();
        let mut skips = Vec::new();
        let mut signs = Vec::new();
        for (id, member) in self.others().into_iter().flatten() {
            let most = if member.is_probed { 1 } else { MAX_REPLICATION_UNDER_WAY };
            let is_busy = member.is_reading || member.under_way >= most;
            if is_busy || (member.next >= end && member.told >= committed.max(1)) {
                continue;
            }
            if member.next < after(purged) {
                member.next = after(purged);
                member.probe = member.next;
                member.under_way += 1;
                skips.extend(purged.map(|purged| (*id, purged)));
            } else if member.next < end {
                member.is_reading = true;
                reads.push((*id, member.next));
            } else {
                signs.push((*id, member.next));
            }
        }
        for (id, from) in reads {
            self.read(id, from);
        }
        for (id, to) in skips {
            self.send(
                id,
                Message::Skip { term: self.term, to, checksum: store.checksum(to.index) },
            );
        }
        for (id, from) in signs {
            self.send_entries(id, from, Vec::new(), store);
        }
        self.offer_sleep(store);
    }

    /// Sends entries that [`Output::Read`](crate::Output::Read) asked for, which begin at `from`. There are
    /// none if they could not be read.
    pub fn send_entries(
        &mut self,
        to: NodeId,
        from: u64,
        entries: Vec<LogEntry>,
        store: &impl Store,
    ) {
        let term = self.term;
        let committed = self.committed;
        let trimmed = after(store.purged());
        let previous = match from.checked_sub(1) {
            None => None,
            Some(index) => match store.term(index) {
                Some(term) => Some(EntryId { term, index }),
                // Purged meanwhile: the next turn says so.
                None => {
                    self.others().and_then(|others| others.get_mut(&to)).into_iter().for_each(
                        |member| {
                            member.is_reading = false;
                            member.next = from;
                        },
                    );
                    return;
                }
            },
        };
        let Some(member) = self.others().and_then(|others| others.get_mut(&to)) else { return };
        if member.is_reading {
            member.is_reading = false;
            member.next = from + entries.len() as u64;
            member.under_way += 1;
        }
        member.told = committed.max(1);
        member.rest = Rest::Awake;
        let question = self.question;
        let last = entries.last().map(|entry| entry.id).or(previous);
        let checksum = last.map(|id| store.checksum(id.index)).unwrap_or_default();
        let append =
            Message::Append { term, previous, entries, committed, trimmed, question, checksum };
        self.send(to, append);
    }

    /// A member has stored entries.
    pub(crate) fn heard_stored(
        &mut self,
        now: Instant,
        from: NodeId,
        term: u64,
        (matched, question, is_late): (u64, u64, bool),
        store: &mut impl Store,
    ) {
        if term != self.term || matched > after(store.last()) {
            return;
        }
        let Some(member) = self.others().and_then(|others| others.get_mut(&from)) else { return };
        member.heard_at = now;
        member.is_late = is_late;
        member.answered = member.answered.max(question);
        // A sign of life is answered too, also while entries wait for a slow disk.
        if matched > member.matched {
            member.under_way = member.under_way.saturating_sub(1);
            member.matched = matched;
        }
        if member.is_probed && matched >= member.probe {
            member.is_probed = false;
            member.next = member.matched;
        }
        if member.matched >= member.next {
            member.under_way = 0;
        }
        member.next = member.next.max(member.matched);
        self.count(store);
        self.advance(now, store);
        self.flush(store);
    }

    /// A member lacks what is before the entries that it got.
    pub(crate) fn mismatched(
        &mut self,
        now: Instant,
        from: NodeId,
        term: u64,
        refused: u64,
        next: u64,
    ) {
        if term > self.term {
            return self.follow(now, term, None);
        }
        if term < self.term {
            return;
        }
        let Some(member) = self.others().and_then(|others| others.get_mut(&from)) else { return };
        member.heard_at = now;
        if member.is_probed && refused != member.probe {
            // An answer to what was sent before.
            return;
        }
        member.is_probed = true;
        member.probe = next;
        member.under_way = 0;
        member.told = 0;
        // A member may have less than it said, if it does not sync each entry and its machine failed.
        member.matched = member.matched.min(next);
        member.next = next;
    }

    /// Asks the members whether this one still leads, for a reader who wants to know all that was committed
    /// before. Returns the number of the question, once the leader knows what was committed before its own
    /// term.
    pub fn ask(&mut self, now: Instant, store: &impl Store) -> Option<u64> {
        self.wake(now);
        let last = self.committed.checked_sub(1)?;
        let is_current = store.term(last) == Some(self.term);
        let question = self.question + 1;
        let others = self.others().filter(|_| is_current)?;
        others.values_mut().for_each(|member| member.told = 0);
        self.question = question;
        Some(question)
    }

    /// The last question to which a majority has said yes. Entries that were committed when it was asked are
    /// all that any leader had committed by then.
    pub fn answered(&self) -> u64 {
        self.reached(majority, self.question, |member| member.answered)
    }

    /// What at least `needed` members have reached of what `of` tells, and the leader to `own`.
    fn reached(
        &self,
        needed: impl Fn(usize) -> usize,
        own: u64,
        of: impl Fn(&Progress) -> u64,
    ) -> u64 {
        let RoleState::Leader(others) = &self.standing else { return 0 };
        self.config.members.reached(needed, |id| match others.get(&id) {
            Some(member) if !member.is_late => of(member),
            None if id == self.config.own => own,
            Some(_) | None => 0,
        })
    }

    /// The position up to which a quorum has the log.
    pub(crate) fn quorum_position(&self) -> u64 {
        self.reached(majority, self.stored, |member| member.matched)
    }

    /// The position up to which entries may be acknowledged to who appended them.
    pub fn acknowledged(&self) -> u64 {
        let needed = |of| self.needed_of(of);
        let reached = self.reached(needed, self.stored, |member| member.matched);
        // Of older terms, only what is committed is safe.
        let is_quick = self
            .config
            .members
            .deciding()
            .any(|set| self.needed_of(set.len()) < majority(set.len()));
        if is_quick { reached } else { reached.min(self.committed) }
    }

    /// Commits what a majority has.
    pub(crate) fn count(&mut self, store: &impl Store) {
        let reached = self.quorum_position();
        if reached > self.committed && store.term(reached - 1) == Some(self.term) {
            self.commit(reached);
            // With an entry of its own term, a quorum has all that was ever committed.
            self.config.is_recovering = false;
        }
    }

    /// Drops committed entries before a position here, and then on all members. Only the leader may.
    pub fn drop_before(&mut self, now: Instant, position: u64, store: &mut impl Store) {
        if matches!(self.standing, RoleState::Leader(_)) {
            let before = store.purged();
            self.trim(position, store);
            if store.purged() != before {
                self.rouse(now);
            }
        }
    }

    /// Leads no more, for a member that cannot read or write its log. Another one takes over.
    pub fn resign(&mut self, now: Instant) {
        if matches!(self.standing, RoleState::Leader(_)) {
            self.hand_over(now, |_| true);
            self.follow(now, self.term, None);
        }
    }

    /// Asks the member that is nearest to take over, of those that `may_lead`. Returns it.
    pub fn hand_over(&mut self, now: Instant, may_lead: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let decides =
            |id| may_lead(id) && self.config.members.deciding().any(|set| set.contains(&id));
        let members = self.progress(now).into_iter();
        let best =
            members.filter(|(id, _, answers)| *answers && decides(*id)).max_by_key(|m| m.1)?.0;
        self.send(best, Message::TakeOver { term: self.term });
        Some(best)
    }
}
