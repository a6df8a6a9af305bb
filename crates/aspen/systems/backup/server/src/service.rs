//! The backup service: its request handlers and health reports.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::cluster::{Done, HealthReason};
use aspen_api::kv::Consistency;
use aspen_api::service::{Caller, Family, Routes, Service, Tier};
use aspen_api::{ApiError, family};
use aspen_backup::limits::SWEEP_PAUSE_TTL;
use aspen_backup::{BackupSchedule, PauseSweep, ReleaseCluster};
use aspen_part::{QUIET, Site};
use aspen_table::Only;
use net_types::lock;
use prometheus::core::Collector;

use crate::rows::{self, Reading};
use crate::schedule::{self, SCHEDULES};
use crate::undo;

/// Time until rows are read again that could not be.
const RETRY: Duration = Duration::from_secs(1);

/// This node's copy of the rows, for health.
#[derive(Default)]
struct Known {
    is_quiet: bool,
    schedules: Vec<BackupSchedule>,
}

pub(crate) struct Backups {
    pub(crate) site: Site,
    pub(crate) readings: Mutex<BTreeMap<u64, Reading>>,
    known: Arc<Mutex<Known>>,
}

impl Backups {
    pub(crate) fn new(site: Site) -> Self {
        Self { site, readings: Mutex::default(), known: Arc::default() }
    }

    async fn read_known(&self) -> Result<(), ApiError> {
        let rows =
            SCHEDULES.scan().consistency(Consistency::Stale).all(&self.site.store).await?.rows;
        let schedules = rows.into_iter().map(|row| row.value.schedule).collect();
        *lock(&self.known) = Known { is_quiet: self.site.is_quiet().await?, schedules };
        Ok(())
    }

    /// Each member follows the rows, so that a new leader knows them at once.
    pub(crate) async fn follow(self: Arc<Self>) {
        let mut quiet = QUIET.watch(&self.site.store).consistency(Consistency::Stale);
        let mut schedules = SCHEDULES.watch(&self.site.store).consistency(Consistency::Stale);
        loop {
            tokio::select! {
                () = quiet.changed() => {}
                () = schedules.changed() => {}
            }
            while self.read_known().await.is_err() {
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}

async fn pause(site: Arc<Site>, _: Caller, request: PauseSweep) -> Result<Done, ApiError> {
    let time = if request.is_over { Duration::ZERO } else { SWEEP_PAUSE_TTL };
    aspen_blobs_server::pause_sweep(&site.store, request.id, time).await.map(|()| Done {})
}

async fn release(site: Arc<Site>, caller: Caller, _: ReleaseCluster) -> Result<bool, ApiError> {
    let update = site.update(caller.request_id, |txn| async move {
        let was_quiet = txn.get(&QUIET, &Only).await?.is_some();
        txn.delete(&QUIET, &Only);
        Ok(was_quiet)
    });
    update.await
}

impl Service for Backups {
    fn family(&self) -> Family {
        Family { number: family::BACKUP, name: "backup", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        let site = Arc::new(self.site.clone());
        let restores = Arc::new(undo::Restores::new(self.site.clone()));
        Routes::default()
            .on(&self, rows::read)
            .on(&restores, undo::begin)
            .on(&restores, undo::proceed)
            .on(&site, pause)
            .on(&site, crate::last_backup::record)
            .on(&site, release)
            .on(&site, schedule::set)
            .on(&site, schedule::remove)
            .on(&site, schedule::list)
    }

    /// Only the leader reports, so that the verdict has each fault once.
    fn health_problems(&self) -> Vec<HealthReason> {
        let known = lock(&self.known);
        let now_ms = self.site.member.wall().0;
        let quiet = "the cluster was restored, and runs no hook, schedule, job or pipeline. Check the data, make sure \
                     that the old cluster is off, and run `aspen cluster release`";
        let texts = if !self.site.member.is_leader() {
            Vec::new()
        } else if known.is_quiet {
            vec![quiet.to_owned()]
        } else {
            known.schedules.iter().filter_map(|it| schedule::fault(it, now_ms)).collect()
        };
        texts.into_iter().map(|text| HealthReason { prevents: None, text }).collect()
    }

    fn collectors(&self) -> Vec<Box<dyn Collector>> {
        let known = self.known.clone();
        vec![net_metrics::collector("aspen_backup", move |out| {
            let known = lock(&known);
            let oldest = known.schedules.iter().map(|it| it.last_backup_ms.unwrap_or(0)).min();
            if let Some(oldest_ms) = oldest {
                let help = "Start of the last complete backup, of the schedule for which that is longest ago.";
                out.gauge(
                    "aspen_backup_last_success_timestamp_seconds",
                    help,
                    (oldest_ms / 1_000) as f64,
                );
            }
        })]
    }
}
