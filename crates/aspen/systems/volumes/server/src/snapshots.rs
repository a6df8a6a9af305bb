//! Creates, lists and removes snapshots. Each is one transaction, whatever the size of the volume.
//!
//! Invariant: each change of the list of snapshots writes the volume's row. All changes of files read that row,
//! so each happens entirely before or after a snapshot.

pub(crate) mod cleanup;
pub(crate) mod schedules;
pub(crate) mod view;

use std::collections::BTreeSet;
use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, UnixMillis, invalid};
use aspen_table::{AnyStore, Hex, Txn};
use aspen_volumes::limits::{MAX_SNAPSHOTS, SNAPSHOT_TAGS};
use aspen_volumes::{
    CreateVolumeSnapshot, ListVolumeSnapshots, RemoveVolumeSnapshot, Snapshot, SnapshotList,
};

use crate::rows::{SNAPSHOT_GENERATIONS, SNAPSHOTS, Usage, VOLUMES, VolumeRow};
use crate::volumes::unknown;
use crate::{Volumes, outside_quota};

/// The upper bits of a snapshot's inode numbers. Live inodes have the tag 0.
fn tag_of(generation: u64) -> u64 {
    generation % SNAPSHOT_TAGS + 1
}

fn check_name(name: &str) -> Result<(), ApiError> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(is_allowed) {
        Ok(())
    } else {
        Err(invalid(format!(
            "invalid snapshot name {name:?}: use letters, digits and ._- as in before-upgrade"
        )))
    }
}

/// A time as a name. It has no colons, which scp and rsync would take for the end of a host name.
fn time_name(unix_ms: u64) -> String {
    let date = net_clock::date(UnixMillis(unix_ms));
    humantime::format_rfc3339_seconds(date).to_string().replace(':', "-")
}

/// The snapshots of a volume, oldest first.
async fn snapshots_of(store: &AnyStore, id: Hex) -> Result<Vec<Snapshot>, ApiError> {
    let rows = SNAPSHOTS.scan().under(&id).all(store).await?.complete()?;
    let mut all: Vec<Snapshot> = rows.into_iter().map(|row| row.value).collect();
    all.sort_by_key(|snapshot| snapshot.generation);
    Ok(all)
}

/// The snapshots of one volume in a transaction. Call [`Catalog::save`] after a change.
struct Catalog {
    txn: Txn,
    name: String,
    volume: VolumeRow,
    /// Oldest first.
    snapshots: Vec<Snapshot>,
    usage: Usage,
}

impl Catalog {
    async fn open(volumes: &Volumes, txn: Txn, name: &str) -> Result<Self, ApiError> {
        let name = name.to_owned();
        let volume = txn.get(&VOLUMES, &name).await?.ok_or_else(|| unknown(&name))?;
        let snapshots = snapshots_of(&volumes.site.store, Hex(volume.id)).await?;
        // Usage is not read through the transaction, or each write would make it repeat.
        let usage = volumes.usage(Hex(volume.id)).await?;
        Ok(Self { txn, name, volume, snapshots, usage })
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.snapshots.iter().position(|snapshot| snapshot.name == name)
    }

    /// `base`, with a number after it if that name is taken.
    fn free_name(&self, base: &str) -> String {
        let mut name = base.to_owned();
        let mut count = 1;
        while self.position(&name).is_some() {
            count += 1;
            name = format!("{base}-{count}");
        }
        name
    }

    fn add(
        &mut self,
        name: String,
        created_at_ms: u64,
        every_s: Option<u64>,
    ) -> Result<Snapshot, ApiError> {
        if self.position(&name).is_some() {
            let text = format!("the snapshot {name} of {} exists already", self.name);
            return Err(ApiError::new(ErrorCode::Conflict, text));
        }
        if self.snapshots.len() >= MAX_SNAPSHOTS {
            let text = format!(
                "{} has {MAX_SNAPSHOTS} snapshots already. Remove some with \"aspen volume snapshot rm\"",
                self.name
            );
            return Err(ApiError::new(ErrorCode::QuotaExceeded, text));
        }
        // Skipping a generation is harmless, since no row has it.
        let taken: BTreeSet<u64> = self.snapshots.iter().map(|it| tag_of(it.generation)).collect();
        let mut generation = self.volume.generation;
        while taken.contains(&tag_of(generation)) {
            generation += 1;
        }
        self.volume.generation = generation + 1;
        let Usage { bytes: size_bytes, inodes } = self.usage;
        let snapshot = Snapshot { name, generation, created_at_ms, every_s, size_bytes, inodes };
        let id = Hex(self.volume.id);
        self.txn.set(&SNAPSHOTS, &(id, snapshot.name.clone()), &snapshot);
        self.txn.set(&SNAPSHOT_GENERATIONS, &(id, Hex(tag_of(generation))), &generation);
        self.snapshots.push(snapshot.clone());
        Ok(snapshot)
    }

    /// The rows that only this snapshot needs stay until the next [`cleanup::sweep`].
    fn remove(&mut self, index: usize) {
        let Snapshot { name, generation, .. } = self.snapshots.remove(index);
        let id = Hex(self.volume.id);
        self.txn.delete(&SNAPSHOTS, &(id, name));
        self.txn.delete(&SNAPSHOT_GENERATIONS, &(id, Hex(tag_of(generation))));
        self.volume.unswept_removals += 1;
    }

    fn save(mut self) {
        self.volume.snapshots = self.snapshots.len() as u64;
        self.volume.newest_snapshot = self.snapshots.last().map(|newest| newest.generation);
        self.txn.set(&VOLUMES, &self.name, &self.volume);
    }
}

pub(crate) async fn create(
    volumes: Arc<Volumes>,
    caller: Caller,
    request: CreateVolumeSnapshot,
) -> Result<Snapshot, ApiError> {
    let volumes = &*volumes;
    let CreateVolumeSnapshot { volume, name } = &request;
    name.as_deref().map_or(Ok(()), check_name)?;
    let update = volumes.site.update(caller.request_id, |txn| async move {
        let mut catalog = Catalog::open(volumes, txn, volume).await?;
        let now_ms = volumes.site.member.wall().0;
        let name = name.clone().unwrap_or_else(|| catalog.free_name(&time_name(now_ms)));
        let snapshot = catalog.add(name, now_ms, None)?;
        catalog.save();
        Ok(snapshot)
    });
    update.await
}

pub(crate) async fn remove(
    volumes: Arc<Volumes>,
    caller: Caller,
    request: RemoveVolumeSnapshot,
) -> Result<Done, ApiError> {
    let remove = async move {
        let volumes = &*volumes;
        let RemoveVolumeSnapshot { volume, name } = &request;
        let update = volumes.site.update(caller.request_id, |txn| async move {
            txn.allow_on_full_disk();
            let mut catalog = Catalog::open(volumes, txn, volume).await?;
            let Some(index) = catalog.position(name) else {
                let text = format!("the volume {volume} has no snapshot {name:?}");
                return Err(ApiError::new(ErrorCode::NotFound, text));
            };
            catalog.remove(index);
            catalog.save();
            Ok(Done {})
        });
        update.await
    };
    outside_quota(remove).await
}

pub(crate) async fn list(
    volumes: Arc<Volumes>,
    _: Caller,
    ListVolumeSnapshots { volume }: ListVolumeSnapshots,
) -> Result<SnapshotList, ApiError> {
    let store = &volumes.site.store;
    let row = VOLUMES.get(store, &volume).await?.ok_or_else(|| unknown(&volume))?;
    Ok(SnapshotList { snapshots: snapshots_of(store, Hex(row.value.id)).await? })
}
