//! Stores values that are too large for the Raft log as blobs. The key holds a reference to the blob.
//!
//! A reference is the text `__blob:HASH:BYTES`. A value that begins like one is stored as a blob too, so that
//! nothing else is taken for a reference.
//!
//! The writer states the size. A false size gains no quota, since nodes count the bytes that they store, and no
//! reader takes more bytes than the reference states.

use std::io::{Cursor, Read};

use aspen_api::kv::Lifetime;
use aspen_api::limits::MAX_VALUE_BYTES;
use aspen_api::{Key, KeyValueStore};
use aspen_client::Client;
use bytes::Bytes;
use net_blobs::{BlobError, BlobHash, Blobs, KeepOptions};

use crate::limits::MAX_VALUE_IN_MEMORY;
use crate::{BlobsError, Hold, Rights, RowBlobs, with_blobs};

/// The name that keeps blobs of values.
pub const NAME: &str = "kv";

/// A reference to a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reference {
    /// The blob with the value.
    pub hash: BlobHash,
    /// Its size.
    pub bytes: u64,
}

impl Reference {
    /// How each reference begins.
    pub const MARK: &str = "__blob:";

    /// The reference that a key has as its value, if it has one.
    pub fn of(value: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(value).ok()?.strip_prefix(Self::MARK)?;
        let (hash, bytes) = text.split_once(':')?;
        Some(Self { hash: hash.parse().ok()?, bytes: bytes.parse().ok()? })
    }

    /// The reference as a key holds it.
    pub fn to_value(self) -> Bytes {
        format!("{}{}:{}", Self::MARK, self.hash, self.bytes).into()
    }
}

/// Whether a value has to be stored as a blob.
pub fn is_large(value: &[u8]) -> bool {
    value.len() > MAX_VALUE_BYTES || value.starts_with(Reference::MARK.as_bytes())
}

async fn put(
    blobs: &RowBlobs,
    value: impl Read + Send + 'static,
) -> Result<(Reference, Hold), BlobsError> {
    let (stored, hold) = blobs.put(value, &KeepOptions::named(NAME)).await?;
    Ok((Reference { hash: stored.hash, bytes: stored.data.bytes }, hold))
}

/// Sets a key to a value of any size.
pub async fn set(
    client: &Client,
    blobs: &Blobs,
    (key, value): (Key, impl Read + Send + 'static),
    lifetime: Lifetime,
) -> Result<Reference, BlobsError> {
    let (reference, hold) = put(&RowBlobs::of_client(client, blobs), value).await?;
    client.set_with_lifetime(key, reference.to_value(), lifetime).await?;
    hold.end().await;
    Ok(reference)
}

/// The value that a reference stands for.
#[net_task::boxed]
pub async fn get(blobs: &Blobs, reference: Reference) -> Result<Vec<u8>, BlobError> {
    blobs.get_bytes(reference.hash, reference.bytes).await
}

/// A value as a key holds it: a large one is stored as a blob, and becomes a reference. Equal values have equal
/// references, so that keys can be compared with a large value. The blob is added to `hold`.
#[net_task::boxed]
pub async fn stored(client: &Client, value: Bytes, hold: &mut Hold) -> Result<Bytes, BlobsError> {
    stored_for(client, None, value, hold).await
}

/// The same for an administrator that stores within a team's quota: see [`Blobs::for_team`].
#[net_task::boxed]
pub async fn stored_for(
    client: &Client,
    team: Option<&str>,
    value: Bytes,
    hold: &mut Hold,
) -> Result<Bytes, BlobsError> {
    if !is_large(&value) {
        return Ok(value);
    }
    check(value.len() as u64)?;
    let (reference, held) =
        with_blobs(client, Rights::Write, |blobs| {
            let value = value.clone();
            async move {
                put(&RowBlobs::of_client(client, &blobs).for_team(team), Cursor::new(value)).await
            }
        })
        .await?;
    hold.add(held);
    Ok(reference.to_value())
}

/// The same for a node, which has the blobs at hand.
#[net_task::boxed]
pub async fn stored_in(
    blobs: &RowBlobs,
    value: Bytes,
    hold: &mut Hold,
) -> Result<Bytes, BlobsError> {
    if !is_large(&value) {
        return Ok(value);
    }
    check(value.len() as u64)?;
    let (reference, held) = put(blobs, Cursor::new(value)).await?;
    hold.add(held);
    Ok(reference.to_value())
}

/// The value that a key stands for: what it holds, or the blob to which that refers.
#[net_task::boxed]
pub async fn loaded(client: &Client, held: Bytes) -> Result<Bytes, BlobsError> {
    if Reference::of(&held).is_none() {
        return Ok(held);
    }
    with_blobs(client, Rights::Read, |blobs| {
        let held = held.clone();
        async move { loaded_from(&blobs, held).await }
    })
    .await
}

/// The same for a node, which has the blobs at hand.
#[net_task::boxed]
pub async fn loaded_from(blobs: &Blobs, held: Bytes) -> Result<Bytes, BlobError> {
    let Some(reference) = Reference::of(&held) else { return Ok(held) };
    check(reference.bytes)?;
    Ok(get(blobs, reference).await?.into())
}

fn check(bytes: u64) -> Result<(), BlobError> {
    if bytes > MAX_VALUE_IN_MEMORY {
        Err(BlobError::Invalid(format!(
            "the value has {bytes} bytes, and programs read and write at most {MAX_VALUE_IN_MEMORY}"
        )))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use net_blobs::BlobHash;

    use super::*;

    #[test]
    fn only_whole_references_are_references() {
        let reference = Reference { hash: BlobHash([7; 32]), bytes: 5_000_000 };
        assert_eq!(Reference::of(&reference.to_value()), Some(reference));
        for text in ["", "__blob:", "__blob:07:5", "value"] {
            assert_eq!(Reference::of(text.as_bytes()), None, "{text}");
        }
        assert!(is_large(&reference.to_value()) && !is_large(b"value"));
        assert!(is_large(&vec![0; MAX_VALUE_BYTES + 1]) && !is_large(&vec![0; MAX_VALUE_BYTES]));
    }
}
