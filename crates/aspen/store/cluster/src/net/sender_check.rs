//! Decides which peers may send Raft messages. It has no I/O: `trust.rs` asks the other members.
//!
//! A sender in the membership is accepted. An unknown sender is looked up, with one lookup at a time for each
//! identity. The result is cached, so unknown nodes cannot flood the members with lookups.
//!
//! Invariants: at most [`MAX_SENDERS_IN_QUESTION`] identities are pending or cached; a membership change clears
//! them.

use std::collections::BTreeMap;
use std::time::Duration;

use net_types::{EntityId, Instant};

use crate::limits::MAX_SENDERS_IN_QUESTION;
use crate::types::{LogId, Membership, StoredMembership};

/// How long an answer holds, if the membership does not change before.
pub(super) const LOOKUP_TTL: Duration = Duration::from_secs(5);

/// Whether the membership says that a sender's number and identity belong together, or nothing.
pub(super) fn is_listed(membership: &Membership, sender: u64, from: EntityId) -> bool {
    membership.nodes().next().is_none()
        || membership.get_node(&sender).is_some_and(|member| member.0.entity_id == from)
}

/// Whether a majority of `voters` does not know a sender.
pub(super) fn is_denied(voters: usize, against: usize) -> bool {
    2 * against > voters
}

/// What may be done with a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SenderVerdict {
    /// It comes from a member.
    Member,
    /// It does not, or this is being found out; the sender will try again.
    Refused,
    /// Members are to be asked.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lookup {
    Asked,
    Answered { sender: u64, is_member: bool, until: Instant },
}

/// Senders that are not listed.
#[derive(Default)]
pub(super) struct SenderLookups {
    /// The membership in which they are not.
    at: Option<LogId>,
    by_identity: BTreeMap<EntityId, Lookup>,
}

impl SenderLookups {
    /// What may be done with a message of a sender that `stored` does not list. `Unknown` is followed
    /// by an answer or a withdrawal.
    pub(super) fn standing(
        &mut self,
        stored: &StoredMembership,
        sender: u64,
        from: EntityId,
        now: Instant,
    ) -> SenderVerdict {
        if self.at != *stored.log_id() {
            *self = Self { at: *stored.log_id(), by_identity: BTreeMap::new() };
        }
        self.by_identity.retain(|_, question| match question {
            Lookup::Asked => true,
            Lookup::Answered { until, .. } => now < *until,
        });
        let standing = match self.by_identity.get(&from) {
            Some(Lookup::Answered { sender: known, is_member: true, .. }) if *known == sender => {
                SenderVerdict::Member
            }
            Some(Lookup::Asked | Lookup::Answered { .. }) => SenderVerdict::Refused,
            None if self.by_identity.len() >= MAX_SENDERS_IN_QUESTION => SenderVerdict::Refused,
            None => {
                self.by_identity.insert(from, Lookup::Asked);
                SenderVerdict::Unknown
            }
        };
        if cfg!(debug_assertions) {
            self.check_invariants();
        }
        standing
    }

    /// Takes in what the members of `stored` say, unless the membership is another by now.
    pub(super) fn answer(
        &mut self,
        stored: &StoredMembership,
        sender: u64,
        from: EntityId,
        is_member: bool,
        now: Instant,
    ) {
        if self.at == *stored.log_id() {
            let until = now + LOOKUP_TTL;
            self.by_identity.insert(from, Lookup::Answered { sender, is_member, until });
        }
    }

    /// Takes a question back that was not answered.
    pub(super) fn withdraw(&mut self, from: EntityId) {
        if self.by_identity.get(&from) == Some(&Lookup::Asked) {
            self.by_identity.remove(&from);
        }
    }

    fn check_invariants(&self) {
        assert!(self.by_identity.len() <= MAX_SENDERS_IN_QUESTION, "too many in question");
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::testing::{entity, voters};

    #[test]
    fn a_number_counts_only_with_its_identity() {
        let cluster = voters(&[1, 2, 3]);
        assert!(is_listed(&cluster, 2, entity(2)));
        assert!(!is_listed(&cluster, 2, entity(3)));
        assert!(!is_listed(&cluster, 4, entity(4)));
        assert!(!is_listed(&cluster, 4, entity(2)));
        assert!(is_listed(&Membership::default(), 4, entity(4)), "nothing to lose");
    }

    fn at(ms: u64) -> Instant {
        Instant::from_nanos(ms * 1_000_000)
    }

    #[test]
    fn an_answer_holds_for_its_sender_until_it_is_old_or_the_members_change() {
        let stored = StoredMembership::new(None, voters(&[1, 2, 3]));
        let life = LOOKUP_TTL.as_millis() as u64;
        let mut questions = SenderLookups::default();
        let mut ask = |sender, ms| questions.standing(&stored, sender, entity(4), at(ms));
        assert_eq!(ask(4, 0), SenderVerdict::Unknown);
        assert_eq!(ask(4, 1), SenderVerdict::Refused, "it is being found out");
        questions.answer(&stored, 4, entity(4), true, at(2));
        let mut ask = |sender, ms| questions.standing(&stored, sender, entity(4), at(ms));
        assert_eq!(ask(4, 3), SenderVerdict::Member);
        assert_eq!(ask(5, 3), SenderVerdict::Refused, "a number of another");
        assert_eq!(ask(4, 2 + life), SenderVerdict::Unknown);
        let id = crate::types::log_id(net_log::EntryId { term: 1, index: 9 });
        let changed = StoredMembership::new(Some(id), voters(&[1, 2, 3]));
        assert_eq!(questions.standing(&changed, 4, entity(4), at(3)), SenderVerdict::Unknown);
        questions.answer(&stored, 4, entity(4), true, at(4));
        let late = questions.standing(&changed, 4, entity(4), at(5));
        assert_eq!(late, SenderVerdict::Refused, "an answer about members that are no more");
    }

    #[test]
    fn no_more_outsiders_are_asked_about_than_there_is_space_for() {
        let stored = StoredMembership::new(None, voters(&[1, 2, 3]));
        let mut questions = SenderLookups::default();
        let outsider = |n: usize| {
            let mut id = [7; 32];
            id[..8].copy_from_slice(&(n as u64).to_le_bytes());
            EntityId(id)
        };
        for n in 0..MAX_SENDERS_IN_QUESTION {
            assert_eq!(questions.standing(&stored, 9, outsider(n), at(0)), SenderVerdict::Unknown);
        }
        let next = outsider(MAX_SENDERS_IN_QUESTION);
        assert_eq!(questions.standing(&stored, 9, next, at(0)), SenderVerdict::Refused);
        questions.withdraw(outsider(0));
        assert_eq!(questions.standing(&stored, 9, next, at(0)), SenderVerdict::Unknown);
    }

    #[test]
    fn a_majority_of_the_voters_denies() {
        for (voters, against, denied) in [(3, 1, false), (3, 2, true), (4, 2, false), (1, 1, true)]
        {
            assert_eq!(is_denied(voters, against), denied, "{against} of {voters}");
        }
    }
}
