//! Semaphores: a number of permits that several holders share.
//!
//! The capacity is fixed while there are holders. Permits end with their holder's time, so a crashed holder
//! takes none with it. Requests are served in order of arrival, and small ones do not overtake large ones.

use aspen_api::kv::Consistency;
use aspen_api::{Action, Key, Kind, LogTime, Needs, Over, family, record, request};

use crate::limits::{MAX_HOLDER_BYTES, MAX_SEMAPHORE_HOLDERS};

record! {
    /// Permits of one holder.
    pub struct Permits {
        /// The name that the holder gave itself.
        pub holder: String [MAX_HOLDER_BYTES],
        /// The number of its permits.
        pub count: u64,
        /// The log time, in Unix milliseconds, at which they end unless they are renewed.
        pub deadline_ms: LogTime,
    }

    /// Who holds the permits of a semaphore.
    pub struct SemaphoreHolders {
        /// All permits, held or free; 0 if there is no holder.
        pub capacity: u64,
        /// The holders.
        pub holders: Vec<Permits> [MAX_SEMAPHORE_HOLDERS],
    }

    /// The answer to requests about a semaphore.
    pub struct SemaphoreResult {
        /// Whether the permits were acquired, renewed or released.
        pub is_success: bool,
        /// All permits, held or free; 0 if there is no holder.
        pub capacity: u64,
        /// Free permits.
        pub available: u64,
        /// Time until a holder's permits end unless they are renewed; 0 if there is no holder.
        pub retry_after_ms: u64,
    }
}

request! {
    /// Acquires permits, or waits for them in order of arrival. A holder that repeats this renews its permits,
    /// and has as many as it asked for last. `CONFLICT` while the semaphore is held with another capacity.
    pub struct SemaphoreAcquire {
        /// The semaphore's name.
        pub name: Key,
        /// A name for the holder that no other process uses.
        pub holder: String [MAX_HOLDER_BYTES],
        /// How many permits, at least 1.
        pub permits: u64,
        /// All permits of the semaphore.
        pub capacity: u64,
        /// Time until the permits end unless they are renewed, 1 ms to an hour.
        pub ttl_ms: u64,
        /// How long to wait, at most five minutes; 0 tries once.
        pub timeout_ms: u64,
    }
    number: family::COORDINATION, 18;
    reply: SemaphoreResult;
    kind: |_| Kind::Write;
    needs: |semaphore| Needs::right(Action::Write, Over::Name(&semaphore.name));
    waits: |semaphore| semaphore.timeout_ms;

    /// Renews the permits that a holder still has: their time starts again.
    pub struct SemaphoreRenew {
        /// The semaphore's name.
        pub name: Key,
        /// The holder.
        pub holder: String [MAX_HOLDER_BYTES],
        /// Time until the permits end unless they are renewed, 1 ms to an hour.
        pub ttl_ms: u64,
    }
    number: family::COORDINATION, 19;
    reply: SemaphoreResult;
    kind: |_| Kind::Write;
    needs: |semaphore| Needs::right(Action::Write, Over::Name(&semaphore.name));

    /// Releases permits of a holder.
    pub struct SemaphoreRelease {
        /// The semaphore's name.
        pub name: Key,
        /// The holder.
        pub holder: String [MAX_HOLDER_BYTES],
        /// How many permits; 0 releases all.
        pub permits: u64,
    }
    number: family::COORDINATION, 20;
    reply: SemaphoreResult;
    kind: |_| Kind::Write;
    needs: |semaphore| Needs::right(Action::Write, Over::Name(&semaphore.name));

    /// Tells who holds permits.
    pub struct SemaphoreStatus {
        /// The semaphore's name.
        pub name: Key,
    }
    number: family::COORDINATION, 21;
    reply: SemaphoreHolders;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |semaphore| Needs::right(Action::Read, Over::Name(&semaphore.name));
}
