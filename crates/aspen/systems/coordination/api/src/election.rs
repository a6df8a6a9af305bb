//! Elections: a lock whose holder leads, and tells others how to reach it.
//!
//! A leader's fencing token is larger than the tokens of all earlier leaders. A transaction with [`fence`]
//! changes nothing once another candidate may lead.

use aspen_api::kv::{Compare, Consistency};
use aspen_api::{Action, ApiError, Key, Kind, Needs, Over, family, request};

use crate::keys;
use crate::limits::{MAX_HOLDER_BYTES, MAX_HOLDER_NOTE_BYTES};
use crate::lock::{Held, LockResult};

request! {
    /// Makes a candidate the leader, or waits in order of arrival. A leader that repeats this renews its term.
    pub struct ElectionCampaign {
        /// The election's name.
        pub name: Key,
        /// A name for the candidate that no other process uses.
        pub candidate: String [MAX_HOLDER_BYTES],
        /// What the leader tells others, such as its address.
        pub note: String [MAX_HOLDER_NOTE_BYTES],
        /// Time until the term ends unless it is renewed, 1 ms to an hour.
        pub ttl_ms: u64,
        /// How long to wait, at most five minutes; 0 tries once.
        pub timeout_ms: u64,
    }
    number: family::COORDINATION, 34;
    reply: LockResult;
    kind: |_| Kind::Write;
    needs: |election| Needs::right(Action::Write, Over::Name(&election.name));
    waits: |election| election.timeout_ms;

    /// Renews the term of a leader.
    pub struct ElectionRenew {
        /// The election's name.
        pub name: Key,
        /// The leader's token.
        pub fencing_token: u64,
        /// Time until the term ends unless it is renewed, 1 ms to an hour.
        pub ttl_ms: u64,
    }
    number: family::COORDINATION, 35;
    reply: LockResult;
    kind: |_| Kind::Write;
    needs: |election| Needs::right(Action::Write, Over::Name(&election.name));

    /// Changes what a leader tells others, and renews its term.
    pub struct ElectionProclaim {
        /// The election's name.
        pub name: Key,
        /// The leader's token.
        pub fencing_token: u64,
        /// What the leader tells others from now on.
        pub note: String [MAX_HOLDER_NOTE_BYTES],
    }
    number: family::COORDINATION, 36;
    reply: LockResult;
    kind: |_| Kind::Write;
    needs: |election| Needs::right(Action::Write, Over::Name(&election.name));

    /// Ends the term of a leader. Without effect if another candidate leads.
    pub struct ElectionResign {
        /// The election's name.
        pub name: Key,
        /// The leader's token.
        pub fencing_token: u64,
    }
    number: family::COORDINATION, 37;
    reply: LockResult;
    kind: |_| Kind::Write;
    needs: |election| Needs::right(Action::Write, Over::Name(&election.name));

    /// Tells who leads.
    pub struct ElectionLeader {
        /// The election's name.
        pub name: Key,
    }
    number: family::COORDINATION, 38;
    reply: LockResult;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |election| Needs::right(Action::Read, Over::Name(&election.name));

    /// Waits until the leader differs from the leader that the caller knows.
    pub struct ElectionObserve {
        /// The election's name.
        pub name: Key,
        /// The token of the leader that the caller knows; 0 if it knows none.
        pub known_token: u64,
        /// How long to wait, at most five minutes.
        pub timeout_ms: u64,
    }
    number: family::COORDINATION, 39;
    reply: LockResult;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |election| Needs::right(Action::Read, Over::Name(&election.name));
    waits: |election| election.timeout_ms;
}

/// Holds as long as this term of the leader of election `name` does.
pub fn fence(leader: &Held, name: &Key) -> Result<Compare, ApiError> {
    keys::fence(keys::ELECTION_KEYS, name, leader.fencing_token)
}
