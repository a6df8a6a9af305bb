//! Fetches the large values of one source beside its other keys, so that no key waits for them.
//!
//! Values of a similar size share a lane, and take turns. So a value never waits for a much larger one.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::Poll;

use aspen_api::{ErrorCode, Key, team};
use aspen_blobs::large::{self, Reference};
use aspen_blobs::{Hold, RowBlobs};
use net_blobs::KeepOptions;
use net_types::lock;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::Result;
use crate::download::{Downloader, Meter};
use crate::limits::ITEM_RETRY;
use crate::protocol::{Wanted, unavailable};
use crate::rows::Awaited;

/// The state of one transfer, for the status.
#[derive(Default)]
pub(crate) struct Transfer {
    pub(crate) meter: Meter,
    /// Why its last attempt has failed.
    pub(crate) error: Mutex<Option<String>>,
}

struct Lane {
    key: Key,
    blob: Reference,
    transfer: Arc<Transfer>,
    /// Ends its task when it is dropped.
    task: JoinSet<Option<Hold>>,
}

/// A transfer that has ended.
pub(crate) struct Arrival {
    /// The key here.
    pub(crate) key: Key,
    pub(crate) blob: Reference,
    /// Absent if the source cannot ever give the value.
    pub(crate) hold: Option<Hold>,
}

#[derive(Default)]
pub(crate) struct Lanes(BTreeMap<u32, Lane>);

impl Lanes {
    /// Ends the transfers of values that are no longer awaited, and fills the free lanes.
    pub(crate) fn update<F>(
        &mut self,
        awaited: &BTreeMap<Key, Awaited>,
        start: impl Fn(&Key, Reference, Arc<Transfer>) -> F,
    ) where
        F: Future<Output = Option<Hold>> + Send + 'static,
    {
        let blob_of = |row: &Awaited| Reference::of(&row.reference);
        self.0.retain(|_, lane| awaited.get(&lane.key).and_then(blob_of) == Some(lane.blob));
        for (key, blob) in awaited.iter().filter_map(|(key, row)| Some((key, blob_of(row)?))) {
            // Each lane has values of up to four times the size of the lane before.
            self.0.entry((blob.bytes >> 20).max(1).ilog2() / 2).or_insert_with(|| {
                let transfer = Arc::<Transfer>::default();
                let mut task = JoinSet::new();
                task.spawn(team::scope(
                    team::current(),
                    Box::pin(start(key, blob, transfer.clone())),
                ));
                Lane { key: key.clone(), blob, transfer, task }
            });
        }
    }

    pub(crate) fn transfers(&self) -> Vec<Arc<Transfer>> {
        self.0.values().map(|lane| lane.transfer.clone()).collect()
    }

    /// Waits for the next transfer to end. Dropping the call loses nothing.
    pub(crate) async fn next(&mut self) -> Result<Arrival> {
        let (number, joined) = poll_fn(|context| {
            let ended = self.0.iter_mut().find_map(|(number, lane)| {
                match lane.task.poll_join_next(context) {
                    Poll::Ready(joined) => Some((*number, joined?)),
                    Poll::Pending => None,
                }
            });
            ended.map_or(Poll::Pending, Poll::Ready)
        })
        .await;
        let Lane { key, blob, .. } = self.0.remove(&number).expect("the lane was just polled");
        Ok(Arrival { key, blob, hold: joined.map_err(unavailable)? })
    }
}

/// Copies the blob of a key of the source, however many attempts it takes. `None` if the source cannot ever
/// give it.
pub(crate) async fn copy(
    downloader: Downloader,
    key: Key,
    blob: Reference,
    transfer: Arc<Transfer>,
) -> Option<Hold> {
    loop {
        match attempt(&downloader, &key, blob, &transfer.meter).await {
            Ok(hold) => return hold,
            Err(error) if error.code == ErrorCode::NotFound => return None,
            // The key has changed, and the change that ends this transfer is on its way.
            Err(error) if error.code == ErrorCode::Conflict => {}
            Err(error) => *lock(&transfer.error) = Some(format!("key {key}: {}", error.message)),
        }
        sleep(ITEM_RETRY).await;
        transfer.meter.received.store(0, std::sync::atomic::Ordering::Relaxed);
    }
}

/// The bytes always travel, since a hash alone must not give a key the contents of a local blob.
async fn attempt(
    downloader: &Downloader,
    key: &Key,
    blob: Reference,
    meter: &Meter,
) -> Result<Option<Hold>> {
    let site = &downloader.federation.site;
    let wanted = Wanted::LargeValue { key: key.clone(), reference: blob.to_value() };
    let file = downloader.get(wanted, blob.bytes, meter).await?;
    let blobs = RowBlobs::in_node(site.store.clone(), &site.blobs)
        .for_team(team::current().as_ref().map(|it| it.as_str()));
    let (stored, hold) = blobs.put(file.scratch.open()?, &KeepOptions::named(large::NAME)).await?;
    file.forget();
    Ok((Reference { hash: stored.hash, bytes: stored.data.bytes } == blob).then_some(hold))
}
