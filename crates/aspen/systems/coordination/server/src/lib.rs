//! Coordination primitives over the replicated store. [`aspen_coordination`] has their requests.
//!
//! Counters are transactions that any node may send. Everything that has holders or waits, such as locks and
//! queues, is a pure state machine (`machine.rs`), which an executor on the leader runs (`executor.rs`). The
//! state of an object is a row in the table of its kind (`rows.rs`).
//!
//! Invariants: an operation that succeeds at once costs one round of consensus; it is applied once, however
//! often its request is repeated.

mod active;
mod barrier;
mod counter;
mod election;
mod executor;
mod leader_mark;
mod limiter;
pub mod limits;
mod lock;
mod machine;
mod names;
mod object;
mod queue;
mod record;
mod registry;
mod reply_cache;
mod rows;
mod rwlock;
mod semaphore;
mod sequence;
mod service;
mod survey;

use aspen_part::{InvalidSetting, Part, Site};

pub use registry::{RegistryService, find_instances};
pub use service::CoordinationService;
pub use survey::{Counted, Survey, SurveyedQueue, SurveyedService, survey};

/// There are no settings.
pub type Settings = ();

/// Locks, queues and the like, and the registry of services, as a part of a node.
pub fn part(site: &Site, (): Settings) -> Result<Part, InvalidSetting> {
    let coordination = CoordinationService::new(site.store.clone(), site.member.clone());
    Ok(Part::service(coordination).and(RegistryService(site.store.clone())).tables(rows::TABLES))
}
