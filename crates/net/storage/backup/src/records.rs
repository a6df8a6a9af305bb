//! Long lists of records, as trees of chunks.
//!
//! A chunk has whole records, each behind its length (u32 le). The hash of a record's key decides whether the
//! chunk ends after it. So a list that changes in a few places gets a few new chunks. The hashes of the chunks
//! are a list again, until one hash is left.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use net_blobs::BlobHash;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::index::Index;
use crate::writer::Writer;
use crate::{BackupError, Result};

/// Usual bytes of a chunk, and the bytes at which it ends in any case.
const CHUNK_BYTES: (u64, usize) = (32 << 10, 1 << 20);

/// A list of records in an archive.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Tree {
    /// Absent for an empty list.
    pub(crate) root: Option<BlobHash>,
    /// Levels of lists of hashes above the records.
    pub(crate) depth: u8,
    /// Bytes of the records.
    pub bytes: u64,
}

pub(crate) fn push_record(chunk: &mut Vec<u8>, record: &[u8]) {
    chunk.extend_from_slice(&(record.len() as u32).to_le_bytes());
    chunk.extend_from_slice(record);
}

fn malformed() -> BackupError {
    BackupError::Invalid("another version has written this backup: a list is malformed".to_owned())
}

pub(crate) fn split_records(mut chunk: Bytes) -> Result<Vec<Bytes>> {
    let mut records = Vec::new();
    while !chunk.is_empty() {
        let len = chunk.try_get_u32_le().ok().map(|len| len as usize);
        let len = len.filter(|len| *len <= chunk.len()).ok_or_else(malformed)?;
        records.push(chunk.split_to(len));
    }
    Ok(records)
}

pub(crate) fn split_hashes(chunk: Bytes) -> Result<Vec<BlobHash>> {
    let hash = |record: Bytes| record[..].try_into().map(BlobHash).map_err(|_| malformed());
    split_records(chunk)?.into_iter().map(hash).collect()
}

/// Writes a list of records.
pub struct RecordWriter {
    writer: Arc<Writer>,
    chunk: Vec<u8>,
    hashes: Vec<BlobHash>,
    bytes: u64,
}

impl RecordWriter {
    pub(crate) fn new(writer: Arc<Writer>) -> Self {
        Self { writer, chunk: Vec::new(), hashes: Vec::new(), bytes: 0 }
    }

    /// Adds a record. Its `key` stays the same when the record changes.
    pub async fn push(&mut self, key: &[u8], record: &[u8]) -> Result<()> {
        // A chunk with a single hash would never lead to a root.
        let may_end = !self.chunk.is_empty() && xxh3_64(key) % CHUNK_BYTES.0 < record.len() as u64;
        push_record(&mut self.chunk, record);
        self.bytes += record.len() as u64;
        if may_end || self.chunk.len() >= CHUNK_BYTES.1 { self.end_chunk().await } else { Ok(()) }
    }

    async fn end_chunk(&mut self) -> Result<()> {
        if !self.chunk.is_empty() {
            self.hashes.push(self.writer.add_data(std::mem::take(&mut self.chunk)).await?);
        }
        Ok(())
    }

    /// Ends the list.
    #[net_task::boxed]
    pub async fn finish(mut self) -> Result<Tree> {
        let bytes = self.bytes;
        let mut depth = 0;
        self.end_chunk().await?;
        while self.hashes.len() > 1 {
            for hash in std::mem::take(&mut self.hashes) {
                self.push(&hash.0, &hash.0).await?;
            }
            self.end_chunk().await?;
            depth += 1;
        }
        Ok(Tree { root: self.hashes.pop(), depth, bytes })
    }
}

/// Reads a list of records.
#[derive(Clone)]
pub struct RecordReader {
    index: Arc<Index>,
    /// The chunks that are left with their depths, the next one last.
    rest: Vec<(BlobHash, u8)>,
}

impl RecordReader {
    pub(crate) fn new(index: Arc<Index>, tree: &Tree) -> Self {
        Self { index, rest: tree.root.map(|root| (root, tree.depth)).into_iter().collect() }
    }

    /// The next records; `None` after the last.
    pub async fn next(&mut self) -> Result<Option<Vec<Bytes>>> {
        while let Some((hash, depth)) = self.rest.pop() {
            let chunk = self.index.read(&hash).await?;
            let Some(below) = depth.checked_sub(1) else { return split_records(chunk).map(Some) };
            self.rest.extend(split_hashes(chunk)?.into_iter().rev().map(|hash| (hash, below)));
        }
        Ok(None)
    }

    /// The rest of the list as one reader for each chunk, for a binary search.
    #[net_task::boxed]
    pub async fn into_chunks(mut self) -> Result<Vec<Self>> {
        let mut chunks = Vec::new();
        while let Some((hash, depth)) = self.rest.pop() {
            if let Some(below) = depth.checked_sub(1) {
                let hashes = split_hashes(self.index.read(&hash).await?)?;
                self.rest.extend(hashes.into_iter().rev().map(|hash| (hash, below)));
            } else {
                chunks.push(Self { index: self.index.clone(), rest: vec![(hash, 0)] });
            }
        }
        Ok(chunks)
    }

    pub(crate) async fn all<T: serde::de::DeserializeOwned>(mut self) -> Result<Vec<T>> {
        let mut all = Vec::new();
        while let Some(records) = self.next().await? {
            for record in records {
                all.push(crate::manifest::decode(&record)?);
            }
        }
        Ok(all)
    }
}
