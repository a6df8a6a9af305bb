//! Routes the API requests that manage DNS records and zones to their handlers. DNS queries do not pass through
//! here.

use std::sync::Arc;

use aspen_api::family;
use aspen_api::service::{Family, Routes, Service, Tier};
use aspen_table::AnyStore;

use crate::{records, zones};

/// The service that manages the DNS records and zones in a store.
pub struct DnsService(pub AnyStore);

impl Service for DnsService {
    fn family(&self) -> Family {
        Family { number: family::DNS, name: "dns", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        let store = Arc::new(self.0.clone());
        Routes::default()
            .on(&store, records::set)
            .on(&store, records::get)
            .on(&store, records::delete)
            .on(&store, records::scan)
            .on(&store, records::resolve)
            .on(&store, zones::set)
            .on(&store, zones::get)
            .on(&store, zones::list)
            .on(&store, zones::delete)
    }
}
