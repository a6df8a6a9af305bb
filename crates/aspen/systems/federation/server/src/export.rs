//! Reads a source's shared keys for its followers.
//!
//! Invariants: a page has only keys within the prefixes; a key that came from another cluster appears absent,
//! so no key travels in a circle; a page of changes ends between two revisions.

use std::collections::BTreeMap;

use aspen_api::kv::{Change, Consistency, Item, ReadChanges, ScanKeys};
use aspen_api::{ApiError, ErrorCode, Key, KeyRange, KeyValueStore, Prefix, Revision, invalid};
use aspen_table::{AnyStore, Only};
use bytes::Bytes;
use tokio::time::Instant;

use crate::Result;
use crate::limits::{PAGE_BYTES, PAGE_KEYS, STEP_KEYS, WAIT};
use crate::protocol::{Entry, Page, Read, forbidden};
use crate::rows::{self, MARK, covers};

pub(crate) struct Export<'a> {
    pub(crate) store: &'a AnyStore,
    /// As [`rows::prefixes`] gives them.
    pub(crate) prefixes: &'a [Prefix],
    /// Changes when followers must compare all keys.
    pub(crate) era: u64,
}

pub(crate) fn other_history() -> ApiError {
    ApiError::new(ErrorCode::Compacted, "the revision belongs to another history of the source")
}

/// The smallest range that has all prefixes. One read of it sees whole transactions.
pub(crate) fn span(prefixes: &[Prefix]) -> Result<KeyRange> {
    let (first, last) =
        prefixes.first().zip(prefixes.last()).ok_or_else(|| invalid("no keys are shared"))?;
    range(first.as_bytes().to_vec(), last)
}

fn range(start: Vec<u8>, last: &Prefix) -> Result<KeyRange> {
    let end = KeyRange::from(last).end().map(Bytes::copy_from_slice);
    KeyRange::new(start, end).map_err(|error| invalid(error.to_string()))
}

impl Export<'_> {
    async fn generation_at(&self, revision: Revision) -> Result<u64> {
        let newest = self.store.get(MARK.key(&Only)?).await?;
        if revision > newest.revision {
            return Err(other_history());
        }
        // Old versions of the mark last minutes, but a follower may return after days. A mark that has not
        // changed since then needs no history.
        let is_unchanged = newest.item.is_none_or(|item| item.mod_revision <= revision);
        let at = if is_unchanged { newest.revision } else { revision };
        let mark = MARK.get_many(self.store, &[Only], Some(at)).await?.pop().flatten();
        Ok(self.era ^ mark.map_or(0, |row| row.value))
    }

    pub(crate) async fn read(&self, generation: Option<u64>, read: Read) -> Result<Page> {
        if let Some((known, revision)) = generation.zip(read.revision())
            && known != self.generation_at(revision).await?
        {
            return Err(other_history());
        }
        match read {
            Read::List { revision, after } => self.list(revision, after).await,
            Read::Changes { after, waits } => self.changes(after, waits).await,
            Read::Fetch { revision, keys } => {
                if !keys.iter().all(|key| covers(self.prefixes, key)) {
                    return Err(forbidden("the key is not shared"));
                }
                let items = rows::read_first(self.store, &keys, Some(revision)).await?;
                self.page(keys.into_iter().zip(items).collect(), revision).await
            }
        }
    }

    async fn list(&self, mut revision: Option<Revision>, after: Option<Key>) -> Result<Page> {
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
                if let Some(through) = found.entries.last().map(|last| last.key.clone()) {
                    let items =
                        found.entries.into_iter().map(|it| (it.key, Some(it.item))).collect();
                    let mut page = self.page(items, found.revision).await?;
                    page.entries.retain(|entry| entry.value.is_some());
                    return Ok(Page { through: Some(through), ..page });
                }
                // A page of the store may end among deleted keys.
                let Some(token) = found.continuation_token else { break };
                scan.continuation_token = Some(token);
            }
        }
        self.page(Vec::new(), revision.ok_or_else(|| invalid("a list begins with its first page"))?)
            .await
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
            after = cut(&mut found.changes).unwrap_or(found.up_to);
            if !found.changes.is_empty() || wait_ms == 0 {
                if after < found.revision {
                    // A follower that catches up after a long copy also needs the origins of that time.
                    self.store.changes(ReadChanges { should_hold: true, ..read.probe() }).await?;
                }
                let last: BTreeMap<_, _> =
                    found.changes.into_iter().map(|it| (it.key, it.item)).collect();
                let page = self.page(last.into_iter().collect(), after).await?;
                return Ok(Page { is_newest: after >= found.revision, ..page });
            }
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
            generation: self.generation_at(revision).await?,
            revision,
            through: None,
            is_newest: false,
        })
    }
}

/// Drops the revisions that make a page too large for one transaction, but never the first. Returns the last
/// revision that stays if it has dropped any.
fn cut(changes: &mut Vec<Change>) -> Option<Revision> {
    let first = changes.first()?.revision;
    let mut bytes = 0;
    let (_, excess) = changes.iter().enumerate().find(|(count, change)| {
        bytes += change.key.as_bytes().len() + change.item.as_ref().map_or(0, |it| it.value.len());
        change.revision > first && (*count >= STEP_KEYS || bytes > PAGE_BYTES)
    })?;
    let excess = excess.revision;
    changes.retain(|change| change.revision < excess);
    Some(Revision(excess.0 - 1))
}
