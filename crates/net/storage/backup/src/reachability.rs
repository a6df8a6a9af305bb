//! Finds the chunks that backups need. It reads their lists and the nodes of their blobs, and no data.

use std::collections::{HashMap, HashSet};
use std::sync::Mutex;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::iter;
use futures_util::{StreamExt, TryStreamExt};
use net_blobs::{BlobHash, children_of};
use net_types::lock;

use crate::index::{Address, Index};
use crate::limits::PARALLEL_FILES;
use crate::manifest::{SavedBlob, SavedLog, decode};
use crate::records::{split_hashes, split_records};
use crate::{Manifest, Result};

/// What the records of a list are.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum List {
    Rows,
    Blobs,
    Logs,
}

/// What a chunk is to the chunk that names it.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Role {
    /// A part of a list, with its depth.
    List(List, u8),
    /// A piece of a blob, or entries of a log.
    Data,
}

/// A walk through backups. Backups share most chunks, and each is visited once.
pub(crate) struct Reachability<'i> {
    index: &'i Index,
    /// Copies of chunks that are known to be damaged.
    damaged: &'i HashSet<Address>,
    /// Whether each visited chunk is there with all that it names.
    visited: Mutex<HashMap<(BlobHash, Role), bool>>,
}

fn children(chunk: Bytes, role: Role) -> Result<Vec<(BlobHash, Role)>> {
    let hashes = match role {
        Role::List(list, depth @ 1..) => {
            return Ok(split_hashes(chunk)?
                .into_iter()
                .map(|it| (it, Role::List(list, depth - 1)))
                .collect());
        }
        Role::List(List::Rows, 0) => Vec::new(),
        Role::List(List::Blobs, 0) => {
            let blobs = split_records(chunk)?.into_iter();
            blobs.map(|record| Ok(decode::<SavedBlob>(&record)?.hash)).collect::<Result<_>>()?
        }
        Role::List(List::Logs, 0) => {
            let logs = split_records(chunk)?.into_iter().map(|record| decode(&record));
            let logs: Vec<SavedLog> = logs.collect::<Result<_>>()?;
            logs.into_iter().flat_map(|log| log.chunks).map(|chunk| chunk.hash).collect()
        }
        Role::Data => children_of(chunk).into_iter().flatten().map(|part| part.hash).collect(),
    };
    Ok(hashes.into_iter().map(|hash| (hash, Role::Data)).collect())
}

impl<'i> Reachability<'i> {
    pub(crate) fn new(index: &'i Index, damaged: &'i HashSet<Address>) -> Self {
        Self { index, damaged, visited: Mutex::default() }
    }

    async fn visit_all(&self, chunks: Vec<(BlobHash, Role)>) -> Result<bool> {
        // Only the last level runs side by side, or the levels would multiply.
        let is_last = chunks.iter().all(|(_, role)| *role == Role::Data);
        let visits = iter(chunks).map(|(hash, role)| self.visit(hash, role));
        let visits = visits.buffer_unordered(if is_last { PARALLEL_FILES } else { 1 });
        visits.try_fold(true, |all, is_whole| std::future::ready(Ok(all && is_whole))).await
    }

    fn visit(&self, hash: BlobHash, role: Role) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            if let Some(is_whole) = lock(&self.visited).get(&(hash, role)) {
                return Ok(*is_whole);
            }
            let is_leaf = match role {
                Role::List(list, depth) => (list, depth) == (List::Rows, 0),
                Role::Data => self.index.kind(&hash) != Some(true),
            };
            let is_whole = if is_leaf {
                self.index.addresses(&hash).iter().any(|address| !self.damaged.contains(address))
            } else if let Some((_, chunk)) = self.index.find(&hash).await? {
                self.visit_all(children(chunk, role)?).await?
            } else {
                false
            };
            lock(&self.visited).insert((hash, role), is_whole);
            Ok(is_whole)
        })
    }

    /// Whether the archive has all chunks of a backup.
    pub(crate) async fn is_whole(&self, manifest: &Manifest) -> Result<bool> {
        let rows = manifest.rows.as_ref().map(|rows| (rows.records, List::Rows));
        let trees =
            rows.into_iter().chain([(manifest.blobs, List::Blobs), (manifest.logs, List::Logs)]);
        let roots =
            trees.filter_map(|(tree, list)| Some((tree.root?, Role::List(list, tree.depth))));
        self.visit_all(roots.collect()).await
    }

    /// The chunks that the visited backups need.
    pub(crate) fn needed(&self) -> HashSet<BlobHash> {
        lock(&self.visited).keys().map(|(hash, _)| *hash).collect()
    }
}
