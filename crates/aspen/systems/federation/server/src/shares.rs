//! The requests with which operators change shares, and what a share allows.

use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::service::Caller;
use aspen_api::{KeyRange, Over, Prefix, Revision, invalid};
use aspen_federation::limits::{MAX_ITEMS, MAX_PEERS};
use aspen_federation::{
    Announcement, Contact, Invitation, Item, ItemKind, Relay, Share, Unshare, check_name,
};
use aspen_part::Site;
use aspen_table::Txn;

use crate::Result;
use crate::limits::INVITATION_LIFE;
use crate::listing::Kind;
use crate::protocol::{PASS, conflict, forbidden, new_secret, not_found, sign};
use crate::rows::{self, HEARD, SHARES, SOURCES, ShareRow, SourceRow, note_addition};
use crate::service::Federation;

/// Both sides check a share's items. Returns them with the names that they have here.
pub(crate) fn check_items(site: &Site, items: &[Item], under: &Prefix) -> Result<Vec<Item>> {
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
    let under = String::from_utf8_lossy(under.as_bytes());
    let local = |item: &Item| {
        let name = match item.kind {
            ItemKind::Keys => format!("{under}{}", item.name),
            ItemKind::Plugin | ItemKind::Relay => item.name.clone(),
            // A prefix is valid if the names below it are.
            kind if item.is_prefix() => {
                let mut name =
                    Kind::of(site, kind)?.system.local_name(&under, &format!("{}x", item.name))?;
                name.pop();
                name
            }
            kind => Kind::of(site, kind)?.system.local_name(&under, &item.name)?,
        };
        Ok(Item { kind: item.kind, name })
    };
    items.iter().map(local).collect()
}

impl ShareRow {
    fn add(&mut self, item: &Item, now: Revision) {
        if !self.items.contains(item) {
            self.items.push(item.clone());
            if item.kind == ItemKind::Keys {
                self.since = now;
            }
        }
    }

    /// `FORBIDDEN` unless the share has exactly these names and prefixes.
    pub(crate) fn require(&self, items: &[Item]) -> Result<()> {
        let missing = items.iter().find(|item| !self.items.contains(item));
        missing.map_or(Ok(()), |item| Err(forbidden(format!("{item} is not shared"))))
    }

    /// `FORBIDDEN` unless the share has a repository or a document, by its name or by a prefix.
    pub(crate) fn require_covered(&self, item: &Item) -> Result<()> {
        let is_covered = self.items.iter().any(|shared| shared.covers(item.kind, &item.name));
        is_covered.then_some(()).ok_or_else(|| forbidden(format!("{item} is not shared")))
    }

    /// The prefixes that reach keys which this cluster follows at a third cluster.
    pub(crate) fn withheld(&self, sources: &[SourceRow]) -> Result<Vec<Item>> {
        let mut followed = Vec::new();
        for source in sources.iter().filter(|it| Some(it.value.invitation.key) != self.follower) {
            followed.extend(source.value.local_prefixes()?);
        }
        let mut items = rows::of_kind(&self.items, ItemKind::Keys);
        items.retain(|item| {
            followed.iter().any(|it| rows::overlap(it.as_bytes(), item.name.as_bytes()))
        });
        Ok(items)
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
                _ if item.is_prefix() => true,
                kind => {
                    let kind = Kind::of(&self.site, kind)?;
                    kind.system.local_name("", &item.name)?;
                    let about = kind.about(&item.name).await?;
                    if about.as_ref().is_some_and(|about| about.id.is_none()) {
                        return Err(invalid(format!(
                            "cannot share {item}: only git repositories have mirrors"
                        )));
                    }
                    about.is_some()
                }
            };
            if !exists {
                return Err(not_found(format!("cannot share {item}: it does not exist")));
            }
        }
        Ok(())
    }

    async fn new_share(&self, txn: &Txn) -> Result<ShareRow> {
        note_addition(txn).await?;
        if SHARES.scan().keys(&self.site.store, MAX_PEERS).await?.len() >= MAX_PEERS {
            return Err(conflict(format!("a cluster has at most {MAX_PEERS} shares")));
        }
        let (items, since, via, expires_ms, follower, lineage, contact_ms) = Default::default();
        Ok(ShareRow {
            items,
            since,
            via,
            secret: new_secret()?,
            expires_ms,
            follower,
            lineage,
            contact_ms,
            announcement: Announcement::default(),
            standing: None,
            receipts: Vec::new(),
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

    pub(crate) async fn unshare(self: Arc<Self>, caller: Caller, request: Unshare) -> Result<Done> {
        let Unshare { with, items } = &request;
        let update = self.site.update(caller.request_id, |txn| async move {
            let absent = |what: &str| {
                not_found(format!("{what} shared with {with:?}. See: aspen federation status"))
            };
            let mut share = txn.get(&SHARES, with).await?.ok_or_else(|| absent("nothing is"))?;
            if let Some(item) = items.iter().find(|item| !share.items.contains(item)) {
                return Err(absent(&format!("{item} is not")));
            }
            share.items.retain(|item| !items.contains(item));
            if items.is_empty() || share.items.is_empty() {
                txn.delete(&SHARES, with);
            } else {
                txn.set(&SHARES, with, &share);
            }
            Ok(Done {})
        });
        update.await
    }
}
