//! Loads an object from the store, with the replies that earlier leaders have recorded.

use aspen_api::kv::{Consistency, KeyValue, ReadChanges, ScanKeys};
use aspen_api::limits::MAX_SCAN_LIMIT;
use aspen_api::{ApiError, ErrorCode, KeyRange, KeyValueStore, Request, Revision};
use bytes::Bytes;
use net_types::lock;

use super::{Loaded, Object, damaged};
use crate::machine::Machine;
use crate::record::{Replies, asked, read};

/// First byte of the names of rows that are not loaded.
const PAYLOADS: u8 = 0x80;
/// Revisions in which answers are looked for to requests of clients that have seen no revision.
const REPLY_SEARCH_REVISIONS: u64 = 1_000;

impl<S: KeyValueStore + Clone, M: Machine> Object<S, M> {
    /// Reads the state, and the answers that its last transaction gave.
    pub(super) async fn load(&self, consistency: Consistency) -> Result<Loaded<M>, ApiError> {
        let is_certain = consistency == Consistency::Linearizable;
        let version = None;
        let known_since = None;
        // What another node changes from now on makes the next transaction fail.
        let mark = self.executor.mark.known().await;
        let mut loaded = Loaded { machine: M::default(), version, is_certain, known_since, mark };
        let end = if M::HAS_ROWS {
            [self.key.as_bytes(), &[0, PAYLOADS]].concat()
        } else {
            [self.key.as_bytes(), &[0]].concat()
        };
        let range = KeyRange::new(Bytes::copy_from_slice(self.key.as_bytes()), Some(end.into()));
        let range = range.map_err(|_| damaged(&self.key))?;
        let mut next =
            Some(ScanKeys { consistency, limit: Some(MAX_SCAN_LIMIT), ..ScanKeys::newest(range) });
        while let Some(scan) = next {
            let page = self.executor.store.scan(scan.clone()).await?;
            next = Request::next(&scan, &page);
            for entry in page.entries {
                self.take_in(&mut loaded, entry)?;
            }
        }
        Ok(loaded)
    }

    fn take_in(&self, loaded: &mut Loaded<M>, entry: KeyValue) -> Result<(), ApiError> {
        let KeyValue { key, item } = entry;
        let damaged = |_| damaged(&self.key);
        if key != self.key {
            let name = &key.as_bytes()[self.key.as_bytes().len() + 1..];
            return loaded.machine.load_row(name, item.value).map_err(damaged);
        }
        let (machine, answers) = read::<M>(&item).map_err(damaged)?;
        let revision = Some(item.mod_revision);
        (loaded.machine, loaded.version, loaded.known_since) = (machine, revision, revision);
        self.note(answers, item.mod_revision);
        Ok(())
    }

    /// The newest revision before which answers may not be known: that of the record when it was loaded, or
    /// that of an answer that was forgotten.
    fn unknown_before(&self, known_since: Option<Revision>) -> Revision {
        known_since.unwrap_or_default().max(lock(&self.executor.answers).forgotten())
    }

    /// Looks for the answers to requests that may have been carried out before: by another leader, or so long
    /// ago that the answer was forgotten. The record's history has them.
    pub(super) async fn find_answers(
        &mut self,
        known_since: Option<Revision>,
    ) -> Result<(), ApiError> {
        let before = self.unknown_before(known_since);
        let mut since = None;
        for asked_for in self.waiting.iter_mut().filter(|asked| !asked.is_checked) {
            asked_for.is_checked = true;
            let Some(id) = asked_for.id.filter(|id| id.since < before) else { continue };
            if lock(&self.executor.answers).get(&asked(id)).is_none() {
                since = Some(since.map_or(id.since, |since: Revision| since.min(id.since)));
            }
        }
        match since {
            // A client that has seen no revision yet may have asked at any time.
            Some(Revision(0)) => {
                self.load_replies(Revision(before.0.saturating_sub(REPLY_SEARCH_REVISIONS)), before)
                    .await
            }
            Some(since) => self.load_replies(since, before).await,
            None => Ok(()),
        }
    }

    /// Reads the answers of the transactions between two revisions.
    async fn load_replies(&self, since: Revision, before: Revision) -> Result<(), ApiError> {
        let mut next = Some(ReadChanges::since(&self.key, Revision(since.0 + 1)));
        while let Some(changes) = next {
            let page = match self.executor.store.changes(changes.clone()).await {
                // `since` is old if the client was idle before its request. The answer is then in a later
                // revision, which may still be kept.
                Err(error) if error.code == ErrorCode::Compacted => {
                    let oldest = error.oldest_kept().filter(|oldest| *oldest > changes.from);
                    next = oldest.map(|from| ReadChanges { from, ..changes });
                    continue;
                }
                page => page?,
            };
            next = Request::next(&changes, &page).filter(|_| page.up_to < before);
            for item in page.changes.into_iter().filter_map(|change| change.item) {
                let (_, answers) = read::<M>(&item).map_err(|_| damaged(&self.key))?;
                self.note(answers, item.mod_revision);
            }
        }
        Ok(())
    }

    fn note(&self, answers: Replies<M>, revision: Revision) {
        let mut known = lock(&self.executor.answers);
        answers.into_iter().for_each(|(asked, answer)| known.note(asked, answer, revision));
    }
}
