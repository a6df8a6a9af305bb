//! The read cache of a mount of keys, and the watches that keep the cache current.
//!
//! Invariants: the cache answers only while the leader has recently confirmed every watch. An answer of the
//! cluster is cached only if no change arrived while it was under way.

use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use aspen_api::kv::{Consistency, ReadChanges};
use aspen_api::{ApiError, Key, KeyRange, Revision};
use aspen_client::Client;
use bytes::Bytes;
use net_types::lock;

use super::attributes::Entry;
use super::listing::Listing;
use super::path::KeyPath;
use super::store::first_key;
use crate::limits::{MAX_CACHE_AGE, MAX_CACHE_BYTES, WATCH_WAIT};

/// Memory of a slot beside its bytes, and of an element of a list in it.
const SLOT_BYTES: usize = 512;
const ELEMENT_BYTES: usize = 96;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Query {
    Entry(KeyPath),
    Listing(KeyPath),
    /// A large value, by its reference.
    Blob(Bytes),
}

#[derive(Clone, Debug)]
pub(super) enum Cached {
    Entry(Option<Entry>),
    Listing(Arc<Listing>),
    Blob(Bytes),
}

fn cost(query: &Query, value: &Cached) -> usize {
    let name = match query {
        Query::Entry(path) | Query::Listing(path) => path.bytes.len(),
        Query::Blob(reference) => reference.len(),
    };
    let bytes = match value {
        Cached::Entry(None) => 0,
        Cached::Entry(Some(Entry { item, attributes, .. })) => {
            let value = item.as_ref().map_or(0, |item| item.value.len());
            value + attributes.xattr_bytes() + attributes.xattrs.len() * ELEMENT_BYTES
        }
        Cached::Listing(all) => all.keys().map(|path| path.bytes.len() + ELEMENT_BYTES).sum(),
        Cached::Blob(value) => value.len(),
    };
    SLOT_BYTES + name + bytes
}

/// Evicts the least recently used slot.
pub(super) struct Cache {
    root: KeyPath,
    slots: HashMap<Query, (u64, Cached)>,
    by_use: BTreeMap<u64, Query>,
    uses: u64,
    bytes: usize,
    /// Counts the changes.
    generation: u64,
    /// For each watch, the moment up to which it has seen all changes.
    confirmed: Vec<Option<Instant>>,
}

impl Cache {
    pub(super) fn new(root: KeyPath, watches: usize) -> Self {
        let slots = HashMap::new();
        let by_use = BTreeMap::new();
        let confirmed = vec![None; watches];
        Self { root, slots, by_use, uses: 0, bytes: 0, generation: 0, confirmed }
    }

    pub(super) fn is_current(&self, now: Instant) -> bool {
        self.confirmed.iter().all(|at| at.is_some_and(|at| now < at + MAX_CACHE_AGE))
    }

    /// The cached answer, and the generation to pass to [`Self::insert`].
    pub(super) fn get(&mut self, query: &Query, now: Instant) -> (Option<Cached>, u64) {
        let is_current = self.is_current(now);
        let found = self.slots.get_mut(query).filter(|_| is_current).map(|(used, value)| {
            self.uses += 1;
            let moved = self.by_use.remove(&std::mem::replace(used, self.uses));
            self.by_use.extend(moved.map(|query| (self.uses, query)));
            value.clone()
        });
        (found, self.generation)
    }

    pub(super) fn insert(&mut self, query: Query, value: Cached, generation: u64) {
        let bytes = cost(&query, &value);
        if generation != self.generation || bytes > MAX_CACHE_BYTES / 2 {
            return;
        }
        self.remove(&query);
        while self.bytes + bytes > MAX_CACHE_BYTES
            && let Some((_, oldest)) = self.by_use.pop_first()
        {
            self.remove(&oldest);
        }
        self.bytes += bytes;
        self.uses += 1;
        self.by_use.insert(self.uses, query.clone());
        self.slots.insert(query, (self.uses, value));
    }

    fn remove(&mut self, query: &Query) {
        if let Some((used, value)) = self.slots.remove(query) {
            self.by_use.remove(&used);
            self.bytes -= cost(query, &value);
        }
    }

    /// Drops all that depends on a key with a value or with attributes.
    pub(super) fn invalidate(&mut self, key: &Key) {
        self.generation += 1;
        let path = KeyPath::of_attributes(key).unwrap_or_else(|| KeyPath::file(key.as_bytes()));
        for folder in path.ancestors(&self.root) {
            self.remove(&Query::Entry(folder.clone()));
            self.remove(&Query::Listing(folder));
        }
        self.remove(&Query::Listing(self.root.clone()));
        self.remove(&Query::Entry(path));
    }

    pub(super) fn clear(&mut self) {
        self.generation += 1;
        self.slots.clear();
        self.by_use.clear();
        self.bytes = 0;
    }
}

/// Runs the watch with a number for ever. After each error it starts again with an empty cache.
pub(super) async fn watch(
    client: Client,
    range: KeyRange,
    cache: Arc<Mutex<Cache>>,
    number: usize,
) {
    loop {
        let Err(error) = follow(&client, &range, &cache, number).await;
        if lock(&cache).confirmed[number].take().is_some() {
            tracing::warn!(%error, "cannot watch {range}; the cache is off until that works again");
        }
        tokio::time::sleep(WATCH_WAIT).await;
    }
}

async fn follow(
    client: &Client,
    range: &KeyRange,
    cache: &Mutex<Cache>,
    number: usize,
) -> Result<Infallible, ApiError> {
    let mut seen = client.send(first_key(range.clone())).await?.revision;
    lock(cache).clear();
    let mut wait_ms = 0;
    loop {
        let next = ReadChanges::since(range.clone(), Revision(seen.0 + 1));
        let asked = Instant::now();
        let consistency = Consistency::Linearizable;
        let page = client.send(ReadChanges { consistency, wait_ms, ..next }).await?;
        let mut cache = lock(cache);
        page.changes.iter().for_each(|change| cache.invalidate(&change.key));
        if page.up_to >= page.revision {
            cache.confirmed[number] = Some(asked);
        }
        (seen, wait_ms) = (seen.max(page.up_to), WATCH_WAIT.as_millis() as u64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn current() -> (Cache, Instant) {
        let now = Instant::now();
        (Cache { confirmed: vec![Some(now); 2], ..Cache::new(KeyPath::folder(b"a/"), 2) }, now)
    }

    #[test]
    fn one_silent_watch_turns_the_cache_off() {
        let (mut cache, now) = current();
        let query = Query::Entry(KeyPath::file(b"a/b"));
        cache.insert(query.clone(), Cached::Entry(None), 0);
        assert!(cache.get(&query, now).0.is_some());
        cache.confirmed[0] = Some(now + MAX_CACHE_AGE);
        assert!(cache.get(&query, now + MAX_CACHE_AGE).0.is_none());
    }

    #[test]
    fn a_change_drops_its_folders_and_the_answers_under_way() {
        let (mut cache, now) = current();
        let [own, other] = [b"a/b/", b"a/c/"].map(|it| Query::Entry(KeyPath::folder(it)));
        cache.insert(own.clone(), Cached::Entry(None), 0);
        cache.insert(other.clone(), Cached::Entry(None), 0);
        cache.invalidate(&"a/b/c/d".parse().unwrap());
        cache.insert(own.clone(), Cached::Entry(None), 0);
        assert!(cache.get(&own, now).0.is_none() && cache.get(&other, now).0.is_some());
    }

    #[test]
    fn the_least_recently_used_value_makes_space() {
        let (mut cache, now) = current();
        let value = Bytes::from(vec![0; MAX_CACHE_BYTES / 3]);
        let queries = ["a", "b", "c"].map(|name| Query::Blob(name.into()));
        for query in &queries {
            cache.insert(query.clone(), Cached::Blob(value.clone()), 0);
            cache.get(&queries[0], now);
        }
        assert_eq!(queries.map(|query| cache.get(&query, now).0.is_some()), [true, false, true]);
    }
}
