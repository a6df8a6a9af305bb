//! Copies the pieces of blobs that the archive lacks.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::pin::pin;

use futures_util::stream::iter;
use futures_util::{StreamExt, TryStreamExt};
use net_blobs::{BlobError, BlobHash, BlobInfo, Part, Tier, children_of};
use net_node::NodeId;
use net_types::lock;

use super::Reading;
use crate::limits::{PARALLEL_BLOBS, PARALLEL_PIECES};
use crate::manifest::{SavedBlob, encode};
use crate::{BackupError, RecordWriter, Result};

impl Reading<'_> {
    /// Copies one piece, unless the archive has it. Returns its children.
    async fn save_piece(&self, blob: BlobHash, piece: Part) -> Result<Vec<Part>> {
        let known = self.writer.kind(&piece.hash);
        if known == Some(false) {
            self.advance(piece.bytes);
            return Ok(Vec::new());
        }
        let _permit = self.pieces.acquire().await;
        // The archive may have a blob that the mesh has lost.
        let stored =
            if known.is_some() { self.writer.index.find(&piece.hash).await? } else { None };
        let (bytes, is_node) = match stored {
            Some((_, node)) => (node, true),
            None => {
                let (bytes, is_node) = self.source.blobs.piece(blob, piece.hash).await?;
                self.writer.add(piece.hash, is_node, bytes.clone()).await?;
                (bytes, is_node)
            }
        };
        if !is_node {
            self.advance(piece.bytes);
            return Ok(Vec::new());
        }
        Ok(children_of(bytes).ok_or(BlobError::Malformed(blob))?)
    }

    /// Copies a blob level by level.
    pub(super) async fn save_blob(&self, blob: BlobHash, bytes: u64) -> Result<()> {
        let mut level = vec![Part { hash: blob, bytes, is_node: true }];
        let mut seen = HashSet::new();
        while !level.is_empty() {
            let pieces = iter(level).map(|piece| self.save_piece(blob, piece));
            level = pieces.buffer_unordered(PARALLEL_PIECES).try_concat().await?;
            // A tree may name one node thousands of times.
            level.retain(|piece| seen.insert(piece.hash));
        }
        Ok(())
    }

    /// Copies a blob, or notes why that is impossible. Fails if the node that is asked is gone.
    async fn save_or_note(&self, blob: SavedBlob, is_needed: bool) -> Result<Option<SavedBlob>> {
        let error = match self.save_blob(blob.hash, blob.bytes).await {
            Ok(()) => return Ok(Some(blob)),
            Err(BackupError::Blobs(error)) => error,
            Err(error) => return Err(error),
        };
        self.source.blobs.has_piece(BlobHash([0; 32])).await?;
        let error = match self.save_blob(blob.hash, blob.bytes).await {
            Ok(()) => return Ok(Some(blob)),
            Err(BackupError::Blobs(_)) => error,
            Err(error) => return Err(error),
        };
        let is_released = !is_needed && self.source.blobs.info(blob.hash).await == Ok(None);
        if !is_released {
            let names: Vec<&str> = blob.names.keys().take(3).map(String::as_str).collect();
            self.note_gap(format!("the blob {} ({}): {error}", blob.hash, names.join(", ")));
        }
        Ok(None)
    }

    /// The blobs of a page of the list that belong to the backup, and whether each is needed for certain.
    fn choose<'n>(
        &self,
        listed: Vec<BlobInfo>,
        needed: impl Iterator<Item = &'n (BlobHash, String)>,
    ) -> Vec<(SavedBlob, bool)> {
        let mut chosen = BTreeMap::new();
        let new = |hash| (SavedBlob { hash, bytes: 0, names: BTreeMap::new(), team: None }, false);
        for (hash, name) in needed {
            let (blob, is_needed) = chosen.entry(*hash).or_insert_with(|| new(*hash));
            *is_needed = true;
            blob.names.insert(name.clone(), 0);
        }
        for BlobInfo { hash, bytes, names, team, .. } in listed {
            let (blob, _) = chosen.entry(hash).or_insert_with(|| new(hash));
            let is_free =
                |name: &str| self.source.rows.is_none() && !net_daemons::is_blob_name(name);
            let names = names
                .into_iter()
                .filter(|(name, _)| is_free(name) || blob.names.contains_key(name));
            let names: Vec<_> = names.collect();
            blob.names.extend(names);
            (blob.bytes, blob.team) = (bytes, team);
        }
        chosen.into_values().filter(|(blob, _)| !blob.names.is_empty()).collect()
    }

    /// Copies all blobs, and writes their list.
    pub(super) async fn save_blobs(&self, of_daemons: BTreeSet<(BlobHash, String)>) -> Result<()> {
        let mut needed = self.source.needed.union(&of_daemons).peekable();
        let mut list = RecordWriter::new(self.writer.clone());
        let mut after = None;
        let mut silent = BTreeSet::new();
        loop {
            let page = self.source.blobs.list_page(after).await?;
            let is_covered =
                |(hash, _): &&(BlobHash, String)| page.next.is_none_or(|last| *hash <= last);
            let chosen = self.choose(page.blobs, std::iter::from_fn(|| needed.next_if(is_covered)));
            let saved = iter(chosen).map(|(blob, is_needed)| self.save_or_note(blob, is_needed));
            // All at once: a blob that waits for a permit must not wait for the list below.
            let saved: Vec<_> = pin!(saved.buffered(PARALLEL_BLOBS)).try_collect().await?;
            for blob in saved.into_iter().flatten() {
                list.push(&blob.hash.0, &encode(&blob)).await?;
                let mut manifest = lock(&self.manifest);
                manifest.blob_count += 1;
                manifest.bytes = manifest.bytes.saturating_add(blob.bytes);
            }
            silent.extend(page.silent);
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        // Rows name all blobs of a cluster.
        for node in silent.into_iter().filter(|_| self.source.rows.is_none()) {
            self.note_gap(format!(
                "blobs that only the node {} has: it does not answer",
                NodeId(node)
            ));
        }
        let blobs = list.finish().await?;
        let mut policies = self.source.blobs.policies().await?;
        // A restored mesh would delete the cold blobs of the old one, which may still run.
        policies.retain(|_, policy| matches!(policy.tier, Tier::Shards(_)));
        let mut manifest = lock(&self.manifest);
        (manifest.blobs, manifest.policies) = (blobs, policies);
        Ok(())
    }
}
