//! Applies the keys of one source to the store.
//!
//! A key shows its local value if it has one, and otherwise the value of the best source that has it.
//!
//! Invariants: keys, claims and the position change in one transaction; that transaction compares each key, the
//! position and the source's settings, so neither a local write nor a former leader can fall between a decision
//! and its effect.

use std::collections::{BTreeMap, BTreeSet};

use aspen_api::codec::Wire;
use aspen_api::kv::{
    Change, ChangeKind, Compare, CompareTarget, Relation, Transact, WriteOperation,
};
use aspen_api::{ApiError, ErrorCode, Key, KeyValueStore, Prefix, Revision};
use aspen_blobs::large::Reference;
use aspen_table::{AnyStore, Transactor};
use bytes::Bytes;

use crate::Result;
use crate::limits::{
    MAX_AWAITED_VALUES, MAX_LARGE_VALUE_BYTES, MAX_OWN_REVISIONS, PAGE_KEYS, STEP_KEYS,
};
use crate::protocol::{Entry, unavailable};
use crate::rows::{
    self, AWAITED, Awaited, CLAIMS, CONFLICTS, Claim, POSITIONS, Position, SOURCES, SourceRow,
    digest,
};

pub(crate) struct Mirror {
    pub(crate) store: AnyStore,
    pub(crate) source: SourceRow,
    /// The prefixes of its keys here.
    pub(crate) prefixes: Vec<Prefix>,
    /// The sources that lose a key to it.
    weaker: Vec<SourceRow>,
    pub(crate) position: Position,
    /// The rows of the large values that have yet to arrive.
    pub(crate) awaited: BTreeMap<Key, Awaited>,
    /// This cluster has all changes that the source made before this date, except for awaited values.
    pub(crate) complete_ms: Option<u64>,
    /// The revision of the position's row.
    saved: Revision,
    /// Revisions of its own transactions, whose changes need no review.
    own: BTreeSet<Revision>,
}

/// Who has written the value that a key has here.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Holder {
    /// A weaker source, or the key is absent.
    Weaker,
    /// This source.
    Own,
    /// This cluster, or a better source.
    Stronger,
}

/// One key here.
struct Local {
    holder: Holder,
    /// 0 if it is absent.
    revision: Revision,
    digest: Option<Bytes>,
    claim: Option<Claim>,
}

impl Local {
    /// The claim that the source should have if its value has this digest.
    fn claim_for(&self, digest: Bytes) -> Claim {
        let is_conflict = self.holder == Holder::Stronger && self.digest.as_ref() != Some(&digest);
        Claim { digest, is_conflict }
    }

    fn is_settled(&self, wanted: Option<&Claim>) -> bool {
        self.claim.as_ref() == wanted && (wanted.is_none() || self.holder != Holder::Weaker)
    }
}

pub(crate) fn unchanged(key: Key, revision: Revision) -> Compare {
    Compare { key, relation: Relation::Equal, target: CompareTarget::ModRevision { revision } }
}

impl Mirror {
    pub(crate) async fn open(store: &AnyStore, source: &SourceRow) -> Result<Self> {
        let prefixes = source.value.local_prefixes()?;
        let mut weaker = rows::sources(store, None).await?;
        weaker.retain(|other| {
            (other.value.priority, &other.key) > (source.value.priority, &source.key)
        });
        let row = POSITIONS.get(store, &source.key).await?;
        let (position, saved) = row.map(|row| (row.value, row.revision)).unwrap_or_default();
        let awaited = AWAITED.scan().under(&source.key).all(store).await?.complete()?;
        let mut mirror = Self {
            store: store.clone(),
            source: source.clone(),
            prefixes,
            weaker,
            position,
            awaited: awaited.into_iter().map(|row| (row.key.1, row.value)).collect(),
            complete_ms: None,
            saved,
            own: BTreeSet::new(),
        };
        if mirror.position.settings != mirror.settings()? {
            mirror.release_unshared().await?;
            mirror.start_over().await?;
        }
        Ok(mirror)
    }

    /// Changes whenever the source may get keys that it has not got before.
    fn settings(&self) -> Result<Bytes> {
        let mut all = Vec::new();
        self.prefixes.iter().for_each(|prefix| prefix.put(&mut all));
        let overlap = |a: &Prefix, b: &Prefix| rows::overlap(a.as_bytes(), b.as_bytes());
        for other in &self.weaker {
            let theirs = other.value.local_prefixes()?;
            if theirs.iter().any(|a| self.prefixes.iter().any(|b| overlap(a, b))) {
                other.created.put(&mut all);
            }
        }
        Ok(digest(&all))
    }

    /// Makes the keys local whose prefix the share has lost. They keep their values.
    async fn release_unshared(&mut self) -> Result<()> {
        let mut claims = CLAIMS.scan().under(&self.source.key).limit(PAGE_KEYS);
        let mut keys: Vec<_> = self.awaited.keys().cloned().collect();
        let mut has_released = false;
        loop {
            keys.retain(|key| !rows::covers(&self.prefixes, key));
            has_released |= !keys.is_empty();
            self.remove(keys).await?;
            let Some(page) = claims.next_keys(&self.store).await? else { break };
            keys = page.into_iter().map(|(_, key)| key).collect();
        }
        if has_released {
            let transactor = Transactor::new(self.store.clone());
            transactor.run(|txn| async move { rows::begin_generation(&txn).await }).await?;
        }
        Ok(())
    }

    /// Applies that the source lacks some keys.
    pub(crate) async fn remove(&mut self, keys: impl IntoIterator<Item = Key>) -> Result<()> {
        let gone: Vec<_> = keys.into_iter().map(|key| Entry { key, value: None }).collect();
        self.apply(&gone, STEP_KEYS, |_| ()).await.map(drop)
    }

    /// Whether each key needs the source's value, which has a digest.
    pub(crate) async fn differs(&self, keys: &[Key], digests: Vec<Bytes>) -> Result<Vec<bool>> {
        let all = self.look(keys).await?.into_iter().zip(keys).zip(digests);
        let differs = all.map(|((local, key), digest)| {
            !local.is_settled(Some(&local.claim_for(digest))) || self.awaited.contains_key(key)
        });
        Ok(differs.collect())
    }

    /// Sets an awaited key, whose blob this cluster has now.
    pub(crate) async fn set_arrived(&mut self, key: Key, reference: Bytes) -> Result<()> {
        let entry = [Entry { key, value: Some(reference) }];
        while !self.try_apply(&entry, self.position.clone(), true).await? {}
        Ok(())
    }

    /// Gives up an awaited value that the source has lost.
    pub(crate) async fn skip(&mut self, key: Key) -> Result<()> {
        let writes = vec![AWAITED.delete(&(self.source.key.clone(), key.clone()))?];
        let position = Position { skipped: self.position.skipped + 1, ..self.position.clone() };
        self.commit(Vec::new(), writes, position).await?;
        self.awaited.remove(&key);
        Ok(())
    }

    /// Begins a comparison of all keys. It changes only the keys that differ.
    pub(crate) async fn start_over(&mut self) -> Result<()> {
        let reviewed = self.store.get(POSITIONS.key(&self.source.key)?).await?.revision;
        let Position { keys, conflicts, split, seen, .. } = self.position;
        self.position = Position {
            settings: self.settings()?,
            reviewed,
            keys,
            conflicts,
            split,
            seen,
            compares: keys > 0,
            ..Position::default()
        };
        Ok(())
    }

    async fn look(&self, keys: &[Key]) -> Result<Vec<Local>> {
        let mut found = Vec::with_capacity(keys.len());
        while found.len() < keys.len() {
            let items = rows::read_first(&self.store, &keys[found.len()..], None).await?;
            found.extend(
                items
                    .into_iter()
                    .map(|item| item.map(|it| (it.mod_revision, digest(&it.value))).unzip()),
            );
        }
        let written: Vec<_> =
            keys.iter().cloned().zip(found.iter().map(|(revision, _)| *revision)).collect();
        let weaker = rows::origins(&self.store, &self.weaker, &written, None).await?;
        let claims = rows::claims(&self.store, &self.source.key, keys, None).await?;
        let all = found.into_iter().zip(weaker).zip(claims).map(
            |(((revision, digest), weaker), claim)| {
                let holder = match revision {
                    Some(revision) if claim.as_ref().is_some_and(|it| it.revision == revision) => {
                        Holder::Own
                    }
                    Some(_) if weaker.is_none() => Holder::Stronger,
                    _ => Holder::Weaker,
                };
                Local {
                    holder,
                    revision: revision.unwrap_or_default(),
                    digest,
                    claim: claim.map(|it| it.value),
                }
            },
        );
        Ok(all.collect())
    }

    /// The keys for which local changes have begun or ended a conflict, or have made space for the source's
    /// value.
    pub(crate) async fn unsettled(&mut self, changes: Vec<Change>) -> Result<Vec<Key>> {
        self.own = self.own.split_off(&self.position.reviewed);
        // Keys also expire at the revisions of other writes.
        let is_own = |change: &Change| {
            self.own.contains(&change.revision)
                && matches!(change.kind, ChangeKind::Set | ChangeKind::Deleted)
        };
        let others =
            changes.into_iter().filter(|it| !is_own(it) && rows::covers(&self.prefixes, &it.key));
        let keys = Vec::from_iter(others.map(|it| it.key).collect::<BTreeSet<_>>());
        let found = self.look(&keys).await?.into_iter().zip(keys).filter(|(local, _)| {
            !local.is_settled(local.claim.clone().map(|it| local.claim_for(it.digest)).as_ref())
        });
        Ok(found.map(|(_, key)| key).collect())
    }

    /// Applies entries with distinct local keys, and lets `advance` move the position with the last of them.
    /// A transaction has at most `most` of them. Returns whether one held all.
    pub(crate) async fn apply(
        &mut self,
        mut entries: &[Entry],
        mut most: usize,
        advance: impl Fn(&mut Position),
    ) -> Result<bool> {
        let all = entries.len();
        loop {
            let (part, rest) = entries.split_at(most.min(entries.len()));
            let mut position = self.position.clone();
            if rest.is_empty() {
                advance(&mut position);
            }
            match self.try_apply(part, position, false).await {
                Ok(true) if rest.is_empty() => return Ok(most >= all),
                Ok(true) => entries = rest,
                // A local write has come first. Its key is local now, and is not compared again.
                Ok(false) => {}
                Err(error) if error.code == ErrorCode::TooLarge && part.len() > 1 => {
                    most = part.len().div_ceil(2);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// A large value is only noted as awaited, unless `has_blobs`.
    async fn try_apply(
        &mut self,
        entries: &[Entry],
        mut position: Position,
        has_blobs: bool,
    ) -> Result<bool> {
        let keys: Vec<_> = entries.iter().map(|entry| entry.key.clone()).collect();
        let mut compares = Vec::new();
        let mut writes = Vec::new();
        let mut awaited = Vec::new();
        for (Entry { key, value }, local) in entries.iter().zip(self.look(&keys).await?) {
            let row = (self.source.key.clone(), key.clone());
            let wanted = value.as_deref().map(|value| local.claim_for(digest(value)));
            let is_settled = local.is_settled(wanted.as_ref());
            let write = self.write_for(key, value.as_ref(), local.holder).filter(|_| !is_settled);
            let blob =
                value.as_deref().and_then(Reference::of).filter(|_| write.is_some() && !has_blobs);
            let wait = blob.and_then(|blob| self.wait_for(key, blob, &mut position));
            if wait.as_ref() != self.awaited.get(key) {
                writes.push(
                    wait.as_ref()
                        .map_or_else(|| AWAITED.delete(&row), |it| AWAITED.set(&row, it))?,
                );
                awaited.push((key.clone(), wait));
            }
            if is_settled || blob.is_some() {
                continue;
            }
            compares.extend(write.is_some().then(|| unchanged(key.clone(), local.revision)));
            writes.extend(write);
            change_claim(&row, [local.claim, wanted], &mut position, &mut writes)?;
        }
        if writes.is_empty() && position.skipped == self.position.skipped {
            self.position = position;
            return Ok(true);
        }
        if !self.commit(compares, writes, position).await? {
            return Ok(false);
        }
        for (key, wait) in awaited {
            self.awaited.remove(&key);
            self.awaited.extend(wait.map(|wait| (key, wait)));
        }
        Ok(true)
    }

    fn write_for(
        &self,
        key: &Key,
        value: Option<&Bytes>,
        holder: Holder,
    ) -> Option<WriteOperation> {
        match (value, holder) {
            (Some(value), Holder::Weaker | Holder::Own) => {
                Some(WriteOperation::set(key.clone(), value.clone()))
            }
            (None, Holder::Own) if rows::covers(&self.prefixes, key) => {
                Some(WriteOperation::Delete { key: key.clone() })
            }
            (Some(_), Holder::Stronger) | (None, _) => None,
        }
    }

    /// The row with which a key waits for a blob. `None` if the value is skipped.
    fn wait_for(&self, key: &Key, blob: Reference, position: &mut Position) -> Option<Awaited> {
        let reference = blob.to_value();
        let old = self.awaited.get(key);
        if blob.bytes > MAX_LARGE_VALUE_BYTES
            || old.is_none() && self.awaited.len() >= MAX_AWAITED_VALUES
        {
            tracing::warn!(
                source = self.source.key,
                ?key,
                "a large value is too large, or one of too many"
            );
            position.skipped += 1;
            return None;
        }
        let now = (self.position.revision.unwrap_or_default(), self.complete_ms);
        let (after, since_ms) = old.map_or(now, |old| (old.after, old.since_ms));
        Some(Awaited { reference, after, since_ms })
    }

    /// Stores a position that has moved without a change of keys.
    pub(crate) async fn save(&mut self) -> Result<()> {
        self.commit(Vec::new(), Vec::new(), self.position.clone()).await.map(drop)
    }

    async fn commit(
        &mut self,
        keys: Vec<Compare>,
        writes: Vec<WriteOperation>,
        position: Position,
    ) -> Result<bool> {
        let name = &self.source.key;
        let mut compares = vec![
            unchanged(POSITIONS.key(name)?, self.saved),
            unchanged(SOURCES.key(name)?, self.source.revision),
        ];
        let fences = compares.len() as u32;
        compares.extend(keys);
        // The position comes first: see `Transact::is_too_long`.
        let writes = [POSITIONS.set(name, &position)?].into_iter().chain(writes);
        let transaction = Transact { compares, ..Transact::always(writes) };
        transaction.check().map_err(ApiError::from)?;
        let done = self.store.transact(transaction).await?;
        match done.failed_compare {
            Some(failed) if failed < fences => {
                Err(unavailable("the leader or the settings have changed"))
            }
            Some(_) => Ok(false),
            None => {
                (self.position, self.saved) = (position, done.revision);
                self.own.extend((self.own.len() < MAX_OWN_REVISIONS).then_some(done.revision));
                Ok(true)
            }
        }
    }
}

/// Replaces a claim, and keeps the index of conflicts and the counts in step.
fn change_claim(
    row: &(String, Key),
    [old, new]: [Option<Claim>; 2],
    position: &mut Position,
    writes: &mut Vec<WriteOperation>,
) -> Result<()> {
    writes.push(new.as_ref().map_or_else(|| CLAIMS.delete(row), |new| CLAIMS.set(row, new))?);
    position.keys = (position.keys + u64::from(new.is_some())).saturating_sub(old.is_some().into());
    let [was, is] = [old, new].map(|claim| claim.is_some_and(|it| it.is_conflict));
    position.conflicts = (position.conflicts + u64::from(is)).saturating_sub(was.into());
    if was != is {
        writes.push(if is { CONFLICTS.set(row, &Bytes::new()) } else { CONFLICTS.delete(row) }?);
    }
    Ok(())
}
