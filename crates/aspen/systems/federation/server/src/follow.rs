//! The leader's task for each source: it connects, follows, and begins again after any failure.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry::Vacant;
use std::sync::Arc;

use aspen_api::kv::{Consistency, ReadChanges};
use aspen_api::team::{self, TeamName};
use aspen_api::{ApiError, ErrorCode, Key, KeyValueStore, Revision};
use aspen_blobs::Hold;
use aspen_blobs::large::Reference;
use aspen_federation::{Item, ItemKind};
use aspen_part::{Site, SourceId, has_ended};
use aspen_table::{AnyStore, Only};
use net_types::lock;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::keys::{Keys, Remote};
use crate::limits::{DIAL_TIME, FIRST_RETRY, PAGE_KEYS, SAVE_INTERVAL, STEP_KEYS, WAIT};
use crate::link::Link;
use crate::mirror::Mirror;
use crate::progress::Progress;
use crate::protocol::{Entry, Page, Question, Read, Welcome, random, unavailable};
use crate::rows::{
    self, CLAIMS, CONFLICTS, HEARD, Heard, IDENTITY, Identity, MARK, PERMITS, POSITIONS, SOURCES,
    SourceRow,
};
use crate::service::Federation;
use crate::{Result, files, items, serve};

/// Follows all sources. The task of a source starts again when its row changes.
pub(crate) async fn all(federation: Arc<Federation>) {
    let store = &federation.site.store;
    while mark_history(store).await.is_err() {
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

/// Writes [`MARK`], unless the cluster has never used the federation.
async fn mark_history(store: &AnyStore) -> Result<()> {
    if IDENTITY.get(store, &Only).await?.is_some() {
        let mark = u64::from_le_bytes(random()?.as_chunks().0[0]);
        store.write(vec![MARK.set(&Only, &mark)?]).await?;
    }
    Ok(())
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
        if let Ok(Some(heard)) = HEARD.get(&self.site.store, &self.source.key).await {
            self.progress.continue_from(heard.value.contact_ms);
        }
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
        Link::open(&key, &invitation, &self.federation.announcement().await?).await
    }

    async fn follow(&self) -> Result<()> {
        self.check_permit().await?;
        let (link, welcome) = self.connect().await?;
        let link = Arc::new(link);
        let of_kind = |kind| {
            Vec::from_iter(link.invitation.items.iter().filter(|it| it.kind == kind).cloned())
        };
        let served =
            of_kind(ItemKind::Relay).first().map(|_| serve::start(&self.federation, link.node()));
        let _served = served.transpose().map_err(unavailable)?;
        self.progress.set_link(&link);
        let keys = self.follow_keys(Linked {
            site: &self.site,
            link: &link,
            items: of_kind(ItemKind::Keys),
        });
        let id = SourceId { name: &self.source.key, since: self.source.created.0 };
        let following_items = items::follow(&self.site, &link, id, &self.progress);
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

    async fn follow_keys(&self, remote: Linked<'_>) -> Result<()> {
        let mut ranks = self.ranks.clone();
        let report = &|state| self.progress.set_keys(state);
        while !remote.items.is_empty() {
            ranks.mark_unchanged();
            let mirror = Mirror::open(&self.site.store, &self.source).await?;
            tokio::select! {
                failed = Keys { remote: &remote, mirror, report }.run() => failed?,
                Ok(()) = ranks.changed() => {}
            }
        }
        Ok(())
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

    /// Keeps the source's members and its announcement current.
    async fn greet(&self, link: &Arc<Link>, mut welcome: Welcome) -> Result<()> {
        loop {
            self.note(&welcome).await?;
            sleep(WAIT).await;
            welcome = link.hello(&self.federation.announcement().await?).await?;
            self.progress.set_link(link);
        }
    }

    async fn note(&self, Welcome { contact, announcement }: &Welcome) -> Result<()> {
        let txn = self.site.transactor().begin();
        let name = &self.source.key;
        let (Some(old), now) = (txn.get(&HEARD, name).await?, self.site.member.wall().0) else {
            return Ok(());
        };
        let current_ms = self.progress.read(|it| it.current_ms).or(old.current_ms);
        let is_same = (&old.contact, &old.announcement, old.current_ms.is_some())
            == (contact, announcement, current_ms.is_some());
        if !is_same || now.abs_diff(old.contact_ms) > SAVE_INTERVAL.as_millis() as u64 {
            txn.expect(&SOURCES, name, self.source.revision);
            txn.allow_on_full_disk();
            txn.set(
                &HEARD,
                name,
                &Heard {
                    contact: contact.clone(),
                    announcement: announcement.clone(),
                    contact_ms: now,
                    current_ms,
                },
            );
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
        let mut mirror = Mirror::open(store, &self.source).await?;
        let mut claims = CLAIMS.scan().under(name).limit(PAGE_KEYS);
        while should_delete && let Some(keys) = claims.next_keys(store).await? {
            let gone: Vec<_> =
                keys.into_iter().map(|(_, key)| Entry { key, value: None }).collect();
            mirror.apply(&gone, STEP_KEYS, |_| ()).await?;
        }
        CLAIMS.scan().under(name).clear(store).await?;
        CONFLICTS.scan().under(name).clear(store).await?;
        let transactor = self.site.transactor();
        let removed = transactor.run(|txn| async move {
            txn.expect(&SOURCES, name, self.source.revision);
            txn.allow_on_full_disk();
            // The kept keys are local now, without a change that this cluster's followers could read.
            if let Some(identity) = txn.get(&IDENTITY, &Only).await?.filter(|_| !should_delete) {
                txn.set(
                    &IDENTITY,
                    &Only,
                    &Identity { unfollowed: identity.unfollowed + 1, ..identity },
                );
            }
            txn.delete(&POSITIONS, name);
            txn.delete(&PERMITS, name);
            txn.delete(&HEARD, name);
            txn.delete(&SOURCES, name);
            Ok::<_, ApiError>(())
        });
        removed.await
    }
}

struct Linked<'l> {
    site: &'l Site,
    link: &'l Link,
    items: Vec<Item>,
}

impl Remote for Linked<'_> {
    async fn read(&self, generation: Option<u64>, read: Read) -> Result<Page> {
        self.link.ask(Question::Keys { items: self.items.clone(), generation, read }).await
    }

    async fn copy_blob(
        &self,
        key: &Key,
        revision: Revision,
        blob: Reference,
    ) -> Result<Option<Hold>> {
        files::copy_blob(self.site, self.link, (key.clone(), revision), blob).await
    }
}
