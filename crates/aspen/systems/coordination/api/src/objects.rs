//! Lists the names of locks, queues and the other objects.

use aspen_api::kv::Consistency;
use aspen_api::{Action, Key, KeyRange, Kind, Needs, Over, family, numbers, record, request};

use crate::limits::MAX_LISTED_OBJECTS;

numbers! {
    /// A kind of object. Each kind has its own names.
    pub enum ObjectKind {
        /// Locks.
        Lock = 0 as "lock",
        /// Queues.
        Queue = 1 as "queue",
        /// Elections.
        Election = 2 as "election",
        /// Semaphores.
        Semaphore = 3 as "semaphore",
        /// Read-write locks.
        RwLock = 4 as "read-write lock",
        /// Barriers.
        Barrier = 5 as "barrier",
        /// Counters.
        Counter = 6 as "counter",
        /// Signed counters.
        SignedCounter = 7 as "signed counter",
        /// Sequences.
        Sequence = 8 as "sequence",
        /// Rate limiters.
        RateLimiter = 9 as "rate limiter",
    }
}

record! {
    /// The answer to [`ListObjects`].
    pub struct ObjectNames {
        /// The names, in byte order.
        pub names: Vec<Key> [MAX_LISTED_OBJECTS],
        /// Whether more names may follow.
        pub is_truncated: bool,
    }
}

request! {
    /// Lists the objects that have a record. A record can outlive its object: ask for the status of each name.
    pub struct ListObjects {
        /// The names to list. The caller needs the right to read the keys with these names.
        pub range: KeyRange,
        /// The kind of the objects.
        pub kind: ObjectKind,
        /// The page begins after this name.
        pub after: Option<Key>,
    }
    number: family::COORDINATION, 51;
    reply: ObjectNames;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |list| Needs::right(Action::Read, Over::Range(&list.range));
    next: |list, page| page.names.last().filter(|_| page.is_truncated).map(|last| Self {
        after: Some(last.clone()),
        ..list.clone()
    });
}
