//! Replicates the repositories and documents of one source, through [`Shareable`].
//!
//! A copy describes its own state, so no cursor is stored. A failing item does not block the others.

use std::sync::Arc;

use aspen_api::kv::ReadChanges;
use aspen_api::{Key, KeyValueStore, Revision, Scope, invalid};
use aspen_federation::{Item, ItemKind, SourceState};
use aspen_part::{Shareable, Site, SourceId};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;

use crate::files::Scratch;
use crate::limits::{ITEM_RETRY, WAIT};
use crate::link::Link;
use crate::progress::{Outcome, Progress};
use crate::protocol::{Question, Versions, forbidden};
use crate::rows::ShareRow;
use crate::{Result, rows};

pub(crate) fn scope_of(item: &Item) -> Option<Scope> {
    match item.kind {
        ItemKind::Repo => Some(Scope::Repos),
        ItemKind::Document => Some(Scope::Documents),
        ItemKind::Keys | ItemKind::Plugin | ItemKind::Relay => None,
    }
}

pub(crate) fn kind_of(site: &Site, item: &Item) -> Result<Arc<dyn Shareable>> {
    let kind = scope_of(item).and_then(|scope| site.shareables.get(scope));
    kind.ok_or_else(|| invalid(format!("this node cannot copy {item}")))
}

pub(crate) fn row_of(site: &Site, item: &Item) -> Result<Key> {
    kind_of(site, item)?.row(&item.name)
}

/// With a share, a thing is absent if it has only the name of a shared thing.
pub(crate) async fn versions(
    site: &Site,
    items: &[Item],
    share: Option<&ShareRow>,
) -> Result<Versions> {
    let keys = items.iter().map(|item| row_of(site, item)).collect::<Result<Vec<_>>>()?;
    let mut found = Vec::new();
    while found.len() < keys.len() {
        found.extend(rows::read_first(&site.store, &keys[found.len()..], None).await?);
    }
    let is_shared = |item, created| {
        share.is_none_or(|it| {
            it.items.iter().zip(&it.named).any(|(one, at)| one == item && created <= *at)
        })
    };
    let revisions = found.into_iter().zip(items).map(|(row, item)| {
        row.filter(|it| is_shared(item, it.create_revision)).map(|it| it.mod_revision)
    });
    Ok(Versions { revisions: revisions.collect() })
}

/// At the source: the versions of things, once they differ from `known` or the wait is over.
pub(crate) async fn next_versions(
    site: &Site,
    share: &ShareRow,
    items: &[Item],
    known: &Versions,
) -> Result<Versions> {
    let keys = items.iter().map(|item| row_of(site, item)).collect::<Result<Vec<_>>>()?;
    let first = keys.first().ok_or_else(|| invalid("nothing is named"))?;
    let from = Revision(site.store.get(first.clone()).await?.revision.0 + 1);
    let now = versions(site, items, Some(share)).await?;
    if now != *known {
        return Ok(now);
    }
    let mut waits = FuturesUnordered::new();
    for key in &keys {
        waits.push(site.store.changes(ReadChanges {
            wait_ms: WAIT.as_millis() as u64,
            ..ReadChanges::since(key, from)
        }));
    }
    waits.next().await.transpose()?;
    versions(site, items, Some(share)).await
}

/// The last attempt to copy a thing.
#[derive(Clone)]
struct Attempt {
    remote: Option<Revision>,
    local: Option<Revision>,
    failed_at: Option<Instant>,
}

impl Attempt {
    fn is_due(&self, remote: Option<Revision>, local: Option<Revision>) -> bool {
        match self.failed_at {
            Some(at) => at.elapsed() > ITEM_RETRY,
            // A local change can end a conflict, or empty the copy.
            None => (remote, local) != (self.remote, self.local),
        }
    }
}

/// At the follower: copies things until the link fails.
pub(crate) async fn follow(
    site: &Site,
    link: &Link,
    source: SourceId<'_>,
    progress: &Progress,
) -> Result<()> {
    let items: Vec<_> =
        link.invitation.items.iter().filter(|item| scope_of(item).is_some()).cloned().collect();
    if items.is_empty() {
        return Ok(());
    }
    let mut known = Versions { revisions: Vec::new() };
    let mut attempts = vec![None::<Attempt>; items.len()];
    loop {
        known = link.ask(Question::Versions { items: items.clone(), known }).await?;
        if known.revisions.len() != items.len() {
            return Err(forbidden("the source answers about other things than it was asked for"));
        }
        let here = versions(site, &items, None).await?.revisions;
        for (position, item) in items.iter().enumerate() {
            let remote = known.revisions[position];
            let local = here[position];
            if attempts[position].as_ref().is_some_and(|last| !last.is_due(remote, local)) {
                continue;
            }
            if attempts[position].as_ref().is_none_or(|last| last.remote != remote) {
                progress.set_items(SourceState::CatchingUp);
            }
            let outcome = match (remote, local) {
                (Some(_), _) => copy(site, link, source, item).await,
                (None, Some(_)) => {
                    Ok(vec!["the source has removed it, and the copy stays".to_owned()])
                }
                (None, None) => Ok(Vec::new()),
            };
            attempts[position] =
                Some(Attempt { remote, local, failed_at: outcome.is_err().then(Instant::now) });
            progress.set_outcome(item, outcome);
        }
        progress.set_items(SourceState::Current);
    }
}

async fn copy(site: &Site, link: &Link, source: SourceId<'_>, item: &Item) -> Outcome {
    let kind = kind_of(site, item)?;
    let export = Question::Export { item: item.clone(), summary: kind.summary(&item.name).await? };
    let file = Scratch::download(site, link, export, kind.max_export_bytes()).await?;
    kind.import(&item.name, source, file.path()).await
}
