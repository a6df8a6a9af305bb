//! The paths of a cache at one revision, and the choice of the paths that stay.
//!
//! Invariant: all dependencies of a kept path are kept.

use std::cmp::Reverse;
use std::collections::HashMap;

use aspen_api::{ApiError, ErrorCode, Revision};
use aspen_nix::{NixSettings, PathHash};
use aspen_table::AnyStore;

use crate::limits::MAX_NIX_SKIPPED_REFERENCES;
use crate::rows::{PATHS, USES};

/// A path.
pub(crate) struct Node {
    pub(crate) hash: PathHash,
    pub(crate) bytes: u64,
    /// Positions in the graph.
    pub(crate) dependencies: Box<[usize]>,
    /// The revision that wrote its row of uses.
    pub(crate) revision: Revision,
    pub(crate) is_pinned: bool,
    pub(crate) is_kept: bool,
    number: u64,
    used_at_ms: u64,
}

/// At first no path is kept.
pub(crate) struct Graph {
    pub(crate) nodes: Vec<Node>,
}

impl Graph {
    /// Fails if a row is damaged, since that path may need any other.
    pub(crate) async fn read(
        store: &AnyStore,
        cache: &str,
        at: Option<Revision>,
    ) -> Result<Self, ApiError> {
        let cache = cache.to_owned();
        let mut nodes = Vec::new();
        let mut uses = USES.scan().under(&cache).at(at);
        while let Some(page) = uses.next_page(store).await? {
            nodes.extend(page.complete()?.into_iter().map(|row| Node {
                hash: row.key.1,
                bytes: 0,
                dependencies: Box::default(),
                revision: row.revision,
                is_pinned: row.value.is_pinned,
                is_kept: false,
                number: 0,
                used_at_ms: row.value.used_at_ms,
            }));
        }
        let positions: HashMap<_, usize> = nodes.iter().map(|node| node.hash).zip(0..).collect();
        let position = |hash: PathHash| {
            let text = || format!("the Nix cache {cache} is damaged: it lacks a row of {hash}");
            positions
                .get(&hash)
                .copied()
                .ok_or_else(|| ApiError::new(ErrorCode::InternalError, text()))
        };
        let mut paths = PATHS.scan().under(&cache).at(at);
        while let Some(page) = paths.next_page(store).await? {
            for row in page.complete()? {
                let node = &mut nodes[position(row.key.1)?];
                node.number = row.value.number;
                node.bytes = row.value.held_bytes();
                let info = row.value.info;
                node.dependencies = info
                    .dependencies()
                    .map(|path| position(path.hash))
                    .collect::<Result<_, _>>()?;
            }
        }
        Ok(Self { nodes })
    }

    /// Keeps a path and all that it needs. Returns the paths that were not kept before.
    pub(crate) fn keep(&mut self, root: usize) -> Vec<usize> {
        let mut added = Vec::new();
        let mut open = vec![root];
        while let Some(position) = open.pop() {
            if !std::mem::replace(&mut self.nodes[position].is_kept, true) {
                added.push(position);
                open.extend(&self.nodes[position].dependencies);
            }
        }
        added
    }

    /// Keeps pinned and recent paths, and then the most recently used paths that fit into the limits.
    pub(crate) fn keep_within(&mut self, settings: &NixSettings, now_ms: u64) {
        let mut order: Vec<_> = (0..self.nodes.len()).collect();
        order.sort_by_key(|position| {
            let node = &self.nodes[*position];
            Reverse((node.is_pinned, node.used_at_ms, node.number))
        });
        let exceeds = |value: u64, limit: u64| limit != 0 && value > limit;
        let mut bytes = 0;
        let mut skipped = 0;
        for position in order {
            let node = &self.nodes[position];
            let age_ms = now_ms.saturating_sub(node.used_at_ms);
            let is_pinned = node.is_pinned;
            let must_stay = is_pinned || age_ms < settings.min_age_ms;
            let is_costly = skipped > MAX_NIX_SKIPPED_REFERENCES
                && node.dependencies.iter().any(|other| !self.nodes[*other].is_kept);
            let is_large = exceeds(bytes + node.bytes, settings.max_bytes);
            if !must_stay && (is_costly || is_large || exceeds(age_ms, settings.max_age_ms)) {
                continue;
            }
            let added = self.keep(position);
            let more = self.bytes_of(&added);
            if !must_stay && exceeds(bytes + more, settings.max_bytes) {
                for position in added {
                    self.nodes[position].is_kept = false;
                    skipped += self.nodes[position].dependencies.len();
                }
            } else if is_pinned || !exceeds(more, settings.max_bytes) {
                // A recent closure that can never fit leaves later, so it must not push out the others.
                bytes += more;
            }
        }
    }

    /// Keeps all but one path and the paths that need it.
    pub(crate) fn keep_all_but(&mut self, hash: PathHash) {
        for position in self.garbage().into_iter().rev() {
            let node = &self.nodes[position];
            let is_whole = node.dependencies.iter().all(|other| self.nodes[*other].is_kept);
            self.nodes[position].is_kept = is_whole && node.hash != hash;
        }
    }

    /// The paths that are not kept, each before its dependencies.
    pub(crate) fn garbage(&self) -> Vec<usize> {
        let mut positions: Vec<_> =
            (0..self.nodes.len()).filter(|at| !self.nodes[*at].is_kept).collect();
        positions.sort_by_key(|position| Reverse(self.nodes[*position].number));
        positions
    }

    pub(crate) fn bytes_of(&self, positions: &[usize]) -> u64 {
        positions.iter().map(|position| self.nodes[*position].bytes).sum()
    }
}
