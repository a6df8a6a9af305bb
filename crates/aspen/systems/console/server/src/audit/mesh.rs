//! Reads the mesh's audit entries for the web console: operators' commands, and changes of logs, blobs and
//! daemons.
//!
//! To check their signatures takes up to a second. So one task follows the logs while somebody looks, and pages
//! read its copy. Invariant: only administrators get that copy, as with `aspen admin audit`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use aspen_api::cluster::{GetMembers, member_name};
use aspen_api::{ApiError, Needs};
use aspen_console_ui::Visit;
use aspen_part::Site;
use net_health::Names;
use net_operators::describe::{AuditDescription, PlainIds};
use net_operators::{AdminLog, Applied, MeshKey, Notes};
use net_redex::LogsError;
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::{sleep, timeout};

use crate::limits::{AUDIT_FOLLOW_TIME, AUDIT_LOG_TIMEOUT, AUDIT_WAIT, MAX_MESH_AUDIT_ENTRIES};

/// What the task has read.
#[derive(Default)]
pub(super) struct AuditCache {
    /// By their time, and their number within that millisecond.
    pub(super) deeds: BTreeMap<(u64, u64), Arc<AuditDescription>>,
    /// Whether the logs were read to their ends; absent during the first attempt.
    pub(super) outcome: Option<Result<(), String>>,
    /// Whether the oldest deeds were dropped.
    pub(super) is_cut: bool,
}

impl AuditCache {
    fn add(&mut self, entry: &Applied, names: &Names) {
        let deed = AuditDescription::with_reason(entry, &PlainIds);
        let number = self.deeds.range((deed.at_ms, 0)..=(deed.at_ms, u64::MAX)).count() as u64;
        let deed =
            AuditDescription { by: names.apply(&deed.by), what: names.apply(&deed.what), ..deed };
        self.deeds.insert((deed.at_ms, number), Arc::new(deed));
        if self.deeds.len() > MAX_MESH_AUDIT_ENTRIES {
            self.is_cut = self.deeds.pop_first().is_some();
        }
    }
}

/// Clones share one task.
#[derive(Clone, Default)]
pub(crate) struct MeshAudit {
    copied: watch::Sender<AuditCache>,
    viewed: Arc<Notify>,
    following: Arc<Mutex<()>>,
}

impl MeshAudit {
    /// The copy, which may still be incomplete.
    pub(super) async fn read(
        &self,
        visit: &Visit,
    ) -> Result<watch::Receiver<AuditCache>, ApiError> {
        visit.person.require(&Needs::Admin("read the audit"))?;
        self.viewed.notify_one();
        if let Ok(guard) = self.following.clone().try_lock_owned() {
            let told = visit.ask(GetMembers { asker: None }).await?;
            let names =
                told.state.nodes.iter().map(|it| {
                    (it.addr.entity_id.node_id(), member_name(it.node_id, &told.machines))
                });
            let audit = self.clone();
            let site = visit.site.clone();
            let names = Names(names.collect());
            visit.site.pool.spawn(async move {
                audit.follow_while_viewed(&site, &names).await;
                drop(guard);
            });
        }
        let mut copied = self.copied.subscribe();
        let _ = timeout(AUDIT_WAIT, copied.wait_for(|it| it.outcome.is_some())).await;
        Ok(copied)
    }

    async fn follow_while_viewed(&self, site: &Site, names: &Names) {
        let viewed =
            async { while timeout(AUDIT_FOLLOW_TIME, self.viewed.notified()).await.is_ok() {} };
        let follow = async {
            while !site.member.is_draining() {
                let Err(error) = Box::pin(self.follow(site, names)).await;
                self.copied.send_modify(|it| it.outcome = Some(Err(error.to_string())));
                sleep(AUDIT_LOG_TIMEOUT).await;
            }
        };
        tokio::select! { () = viewed => {}, () = follow => {} }
        self.copied.send_replace(AuditCache::default());
    }

    async fn follow(&self, site: &Site, names: &Names) -> Result<Infallible, LogsError> {
        let logs = site.logs.wait().await;
        let mut log = AdminLog::open(MeshKey::of(&site.mesh), logs, AUDIT_LOG_TIMEOUT).await?;
        let mut notes = Notes::open(logs, AUDIT_LOG_TIMEOUT).await?;
        let mut all = AuditCache { outcome: Some(Ok(())), ..AuditCache::default() };
        log.audit(Some(&mut notes), |entry| all.add(&entry, names)).await?;
        self.copied.send_replace(all);
        loop {
            let entry = log.next(Some(&mut notes)).await?;
            self.copied.send_modify(|all| all.add(&entry, names));
        }
    }
}
