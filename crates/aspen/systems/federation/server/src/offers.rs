//! The files that a member prepares for followers: large values, exports and attachments. It keeps each until
//! the follower has it, so that a transfer continues after a broken link.
//!
//! Invariant: a file is read only by the follower that has opened it, and only while its share has lost
//! nothing.

use std::collections::BTreeMap;
use std::io::{Read as _, Seek, SeekFrom};
use std::sync::Mutex;

use aspen_api::{Key, Prefix};
use aspen_blobs::large::{self, Reference};
use aspen_federation::Item;
use aspen_part::Site;
use bytes::Bytes;
use net_blobs::{BlobError, BlobHash};
use net_node::EntityId;
use net_types::lock;
use tokio::io::{AsyncReadExt, Take};
use tokio::time::Instant;

use crate::export::Export;
use crate::limits::{MAX_OFFERS, MAX_RANGE_BYTES, SMALL_BYTES, TRANSFER_LIFE};
use crate::listing::Kind;
use crate::protocol::{Envelope, Read, Ticket, Wanted, conflict, not_found, unavailable};
use crate::rows::{self, ShareRow};
use crate::scratch::{Scratch, disk_error};
use crate::{Result, history};

struct Offer {
    file: Scratch,
    hash: Bytes,
    /// What the share had when the file was opened.
    shared: Vec<Item>,
    used: Instant,
}

/// The files of one follower, by their labels.
type Files = BTreeMap<Bytes, Offer>;

/// The files by share and follower.
#[derive(Default)]
pub(crate) struct Offers(Mutex<BTreeMap<(String, EntityId), Files>>);

impl Offers {
    pub(crate) async fn open(
        &self,
        site: &Site,
        letter: &Envelope,
        share: &ShareRow,
        wanted: Wanted,
    ) -> Result<Ticket> {
        let label = wanted.label();
        let revision = rows::newest(&site.store).await?;
        let file = prepare(site, share, wanted).await?;
        let point = history::point(site, rows::newest(&site.store).await?).await?;
        let input = file.open()?;
        let measured =
            net_task::spawn_blocking(move || measure(input)).await.map_err(unavailable)?;
        let (hash, bytes, start) = measured.map_err(disk_error)?;
        if bytes > start.len() as u64 {
            let mut all = lock(&self.0);
            let files = all.entry((letter.share.clone(), letter.cluster)).or_default();
            files.insert(
                label,
                Offer {
                    file,
                    hash: hash.clone(),
                    shared: share.items.clone(),
                    used: Instant::now(),
                },
            );
            if files.len() > MAX_OFFERS {
                let oldest = files.values().map(|offer| offer.used).min();
                files.retain(|_, offer| Some(offer.used) != oldest);
            }
        }
        Ok(Ticket { hash, bytes, start, revision, point })
    }

    /// See [`Question::Range`](crate::protocol::Question::Range).
    pub(crate) fn range(
        &self,
        letter: &Envelope,
        share: &ShareRow,
        (label, hash): (Bytes, Bytes),
        offset: u64,
        bytes: u64,
    ) -> Result<Take<tokio::fs::File>> {
        let gone = || not_found("the file is no longer kept");
        let mut all = lock(&self.0);
        let files = all.get_mut(&(letter.share.clone(), letter.cluster)).ok_or_else(gone)?;
        let offer =
            files.get_mut(&label).filter(|it| it.hash == hash && share.require(&it.shared).is_ok());
        let offer = offer.ok_or_else(gone)?;
        offer.used = Instant::now();
        let mut file = offer.file.open()?;
        if bytes == 0 {
            files.remove(&label);
        }
        file.seek(SeekFrom::Start(offset)).map_err(disk_error)?;
        Ok(tokio::fs::File::from_std(file).take(bytes.min(MAX_RANGE_BYTES)))
    }

    pub(crate) fn expire(&self) {
        lock(&self.0).retain(|_, files| {
            files.retain(|_, offer| offer.used.elapsed() < TRANSFER_LIFE);
            !files.is_empty()
        });
    }
}

/// The hash, the size and the start of a file.
fn measure(file: std::fs::File) -> std::io::Result<(Bytes, u64, Bytes)> {
    let mut start = Vec::new();
    (&file).take(SMALL_BYTES as u64).read_to_end(&mut start)?;
    let mut hasher = blake3::Hasher::new();
    hasher.update(&start).update_reader(file)?;
    Ok((Bytes::copy_from_slice(hasher.finalize().as_bytes()), hasher.count(), start.into()))
}

async fn prepare(site: &Site, share: &ShareRow, wanted: Wanted) -> Result<Scratch> {
    match wanted {
        Wanted::LargeValue { key, reference } => large_value(site, share, key, &reference).await,
        Wanted::Export { item, summary } => {
            share.require_covered(&item)?;
            let scratch = Scratch::new(site)?;
            Kind::of(site, item.kind)?.system.export(&item.name, summary, scratch.path()).await?;
            Ok(scratch)
        }
        Wanted::Attachment { item, id } => {
            share.require_covered(&item)?;
            let blob = Kind::of(site, item.kind)?.system.attachment(&item.name, &id).await?;
            read_blob(site, blob.ok_or_else(|| not_found("the file was removed"))?).await
        }
    }
}

/// Reads the newest revision, so that a transfer needs no history.
async fn large_value(site: &Site, share: &ShareRow, key: Key, reference: &[u8]) -> Result<Scratch> {
    let store = &site.store;
    let prefixes = &rows::prefixes(&share.items, &Prefix::ALL)?;
    let read = Read::Fetch { revision: rows::newest(store).await?, keys: vec![key] };
    let page = Export { store, prefixes, generation: 0, now_ms: 0 }.read(None, read).await?;
    let held = page.entries.first().and_then(|it| it.value.as_deref()).and_then(Reference::of);
    let blob = held.filter(|held| Some(*held) == Reference::of(reference));
    let blob = blob.ok_or_else(|| conflict("the key has another value now"))?;
    // Any writer can store the text of a reference, also to a file that was never a value.
    let info = site.blobs.info(blob.hash).await.map_err(unavailable)?;
    if info.is_some_and(|it| !it.names.contains_key(large::NAME) || it.bytes != blob.bytes) {
        return Err(not_found("the key has no large value"));
    }
    read_blob(site, blob.hash).await
}

async fn read_blob(site: &Site, blob: BlobHash) -> Result<Scratch> {
    let absent = || not_found("the data is lost");
    let scratch = Scratch::new(site)?;
    match site.blobs.get(blob, scratch.open()?).await {
        Ok(_) => Ok(scratch),
        Err(BlobError::IsFolder(_) | BlobError::Malformed(_)) => Err(absent()),
        Err(error) => match site.blobs.lost(&[blob]).await {
            Ok(lost) if !lost.is_empty() => Err(absent()),
            _ => Err(unavailable(error)),
        },
    }
}
