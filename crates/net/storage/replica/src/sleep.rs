//! Lets the members of a quiet log sleep: they send nothing and have no timers.
//!
//! The leader offers sleep once all reachable members have the whole log, and sleeps once they all have
//! accepted. From then on, the heartbeats between the nodes stand for those of the log. CockroachDB calls such
//! a log a quiescent range.
//!
//! A sleeping member may still have a timeout, for example after its leader's node has died. No client waits
//! for that work, so the caller may delay the tick. [`Replica::wake`] is for work that a client waits for.
//!
//! Invariant: sleep changes only when members send messages and start elections. Votes, commits and reads
//! depend on no time, so a wrong heartbeat costs an election or a delay, and never an entry.

use core::time::Duration;

use net_types::{Instant, NodeId};

use crate::limits::QUIET_HEARTBEATS;
use crate::members::Stage;
use crate::message::Message;
use crate::replica::{Replica, RoleState, Store, after};

/// Time between two elections of a member that hears no other node.
const LONELY_RETRY: Duration = Duration::from_secs(30);

/// The last heartbeat of a node that is alive.
#[derive(Clone, Copy, Debug)]
pub struct NodeHeartbeat {
    /// Changes whenever the node restarts, or returns after a silence.
    pub incarnation: u64,
    /// The time since the next heartbeat should have come.
    pub overdue: Duration,
}

impl NodeHeartbeat {
    /// The time until which the node counts as heard.
    fn due_at(self, now: Instant) -> Instant {
        Instant::ZERO + now.since(Instant::ZERO + self.overdue)
    }
}

/// How far the leader has put a member to sleep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rest {
    Awake,
    Offered,
    Asleep,
}

impl Replica {
    /// Whether this member sleeps.
    pub fn is_asleep(&self) -> bool {
        self.is_asleep
    }

    /// Makes the first election of a member that has just started one that the caller may delay.
    pub fn start_asleep(&mut self) {
        self.is_asleep = true;
    }

    /// A client wants the log. A leader then stays awake for a while, and a follower checks that it has one.
    pub fn wake(&mut self, now: Instant) {
        self.busy_heartbeats = QUIET_HEARTBEATS;
        self.rouse(now);
    }

    /// Starts the timers again.
    pub(crate) fn rouse(&mut self, now: Instant) {
        if !core::mem::take(&mut self.is_asleep) {
            return;
        }
        if let Some(others) = self.others() {
            others.values_mut().for_each(|member| member.rest = Rest::Awake);
            self.timeout_at = now;
        } else if self.successor_in.is_some() || self.decides_alone() {
            self.timeout_at = now;
        } else if let Some(heard_at) = self.heard_at.filter(|_| self.leader.is_some()) {
            self.expect_leader(heard_at);
        } else {
            self.timeout_at = now + self.jitter();
        }
    }

    pub(crate) fn sleep_until(&mut self, at: Instant) {
        self.is_asleep = true;
        self.is_leader_doubted = false;
        self.timeout_at = at;
    }

    /// Takes note of the other nodes. `heartbeat_of` returns `None` for a node whose heartbeat is overdue by
    /// [`SILENT_HEARTBEATS`](crate::limits::SILENT_HEARTBEATS) heartbeats of the log.
    ///
    /// Call this before other inputs, and whenever a node dies, returns or restarts.
    pub fn observe(
        &mut self,
        now: Instant,
        heartbeat_of: impl Fn(NodeId) -> Option<NodeHeartbeat>,
    ) {
        let own = self.config.own;
        let mut has_new_node = false;
        let mut is_leader_lost = false;
        for id in self.config.members.all().filter(|id| *id != own) {
            let heartbeat = heartbeat_of(id);
            let is_same = match heartbeat {
                Some(it) => self.alive.insert(id, it.incarnation) == Some(it.incarnation),
                None => {
                    self.alive.remove(&id);
                    false
                }
            };
            has_new_node |= heartbeat.is_some() && !is_same;
            let heard_at = heartbeat.filter(|_| self.is_asleep).map(|it| it.due_at(now));
            if let RoleState::Leader(others) = &mut self.standing
                && let Some(member) = others.get_mut(&id)
            {
                member.heard_at = member.heard_at.max(heard_at.unwrap_or_default());
                if !is_same {
                    member.rest = Rest::Awake;
                }
            } else if self.leader == Some(id) {
                self.heard_at = self.heard_at.max(heard_at.filter(|_| is_same));
                is_leader_lost = !is_same;
            }
        }
        if !self.is_asleep {
            return;
        }
        let is_leader = matches!(self.standing, RoleState::Leader(_));
        if is_leader_lost || (is_leader && !self.hears_quorum()) {
            self.lose_leader(now);
        } else if has_new_node && (is_leader || self.leader.is_none()) {
            // The node may lack entries or the whole log, or it may complete a quorum.
            let at = now + self.jitter();
            self.timeout_at = self.timeout_at.min(at);
        }
    }

    fn hears_quorum(&self) -> bool {
        self.config.members.is_quorum(|id| id == self.config.own || self.alive.contains_key(&id))
    }

    /// Plans an election, and sleeps until then.
    pub(crate) fn lose_leader(&mut self, now: Instant) {
        self.follow(now, self.term, None);
        self.heard_at = None;
        let at = now + self.jitter();
        self.sleep_until(at);
    }

    /// Whether this member sleeps as a follower of the leader of a term.
    pub(crate) fn sleeps_under(&self, leader: NodeId, term: u64) -> bool {
        self.is_asleep && (self.leader, self.term) == (Some(leader), term)
    }

    /// Tells the others that this member leads no more, if it has led.
    pub(crate) fn announce_resignation(&mut self) {
        if matches!(self.standing, RoleState::Leader(_)) {
            for id in self.alive.keys().copied().collect::<Vec<_>>() {
                self.send(id, Message::Resigned { term: self.term });
            }
        }
    }

    /// Stops asking for votes while no other node is there to answer.
    pub(crate) fn sleep_if_alone(&mut self, now: Instant) {
        if self.alive.is_empty() {
            self.sleep_until(now + LONELY_RETRY);
        }
    }

    /// Wakes a sleeping member if a message shows that another member is awake, and needs it.
    pub(crate) fn disturb(&mut self, now: Instant, from: NodeId, message: &Message) {
        if matches!(self.standing, RoleState::Leader(_)) {
            // These may answer what the leader sent before it fell asleep.
            let is_answer = matches!(
                message,
                Message::Stored { is_late: false, .. }
                    | Message::Asleep { .. }
                    | Message::Vote { .. }
            );
            if !is_answer {
                self.rouse(now);
            }
            return;
        }
        let has_no_leader = matches!(
            message,
            Message::AskVote { .. } | Message::AskVoteIn { .. } | Message::Report { .. }
        );
        if !has_no_leader || self.leader.is_none() {
            return;
        }
        if self.leader == Some(from) {
            self.lose_leader(now);
        } else if core::mem::replace(&mut self.is_leader_doubted, true) {
            // The first request has also woken the leader, which should have answered it by now.
            self.rouse(now);
        }
    }

    /// Whether this leader has nothing to do for clients, or for members whose nodes are alive.
    fn is_quiet(&self, store: &impl Store) -> bool {
        let RoleState::Leader(others) = &self.standing else { return false };
        let members = &self.config.members;
        let end = after(store.last());
        let mut reachable = others.iter().filter(|(id, _)| self.alive.contains_key(id));
        self.busy_heartbeats == 0
            && (self.committed, self.stored) == (end, end)
            && members.stage == Stage::Settled
            && members.contains(self.config.own)
            && self.goal.is_none()
            && self.saving.is_none()
            && self.hears_quorum()
            && reachable.all(|(_, member)| member.has_all(end, members.epoch, self.question))
    }

    /// Offers sleep to the members of a quiet log, and sleeps once they all have accepted.
    pub(crate) fn offer_sleep(&mut self, store: &impl Store) {
        if self.is_asleep || !self.is_quiet(store) {
            return;
        }
        let RoleState::Leader(others) = &mut self.standing else { return };
        let mut awake = Vec::new();
        let mut have_accepted = true;
        for (id, member) in others.iter_mut().filter(|(id, _)| self.alive.contains_key(id)) {
            have_accepted &= member.rest == Rest::Asleep;
            if member.rest == Rest::Awake {
                member.rest = Rest::Offered;
                awake.push(*id);
            }
        }
        let trimmed = after(store.purged());
        for id in awake {
            self.send(id, Message::Sleep { term: self.term, committed: self.committed, trimmed });
        }
        if have_accepted {
            self.sleep_until(Instant::FAR_FUTURE);
        }
    }

    /// The leader offers sleep. Its log ends at the position `committed`.
    pub(crate) fn accept_sleep(
        &mut self,
        from: NodeId,
        committed: u64,
        trimmed: u64,
        store: &mut impl Store,
    ) {
        let has_all = [self.verified, self.stored, after(store.last())] == [committed; 3];
        let is_busy = self.config.is_recovering || self.has_diverged || self.saving.is_some();
        if !has_all || is_busy || !self.alive.contains_key(&from) {
            return;
        }
        self.commit(committed);
        self.trim(trimmed, store);
        // An old request must not keep this member awake if it becomes the leader.
        self.busy_heartbeats = 0;
        self.sleep_until(Instant::FAR_FUTURE);
        self.send(from, Message::Asleep { term: self.term, committed });
    }

    /// A member has accepted an offer.
    pub(crate) fn heard_asleep(&mut self, from: NodeId, term: u64, committed: u64) {
        if (term, committed) == (self.term, self.committed)
            && let Some(member) = self.others().and_then(|others| others.get_mut(&from))
            && member.rest == Rest::Offered
        {
            member.rest = Rest::Asleep;
        }
    }
}
