//! Tells whether a source still has the past that a follower has seen.
//!
//! A restore or a recovery begins an era. An old data folder does not, but each leader writes a random mark, so
//! the revisions that follow have another mark than before.
//!
//! Invariant: a follower stores a state of the source before or with the data of that state.

use aspen_api::{KeyValueStore, Revision};
use aspen_part::Site;
use aspen_table::{AnyStore, Only, Txn};
use bytes::Bytes;

use crate::Result;
use crate::limits::MAX_TERMS;
use crate::protocol::{Point, random};
use crate::rows::{IDENTITY, POSITIONS, Position, SEEN, TERMS, Term, Terms};
use crate::service::Federation;

/// Writes the mark of a new leader, unless the cluster has never used the federation.
pub(crate) async fn begin_term(site: &Site) -> Result<()> {
    if IDENTITY.get(&site.store, &Only).await?.is_none() {
        return Ok(());
    }
    let mark = u64::from_le_bytes(random()?.as_chunks().0[0]);
    let transactor = site.transactor();
    let begun = transactor.run(|txn| async move {
        let mut earlier = Vec::new();
        if let Some(old) = txn.get(&TERMS, &Only).await? {
            earlier = old.earlier;
            earlier.push(Term {
                mark: old.mark,
                from: txn.written(&TERMS, &Only).unwrap_or_default(),
            });
            earlier.drain(..earlier.len().saturating_sub(MAX_TERMS));
        }
        txn.allow_on_full_disk();
        txn.set(&TERMS, &Only, &Terms { earlier, mark });
        Ok(())
    });
    begun.await
}

/// This cluster's state at a revision, and its newest revision.
async fn read(site: &Site, revision: Revision) -> Result<(Point, Revision)> {
    let key = TERMS.key(&Only)?;
    let found = site.store.get(key.clone()).await?;
    let mut mark = 0;
    if let Some(item) = found.item {
        let row = TERMS.row(&key, item)?;
        let all = row
            .value
            .earlier
            .into_iter()
            .chain([Term { mark: row.value.mark, from: row.revision }]);
        mark = all.rev().find(|term| term.from <= revision).map_or(0, |term| term.mark);
    }
    Ok((Point { history: site.era().await?.0 ^ mark, revision }, found.revision))
}

/// At the source: its state at a revision that it has reached.
pub(crate) async fn point(site: &Site, revision: Revision) -> Result<Point> {
    Ok(read(site, revision).await?.0)
}

/// At the source: whether its past has the state that a follower has seen.
pub(crate) async fn contains(site: &Site, seen: Option<Point>) -> Result<bool> {
    let Some(seen) = seen else { return Ok(true) };
    let (own, newest) = read(site, seen.revision).await?;
    Ok(own == seen && seen.revision <= newest)
}

/// At the follower: the newest state of a source that keys or mirrors here may show.
pub(crate) async fn seen(store: &AnyStore, source: &String) -> Result<Option<Point>> {
    let of_keys = POSITIONS.get(store, source).await?.and_then(|row| row.value.seen);
    let of_mirrors = SEEN.get(store, source).await?.map(|row| row.value);
    Ok(of_keys.into_iter().chain(of_mirrors).max_by_key(|point| point.revision))
}

impl Federation {
    /// At the follower: takes the source as it is now, and compares all keys. The transaction must also write
    /// the source's row, which ends the task that knows the old past.
    pub(crate) async fn forget_history(&self, txn: &Txn, source: &String) -> Result<()> {
        self.partials.clear(source);
        txn.delete(&SEEN, source);
        if let Some(position) = txn.get(&POSITIONS, source).await? {
            txn.set(
                &POSITIONS,
                source,
                &Position { settings: Bytes::new(), seen: None, ..position },
            );
        }
        Ok(())
    }
}
