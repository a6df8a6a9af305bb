//! The tables of the federation.
//!
//! Invariant: a key comes from a source exactly if the source's claim on it has the key's revision. Any other
//! write gives the key a new revision and so makes it local, through whichever API it comes.

use aspen_api::kv::{BatchRead, Consistency, Item as Stored};
use aspen_api::limits::MAX_BATCH_OPERATIONS;
use aspen_api::{
    ApiError, ErrorCode, Key, KeyValueStore, Lineage, Prefix, Revision, SecretText, invalid, record,
};
use aspen_federation::limits::{MAX_ITEM_BYTES, MAX_ITEMS, MAX_NAME_BYTES};
use aspen_federation::{Announcement, Contact, Invitation, Item, ItemKind, Standing};
use aspen_table::{AnyStore, AnyTable, Column, Only, Row, Table, Txn};
use bytes::Bytes;
use net_node::{EntityId, EntityKeypair};

use crate::Result;
use crate::limits::MAX_TERMS;
use crate::protocol::Point;
use crate::receipts::{MAX_RECEIPTS, Receipt};

record! {
    /// This cluster, as others know it.
    pub struct Identity {
        /// The name that its invitations propose.
        pub name: String [MAX_NAME_BYTES],
        /// Its private key derives from this.
        pub seed: SecretText,
        /// How often it has made the keys of a source local.
        pub unfollowed: u64,
    }

    /// What one follower may read.
    pub struct ShareRow {
        /// The shared things.
        pub items: Vec<Item> [MAX_ITEMS],
        /// The revision at which its last prefix was added.
        pub since: Revision,
        /// The source of this cluster that relays to it.
        pub via: Option<String> [MAX_NAME_BYTES],
        /// The secret of its invitations.
        pub secret: SecretText,
        /// The end of the invitation, unless it was used.
        pub expires_ms: u64,
        /// The key of the cluster that has used it.
        pub follower: Option<EntityId>,
        /// The keys behind the administrator who last changed it.
        pub lineage: Lineage,
        /// The date of the follower's last announcement.
        pub contact_ms: Option<u64>,
        /// That announcement.
        pub announcement: Announcement,
        /// How far the follower was then.
        pub standing: Option<Standing>,
        /// What had arrived there.
        pub receipts: Vec<Receipt> [MAX_RECEIPTS],
    }

    /// An operator's settings for one source.
    pub struct Source {
        /// The accepted invitation.
        pub invitation: Invitation,
        /// The text before the names of its keys, repositories and documents here.
        pub under: Prefix,
        /// The lower number wins a key, and then the first name.
        pub priority: u32,
        /// Whether it gets calls of plugins.
        pub forwards: bool,
        /// Whether nothing is exchanged with it.
        pub is_paused: bool,
        /// Set once it is unfollowed: whether its keys are deleted.
        pub leaving: Option<bool>,
    }

    /// The last news of a source.
    pub struct Heard {
        /// The way to it now.
        pub contact: Contact,
        /// Its announcement.
        pub announcement: Announcement,
        /// The date of its last answer.
        pub contact_ms: u64,
        /// This cluster has all changes that the source made before this date.
        pub current_ms: Option<u64>,
        /// The prefixes under which it does not pass on keys of a third cluster.
        pub withheld: Vec<Item> [MAX_ITEMS],
    }

    /// How far the keys of a source are applied. It is written with them.
    #[derive(Default)]
    pub struct Position {
        /// A hash of the prefixes and priorities under which the keys were applied.
        pub settings: Bytes [16],
        /// The source's generation that `revision` belongs to.
        pub generation: u64,
        /// The source's revision; absent before the first page of a copy.
        pub revision: Option<Revision>,
        /// During a copy, the source's key up to which it is done.
        pub copied_through: Option<Key>,
        /// Whether the copy asks for digests first, because most keys are here already.
        pub compares: bool,
        /// Whether the copy has missed changes of the keys behind it, and so needs another pass.
        pub must_repeat: bool,
        /// The newest state of the source that keys here may show.
        pub seen: Option<Point>,
        /// Local changes up to this revision were compared with the claims.
        pub reviewed: Revision,
        /// The number of claims.
        pub keys: u64,
        /// The number of conflicts.
        pub conflicts: u64,
        /// Changes that could not be copied.
        pub skipped: u64,
        /// Transactions that took several steps.
        pub split: u64,
    }

    /// A large value that has yet to arrive. Its key keeps the old value meanwhile.
    pub struct Awaited {
        /// The reference that the key will hold.
        pub reference: Bytes [MAX_ITEM_BYTES],
        /// The source's last revision at which the key was current.
        pub after: Revision,
        /// The date of that, if it is known.
        pub since_ms: Option<u64>,
    }

    /// The time in which one member led.
    pub struct Term {
        /// A random number.
        pub mark: u64,
        /// Its first revision.
        pub from: Revision,
    }

    /// The last leaders of this cluster.
    pub struct Terms {
        /// Oldest first.
        pub earlier: Vec<Term> [MAX_TERMS],
        /// The mark of the newest term, which begins at the revision of this row.
        pub mark: u64,
    }

    /// Says that a source has a key.
    pub struct Claim {
        /// The [`digest`] of its value.
        pub digest: Bytes [16],
        /// Whether the key has another value here, and so a row in [`CONFLICTS`].
        pub is_conflict: bool,
    }
}

/// Each write of it makes followers compare all keys.
pub(crate) const IDENTITY: Table<Only, Identity> =
    Table::new("federation_identity", "_sys:federation/identity");
/// Each new share or source writes it, since a transaction does not compare a scan.
pub(crate) const ADDED: Table<Only, u64> = Table::new("federation_added", "_sys:federation/added");
pub(crate) const SHARES: Table<String, ShareRow> =
    Table::<String, ShareRow>::new("federation_shares", "_sys:federation/share/{}")
        .credentials("share with a cluster", |name, share| (name.clone(), share.lineage))
        .key_columns(1)
        .columns(&[
            Column::text("name", |name, _| name.clone()),
            Column::optional_text("cluster_key", |_, share| {
                share.follower.map(|it| it.to_string())
            }),
            Column::text("items", |_, share| Item::list(&share.items)),
            Column::date("contact_ms", |_, share| share.contact_ms),
        ]);
pub(crate) const SOURCES: Table<String, Source> =
    Table::<String, Source>::new("federation_sources", "_sys:federation/source/{}")
        .key_columns(1)
        .columns(&[
            Column::text("name", |name, _| name.clone()),
            Column::text("cluster_key", |_, source| source.invitation.key.to_string()),
            Column::text("items", |_, source| Item::list(&source.invitation.items)),
            Column::text("under", |_, source| source.under.to_string()),
            Column::number("priority", |_, source| source.priority.into()),
            Column::flag("forwards", |_, source| source.forwards),
            Column::flag("is_paused", |_, source| source.is_paused),
        ]);
/// The keys behind the administrator who lets a source write. It is a row of its own, since a revocation
/// deletes it.
pub(crate) const PERMITS: Table<String, Lineage> =
    Table::<String, Lineage>::new("federation_permits", "_sys:federation/permit/{}")
        .credentials("followed cluster", |name, lineage| (name.clone(), lineage));
/// A random number from each leader. It tells histories apart that have the same revisions, as after the return
/// of an old data folder.
pub(crate) const TERMS: Table<Only, Terms> =
    Table::new("federation_terms", "_sys:federation/terms");
/// The newest state of each source that its mirrors here may show.
pub(crate) const SEEN: Table<String, Point> =
    Table::new("federation_seen", "_sys:federation/seen/{}");
/// By source and local key.
pub(crate) const AWAITED: Table<(String, Key), Awaited> =
    Table::new("federation_awaited", "_sys:federation/awaited/{}/{}");
pub(crate) const HEARD: Table<String, Heard> =
    Table::<String, Heard>::new("federation_contacts", "_sys:federation/heard/{}")
        .key_columns(1)
        .columns(&[
            Column::text("source", |name, _| name.clone()),
            Column::date("contact_ms", |_, heard| Some(heard.contact_ms)),
            Column::date("current_ms", |_, heard| heard.current_ms),
        ]);
pub(crate) const POSITIONS: Table<String, Position> =
    Table::new("federation_positions", "_sys:federation/position/{}");
/// By source and local key.
pub(crate) const CLAIMS: Table<(String, Key), Claim> =
    Table::<(String, Key), Claim>::new("federation_keys", "__aspen_origin:{}/{}")
        .key_columns(1)
        .columns(&[
            Column::text("source", |(source, _), _| source.clone()),
            Column::text("key", |(_, key), _| key.to_string()),
            Column::flag("is_conflict", |_, claim| claim.is_conflict),
        ]);
/// An index of the claims that are conflicts.
pub(crate) const CONFLICTS: Table<(String, Key), Bytes> =
    Table::raw("federation_conflicts", "_sys:federation/conflict/{}/{}");
pub(crate) const TABLES: &[&dyn AnyTable] = &[
    &IDENTITY, &ADDED, &SHARES, &SOURCES, &PERMITS, &TERMS, &SEEN, &AWAITED, &HEARD, &POSITIONS,
    &CLAIMS, &CONFLICTS,
];

pub(crate) type SourceRow = Row<String, Source>;
pub(crate) type ClaimRow = Row<(String, Key), Claim>;

impl Identity {
    pub(crate) fn keypair(&self) -> EntityKeypair {
        EntityKeypair::from_seed(blake3::derive_key(
            "aspen cluster key v1",
            self.seed.expose().as_bytes(),
        ))
    }
}

/// Makes this cluster's followers compare all keys. Call it when followed keys become local, since that is no
/// change that they could read.
pub(crate) async fn begin_generation(txn: &Txn) -> Result<()> {
    if let Some(identity) = txn.get(&IDENTITY, &Only).await? {
        txn.set(&IDENTITY, &Only, &Identity { unfollowed: identity.unfollowed + 1, ..identity });
    }
    Ok(())
}

/// Makes concurrent additions of shares or sources conflict.
pub(crate) async fn note_addition(txn: &Txn) -> Result<()> {
    let count = txn.get(&ADDED, &Only).await?.unwrap_or(0);
    txn.set(&ADDED, &Only, &(count + 1));
    Ok(())
}

/// The newest revision of the store.
pub(crate) async fn newest(store: &AnyStore) -> Result<Revision> {
    Ok(store.get(ADDED.key(&Only)?).await?.revision)
}

impl Source {
    /// The text before the names of its repositories and documents here.
    pub(crate) fn under_text(&self) -> String {
        String::from_utf8_lossy(self.under.as_bytes()).into_owned()
    }

    /// The prefixes of its keys here.
    pub(crate) fn local_prefixes(&self) -> Result<Vec<Prefix>> {
        prefixes(&self.invitation.items, &self.under)
    }
}

/// The prefixes among some items, each behind `under`. They are sorted, and none contains another.
pub(crate) fn prefixes(items: &[Item], under: &Prefix) -> Result<Vec<Prefix>> {
    let keys = items.iter().filter(|item| item.kind == ItemKind::Keys);
    let all = keys.map(|item| Prefix::new([under.as_bytes(), item.name.as_bytes()].concat()));
    let mut all = all.collect::<Result<Vec<_>, _>>().map_err(|error| invalid(error.to_string()))?;
    all.sort();
    all.dedup_by(|later, earlier| later.as_bytes().starts_with(earlier.as_bytes()));
    Ok(all)
}

pub(crate) fn of_kind(items: &[Item], kind: ItemKind) -> Vec<Item> {
    items.iter().filter(|item| item.kind == kind).cloned().collect()
}

/// Whether some key has both prefixes.
pub(crate) fn overlap(a: &[u8], b: &[u8]) -> bool {
    a.starts_with(b) || b.starts_with(a)
}

pub(crate) fn covers(prefixes: &[Prefix], key: &Key) -> bool {
    prefixes.iter().any(|prefix| prefix.contains(key))
}

pub(crate) fn digest(value: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&blake3::hash(value).as_bytes()[..16])
}

/// The sources at a revision, or the present sources if the rows of that revision are no longer kept. A source
/// that was added since then has no claims at that revision, and a removal begins a new generation.
pub(crate) async fn sources(store: &AnyStore, at: Option<Revision>) -> Result<Vec<SourceRow>> {
    match SOURCES.scan().at(at).all(store).await {
        Err(error) if error.code == ErrorCode::Compacted => {
            SOURCES.scan().all(store).await?.complete()
        }
        sources => sources?.complete(),
    }
}

pub(crate) fn no_source(name: &str) -> ApiError {
    let text = format!("this cluster follows no cluster {name:?}. See: aspen federation status");
    ApiError::new(ErrorCode::NotFound, text)
}

/// The items of as many of the first keys as one read returns.
pub(crate) async fn read_first(
    store: &AnyStore,
    keys: &[Key],
    revision: Option<Revision>,
) -> Result<Vec<Option<Stored>>> {
    let mut count = keys.len().min(MAX_BATCH_OPERATIONS);
    let consistency = Consistency::Linearizable;
    loop {
        match store
            .batch_read(BatchRead { keys: keys[..count].to_vec(), consistency, revision })
            .await
        {
            Err(error) if error.code == ErrorCode::TooLarge && count > 1 => {
                count = count.div_ceil(4);
            }
            read => return Ok(read?.items),
        }
    }
}

/// The claim of one source on each key.
pub(crate) async fn claims(
    store: &AnyStore,
    source: &str,
    keys: &[Key],
    at: Option<Revision>,
) -> Result<Vec<Option<ClaimRow>>> {
    let mut all = Vec::with_capacity(keys.len());
    for keys in keys.chunks(MAX_BATCH_OPERATIONS) {
        let keys: Vec<_> = keys.iter().map(|key| (source.to_owned(), key.clone())).collect();
        all.extend(CLAIMS.get_many(store, &keys, at).await?);
    }
    Ok(all)
}

/// The source among `sources` that wrote each key. `written` has the revisions of the keys that exist.
pub(crate) async fn origins<'s>(
    store: &AnyStore,
    sources: &'s [SourceRow],
    written: &[(Key, Option<Revision>)],
    at: Option<Revision>,
) -> Result<Vec<Option<&'s SourceRow>>> {
    let mut origins = vec![None; written.len()];
    for source in sources {
        let prefixes = source.value.local_prefixes()?;
        let inside = written
            .iter()
            .enumerate()
            .filter(|(_, (key, revision))| revision.is_some() && covers(&prefixes, key));
        let (positions, keys): (Vec<_>, Vec<_>) =
            inside.map(|(position, (key, _))| (position, key.clone())).unzip();
        for (position, claim) in
            positions.into_iter().zip(claims(store, &source.key, &keys, at).await?)
        {
            if claim.map(|claim| claim.revision) == written[position].1 {
                origins[position] = Some(source);
            }
        }
    }
    Ok(origins)
}
