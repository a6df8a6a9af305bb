//! Coordination primitives: the requests of counters, locks, queues, elections and the registry of services.
//!
//! Invariant: an operation is applied once, however often its request is repeated.

pub mod barrier;
pub mod counter;
pub mod election;
pub mod keys;
pub mod limiter;
pub mod limits;
pub mod lock;
pub mod objects;
pub mod queue;
pub mod registry;
pub mod rwlock;
pub mod semaphore;
pub mod sequence;

use aspen_api::RequestVisitor;

/// Visits every request of the crate, so that tests and fuzzing forget none.
pub fn each_request(visitor: &mut impl RequestVisitor) {
    counter::each_request(visitor);
    lock::each_request(visitor);
    rwlock::each_request(visitor);
    semaphore::each_request(visitor);
    sequence::each_request(visitor);
    limiter::each_request(visitor);
    barrier::each_request(visitor);
    election::each_request(visitor);
    queue::each_request(visitor);
    objects::each_request(visitor);
    registry::each_request(visitor);
}
