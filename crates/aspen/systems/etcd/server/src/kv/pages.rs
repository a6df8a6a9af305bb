//! Reads the keys of an etcd range request page by page.
//!
//! Invariant: all pages show one revision.

use aspen_api::kv::{Consistency, CountKeys, Order, ScanKeys};
use aspen_api::limits::MAX_SCAN_LIMIT;
use aspen_api::{KeyRange, Revision};
use bytes::Bytes;

use super::item::entry;
use super::range::{Found, consistency, is_filtered, is_sorted, limit, passes, store_order};
use crate::proto::{KeyValue, RangeRequest, RangeResponse, SortTarget};
use crate::session::{Session, signed};
use crate::status::Status;

/// The keys that a request wants, in key order. A sorted read gets all keys, whatever its limit.
pub(super) struct Pages<'s> {
    session: &'s Session,
    request: &'s RangeRequest,
    /// The parts of the range, in the order in which they are read.
    ranges: Vec<KeyRange>,
    /// The number of parts that are read to their end.
    done: usize,
    token: Option<Bytes>,
    revision: Option<Revision>,
    /// Keys that the limit still allows.
    left: usize,
    /// Keys that were read, before the filters.
    count: u64,
    /// Whether the limit has left out keys.
    is_cut: bool,
}

impl<'s> Pages<'s> {
    /// Begins to read ascending ranges at a revision, or at the newest one.
    pub(super) fn new(
        session: &'s Session,
        request: &'s RangeRequest,
        mut ranges: Vec<KeyRange>,
        revision: Option<Revision>,
    ) -> Self {
        if store_order(request) == Order::Descending {
            ranges.reverse();
        }
        let left = limit(request).filter(|_| !is_sorted(request)).unwrap_or(usize::MAX);
        Self {
            session,
            request,
            ranges,
            done: 0,
            token: None,
            revision,
            left,
            count: 0,
            is_cut: false,
        }
    }

    /// A revision is the same on all members, so a follower that has it need not ask the leader for each page.
    async fn consistency(&self) -> Consistency {
        match self.revision {
            Some(revision) if revision <= self.session.node.applied().await => Consistency::Stale,
            Some(_) | None => consistency(self.request),
        }
    }

    /// The next keys; `None` after the last ones. A page may be empty.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<KeyValue>>, Status> {
        let request = self.request;
        let range = self.ranges.get(self.done).filter(|_| !self.is_cut && !request.count_only);
        let Some(range) = range else { return Ok(None) };
        // One more key tells whether there are others.
        let wanted = if is_filtered(request) { usize::MAX } else { self.left.saturating_add(1) };
        let scan = ScanKeys {
            range: range.clone(),
            order: store_order(request),
            is_keys_only: request.keys_only && request.sort_target != SortTarget::Value as i32,
            limit: Some(u32::try_from(wanted).unwrap_or(u32::MAX).min(MAX_SCAN_LIMIT)),
            continuation_token: self.token.take(),
            consistency: self.consistency().await,
            revision: self.revision,
        };
        let page = self.session.ask(&scan).await?;
        (self.revision, self.token) = (Some(page.revision), page.continuation_token);
        self.done += usize::from(self.token.is_none());
        self.count += page.entries.len() as u64;
        let mut kvs: Vec<_> =
            page.entries.into_iter().map(entry).filter(|kv| passes(request, kv)).collect();
        self.is_cut = kvs.len() > self.left;
        kvs.truncate(self.left);
        self.left -= kvs.len();
        if is_filtered(request) || is_sorted(request) {
            // A value may share the memory of its whole page, of which little is kept.
            kvs.iter_mut().for_each(|kv| kv.value = Bytes::copy_from_slice(&kv.value));
        }
        Ok(Some(kvs))
    }

    async fn count(&mut self, range: KeyRange) -> Result<u64, Status> {
        let mut count = 0;
        let mut token = None;
        loop {
            let page = CountKeys {
                range: range.clone(),
                continuation_token: token,
                consistency: self.consistency().await,
                revision: self.revision,
            };
            let page = self.session.ask(&page).await?;
            self.revision = Some(page.revision);
            count += page.count;
            token = page.continuation_token;
            if token.is_none() {
                return Ok(count);
            }
        }
    }

    /// The answer without its header and its keys. Call it after the last page.
    pub(super) async fn finish(mut self) -> Result<Found, Status> {
        if self.done < self.ranges.len() {
            self.count = 0;
            for range in core::mem::take(&mut self.ranges) {
                self.count += self.count(range).await?;
            }
        }
        let revision = match self.revision {
            Some(revision) => revision,
            None => self.session.node.applied().await,
        };
        let response = RangeResponse {
            more: self.is_cut,
            count: signed(self.count),
            ..RangeResponse::default()
        };
        Ok(Found { response, revision })
    }
}
