//! Garbage collection of the cold tier: deletes uploads that no record refers to, in two passes. The first pass
//! marks the upload with the empty object `unused-TIME` in its folder. A later pass deletes the upload, or
//! deletes the mark if a record refers to the upload.
//!
//! The mark is on the S3 server, so partitioned nodes remove each other's wrong marks.
//!
//! Invariant: an upload is deleted only after all nodes have reported it as unused twice, [`UNUSED_MS`] apart.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use net_objects::{Listed, Objects};

use super::{ColdLocation, UPLOAD_MS};
use crate::peers::Peers;
use crate::protocol::{BlobResult, NodeResults, PAGE};
use crate::record::Record;
use crate::roster::absence;
use crate::{BlobError, BlobHash};

/// Time for which an unused upload stays.
const UNUSED_MS: u64 = 48 * 3_600 * 1_000;
const MARK: &str = "unused-";

/// A folder on the server.
struct Upload {
    folder: String,
    blob: BlobHash,
    created_ms: u64,
    pieces: Vec<String>,
    /// The names of its marks, by their times.
    marks: BTreeMap<u64, String>,
}

impl Upload {
    fn parse(folder: &str) -> Option<Self> {
        let mut parts = folder.rsplit('/').next()?.split('-');
        let blob = parts.next()?.parse().ok()?;
        let created_ms = parts.next()?.parse().ok()?;
        let (pieces, marks) = Default::default();
        Some(Self { folder: folder.to_owned(), blob, created_ms, pieces, marks })
    }

    fn all(objects: Vec<Listed>) -> Vec<Self> {
        let mut all = BTreeMap::new();
        for Listed { name, .. } in objects {
            let Some((folder, file)) = name.rsplit_once('/') else { continue };
            let Some(upload) = Self::parse(folder) else { continue };
            let upload = all.entry(folder.to_owned()).or_insert(upload);
            match file.strip_prefix(MARK).and_then(|time| time.parse().ok()) {
                Some(marked_ms) => drop(upload.marks.insert(marked_ms, name)),
                None => upload.pieces.push(name),
            }
        }
        all.into_values().collect()
    }
}

impl Peers {
    /// Marks and deletes the unused uploads of a location. While a node is silent, it only removes marks, and
    /// fails.
    pub(crate) async fn collect_cold(
        &self,
        cold_store: &ColdLocation,
        now_ms: u64,
    ) -> BlobResult<()> {
        let server = self.server(cold_store).await?;
        let mut doubt = None;
        for page in Upload::all(server.list(&cold_store.space).await?).chunks(PAGE) {
            let (used, silence) = self.used_folders(page).await;
            doubt = doubt.or(silence);
            for upload in page {
                if used.contains(&upload.folder) {
                    for mark in upload.marks.values() {
                        server.delete(mark).await?;
                    }
                } else if doubt.is_none() && upload.created_ms < now_ms.saturating_sub(UPLOAD_MS) {
                    self.mark_or_delete(&server, upload, now_ms).await?;
                }
            }
        }
        doubt.map_or(Ok(()), Err)
    }

    /// The folders that records name, and the error of a node that does not answer.
    async fn used_folders(&self, uploads: &[Upload]) -> (BTreeSet<String>, Option<BlobError>) {
        let blobs: Vec<BlobHash> = uploads.iter().map(|upload| upload.blob).collect();
        let absent = self.absent().first().copied().map(absence);
        let known: NodeResults<Vec<Option<Record>>> = self.ask_all("known", &blobs).await;
        let silence = known.iter().find_map(|(_, records)| records.as_ref().err().cloned());
        let records = known.into_iter().flat_map(|(_, records)| records).flatten().flatten();
        let kept = records.filter(|record| record.wanted() > 0);
        (kept.filter_map(|it| Some(it.cold?.folder(it.hash))).collect(), silence.or(absent))
    }

    async fn mark_or_delete(
        &self,
        server: &Objects,
        upload: &Upload,
        now_ms: u64,
    ) -> BlobResult<()> {
        // A mark in the future comes from a wrong clock.
        let Some((marked_ms, _)) = upload.marks.range(..=now_ms).next_back() else {
            return Ok(server
                .put(&format!("{}/{MARK}{now_ms}", upload.folder), Bytes::new())
                .await?);
        };
        let subject = format!("blob {}", upload.blob);
        if now_ms - marked_ms >= UNUSED_MS
            && let Some(begun) =
                self.reconciler.begin("delete cold blob", &subject, "no node needs it")
        {
            for name in upload.pieces.iter().chain(upload.marks.values()) {
                server.delete(name).await?;
            }
            begun.end(Ok(()));
        }
        Ok(())
    }
}
