//! Creates and signs the events of a chain.

use std::collections::BTreeMap;

use bytes::Bytes;
use net_crypto::{EntityKeypair, digest, origin_hash};
use net_types::OriginHash;

use crate::{CausalLink, ChainEvent};

/// Maximum number of entities in one horizon.
const MAX_ORIGINS: usize = 1_024;

/// The last event that an entity has seen of each other entity's chain. Its digest in a link shows later on
/// what the event was based.
#[derive(Clone, Debug, Default)]
pub struct Horizon(BTreeMap<OriginHash, u64>);

impl Horizon {
    /// Notes an event of another entity. Beyond 1,024 entities, new ones are left out; false then.
    pub fn observe(&mut self, origin: OriginHash, sequence: u64) -> bool {
        if self.0.len() >= MAX_ORIGINS && !self.0.contains_key(&origin) {
            return false;
        }
        let seen = self.0.entry(origin).or_default();
        *seen = sequence.max(*seen);
        true
    }

    /// The digest for a link; 0 if nothing was seen.
    pub fn digest(&self) -> u64 {
        if self.0.is_empty() {
            return 0;
        }
        let rows = self.0.iter().flat_map(|(origin, sequence)| [origin.0, *sequence]);
        let bytes: Vec<u8> = rows.flat_map(u64::to_le_bytes).collect();
        let hash = digest(b"net-horizon-v1", &[&bytes]);
        hash[..8].iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
    }
}

/// Appends to the chain of one entity. There must be one author of a chain at a time: two make a fork.
pub struct Author {
    keys: EntityKeypair,
    head: Option<ChainEvent>,
}

impl Author {
    /// The author of a chain that does not exist yet.
    pub fn new(keys: EntityKeypair) -> Self {
        Self { keys, head: None }
    }

    /// Continues a chain after its last event, which is signed.
    pub fn after(keys: EntityKeypair, head: ChainEvent) -> Self {
        Self { keys, head: Some(head) }
    }

    /// The events for some payloads, the last of them signed. A new chain begins with an event of its own.
    pub fn append(&mut self, payloads: &[Bytes], horizon: u64) -> Vec<ChainEvent> {
        let mut events = Vec::with_capacity(payloads.len() + 1);
        let mut head = self.head.take().unwrap_or_else(|| {
            let link = CausalLink::genesis(origin_hash(&self.keys.entity_id()));
            let genesis = ChainEvent { link, payload: Bytes::new(), proof: None };
            events.push(genesis.clone());
            genesis
        });
        for payload in payloads {
            let link = head.link.next(&head.payload, horizon);
            head = ChainEvent { link, payload: payload.clone(), proof: None };
            events.push(head.clone());
        }
        if let Some(last) = events.last_mut() {
            last.sign(&self.keys);
        }
        self.head = Some(head);
        events
    }
}
