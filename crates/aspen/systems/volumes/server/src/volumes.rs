//! Creates, describes and removes volumes.

use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, Role, Scope, invalid};
use aspen_table::Hex;
use aspen_volumes::limits::MAX_LISTED_ENTRIES;
use aspen_volumes::*;
use net_disk::DiskUsage;

use crate::history::Versioned;
use crate::rows::{INODES, REMOVED, SESSIONS, USAGE, Usage, VOLUMES, VolumeRow};
use crate::{READS, Volumes, outside_quota};

pub(crate) fn unknown(name: &str) -> ApiError {
    let text = format!("there is no volume {name:?}. Create it with \"aspen volume create\"");
    ApiError::new(ErrorCode::NotFound, text)
}

pub(crate) fn check_name(name: &str) -> Result<(), ApiError> {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_part = |part: &str| {
        part.starts_with(is_plain) && part.chars().all(|c| is_plain(c) || "._-".contains(c))
    };
    if name.split('/').all(is_part) {
        Ok(())
    } else {
        Err(invalid(format!(
            "invalid volume name {name:?}: use lower-case letters, digits and ._- as in shared or team/cache"
        )))
    }
}

impl Volumes {
    pub(crate) async fn usage(&self, id: Hex) -> Result<Usage, ApiError> {
        let shards =
            USAGE.scan().under(&id).consistency(READS).all(&self.site.store).await?.complete()?;
        Ok(shards.iter().fold(Usage::default(), |sum, shard| Usage {
            bytes: sum.bytes.saturating_add(shard.value.bytes),
            inodes: sum.inodes + shard.value.inodes,
        }))
    }

    async fn describe(
        &self,
        caller: &Caller,
        name: String,
        row: VolumeRow,
    ) -> Result<VolumeInfo, ApiError> {
        let VolumeRow { id, quota_bytes, created_at_ms, snapshots, schedules, .. } = row;
        let Usage { bytes: used_bytes, inodes } = self.usage(Hex(id)).await?;
        let disk = DiskUsage::of(&self.site.folder).map_err(|error| {
            ApiError::new(
                ErrorCode::InternalError,
                format!("cannot read the free disk space: {error}"),
            )
        })?;
        let allowed = quota_bytes.map_or(u64::MAX, |quota| quota.saturating_sub(used_bytes));
        // Files must leave space for the store.
        let free_bytes = allowed.min(self.site.disk_quotas.for_files(disk).spare_bytes());
        let may_write = caller.may(Role::Write, Scope::Volumes, &name);
        let volume = VolumeId { name, id };
        Ok(VolumeInfo {
            volume,
            quota_bytes,
            used_bytes,
            free_bytes,
            inodes,
            created_at_ms,
            may_write,
            snapshots,
            schedules,
        })
    }

    async fn check_unmounted(&self, name: &str, id: Hex) -> Result<(), ApiError> {
        let mut sessions = SESSIONS.scan().under(&id);
        while let Some(page) = sessions.next_page(&self.site.store).await? {
            if let Some(session) = page.values().find(|session| !self.is_silent(session)) {
                let text = format!(
                    "{name} is mounted on {:?}. Unmount it, or pass --force",
                    session.machine
                );
                return Err(ApiError::new(ErrorCode::Conflict, text));
            }
        }
        Ok(())
    }
}

pub(crate) async fn create(
    volumes: Arc<Volumes>,
    caller: Caller,
    request: CreateVolume,
) -> Result<Done, ApiError> {
    let CreateVolume { ref name, quota_bytes, uid, gid } = request;
    check_name(name)?;
    let id = random();
    let created_at_ms = volumes.site.member.wall().0;
    let now = Timestamp { seconds: created_at_ms / 1_000, nanos: 0 };
    let root = Inode::new(ROOT, NewInode::plain(FileKind::Folder, 0o755, (uid, gid)), now);
    let row = &VolumeRow {
        id,
        quota_bytes,
        created_at_ms,
        generation: 1,
        newest_snapshot: None,
        snapshots: 0,
        unswept_removals: 0,
        schedules: Vec::new(),
    };
    let root = &Versioned { generation: row.generation, value: root };
    let update = volumes.site.update(caller.request_id, |txn| async move {
        if txn.get(&VOLUMES, name).await?.is_some() {
            return Err(ApiError::new(
                ErrorCode::Conflict,
                format!("the volume {name} exists already"),
            ));
        }
        txn.set(&VOLUMES, name, row);
        txn.set(&INODES.live, &(Hex(id), Hex(ROOT)), root);
        Ok(Done {})
    });
    update.await
}

pub(crate) async fn set_quota(
    volumes: Arc<Volumes>,
    caller: Caller,
    request: SetVolumeQuota,
) -> Result<Done, ApiError> {
    let SetVolumeQuota { ref name, quota_bytes } = request;
    let update = volumes.site.update(caller.request_id, |txn| async move {
        let row = txn.get(&VOLUMES, name).await?.ok_or_else(|| unknown(name))?;
        txn.set(&VOLUMES, name, &VolumeRow { quota_bytes, ..row });
        Ok(Done {})
    });
    update.await
}

pub(crate) async fn remove(
    volumes: Arc<Volumes>,
    caller: Caller,
    request: RemoveVolume,
) -> Result<Done, ApiError> {
    let remove = async move {
        let volumes = &volumes;
        let name = &request.name;
        let is_forced = request.is_forced;
        let update = volumes.site.update(caller.request_id, |txn| async move {
            let id = Hex(txn.get(&VOLUMES, name).await?.ok_or_else(|| unknown(name))?.id);
            if !is_forced {
                volumes.check_unmounted(name, id).await?;
            }
            txn.allow_on_full_disk();
            txn.delete(&VOLUMES, name);
            txn.set(&REMOVED, &id, &true);
            Ok(Done {})
        });
        update.await
    };
    outside_quota(remove).await
}

pub(crate) async fn show(
    volumes: Arc<Volumes>,
    caller: Caller,
    ShowVolume { name }: ShowVolume,
) -> Result<VolumeInfo, ApiError> {
    let row =
        VOLUMES.get_with(&volumes.site.store, &name, READS).await?.ok_or_else(|| unknown(&name))?;
    volumes.describe(&caller, name, row.value).await
}

pub(crate) async fn list(
    volumes: Arc<Volumes>,
    caller: Caller,
    request: ListVolumes,
) -> Result<VolumePage, ApiError> {
    let mut scan = VOLUMES.scan().starting_with(&request.prefix).continuing(request.after.as_ref());
    let mut found = Vec::new();
    while let Some(page) = scan.next_page(&volumes.site.store).await? {
        for row in page.rows {
            if found.len() == MAX_LISTED_ENTRIES {
                return Ok(VolumePage { volumes: found, has_more: true });
            } else if caller.may(Role::Read, Scope::Volumes, &row.key) {
                found.push(volumes.describe(&caller, row.key, row.value).await?);
            }
        }
    }
    Ok(VolumePage { volumes: found, has_more: false })
}
