//! Reports what teams use of the store, of this node's disk, and of the resources of systems.
//!
//! Invariant: usage that cannot be read becomes a gap of the report, and never a zero.

use std::cmp::Reverse;
use std::sync::Arc;

use aspen_api::cluster::{QuotaGap, QuotaReport, QuotaUsage};
use aspen_api::limits::{MAX_ERROR_MESSAGE_BYTES, MAX_QUOTA_ROWS};
use aspen_api::service::Service;
use aspen_api::team::TeamName;
use aspen_kv::{TeamQuota, TeamUsage};
use net_disk::{Growth, RowLimit, TeamFiles, TeamId};

use super::ClusterNode;

type Rows = Result<Vec<QuotaUsage>, String>;

impl ClusterNode {
    /// The usage of the team `only`, or else of all teams.
    pub(crate) async fn quotas(
        &self,
        systems: &[Arc<dyn Service>],
        only: Option<String>,
    ) -> QuotaReport {
        let mut report = QuotaReport { has_leader: self.is_leader(), ..QuotaReport::default() };
        let mut sources = Vec::new();
        // Without tokens there are no teams, so the store and the disk have no quotas.
        if self.disk_quotas().has_quotas() {
            let teams = self.team_usage().await;
            let disk = self.disk_rows(teams.as_deref().unwrap_or_default(), only.as_deref());
            sources.push(("disk", Some(self.member_id()), disk));
            if report.has_leader {
                let store = teams.and_then(|teams| self.store_rows(&teams, only.as_deref()));
                sources.push(("store", None, store));
            }
        }
        for system in systems.iter().filter(|_| report.has_leader) {
            let rows = system.quotas(only.clone()).await.map_err(|error| error.message);
            sources.push((system.family().name, None, rows));
        }
        for (resource, node_id, rows) in sources {
            let mut add_gap = |mut reason: String| {
                reason.truncate(reason.floor_char_boundary(MAX_ERROR_MESSAGE_BYTES));
                report.gaps.push(QuotaGap { resource: resource.to_owned(), node_id, reason });
            };
            match rows {
                Ok(mut rows) => {
                    // Each source may fill half of what is left, so that later ones appear too.
                    let most = (MAX_QUOTA_ROWS - report.rows.len()) / 2;
                    if rows.len() > most {
                        add_gap(format!(
                            "{} teams with less usage are not listed",
                            rows.len() - most
                        ));
                        rows.sort_by_key(|row| Reverse(row.used_bytes));
                        rows.truncate(most);
                    }
                    report.rows.extend(rows);
                }
                Err(reason) => add_gap(reason),
            }
        }
        report
    }

    async fn team_usage(&self) -> Result<Vec<TeamUsage>, String> {
        let unreadable = || "the node cannot read its store".to_owned();
        let view = self.local_view().map_err(|_| unreadable())?;
        let blocking = self.0.consensus.config.blocking;
        let teams = blocking.run(move || view.view().team_usage().ok()).await;
        teams.ok().flatten().ok_or_else(unreadable)
    }

    fn store_rows(&self, teams: &[TeamUsage], only: Option<&str>) -> Rows {
        let limits = self.0.condition.row_limits.get().quorum;
        if limits == RowLimit::NONE {
            return Err("the leader has not measured the disks yet".to_owned());
        }
        let all_bytes = teams.iter().map(|row| row.usage.bytes).sum();
        let row = |team: TeamName, used_bytes| {
            let name = Some(team.to_string());
            let quota =
                TeamQuota { team, limit_bytes: limits.all_bytes, least_bytes: limits.least_bytes };
            let limit_bytes = quota.limit(used_bytes, all_bytes);
            QuotaUsage {
                resource: "store".to_owned(),
                node_id: None,
                team: name,
                used_bytes,
                limit_bytes,
            }
        };
        let mut named = teams.iter().filter_map(|row| Some((row.team.clone()?, row.usage.bytes)));
        Ok(match only.map(TeamName::new) {
            Some(only) => {
                let own = named.find(|(team, _)| *team == only);
                vec![row(only, own.map_or(0, |(_, bytes)| bytes))]
            }
            None => named.map(|(team, bytes)| row(team, bytes)).collect(),
        })
    }

    /// Blobs store only the hash of their team, so the names in the store's `teams` fill in missing names.
    fn disk_rows(&self, teams: &[TeamUsage], only: Option<&str>) -> Rows {
        let usage = self.disk_quotas().usage();
        let (mut files, free_bytes) =
            usage.map_err(|error| format!("cannot measure the disk: {}", error.kind()))?;
        if let Some(only) = only {
            let id = TeamId::of(only);
            files.retain(|team, _| *team == id);
            files.entry(id).or_default();
        }
        let known = teams.iter().filter_map(|row| row.team.as_ref()).map(TeamName::as_str);
        for name in known.chain(only) {
            if let Some(own) = files.get_mut(&TeamId::of(name)) {
                own.name = Some(name.to_owned());
            }
        }
        let row = |(id, TeamFiles { name, bytes }): (TeamId, TeamFiles)| {
            let [a, b, c, d, ..] = id.0;
            let name = name.unwrap_or_else(|| format!("#{:08x}", u32::from_be_bytes([a, b, c, d])));
            QuotaUsage {
                resource: "disk".to_owned(),
                node_id: Some(self.member_id()),
                team: Some(TeamName::new(&name).to_string()),
                used_bytes: bytes,
                limit_bytes: Growth::New.rule().limit(bytes, free_bytes),
            }
        };
        Ok(files.into_iter().map(row).collect())
    }
}
