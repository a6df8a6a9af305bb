//! Follows the repositories and documents of one source, through [`Shareable`].
//!
//! A copy describes itself, so no position is stored. A thing that fails does not hold up the others.

use std::sync::Arc;

use aspen_api::kv::ReadChanges;
use aspen_api::{Key, KeyValueStore, Revision, Scope, invalid};
use aspen_federation::{Item, ItemKind, SourceState};
use aspen_part::{Shareable, Site};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;

use crate::files::Scratch;
use crate::limits::{THING_RETRY, WAIT};
use crate::link::Link;
use crate::progress::{Outcome, Progress};
use crate::protocol::{Question, Versions, forbidden};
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

async fn versions(site: &Site, keys: &[Key]) -> Result<Versions> {
    let mut revisions = Vec::new();
    while revisions.len() < keys.len() {
        let rows = rows::read_first(&site.store, &keys[revisions.len()..], None).await?;
        revisions.extend(rows.into_iter().map(|row| row.map(|it| it.mod_revision)));
    }
    Ok(Versions { revisions })
}

/// At the source: the versions of things, once they differ from `known` or the wait is over.
pub(crate) async fn next_versions(
    site: &Site,
    items: &[Item],
    known: &Versions,
) -> Result<Versions> {
    let keys = items.iter().map(|item| row_of(site, item)).collect::<Result<Vec<_>>>()?;
    let first = keys.first().ok_or_else(|| invalid("nothing is named"))?;
    let from = Revision(site.store.get(first.clone()).await?.revision.0 + 1);
    let now = versions(site, &keys).await?;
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
    versions(site, &keys).await
}

/// The last attempt to copy a thing.
#[derive(Clone)]
struct Attempt {
    remote: Option<Revision>,
    local: Option<Revision>,
    failed_at: Option<Instant>,
    has_conflicts: bool,
}

impl Attempt {
    fn is_due(&self, remote: Option<Revision>, local: Option<Revision>) -> bool {
        match self.failed_at {
            Some(at) => at.elapsed() > THING_RETRY,
            // A local change can end a conflict.
            None => {
                remote != self.remote
                    || (local != self.local && (self.has_conflicts || local.is_none()))
            }
        }
    }
}

/// At the follower: copies things until the link fails.
pub(crate) async fn follow(
    site: &Site,
    link: &Link,
    source: &str,
    progress: &Progress,
) -> Result<()> {
    let items: Vec<_> =
        link.invitation.items.iter().filter(|item| scope_of(item).is_some()).cloned().collect();
    if items.is_empty() {
        return Ok(());
    }
    let keys = items.iter().map(|item| row_of(site, item)).collect::<Result<Vec<_>>>()?;
    let (mut known, mut attempts) =
        (Versions { revisions: Vec::new() }, vec![None::<Attempt>; items.len()]);
    loop {
        known = link.ask(Question::Versions { items: items.clone(), known }).await?;
        if known.revisions.len() != items.len() {
            return Err(forbidden("the source answers about other things than it was asked for"));
        }
        let here = versions(site, &keys).await?.revisions;
        for (place, item) in items.iter().enumerate() {
            let (remote, local) = (known.revisions[place], here[place]);
            if attempts[place].as_ref().is_some_and(|last| !last.is_due(remote, local)) {
                continue;
            }
            progress.set_things(SourceState::CatchingUp);
            let outcome = match (remote, local) {
                (Some(_), _) => copy(site, link, source, item).await,
                (None, Some(_)) => {
                    Ok(vec!["the source has removed it, and the copy stays".to_owned()])
                }
                (None, None) => Ok(Vec::new()),
            };
            let has_conflicts = outcome.as_ref().is_ok_and(|it| !it.is_empty());
            let local = if has_conflicts {
                local
            } else {
                versions(site, &keys[place..=place]).await?.revisions[0]
            };
            attempts[place] = Some(Attempt {
                remote,
                local,
                failed_at: outcome.is_err().then(Instant::now),
                has_conflicts,
            });
            progress.set_outcome(item, outcome);
        }
        progress.set_things(SourceState::Current);
    }
}

async fn copy(site: &Site, link: &Link, source: &str, item: &Item) -> Outcome {
    let kind = kind_of(site, item)?;
    let export = Question::Export { item: item.clone(), summary: kind.summary(&item.name).await? };
    let file = Scratch::download(site, link, export, kind.max_export_bytes()).await?;
    kind.import(&item.name, source, file.path()).await
}
