//! Locks: one holder at a time, with a fencing token.
//!
//! The token is the revision that granted the lock, so it grows with each grant, whatever happened in between.
//! It is also the create revision of the lock's record: a transaction that compares it changes keys only while
//! the lock is held ([`Held::fence`]).

use aspen_api::kv::{Compare, Consistency};
use aspen_api::{Action, ApiError, Key, Kind, LogTime, Needs, Over, family, record, request};

use crate::keys;
use crate::limits::{MAX_HOLDER_BYTES, MAX_HOLDER_NOTE_BYTES};

record! {
    /// Who holds a lock.
    pub struct Held {
        /// The name that the holder gave itself.
        pub holder: String [MAX_HOLDER_BYTES],
        /// What it tells others, such as its address.
        pub note: String [MAX_HOLDER_NOTE_BYTES],
        /// The fencing token: each grant has a larger one than those before.
        pub fencing_token: u64,
        /// Time for which the lock is held without a renewal.
        pub ttl_ms: u64,
        /// The log time, in Unix milliseconds, at which it ends unless it is renewed.
        pub deadline_ms: LogTime,
    }

    /// The answer to requests about a lock or an election.
    pub struct LockResult {
        /// Whether the lock was acquired, renewed or released.
        pub is_success: bool,
        /// Who holds the lock after the request, if anyone does.
        pub held: Option<Held>,
    }
}

request! {
    /// Acquires a lock, or waits for it in order of arrival. A holder that repeats this renews its lock.
    pub struct LockAcquire {
        /// The lock's name.
        pub name: Key,
        /// A name for the holder that no other process uses.
        pub holder: String [MAX_HOLDER_BYTES],
        /// What it tells others, such as its address.
        pub note: String [MAX_HOLDER_NOTE_BYTES],
        /// Time until the lock ends unless it is renewed, 1 ms to an hour.
        pub ttl_ms: u64,
        /// How long to wait, at most five minutes; 0 tries once.
        pub timeout_ms: u64,
    }
    number: family::COORDINATION, 8;
    reply: LockResult;
    kind: |_| Kind::Write;
    needs: |lock| Needs::right(Action::Write, Over::Name(&lock.name));
    waits: |lock| lock.timeout_ms;

    /// Renews a lock that the holder still has: its time starts again.
    pub struct LockRenew {
        /// The lock's name.
        pub name: Key,
        /// The token that the grant gave.
        pub fencing_token: u64,
        /// Time until the lock ends unless it is renewed, 1 ms to an hour.
        pub ttl_ms: u64,
    }
    number: family::COORDINATION, 9;
    reply: LockResult;
    kind: |_| Kind::Write;
    needs: |lock| Needs::right(Action::Write, Over::Name(&lock.name));

    /// Releases a lock. Without effect if the token is not that of the present holder.
    pub struct LockRelease {
        /// The lock's name.
        pub name: Key,
        /// The token that the grant gave.
        pub fencing_token: u64,
    }
    number: family::COORDINATION, 10;
    reply: LockResult;
    kind: |_| Kind::Write;
    needs: |lock| Needs::right(Action::Write, Over::Name(&lock.name));

    /// Tells who holds a lock.
    pub struct LockStatus {
        /// The lock's name.
        pub name: Key,
    }
    number: family::COORDINATION, 11;
    reply: LockResult;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |lock| Needs::right(Action::Read, Over::Name(&lock.name));
}

impl Held {
    /// Holds as long as this grant of the lock `name` does: a transaction with it changes nothing once
    /// another may have the lock.
    pub fn fence(&self, name: &Key) -> Result<Compare, ApiError> {
        keys::fence(keys::LOCK_KEYS, name, self.fencing_token)
    }

    /// A grant that is asked for. Its token and its end are still open.
    pub fn wanted(holder: String, note: String, ttl_ms: u64) -> Self {
        Self { holder, note, fencing_token: 0, ttl_ms, deadline_ms: LogTime(0) }
    }
}
