//! The follower's side of replication: appends, truncates and commits entries as the leader directs.
//!
//! Invariant: a follower acknowledges a position only if its log matches the leader's up to there, and is
//! stored.

use net_types::{Instant, NodeId};
use net_wire::{EntryId, LogEntry, StoredVote};

use crate::message::Message;
use crate::replica::{Replica, RoleState, Store, after};

impl Replica {
    /// Whether a message is of the present leader, who then counts as heard.
    pub(crate) fn hears_leader(
        &mut self,
        now: Instant,
        from: NodeId,
        term: u64,
        store: &impl Store,
    ) -> bool {
        if term < self.term {
            let next = after(store.last());
            self.send(from, Message::Mismatch { term: self.term, refused: next, next });
            return false;
        }
        if term > self.term
            || self.leader != Some(from)
            || !matches!(self.standing, RoleState::Follower)
        {
            self.follow(now, term, Some(from));
        }
        self.heard_at = Some(now);
        self.successor_in = None;
        self.expect_leader(now);
        if self.config.is_recovering {
            self.ask_terms(now);
        }
        true
    }

    /// The leader sends entries that follow `previous`.
    pub(crate) fn appended(
        &mut self,
        from: NodeId,
        previous: Option<EntryId>,
        entries: Vec<LogEntry>,
        (committed, checksum): (u64, &[u8]),
        store: &mut impl Store,
    ) {
        let purged = after(store.purged());
        // What was purged was committed, and so is the same everywhere.
        let is_known =
            previous.is_none_or(|id| id.index < purged || store.term(id.index) == Some(id.term));
        let is_consecutive =
            (after(previous)..).zip(&entries).all(|(index, e)| e.id.index == index);
        if !is_known && after(previous) <= self.committed {
            self.has_diverged = true;
            return;
        }
        if !is_known || !is_consecutive {
            // If this log is not just shorter, all logs are the same up to the committed position.
            let end = after(store.last());
            let next = if end < after(previous) { end } else { self.committed };
            let refused = after(previous);
            return self.send(from, Message::Mismatch { term: self.term, refused, next });
        }
        let end = after(previous) + entries.len() as u64;
        let mut new = entries;
        new.retain(|entry| {
            entry.id.index >= purged && store.term(entry.id.index) != Some(entry.id.term)
        });
        let is_sign = new.is_empty();
        if let Some(first) = new.first().map(|entry| entry.id.index) {
            if first < self.committed {
                self.has_diverged = true;
                return;
            }
            if first < after(store.last()) {
                store.truncate(first);
                self.stored = self.stored.min(first);
            }
            store.append(new);
        }
        if self.differs(end, checksum, store) {
            return;
        }
        self.verified = self.verified.max(end);
        self.commit(committed.min(self.verified));
        self.recover(committed, store);
        if is_sign || self.verified <= self.stored {
            self.tell_stored();
        }
    }

    /// Compares this log with the leader's up to a position. Equal terms prove equal entries only while no
    /// member forgets a vote or an entry.
    fn differs(&mut self, position: u64, checksum: &[u8], store: &impl Store) -> bool {
        let own = position.checked_sub(1).map(|index| store.checksum(index)).unwrap_or_default();
        self.has_diverged |= !own.is_empty() && !checksum.is_empty() && own != checksum;
        self.has_diverged
    }

    /// The leader has dropped entries that this member lacks.
    pub(crate) fn skipped(&mut self, to: EntryId, checksum: &[u8], store: &mut impl Store) {
        let next = to.index + 1;
        if store.term(to.index) != Some(to.term) && next > self.committed {
            if after(store.last()) > self.committed {
                store.truncate(self.committed);
            }
            store.skip(to, checksum);
            (self.stored, self.committed) = (next, next);
        }
        if self.differs(next, checksum, store) {
            return;
        }
        self.verified = self.verified.max(next.min(after(store.last())));
        self.tell_stored();
    }

    /// Drops what the leader dropped, as far as it is committed.
    pub(crate) fn trim(&mut self, trimmed: u64, store: &mut impl Store) {
        // The last committed entry stays: it says where the next event continues.
        let upto = trimmed.min(self.committed.saturating_sub(1));
        if upto > after(store.purged()) {
            store.purge(upto - 1);
        }
    }

    pub(crate) fn commit(&mut self, position: u64) {
        self.committed = self.committed.max(position);
    }

    /// Tells the leader what is safe here.
    pub(crate) fn tell_stored(&mut self) {
        if let Some(leader) = self.leader {
            let matched = self.verified.min(self.stored);
            let term = self.term;
            let question = self.question;
            let is_late = self.is_late();
            self.send(leader, Message::Stored { term, matched, question, is_late });
        }
    }

    /// A member that lost its log takes part again once it has all that was committed before. That is certain
    /// when no newer leader can exist that it helped to elect, and this one has committed an entry of its own
    /// term, and the member has reached the leader's commit position. The member may have voted in this term,
    /// and so votes for none but the leader.
    fn recover(&mut self, committed: u64, store: &mut impl Store) {
        if !self.config.is_recovering || !self.knows_terms() {
            return;
        }
        // The first position counts: a busy leader is always ahead.
        let target = *self.catch_up_to.get_or_insert(committed);
        let last = self.committed.checked_sub(1);
        let is_current = last.is_some_and(|last| store.term(last) == Some(self.term));
        if is_current
            && self.committed >= target
            && self.committed <= self.stored
            && let Some(leader) = self.leader
        {
            self.config.is_recovering = false;
            self.vote = StoredVote { term: self.term, node: leader.0, committed: true };
            store.save_vote(self.vote);
        }
    }
}
