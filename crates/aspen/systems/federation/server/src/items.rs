//! Replicates the repositories and documents of one source, through [`aspen_part::Shareable`].
//!
//! A copy describes its own state, so no cursor is stored. A large or failing item does not block the others.
//!
//! Invariant: only items that the accepted invitation covers are copied.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;

use aspen_api::{ApiError, ErrorCode};
use aspen_federation::{Item, ItemKind};
use aspen_part::Attachment;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, TryStreamExt, stream};
use net_types::lock;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::Result;
use crate::catalog::{Catalog, Copied};
use crate::download::{Downloaded, Downloader, Meter};
use crate::limits::{MAX_ATTACHMENT_COPIES, WAIT};
use crate::link::Link;
use crate::listing::Kind;
use crate::progress::Progress;
use crate::protocol::{
    Listed, Listing, Point, Question, ReadItems, Wanted, forbidden, unavailable,
};
use crate::rows::{self, SEEN, SOURCES, SourceRow};

/// What becomes of an item of the source.
pub(crate) enum Verdict {
    /// It is copied to this local name.
    Copy(String),
    /// This cluster has it already, gets it on another way, or has removed it for good.
    Skip,
    /// It is left out for this reason.
    LeftOut(String),
}

/// Decides by the ids of the two items, so that unrelated items with one name never mix.
pub(crate) async fn judge(
    kind: &Kind<'_>,
    source: &str,
    under: &str,
    listed: &Listed,
) -> Result<Verdict> {
    let name = match kind.system.local_name(under, &listed.name) {
        Ok(name) => name,
        Err(error) => {
            return Ok(Verdict::LeftOut(format!("it has no valid name here: {}", error.message)));
        }
    };
    let local = kind.about(&name).await?;
    if let Some(id) =
        listed.id.as_ref().filter(|_| local.as_ref().is_none_or(|it| it.id != listed.id))
        && kind.system.was_removed(&name, id).await?
    {
        let why = format!("{name} was compacted or replaced here. Remove the old one at {source}");
        return Ok(local.map_or(Verdict::Skip, |_| Verdict::LeftOut(why)));
    }
    let Some(local) = local else { return Ok(Verdict::Copy(name)) };
    let is_own = local.source.as_deref() == Some(source);
    let why = if local.id != listed.id && is_own {
        format!("the source has replaced it, and {name} here is the old one")
    } else if local.id != listed.id && !kind.system.is_mirrored() {
        format!(
            "the name is taken: {name} here is unrelated, or the source has compacted it. \"aspen doc fork\" \
             keeps its edits"
        )
    } else if local.id != listed.id {
        format!("the name is taken: {name} here is unrelated")
    } else if local.digest.is_some() && local.digest == listed.digest {
        return Ok(Verdict::Skip);
    } else if is_own || !kind.system.is_mirrored() {
        return Ok(Verdict::Copy(name));
    } else if listed.is_mirror && !local.is_promoted {
        return Ok(Verdict::Skip);
    } else if let Some(other) = &local.source {
        format!("{name} here is a mirror of {other}")
    } else {
        format!("{name} is writable here too, and is no mirror")
    };
    Ok(Verdict::LeftOut(format!("{why}. To get the source's, remove it here")))
}

/// Asks for items of one kind, and checks that the source keeps to the names.
pub(crate) async fn list(link: &Link, items: &[Item], read: ReadItems) -> Result<Listing> {
    let after = match &read {
        ReadItems::List { after } => after.clone(),
        ReadItems::Changes { .. } => None,
    };
    let listing: Listing = link.ask(Question::Items { items: items.to_vec(), read }).await?;
    let is_valid = |listed: &Listed| {
        items.iter().any(|item| item.covers(item.kind, &listed.name))
            && after.as_ref().is_none_or(|after| listed.name > *after)
    };
    match listing.items.iter().find(|listed| !is_valid(listed)) {
        Some(other) => {
            Err(forbidden(format!("the source lists {:?}, which it was not asked for", other.name)))
        }
        None => Ok(listing),
    }
}

/// Copies items until the link fails.
pub(crate) async fn follow(
    downloader: &Downloader,
    source: &SourceRow,
    progress: &Progress,
) -> Result<()> {
    let run = async |kind: ItemKind, catalog| {
        let kind = Kind::of(&downloader.federation.site, kind)?;
        let items = Items { downloader, source, progress, kind, catalog, changed: Notify::new() };
        tokio::try_join!(items.watch_local(), items.watch_source(), items.copy_all()).map(drop)
    };
    try_join_all(progress.catalogs.iter().map(|(kind, catalog)| run(*kind, catalog)))
        .await
        .map(drop)
}

/// The items of one kind.
struct Items<'a> {
    downloader: &'a Downloader,
    source: &'a SourceRow,
    progress: &'a Progress,
    kind: Kind<'a>,
    catalog: &'a Mutex<Catalog>,
    /// Tells that the catalog may have new work.
    changed: Notify,
}

impl Items<'_> {
    async fn watch_source(&self) -> Result<()> {
        let link = &self.downloader.link;
        let items = rows::of_kind(&link.invitation.items, self.kind.kind);
        loop {
            let read = lock(self.catalog).next_read();
            let is_list = matches!(read, ReadItems::List { .. });
            let listing = match list(link, &items, read).await {
                Err(error) if error.code == ErrorCode::Compacted && !is_list => {
                    lock(self.catalog).start_over();
                    continue;
                }
                listing => listing?,
            };
            let newest = listing.newest;
            link.saw(listing.point);
            lock(self.catalog).note(listing, self.progress.now_ms())?;
            self.progress.heard(newest);
            self.changed.notify_one();
        }
    }

    /// A local removal empties a copy, or frees a name.
    async fn watch_local(&self) -> Result<()> {
        let store = &self.downloader.federation.site.store;
        let under = self.source.value.under_text();
        loop {
            let reviewed = lock(self.catalog).reviewed;
            let Some(after) = reviewed else {
                let now = rows::newest(store).await?;
                let mut catalog = lock(self.catalog);
                catalog.reviewed = Some(now);
                catalog.copy_again(|_| true);
                self.changed.notify_one();
                continue;
            };
            let found = match self.kind.changes(after, WAIT.as_millis() as u64).await {
                Err(error) if error.code == ErrorCode::Compacted => None,
                found => Some(found?),
            };
            let removed =
                found.iter().flat_map(|it| &it.changes).filter(|change| change.item.is_none());
            let removed: BTreeSet<_> = removed.map(|change| self.kind.name(&change.key)).collect();
            let mut catalog = lock(self.catalog);
            catalog.reviewed = found.map(|it| it.up_to);
            if !removed.is_empty() {
                let local = |name: &str| self.kind.system.local_name(&under, name);
                catalog.copy_again(|name| local(name).is_ok_and(|it| removed.contains(&it)));
                self.changed.notify_one();
            }
        }
    }

    async fn copy_all(&self) -> Result<()> {
        let mut copies = FuturesUnordered::new();
        let start = || lock(self.catalog).start(self.progress.now_ms());
        loop {
            while let Some((listed, meter)) = start() {
                copies.push(async move { (self.copy(&listed, &meter).await, listed.name) });
            }
            tokio::select! {
                Some((outcome, name)) = copies.next() => {
                    lock(self.catalog).finish(&name, outcome, self.progress.now_ms());
                }
                () = self.changed.notified() => {}
                // A failed item may be due again.
                () = sleep(WAIT) => {}
            }
        }
    }

    async fn copy(&self, listed: &Listed, meter: &Meter) -> Result<Copied> {
        let system = &self.kind.system;
        let name =
            match judge(&self.kind, &self.source.key, &self.source.value.under_text(), listed)
                .await?
            {
                Verdict::Copy(name) => name,
                Verdict::Skip => return Ok(Copied::Through(listed.revision)),
                Verdict::LeftOut(why) => return Ok(Copied::LeftOut(why)),
            };
        let item = Item { kind: self.kind.kind, name: listed.name.clone() };
        let wanted = Wanted::Export { item: item.clone(), summary: system.summary(&name).await? };
        let export = match self.downloader.get(wanted, system.max_export_bytes(), meter).await {
            Err(error) if error.code == ErrorCode::NotFound => return Ok(Copied::Removed),
            export => export?,
        };
        let revision = export.ticket.revision;
        let imported = match system.prepare(&name, &self.source.key, export.scratch.path()).await {
            Ok(attachments) => {
                // After a failure here, the next attempt finds the export again.
                let lost = self.attach_all(&item, &name, attachments, &export, meter).await?;
                self.import(&name, &export).await.map(|()| lost)
            }
            Err(error) => Err(error),
        };
        export.forget();
        match imported {
            Ok(0) => Ok(Copied::Through(revision)),
            Ok(lost) => Ok(Copied::LeftOut(format!(
                "the source has lost {lost} of its LFS objects; the rest is here"
            ))),
            Err(error) if error.code == ErrorCode::Conflict => Ok(Copied::LeftOut(error.message)),
            Err(error) => Err(error),
        }
    }

    /// Returns the number of attachments that the source has lost.
    async fn attach_all(
        &self,
        item: &Item,
        name: &str,
        attachments: Vec<Attachment>,
        export: &Downloaded,
        meter: &Meter,
    ) -> Result<u64> {
        let bytes =
            attachments.iter().fold(export.ticket.bytes, |sum, it| sum.saturating_add(it.bytes));
        meter.expected.store(bytes, Relaxed);
        let copies: Vec<_> =
            attachments.into_iter().map(|it| self.attach(item, name, it, meter)).collect();
        let copies = stream::iter(copies).buffer_unordered(MAX_ATTACHMENT_COPIES);
        copies.try_fold(0, |lost, is_lost| std::future::ready(Ok(lost + u64::from(is_lost)))).await
    }

    /// Returns whether the source has lost the attachment.
    #[net_task::boxed]
    async fn attach(
        &self,
        item: &Item,
        name: &str,
        attachment: Attachment,
        meter: &Meter,
    ) -> Result<bool> {
        let wanted = Wanted::Attachment { item: item.clone(), id: attachment.id.clone() };
        let file = match self.downloader.get(wanted, attachment.bytes, meter).await {
            Err(error) if error.code == ErrorCode::NotFound => return Ok(true),
            file => file?,
        };
        let system = &self.kind.system;
        let stored = system
            .import_attachment(name, &self.source.key, &attachment.id, file.scratch.path())
            .await;
        file.forget();
        stored.map(|()| false)
    }

    async fn import(&self, name: &str, export: &Downloaded) -> Result<()> {
        if self.kind.system.is_mirrored() {
            self.note_seen(export.ticket.point).await?;
        }
        self.kind.system.import(name, &self.source.key, export.scratch.path()).await
    }

    /// Stores the state of the source that a mirror is about to show.
    async fn note_seen(&self, point: Point) -> Result<()> {
        let name = &self.source.key;
        self.downloader.link.saw(point);
        let transactor = self.downloader.federation.site.transactor();
        let noted = transactor.run(|txn| async move {
            txn.get(&SOURCES, name).await?;
            if txn.written(&SOURCES, name) != Some(self.source.revision) {
                return Err(unavailable("the settings have changed"));
            }
            if txn.get(&SEEN, name).await?.is_none_or(|old| old.revision < point.revision) {
                txn.set(&SEEN, name, &point);
            }
            Ok::<_, ApiError>(())
        });
        noted.await
    }
}
