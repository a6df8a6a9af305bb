//! Read-write locks: many readers, or one writer.
//!
//! Requests are served in order of arrival, so a waiting writer holds back later readers. Each phase, of one
//! writer or of the readers between two writers, has one fencing token, which is the create revision of the
//! record ([`fence`]).

use aspen_api::kv::{Compare, Consistency};
use aspen_api::{Action, ApiError, Key, Kind, Needs, Over, family, record, request};

use crate::keys;
use crate::limits::{MAX_HOLDER_BYTES, MAX_LOCK_READERS};
use crate::lock::Held;

record! {
    /// Who holds a read-write lock.
    pub struct RwLockHolders {
        /// Whether the one holder writes. Otherwise all holders read.
        pub is_write: bool,
        /// The holders; none if the lock is free.
        pub holders: Vec<Held> [MAX_LOCK_READERS],
    }

    /// The answer to requests about a read-write lock.
    pub struct RwLockResult {
        /// Whether the lock was acquired, renewed, released or downgraded.
        pub is_success: bool,
        /// Whether `held` is a writer.
        pub is_write: bool,
        /// The caller's grant. After a failure, the holder that keeps the lock the longest.
        pub held: Option<Held>,
    }
}

request! {
    /// Acquires a lock for reading, or waits in order of arrival. A reader that repeats this renews its lock.
    pub struct RwLockRead {
        /// The lock's name.
        pub name: Key,
        /// A name for the holder that no other process uses.
        pub holder: String [MAX_HOLDER_BYTES],
        /// Time until the lock ends unless it is renewed, 1 ms to an hour.
        pub ttl_ms: u64,
        /// How long to wait, at most five minutes; 0 tries once.
        pub timeout_ms: u64,
    }
    number: family::COORDINATION, 12;
    reply: RwLockResult;
    kind: |_| Kind::Write;
    needs: |lock| Needs::right(Action::Write, Over::Name(&lock.name));
    waits: |lock| lock.timeout_ms;

    /// Acquires a lock for writing, or waits in order of arrival. A reader waits until it is the only one. Two
    /// readers that ask for this wait for each other.
    pub struct RwLockWrite {
        /// The lock's name.
        pub name: Key,
        /// A name for the holder that no other process uses.
        pub holder: String [MAX_HOLDER_BYTES],
        /// Time until the lock ends unless it is renewed, 1 ms to an hour.
        pub ttl_ms: u64,
        /// How long to wait, at most five minutes; 0 tries once.
        pub timeout_ms: u64,
    }
    number: family::COORDINATION, 13;
    reply: RwLockResult;
    kind: |_| Kind::Write;
    needs: |lock| Needs::right(Action::Write, Over::Name(&lock.name));
    waits: |lock| lock.timeout_ms;

    /// Renews a lock that the holder still has: its time starts again.
    pub struct RwLockRenew {
        /// The lock's name.
        pub name: Key,
        /// The holder.
        pub holder: String [MAX_HOLDER_BYTES],
        /// The token that the grant gave.
        pub fencing_token: u64,
        /// Time until the lock ends unless it is renewed, 1 ms to an hour.
        pub ttl_ms: u64,
    }
    number: family::COORDINATION, 14;
    reply: RwLockResult;
    kind: |_| Kind::Write;
    needs: |lock| Needs::right(Action::Write, Over::Name(&lock.name));

    /// Releases a lock. Without effect if the holder does not have this grant any more.
    pub struct RwLockRelease {
        /// The lock's name.
        pub name: Key,
        /// The holder.
        pub holder: String [MAX_HOLDER_BYTES],
        /// The token that the grant gave.
        pub fencing_token: u64,
    }
    number: family::COORDINATION, 15;
    reply: RwLockResult;
    kind: |_| Kind::Write;
    needs: |lock| Needs::right(Action::Write, Over::Name(&lock.name));

    /// Makes a writer a reader, with the same token, and lets other readers in.
    pub struct RwLockDowngrade {
        /// The lock's name.
        pub name: Key,
        /// The holder.
        pub holder: String [MAX_HOLDER_BYTES],
        /// The token that the grant gave.
        pub fencing_token: u64,
        /// Time until the lock ends unless it is renewed, 1 ms to an hour.
        pub ttl_ms: u64,
    }
    number: family::COORDINATION, 16;
    reply: RwLockResult;
    kind: |_| Kind::Write;
    needs: |lock| Needs::right(Action::Write, Over::Name(&lock.name));

    /// Tells who holds a lock.
    pub struct RwLockStatus {
        /// The lock's name.
        pub name: Key,
    }
    number: family::COORDINATION, 17;
    reply: RwLockHolders;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |lock| Needs::right(Action::Read, Over::Name(&lock.name));
}

/// Holds as long as this writer has the lock `name`. The fence of a reader holds until a writer has the lock.
pub fn fence(held: &Held, name: &Key) -> Result<Compare, ApiError> {
    keys::fence(keys::RWLOCK_KEYS, name, held.fencing_token)
}
