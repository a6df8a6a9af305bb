//! The leader's task for each source: it connects, follows, and begins again after any failure.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry::Vacant;
use std::sync::Arc;

use aspen_api::kv::{Consistency, ReadChanges};
use aspen_api::team::{self, TeamName};
use aspen_api::{ApiError, ErrorCode, KeyValueStore, Revision};
use aspen_federation::{Item, ItemKind};
use aspen_part::{Site, has_ended};
use aspen_table::Txn;
use net_types::lock;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::download::Downloader;
use crate::keys::Keys;
use crate::limits::{
    CONTACT_INTERVAL, DIAL_TIME, FIRST_RETRY, PAGE_KEYS, RECEIPT_INTERVAL, STOPPED_RETRY, WAIT,
};
use crate::link::{Greeting, Link};
use crate::listing::{KINDS, Kind};
use crate::losses::Comparison;
use crate::mirror::Mirror;
use crate::progress::Progress;
use crate::protocol::{Question, Welcome, unavailable};
use crate::remote::Linked;
use crate::rows::{
    self, AWAITED, CLAIMS, CONFLICTS, HEARD, Heard, PERMITS, POSITIONS, SEEN, SOURCES, Source,
    SourceRow, of_kind,
};
use crate::service::Federation;
use crate::{Result, history, items, serve};

/// Follows all sources. The task of a source starts again when its row changes.
pub(crate) async fn all(federation: Arc<Federation>) {
    let store = &federation.site.store;
    while history::begin_term(&federation.site).await.is_err() {
        sleep(FIRST_RETRY).await;
    }
    // A set ends its task when it is dropped.
    let mut watch = SOURCES.watch(store);
    let mut tasks = BTreeMap::<_, JoinSet<()>>::new();
    let ranks = watch::Sender::new(());
    watch.changed().await;
    loop {
        let Ok(mut sources) = rows::sources(store, None).await else {
            sleep(FIRST_RETRY).await;
            continue;
        };
        sources.retain(|it| !it.value.is_paused || it.value.leaving.is_some());
        tasks.retain(|revision, _| sources.iter().any(|it| it.revision == *revision));
        lock(&federation.progress).retain(|_, (revision, _)| tasks.contains_key(revision));
        ranks.send_replace(());
        for source in sources {
            let Vacant(task) = tasks.entry(source.revision) else { continue };
            let site = federation.site.clone();
            let federation = federation.clone();
            let progress =
                Arc::new(Progress::new(site.member.clone(), &source.value.invitation.items));
            lock(&federation.progress)
                .insert(source.key.clone(), (source.revision, Arc::downgrade(&progress)));
            task.insert(JoinSet::new()).spawn(
                Follower { federation, site, source, progress, ranks: ranks.subscribe() }.run(),
            );
        }
        watch.changed().await;
    }
}

struct Follower {
    federation: Arc<Federation>,
    site: Site,
    source: SourceRow,
    progress: Arc<Progress>,
    /// Tells that the priorities of other sources may have changed.
    ranks: watch::Receiver<()>,
}

impl Follower {
    async fn run(self) {
        let mut pause = FIRST_RETRY;
        loop {
            let done = match self.source.value.leaving {
                Some(should_delete) => self.leave(should_delete).await,
                None => self.follow().await,
            };
            let Err(error) = done else { return };
            if self.progress.fail(error.clone()) {
                tracing::warn!(
                    source = self.source.key,
                    error = error.message,
                    "cannot follow a cluster; trying again"
                );
                pause = FIRST_RETRY;
            }
            sleep(pause).await;
            pause = WAIT.min(pause * 2);
        }
    }

    async fn connect(&self) -> Result<(Link, Welcome)> {
        let key = self.federation.key().await?;
        let mut invitation = self.source.value.invitation.clone();
        if invitation.key == key.entity_id() {
            invitation.contact = self.federation.contact().await?;
        } else if let Some(heard) = HEARD.get(&self.site.store, &self.source.key).await? {
            invitation.contact = heard.value.contact;
        }
        let seen = history::seen(&self.site.store, &self.source.key).await?;
        Link::open(&key, &invitation, seen, &self.greeting().await?).await
    }

    async fn greeting(&self) -> Result<Greeting> {
        let standing = self.federation.status_of(self.source.clone()).await?.standing;
        Ok(Greeting {
            announcement: self.federation.announcement().await?,
            standing: Some(standing),
            receipts: self.progress.receipts(),
        })
    }

    async fn follow(&self) -> Result<()> {
        self.check_permit().await?;
        let (link, welcome) = self.connect().await?;
        if welcome.has_gone_back {
            return self.stop(&link, &welcome).await;
        }
        self.narrow(&welcome.items).await?;
        let link = Arc::new(link);
        let relays = of_kind(&link.invitation.items, ItemKind::Relay);
        let served = relays.first().map(|_| serve::start(&self.federation, link.node()));
        let _served = served.transpose().map_err(unavailable)?;
        let downloader = Downloader {
            federation: self.federation.clone(),
            link: link.clone(),
            source: self.source.key.clone(),
        };
        let keys = self.follow_keys(Linked { downloader: &downloader, progress: &self.progress });
        let following_items = items::follow(&downloader, &self.source, &self.progress);
        // As a team, a source cannot fill the disks.
        let team = self
            .site
            .disk_quotas
            .has_quotas()
            .then(|| TeamName::new(&format!("cluster:{}", self.source.key)));
        let copies = team::scope(team, Box::pin(async { tokio::try_join!(keys, following_items) }));
        tokio::try_join!(self.watch_permit(), copies, self.greet(&link, welcome), link.silence())
            .map(drop)
    }

    /// Applies nothing from a source that has gone back in time, unless this cluster would lose nothing.
    async fn stop(&self, link: &Link, welcome: &Welcome) -> Result<()> {
        let name = &self.source.key;
        link.forget_history();
        let comparison = Comparison::new(&self.site, link, (name, &self.source.value), welcome);
        let losses = tokio::select! {
            losses = comparison.losses() => losses?,
            silent = link.silence() => return silent,
        };
        if losses.conflicts.is_empty() {
            let txn = self.site.transactor().begin();
            self.federation.forget_history(&txn, name).await?;
            return self.restart_with(txn, &self.source.value).await;
        }
        if self.progress.stop(name, losses) {
            tracing::warn!(
                source = name,
                "the source has gone back in time, and this cluster no longer follows it. See: aspen federation conflicts"
            );
        }
        // The source hears of it too. Its operator may send the lost data again, so the comparison is repeated.
        let reported = async { tokio::try_join!(self.report(link), link.silence()).map(drop) };
        timeout(STOPPED_RETRY, reported)
            .await
            .unwrap_or(Err(unavailable("it has gone back in time")))
    }

    async fn report(&self, link: &Link) -> Result<()> {
        loop {
            link.hello(&self.greeting().await?).await?;
            sleep(WAIT).await;
        }
    }

    /// Stops following what the share has lost. To get it back, an operator follows a new invitation.
    async fn narrow(&self, shared: &[Item]) -> Result<()> {
        let mut source = self.source.value.clone();
        source.invitation.items.retain(|item| shared.contains(item));
        if source == self.source.value {
            return Ok(());
        }
        self.restart_with(self.site.transactor().begin(), &source).await
    }

    /// Writes the source's row, so that a new task replaces this one. It returns only after a failure.
    async fn restart_with(&self, txn: Txn, source: &Source) -> Result<()> {
        txn.expect(&SOURCES, &self.source.key, self.source.revision);
        txn.allow_on_full_disk();
        txn.set(&SOURCES, &self.source.key, source);
        if txn.commit().await? {
            std::future::pending().await
        } else {
            Err(unavailable("the settings have changed"))
        }
    }

    async fn follow_keys(&self, remote: Linked<'_>) -> Result<()> {
        let mut ranks = self.ranks.clone();
        loop {
            ranks.mark_unchanged();
            // Without prefixes too, since it releases the keys of the prefixes that the share has lost.
            let mut mirror = Mirror::open(&self.site.store, &self.source).await?;
            if mirror.prefixes.is_empty() {
                return Ok(());
            }
            mirror.complete_ms = self.progress.keys_complete_ms();
            tokio::select! {
                failed = Keys::new(&remote, mirror).run() => failed?,
                Ok(()) = ranks.changed() => {}
            }
        }
    }

    async fn check_permit(&self) -> Result<()> {
        let store = &self.site.store;
        let name = &self.source.key;
        if let Some(permit) = PERMITS.get(store, name).await?
            && !has_ended(&permit.value, store, Consistency::Linearizable).await?
        {
            return Ok(());
        }
        let text = format!(
            "the administrator who added it was removed or revoked. If you trust the source: aspen federation resume {name}"
        );
        Err(ApiError::new(ErrorCode::Unauthorized, text))
    }

    async fn watch_permit(&self) -> Result<()> {
        let store = &self.site.store;
        let key = PERMITS.key(&self.source.key)?;
        loop {
            let from = Revision(store.get(key.clone()).await?.revision.0 + 1);
            self.check_permit().await?;
            store
                .changes(ReadChanges {
                    wait_ms: WAIT.as_millis() as u64,
                    ..ReadChanges::since(&key, from)
                })
                .await?;
        }
    }

    /// Keeps the source's members and its announcement current, and tells it what has arrived.
    async fn greet(&self, link: &Arc<Link>, mut welcome: Welcome) -> Result<()> {
        let mut sent = Vec::new();
        loop {
            self.progress.set_link(link, welcome.newest);
            self.note(&welcome).await?;
            let due = Instant::now() + WAIT;
            sleep(RECEIPT_INTERVAL).await;
            while self.progress.receipts() == sent && Instant::now() < due {
                sleep(RECEIPT_INTERVAL).await;
            }
            let greeting = self.greeting().await?;
            welcome = link.hello(&greeting).await?;
            sent = greeting.receipts;
            if welcome.has_gone_back {
                return Err(unavailable("it has gone back in time"));
            }
            self.narrow(&welcome.items).await?;
        }
    }

    async fn note(&self, Welcome { contact, announcement, withheld, .. }: &Welcome) -> Result<()> {
        let txn = self.site.transactor().begin();
        let name = &self.source.key;
        let Some(old) = txn.get(&HEARD, name).await? else { return Ok(()) };
        let new = Heard {
            contact: contact.clone(),
            announcement: announcement.clone(),
            contact_ms: self.site.member.wall().0,
            current_ms: self.progress.summary().complete_ms.or(old.current_ms),
            withheld: withheld.clone(),
        };
        let is_same = (&old.contact, &old.announcement, &old.withheld, old.current_ms.is_some())
            == (contact, announcement, withheld, new.current_ms.is_some());
        if !is_same || new.contact_ms.abs_diff(old.contact_ms) > CONTACT_INTERVAL.as_millis() as u64
        {
            txn.expect(&SOURCES, name, self.source.revision);
            txn.allow_on_full_disk();
            txn.set(&HEARD, name, &new);
            txn.commit().await?;
        }
        Ok(())
    }

    async fn leave(&self, should_delete: bool) -> Result<()> {
        let store = &self.site.store;
        let name = &self.source.key;
        let tell = async { self.connect().await?.0.ask::<bool>(Question::Leave {}).await };
        if !matches!(timeout(DIAL_TIME, tell).await, Ok(Ok(_))) {
            tracing::info!(source = name, "the source has not confirmed the end of its share");
        }
        self.federation.partials.clear(name);
        let mut mirror = Mirror::open(store, &self.source).await?;
        let mut claims = CLAIMS.scan().under(name).limit(PAGE_KEYS);
        while should_delete && let Some(keys) = claims.next_keys(store).await? {
            mirror.remove(keys.into_iter().map(|(_, key)| key)).await?;
        }
        CLAIMS.scan().under(name).clear(store).await?;
        CONFLICTS.scan().under(name).clear(store).await?;
        AWAITED.scan().under(name).clear(store).await?;
        for kind in KINDS {
            let kind = Kind::of(&self.site, kind)?;
            for (copy, _) in
                kind.copies().await?.iter().filter(|(_, it)| it.source.as_ref() == Some(name))
            {
                kind.system.promote(copy).await?;
            }
        }
        let transactor = self.site.transactor();
        let removed = transactor.run(|txn| async move {
            txn.expect(&SOURCES, name, self.source.revision);
            txn.allow_on_full_disk();
            if !should_delete {
                rows::begin_generation(&txn).await?;
            }
            txn.delete(&SEEN, name);
            txn.delete(&POSITIONS, name);
            txn.delete(&PERMITS, name);
            txn.delete(&HEARD, name);
            txn.delete(&SOURCES, name);
            Ok::<_, ApiError>(())
        });
        removed.await
    }
}
