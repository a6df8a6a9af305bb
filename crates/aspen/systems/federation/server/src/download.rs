//! Fetches the files of a source in ranges. A file that has partly arrived outlives its link, so a transfer
//! continues at its offset.
//!
//! Invariant: a file is used only if it has the hash that the source has signed.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use aspen_api::{ApiError, ErrorCode, team};
use aspen_part::Site;
use bytes::Bytes;
use net_disk::{Account, Growth};
use net_types::lock;
use tokio::time::Instant;

use crate::Result;
use crate::limits::{MAX_PARTIAL_FILES, MAX_RANGE_BYTES, RANGE_TIME, SMALL_BYTES, TRANSFER_LIFE};
use crate::link::Link;
use crate::protocol::{Question, Ticket, Wanted, forbidden, unavailable};
use crate::scratch::{Scratch, disk_error};
use crate::service::Federation;

/// Counts the bytes of some transfers, for the lag.
#[derive(Default)]
pub(crate) struct Meter {
    /// 0 until the source has named a size.
    pub(crate) expected: AtomicU64,
    pub(crate) received: AtomicU64,
}

impl Meter {
    /// The bytes that have yet to arrive, if the source has named a size.
    pub(crate) fn left(&self) -> Option<u64> {
        let expected = self.expected.load(Relaxed);
        (expected > 0).then(|| expected.saturating_sub(self.received.load(Relaxed)))
    }
}

/// A file of which a part, or all, has arrived.
struct Partial {
    ticket: Ticket,
    /// The reference, if the file is a large value. An older export is still of use, but an older value is not.
    reference: Option<Bytes>,
    scratch: Arc<Scratch>,
    file: File,
    /// Has read all bytes of the file, and so knows the offset.
    hasher: blake3::Hasher,
    account: Account,
    used: Instant,
}

type Slot = Arc<tokio::sync::Mutex<Option<Partial>>>;

/// The files by source and label.
#[derive(Default)]
pub(crate) struct Partials(Mutex<BTreeMap<(String, Bytes), Slot>>);

impl Partials {
    /// Drops the files of a source that is gone, or has another past now.
    pub(crate) fn clear(&self, source: &str) {
        lock(&self.0).retain(|(of, _), _| of != source);
    }

    pub(crate) fn expire(&self) {
        let mut kept = 0;
        lock(&self.0).retain(|_, slot| {
            let Some(idle) = Arc::get_mut(slot) else { return true };
            let is_fresh =
                idle.get_mut().as_ref().is_some_and(|it| it.used.elapsed() < TRANSFER_LIFE);
            kept += usize::from(is_fresh);
            is_fresh && kept <= MAX_PARTIAL_FILES
        });
    }
}

impl Partial {
    fn new(site: &Site, ticket: Ticket, reference: Option<Bytes>) -> Result<Self> {
        let scratch = Scratch::new(site)?;
        let start = ticket.start.clone();
        let mut partial = Self {
            ticket,
            reference,
            file: scratch.open()?,
            scratch: Arc::new(scratch),
            hasher: blake3::Hasher::new(),
            account: site
                .disk_quotas
                .account(team::current().as_ref().map_or("", |it| it.as_str())),
            used: Instant::now(),
        };
        partial.append(site, &start).map(|()| partial)
    }

    fn offset(&self) -> u64 {
        self.hasher.count()
    }

    /// It does not wait, so a dropped download leaves the file and its hash in step.
    fn append(&mut self, site: &Site, chunk: &[u8]) -> Result<()> {
        let end = self.offset() + chunk.len() as u64;
        if end > self.ticket.bytes {
            return Err(forbidden("the source sends more bytes than it has announced"));
        }
        site.member.check_disk_space()?;
        let advice = "Follow less of this source, or enlarge the disk";
        let available = self.account.check(chunk.len() as u64, Growth::New);
        available.map_err(|over| over.explain(self.account.team(), site.mesh.node_id(), advice))?;
        let _pending = self.account.set(end);
        self.file.write_all_at(chunk, self.offset()).map_err(disk_error)?;
        self.hasher.update(chunk);
        self.used = Instant::now();
        Ok(())
    }
}

/// Fetches files over one link.
#[derive(Clone)]
pub(crate) struct Downloader {
    pub(crate) federation: Arc<Federation>,
    pub(crate) link: Arc<Link>,
    /// The source's name here.
    pub(crate) source: String,
}

/// A whole file. The node keeps it for another attempt until [`Downloaded::forget`].
pub(crate) struct Downloaded {
    pub(crate) ticket: Ticket,
    pub(crate) scratch: Arc<Scratch>,
    slot: tokio::sync::OwnedMutexGuard<Option<Partial>>,
}

impl Downloaded {
    pub(crate) fn forget(mut self) {
        *self.slot = None;
    }
}

impl Downloader {
    /// Fetches a file of at most `limit` bytes, or the rest of it.
    pub(crate) async fn get(
        &self,
        wanted: Wanted,
        limit: u64,
        meter: &Meter,
    ) -> Result<Downloaded> {
        let label = wanted.label();
        let slot = lock(&self.federation.partials.0)
            .entry((self.source.clone(), label.clone()))
            .or_default()
            .clone();
        let mut slot = slot.lock_owned().await;
        let reference = match &wanted {
            Wanted::LargeValue { reference, .. } => Some(reference.clone()),
            Wanted::Export { .. } | Wanted::Attachment { .. } => None,
        };
        slot.take_if(|old| old.reference != reference);
        if let Some(partial) = slot.as_mut() {
            meter.received.fetch_add(partial.offset(), Relaxed);
            match self.fetch_rest(&label, partial, meter).await {
                // The member has restarted, or another member answers.
                Err(error) if error.code == ErrorCode::NotFound => {
                    meter.received.fetch_sub(partial.offset(), Relaxed);
                }
                fetched => return fetched.and_then(|()| finish(slot)),
            }
        }
        let ticket: Ticket = self.link.ask(Question::Open { wanted }).await?;
        if ticket.bytes > limit {
            return Err(ApiError::new(
                ErrorCode::TooLarge,
                format!("the source sends more than {limit} bytes"),
            ));
        }
        let partial = match slot.take().filter(|old| old.ticket.hash == ticket.hash) {
            Some(old) => slot.insert(Partial { ticket, ..old }),
            None => slot.insert(Partial::new(&self.federation.site, ticket, reference)?),
        };
        meter.received.fetch_add(partial.offset(), Relaxed);
        // To callers, `NOT_FOUND` means that the data is gone for good.
        self.fetch_rest(&label, partial, meter).await.map_err(|error| match error.code {
            ErrorCode::NotFound => unavailable(error.message),
            _ => error,
        })?;
        finish(slot)
    }

    /// Sizes each range so that it takes about [`RANGE_TIME`]. So little is under way at any time, and small
    /// answers pass a large file also on a slow link.
    async fn fetch_rest(&self, label: &Bytes, partial: &mut Partial, meter: &Meter) -> Result<()> {
        meter.expected.fetch_max(partial.ticket.bytes, Relaxed);
        let hash = partial.ticket.hash.clone();
        let range = |offset, bytes| Question::Range {
            label: label.clone(),
            hash: hash.clone(),
            offset,
            bytes,
        };
        if partial.offset() >= partial.ticket.bytes {
            return Ok(());
        }
        let mut bytes = SMALL_BYTES as u64;
        while partial.offset() < partial.ticket.bytes {
            let offset = partial.offset();
            let began = Instant::now();
            let mut answer = self.link.stream(range(offset, bytes)).await?;
            while let Some(chunk) = answer.next().await? {
                partial.append(&self.federation.site, &chunk)?;
                meter.received.fetch_add(chunk.len() as u64, Relaxed);
            }
            if partial.offset() == offset {
                return Err(forbidden("the source sends fewer bytes than it has announced"));
            }
            let fitting = bytes as f64 * RANGE_TIME.div_duration_f64(began.elapsed());
            bytes = (fitting as u64).min(2 * bytes).clamp(SMALL_BYTES as u64, MAX_RANGE_BYTES);
        }
        // Lets the source delete its file. Otherwise the file expires.
        if let Ok(mut closed) = self.link.stream(range(0, 0)).await {
            let _ = closed.next().await;
        }
        Ok(())
    }
}

fn finish(mut slot: tokio::sync::OwnedMutexGuard<Option<Partial>>) -> Result<Downloaded> {
    slot.take_if(|it| it.hasher.finalize().as_bytes()[..] != it.ticket.hash[..]);
    let whole =
        slot.as_ref().ok_or_else(|| forbidden("the source's file differs from its hash"))?;
    Ok(Downloaded { ticket: whole.ticket.clone(), scratch: whole.scratch.clone(), slot })
}
