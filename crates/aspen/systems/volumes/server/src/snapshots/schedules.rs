//! Creates snapshots on a schedule, and removes the oldest of them.
//!
//! Invariant: one transaction creates a snapshot, removes the expired snapshots and records the time. So a new
//! leader neither repeats nor skips a step.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::cluster::Done;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, invalid};
use aspen_table::Txn;
use aspen_volumes::limits::{MAX_SCHEDULED_SNAPSHOTS, MAX_SNAPSHOT_SCHEDULES, SNAPSHOT_INTERVALS};
use aspen_volumes::{SetSnapshotSchedule, SnapshotSchedule};

use super::{Catalog, time_name};
use crate::Volumes;
use crate::limits::MAX_EXPIRED_SNAPSHOTS;
use crate::rows::VOLUMES;
use crate::volumes::unknown;

/// Time between two checks for due schedules.
const INTERVAL: Duration = Duration::from_secs(5);

/// An interval in its largest whole unit, such as `90m`.
fn interval_name(seconds: u64) -> String {
    let units = [(86_400, 'd'), (3_600, 'h'), (60, 'm')];
    let unit = units.into_iter().find(|(length, _)| seconds.is_multiple_of(*length));
    let (length, letter) = unit.unwrap_or((1, 's'));
    format!("{}{letter}", seconds / length)
}

/// Intervals count from 1970, so an hourly schedule runs on the hour.
fn is_due(schedule: &SnapshotSchedule, now_ms: u64) -> bool {
    let Some(last_ms) = schedule.last_at_ms else { return true };
    let every_ms = schedule.every_s.saturating_mul(1_000).max(1);
    // A clock that was far ahead must not stop the schedule until that date.
    now_ms / every_ms > last_ms / every_ms || last_ms.saturating_sub(now_ms) > every_ms
}

fn check_limits(schedules: &[SnapshotSchedule]) -> Result<(), ApiError> {
    let kept: u64 = schedules.iter().map(|schedule| u64::from(schedule.keep)).sum();
    if schedules.len() > MAX_SNAPSHOT_SCHEDULES || kept > MAX_SCHEDULED_SNAPSHOTS as u64 {
        return Err(invalid(format!(
            "a volume has at most {MAX_SNAPSHOT_SCHEDULES} schedules, which together keep at most \
             {MAX_SCHEDULED_SNAPSHOTS} snapshots. Remove a schedule, or keep fewer snapshots"
        )));
    }
    Ok(())
}

pub(crate) async fn set(
    volumes: Arc<Volumes>,
    caller: Caller,
    request: SetSnapshotSchedule,
) -> Result<Done, ApiError> {
    let SetSnapshotSchedule { ref volume, every_s, keep } = request;
    let (shortest, longest) = SNAPSHOT_INTERVALS;
    if !(shortest..=longest).contains(&Duration::from_secs(every_s)) || keep == Some(0) {
        return Err(invalid(format!(
            "invalid schedule: choose an interval from {} to {}, and keep at least one snapshot",
            interval_name(shortest.as_secs()),
            interval_name(longest.as_secs())
        )));
    }
    let update = volumes.site.update(caller.request_id, |txn| async move {
        let mut row = txn.get(&VOLUMES, volume).await?.ok_or_else(|| unknown(volume))?;
        let index = row.schedules.iter().position(|schedule| schedule.every_s == every_s);
        let previous = index.map(|index| row.schedules.remove(index));
        if let Some(keep) = keep {
            let last_at_ms = previous.and_then(|previous| previous.last_at_ms);
            row.schedules.push(SnapshotSchedule { every_s, keep, last_at_ms });
            row.schedules.sort_by_key(|schedule| schedule.every_s);
            check_limits(&row.schedules)?;
        } else if previous.is_none() {
            let every = interval_name(every_s);
            let text = format!("the volume {volume} has no schedule for every {every}");
            return Err(ApiError::new(ErrorCode::NotFound, text));
        }
        txn.set(&VOLUMES, volume, &row);
        Ok(Done {})
    });
    update.await
}

impl Catalog {
    /// Removes the oldest snapshots of a schedule, so that it may add one more.
    fn expire(&mut self, schedule: SnapshotSchedule) {
        let every_s = Some(schedule.every_s);
        let own = self.snapshots.iter().filter(|it| it.every_s == every_s).count();
        let expired = (own + 1).saturating_sub(schedule.keep as usize);
        for _ in 0..expired.min(MAX_EXPIRED_SNAPSHOTS) {
            if let Some(oldest) = self.snapshots.iter().position(|it| it.every_s == every_s) {
                self.remove(oldest);
            }
        }
    }
}

impl Volumes {
    async fn run_schedule(
        &self,
        txn: Txn,
        volume: &str,
        every_s: u64,
        now_ms: u64,
    ) -> Result<(), ApiError> {
        let mut catalog = Catalog::open(self, txn, volume).await?;
        let mut schedules = catalog.volume.schedules.iter_mut();
        let Some(schedule) = schedules.find(|it| it.every_s == every_s && is_due(it, now_ms))
        else {
            return Ok(());
        };
        schedule.last_at_ms = Some(now_ms);
        let schedule = *schedule;
        catalog.expire(schedule);
        let name = format!("{}-every-{}", time_name(now_ms), interval_name(every_s));
        catalog.add(catalog.free_name(&name), now_ms, Some(every_s))?;
        // Expiry frees space, so a full disk must not stop it.
        if catalog.snapshots.len() as u64 <= catalog.volume.snapshots {
            catalog.txn.allow_on_full_disk();
        }
        catalog.save();
        Ok(())
    }

    /// Runs the schedules that are due. Returns the volumes for which that failed, with the errors.
    pub(crate) async fn run_due_schedules(
        &self,
        now_ms: u64,
    ) -> Result<Vec<(String, ApiError)>, ApiError> {
        let mut failures = Vec::new();
        let mut scan = VOLUMES.scan();
        while let Some(page) = scan.next_page(&self.site.store).await? {
            for row in &page.rows {
                for schedule in &row.value.schedules {
                    let attempt = |txn| self.run_schedule(txn, &row.key, schedule.every_s, now_ms);
                    if is_due(schedule, now_ms)
                        && let Err(error) = self.transactor().run(attempt).await
                    {
                        failures.push((row.key.clone(), error));
                    }
                }
            }
        }
        Ok(failures)
    }

    async fn follow_schedules(&self) {
        let mut failing = BTreeSet::new();
        loop {
            tokio::time::sleep(INTERVAL).await;
            // The store reports its own outages.
            let now_ms = self.site.member.wall().0;
            let Ok(failures) = self.run_due_schedules(now_ms).await else { continue };
            for (volume, error) in failures.iter().filter(|(name, _)| !failing.contains(name)) {
                tracing::warn!(%volume, %error, "cannot create a scheduled snapshot; retrying");
            }
            failing = failures.into_iter().map(|(volume, _)| volume).collect();
        }
    }
}

/// A restored cluster expires no snapshot while it is quiet, since someone may have restored it to read them.
pub(crate) async fn run(volumes: Arc<Volumes>) {
    let volumes = &*volumes;
    volumes.site.while_active(|_| volumes.follow_schedules()).await;
}
