//! Follows the keys of one source: a full copy, and then its changes.
//!
//! Invariants: each page is checked against the accepted prefixes before any of it is applied; a key is deleted
//! only for a deletion at the source, or because a signed page that covers its range lacks it.

use std::pin::pin;

use aspen_api::kv::{ChangesResult, ReadChanges};
use aspen_api::limits::{MAX_BATCH_OPERATIONS, MAX_KEY_BYTES};
use aspen_api::{ErrorCode, Key, KeyValueStore, Prefix, Revision, invalid};
use aspen_blobs::Hold;
use aspen_blobs::large::Reference;
use aspen_federation::SourceState;
use bytes::Bytes;
use tokio::time::Instant;

use crate::Result;
use crate::export::span;
use crate::limits::{PAGE_KEYS, SAVE_INTERVAL, STEP_KEYS, WAIT};
use crate::mirror::Mirror;
use crate::protocol::{Entry, Page, Read, forbidden};
use crate::rows::{self, CLAIMS, Position};

/// The source, as far as its keys are concerned.
pub(crate) trait Remote: Sync {
    fn read(
        &self,
        generation: Option<u64>,
        read: Read,
    ) -> impl Future<Output = Result<Page>> + Send;

    /// Copies the blob of a large value. `None` if the source cannot ever give it.
    fn copy_blob(
        &self,
        key: &Key,
        revision: Revision,
        blob: Reference,
    ) -> impl Future<Output = Result<Option<Hold>>> + Send;
}

pub(crate) struct Keys<'r, R> {
    pub(crate) remote: &'r R,
    pub(crate) mirror: Mirror,
    /// Called after each page that was applied.
    pub(crate) report: &'r (dyn Fn(SourceState) + Sync),
}

impl<R: Remote> Keys<'_, R> {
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

    /// Completes a copy, or applies one page of changes. Returns whether the source has no more.
    pub(crate) async fn step(&mut self, waits: bool) -> Result<bool> {
        let has_position = self.mirror.position.revision.is_some();
        let done = if self.is_copying() {
            self.copy().await.map(|()| false)
        } else {
            self.follow(waits).await
        };
        match done {
            Err(error) if error.code == ErrorCode::Compacted && has_position => {
                self.mirror.start_over().await.map(|()| false)
            }
            done => done,
        }
    }

    async fn copy(&mut self) -> Result<()> {
        let remote = self.remote;
        let Position { revision, generation, copied_through: after, .. } =
            self.mirror.position.clone();
        let mut next =
            Some(remote.read(revision.map(|_| generation), Read::List { revision, after }).await?);
        while let Some(page) = next {
            let generation = Some(page.generation);
            let revision = Some(page.revision);
            let after = page.through.clone();
            let ahead = async move {
                match after {
                    Some(_) => {
                        remote.read(generation, Read::List { revision, after }).await.map(Some)
                    }
                    None => Ok(None),
                }
            };
            // Neither cancels the other: a dropped transaction could still commit.
            let (ahead, applied) = tokio::join!(ahead, self.copy_page(page));
            next = applied.and(ahead)?;
            (self.report)(SourceState::Copying);
        }
        Ok(())
    }

    async fn copy_page(&mut self, page: Page) -> Result<()> {
        let name = self.mirror.source.key.clone();
        let after = self.mirror.position.copied_through.clone();
        self.check(&page)?;
        if page.through.is_some() && page.through <= after {
            return Err(forbidden("the source's list does not advance"));
        }
        let mut claims = CLAIMS.scan().under(&name).limit(PAGE_KEYS);
        if let Some(after) = &after {
            claims = claims.after(&(name, self.bound(after)?));
        }
        let last = page.through.as_ref().map(|key| self.bound(key)).transpose()?;
        let is_covered = |key: &Key| last.as_ref().is_none_or(|last| key <= last);
        while let Some(keys) = claims.next_keys(&self.mirror.store).await? {
            let is_past = keys.last().is_some_and(|(_, key)| !is_covered(key));
            let gone = keys.into_iter().map(|(_, key)| key).filter(is_covered).filter(|key| {
                page.entries
                    .binary_search_by_key(&self.at_source(key), |it| it.key.as_bytes())
                    .is_err()
            });
            let gone: Vec<_> = gone.map(|key| Entry { key, value: None }).collect();
            self.mirror.apply(&gone, STEP_KEYS, |_| ()).await?;
            if is_past {
                break;
            }
        }
        let advance = |it: &mut Position| {
            (it.generation, it.revision) = (page.generation, Some(page.revision));
            it.copied_through.clone_from(&page.through);
        };
        self.apply(&page, STEP_KEYS, advance).await?;
        // A page without differences has written nothing.
        self.mirror.save().await
    }

    async fn follow(&mut self, waits: bool) -> Result<bool> {
        let Position { revision, generation, .. } = self.mirror.position;
        let remote = self.remote;
        let store = self.mirror.store.clone();
        let mut news =
            pin!(remote.read(
                Some(generation),
                Read::Changes { after: revision.unwrap_or_default(), waits }
            ));
        let page = loop {
            let from = Revision(self.mirror.position.reviewed.0 + 1);
            let local = ReadChanges {
                wait_ms: WAIT.as_millis() as u64 / 2,
                ..ReadChanges::visible(span(&self.mirror.prefixes)?, from)
            };
            tokio::select! {
                biased;
                page = &mut news => break page?,
                local = store.changes(local) => self.review(local?).await?,
            }
        };
        self.check(&page)?;
        if !self
            .apply(&page, usize::MAX, |it| {
                (it.generation, it.revision) = (page.generation, Some(page.revision));
            })
            .await?
        {
            self.mirror.position.split += 1;
            self.mirror.save().await?;
        }
        (self.report)(if page.is_newest { SourceState::Current } else { SourceState::CatchingUp });
        Ok(page.is_newest)
    }

    /// Reads keys again whose local changes matter, since a claim does not hold the value.
    async fn review(&mut self, local: ChangesResult) -> Result<()> {
        let Position { revision, generation, .. } = self.mirror.position;
        let unsettled = self.mirror.unsettled(local.changes).await?;
        let keys = unsettled
            .iter()
            .filter_map(|key| Key::new(Bytes::copy_from_slice(self.at_source(key))).ok());
        let mut rest: Vec<_> = keys.collect();
        while !rest.is_empty() {
            let keys = rest[..rest.len().min(MAX_BATCH_OPERATIONS)].to_vec();
            let page = self
                .remote
                .read(
                    Some(generation),
                    Read::Fetch { revision: revision.unwrap_or_default(), keys },
                )
                .await?;
            self.check(&page)?;
            if !(1..=rest.len()).contains(&page.entries.len()) {
                return Err(forbidden("the source answers with other keys than it was asked for"));
            }
            self.apply(&page, STEP_KEYS, |_| ()).await?;
            rest.drain(..page.entries.len());
        }
        self.mirror.position.reviewed = local.up_to;
        Ok(())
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
        let mut entries = Vec::new();
        let mut holds = Hold::default();
        let mut skipped = 0;
        for Entry { key, value } in &page.entries {
            let mut local = Key::new(self.here(key)).ok();
            if let Some(blob) = value.as_deref().and_then(Reference::of) {
                let hold = self.remote.copy_blob(key, page.revision, blob).await?;
                local = hold.map(|hold| holds.add(hold)).and(local);
            }
            match local {
                Some(key) => entries.push(Entry { key, value: value.clone() }),
                None if value.is_none() => {}
                None if skipped > 0 => skipped += 1,
                None => {
                    tracing::warn!(
                        source = self.mirror.source.key,
                        ?key,
                        "a key is too long, or its large value is lost or too large"
                    );
                    skipped = 1;
                }
            }
        }
        let is_whole = self.mirror.apply(&entries, most, advance).await?;
        holds.end().await;
        if skipped > 0 {
            self.mirror.position.skipped += skipped;
            self.mirror.save().await?;
        }
        Ok(is_whole)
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
