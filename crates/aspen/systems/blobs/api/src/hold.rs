//! Stores blobs that a row will refer to, and holds them until that row is written.
//!
//! A hold is a row of the store, so a sweep on any member sees either the hold or the row that replaced it.
//!
//! Invariants: a blob gets its name only after its hold is stored or its fence is read; a hold ends early only
//! when it is known whether the row was written.

use std::hash::{BuildHasher, RandomState};
use std::io::{Cursor, Read};
use std::sync::Arc;
use std::time::Duration;

use aspen_api::kv::Lifetime;
use aspen_api::service::BoxFuture;
use aspen_api::{ApiError, ErrorCode, KeyValueStore};
use aspen_client::Client;
use aspen_table::{AnyStore, Hex, Table};
use bytes::Bytes;
use net_blobs::{BlobHash, Blobs, KeepOptions, Part, Stored};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::limits::{BLOB_HOLD_TIME, MAX_BLOB_HOLD_TIME};
use crate::{BlobsError, Fence, HoldBlob};

/// Empty rows with a time to live, by the hash of the held blob and the id of the hold.
pub const HOLDS: Table<(String, Hex), Bytes> = Table::raw("blob_holds", "_system:blobs:hold/{}/{}");
/// Time between two renewals of a hold.
const RENEWAL: Duration = Duration::from_secs(300);
/// Time for which a client waits for the end of its holds. They also end by themselves.
const END_TIME: Duration = Duration::from_secs(5);

/// Writes or deletes the row of a hold.
pub async fn write_hold(store: &impl KeyValueStore, hold: HoldBlob) -> Result<(), ApiError> {
    let HoldBlob { blob, id, ttl_ms } = hold;
    if u128::from(ttl_ms) > MAX_BLOB_HOLD_TIME.as_millis() {
        return Err(ApiError::new(ErrorCode::InvalidRequest, "a blob is held for a day at most"));
    }
    let key = HOLDS.key(&(blob.to_string(), Hex(id)))?;
    match ttl_ms {
        0 => store.delete(key).await.map(drop),
        _ => store.set_with_lifetime(key, Bytes::new(), Lifetime::Ttl { ttl_ms }).await.map(drop),
    }
}

/// The way to the rows of holds.
#[derive(Clone)]
struct Writer {
    write: Arc<dyn Fn(HoldBlob) -> BoxFuture<'static, Result<(), ApiError>> + Send + Sync>,
    /// Whether the process lives long enough to end holds in the background.
    is_node: bool,
}

impl Writer {
    fn set(
        &self,
        (blob, id): (BlobHash, u64),
        time: Duration,
    ) -> BoxFuture<'static, Result<(), ApiError>> {
        (self.write)(HoldBlob { blob, id, ttl_ms: time.as_millis() as u64 })
    }
}

/// One held blob.
struct Held {
    writer: Writer,
    name: (BlobHash, u64),
    renewing: JoinHandle<()>,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.renewing.abort();
    }
}

/// Keeps some blobs from being released for as long as it lives. Call [`Hold::end`] once their rows are
/// written, or surely will not be. After a drop the blobs stay for another hour, since a write may still be
/// under way.
#[derive(Default)]
#[must_use = "keep the hold until the row is written"]
pub struct Hold(Vec<Held>);

impl Hold {
    /// Also holds the blobs of another hold.
    pub fn add(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// Ends the hold.
    #[net_task::boxed]
    pub async fn end(self) {
        for held in self.0 {
            let ending = held.writer.set(held.name, Duration::ZERO);
            let is_node = held.writer.is_node;
            drop(held);
            // After an error the row expires.
            if is_node {
                net_task::spawn(ending);
            } else {
                let _ = timeout(END_TIME, ending).await;
            }
        }
    }

    /// Leaves the hold of one blob to the program that writes its row, for a day. Returns the number for
    /// [`RowBlobs::take_over`].
    #[net_task::boxed]
    pub async fn hand_over(mut self) -> Result<u64, ApiError> {
        let Some(held) = self.0.pop() else { return Ok(0) };
        held.renewing.abort();
        held.writer.set(held.name, MAX_BLOB_HOLD_TIME).await?;
        Ok(held.name.1)
    }
}

/// The blobs of a cluster, for systems whose rows refer to blobs. A table must declare the name in the options
/// with [`Table::blobs`]. Cheap to clone.
#[derive(Clone)]
pub struct RowBlobs {
    blobs: Blobs,
    writer: Writer,
}

impl RowBlobs {
    /// For a part of a node.
    pub fn in_node(store: impl KeyValueStore + Clone, blobs: &Blobs) -> Self {
        let write = move |hold| -> BoxFuture<'static, _> {
            let store = store.clone();
            Box::pin(async move { write_hold(&store, hold).await })
        };
        Self { blobs: blobs.for_system(), writer: Writer { write: Arc::new(write), is_node: true } }
    }

    /// For a client, which has opened `blobs` for writing.
    pub fn of_client(client: &Client, blobs: &Blobs) -> Self {
        let client = client.clone();
        let write = move |hold: HoldBlob| -> BoxFuture<'static, _> {
            let client = client.clone();
            Box::pin(async move { client.send(hold).await.map(drop) })
        };
        Self {
            blobs: blobs.for_system(),
            writer: Writer { write: Arc::new(write), is_node: false },
        }
    }

    /// Stores within a team's disk quota: see [`Blobs::for_team`].
    pub fn for_team(self, team: Option<&str>) -> Self {
        Self { blobs: self.blobs.for_team(team), ..self }
    }

    /// Stores all that can be read.
    pub async fn put(
        &self,
        input: impl Read + Send + 'static,
        options: &KeepOptions,
    ) -> Result<(Stored, Hold), BlobsError> {
        self.blobs
            .uploading(async { self.keep(self.blobs.send(input).await?, options).await })
            .await
    }

    /// Stores bytes without a hold. If the transaction with the fence fails, call [`RowBlobs::put`].
    #[net_task::boxed]
    pub async fn put_fenced(
        &self,
        store: &AnyStore,
        bytes: Bytes,
        options: &KeepOptions,
    ) -> Result<(Stored, Fence), BlobsError> {
        let fence = Fence::read(store).await?;
        Ok((self.blobs.put(Cursor::new(bytes), options).await?, fence))
    }

    /// Makes one blob of parts that are stored already.
    #[net_task::boxed]
    pub async fn join(
        &self,
        parts: &[Part],
        options: &KeepOptions,
    ) -> Result<(Stored, Hold), BlobsError> {
        self.blobs
            .uploading(async { self.keep(self.blobs.join(parts, options).await?, options).await })
            .await
    }

    /// Keeps a blob that another program has stored, and continues its hold ([`Hold::hand_over`]).
    #[net_task::boxed]
    pub async fn take_over(
        &self,
        blob: BlobHash,
        id: u64,
        options: &KeepOptions,
    ) -> Result<Hold, BlobsError> {
        let hold = self.hold((blob, id)).await?;
        self.blobs.keep(blob, options).await?;
        Ok(hold)
    }

    async fn keep(&self, data: Part, options: &KeepOptions) -> Result<(Stored, Hold), BlobsError> {
        let hold = self.hold((data.hash, RandomState::new().hash_one(()))).await?;
        match self.blobs.keep_part(data, options).await {
            Ok(stored) => Ok((stored, hold)),
            Err(error) => {
                hold.end().await;
                Err(error.into())
            }
        }
    }

    async fn hold(&self, name: (BlobHash, u64)) -> Result<Hold, ApiError> {
        let writer = self.writer.clone();
        writer.set(name, BLOB_HOLD_TIME).await?;
        let renewing = net_task::spawn(async move {
            loop {
                sleep(RENEWAL).await;
                if let Err(error) = writer.set(name, BLOB_HOLD_TIME).await {
                    tracing::warn!(%error, blob = %name.0, "cannot renew the hold of a blob; retrying");
                }
            }
        });
        Ok(Hold(vec![Held { writer: self.writer.clone(), name, renewing }]))
    }
}
