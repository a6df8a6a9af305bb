//! Scheduled backups, which the leader runs. They need no token, and read the S3 server's credentials from a
//! secret each time.
//!
//! Invariant: a backup stays due until it has ended, so the next leader continues it.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::cluster::Done;
use aspen_api::codec::Wire;
use aspen_api::kv::Consistency;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, Lineage, invalid};
use aspen_backup::limits::{MAX_BACKUP_SCHEDULES, MAX_TEXT_BYTES};
use aspen_backup::{
    BackupSchedule, BackupSchedules, ClusterAccess, ListBackupSchedules, RemoveBackupSchedule,
    SetBackupSchedule,
};
use aspen_part::{Site, has_ended};
use aspen_schedules::{Calendar, When};
use aspen_table::{Column, Table};
use data_encoding::HEXLOWER;
use net_backup::{Archive, Backup, BackupKey, Manifest, Objects, is_s3, real_path};
use net_redex::Logs;
use net_types::{Exit, Failure};
use rand_core::{OsRng, RngCore};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use crate::limits::OVERDUE_AFTER;
use crate::service::Backups;

const DOMAIN: &[u8] = b"aspen-backup-key-v1";
/// Longest time between two looks at the clock.
const CLOCK_POLL_INTERVAL: Duration = Duration::from_secs(10);
/// The first and the longest pause after a failed backup, in milliseconds.
const RETRY_MS: (u64, u64) = (30_000, 3_600_000);
/// Time for which backups with gaps are repeated. Gaps that last longer are losses, and no outage.
const GAP_RETRY_MS: u64 = 2 * 3_600_000;

/// A schedule as it is stored.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Stored {
    pub(crate) schedule: BackupSchedule,
    /// The key of the archive, sealed with the first mesh secret. Unused if the cluster has a recovery key.
    key: String,
    /// The lineage of the caller that has chosen the location and the key, in hexadecimal digits.
    #[serde(default)]
    owner: String,
    /// When the first backup with gaps has ended since the last complete one, Unix milliseconds.
    gaps_since_ms: Option<u64>,
}

/// By location.
pub(crate) const SCHEDULES: Table<String, Stored> =
    Table::<String, Stored>::json("backup_schedules", "_sys:backup/{}")
        .columns(&[
            Column::text("location", |_, row| row.schedule.location.clone()),
            Column::text("cron", |_, row| row.schedule.cron.clone()),
            Column::number("keep", |_, row| row.schedule.keep),
            Column::date("due_ms", |_, row| Some(row.schedule.due_ms)),
            Column::date("last_backup_ms", |_, row| row.schedule.last_backup_ms),
            Column::optional_text("failure", |_, row| row.schedule.failure.clone()),
        ])
        .owned("backup schedule", |_, row| {
            (row.schedule.location, lineage(&row.owner).unwrap_or_default())
        });

fn lineage(owner: &str) -> Option<Lineage> {
    Lineage::from_bytes(HEXLOWER.decode(owner.as_bytes()).ok()?.into()).ok()
}

fn calendar(schedule: &BackupSchedule) -> Result<Calendar, String> {
    Calendar::new(&When::Cron {
        expression: schedule.cron.clone(),
        timezone: schedule.timezone.clone(),
    })
}

fn next_ms(schedule: &BackupSchedule, now_ms: u64) -> u64 {
    calendar(schedule).ok().and_then(|calendar| calendar.after(now_ms)).unwrap_or(u64::MAX)
}

/// A time beyond the next run was set by a clock that was ahead.
fn is_due(schedule: &BackupSchedule, now_ms: u64) -> bool {
    schedule.due_ms <= now_ms
        || schedule.due_ms
            > next_ms(schedule, now_ms.saturating_add(OVERDUE_AFTER.as_millis() as u64))
}

/// What health says of a schedule.
pub(crate) fn fault(schedule: &BackupSchedule, now_ms: u64) -> Option<String> {
    let location = &schedule.location;
    let late_ms = now_ms.saturating_sub(schedule.due_ms);
    match &schedule.failure {
        Some(why) => Some(format!(
            "the backup to {location} has failed (see `aspen backup schedule ls`): {why}"
        )),
        None if Duration::from_millis(late_ms) > OVERDUE_AFTER => Some(format!(
            "the backup to {location} is {} hours late. See the leader's log",
            late_ms / 3_600_000
        )),
        None => None,
    }
}

async fn objects(schedule: &BackupSchedule, site: &Site) -> Result<Objects, Failure> {
    let Some(path) = schedule.credentials.clone() else {
        return Ok(Objects::from_environment(&schedule.location)?);
    };
    let values = crate::credentials(&site.others, path).await.map_err(Failure::usage)?;
    Ok(Objects::at(&schedule.location, &|name| values.get(name).cloned())?)
}

impl Stored {
    /// Notes an attempt, with its backup if it has made one.
    fn note(&mut self, made: Option<&Manifest>, failure: Option<String>, now_ms: u64) {
        let Self { schedule, gaps_since_ms, .. } = self;
        let retry_until_ms = match made {
            None => u64::MAX,
            Some(made) if made.gap_count > 0 => {
                // A later time comes from a clock that was ahead.
                let since_ms = gaps_since_ms.unwrap_or(now_ms).min(now_ms);
                gaps_since_ms.insert(since_ms).saturating_add(GAP_RETRY_MS)
            }
            Some(made) => {
                (schedule.last_backup, schedule.last_backup_ms) =
                    (made.id.clone(), Some(made.created_ms));
                *gaps_since_ms = None;
                now_ms
            }
        };
        schedule.due_ms = next_ms(schedule, now_ms);
        if now_ms < retry_until_ms {
            let pause_ms = (RETRY_MS.0 << schedule.failure_count.min(16)).min(RETRY_MS.1);
            schedule.due_ms = schedule.due_ms.min(now_ms + pause_ms).min(retry_until_ms);
        }
        schedule.failure_count =
            if failure.is_some() { schedule.failure_count.saturating_add(1) } else { 0 };
        schedule.failure =
            failure.map(|why| why[..why.floor_char_boundary(MAX_TEXT_BYTES)].to_owned());
    }
}

/// The key of a schedule's archive: that of the cluster, or else the stored one.
async fn key_of(site: &Site, stored: &str) -> Result<BackupKey, Failure> {
    if let Some(key) = ClusterAccess::Node(&site.others).backup_key().await? {
        return Ok(key);
    }
    let sealed = HEXLOWER.decode(stored.as_bytes()).unwrap_or_default();
    let text = site.mesh.secrets().first.open(DOMAIN, &sealed).unwrap_or_default();
    Ok(String::from_utf8_lossy(&text).parse::<BackupKey>()?)
}

/// Whether a location is in a temporary folder of this service: see `PrivateTmp` in systemd.exec(5).
fn is_private_tmp(location: &str) -> bool {
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let private = mounts.lines().filter(|line| line.contains("/systemd-private-"));
    let mut folders = private.filter_map(|line| line.split(' ').nth(4));
    !is_s3(location) && folders.any(|folder| real_path(location.as_ref()).starts_with(folder))
}

pub(crate) async fn set(
    site: Arc<Site>,
    caller: Caller,
    request: SetBackupSchedule,
) -> Result<BackupSchedule, ApiError> {
    let SetBackupSchedule { mut schedule, key } = request;
    if calendar(&schedule).map_err(invalid)?.after(site.member.wall().0).is_none() {
        return Err(invalid("this cron expression has no time in the future"));
    }
    if !is_s3(&schedule.location)
        && (!schedule.location.starts_with('/') || schedule.credentials.is_some())
    {
        return Err(invalid(
            "a schedule needs s3://BUCKET/PREFIX, or the absolute path of a folder without --credentials",
        ));
    }
    if !is_s3(&schedule.location)
        && real_path(schedule.location.as_ref()).starts_with(real_path(&site.folder))
    {
        return Err(invalid("the backups must be outside of the data folder"));
    }
    if is_private_tmp(&schedule.location) {
        return Err(invalid(
            "systemd deletes this folder whenever the service stops; choose one outside of /tmp",
        ));
    }
    aspen_mesh_secret_server::ensure_followed(&site).await?;
    let mut nonce = [0; 32];
    OsRng.fill_bytes(&mut nonce);
    let key =
        &HEXLOWER.encode(&site.mesh.secrets().first.seal(DOMAIN, nonce, key.expose().as_bytes()));
    let open = async {
        Ok::<_, Failure>(
            Archive::open_or_create(objects(&schedule, &site).await?, key_of(&site, key).await?)
                .await?,
        )
    };
    open.await.map_err(|failure| {
        let code = if failure.exit == Exit::Denied {
            ErrorCode::Forbidden
        } else {
            ErrorCode::InvalidRequest
        };
        let advice = if failure.message.contains("Read-only file system") {
            ". On each member, allow the folder with `sudo systemctl edit aspen`: ReadWritePaths=FOLDER"
        } else {
            ""
        };
        ApiError::new(code, format!("the leader cannot use the location: {}{advice}", failure.message))
    })?;
    let owner = &HEXLOWER.encode(&site.lineage(&caller).await?.to_bytes());
    let others = SCHEDULES
        .scan()
        .all(&site.store)
        .await?
        .rows
        .into_iter()
        .filter(|row| row.key != schedule.location);
    if others.count() >= MAX_BACKUP_SCHEDULES {
        return Err(invalid(format!(
            "there are {MAX_BACKUP_SCHEDULES} schedules already; remove one first"
        )));
    }
    (schedule.due_ms, schedule.failure, schedule.failure_count) = (site.member.wall().0, None, 0);
    let schedule = &schedule;
    let update = site.update(caller.request_id, |txn| async move {
        let old = txn.get(&SCHEDULES, &schedule.location).await?.map(|old| old.schedule);
        let (last_backup, last_backup_ms) =
            old.map(|it| (it.last_backup, it.last_backup_ms)).unwrap_or_default();
        let schedule = BackupSchedule { last_backup, last_backup_ms, ..schedule.clone() };
        txn.set(
            &SCHEDULES,
            &schedule.location,
            &Stored {
                schedule: schedule.clone(),
                key: key.clone(),
                owner: owner.clone(),
                gaps_since_ms: None,
            },
        );
        Ok(schedule)
    });
    update.await
}

pub(crate) async fn remove(
    site: Arc<Site>,
    caller: Caller,
    request: RemoveBackupSchedule,
) -> Result<Done, ApiError> {
    let location = &request.location;
    let update = site.update(caller.request_id, |txn| async move {
        let absent = || {
            ApiError::new(
                ErrorCode::NotFound,
                format!("{location} has no schedule; `aspen backup schedule ls` lists them"),
            )
        };
        txn.get(&SCHEDULES, location).await?.ok_or_else(absent)?;
        txn.delete(&SCHEDULES, location);
        Ok(Done {})
    });
    update.await
}

pub(crate) async fn list(
    site: Arc<Site>,
    _: Caller,
    _: ListBackupSchedules,
) -> Result<BackupSchedules, ApiError> {
    let rows =
        SCHEDULES.scan().all(&site.store).await?.complete()?.into_iter().take(MAX_BACKUP_SCHEDULES);
    Ok(BackupSchedules { schedules: rows.map(|row| row.value.schedule).collect() })
}

/// Makes one backup. A folder without the archive is an error: it may not be mounted on this member.
async fn back_up(
    site: &Site,
    Stored { schedule, key, owner, .. }: &Stored,
) -> Result<(Archive, Manifest), Failure> {
    // A schedule gives all data to its owner. It stays as a fault, so that backups do not end unnoticed.
    let owner = lineage(owner)
        .ok_or_else(|| Failure::other("its row is damaged; set the schedule again"))?;
    if has_ended(&owner, &site.store, Consistency::Linearizable).await? {
        return Err(Failure::other(
            "the name or key that has set the schedule was removed, and may have the key of the backups. Replace \
             that key with `aspen cluster rotate-keys --all`, and create the schedule again",
        ));
    }
    aspen_mesh_secret_server::ensure_followed(site).await?;
    let key = key_of(site, key).await?;
    let archive = Archive::open(objects(schedule, site).await?, key).await?;
    let access = ClusterAccess::Node(&site.others);
    let logs = Logs::through(&site.mesh, site.mesh.node_id());
    let backup = Backup::begin(&archive, Arc::default()).await?;
    let copy =
        async { Ok(backup.copy(&access.source(&backup, (&logs, &site.blobs)).await?).await?) };
    let manifest = access.paused(copy).await?;
    Ok((archive, access.commit(backup, manifest).await?))
}

async fn run(site: &Site, stored: Stored) -> Result<(), ApiError> {
    let BackupSchedule { location, keep, .. } = &stored.schedule;
    tracing::info!(location, "a scheduled backup begins");
    let (made, failure) = match back_up(site, &stored).await {
        Ok((archive, made)) => {
            tracing::info!(
                location,
                id = made.id,
                added_bytes = made.added_bytes,
                "the backup is stored"
            );
            let kept =
                if *keep > 0 { archive.keep(&made, *keep as usize).await.err() } else { None };
            let gaps = made.gaps.first().map(|first| {
                format!("{} things could not be read, such as {first}", made.gap_count)
            });
            let failure = gaps.or(kept.map(|error| format!("it is stored, but {error}")));
            (Some(made), failure)
        }
        Err(failure) => (None, Some(failure.message)),
    };
    failure
        .iter()
        .for_each(|why| tracing::error!(location, "a scheduled backup has failed: {why}"));
    let stored = &stored;
    let made = made.as_ref();
    let failure = &failure;
    let note = site.update(None, |txn| async move {
        // A person may have changed the schedule meanwhile.
        if let Some(mut now) = txn.get(&SCHEDULES, location).await?.filter(|now| now == stored) {
            txn.allow_on_full_disk();
            now.note(made, failure.clone(), site.member.wall().0);
            txn.set(&SCHEDULES, location, &now);
        }
        Ok(Done {})
    });
    note.await.map(drop)
}

/// Makes the backup that is due first. Returns the time until the next look.
async fn step(site: &Site) -> Result<Duration, ApiError> {
    let rows = SCHEDULES.scan().all(&site.store).await?.rows;
    let now_ms = site.member.wall().0;
    let mut all: Vec<Stored> = rows.into_iter().map(|row| row.value).collect();
    all.sort_by_key(|it| it.schedule.due_ms);
    let next = all.first().map_or(Duration::MAX, |it| {
        CLOCK_POLL_INTERVAL.min(Duration::from_millis(it.schedule.due_ms.saturating_sub(now_ms)))
    });
    match all.into_iter().find(|it| is_due(&it.schedule, now_ms)) {
        Some(due) => Box::pin(run(site, due)).await.map(|()| Duration::ZERO),
        None => Ok(next),
    }
}

impl Backups {
    pub(crate) async fn run_schedules(self: Arc<Self>) {
        let site = &self.site;
        let lead = |_| async move {
            let mut watch = SCHEDULES.watch(&site.store);
            watch.changed().await;
            loop {
                match step(site).await {
                    Ok(pause) => drop(timeout(pause, watch.changed()).await),
                    Err(_) => sleep(CLOCK_POLL_INTERVAL).await,
                }
            }
        };
        site.while_active(lead).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    fn nightly() -> Stored {
        let location = "/b".into();
        let cron = "0 3 * * *".into();
        let timezone = "UTC".into();
        let (keep, credentials, due_ms, last_backup, last_backup_ms, failure, failure_count) =
            Default::default();
        let schedule = BackupSchedule {
            location,
            cron,
            timezone,
            keep,
            credentials,
            due_ms,
            last_backup,
            last_backup_ms,
            failure,
            failure_count,
        };
        Stored { schedule, key: String::new(), owner: String::new(), gaps_since_ms: None }
    }

    #[test]
    fn a_failed_backup_is_repeated_soon_and_reported_until_one_succeeds() {
        let mut row = nightly();
        for pause_ms in [30_000, 60_000] {
            row.note(None, Some("no answer".into()), 4 * HOUR);
            assert_eq!(row.schedule.due_ms, 4 * HOUR + pause_ms);
            assert!(fault(&row.schedule, 4 * HOUR).is_some_and(|text| text.ends_with("no answer")));
        }
        row.note(Some(&Manifest::default()), None, 5 * HOUR);
        assert_eq!((row.schedule.due_ms, fault(&row.schedule, 28 * HOUR)), (27 * HOUR, None));
        assert!(fault(&row.schedule, 30 * HOUR).is_some_and(|text| text.contains("3 hours late")));
    }

    #[test]
    fn a_backup_with_gaps_is_repeated_for_two_hours_whatever_failed_before() {
        let mut row = nightly();
        let mut made = Manifest::default();
        made.gap_count = 1;
        for (failures, start_ms) in [(0, 4 * HOUR), (20, 10 * HOUR)] {
            row.note(Some(&Manifest::default()), None, start_ms);
            (0..failures).for_each(|_| row.note(None, Some("no answer".into()), start_ms));
            let attempts = std::iter::successors(Some(start_ms), |now_ms| {
                row.note(Some(&made), Some("a gap".into()), *now_ms);
                Some(row.schedule.due_ms).filter(|due_ms| *due_ms < 27 * HOUR)
            });
            assert_eq!(attempts.take(99).last(), Some(start_ms + 2 * HOUR));
        }
    }

    #[test]
    fn a_clock_that_was_ahead_does_not_stop_the_backups() {
        let mut row = nightly();
        row.note(Some(&Manifest::default()), None, 1_000 * HOUR);
        assert!(is_due(&row.schedule, 5 * HOUR) && !is_due(&row.schedule, 1_000 * HOUR));
    }
}
