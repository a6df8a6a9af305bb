//! Handles the web console's API requests, including those of the overview page, which need the whole node.
//!
//! Invariants: no answer waits for a silent member, since polls run in the background; at most one poll runs,
//! and none without a viewer; an old verdict is never given as the current one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aspen_api::cluster::ClusterMember;
use aspen_api::service::{Family, Routes, Service, Tier};
use aspen_api::status::ClusterStatus;
use aspen_api::{ApiError, family};
use aspen_backup::ListBackupSchedules;
use aspen_backup::limits::{MAX_BACKUP_SCHEDULES, MAX_TEXT_BYTES};
use aspen_console::limits::{MAX_BACKUP_TEXT_BYTES, MAX_DRAWN_MEMBERS, MAX_SHOWN_BACKUPS};
use aspen_console::{
    BackupStatus, Backups, GetMemberReport, GetOverview, MemberReport, Overview, RoundTrip,
};
use aspen_part::Site;
use net_health::Verdict;
use net_types::lock;
use prometheus::core::Collector;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;

use super::history::{FILE, Stored, record};
use super::poll::{FRESH, POLL_TIMEOUT};
use super::{ClusterAccess, StatusService, shown};

/// Time for which a look is shown while the next one runs.
const USABLE: Duration = Duration::from_secs(10);
/// Time for which a viewer waits for the next look, with a usable look and without one.
const WAITS: [Duration; 2] = [Duration::from_millis(30), Duration::from_millis(300)];

const _: () =
    assert!(MAX_BACKUP_SCHEDULES <= MAX_SHOWN_BACKUPS && MAX_TEXT_BYTES <= MAX_BACKUP_TEXT_BYTES);

struct Look {
    ended: Instant,
    report: Arc<(ClusterStatus, Verdict)>,
    members: Vec<MemberReport>,
    backups: Option<Backups>,
}

/// Answers the family of the console.
pub(crate) struct ConsoleService {
    site: Site,
    status: Arc<StatusService>,
    stored: Arc<Stored>,
    last: watch::Sender<Option<Arc<Look>>>,
    looking: Arc<Mutex<()>>,
}

fn drawn_members(reach: &ClusterAccess) -> Vec<ClusterMember> {
    let mut members = reach.node.cluster_state().nodes;
    members.sort_by_key(|member| (!member.is_voter, member.node_id));
    members.truncate(MAX_DRAWN_MEMBERS);
    members
}

async fn backups(reach: ClusterAccess) -> Option<Backups> {
    let listed =
        tokio::time::timeout(POLL_TIMEOUT, reach.own.call(None, ListBackupSchedules {})).await;
    let schedules = listed.ok()?.ok()?.schedules.into_iter().map(|it| BackupStatus {
        location: it.location,
        cron: it.cron,
        timezone: it.timezone,
        due_ms: it.due_ms,
        last_backup_ms: it.last_backup_ms,
        failure: it.failure,
    });
    Some(Backups { schedules: schedules.collect() })
}

impl ConsoleService {
    pub(crate) fn new(site: &Site, status: Arc<StatusService>) -> Arc<Self> {
        let stored = Arc::new(Stored::open(site.folder.join(FILE)));
        Arc::new(Self {
            site: site.clone(),
            status,
            stored,
            last: watch::Sender::new(None),
            looking: Arc::default(),
        })
    }

    /// Records the history of this member, until the node stops.
    pub(crate) async fn record(self: Arc<Self>, collectors: Vec<Box<dyn Collector>>) {
        if let Ok(cluster) = self.status.cluster() {
            record(self.stored.clone(), cluster.reach.clone(), collectors).await;
        }
    }

    fn own_report(&self) -> Result<MemberReport, ApiError> {
        let mesh = &self.site.mesh;
        let members = drawn_members(&self.status.cluster()?.reach);
        let peers = mesh.peers();
        let round_trip = |member: &ClusterMember| {
            let node = member.addr.entity_id.node_id();
            let (_, session) = peers.iter().find(|(peer, _)| *peer == node)?;
            Some(RoundTrip { to: member.node_id, time_us: session.rtt.as_micros() as u64 })
        };
        Ok(MemberReport {
            member: self.site.member.id(),
            zone: mesh.location_of(mesh.entity_id().node_id()).and_then(|it| it.zone),
            round_trips: members.iter().filter_map(round_trip).collect(),
            history: lock(&self.stored.history).clone(),
        })
    }

    /// What this node remembers of a member, in case it does not answer.
    fn remembered(&self, member: &ClusterMember) -> MemberReport {
        let last = self.last.borrow().clone();
        let known =
            last.iter().flat_map(|look| &look.members).find(|it| it.member == member.node_id);
        let zone =
            self.site.mesh.location_of(member.addr.entity_id.node_id()).and_then(|it| it.zone);
        MemberReport {
            member: member.node_id,
            zone: zone.or_else(|| known?.zone.clone()),
            round_trips: Vec::new(),
            history: known.map(|it| it.history.clone()).unwrap_or_default(),
        }
    }

    fn younger_than(&self, age: Duration) -> Option<Arc<Look>> {
        self.last.borrow().clone().filter(|look| look.ended.elapsed() < age)
    }

    async fn look(&self) {
        let Ok(cluster) = self.status.cluster() else { return };
        let mut asked = JoinSet::new();
        for member in drawn_members(&cluster.reach) {
            let reach = cluster.reach.clone();
            let remembered = self.remembered(&member);
            asked.spawn(async move {
                reach.ask(&member, GetMemberReport {}).await.unwrap_or(remembered)
            });
        }
        let backups = net_task::spawn(backups(cluster.reach.clone()));
        let report = match self.younger_than(USABLE) {
            Some(_) => cluster.poll().await,
            None => cluster.poll_without_rates().await,
        };
        let members = asked.join_all().await;
        let backups = backups.await.ok().flatten();
        self.last.send_replace(Some(Arc::new(Look {
            ended: Instant::now(),
            report,
            members,
            backups,
        })));
    }

    async fn overview(self: Arc<Self>, request: GetOverview) -> Result<Overview, ApiError> {
        let mut next = self.last.subscribe();
        if self.younger_than(FRESH).is_none() {
            if let Ok(guard) = self.looking.clone().try_lock_owned() {
                let service = self.clone();
                self.site.pool.spawn(async move {
                    service.look().await;
                    drop(guard);
                });
            }
            let wait = WAITS[usize::from(self.younger_than(USABLE).is_none())];
            let _ = tokio::time::timeout(wait, next.changed()).await;
        }
        let Some(look) = self.younger_than(USABLE) else { return Ok(Overview::default()) };
        Ok(Overview {
            status: Some(shown(&look.report, request.has_names)?),
            backups: look.backups.clone().filter(|_| request.has_names),
            members: look.members.clone(),
        })
    }
}

impl Service for ConsoleService {
    fn family(&self) -> Family {
        Family { number: family::CONSOLE, name: "console", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        aspen_console_server::requests(&self.site)
            .on(&self, |service, _, request: GetOverview| service.overview(request))
            .on(&self, |service, _, _: GetMemberReport| async move { service.own_report() })
    }
}
