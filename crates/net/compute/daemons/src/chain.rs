//! Signs and verifies the records of a daemon's history. Each record links to the previous record, and is
//! signed with the daemon's key.
//!
//! Invariant: an event that does not continue the chain has no effect, no matter who appended it.

use bytes::Bytes;
use net_chain::{Author, ChainEvent};
use net_crypto::{EntityKeypair, origin_hash};
use net_types::EntityId;
use net_wire::schema::Wire;

use crate::letter;
use crate::record::Record;

/// Signs and verifies the records of a history.
pub(crate) struct Chain {
    seed: [u8; 32],
    head: Option<ChainEvent>,
}

impl Chain {
    /// The chain of a daemon with this seed, before its first event is known.
    pub(crate) fn new(seed: [u8; 32]) -> Self {
        Self { seed, head: None }
    }

    pub(crate) fn entity(&self) -> EntityId {
        EntityKeypair::from_seed(self.seed).entity_id()
    }

    /// The hash of the last link; empty before the first.
    pub(crate) fn head(&self) -> Bytes {
        self.head.iter().flat_map(|head| head.hash().0).collect()
    }

    /// The events that say something next.
    pub(crate) fn next(&self, records: &[Record]) -> Vec<Bytes> {
        let keys = EntityKeypair::from_seed(self.seed);
        let mut author = match &self.head {
            Some(head) => Author::after(keys, head.clone()),
            None => Author::new(keys),
        };
        let payloads: Vec<Bytes> = records.iter().map(Wire::to_bytes).collect();
        author.append(&payloads, 0).iter().map(ChainEvent::encode).collect()
    }

    /// Reads the next event of the log, if it is a letter or continues the chain. The beginning of a chain says
    /// nothing.
    pub(crate) fn take(&mut self, bytes: &Bytes) -> Option<Record> {
        if letter::is_letter(bytes) {
            return letter::read(self.seed, bytes);
        }
        let event = ChainEvent::decode(bytes).ok()?;
        let continues = match &self.head {
            Some(head) => event.link == head.link.next(&head.payload, 0),
            // Where one begins to read, there may be others before it.
            None => {
                let own = self.entity();
                event.link.origin == origin_hash(&own)
                    && event.proof.is_none_or(|proof| proof.entity == own)
            }
        };
        if !continues {
            return None;
        }
        let record = Record::from_bytes(event.payload.clone()).ok();
        self.head = Some(event);
        record
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_record_of_another_key_is_read() {
        let records = [Record::Ready { node: 1 }, Record::Ready { node: 2 }];
        let events = Chain::new([1; 32]).next(&records);
        let read = |seed| {
            let mut chain = Chain::new(seed);
            events.iter().filter_map(|event| chain.take(event)).count()
        };
        assert_eq!((read([1; 32]), read([2; 32])), (2, 0));
    }
}
