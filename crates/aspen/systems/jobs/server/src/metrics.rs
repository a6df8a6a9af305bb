//! The leader's metrics for jobs.

use aspen_jobs::JobStatus;
use aspen_jobs::requests::TypeCounts;
use net_metrics::Families;

use crate::job_table::{JobTable, Times};

/// The job table after a turn.
#[derive(Default)]
pub(crate) struct Snapshot {
    types: Vec<(TypeCounts, Times)>,
    refused: u64,
    /// Why the cluster is about to refuse everybody's jobs.
    pub(crate) quota_warning: Option<String>,
}

impl Snapshot {
    pub(crate) fn of(job_table: &JobTable) -> Self {
        let types = job_table.counts().zip(job_table.times()).collect();
        Self { types, refused: job_table.refused(), quota_warning: job_table.quota_warning() }
    }

    pub(crate) fn collect(&self, families: &mut Families, now_ms: u64) {
        let seconds = |ms: u64| ms as f64 / 1_000.0;
        let mut gauges = |name: &str, help: &str, value: &dyn Fn(&TypeCounts) -> f64| {
            let rows = self.types.iter().map(|(of, _)| (of.job_type.as_str(), value(of)));
            families.gauges(name, help, "type", rows);
        };
        for status in JobStatus::ALL {
            let help = "Jobs with this status. Only the leader reports them.";
            gauges(&format!("aspen_jobs_{}", status.name()), help, &|of| of.of(*status) as f64);
        }
        let help = "Time since the oldest pending job became due.";
        gauges("aspen_jobs_oldest_pending_seconds", help, &|of| {
            seconds(of.pending_since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms)))
        });
        let help = "1 while the type is paused.";
        gauges("aspen_jobs_paused", help, &|of| f64::from(u8::from(of.rules.is_paused)));
        let times = || self.types.iter().map(|(of, times)| (of.job_type.as_str(), times));
        let rows = times().map(|(name, of)| (name, seconds(of.waiting.ms), of.waiting.count));
        let help = "Time from when a job was due to the start of its attempt.";
        families.summaries("aspen_jobs_wait_seconds", help, "type", rows);
        let rows = times().map(|(name, of)| (name, seconds(of.running.ms), of.running.count));
        families.summaries("aspen_jobs_run_seconds", "Time that attempts took.", "type", rows);
        let help = "Submits that a limit or a team's quota has refused.";
        families.counter("aspen_jobs_refused_total", help, self.refused);
    }
}
