//! The requests with which operators change shares and sources.

use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, KeyRange, KeyValueStore, Over, Prefix, Revision, invalid};
use aspen_federation::limits::{MAX_ITEMS, MAX_PEERS};
use aspen_federation::{
    Announcement, Contact, Follow, Invitation, Item, ItemKind, NameCluster, Relay, SetSource,
    Share, SourceStatus, Unfollow, Unshare, check_name,
};
use aspen_part::Site;
use aspen_table::{Only, Txn};

use crate::limits::INVITATION_LIFE;
use crate::link::Link;
use crate::protocol::{PASS, Welcome, new_secret, sign};
use crate::rows::{
    self, ADDED, HEARD, Heard, IDENTITY, PERMITS, SHARES, SOURCES, ShareRow, Source, no_source,
};
use crate::service::Federation;
use crate::{Result, items};

const DEFAULT_PRIORITY: u32 = 100;

fn conflict(text: String) -> ApiError {
    ApiError::new(ErrorCode::Conflict, text)
}

/// Both sides check a share's items, each with the names that they have there.
fn check_items(site: &Site, items: &[Item], under: &Prefix) -> Result<()> {
    for prefix in rows::prefixes(items, under)? {
        if let Some(reserved) = Over::Range(&KeyRange::from(&prefix)).reserved_prefix() {
            return Err(invalid(format!(
                "the prefix \"{prefix}\" reaches the keys under {reserved}, which belong to a service of the cluster. Name prefixes such as config/"
            )));
        }
    }
    if !(1..=MAX_ITEMS).contains(&items.len()) {
        return Err(invalid(format!(
            "a share has 1 to {MAX_ITEMS} things: use --keys, --repo, --doc, --plugin or --relay"
        )));
    }
    items
        .iter()
        .filter(|it| items::scope_of(it).is_some())
        .try_for_each(|it| items::row_of(site, it).map(drop))
}

fn check_priority(priority: Option<u32>) -> Result<()> {
    (priority != Some(0))
        .then_some(())
        .ok_or_else(|| invalid("priorities begin at 1; local values always win"))
}

/// Makes concurrent additions conflict.
async fn note_addition(txn: &Txn) -> Result<()> {
    let count = txn.get(&ADDED, &Only).await?.unwrap_or(0);
    txn.set(&ADDED, &Only, &(count + 1));
    Ok(())
}

impl ShareRow {
    fn add(&mut self, item: &Item, now: Revision) {
        if let Some((_, named)) =
            self.items.iter().zip(&mut self.named).find(|(one, _)| *one == item)
        {
            *named = now;
            return;
        }
        self.items.push(item.clone());
        self.named.push(now);
        if item.kind == ItemKind::Keys {
            self.since = now;
        }
    }
}

impl Federation {
    pub(crate) async fn share(
        self: Arc<Self>,
        caller: Caller,
        request: Share,
    ) -> Result<Invitation> {
        let this = &*self;
        let site = &self.site;
        let Share { with, items, via } = &request;
        check_name(with)?;
        self.check_exist(items).await?;
        let identity = &self.identity().await?;
        let lineage = &site.lineage(&caller).await?;
        let update = site.update(caller.request_id, |txn| async move {
            let mut share = match txn.get(&SHARES, with).await? {
                Some(share) => share,
                None => this.new_share(&txn).await?,
            };
            items.iter().for_each(|item| share.add(item, txn.revision().unwrap_or_default()));
            check_items(site, &share.items, &Prefix::ALL)?;
            (share.via, share.lineage, share.secret) = (
                via.clone().or(share.via).filter(|it| !it.is_empty()),
                lineage.clone(),
                new_secret()?,
            );
            share.expires_ms = site.member.wall().0 + INVITATION_LIFE.as_millis() as u64;
            txn.set(&SHARES, with, &share);
            let (contact, relay) = this.way(&txn, share.via.as_ref()).await?;
            let name = identity.name.clone();
            let key = identity.keypair().entity_id();
            Ok(Invitation {
                name,
                key,
                contact,
                relay,
                share: with.clone(),
                secret: share.secret,
                items: share.items,
            })
        });
        update.await
    }

    /// A mistyped name must not share whatever gets that name later.
    async fn check_exist(&self, items: &[Item]) -> Result<()> {
        for item in items {
            let exists = match item.kind {
                ItemKind::Keys | ItemKind::Relay => true,
                ItemKind::Plugin => {
                    self.announcement().await?.plugins.iter().any(|it| it.name == item.name)
                }
                ItemKind::Repo | ItemKind::Document => {
                    self.site.store.get(items::row_of(&self.site, item)?).await?.item.is_some()
                }
            };
            if !exists {
                return Err(ApiError::new(
                    ErrorCode::NotFound,
                    format!("cannot share {item}: it does not exist"),
                ));
            }
        }
        Ok(())
    }

    async fn new_share(&self, txn: &Txn) -> Result<ShareRow> {
        note_addition(txn).await?;
        if SHARES.scan().keys(&self.site.store, MAX_PEERS).await?.len() >= MAX_PEERS {
            return Err(conflict(format!("a cluster has at most {MAX_PEERS} shares")));
        }
        let (items, named, since, via, expires_ms, follower, lineage, contact_ms) =
            Default::default();
        Ok(ShareRow {
            items,
            named,
            since,
            via,
            secret: new_secret()?,
            expires_ms,
            follower,
            lineage,
            contact_ms,
            announcement: Announcement::default(),
        })
    }

    async fn way(&self, txn: &Txn, via: Option<&String>) -> Result<(Contact, Option<Relay>)> {
        let Some(via) = via else { return Ok((self.contact().await?, None)) };
        let (source, heard) =
            txn.get(&SOURCES, via).await?.zip(txn.get(&HEARD, via).await?).ok_or_else(|| {
                invalid(format!(
                    "the relay {via} is no source of this cluster. Use --via or --direct"
                ))
            })?;
        let Invitation { key, relay, items, .. } = source.invitation;
        if relay.is_some() || !items.iter().any(|item| item.kind == ItemKind::Relay) {
            return Err(invalid(format!(
                "{via} does not relay for this cluster: follow an invitation that it has made with --relay and without --via"
            )));
        }
        Ok((heard.contact, Some(Relay { key, pass: sign(&self.key().await?, PASS, &key.0) })))
    }

    pub(crate) async fn unshare(
        self: Arc<Self>,
        caller: Caller,
        Unshare { with }: Unshare,
    ) -> Result<Done> {
        let with = &with;
        let update = self.site.update(caller.request_id, |txn| async move {
            let text = format!("nothing is shared with {with:?}. See: aspen federation status");
            txn.get(&SHARES, with).await?.ok_or(ApiError::new(ErrorCode::NotFound, text))?;
            txn.delete(&SHARES, with);
            Ok(Done {})
        });
        update.await
    }

    pub(crate) async fn follow(
        self: Arc<Self>,
        caller: Caller,
        request: Follow,
    ) -> Result<SourceStatus> {
        let this = &*self;
        let request = &request;
        let key = self.identity().await?.keypair();
        let lineage = &self.site.lineage(&caller).await?;
        // Before the first contact, which uses the invitation up.
        self.accept(request).await?;
        let opened = Link::open(&key, &request.invitation, &self.announcement().await?).await;
        // With the source's code, a client would take the error for one of its own cluster.
        let (_, Welcome { contact, announcement }) = opened.map_err(|it| {
            conflict(format!("cannot follow {}: {}", request.invitation.name, it.message))
        })?;
        let heard = &Heard {
            contact,
            announcement,
            contact_ms: self.site.member.wall().0,
            current_ms: None,
        };
        let transactor = self.site.transactor();
        let name = transactor.run(|txn| async move {
            note_addition(&txn).await?;
            let (name, source, revision) = this.accept(request).await?;
            txn.expect(&SOURCES, &name, revision);
            txn.set(&SOURCES, &name, &source);
            txn.set(&PERMITS, &name, lineage);
            txn.set(&HEARD, &name, heard);
            Ok::<_, ApiError>(name)
        });
        let name = name.await?;
        self.status_of(SOURCES.get(&self.site.store, &name).await?.ok_or_else(|| no_source(&name))?)
            .await
    }

    /// The name and the row of a source, with the revision of the row that it replaces.
    async fn accept(&self, request: &Follow) -> Result<(String, Source, Revision)> {
        let Follow { invitation, name, under, priority, forwards } = request.clone();
        let all = rows::sources(&self.site.store, None).await?;
        let old = all.iter().find(|it| {
            (it.value.invitation.key, &it.value.invitation.share)
                == (invitation.key, &invitation.share)
        });
        let name = name.or(old.map(|it| it.key.clone())).unwrap_or(invitation.name.clone());
        let source = Source {
            invitation,
            under: under.or(old.map(|it| it.value.under.clone())).unwrap_or_default(),
            priority: priority.or(old.map(|it| it.value.priority)).unwrap_or(DEFAULT_PRIORITY),
            forwards: forwards.or(old.map(|it| it.value.forwards)).unwrap_or(false),
            is_paused: old.is_some_and(|it| it.value.is_paused),
            leaving: None,
        };
        let items = &source.invitation.items;
        check_name(&name).and(check_priority(priority)).and(check_items(
            &self.site,
            items,
            &source.under,
        ))?;
        let is_alias =
            source.under != Prefix::ALL && items.iter().all(|it| it.kind == ItemKind::Keys);
        if source.invitation.key == self.key().await?.entity_id() && !is_alias {
            return Err(invalid(
                "this cluster has made the invitation. Run the command in the other cluster",
            ));
        }
        let is_narrower = |old: &Source| {
            old.invitation.items.iter().any(|it| it.kind == ItemKind::Keys && !items.contains(it))
        };
        match old {
            Some(old) if old.value.leaving.is_some() => {
                Err(conflict(format!("{} is still being removed; try again", old.key)))
            }
            Some(old)
                if old.key != name
                    || old.value.under != source.under
                    || is_narrower(&old.value) =>
            {
                Err(conflict(format!(
                    "this share is followed as {0}, and its name, its --under and its prefixes must stay. To change them, run \"aspen federation unfollow {0} --delete-keys --yes\" and ask for a new invitation",
                    old.key
                )))
            }
            Some(old) => Ok((name, source, old.revision)),
            None if all.iter().any(|it| it.key == name) => {
                Err(conflict(format!("another source is called {name}. Choose a name with --as")))
            }
            None if all.len() >= MAX_PEERS => {
                Err(conflict(format!("a cluster has at most {MAX_PEERS} sources")))
            }
            None => Ok((name, source, Default::default())),
        }
    }

    pub(crate) async fn set_source(
        self: Arc<Self>,
        caller: Caller,
        set: SetSource,
    ) -> Result<Done> {
        check_priority(set.priority)?;
        let change = |source: &mut Source| {
            source.priority = set.priority.unwrap_or(source.priority);
            source.forwards = set.forwards.unwrap_or(source.forwards);
            source.is_paused = set.is_paused.unwrap_or(source.is_paused);
        };
        self.change_source(caller, &set.name, set.is_paused == Some(false), &change).await
    }

    pub(crate) async fn unfollow(
        self: Arc<Self>,
        caller: Caller,
        request: Unfollow,
    ) -> Result<Done> {
        if self.site.is_quiet().await? {
            let text = "a restored cluster would end the share of its original. Use \"aspen federation pause\", or first \"aspen cluster release\"";
            return Err(conflict(text.to_owned()));
        }
        self.change_source(caller, &request.name, false, &|source| {
            source.leaving = Some(request.should_delete);
        })
        .await
    }

    async fn change_source(
        &self,
        caller: Caller,
        name: &String,
        permits: bool,
        change: &(dyn Fn(&mut Source) + Sync),
    ) -> Result<Done> {
        let lineage = &self.site.lineage(&caller).await?;
        let update = self.site.update(caller.request_id, |txn| async move {
            let mut source = txn.get(&SOURCES, name).await?.ok_or_else(|| no_source(name))?;
            if source.leaving.is_some() {
                return Err(conflict(format!("{name} is being removed")));
            }
            change(&mut source);
            if permits {
                txn.set(&PERMITS, name, lineage);
            }
            txn.allow_on_full_disk();
            txn.set(&SOURCES, name, &source);
            Ok(Done {})
        });
        update.await
    }

    pub(crate) async fn rename(
        self: Arc<Self>,
        caller: Caller,
        NameCluster { name }: NameCluster,
    ) -> Result<Done> {
        check_name(&name)?;
        let name = &name;
        let first = &self.identity().await?;
        let update = self.site.update(caller.request_id, |txn| async move {
            let mut identity = txn.get(&IDENTITY, &Only).await?.unwrap_or(first.clone());
            identity.name.clone_from(name);
            txn.set(&IDENTITY, &Only, &identity);
            Ok(Done {})
        });
        update.await
    }
}
