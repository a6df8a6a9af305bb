//! A node of one process: the service over a store in memory.

use std::sync::Arc;

use aspen_api::kv::{Consistency, ScanKeys};
use aspen_api::service::{Origin, Registry, Services};
use aspen_api::testing::OpenGuard;
use aspen_api::{ApiError, KeyValueStore, Prefix, Request};
use aspen_dns::{
    DNS_PREFIX, DnsService, DnsSetRecord, DnsSetZone, Domain, Names, RecordData, RecordType,
};
use aspen_kv::{MemoryStore, Store};
use aspen_table::AnyStore;

/// A node within the test's process.
pub(crate) struct Node {
    pub(crate) store: Store<Arc<MemoryStore>>,
    pub(crate) registry: Arc<Registry>,
}

pub(crate) fn name(text: &str) -> Domain {
    text.parse().unwrap()
}

/// A record with values as in zone files.
pub(crate) fn record(domain: &str, record_type: RecordType, values: &[&str]) -> DnsSetRecord {
    let values: Vec<_> = values.iter().map(|value| (*value).to_owned()).collect();
    let data = RecordData::from_texts(record_type, &values).unwrap();
    let data_json = data.to_json().to_string();
    DnsSetRecord { domain: name(domain), record_type, ttl_seconds: None, data_json }
}

pub(crate) fn zone(text: &str) -> DnsSetZone {
    let is_enabled = None;
    let default_ttl_seconds = None;
    let description = None;
    DnsSetZone { name: name(text), is_enabled, default_ttl_seconds, description }
}

impl Node {
    pub(crate) fn start() -> Self {
        let store = Store(Arc::new(MemoryStore::new()));
        let registry =
            Registry::new(Arc::new(OpenGuard)).with(DnsService(AnyStore::new(store.clone())));
        Self { store, registry: Arc::new(registry.unwrap()) }
    }

    pub(crate) async fn ask<R: Request>(&self, request: R) -> Result<R::Reply, ApiError> {
        Services::new(self.registry.clone(), Origin::Process).call(None, request).await
    }

    /// Sets records.
    pub(crate) async fn fill(&self, records: &[(&str, RecordType, &[&str])]) {
        for (domain, record_type, values) in records {
            self.ask(record(domain, *record_type, values)).await.unwrap();
        }
    }

    /// All names, as the DNS port has them.
    pub(crate) async fn names(&self) -> Names {
        let range = Prefix::new(DNS_PREFIX).unwrap();
        let scan = ScanKeys { consistency: Consistency::Stale, ..ScanKeys::newest(range) };
        let mut names = Names::default();
        for entry in self.store.scan(scan).await.unwrap().entries {
            names.apply(&entry.key, Some(entry.item));
        }
        names
    }
}
