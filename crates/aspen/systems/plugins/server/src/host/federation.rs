//! Functions about followed clusters. They show no followers, and no names of shared items.

use aspen_federation::{GetFederation, GetKeyOrigin};
use aspen_wasm_guest_sdk::host::FederationSource;
use net_wasm::Reply;

use super::{InstanceHost, answer};

impl InstanceHost {
    pub(super) fn key_origin(&self, key: &[u8]) -> Result<Reply, Reply> {
        self.allow("kv_read")?;
        answer(&self.ask(&GetKeyOrigin { key: self.key(key)?, revision: None })?.source)
    }

    pub(super) fn sources(&self) -> Result<Reply, Reply> {
        let sources = self.ask(&GetFederation {})?.sources.into_iter();
        let sources = sources.map(|source| FederationSource {
            name: source.name,
            state: source.standing.state.name().to_owned(),
            priority: source.priority,
            lag_ms: source.standing.lag_ms,
            contact_ms: source.contact_ms,
            conflicts: source.standing.conflicts,
        });
        answer(&sources.collect::<Vec<_>>())
    }
}
