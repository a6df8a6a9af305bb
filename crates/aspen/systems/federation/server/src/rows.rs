//! The tables of the federation.
//!
//! Invariant: a key comes from a source exactly if the source's claim on it has the key's revision. Any other
//! write gives the key a new revision and so makes it local, through whichever API it comes.

use aspen_api::kv::{BatchRead, Consistency, Item as Stored};
use aspen_api::limits::MAX_BATCH_OPERATIONS;
use aspen_api::{
    ApiError, ErrorCode, Key, KeyValueStore, Lineage, Prefix, Revision, SecretText, invalid, record,
};
use aspen_federation::limits::{MAX_ITEMS, MAX_NAME_BYTES};
use aspen_federation::{Announcement, Contact, Invitation, Item, ItemKind};
use aspen_table::{AnyStore, AnyTable, Column, Only, Row, Table};
use bytes::Bytes;
use net_node::{EntityId, EntityKeypair};

use crate::Result;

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
        /// The revision at which each was last named. A thing that was created later only has the same name.
        pub named: Vec<Revision> [MAX_ITEMS],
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
    }

    /// An operator's settings for one source.
    pub struct Source {
        /// The accepted invitation.
        pub invitation: Invitation,
        /// The text before each of its keys here.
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
        /// The last date at which this cluster had everything.
        pub current_ms: Option<u64>,
    }

    /// How far the keys of a source are applied. It is written with them.
    #[derive(Default)]
    pub struct Position {
        /// A hash of the prefixes and priorities under which the keys were applied.
        pub settings: Bytes [16],
        /// The source's history that `revision` belongs to.
        pub generation: u64,
        /// The source's revision; absent before the first page of a copy.
        pub revision: Option<Revision>,
        /// During a copy, the source's key up to which it is done.
        pub copied_through: Option<Key>,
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

    /// Says that a source has a key.
    pub struct Claim {
        /// The [`digest`] of its value.
        pub digest: Bytes [16],
        /// Whether the key has another value here, and so a row in [`CONFLICTS`].
        pub is_conflict: bool,
    }
}

/// Each write of it makes followers compare all keys. So does a restore.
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
pub(crate) const MARK: Table<Only, u64> = Table::new("federation_mark", "_sys:federation/mark");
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
    &IDENTITY, &ADDED, &SHARES, &SOURCES, &PERMITS, &MARK, &HEARD, &POSITIONS, &CLAIMS, &CONFLICTS,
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

impl Source {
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
