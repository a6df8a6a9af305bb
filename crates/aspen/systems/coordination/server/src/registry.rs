//! The service registry in a node. [`aspen_coordination::registry`] has the requests and their guarantees.

mod handlers;
mod service;

pub(crate) use handlers::INSTANCES;
pub use handlers::find_instances;
pub use service::RegistryService;
