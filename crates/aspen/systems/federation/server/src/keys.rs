//! Follows the keys of one source: a full copy, and its changes. Both take turns, so a copy needs the source's
//! history only for one round.
//!
//! Invariants: each page is checked against the accepted prefixes before any of it is applied; a key is deleted
//! only for a deletion at the source, or because a signed page that covers its range lacks it.

use std::pin::pin;

use aspen_api::kv::{ChangesResult, ReadChanges};
use aspen_api::limits::{MAX_BATCH_OPERATIONS, MAX_KEY_BYTES};
use aspen_api::{ErrorCode, Key, KeyValueStore, Prefix, Revision, invalid};
use aspen_blobs::large::Reference;
use aspen_federation::SourceState;
use bytes::Bytes;
use tokio::time::{Instant, sleep};

use crate::Result;
use crate::export::span;
use crate::large::{Arrival, Lanes};
use crate::limits::{COPY_ROUND, FIRST_RETRY, PAGE_KEYS, SAVE_INTERVAL, STEP_KEYS, WAIT};
use crate::mirror::Mirror;
use crate::progress::Backlog;
use crate::protocol::{Entry, Page, Read, forbidden};
use crate::remote::Remote;
use crate::rows::{self, CLAIMS, Position};

pub(crate) struct Keys<'r, R> {
    remote: &'r R,
    mirror: Mirror,
    lanes: Lanes,
    /// The source's newest revision at its last answer, and the size of the changes that are not applied yet.
    rest: Option<(Revision, Option<u64>)>,
}

impl<'r, R: Remote> Keys<'r, R> {
    pub(crate) fn new(remote: &'r R, mirror: Mirror) -> Self {
        Self { remote, mirror, lanes: Lanes::default(), rest: None }
    }

    /// Follows until something fails.
    pub(crate) async fn run(mut self) -> Result<()> {
        let mut is_current = false;
        let mut saved = Instant::now();
        loop {
            is_current = self.step(is_current).await?;
            if saved.elapsed() > SAVE_INTERVAL {
                self.mirror.save().await?;
                saved = Instant::now();
            }
        }
    }

    fn is_copying(&self) -> bool {
        self.mirror.position.revision.is_none() || self.mirror.position.copied_through.is_some()
    }

    /// Applies one page of changes, and one round of a copy. Returns whether the source has no more.
    pub(crate) async fn step(&mut self, waits: bool) -> Result<bool> {
        let done = async {
            let is_newest = self.mirror.position.revision.is_some() && self.follow(waits).await?;
            if self.is_copying() { self.copy().await.map(|()| false) } else { Ok(is_newest) }
        };
        match done.await {
            Err(error) if error.code == ErrorCode::Compacted => {
                self.lose_history().await.map(|()| false)
            }
            done => done,
        }
    }

    /// Continues at the source's newest revision. A copy keeps its place, and compares the keys behind it
    /// later.
    async fn lose_history(&mut self) -> Result<()> {
        let Position { revision, copied_through, compares, .. } = self.mirror.position.clone();
        if revision.is_none() {
            sleep(FIRST_RETRY).await;
        }
        self.mirror.start_over().await?;
        if copied_through.is_some() {
            let position = self.mirror.position.clone();
            self.mirror.position =
                Position { copied_through, compares, must_repeat: true, ..position };
        }
        self.report();
        Ok(())
    }

    /// Starts the transfers of large values, and tells what has yet to arrive.
    fn report(&mut self) {
        let remote = self.remote;
        let under = self.mirror.source.value.under.as_bytes().len();
        self.lanes.update(&self.mirror.awaited, |key, blob, transfer| {
            let at_source =
                Key::new(Bytes::copy_from_slice(key.as_bytes().get(under..).unwrap_or_default()));
            remote.copy_blob(at_source.unwrap_or_else(|_| key.clone()), blob, transfer)
        });
        let Mirror { position, awaited, complete_ms, .. } = &self.mirror;
        let (newest, rest_bytes) = self.rest.unwrap_or_default();
        let mut backlog = Backlog {
            state: SourceState::Copying,
            complete_ms: awaited.values().map(|it| it.since_ms).fold(*complete_ms, Option::min),
            transfers: self.lanes.transfers(),
            ..Backlog::UNKNOWN
        };
        if !self.is_copying() {
            let is_current =
                self.rest.is_some() && position.revision >= Some(newest) && awaited.is_empty();
            backlog.state = if is_current { SourceState::Current } else { SourceState::CatchingUp };
            backlog.through =
                awaited.values().map(|it| Some(it.after)).fold(position.revision, Option::min);
            let blobs = awaited.values().filter_map(|it| Reference::of(&it.reference));
            backlog.bytes =
                rest_bytes.map(|rest| blobs.fold(rest, |sum, blob| sum.saturating_add(blob.bytes)));
        }
        remote.report(backlog, newest);
    }

    /// Copies pages for about [`COPY_ROUND`], at the revision up to which the changes are applied.
    async fn copy(&mut self) -> Result<()> {
        let remote = self.remote;
        let end = Instant::now() + COPY_ROUND;
        let Position { revision, generation, copied_through: after, compares: has_digests, .. } =
            self.mirror.position.clone();
        let first = Read::List { has_digests, revision, after };
        let mut next = Some(remote.read(revision.map(|_| generation), first).await?);
        while let Some(page) = next {
            let generation = Some(page.generation);
            let read = Read::List {
                has_digests,
                revision: Some(page.revision),
                after: page.through.clone(),
            };
            let continues = page.through.is_some() && Instant::now() < end;
            let ahead = async move {
                if continues { remote.read(generation, read).await.map(Some) } else { Ok(None) }
            };
            // Neither cancels the other: a dropped transaction could still commit.
            let (ahead, applied) = tokio::join!(ahead, self.copy_page(page));
            next = applied.and(ahead)?;
            self.rest = None;
            self.report();
        }
        Ok(())
    }

    async fn copy_page(&mut self, mut page: Page) -> Result<()> {
        self.check(&page)?;
        if page.through.is_some() && page.through <= self.mirror.position.copied_through {
            return Err(forbidden("the source's list does not advance"));
        }
        self.note_seen(&page);
        self.remove_unlisted(&page).await?;
        if self.mirror.position.compares {
            let differing = self.differing(std::mem::take(&mut page.entries)).await?;
            self.fetch(page.generation, page.revision, differing).await?;
        }
        let advance = |it: &mut Position| {
            it.generation = page.generation;
            it.revision = Some(page.revision);
            it.copied_through.clone_from(&page.through);
            if page.through.is_none() && it.must_repeat {
                *it = Position {
                    revision: None,
                    must_repeat: false,
                    compares: true,
                    skipped: 0,
                    ..it.clone()
                };
            }
        };
        self.apply(&page, STEP_KEYS, advance).await?;
        // A page without differences has written nothing.
        self.mirror.save().await
    }

    /// Removes the keys in the range of a page that the page lacks.
    async fn remove_unlisted(&mut self, page: &Page) -> Result<()> {
        let name = self.mirror.source.key.clone();
        let after =
            self.mirror.position.copied_through.as_ref().map(|key| self.bound(key)).transpose()?;
        let last = page.through.as_ref().map(|key| self.bound(key)).transpose()?;
        let mut claims = CLAIMS.scan().under(&name).limit(PAGE_KEYS);
        if let Some(after) = &after {
            claims = claims.after(&(name, after.clone()));
        }
        let is_covered = |key: &Key| last.as_ref().is_none_or(|last| key <= last);
        // An awaited key may have no claim yet.
        let mut keys: Vec<_> =
            self.mirror.awaited.keys().filter(|key| Some(*key) > after.as_ref()).cloned().collect();
        let mut is_past = false;
        loop {
            keys.retain(|key| {
                is_covered(key)
                    && page
                        .entries
                        .binary_search_by_key(&self.at_source(key), |it| it.key.as_bytes())
                        .is_err()
            });
            self.mirror.remove(keys).await?;
            if is_past {
                return Ok(());
            }
            let Some(claimed) = claims.next_keys(&self.mirror.store).await? else { return Ok(()) };
            keys = claimed.into_iter().map(|(_, key)| key).collect();
            is_past = keys.last().is_some_and(|key| !is_covered(key));
        }
    }

    /// The source's keys whose digests differ here.
    async fn differing(&mut self, digests: Vec<Entry>) -> Result<Vec<Key>> {
        let here = self.localize(&digests).await?;
        let (keys, digests): (Vec<_>, Vec<_>) =
            here.into_iter().filter_map(|it| Some((it.key, it.value?))).unzip();
        let differs = self.mirror.differs(&keys, digests).await?;
        Ok(self.source_keys(
            keys.iter().zip(differs).filter(|(_, differs)| *differs).map(|(key, _)| key),
        ))
    }

    async fn follow(&mut self, waits: bool) -> Result<bool> {
        let Position { revision, generation, .. } = self.mirror.position;
        let remote = self.remote;
        let store = self.mirror.store.clone();
        let read = Read::Changes { after: revision.unwrap_or_default(), waits };
        let mut news = pin!(remote.read(Some(generation), read));
        let page = loop {
            let from = Revision(self.mirror.position.reviewed.0 + 1);
            let local = ReadChanges {
                wait_ms: WAIT.as_millis() as u64 / 2,
                ..ReadChanges::visible(span(&self.mirror.prefixes)?, from)
            };
            tokio::select! {
                biased;
                arrival = self.lanes.next() => self.set_arrived(arrival?).await?,
                page = &mut news => break page?,
                local = store.changes(local) => self.review(local?).await?,
            }
        };
        self.check(&page)?;
        self.note_seen(&page);
        let now_ms = remote.now_ms();
        if waits {
            // The source answers as soon as it has a change.
            self.mirror.complete_ms = Some(now_ms);
        }
        let advance = |it: &mut Position| it.revision = Some(page.revision);
        if !self.apply(&page, usize::MAX, advance).await? {
            self.mirror.position.split += 1;
            self.mirror.save().await?;
        }
        if !self.is_copying() {
            let age_ms = if page.is_newest() { Some(0) } else { page.rest_age_ms };
            self.mirror.complete_ms =
                self.mirror.complete_ms.max(age_ms.map(|age| now_ms.saturating_sub(age)));
        }
        self.rest = Some((page.newest, page.rest_bytes));
        self.report();
        Ok(page.is_newest())
    }

    async fn set_arrived(&mut self, Arrival { key, blob, hold }: Arrival) -> Result<()> {
        let reference = blob.to_value();
        let is_awaited = self.mirror.awaited.get(&key).is_some_and(|it| it.reference == reference);
        if is_awaited && hold.is_some() {
            self.mirror.set_arrived(key, reference).await?;
        } else if is_awaited {
            tracing::warn!(
                source = self.mirror.source.key,
                ?key,
                "the source has lost a large value"
            );
            self.mirror.skip(key).await?;
        }
        hold.unwrap_or_default().end().await;
        self.report();
        Ok(())
    }

    /// Reads keys again whose local changes matter, since a claim does not hold the value.
    async fn review(&mut self, local: ChangesResult) -> Result<()> {
        let Position { revision, generation, .. } = self.mirror.position;
        let unsettled = self.mirror.unsettled(local.changes).await?;
        if !unsettled.is_empty() {
            self.fetch(
                generation,
                revision.unwrap_or_default(),
                self.source_keys(unsettled.iter()),
            )
            .await?;
            self.report();
        }
        self.mirror.position.reviewed = local.up_to;
        Ok(())
    }

    /// Reads and applies some keys of the source.
    async fn fetch(
        &mut self,
        generation: u64,
        revision: Revision,
        mut rest: Vec<Key>,
    ) -> Result<()> {
        while !rest.is_empty() {
            let keys = rest[..rest.len().min(MAX_BATCH_OPERATIONS)].to_vec();
            let page = self.remote.read(Some(generation), Read::Fetch { revision, keys }).await?;
            self.check(&page)?;
            if !(1..=rest.len()).contains(&page.entries.len()) {
                return Err(forbidden("the source answers with other keys than it was asked for"));
            }
            self.apply(&page, STEP_KEYS, |_| ()).await?;
            rest.drain(..page.entries.len());
        }
        Ok(())
    }

    /// The next write stores it, so the state is never older than the keys.
    fn note_seen(&mut self, page: &Page) {
        self.mirror.position.seen = Some(page.point());
    }

    fn check(&self, page: &Page) -> Result<()> {
        let accepted = rows::prefixes(&self.mirror.source.value.invitation.items, &Prefix::ALL)?;
        let mut keys = page.entries.iter().map(|entry| &entry.key).chain(&page.through);
        if let Some(key) = keys.find(|key| !rows::covers(&accepted, key)) {
            return Err(forbidden(format!(
                "the source sent {key:?}, which is not in its invitation"
            )));
        }
        let is_sorted = page.entries.is_sorted_by(|a, b| a.key < b.key);
        is_sorted.then_some(()).ok_or_else(|| forbidden("the source sent keys out of order"))
    }

    async fn apply(
        &mut self,
        page: &Page,
        most: usize,
        advance: impl Fn(&mut Position),
    ) -> Result<bool> {
        let entries = self.localize(&page.entries).await?;
        self.mirror.apply(&entries, most, advance).await
    }

    /// The entries under their keys here. It skips values whose keys are too long for that.
    async fn localize(&mut self, entries: &[Entry]) -> Result<Vec<Entry>> {
        let mut local = Vec::new();
        let mut skipped = Vec::new();
        for Entry { key, value } in entries {
            match Key::new(self.here(key)) {
                Ok(key) => local.push(Entry { key, value: value.clone() }),
                Err(_) => skipped.extend(value.is_some().then_some(key)),
            }
        }
        if let Some(key) = skipped.first() {
            tracing::warn!(source = self.mirror.source.key, ?key, "a key is too long for --under");
            self.mirror.position.skipped += skipped.len() as u64;
            self.mirror.save().await?;
        }
        Ok(local)
    }

    fn source_keys<'k>(&self, local: impl Iterator<Item = &'k Key>) -> Vec<Key> {
        local.filter_map(|key| Key::new(Bytes::copy_from_slice(self.at_source(key))).ok()).collect()
    }

    fn here(&self, key: &Key) -> Vec<u8> {
        [self.mirror.source.value.under.as_bytes(), key.as_bytes()].concat()
    }

    /// The last valid key that is not behind a key of the source.
    fn bound(&self, key: &Key) -> Result<Key> {
        let mut bytes = self.here(key);
        bytes.truncate(MAX_KEY_BYTES);
        Key::new(bytes).map_err(|error| invalid(error.to_string()))
    }

    fn at_source<'k>(&self, key: &'k Key) -> &'k [u8] {
        key.as_bytes().strip_prefix(self.mirror.source.value.under.as_bytes()).unwrap_or_default()
    }
}
