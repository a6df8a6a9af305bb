//! Coordination primitives over the replicated store.
//!
//! Counters are transactions that any node may send. Everything that has holders or waits, such as locks and
//! queues, is a pure state machine (`machine.rs`), which an executor on the leader runs (`executor.rs`). The
//! state of an object is a row in the table of its kind (`rows.rs`).
//!
//! Invariants: an operation that succeeds at once costs one round of consensus; it is applied once, however
//! often its request is repeated.

mod active;
pub mod barrier;
pub mod counter;
pub mod election;
mod executor;
mod leader_mark;
pub mod limiter;
pub mod limits;
pub mod lock;
mod machine;
mod object;
pub mod queue;
mod record;
pub mod registry;
mod reply_cache;
mod rows;
pub mod rwlock;
pub mod semaphore;
pub mod sequence;
mod service;
mod survey;

use aspen_api::RequestVisitor;
use aspen_part::{InvalidSetting, Part, Site};

pub use registry::RegistryService;
pub use service::CoordinationService;
pub use survey::{Counted, Survey, SurveyedQueue, SurveyedService, survey};

/// There are no settings.
pub type Settings = ();

/// Locks, queues and the like, and the registry of services, as a part of a node.
pub fn part(site: &Site, (): Settings) -> Result<Part, InvalidSetting> {
    let coordination = CoordinationService::new(site.store.clone(), site.member.clone());
    Ok(Part::service(coordination).and(RegistryService(site.store.clone())).tables(rows::TABLES))
}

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
    registry::each_request(visitor);
}
