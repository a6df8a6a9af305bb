//! [`Replica`]: the Raft state that a member has in every role, and the dispatch of messages and timers.
//!
//! Invariants:
//! - The term never decreases.
//! - `committed` never decreases and never exceeds this member's log. Entries below it are never replaced.
//! - The membership in effect is stored on this member's disk.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use net_types::{Instant, NodeId, mix};
use net_wire::{EntryId, LogEntry, StoredVote};

use crate::change::Goal;
use crate::lead::Progress;
use crate::limits::SILENT_HEARTBEATS;
use crate::members::{Epoch, Members, majority};
use crate::message::Message;
use crate::revive::Report;

/// The log of a member. Writes are seen at once; [`Replica::stored`] and [`Replica::vote_stored`] say when they
/// are safe.
pub trait Store {
    /// The last entry, or the last purged one in a log without entries.
    fn last(&self) -> Option<EntryId>;
    /// The last purged entry.
    fn purged(&self) -> Option<EntryId>;
    /// The term of an entry, or of the last purged one.
    fn term(&self, index: u64) -> Option<u64>;
    /// The checksum of the log up to an entry, or up to the last purged one. Empty if it is unknown.
    fn checksum(&self, index: u64) -> Bytes;
    /// The entry with which a leader begins its term. `is_recovery` marks the first entry after
    /// [`Replica::continue_alone`].
    fn opening(&self, id: EntryId, is_recovery: bool) -> LogEntry;
    /// Adds entries after the last one.
    fn append(&mut self, entries: Vec<LogEntry>);
    /// Sets the entries from an index on aside. They are not committed.
    fn truncate(&mut self, from: u64);
    /// Drops committed entries up to an index, included.
    fn purge(&mut self, index: u64);
    /// Drops all entries; the log continues after one that this member lacks, with the leader's checksum.
    fn skip(&mut self, to: EntryId, checksum: &[u8]);
    /// Stores the vote.
    fn save_vote(&mut self, vote: StoredVote);
    /// Stores who the members are, and calls for [`Replica::members_stored`] then. An older state that is still
    /// being written does not replace a newer one.
    fn save_members(&mut self, members: &Members);
}

/// The settings that stay fixed while a member runs.
#[derive(Clone, Debug)]
pub struct Config {
    /// This member.
    pub own: NodeId,
    /// The newest members that this one has stored.
    pub members: Members,
    /// Members that must have stored an event before it is acknowledged; 0 stands for a majority.
    pub min_in_sync: usize,
    /// Time between two signs of the leader.
    pub heartbeat: Duration,
    /// Whether this member's log was lost, so that it catches up before it votes or leads.
    pub is_recovering: bool,
    /// Spreads elections, so that two members rarely begin at once.
    pub seed: u64,
}

/// What a member does for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It stores what the leader sends.
    Follower,
    /// It asks for votes.
    Candidate,
    /// It appends.
    Leader,
}

impl Role {
    /// Its name in texts.
    pub fn name(self) -> &'static str {
        match self {
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        }
    }
}

/// What the caller is to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a message. It may be lost.
    Send(NodeId, Message),
    /// Read entries from an index on and give them to [`Replica::send_entries`]; at once or later.
    Read(NodeId, u64),
}

/// What a candidate asks.
pub(crate) struct VoteRequest {
    /// The term that it would lead, and its last entry.
    pub(crate) term: u64,
    pub(crate) last: Option<EntryId>,
    pub(crate) is_trial: bool,
    pub(crate) is_handover: bool,
    /// Its members.
    pub(crate) epoch: Epoch,
}

pub(crate) enum RoleState {
    Follower,
    Candidate { is_trial: bool, votes: BTreeSet<NodeId> },
    Leader(BTreeMap<NodeId, Progress>),
}

/// One member's part in the replication of a log.
pub struct Replica {
    pub(crate) config: Config,
    pub(crate) standing: RoleState,
    pub(crate) term: u64,
    pub(crate) vote: StoredVote,
    /// Whether the vote is durable.
    pub(crate) is_vote_stored: bool,
    pub(crate) leader: Option<NodeId>,
    /// When the leader was heard last.
    pub(crate) heard_at: Option<Instant>,
    /// Position up to which entries are safe here.
    pub(crate) stored: u64,
    /// Position up to which the log is known to be that of the leader.
    pub(crate) verified: u64,
    /// The last question whether the leader still leads: that of this member, or what it heard.
    pub(crate) question: u64,
    /// Position up to which entries are committed.
    pub(crate) committed: u64,
    /// Whether the leader has other entries below that position.
    pub(crate) has_diverged: bool,
    /// Members that told their term since this one lost its log, and when they were asked last.
    pub(crate) told_terms: BTreeSet<NodeId>,
    pub(crate) asked_at: Option<Instant>,
    /// The leader's commit position that this member must reach before it votes again.
    pub(crate) catch_up_to: Option<u64>,
    pub(crate) timeout_at: Instant,
    /// Newer members that are being stored.
    pub(crate) saving: Option<Epoch>,
    /// The newest members that another node has.
    pub(crate) seen: Epoch,
    /// What the leader is to make of the members.
    pub(crate) goal: Option<Goal>,
    /// The newest entry of any member, from when all of them were asked because too few might vote.
    pub(crate) newest: Option<Option<EntryId>>,
    /// What others have said of their logs since no leader was heard.
    pub(crate) reports: BTreeMap<NodeId, Report>,
    pub(crate) is_asleep: bool,
    /// Heartbeats that a leader sends before it offers sleep.
    pub(crate) busy_heartbeats: u32,
    /// The other members whose nodes are alive, with their incarnations.
    pub(crate) alive: BTreeMap<NodeId, u64>,
    /// Whether another member has missed the leader since this one fell asleep.
    pub(crate) is_leader_doubted: bool,
    /// The term whose leader has asked this member to take over at its next timeout.
    pub(crate) successor_in: Option<u64>,
    elections: u64,
    outputs: VecDeque<Output>,
}

/// The position after an entry.
pub(crate) fn after(id: Option<EntryId>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}

impl Replica {
    /// A member that starts with what its `store` and its `vote` say; entries up to the position `committed`
    /// are known to be committed.
    pub fn new(
        now: Instant,
        config: Config,
        vote: Option<StoredVote>,
        committed: u64,
        store: &impl Store,
    ) -> Self {
        let vote = vote.unwrap_or(StoredVote { term: 0, node: 0, committed: false });
        let last = store.last();
        let mut replica = Self {
            standing: RoleState::Follower,
            term: vote.term.max(last.map_or(0, |id| id.term)),
            vote,
            is_vote_stored: true,
            leader: None,
            heard_at: None,
            stored: after(last),
            verified: 0,
            question: 0,
            committed: committed.min(after(last)).max(after(store.purged())),
            has_diverged: false,
            told_terms: BTreeSet::new(),
            asked_at: None,
            catch_up_to: None,
            timeout_at: now,
            saving: None,
            seen: Epoch::default(),
            goal: None,
            newest: None,
            reports: BTreeMap::new(),
            is_asleep: false,
            busy_heartbeats: 0,
            alive: BTreeMap::new(),
            is_leader_doubted: false,
            successor_in: None,
            elections: 0,
            outputs: VecDeque::new(),
            config,
        };
        if !replica.decides_alone() && !replica.config.is_recovering {
            replica.expect_leader(now);
        }
        replica
    }

    /// The member that leads, as far as this one knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// The newest term that this member knows.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// What this member does.
    pub fn role(&self) -> Role {
        match self.standing {
            RoleState::Follower => Role::Follower,
            RoleState::Candidate { .. } => Role::Candidate,
            RoleState::Leader(_) => Role::Leader,
        }
    }

    /// Position up to which entries are committed.
    pub fn committed(&self) -> u64 {
        self.committed
    }

    /// Whether this member lost its log and has not caught up.
    pub fn is_recovering(&self) -> bool {
        self.config.is_recovering
    }

    /// Stops voting and leading until this member has caught up. For a member that learns that its files are
    /// an old copy.
    pub fn fall_behind(&mut self, now: Instant) {
        self.config.is_recovering = true;
        (self.newest, self.asked_at, self.catch_up_to) = (None, None, None);
        self.told_terms.clear();
        self.follow(now, self.term, None);
    }

    /// Whether this member has committed entries that the leader does not have, or other entries under the same
    /// ids. That happens if a majority forgot entries or votes. The member must get the log again.
    pub fn has_diverged(&self) -> bool {
        self.has_diverged
    }

    /// When to call [`Replica::tick`]. While this member sleeps, the call may come much later.
    pub fn next_timeout(&self) -> Option<Instant> {
        Some(self.timeout_at).filter(|at| *at != Instant::FAR_FUTURE)
    }

    /// Stands for election at once, for the member that a new log begins with.
    pub fn campaign_now(&mut self, now: Instant) {
        self.wake(now);
        self.timeout_at = now;
    }

    /// What to do next.
    pub fn poll(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// The members, as this one knows them.
    pub fn members(&self) -> &Members {
        &self.config.members
    }

    /// Whether this member needs no other one.
    pub(crate) fn decides_alone(&self) -> bool {
        self.config.members.is_quorum(|id| id == self.config.own)
    }

    /// Of so many members, those that must have an entry before it is acknowledged.
    pub(crate) fn needed_of(&self, of: usize) -> usize {
        if self.config.min_in_sync == 0 { majority(of) } else { self.config.min_in_sync.min(of) }
    }

    pub(crate) fn silence(&self) -> Duration {
        self.config.heartbeat * SILENT_HEARTBEATS
    }

    pub(crate) fn send(&mut self, to: NodeId, message: Message) {
        self.outputs.push_back(Output::Send(to, message));
    }

    pub(crate) fn read(&mut self, to: NodeId, from: u64) {
        self.outputs.push_back(Output::Read(to, from));
    }

    pub(crate) fn broadcast(&mut self, message: &Message) {
        let members: Vec<NodeId> = self.config.members.all().collect();
        for member in members {
            if member != self.config.own {
                self.send(member, message.clone());
            }
        }
    }

    /// A delay of up to two heartbeats, so that two members rarely begin an election at once.
    pub(crate) fn jitter(&mut self) -> Duration {
        self.elections += 1;
        let jitter = mix(self.config.seed ^ mix(self.config.own.0 ^ self.elections)) >> 32;
        (self.config.heartbeat * 2).mul_f64(jitter as f64 / f64::from(u32::MAX))
    }

    /// Waits for a sign of the leader, not as long as others do.
    pub(crate) fn expect_leader(&mut self, now: Instant) {
        self.is_asleep = false;
        self.timeout_at = now + self.silence() + self.jitter();
    }

    /// Follows the leader of a term, if there is one.
    pub(crate) fn follow(&mut self, now: Instant, term: u64, leader: Option<NodeId>) {
        self.announce_resignation();
        if term > self.term || self.leader != leader {
            (self.verified, self.question, self.catch_up_to) = (0, 0, None);
        }
        self.term = self.term.max(term);
        self.standing = RoleState::Follower;
        self.leader = leader;
        self.goal = None;
        if leader.is_some() {
            self.reports.clear();
        }
        self.expect_leader(now);
    }

    /// The time of [`Replica::next_timeout`] has come.
    pub fn tick(&mut self, now: Instant, store: &mut impl Store) {
        if now < self.timeout_at {
            return;
        }
        self.rouse(now);
        match self.standing {
            RoleState::Leader(_) => self.send_heartbeats(now, store),
            RoleState::Follower | RoleState::Candidate { .. } => self.start_election(now, store),
        }
    }

    /// Handles a message of another node. One that is no member may have been, or become one that this member
    /// has not heard of.
    pub fn handle(&mut self, now: Instant, from: NodeId, message: Message, store: &mut impl Store) {
        let is_member = self.config.members.contains(from);
        if self.is_asleep {
            self.disturb(now, from, &message);
        }
        match message {
            _ if from == self.config.own => {}
            Message::AskVote { term, last, is_trial, is_handover } => {
                let asks =
                    VoteRequest { term, last, is_trial, is_handover, epoch: Epoch::default() };
                self.asked(now, from, &asks, store);
            }
            Message::AskVoteIn { term, last, is_trial, is_handover, epoch } => {
                let asks = VoteRequest { term, last, is_trial, is_handover, epoch };
                self.asked(now, from, &asks, store);
            }
            Message::Members { term, members } => {
                self.heard_members(now, from, term, members, store);
            }
            Message::Report { asks: true, .. } if !is_member => self.introduce(from),
            Message::HasMembers { term, epoch, is_late } => {
                self.heard_epoch(now, from, term, epoch, is_late, store);
            }
            _ if !is_member => {}
            Message::Report { term, last, is_late, asks } => {
                self.heard_report(now, from, Report { at: now, term, last, is_late }, asks, store);
            }
            Message::Vote { term, known, is_trial, is_granted } => {
                self.voted(now, from, (term, known), is_trial, is_granted, store);
            }
            Message::Append { term, previous, entries, committed, trimmed, question, checksum } => {
                // A heartbeat may arrive after the offer that followed it, when the leader sleeps too.
                let stays_asleep = entries.is_empty() && self.sleeps_under(from, term);
                if self.hears_leader(now, from, term, store) {
                    self.question = self.question.max(question);
                    self.appended(from, previous, entries, (committed, &checksum), store);
                    self.trim(trimmed, store);
                }
                if stays_asleep {
                    self.sleep_until(Instant::FAR_FUTURE);
                }
            }
            Message::Skip { term, to, checksum } => {
                if self.hears_leader(now, from, term, store) {
                    self.skipped(to, &checksum, store);
                }
            }
            Message::Stored { term, matched, question, is_late } => {
                self.heard_stored(now, from, term, (matched, question, is_late), store);
            }
            Message::Mismatch { term, refused, next } => {
                self.mismatched(now, from, term, refused, next);
            }
            Message::TakeOver { term } => {
                if term == self.term && self.leader == Some(from) {
                    self.take_over(now, store);
                }
            }
            Message::Sleep { term, committed, trimmed } => {
                if self.hears_leader(now, from, term, store) {
                    self.accept_sleep(from, committed, trimmed, store);
                }
            }
            Message::Asleep { term, committed } => self.heard_asleep(from, term, committed),
            Message::Resigned { term } => {
                if self.sleeps_under(from, term) {
                    self.lose_leader(now);
                }
            }
        }
    }

    /// The entry `id` and those before it are safe in this member's store.
    pub fn stored(&mut self, id: EntryId, store: &impl Store) {
        // It may have been replaced since.
        if store.term(id.index) != Some(id.term) || id.index < self.stored {
            return;
        }
        self.stored = id.index + 1;
        match self.standing {
            RoleState::Leader(_) => self.count(store),
            RoleState::Follower | RoleState::Candidate { .. } => self.tell_stored(),
        }
    }

    /// Adds an entry to the log; `None` if another member leads.
    pub fn propose(
        &mut self,
        now: Instant,
        payload: Bytes,
        store: &mut impl Store,
    ) -> Option<EntryId> {
        self.wake(now);
        if !matches!(self.standing, RoleState::Leader(_)) || self.has_ended() {
            return None;
        }
        let id = EntryId { term: self.term, index: after(store.last()) };
        store.append(vec![LogEntry { id, kind: net_wire::RecordKind::Command, payload }]);
        Some(id)
    }
}
