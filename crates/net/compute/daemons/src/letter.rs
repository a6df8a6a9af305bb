//! Letters: history records from writers other than the host, such as an operator or a standby that is ready to
//! take over.
//!
//! The host appends so often that another writer would always lose the race for the end of the chain. So a
//! letter is not part of the chain. It is signed with the daemon's key, and is valid at any position.

use bytes::Bytes;
use net_crypto::{EntityKeypair, SIGNATURE_BYTES, verify};
use net_wire::schema::Wire;

use crate::record::Record;

/// The first byte. Events of a chain begin with another one.
const MARK: u8 = 0xd2;
const DOMAIN: &[u8] = b"net-daemon-letter-v1";

/// Whether an event of a history is a letter.
pub(crate) fn is_letter(event: &[u8]) -> bool {
    event.first() == Some(&MARK)
}

/// The event for a letter.
pub(crate) fn write(seed: [u8; 32], record: &Record) -> Bytes {
    let content = record.to_bytes();
    let signature = EntityKeypair::from_seed(seed).sign(DOMAIN, &content);
    [&[MARK], &signature[..], &content].concat().into()
}

/// The encoded record of a letter, without a check of its signature.
pub(crate) fn content(event: &Bytes) -> Option<Bytes> {
    event.get(1 + SIGNATURE_BYTES..).filter(|_| is_letter(event)).map(|it| event.slice_ref(it))
}

/// Reads a letter, if it is one and genuine.
pub(crate) fn read(seed: [u8; 32], event: &Bytes) -> Option<Record> {
    let content = content(event)?;
    let signature = event.get(1..1 + SIGNATURE_BYTES)?.try_into().ok()?;
    let entity = EntityKeypair::from_seed(seed).entity_id();
    verify(&entity, DOMAIN, &content, &signature).ok()?;
    let record = Record::from_bytes(content).ok()?;
    // What only a host says needs the chain.
    matches!(record, Record::Asked { .. } | Record::AskedIf { .. } | Record::Ready { .. })
        .then_some(record)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_genuine_letters_of_others_are_read() {
        let ours = [1; 32];
        let theirs = [2; 32];
        let ready = Record::Ready { node: 7 };
        let letter = write(ours, &ready);
        assert_eq!(read(ours, &letter), Some(ready));
        assert_eq!(read(theirs, &letter), None);
        let mut changed = letter.to_vec();
        *changed.last_mut().unwrap_or(&mut 0) ^= 1;
        assert_eq!(read(ours, &changed.into()), None);
        let claim = write(ours, &Record::Claimed { host: 7, incarnation: 1 });
        assert_eq!(read(ours, &claim), None, "a host claims in the chain");
        assert_eq!(read(ours, &letter.slice(..20)), None);
    }
}
