//! Membership changes of a replicated log (joint consensus), and the end of a log.
//!
//! The new voters first catch up. Then the old and the new voters decide together, and finally the new voters
//! alone.
//!
//! Invariant: the leader changes the voters only after a quorum of the current members has stored the current
//! membership in the leader's term, and has all earlier commits. So an outdated membership cannot elect a
//! leader.

use net_types::{Instant, NodeId};

use crate::lead::Progress;
use crate::members::{Epoch, Members, Stage, majority};
use crate::message::Message;
use crate::replica::{Replica, RoleState, Store, after};

/// What a leader is to make of the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    /// These nodes are to keep the log.
    Keep(Vec<NodeId>),
    /// The log is to end.
    End,
}

impl Replica {
    /// Has other nodes keep the log, if this member leads. A new leader forgets it, unless the change has
    /// begun.
    pub fn change(&mut self, now: Instant, mut voters: Vec<NodeId>, store: &mut impl Store) {
        voters.sort_unstable();
        voters.dedup();
        self.pursue(now, Goal::Keep(voters), store);
    }

    /// Ends the log, if this member leads: once [`Replica::is_over`], no member takes entries any more.
    pub fn end(&mut self, now: Instant, store: &mut impl Store) {
        self.pursue(now, Goal::End, store);
    }

    fn pursue(&mut self, now: Instant, goal: Goal, store: &mut impl Store) {
        if matches!(self.standing, RoleState::Leader(_)) {
            self.wake(now);
            self.goal = Some(goal);
            self.advance(now, store);
        }
    }

    /// Has this member continue alone with what it has, for a log whose other members are lost. Those that come
    /// back begin again with this one's log.
    /// A greater `generation` wins over another member that was told the same.
    pub fn continue_alone(&mut self, generation: u64, store: &mut impl Store) {
        let epoch = Epoch {
            generation: generation.max(self.config.members.epoch.generation + 1),
            term: self.term + 1,
            version: 0,
        };
        self.save(Members { epoch, ..Members::new([self.config.own]) }, store);
    }

    /// Whether the log has ended, as far as this member knows.
    pub fn has_ended(&self) -> bool {
        self.config.members.stage == Stage::Ended
    }

    /// Whether this member leads a log that has ended for all members.
    pub fn is_over(&self, store: &impl Store) -> bool {
        self.has_ended() && self.is_agreed(store)
    }

    /// Whether others keep the log now, so that this copy of it is needed no more.
    pub fn is_replaced(&self) -> bool {
        let is_leader = matches!(self.standing, RoleState::Leader(_));
        !is_leader && !self.config.members.contains(self.config.own)
    }

    fn save(&mut self, members: Members, store: &mut impl Store) {
        self.saving = Some(members.epoch);
        store.save_members(&members);
    }

    /// Whether a quorum has stored who the members are, and all that was committed before.
    fn is_agreed(&self, store: &impl Store) -> bool {
        let RoleState::Leader(others) = &self.standing else { return false };
        let members = &self.config.members;
        let has = |id: NodeId| match others.get(&id) {
            Some(member) => member.epoch == members.epoch,
            None => id == self.config.own,
        };
        let last = self.committed.checked_sub(1);
        last.is_some_and(|last| store.term(last) == Some(self.term))
            && self.quorum_position() >= self.committed
            && members.is_quorum(has)
    }

    /// Whether all new voters have the log, and so many of the old ones that the next voters can decide.
    fn is_next_ready(&self, now: Instant) -> bool {
        let RoleState::Leader(others) = &self.standing else { return false };
        let Members { voters, next, epoch, .. } = &self.config.members;
        let is_ready = |id: &&NodeId| match others.get(id) {
            Some(member) => {
                member.epoch == *epoch && member.has_joined() && self.is_active(now, **id)
            }
            None => **id == self.config.own,
        };
        next.iter().filter(is_ready).count() >= majority(next.len())
            && next.iter().filter(|id| !voters.contains(id)).all(|id| is_ready(&id))
    }

    /// Takes the next step of a change, if its time has come.
    pub(crate) fn advance(&mut self, now: Instant, store: &mut impl Store) {
        if !matches!(self.standing, RoleState::Leader(_)) || self.saving.is_some() {
            return;
        }
        let Members { epoch, stage, voters, next } = self.config.members.clone();
        let is_changing = self.goal.is_some() || matches!(stage, Stage::Joining | Stage::Joint);
        let new = Epoch { term: self.term, version: epoch.version + 1, ..epoch };
        if epoch.term != self.term && (is_changing || self.seen > epoch) {
            // What a former leader has begun, and a quorum has not heard of, counts no more.
            return self.save(Members { epoch: new, stage, voters, next }, store);
        }
        let keep = match &self.goal {
            Some(Goal::Keep(keep)) => Some(keep.clone()),
            Some(Goal::End) | None => None,
        };
        let is_same = |one: &[NodeId], other: &[NodeId]| {
            one.len() == other.len() && one.iter().all(|id| other.contains(id))
        };
        let members = match (stage, keep) {
            (Stage::Joint, _) if self.is_agreed(store) => {
                Members { epoch: new, stage: Stage::Settled, voters: next, next: Vec::new() }
            }
            (Stage::Joining, None) if self.goal == Some(Goal::End) => {
                Members { epoch: new, stage: Stage::Settled, voters, next: Vec::new() }
            }
            (Stage::Joining, Some(keep)) if is_same(&keep, &voters) => {
                Members { epoch: new, stage: Stage::Settled, voters, next: Vec::new() }
            }
            (Stage::Joining, Some(keep)) if !is_same(&keep, &next) => {
                Members { epoch: new, stage, voters, next: keep }
            }
            (Stage::Joining, _) if self.is_next_ready(now) && self.is_agreed(store) => {
                Members { epoch: new, stage: Stage::Joint, voters, next }
            }
            (Stage::Settled, Some(keep)) if is_same(&keep, &voters) => {
                self.goal = None;
                return;
            }
            (Stage::Settled, Some(keep)) => {
                Members { epoch: new, stage: Stage::Joining, voters, next: keep }
            }
            (Stage::Settled, None) if self.goal == Some(Goal::End) && self.is_agreed(store) => {
                Members { epoch: new, stage: Stage::Ended, voters, next }
            }
            (Stage::Joining | Stage::Joint | Stage::Ended, _) | (Stage::Settled, None) => {
                return self.leave(now, store);
            }
        };
        self.save(members, store);
    }

    /// Leads no more once others keep the log.
    fn leave(&mut self, now: Instant, store: &impl Store) {
        if !self.config.members.contains(self.config.own) && self.is_agreed(store) {
            self.resign(now);
        }
    }

    /// Members are durable, and count from then on.
    pub fn members_stored(&mut self, now: Instant, members: Members, store: &mut impl Store) {
        if self.saving == Some(members.epoch) {
            self.saving = None;
        }
        if members.epoch <= self.config.members.epoch {
            return;
        }
        let is_forced = members.epoch.generation > self.config.members.epoch.generation;
        self.rouse(now);
        self.alive.retain(|id, _| members.contains(*id));
        self.config.members = members;
        if is_forced && self.decides_alone() {
            self.newest = Some(None);
            return self.campaign(now, false, store);
        }
        // This log may have what the one that was chosen lacks.
        self.has_diverged |= is_forced && store.last().is_some();
        let own = self.config.own;
        let next = after(store.last());
        let all: Vec<NodeId> = self.config.members.all().filter(|id| *id != own).collect();
        if let Some(others) = self.others() {
            others.retain(|id, _| all.contains(id));
            for id in all {
                others.entry(id).or_insert_with(|| Progress::new(now, next));
            }
            self.tell_members();
            self.count(store);
            self.advance(now, store);
        } else if let Some(leader) = self.leader {
            self.tell_epoch(leader);
        }
    }

    fn tell_epoch(&mut self, to: NodeId) {
        let term = self.term;
        let epoch = self.config.members.epoch;
        self.send(to, Message::HasMembers { term, epoch, is_late: self.is_late() });
    }

    /// Tells those who the members are that have not said that they know.
    pub(crate) fn tell_members(&mut self) {
        let term = self.term;
        let members = self.config.members.clone();
        let others = self.others().into_iter().flatten();
        let lacking: Vec<NodeId> =
            others.filter(|(_, member)| member.epoch < members.epoch).map(|(id, _)| *id).collect();
        for id in lacking {
            self.send(id, Message::Members { term, members: members.clone() });
        }
    }

    /// Tells a node who the members are, which was away while they changed.
    pub(crate) fn introduce(&mut self, to: NodeId) {
        self.send(to, Message::Members { term: self.term, members: self.config.members.clone() });
    }

    /// Another node says who the members are.
    pub(crate) fn heard_members(
        &mut self,
        now: Instant,
        from: NodeId,
        term: u64,
        members: Members,
        store: &mut impl Store,
    ) {
        let epoch = self.config.members.epoch;
        let is_newer = members.epoch > epoch.max(self.saving.unwrap_or_default());
        let is_forced = members.epoch.generation > epoch.generation;
        if matches!(self.standing, RoleState::Leader(_)) && !is_forced && term <= self.term {
            return;
        }
        if term > self.term || (is_newer && !matches!(self.standing, RoleState::Follower)) {
            self.follow(now, term, None);
        }
        if is_newer {
            self.save(members, store);
        } else if self.saving.is_none() {
            self.tell_epoch(from);
        }
    }

    /// A member says which members it has stored.
    pub(crate) fn heard_epoch(
        &mut self,
        now: Instant,
        from: NodeId,
        term: u64,
        epoch: Epoch,
        is_late: bool,
        store: &mut impl Store,
    ) {
        self.seen = self.seen.max(epoch);
        if term > self.term {
            return self.follow(now, term, None);
        }
        if term == self.term
            && let Some(member) = self.others().and_then(|others| others.get_mut(&from))
        {
            (member.epoch, member.is_late) = (epoch, is_late);
            self.advance(now, store);
        }
    }
}
