//! A follower's standing as its source sees it.
//!
//! A report is seconds old, and its link may have broken since. So each report has receipts, and the source
//! looks for shared changes behind them.
//!
//! Invariant: the source calls a follower current only if it has a receipt for each shared change.

use aspen_api::kv::{Change, Consistency, ReadChanges};
use aspen_api::{ErrorCode, KeyValueStore, Prefix, Revision, record};
use aspen_federation::{ItemKind, SourceState, Standing};
use aspen_part::Site;

use crate::Result;
use crate::export::span;
use crate::listing::Kind;
use crate::rows::{self, ShareRow};

/// Maximum number of receipts in a report: for keys, repositories and documents.
pub(crate) const MAX_RECEIPTS: usize = 3;

record! {
    /// How far one kind of data has arrived at a follower.
    #[derive(Copy)]
    pub struct Receipt {
        /// The kind.
        pub kind: ItemKind,
        /// The source's last revision of which all such data has arrived.
        pub through: Revision,
    }
}

/// The stored report of a follower, with its age and with the changes since.
pub(crate) async fn standing(site: &Site, share: &ShareRow) -> Result<Option<Standing>> {
    let Some((report, reported_ms)) = share.standing.zip(share.contact_ms) else { return Ok(None) };
    let age = |date: u64| site.member.wall().0.saturating_sub(date);
    if !matches!(report.state, SourceState::Current | SourceState::Incomplete) {
        let lag_ms = report.lag_ms.map(|lag| lag.saturating_add(age(reported_ms)));
        return Ok(Some(Standing { lag_ms, ..report }));
    }
    let unknown = Standing {
        state: SourceState::CatchingUp,
        lag_revisions: None,
        lag_bytes: None,
        lag_ms: None,
        ..report
    };
    let mut missing = Vec::new();
    for receipt in &share.receipts {
        match first_missing(site, share, receipt).await {
            Err(error) if error.code == ErrorCode::Compacted => return Ok(Some(unknown)),
            change => missing.extend(change?),
        }
    }
    let Some(first) = missing.iter().min_by_key(|it| it.revision) else { return Ok(Some(report)) };
    let newest = rows::newest(&site.store).await?;
    let lag_revisions = Some((newest.0 + 1).saturating_sub(first.revision.0));
    Ok(Some(Standing { lag_revisions, lag_ms: Some(age(first.committed_at_ms)), ..unknown }))
}

/// The first shared change that a receipt does not cover.
async fn first_missing(site: &Site, share: &ShareRow, receipt: &Receipt) -> Result<Option<Change>> {
    let Receipt { kind, through: mut after } = *receipt;
    let items = rows::of_kind(&share.items, kind);
    if items.is_empty() {
        return Ok(None);
    }
    let prefixes = rows::prefixes(&items, &Prefix::ALL)?;
    loop {
        let mut found;
        if kind == ItemKind::Keys {
            let read = ReadChanges::visible(span(&prefixes)?, Revision(after.0.saturating_add(1)));
            let consistency = Consistency::Linearizable;
            found = site.store.changes(ReadChanges { consistency, ..read }).await?;
            found.changes.retain(|change| rows::covers(&prefixes, &change.key));
        } else {
            let rows = Kind::of(site, kind)?;
            found = rows.changes(after, 0).await?;
            found.changes.retain(|change| {
                let name = rows.name(&change.key);
                items.iter().any(|item| item.covers(kind, &name))
            });
        }
        if !found.changes.is_empty() || found.up_to >= found.revision {
            return Ok(found.changes.into_iter().next());
        }
        after = found.up_to;
    }
}
