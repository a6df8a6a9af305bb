//! Reads a source's shared keys for its followers.
//!
//! Invariants: a page has only keys within the prefixes; a key that came from another cluster appears absent,
//! so no key travels in a circle; a page of changes ends between two revisions.

use std::collections::BTreeMap;

use aspen_api::kv::{Change, Consistency, Item, ReadChanges, ScanKeys};
use aspen_api::{ApiError, ErrorCode, Key, KeyRange, KeyValueStore, Prefix, Revision, invalid};
use aspen_blobs::large::Reference;
use aspen_table::AnyStore;
use bytes::Bytes;
use tokio::time::Instant;

use crate::Result;
use crate::limits::{MAX_LARGE_VALUE_BYTES, PAGE_BYTES, PAGE_KEYS, SMALL_BYTES, STEP_KEYS, WAIT};
use crate::protocol::{Entry, Page, Read, forbidden};
use crate::rows::{self, covers, digest};

pub(crate) struct Export<'a> {
    pub(crate) store: &'a AnyStore,
    /// As [`rows::prefixes`] gives them.
    pub(crate) prefixes: &'a [Prefix],
    /// Changes when followers must compare all keys.
    pub(crate) generation: u64,
    /// The date now.
    pub(crate) now_ms: u64,
}

pub(crate) fn other_generation() -> ApiError {
    ApiError::new(ErrorCode::Compacted, "the revision belongs to another generation of the source")
}

/// The smallest range that has all prefixes. One read of it sees whole transactions.
pub(crate) fn span(prefixes: &[Prefix]) -> Result<KeyRange> {
    let (first, last) =
        prefixes.first().zip(prefixes.last()).ok_or_else(|| invalid("no keys are shared"))?;
    range(first.as_bytes().to_vec(), last)
}

pub(crate) fn range(start: Vec<u8>, last: &Prefix) -> Result<KeyRange> {
    let end = KeyRange::from(last).end().map(Bytes::copy_from_slice);
    KeyRange::new(start, end).map_err(|error| invalid(error.to_string()))
}

impl Export<'_> {
    /// The caller adds the page's history.
    pub(crate) async fn read(&self, generation: Option<u64>, read: Read) -> Result<Page> {
        if generation.is_some_and(|known| known != self.generation) {
            return Err(other_generation());
        }
        match read {
            Read::List { has_digests, revision, after } => {
                self.list(has_digests, revision, after).await
            }
            Read::Changes { after, waits } => self.changes(after, waits).await,
            Read::Fetch { revision, keys } => {
                if !keys.iter().all(|key| covers(self.prefixes, key)) {
                    return Err(forbidden("the key is not shared"));
                }
                let items = rows::read_first(self.store, &keys, Some(revision)).await?;
                let mut page = self.page(keys.into_iter().zip(items).collect(), revision).await?;
                shorten(&mut page.entries);
                Ok(page)
            }
        }
    }

    async fn list(
        &self,
        has_digests: bool,
        mut revision: Option<Revision>,
        after: Option<Key>,
    ) -> Result<Page> {
        for prefix in self.prefixes {
            let start = match &after {
                Some(after) if prefix.contains(after) => [after.as_bytes(), &[0]].concat(),
                Some(after) if after.as_bytes() > prefix.as_bytes() => continue,
                _ => prefix.as_bytes().to_vec(),
            };
            let mut scan = ScanKeys {
                revision,
                limit: Some(PAGE_KEYS as u32),
                ..ScanKeys::newest(range(start, prefix)?)
            };
            loop {
                let found = self.store.scan(scan.clone()).await?;
                revision = Some(found.revision);
                if !found.entries.is_empty() {
                    let items =
                        found.entries.into_iter().map(|it| (it.key, Some(it.item))).collect();
                    let mut page = self.page(items, found.revision).await?;
                    if has_digests {
                        let values =
                            page.entries.iter_mut().filter_map(|entry| entry.value.as_mut());
                        values.for_each(|value| *value = digest(value));
                    }
                    shorten(&mut page.entries);
                    page.through = page.entries.last().map(|last| last.key.clone());
                    page.entries.retain(|entry| entry.value.is_some());
                    return Ok(page);
                }
                // A page of the store may end among deleted keys.
                let Some(token) = found.continuation_token else { break };
                scan.continuation_token = Some(token);
            }
        }
        self.page(Vec::new(), revision.ok_or_else(|| invalid("the list has no start"))?).await
    }

    async fn changes(&self, mut after: Revision, waits: bool) -> Result<Page> {
        let end = Instant::now() + WAIT * u32::from(waits);
        loop {
            let wait_ms = end.saturating_duration_since(Instant::now()).as_millis() as u64;
            let from = Revision(after.0.saturating_add(1));
            let read = ReadChanges::visible(span(self.prefixes)?, from);
            let consistency = Consistency::Linearizable;
            let mut found =
                self.store.changes(ReadChanges { consistency, wait_ms, ..read.clone() }).await?;
            found.changes.retain(|change| covers(self.prefixes, &change.key));
            if found.changes.is_empty() && wait_ms > 0 {
                after = found.up_to;
                continue;
            }
            // A follower that waits believes that it is current, so it first hears that it is not.
            let is_surprise =
                waits && found.changes.iter().map(change_bytes).sum::<usize>() > SMALL_BYTES;
            let rest =
                found.changes.split_off(if is_surprise { 0 } else { page_end(&found.changes) });
            after = rest.first().map_or(found.up_to, |next| Revision(next.revision.0 - 1));
            if after < found.revision {
                // A follower that catches up after a long copy also needs the origins of that time.
                self.store.changes(ReadChanges { should_hold: true, ..read.probe() }).await?;
            }
            let oldest = rest.first().or(found.changes.last());
            let rest_age_ms = oldest.map(|it| self.now_ms.saturating_sub(it.committed_at_ms));
            let rest_bytes =
                (found.up_to >= found.revision).then(|| rest.iter().map(transfer_bytes).sum());
            let last: BTreeMap<_, _> =
                found.changes.into_iter().map(|it| (it.key, it.item)).collect();
            let page = self.page(last.into_iter().collect(), after).await?;
            return Ok(Page { newest: found.revision, rest_bytes, rest_age_ms, ..page });
        }
    }

    async fn page(&self, items: Vec<(Key, Option<Item>)>, revision: Revision) -> Result<Page> {
        let sources = rows::sources(self.store, Some(revision)).await?;
        let written: Vec<_> = items
            .iter()
            .map(|(key, item)| (key.clone(), item.as_ref().map(|it| it.mod_revision)))
            .collect();
        let origins = rows::origins(self.store, &sources, &written, Some(revision)).await?;
        let entries = items.into_iter().zip(origins).map(|((key, item), origin)| Entry {
            key,
            value: item.filter(|_| origin.is_none()).map(|item| item.value),
        });
        Ok(Page {
            entries: entries.collect(),
            generation: self.generation,
            revision,
            ..Page::default()
        })
    }
}

/// Keeps the entries that fit into a page, and at least one.
fn shorten(entries: &mut Vec<Entry>) {
    let mut bytes = 0;
    let excess = entries.iter().position(|entry| {
        bytes += entry.bytes();
        bytes > PAGE_BYTES
    });
    entries.truncate(excess.map_or(usize::MAX, |count| count.max(1)));
}

fn change_bytes(change: &Change) -> usize {
    change.key.as_bytes().len() + change.item.as_ref().map_or(0, |it| it.value.len())
}

/// The same with the blob of a large value.
fn transfer_bytes(change: &Change) -> u64 {
    let blob = change.item.as_ref().and_then(|it| Reference::of(&it.value));
    change_bytes(change) as u64 + blob.map_or(0, |it| it.bytes.min(MAX_LARGE_VALUE_BYTES))
}

/// The number of changes that fit into one transaction. They are whole revisions, and at least the first.
fn page_end(changes: &[Change]) -> usize {
    let mut bytes = 0;
    let excess = changes.iter().enumerate().find(|(count, change)| {
        bytes += change_bytes(change);
        change.revision > changes[0].revision && (*count >= STEP_KEYS || bytes > PAGE_BYTES)
    });
    excess.map_or(changes.len(), |(_, excess)| {
        changes.partition_point(|it| it.revision < excess.revision)
    })
}
