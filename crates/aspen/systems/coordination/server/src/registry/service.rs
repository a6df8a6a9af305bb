//! Routes the requests of the service registry to their handlers.

use std::sync::Arc;

use aspen_api::family;
use aspen_api::service::{Family, Routes, Service, Tier};
use aspen_table::AnyStore;

use super::handlers;

/// The service registry over a store.
pub struct RegistryService(pub AnyStore);

impl Service for RegistryService {
    fn family(&self) -> Family {
        Family { number: family::SERVICE, name: "services", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        let store = Arc::new(self.0.clone());
        Routes::default()
            .on(&store, handlers::register)
            .on(&store, handlers::deregister)
            .on(&store, handlers::heartbeat)
            .on(&store, handlers::update)
            .on(&store, handlers::discover)
            .on(&store, handlers::list)
            .on(&store, handlers::get)
    }
}
