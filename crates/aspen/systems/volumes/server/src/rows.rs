//! The tables of volumes. All keys but a volume's own begin with its id.

use aspen_api::limits::MAX_MACHINE_NAME_BYTES;
use aspen_api::{ApiError, Key, LogTime, Scope, record};
use aspen_table::requests::{Cell, ColumnType};
use aspen_table::{AnyTable, Column, Digest, Hex, PartRole, Table, Txn};
use aspen_volumes::limits::{MAX_FILE_LOCKS, MAX_OPEN_FILES, MAX_SNAPSHOT_SCHEDULES};
use aspen_volumes::{
    BLOB_NAME, Changed, Chunk, Entry, Extent, Fault, FileLock, Inode, Snapshot, SnapshotSchedule,
    VolumeId, Xattrs,
};
use net_blobs::Part;

use crate::history::{History, Versioned};
use crate::limits::MAX_LOCKING_MOUNTS;

pub(crate) const KIND: &str = "volume";

#[allow(unreachable_pub, reason = "the macro declares public types")]
mod values {
    use super::*;

    record! {
        pub struct VolumeRow {
            pub id: u64,
            pub quota_bytes: Option<u64>,
            pub created_at_ms: u64,
            /// The generation of new rows. It begins at 1, and each snapshot raises it.
            pub generation: u64,
            /// The generation that the newest snapshot has ended.
            pub newest_snapshot: Option<u64>,
            pub snapshots: u64,
            /// The removed snapshots whose rows may still exist.
            pub unswept_removals: u64,
            pub schedules: Vec<SnapshotSchedule> [MAX_SNAPSHOT_SCHEDULES],
        }

        /// When an inode lost its last name.
        #[derive(Copy)]
        pub struct Orphan {
            pub since: LogTime,
            pub generation: u64,
        }

        /// The generations from `first` to `last`, with both.
        #[derive(Copy)]
        pub struct Span {
            pub first: u64,
            pub last: u64,
        }

        /// Sums over inodes that have a name.
        #[derive(Copy, Default)]
        pub struct Usage {
            pub bytes: u64,
            pub inodes: u64,
        }

        pub struct Session {
            pub machine: String [MAX_MACHINE_NAME_BYTES],
            pub renewed: LogTime,
            pub renewed_at_ms: u64,
            pub open: Vec<u64> [MAX_OPEN_FILES],
        }

        /// The last change in a slot.
        pub struct Reply {
            pub sequence: u64,
            pub changed: Changed,
        }

        /// The locks of one mount. They count while its session exists.
        pub struct Holder {
            pub session: u64,
            pub sequence: u64,
            pub locks: Vec<FileLock> [MAX_FILE_LOCKS],
        }

        #[derive(Default)]
        pub struct Holders {
            pub all: Vec<Holder> [MAX_LOCKING_MOUNTS],
        }
    }
}
pub(crate) use values::*;

/// A volume's id, and the number of an inode, a session, a slot or a shard.
pub(crate) type Numbered = (Hex, Hex);
pub(crate) type Named = (Hex, Hex, Key);

pub(crate) const VOLUMES: Table<String, VolumeRow> =
    Table::<String, VolumeRow>::new("volumes", "_sys:volume/name/{}")
        .columns(&[
            Column::text("name", |name, _| name.clone()),
            Column::text("id", |_, it| Hex(it.id).to_string()),
            Column::new("quota_bytes", ColumnType::Number, |_, it, _| Cell::number(it.quota_bytes)),
            Column::date("created_at_ms", |_, it| Some(it.created_at_ms)),
            Column::number("snapshots", |_, it| it.snapshots),
        ])
        .key_columns(1)
        .readers(Scope::Volumes, |name, _| name)
        .aliases(|name, it| vec![(Hex(it.id).to_string(), name)])
        .part_of(KIND, PartRole::Root);
/// Volumes whose rows are being deleted.
pub(crate) const REMOVED: Table<Hex, bool> =
    Table::new("removed_volumes", "_sys:volume/removed/{}").part_of(KIND, PartRole::Removal);
pub(crate) const INODES: History<Numbered, Inode> = History {
    live: Table::<Numbered, Versioned<Inode>>::new("volume_inodes", "_sys:volume/inode/{}/{}")
        .columns(&[
            Column::text("volume_id", |(volume, _), _| volume.to_string()),
            Column::number("inode", |_, it| it.value.number),
            Column::text("kind", |_, it| it.value.kind.name().to_owned()),
            Column::text("mode", |_, it| format!("{:04o}", it.value.mode)),
            Column::number("uid", |_, it| it.value.uid.into()),
            Column::number("gid", |_, it| it.value.gid.into()),
            Column::number("links", |_, it| it.value.links.into()),
            Column::number(
                "size_bytes",
                |_, it| if it.value.is_folder() { 0 } else { it.value.size },
            ),
            Column::date("modified_at_ms", |_, it| Some(it.value.modified.unix_ms())),
        ])
        .key_columns(1)
        .part_of(KIND, PartRole::Contents),
    old: Table::new("old_volume_inodes", "_sys:volume/old/inode/{}/{}/{}")
        .part_of(KIND, PartRole::Contents),
};
pub(crate) const ENTRIES: History<Named, u64> = History {
    live: Table::<Named, Versioned<u64>>::new("volume_entries", "_sys:volume/entry/{}/{}/{}")
        .columns(&[
            Column::text("volume_id", |(volume, ..), _| volume.to_string()),
            Column::number("folder", |(_, folder, _), _| folder.0),
            Column::text("name", |(.., name), _| name.to_string()),
            Column::number("inode", |_, it| it.value),
        ])
        .key_columns(1)
        .part_of(KIND, PartRole::Contents),
    // A zero ends the name, so that both tables have their names in the same order.
    old: Table::new("old_volume_entries", "_sys:volume/old/entry/{}/{}/{}\0{}")
        .part_of(KIND, PartRole::Contents),
};
/// The folder above each folder. It is not in the inode, so that busy ancestors do not disturb a rename.
pub(crate) const PARENTS: History<Numbered, u64> = History {
    live: Table::new("volume_parents", "_sys:volume/parent/{}/{}")
        .part_of(KIND, PartRole::Contents),
    old: Table::new("old_volume_parents", "_sys:volume/old/parent/{}/{}/{}")
        .part_of(KIND, PartRole::Contents),
};
pub(crate) const CHUNKS: History<(Hex, Hex, Hex), Chunk> = History {
    live: Table::new("volume_chunks", "_sys:volume/chunk/{}/{}/{}")
        .blobs(BLOB_NAME, digests)
        .known_as(KIND)
        .part_of(KIND, PartRole::Contents),
    old: Table::new("old_volume_chunks", "_sys:volume/old/chunk/{}/{}/{}/{}")
        .blobs(BLOB_NAME, digests)
        .known_as("snapshot of the volume")
        .part_of(KIND, PartRole::Contents),
};
pub(crate) const XATTRS: History<Numbered, Xattrs> = History {
    live: Table::new("volume_xattrs", "_sys:volume/xattr/{}/{}").part_of(KIND, PartRole::Contents),
    old: Table::new("old_volume_xattrs", "_sys:volume/old/xattr/{}/{}/{}")
        .part_of(KIND, PartRole::Contents),
};
pub(crate) const USAGE: Table<Numbered, Usage> =
    Table::new("volume_usage", "_sys:volume/usage/{}/{}").part_of(KIND, PartRole::Contents);
pub(crate) const ORPHANS: Table<Numbered, Orphan> =
    Table::new("volume_orphans", "_sys:volume/orphan/{}/{}").part_of(KIND, PartRole::Contents);
/// Deleted files that still have rows in the live tables. Each snapshot in the span needs all of these rows.
pub(crate) const RETAINED: Table<Numbered, Span> =
    Table::new("retained_volume_files", "_sys:volume/retained/{}/{}")
        .part_of(KIND, PartRole::Contents);
pub(crate) const SNAPSHOTS: Table<(Hex, String), Snapshot> =
    Table::<(Hex, String), Snapshot>::new("volume_snapshots", "_sys:volume/snapshot/{}/{}")
        .columns(&[
            Column::text("volume_id", |(volume, _), _| volume.to_string()),
            Column::text("name", |_, it| it.name.clone()),
            Column::new("every_s", ColumnType::Number, |_, it, _| Cell::number(it.every_s)),
            Column::number("inodes", |_, it| it.inodes),
            Column::number("size_bytes", |_, it| it.size_bytes),
            Column::date("created_at_ms", |_, it| Some(it.created_at_ms)),
        ])
        .key_columns(1)
        .part_of(KIND, PartRole::Contents);
/// The generation of each snapshot, by the tag in its inode numbers.
pub(crate) const SNAPSHOT_GENERATIONS: Table<Numbered, u64> =
    Table::new("volume_snapshot_tags", "_sys:volume/tag/{}/{}").part_of(KIND, PartRole::Contents);
/// The id of a session is a secret of its mount, so it is no column.
pub(crate) const SESSIONS: Table<Numbered, Session> =
    Table::<Numbered, Session>::new("volume_mounts", "_sys:volume/mount/{}/{}").columns(&[
        Column::text("volume_id", |(volume, _), _| volume.to_string()),
        Column::text("machine", |_, it| it.machine.clone()),
        Column::number("open_files", |_, it| it.open.len() as u64),
        Column::date("seen_at_ms", |_, it| Some(it.renewed_at_ms)),
    ]);
pub(crate) const LOCKS: Table<Numbered, Holders> =
    Table::new("volume_locks", "_sys:volume/lock/{}/{}");
pub(crate) const REPLIES: Table<Numbered, Reply> =
    Table::new("volume_replies", "_sys:volume/reply/{}/{}");

pub(crate) const TABLES: &[&dyn AnyTable] = &[
    &VOLUMES,
    &REMOVED,
    &INODES.live,
    &INODES.old,
    &ENTRIES.live,
    &ENTRIES.old,
    &PARENTS.live,
    &PARENTS.old,
    &CHUNKS.live,
    &CHUNKS.old,
    &XATTRS.live,
    &XATTRS.old,
    &USAGE,
    &ORPHANS,
    &RETAINED,
    &SNAPSHOTS,
    &SNAPSHOT_GENERATIONS,
    &SESSIONS,
    &LOCKS,
    &REPLIES,
];

fn digests(chunk: &Versioned<Chunk>) -> Vec<Digest> {
    blobs_of(&chunk.value.extents).iter().map(|blob| blob.hash.0).collect()
}

/// The blobs of some extents, each once.
pub(crate) fn blobs_of<'e>(extents: impl IntoIterator<Item = &'e Extent>) -> Vec<Part> {
    let mut blobs: Vec<Part> = extents.into_iter().filter_map(Extent::blob).collect();
    blobs.sort_by_key(|blob| (blob.hash, blob.bytes, blob.is_node));
    blobs.dedup();
    blobs
}

/// The rows of one volume in a transaction.
pub(crate) struct Rows {
    pub(crate) txn: Txn,
    pub(crate) id: Hex,
    pub(crate) volume: VolumeRow,
}

impl Rows {
    /// Checks that the id belongs to the name, for which the caller has shown its right. A `fence` must exist.
    pub(crate) async fn open(
        txn: Txn,
        volume: &VolumeId,
        fence: Option<u64>,
    ) -> Result<Self, ApiError> {
        let row = txn.get(&VOLUMES, &volume.name).await?.filter(|row| row.id == volume.id);
        let rows = Self { txn, id: Hex(volume.id), volume: row.ok_or(Fault::Gone)? };
        if let Some(session) = fence {
            rows.txn.get(&SESSIONS, &rows.key(session)).await?.ok_or(Fault::SessionEnded)?;
        }
        Ok(rows)
    }

    pub(crate) fn key(&self, number: u64) -> Numbered {
        (self.id, Hex(number))
    }

    pub(crate) fn chunk_key(&self, inode: u64, index: u64) -> (Hex, Hex, Hex) {
        (self.id, Hex(inode), Hex(index))
    }

    pub(crate) fn entry_key(&self, entry: &Entry) -> Result<Named, ApiError> {
        entry.validate()?;
        Ok((self.id, Hex(entry.folder), Key::new(entry.name.clone()).map_err(|_| Fault::Invalid)?))
    }

    pub(crate) async fn inode(&self, number: u64) -> Result<Inode, ApiError> {
        Ok(self.get(&INODES, &self.key(number)).await?.ok_or(Fault::Gone)?)
    }

    /// The inode with a name, if there is one.
    pub(crate) async fn find(&self, entry: &Entry) -> Result<Option<Inode>, ApiError> {
        match self.get(&ENTRIES, &self.entry_key(entry)?).await? {
            Some(number) => self.inode(number).await.map(Some),
            None => Ok(None),
        }
    }

    pub(crate) async fn chunk(&self, inode: u64, index: u64) -> Result<Chunk, ApiError> {
        Ok(self.get(&CHUNKS, &self.chunk_key(inode, index)).await?.unwrap_or_default())
    }
}
