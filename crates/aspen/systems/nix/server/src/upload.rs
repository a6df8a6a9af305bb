//! Stores an uploaded archive, until its narinfo arrives at any member.
//!
//! Invariant: the name of an upload is the hash of its bytes, so one uploader cannot replace another's archive.

use std::io;

use aspen_api::kv::Lifetime;
use aspen_api::team::{self, TeamName};
use aspen_api::{ApiError, ErrorCode, invalid};
use aspen_blobs::RowBlobs;
use aspen_nix::Sha256;
use aspen_transfers::{Incoming, Reservation, Transfers, wait};
use axum::body::{Body, BodyDataStream};
use bytes::Bytes;
use futures_util::StreamExt;
use net_blobs::KeepOptions;
use ring::digest::{Context, SHA256};
use tokio::sync::mpsc::Sender;

use crate::http::Call;
use crate::limits::{NIX_DRAIN_TIME, NIX_TEAM_UPLOADS_MIB, NIX_UPLOAD_LIFE_MS};
use crate::rows::{BLOBS, CacheRow, UPLOADS, UploadRow};
use crate::unavailable;
use crate::unpack::{Compression, Unpacker};

type Pieces = futures_util::stream::Fuse<BodyDataStream>;

fn parse_url(url: &str) -> Result<(Sha256, Compression), ApiError> {
    let (hash, compression) = match url.strip_prefix("nar/").and_then(|name| name.split_once('.')) {
        Some((hash, "nar")) => (hash, Compression::None),
        Some((hash, "nar.xz")) => (hash, Compression::Xz),
        Some((hash, "nar.zst")) => (hash, Compression::Zstd),
        _ => {
            return Err(invalid(
                "unknown compression: end the cache's URL with ?compression=zstd, xz or none",
            ));
        }
    };
    Ok((hash.parse()?, compression))
}

/// The memory of an upload, in the budgets of its team and of the member.
struct Memory {
    team: Option<Reservation>,
    member: Reservation,
}

impl Memory {
    async fn wait<T>(&mut self, client: impl Future<Output = T>) -> Result<T, ApiError> {
        let waited = wait(self.team.as_mut(), self.member.wait(client)).await;
        waited.map_err(unavailable)?.map_err(unavailable)
    }

    fn moved(&mut self, bytes: usize) {
        self.team.iter_mut().chain([&mut self.member]).for_each(|it| it.moved(bytes));
    }
}

impl Call {
    async fn reserve(&self, team: Option<&str>, mib: u32) -> Result<Memory, ApiError> {
        let new = || Transfers::new(NIX_TEAM_UPLOADS_MIB);
        let of_team =
            |team: &str| self.caches.team_uploads.get_or_insert_with(team.to_owned(), new);
        let team = match team.map(of_team) {
            Some(budget) => Some(self.transfer(&budget).reserve(mib).await.map_err(unavailable)?),
            None => None,
        };
        let member = self.transfer(&self.caches.uploads).reserve(mib).await.map_err(unavailable)?;
        Ok(Memory { team, member })
    }

    pub(crate) async fn upload(
        &self,
        cache: &CacheRow,
        team: Option<&str>,
        body: Body,
    ) -> Result<(), ApiError> {
        let mut body = body.into_data_stream().fuse();
        let mut stored = self.store_archive(cache, team, &mut body).await;
        // Nix repeats an upload after the status 507, but not after 413.
        if let Err(ApiError { code: code @ ErrorCode::QuotaExceeded, .. }) = &mut stored {
            *code = ErrorCode::TooLarge;
        }
        if stored.as_ref().is_err_and(|error| error.code == ErrorCode::TooLarge) {
            // If the connection closes while Nix sends, Nix may never read the reason.
            let drain = async { while let Some(Ok(_)) = body.next().await {} };
            let _ = tokio::time::timeout(NIX_DRAIN_TIME, drain).await;
        }
        stored
    }

    async fn store_archive(
        &self,
        cache: &CacheRow,
        team: Option<&str>,
        body: &mut Pieces,
    ) -> Result<(), ApiError> {
        let site = &self.caches.site;
        let max_bytes = cache.about.settings.max_path_bytes;
        let (hash, compression) = parse_url(&self.url)?;
        let mut memory = self.reserve(team, compression.memory_mib()).await?;
        let (sender, incoming) = Incoming::channel();
        let (archive, verdict) =
            Unpacker::new(incoming, compression, max_bytes).map_err(unavailable)?;
        let blobs = RowBlobs::in_node(site.store.clone(), &site.blobs).for_team(team);
        let options = KeepOptions::named(BLOBS);
        let passed = async {
            let passed = tokio::select! {
                passed = pass(body, &sender, &mut memory, hash, max_bytes) => passed,
                error = self.revoked() => Err(error),
            };
            if passed.is_err() {
                let _ = sender.send(Err(io::Error::other("the upload has failed"))).await;
            }
            drop(sender);
            passed
        };
        let (passed, stored) = tokio::join!(passed, blobs.put(archive, &options));
        passed?;
        let facts = verdict.get().cloned().transpose()?;
        let (stored, hold) = stored?;
        let facts = facts.ok_or_else(|| invalid("cannot unpack the archive"))?;
        let key = (self.cache.clone(), self.url.clone());
        let row = UploadRow { facts, data: stored.data };
        let txn = site.transactor().begin();
        txn.set_with_lifetime(&UPLOADS, &key, &row, Lifetime::Ttl { ttl_ms: NIX_UPLOAD_LIFE_MS });
        // It compares no row, so it has no conflict.
        team::scope(team.map(TeamName::new), Box::pin(txn.commit())).await?;
        hold.end().await;
        Ok(())
    }
}

/// Passes a body to the thread that unpacks it, and checks its hash.
async fn pass(
    body: &mut Pieces,
    sender: &Sender<io::Result<Bytes>>,
    memory: &mut Memory,
    expected: Sha256,
    max_bytes: u64,
) -> Result<(), ApiError> {
    let mut hash = Context::new(&SHA256);
    // Compression enlarges random bytes a little.
    let mut left = max_bytes + max_bytes / 64 + 1_024;
    while let Some(piece) = memory.wait(body.next()).await? {
        let piece = piece.map_err(|error| invalid(format!("cannot read the upload: {error}")))?;
        let large =
            || ApiError::new(ErrorCode::TooLarge, "the upload exceeds the cache's --max-path-size");
        left = left.checked_sub(piece.len() as u64).ok_or_else(large)?;
        memory.moved(piece.len());
        hash.update(&piece);
        if sender.send(Ok(piece)).await.is_err() {
            // The thread has failed, and tells why itself.
            return Ok(());
        }
    }
    match Sha256::from(hash) {
        found if found == expected => Ok(()),
        found => {
            Err(invalid(format!("the upload has the hash {found}, and its name says {expected}")))
        }
    }
}
