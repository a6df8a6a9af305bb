//! Compares this cluster with a source, and changes nothing: for a preview, and for a source that has gone back
//! in time.
//!
//! Two pasts have no common clock. So each followed key and ref that differs counts as a loss, also if the
//! source has written it since.

use std::collections::BTreeMap;

use aspen_api::{Key, Prefix};
use aspen_federation::{ConflictList, Item, ItemKind};
use aspen_part::Site;
use bytes::Bytes;

use crate::Result;
use crate::items::{self, Verdict, judge};
use crate::limits::{MAX_FOLLOWED_ITEMS, PAGE_KEYS};
use crate::link::Link;
use crate::listing::{KINDS, Kind};
use crate::protocol::{Listed, Page, Question, Read, ReadItems, Ref, Refs, Welcome, forbidden};
use crate::rows::{self, CLAIMS, Source};

pub(crate) struct Comparison<'a> {
    site: &'a Site,
    link: &'a Link,
    name: &'a String,
    source: &'a Source,
    /// The accepted items that the source still shares. The copies of other items stay as they are.
    items: Vec<Item>,
}

impl<'a> Comparison<'a> {
    pub(crate) fn new(
        site: &'a Site,
        link: &'a Link,
        (name, source): (&'a String, &'a Source),
        welcome: &Welcome,
    ) -> Self {
        let mut items = source.invitation.items.clone();
        items.retain(|item| welcome.items.contains(item));
        Self { site, link, name, source, items }
    }

    /// The repositories and documents whose names are taken here.
    pub(crate) async fn left_out(&self) -> Result<ConflictList> {
        let mut list = ConflictList::default();
        for kind in KINDS {
            let kind = Kind::of(self.site, kind)?;
            for listed in self.list(kind.kind).await? {
                if let Verdict::LeftOut(why) =
                    judge(&kind, self.name, &self.source.under_text(), &listed).await?
                {
                    list.add(self.name, &format!("{} {}", kind.kind.name(), listed.name), &why);
                }
            }
        }
        Ok(list)
    }

    /// The refs and keys that following would overwrite or delete. Documents merge, and so lose nothing.
    pub(crate) async fn losses(&self) -> Result<ConflictList> {
        let mut list = ConflictList::default();
        let kind = Kind::of(self.site, ItemKind::Repo)?;
        for listed in self.list(kind.kind).await? {
            if let Verdict::Copy(local) =
                judge(&kind, self.name, &self.source.under_text(), &listed).await?
                && kind.about(&local).await?.is_some()
            {
                self.lost_refs(&kind, &local, listed.name, &mut list).await?;
            }
        }
        self.lost_keys(&mut list).await?;
        Ok(list)
    }

    async fn list(&self, kind: ItemKind) -> Result<Vec<Listed>> {
        let items = rows::of_kind(&self.items, kind);
        let mut all = Vec::<Listed>::new();
        let mut has_more = !items.is_empty();
        while has_more && all.len() < MAX_FOLLOWED_ITEMS {
            let after = all.last().map(|last| last.name.clone());
            let page = items::list(self.link, &items, ReadItems::List { after }).await?;
            has_more = page.has_more && !page.items.is_empty();
            all.extend(page.items);
        }
        Ok(all)
    }

    async fn lost_refs(
        &self,
        kind: &Kind<'_>,
        local: &str,
        name: String,
        list: &mut ConflictList,
    ) -> Result<()> {
        let item = Item { kind: kind.kind, name };
        let what = |name: &str| format!("{} {local} {name}", kind.kind.name());
        let mut own: BTreeMap<_, _> = kind.system.refs(local).await?.into_iter().collect();
        let mut after = String::new();
        while !own.is_empty() {
            let page: Refs =
                self.link.ask(Question::Refs { item: item.clone(), after: after.clone() }).await?;
            let Some(last) = page.refs.last().filter(|last| last.name > after) else { break };
            after.clone_from(&last.name);
            for Ref { name, value } in page.refs {
                if let Some(old) = own.remove(&name).filter(|old| *old != value) {
                    list.add(self.name, &what(&name), &format!("would move from {old} to {value}"));
                }
            }
        }
        for (name, old) in own {
            list.add(self.name, &what(&name), &format!("would be deleted; it is {old}"));
        }
        Ok(())
    }

    /// Walks the claims and the source's digests side by side.
    async fn lost_keys(&self, list: &mut ConflictList) -> Result<()> {
        let prefixes = rows::prefixes(&self.items, &Prefix::ALL)?;
        let mut claims = CLAIMS.scan().under(self.name).limit(PAGE_KEYS);
        let mut page = None::<Page>;
        while let Some(claimed) = claims.next_page(&self.site.store).await?
            && !list.is_truncated
        {
            // A key in conflict shows another value than the source's, and keeps it.
            for row in claimed.complete()?.into_iter().filter(|row| !row.value.is_conflict) {
                let name = row
                    .key
                    .1
                    .as_bytes()
                    .strip_prefix(self.source.under.as_bytes())
                    .unwrap_or_default();
                let key = Key::new(Bytes::copy_from_slice(name)).ok();
                let Some(key) = key.filter(|key| rows::covers(&prefixes, key)) else { continue };
                let why = match self.digest_of(&key, &mut page).await? {
                    Some(digest) if digest == row.value.digest => continue,
                    Some(_) => "would be overwritten",
                    None => "would be deleted",
                };
                list.add(self.name, &format!("key {}", row.key.1), why);
            }
        }
        Ok(())
    }

    /// The digest of a key's value at the source. Keys must come in order, since `page` only moves on.
    async fn digest_of(&self, key: &Key, page: &mut Option<Page>) -> Result<Option<Bytes>> {
        loop {
            if let Some(page) =
                page.as_ref().filter(|it| it.through.as_ref().is_none_or(|last| key <= last))
            {
                let found = page.entries.binary_search_by(|entry| entry.key.cmp(key));
                return Ok(found.ok().and_then(|at| page.entries[at].value.clone()));
            }
            let after = page.take().and_then(|it| it.through);
            let read = Read::List { has_digests: true, revision: None, after: after.clone() };
            let items = rows::of_kind(&self.items, ItemKind::Keys);
            let next: Page =
                self.link.ask(Question::Keys { items, generation: None, read }).await?;
            if next.through.is_some() && next.through <= after {
                return Err(forbidden("the source's list does not advance"));
            }
            *page = Some(next);
        }
    }
}
