//! Reads the rows of repositories and documents, and lists the shared ones for a follower.
//!
//! Invariants: a listing names only shared items; a mirror is not offered to its own source.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_api::kv::{ChangesResult, Consistency, Item as Stored, ReadChanges, ScanKeys};
use aspen_api::{Key, KeyRange, KeyValueStore, Prefix, Revision, Scope, invalid};
use aspen_federation::{Item, ItemKind};
use aspen_part::{About, Shareable, Site};
use net_node::EntityId;
use tokio::time::Instant;

use crate::limits::{PAGE_ITEMS, WAIT};
use crate::protocol::{Listed, Listing, ReadItems};
use crate::{Result, export, history, rows};

/// The kinds of items that other systems own.
pub(crate) const KINDS: [ItemKind; 2] = [ItemKind::Repo, ItemKind::Document];

/// The items of one such kind in this cluster.
pub(crate) struct Kind<'s> {
    site: &'s Site,
    pub(crate) kind: ItemKind,
    pub(crate) system: Arc<dyn Shareable>,
}

impl<'s> Kind<'s> {
    pub(crate) fn of(site: &'s Site, kind: ItemKind) -> Result<Self> {
        let system = match kind {
            ItemKind::Repo => site.shareables.get(Scope::Repos),
            ItemKind::Document => site.shareables.get(Scope::Documents),
            ItemKind::Keys | ItemKind::Plugin | ItemKind::Relay => None,
        };
        let system =
            system.ok_or_else(|| invalid(format!("this node cannot copy a {}", kind.name())))?;
        Ok(Self { site, kind, system })
    }

    /// The start of the keys of all rows whose names begin with a text.
    fn prefix(&self, name: &str) -> Result<Prefix> {
        Prefix::new([self.system.row_prefix(), name].concat())
            .map_err(|error| invalid(error.to_string()))
    }

    /// The name in the key of a row.
    pub(crate) fn name(&self, key: &Key) -> String {
        let name = key.as_bytes().get(self.system.row_prefix().len()..);
        String::from_utf8_lossy(name.unwrap_or_default()).into_owned()
    }

    pub(crate) async fn about(&self, name: &str) -> Result<Option<About>> {
        let key = Key::new([self.system.row_prefix(), name].concat())
            .map_err(|it| invalid(it.to_string()))?;
        let item = self.site.store.get(key.clone()).await?.item;
        item.map(|item| self.system.about(&key, item.value)).transpose()
    }

    /// The changes of all rows after a revision.
    pub(crate) async fn changes(&self, after: Revision, wait_ms: u64) -> Result<ChangesResult> {
        let read = ReadChanges::since(self.prefix("")?, Revision(after.0.saturating_add(1)));
        self.site
            .store
            .changes(ReadChanges { consistency: Consistency::Linearizable, wait_ms, ..read })
            .await
    }

    /// Visits the rows of a range in order, while `visit` returns `true`.
    async fn scan(
        &self,
        range: KeyRange,
        mut visit: impl FnMut(Key, Stored) -> Result<bool>,
    ) -> Result<()> {
        let mut scan = ScanKeys::newest(range);
        loop {
            let page = self.site.store.scan(scan.clone()).await?;
            for entry in page.entries {
                if !visit(entry.key, entry.item)? {
                    return Ok(());
                }
            }
            let Some(token) = page.continuation_token else { return Ok(()) };
            scan.continuation_token = Some(token);
        }
    }

    /// All items that are mirrors, or were.
    pub(crate) async fn copies(&self) -> Result<Vec<(String, About)>> {
        let mut found = Vec::new();
        if self.system.is_mirrored() {
            let visit = |key: Key, item: Stored| {
                let about = self.system.about(&key, item.value)?;
                found.extend(
                    (about.source.is_some() || about.is_promoted).then(|| (self.name(&key), about)),
                );
                Ok(true)
            };
            self.scan(self.prefix("")?.into(), visit).await?;
        }
        Ok(found)
    }
}

/// Lists the items of one kind for one follower.
pub(crate) struct Lister<'s> {
    kind: Kind<'s>,
    /// The shared names and prefixes, sorted.
    shared: Vec<Item>,
    /// The names under which this cluster follows the follower.
    echoes: Vec<String>,
}

impl<'s> Lister<'s> {
    pub(crate) async fn new(site: &'s Site, items: Vec<Item>, follower: EntityId) -> Result<Self> {
        let kind = Kind::of(site, items.first().ok_or_else(|| invalid("nothing is named"))?.kind)?;
        let mut shared = rows::of_kind(&items, kind.kind);
        shared.sort_by(|a, b| a.name.cmp(&b.name));
        let sources = rows::sources(&site.store, None).await?.into_iter();
        let echoes =
            sources.filter(|it| it.value.invitation.key == follower).map(|it| it.key).collect();
        Ok(Self { kind, shared, echoes })
    }

    pub(crate) async fn read(&self, read: ReadItems) -> Result<Listing> {
        match read {
            ReadItems::List { after } => self.list(after.unwrap_or_default()).await,
            ReadItems::Changes { after, waits } => self.changes(after, waits).await,
        }
    }

    /// `None` for a row that the follower must not hear of.
    fn listed(&self, key: &Key, revision: Revision, row: Option<Stored>) -> Result<Option<Listed>> {
        let name = self.kind.name(key);
        if !self.shared.iter().any(|item| item.covers(self.kind.kind, &name)) {
            return Ok(None);
        }
        let about = row.map(|row| self.kind.system.about(key, row.value)).transpose()?;
        let About { id, source, digest, bytes, .. } = about.unwrap_or_default();
        let is_echo = source.as_ref().is_some_and(|source| self.echoes.contains(source));
        Ok((!is_echo).then_some(Listed {
            name,
            revision,
            id,
            is_mirror: source.is_some(),
            digest,
            bytes,
        }))
    }

    async fn list(&self, after: String) -> Result<Listing> {
        let site = self.kind.site;
        let newest = rows::newest(&site.store).await?;
        let mut items = Vec::<Listed>::new();
        for shared in &self.shared {
            let last = items.last().map_or(&after, |last| &last.name);
            if items.len() >= PAGE_ITEMS || *last > shared.name && !last.starts_with(&shared.name) {
                continue;
            }
            let start = self.kind.prefix(&shared.name.clone().max(format!("{last}\0")))?;
            let range = export::range(start.as_bytes().to_vec(), &self.kind.prefix(&shared.name)?)?;
            let visit = |key: Key, row: Stored| {
                // Behind a whole name come the other names that begin with it.
                if !shared.covers(shared.kind, &self.kind.name(&key)) {
                    return Ok(false);
                }
                items.extend(
                    self.listed(&key, row.mod_revision, Some(row))?.filter(|it| it.id.is_some()),
                );
                Ok(items.len() < PAGE_ITEMS)
            };
            self.kind.scan(range, visit).await?;
        }
        let has_more = items.len() >= PAGE_ITEMS;
        Ok(Listing { items, point: history::point(site, newest).await?, newest, has_more })
    }

    async fn changes(&self, mut after: Revision, waits: bool) -> Result<Listing> {
        let end = Instant::now() + WAIT * u32::from(waits);
        loop {
            let wait_ms = end.saturating_duration_since(Instant::now()).as_millis() as u64;
            let found = self.kind.changes(after, wait_ms).await?;
            after = found.up_to;
            let last: BTreeMap<_, _> =
                found.changes.into_iter().map(|it| (it.key, (it.revision, it.item))).collect();
            let mut items = Vec::new();
            for (key, (revision, row)) in last {
                items.extend(self.listed(&key, revision, row)?);
            }
            if !items.is_empty() || wait_ms == 0 {
                let point = history::point(self.kind.site, after).await?;
                return Ok(Listing { items, point, newest: found.revision, has_more: false });
            }
        }
    }
}
