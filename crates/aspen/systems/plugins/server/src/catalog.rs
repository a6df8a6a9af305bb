//! The catalog of installed plugins, and its rows in the store.
//!
//! Invariant: [`Catalog::read`] gives what [`Catalog::write`] wrote, so that a change of a catalog in memory is
//! a change of the store.

use std::collections::BTreeMap;

use aspen_api::kv::Consistency;
use aspen_api::{ApiError, Prefix, Revision};
use aspen_plugin_api::limits::MAX_PLUGIN_VERSIONS;
use aspen_plugin_api::requests::MODULE_BLOB_NAME;
use aspen_plugin_api::{InstalledManifest, Rights};
use aspen_table::{AnyStore, AnyTable, Column, Digest, Only, Table, Txn, Watch};
use bytes::Bytes;
use net_blobs::BlobHash;
use serde::{Deserialize, Serialize};

/// The beginning of all keys of the catalog.
pub(crate) const PREFIX: &str = "plugins/";

/// The manifests that nodes run.
pub(crate) const INSTALLED: Table<String, InstalledManifest> =
    Table::<String, InstalledManifest>::json("plugins", "plugins/handlers/{}")
        .blobs(MODULE_BLOB_NAME, module)
        .known_as("plugin")
        .key_columns(1)
        .columns(&[
            Column::text("name", |name, _| name.clone()),
            Column::text("version", |_, row| row.manifest.version.clone()),
            Column::flag("is_enabled", |_, row| row.enabled),
            Column::optional_text("description", |_, row| row.manifest.description.clone()),
        ]);
/// What an administrator has granted.
const GRANTS: Table<String, Rights> = Table::json("plugin_grants", "plugins/grants/{}");
/// How often nodes were told to load a plugin again.
const RELOADS: Table<String, u64> = Table::json("plugin_reloads", "plugins/reloads/{}");
/// Versions that wait for more rights.
const PENDING: Table<String, InstalledManifest> =
    Table::json("plugin_pending", "plugins/pending/{}").blobs(MODULE_BLOB_NAME, module);
/// Earlier versions, the latest last.
const PREVIOUS: Table<String, Vec<InstalledManifest>> =
    Table::<_, Vec<_>>::json("plugin_previous", "plugins/previous/{}")
        .blobs(MODULE_BLOB_NAME, |all| all.iter().flat_map(module).collect());
/// Prefixes of removed plugins whose keys are still to be deleted.
pub(crate) const PURGES: Table<String, Vec<String>> =
    Table::json("plugin_purges", "plugins/purges/{}");
/// Trusted authors, by public key.
const AUTHORS: Table<String, AuthorRecord> =
    Table::<String, AuthorRecord>::json("plugin_authors", "plugins/trusted-keys/{}")
        .key_columns(1)
        .columns(&[
            Column::text("public_key", |key, _| key.clone()),
            Column::text("name", |_, author| author.name.clone()),
            Column::date("added_ms", |_, author| Some(author.added_at_ms)),
        ]);
/// An empty row that every change rewrites.
const GENERATION: Table<Only, Bytes> = Table::raw("plugin_generation", "plugins/generation");
/// The revision up to which a plugin was told of events, in decimal digits that the store can compare.
pub(crate) const CURSORS: Table<String, u64> =
    Table::json("plugin_cursors", "_system:plugin-events/{}");

pub(crate) const TABLES: [&dyn AnyTable; 9] =
    [&INSTALLED, &GRANTS, &RELOADS, &PENDING, &PREVIOUS, &PURGES, &AUTHORS, &GENERATION, &CURSORS];

fn module(version: &InstalledManifest) -> Vec<Digest> {
    version.blob.parse().into_iter().map(|BlobHash(hash)| hash).collect()
}

/// A plugin and what belongs to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plugin {
    pub(crate) installed: InstalledManifest,
    pub(crate) grant: Rights,
    pub(crate) reloads: u64,
    pub(crate) pending: Option<InstalledManifest>,
    /// The latest last.
    pub(crate) previous: Vec<InstalledManifest>,
}

/// A trusted author.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AuthorRecord {
    pub(crate) name: String,
    pub(crate) added_at_ms: u64,
}

/// All plugins and authors at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Catalog {
    /// By name.
    pub(crate) plugins: BTreeMap<String, Plugin>,
    /// By public key.
    pub(crate) authors: BTreeMap<String, AuthorRecord>,
    /// Prefixes whose keys are still to be deleted, by the name of the removed plugin.
    pub(crate) purges: BTreeMap<String, Vec<String>>,
    /// The revision of the store that it shows.
    pub(crate) revision: Revision,
    /// The revision of the last change; 0 if there was none.
    pub(crate) changed: Revision,
}

impl Plugin {
    /// Puts another version in place of the present one, which can come back.
    pub(crate) fn replace(&mut self, version: InstalledManifest) {
        let old = std::mem::replace(&mut self.installed, version);
        let new = &self.installed;
        if (&old.manifest, &old.wasm_hash) != (&new.manifest, &new.wasm_hash) {
            self.previous.push(old);
            self.previous.drain(..self.previous.len().saturating_sub(MAX_PLUGIN_VERSIONS));
        }
    }
}

/// Reads the rows of a table by name.
async fn rows<V>(
    table: Table<String, V>,
    (store, consistency, revision): (&AnyStore, Consistency, Revision),
) -> Result<BTreeMap<String, V>, ApiError> {
    let all = table.scan().consistency(consistency).at(revision).all(store).await?;
    Ok(all.rows.into_iter().map(|row| (row.key, row.value)).collect())
}

/// Writes the rows of a table that differ between an old and a new map.
fn write_rows<T, V: PartialEq>(
    txn: &Txn,
    table: Table<String, V>,
    (old, new): (&BTreeMap<String, T>, &BTreeMap<String, T>),
    row: fn(&T) -> Option<&V>,
) {
    for name in old.keys().chain(new.keys()) {
        match new.get(name).and_then(row) {
            value if value == old.get(name).and_then(row) => {}
            Some(value) => txn.set(&table, name, value),
            None => txn.delete(&table, name),
        }
    }
}

impl Catalog {
    /// Reads the catalog, as fresh as asked for. Values that cannot be read are left out and logged.
    pub(crate) async fn read(store: &AnyStore, consistency: Consistency) -> Result<Self, ApiError> {
        let generation = GENERATION.scan().consistency(consistency).page(store).await?;
        let changed = generation.rows.first().map_or(Revision(0), |row| row.revision);
        let at = (store, consistency, generation.revision);
        let mut grants = rows(GRANTS, at).await?;
        let mut reloads = rows(RELOADS, at).await?;
        let mut pending = rows(PENDING, at).await?;
        let mut previous = rows(PREVIOUS, at).await?;
        let authors = rows(AUTHORS, at).await?;
        let purges = rows(PURGES, at).await?;
        let plugins = rows(INSTALLED, at).await?.into_iter().map(|(name, installed)| {
            let plugin = Plugin {
                installed,
                grant: grants.remove(&name).unwrap_or_default(),
                reloads: reloads.remove(&name).unwrap_or_default(),
                pending: pending.remove(&name),
                previous: previous.remove(&name).unwrap_or_default(),
            };
            (name, plugin)
        });
        Ok(Self {
            plugins: plugins.collect(),
            authors,
            purges,
            revision: generation.revision,
            changed,
        })
    }

    /// Writes what differs from the catalog that was read. The commit fails if another change came first.
    pub(crate) fn write(&self, txn: &Txn, old: &Self) {
        if self == old {
            return;
        }
        let plugins = (&old.plugins, &self.plugins);
        write_rows(txn, INSTALLED, plugins, |plugin| Some(&plugin.installed));
        write_rows(txn, GRANTS, plugins, |plugin| Some(&plugin.grant));
        write_rows(txn, RELOADS, plugins, |plugin| {
            Some(&plugin.reloads).filter(|count| **count > 0)
        });
        write_rows(txn, PENDING, plugins, |plugin| plugin.pending.as_ref());
        write_rows(txn, PREVIOUS, plugins, |plugin| {
            Some(&plugin.previous).filter(|all| !all.is_empty())
        });
        write_rows(txn, AUTHORS, (&old.authors, &self.authors), |author| Some(author));
        write_rows(txn, PURGES, (&old.purges, &self.purges), |prefixes| Some(prefixes));
        txn.expect(&GENERATION, &Only, old.changed);
        txn.set(&GENERATION, &Only, &Bytes::new());
    }

    /// Tells when this node's copy of the catalog changes.
    pub(crate) fn watch(store: &AnyStore) -> Watch<()> {
        let all = Prefix::new(PREFIX).expect("the prefix is a short text");
        Watch::new(store.clone(), all.into(), |_, _| Some(())).consistency(Consistency::Stale)
    }
}
