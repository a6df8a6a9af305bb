//! Checks new jobs against the quotas of their team.

use std::collections::{BTreeMap, BTreeSet};

use aspen_api::{ApiError, SHELL_JOBS};
use aspen_jobs::limits::{MAX_JOB_TYPES, MAX_OPEN_JOBS};
use aspen_jobs::{JobType, Team};
use net_types::QuotaExceeded;

use super::JobTable;
use super::storage::Expiring;
use crate::JobQuota;
use crate::limits::{DEFAULT_JOB_STORAGE_BYTES, MAX_OPEN_JOB_BYTES, MAX_OPEN_JOBS_OF_TYPE};

const ADVICE: &str = "Start workers, or cancel jobs: aspen job status";

/// What each team uses of the job table.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Quotas {
    /// Unfinished jobs, and keys that wait for their rate.
    pub(super) jobs: JobQuota<MAX_OPEN_JOBS>,
    pub(super) bytes: JobQuota<MAX_OPEN_JOB_BYTES>,
    pub(super) types: JobQuota<MAX_JOB_TYPES>,
    /// Bytes of all jobs that are kept, with their values and logs.
    pub(super) stored: JobQuota<DEFAULT_JOB_STORAGE_BYTES>,
    /// The part of these that belongs to finished jobs.
    pub(super) finished: BTreeMap<Team, usize>,
    /// The part that belongs to the archives of removed jobs.
    pub(super) archives: Expiring,
    /// Bytes of the answers that are kept for repeated requests.
    pub(super) answers: JobQuota<DEFAULT_JOB_STORAGE_BYTES>,
    pub(super) answer_ends: Expiring,
    /// Bytes of logs that went into blobs within a day. Blobs outlast their pages by about that time.
    pub(super) log_blobs: JobQuota<DEFAULT_JOB_STORAGE_BYTES>,
    pub(super) log_blob_ends: Expiring,
    /// Submits that exceeded a quota.
    pub(super) refused: u64,
}

impl Quotas {
    /// Whom new types count against. The jobs of a removed hook can keep its type, and must not block other
    /// hooks. So the administrators, who add hooks, pay once the reserve is used up.
    pub(super) fn payer_of_types<'t>(&self, team: &'t Team, new: usize) -> &'t Team {
        let is_hook = matches!(team, Team::Hook { .. });
        let admins = &Team::Administrators {};
        let is_spent = is_hook && !self.types.allows(team, new);
        if is_spent && self.types.allows(admins, new) { admins } else { team }
    }
}

impl JobTable {
    /// Fails unless a team may add one more unfinished job of each of these types.
    pub(super) fn check_quota(&mut self, team: &Team, new: &[&JobType]) -> Result<(), ApiError> {
        let checked = self.ensure_jobs(team, new).and_then(|()| self.ensure_types(team, new));
        checked.inspect_err(|_| self.quotas.refused += 1)
    }

    fn ensure_jobs(&self, team: &Team, new: &[&JobType]) -> Result<(), ApiError> {
        self.quotas.jobs.check_count(team, new.len(), "unfinished jobs", ADVICE)?;
        // The last request may pass the limit on bytes by its own rows.
        self.quotas.bytes.check_bytes(team, new.len(), "rows of unfinished jobs", ADVICE)?;
        // Teams share types such as `shell`, so only their quotas limit them.
        let limited = new.iter().filter(|_| matches!(team, Team::Administrators {}));
        for job_type in limited {
            let open = self.queues.get(job_type).map_or(0, |queue| queue.unfinished());
            if open >= MAX_OPEN_JOBS_OF_TYPE && self.quotas.jobs.used(team) >= MAX_OPEN_JOBS / 5 {
                let who = format_args!("the type {job_type}");
                let limit = MAX_OPEN_JOBS_OF_TYPE;
                return Err(
                    QuotaExceeded::count(who, "unfinished jobs", open, limit, ADVICE).into()
                );
            }
        }
        Ok(())
    }

    /// Fails unless a team may add each new type among these types.
    pub(super) fn ensure_types(&self, team: &Team, types: &[&JobType]) -> Result<(), ApiError> {
        let is_new = |of: &&&JobType| !self.queues.contains_key(of) && of.as_str() != SHELL_JOBS;
        let new: BTreeSet<_> = types.iter().filter(is_new).collect();
        let advice =
            "Put what varies into tags or data, and remove the jobs and limits of unused types";
        let payer = self.quotas.payer_of_types(team, new.len());
        Ok(self.quotas.types.check_count(payer, new.len(), "types of jobs", advice)?)
    }

    /// Submits that exceeded a quota since the job table was loaded.
    pub(crate) fn refused(&self) -> u64 {
        self.quotas.refused
    }

    /// Says which limit is almost reached. One team at its quota is no trouble of the cluster.
    pub(crate) fn quota_warning(&self) -> Option<String> {
        let Quotas { jobs, bytes, types, stored, .. } = &self.quotas;
        let limits = [
            (jobs.is_crowded(), "unfinished jobs"),
            (bytes.is_crowded(), "the bytes of unfinished jobs"),
            (stored.is_crowded(), "the bytes of stored jobs"),
            (types.is_crowded(), "types of jobs"),
        ];
        let (_, what) = limits.into_iter().find(|(is_crowded, _)| *is_crowded)?;
        Some(format!(
            "90 % of the limit on {what} is used, so submits may fail; see aspen job status"
        ))
    }
}
