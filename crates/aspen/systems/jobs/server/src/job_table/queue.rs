//! The jobs of one type, and which of them its [`Rules`] let start.
//!
//! The ready jobs with one limit key form a *lane*. Only the first job of a lane is a candidate, and only while
//! the limit allows it. So a key at its limit costs nothing when a worker looks for a job.
//!
//! Teams take turns: the team with the fewest running jobs goes first, and then the team that has waited
//! longest. In a type that all teams share, a priority counts only within its team, since any team can set it.
//!
//! Invariant: a lane exists while it has a ready job, a running job or a cooldown.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use aspen_jobs::limits::MAX_RUNNING_HOOK_RETRIES;
use aspen_jobs::{JobStatus, Limit, Rate, Rules, Team};

use super::{Rank, is_suspect, rank, toggle};
use crate::rows::{Kept, Row};

/// The lane of a hook's retries. No user can have this key.
const HOOK_RETRIES: &str = "";
/// A start that is late by at most this does not delay the next one. Otherwise a rate would allow only one
/// start in each of the leader's transactions.
const CATCH_UP_US: u64 = 250_000;

/// A number of durations, and their sum.
#[derive(Clone, Copy, Default)]
pub(crate) struct Total {
    pub(crate) count: u64,
    pub(crate) ms: u64,
}

impl Total {
    pub(super) fn add(&mut self, ms: u64) {
        (self.count, self.ms) = (self.count + 1, self.ms.saturating_add(ms));
    }
}

/// How long attempts have waited and run under this leader.
#[derive(Clone, Copy, Default)]
pub(crate) struct Times {
    pub(crate) waiting: Total,
    pub(crate) running: Total,
}

/// Spaces starts by a rate.
#[derive(Default)]
pub(super) struct Pace {
    /// The earliest next start.
    pub(super) next_us: u64,
    /// Whether the job table has a cooldown for it.
    pub(super) is_cooling: bool,
}

impl Pace {
    /// Notes a start. Returns when its cooldown ends, if the next start has to wait.
    pub(super) fn start(&mut self, rate: Option<Rate>, now_ms: u64) -> Option<u64> {
        let interval_us = rate?.interval_us();
        let now_us = now_ms.saturating_mul(1_000);
        let is_on_time = self.next_us > 0
            && (now_us.saturating_sub(CATCH_UP_US)..=now_us).contains(&self.next_us);
        self.next_us = if is_on_time { self.next_us } else { now_us }.saturating_add(interval_us);
        self.is_cooling = self.next_us > now_us;
        self.is_cooling.then(|| self.next_us.div_ceil(1_000))
    }

    fn allows(&self, limit: Limit, running: u64) -> bool {
        !self.is_cooling && limit.running.is_none_or(|most| running < most.into())
    }
}

/// The ready jobs with one limit key.
#[derive(Default)]
struct Lane {
    /// Each with whether it is a suspect, and its team.
    ready: BTreeMap<(Rank, bool), Team>,
    running: u64,
    pace: Pace,
}

/// The unfinished jobs of one team.
#[derive(Default)]
pub(super) struct TeamQueue {
    jobs: u64,
    running: u64,
    /// Its position in the line of teams. A start moves it to the end.
    position: u64,
    /// The jobs that can start unless the type is held back, the suspects apart: see [`is_suspect`].
    pub(super) candidates: [BTreeSet<Rank>; 2],
}

/// The unfinished jobs with one order key.
pub(super) struct Line {
    /// The loaded ones.
    pub(super) jobs: BTreeSet<u64>,
    /// Whether one of them runs. That may be a later one, if a user has retried an earlier one.
    pub(super) is_running: bool,
    /// No parked one has a lower number. `u64::MAX` if none is parked.
    pub(super) parked_from: u64,
    /// Whether that is more than a bound.
    pub(super) is_exact: bool,
}

impl Line {
    /// The oldest of its jobs that the leader knows of.
    pub(super) fn oldest_known(&self) -> Option<u64> {
        let parked = Some(self.parked_from).filter(|first| self.is_exact && *first < u64::MAX);
        self.jobs.first().copied().into_iter().chain(parked).min()
    }
}

/// The unfinished jobs of one type.
pub(super) struct Queue {
    /// The team that has used the type first.
    pub(super) team: Team,
    rules: Rules,
    pace: Pace,
    is_shared: bool,
    pub(super) team_queues: BTreeMap<Team, TeamQueue>,
    lanes: BTreeMap<String, Lane>,
    pub(super) lines: BTreeMap<String, Line>,
    /// Jobs for each status, by its number.
    pub(super) counts: [u64; JobStatus::ALL.len()],
    /// The parked jobs among these.
    pub(super) parked: [u64; JobStatus::ALL.len()],
    /// When each pending job became due, and its number.
    pub(super) pending: BTreeSet<(u64, u64)>,
    /// The position of its last start among all starts.
    pub(super) last_start: u64,
    pub(super) times: Times,
}

/// The lane of a job, if it has one.
pub(crate) fn lane_of(row: &Row) -> Option<Cow<'_, str>> {
    let is_hook_retry = row.job.failures > 0 && row.job.id.job_type.is_of_hook();
    if is_hook_retry { Some(HOOK_RETRIES.into()) } else { row.limit_key() }
}

fn set_candidate(
    team_queues: &mut BTreeMap<Team, TeamQueue>,
    ((rank, is_suspect), team): (&(Rank, bool), &Team),
    is_in: bool,
) {
    if let Some(team_queue) = team_queues.get_mut(team) {
        toggle(&mut team_queue.candidates[usize::from(*is_suspect)], *rank, is_in);
    }
}

impl Queue {
    pub(super) fn new(team: Team) -> Self {
        let (rules, pace, is_shared, team_queues, lanes, lines, counts, pending, last_start, times) =
            Default::default();
        Self {
            team,
            rules,
            pace,
            is_shared,
            team_queues,
            lanes,
            lines,
            counts,
            parked: Default::default(),
            pending,
            last_start,
            times,
        }
    }

    /// A type as it was stored, before its unfinished jobs are added.
    pub(super) fn load(kept: Kept) -> Self {
        let pace = Pace { next_us: kept.next_start_us, is_cooling: false };
        let mut queue = Self { rules: kept.rules, pace, ..Self::new(kept.team) };
        for (status, count) in
            JobStatus::FINAL.into_iter().zip([kept.completed, kept.failed, kept.cancelled])
        {
            queue.counts[status as usize] = count;
        }
        queue
    }

    /// Its row; `None` if it has neither jobs nor rules.
    pub(super) fn kept(&self) -> Option<Kept> {
        let is_used = self.counts.iter().any(|count| *count > 0) || self.rules != Rules::default();
        let [completed, failed, cancelled] =
            JobStatus::FINAL.map(|status| self.counts[status as usize]);
        let rules = self.rules;
        let next_start_us = self.pace.next_us;
        is_used.then(|| Kept {
            completed,
            failed,
            cancelled,
            team: self.team.clone(),
            rules,
            next_start_us,
        })
    }

    pub(super) fn rules(&self) -> Rules {
        self.rules
    }

    /// Returns how many lanes it has changed.
    pub(super) fn set_rules(&mut self, rules: Rules) -> usize {
        let is_changed = rules.per_key.running != self.rules.per_key.running;
        let keys: Vec<String> =
            if is_changed { self.lanes.keys().cloned().collect() } else { Vec::new() };
        self.rules = rules;
        keys.iter().for_each(|key| self.change_lane(key, |_| ()));
        keys.len()
    }

    pub(super) fn running(&self) -> u64 {
        self.counts[JobStatus::Running as usize]
    }

    pub(super) fn unfinished(&self) -> u64 {
        let statuses = JobStatus::ALL.iter().filter(|status| !status.is_final());
        statuses.map(|status| self.counts[*status as usize]).sum()
    }

    /// The jobs with a status that are in memory.
    pub(super) fn loaded(&self, status: JobStatus) -> u64 {
        self.counts[status as usize].saturating_sub(self.parked[status as usize])
    }

    /// The jobs with an order key. A new line has to be read, unless the type has no parked job.
    pub(super) fn line(&mut self, key: &str) -> &mut Line {
        let is_exact = self.parked.iter().all(|count| *count == 0);
        let parked_from = if is_exact { u64::MAX } else { 0 };
        let new = Line { jobs: BTreeSet::new(), is_running: false, parked_from, is_exact };
        self.lines.entry(key.to_owned()).or_insert(new)
    }

    /// The loaded jobs of a lane, the next one first.
    pub(super) fn ready_in_lane<'q>(
        &'q self,
        key: &str,
    ) -> Option<impl DoubleEndedIterator<Item = Rank> + ExactSizeIterator + use<'q>> {
        Some(self.lanes.get(key)?.ready.keys().map(|(rank, _)| *rank))
    }

    /// The job that may start next. A team is passed over unless its job `is_ahead` of its parked jobs.
    pub(super) fn next(
        &self,
        may_be_suspect: bool,
        is_ahead: impl Fn(Rank) -> bool,
    ) -> Option<Rank> {
        if self.rules.is_paused || !self.pace.allows(self.rules.all, self.running()) {
            return None;
        }
        let first = |team_queue: &TeamQueue| {
            let [others, suspects] = &team_queue.candidates;
            let firsts =
                others.first().into_iter().chain(suspects.first().filter(|_| may_be_suspect));
            let rank = *firsts.min().filter(|rank| is_ahead(**rank))?;
            Some((
                (!self.is_shared).then_some(rank.0),
                team_queue.running,
                team_queue.position,
                rank,
            ))
        };
        self.team_queues.values().filter_map(first).min().map(|(.., rank)| rank)
    }

    /// Notes that a job of a team has started, as the start with this number.
    pub(super) fn note_start(&mut self, team: &Team, start: u64) {
        self.last_start = start;
        if let Some(team_queue) = self.team_queues.get_mut(team) {
            team_queue.position = 2 * start;
        }
    }

    /// Counts an unfinished job for its team, or takes that back.
    fn count_in_team_queue(&mut self, row: &Row, is_in: bool) {
        let running = u64::from(row.job.status == JobStatus::Running);
        match (self.team_queues.get_mut(&row.team), is_in) {
            (Some(team_queue), true) => {
                (team_queue.jobs, team_queue.running) =
                    (team_queue.jobs + 1, team_queue.running + running);
            }
            (Some(team_queue), false) if team_queue.jobs > 1 => {
                (team_queue.jobs, team_queue.running) =
                    (team_queue.jobs - 1, team_queue.running - running);
            }
            (_, false) => drop(self.team_queues.remove(&row.team)),
            (None, true) => {
                self.is_shared = row.job.id.job_type.is_shared();
                // A new team goes second to last: only the team of the latest start waits longer.
                let position = (2 * self.last_start).saturating_sub(1);
                self.team_queues.insert(
                    row.team.clone(),
                    TeamQueue { jobs: 1, running, position, ..TeamQueue::default() },
                );
            }
        }
    }

    /// Counts an unfinished job, or takes that back.
    pub(super) fn count(&mut self, row: &Row, is_in: bool) {
        let job = &row.job;
        self.count_in_team_queue(row, is_in);
        self.count_kept(job.status, is_in);
        match (job.status, lane_of(row).as_deref()) {
            (JobStatus::Pending, _) => {
                toggle(&mut self.pending, (job.due_ms.max(job.created_ms), job.id.number), is_in);
            }
            (JobStatus::Running, Some(key)) => self.change_lane(key, |lane| {
                lane.running = if is_in { lane.running + 1 } else { lane.running - 1 };
            }),
            _ => {}
        }
    }

    /// Counts a job with a status, or takes that back.
    pub(super) fn count_kept(&mut self, status: JobStatus, is_kept: bool) {
        let count = &mut self.counts[status as usize];
        *count = if is_kept { *count + 1 } else { count.saturating_sub(1) };
    }

    pub(super) fn set_ready(&mut self, row: &Row, is_ready: bool) {
        let rank = rank(&row.job);
        let is_suspect = is_suspect(row);
        match lane_of(row).as_deref() {
            Some(key) => self.change_lane(key, |lane| {
                if is_ready {
                    lane.ready.insert((rank, is_suspect), row.team.clone());
                } else {
                    lane.ready.remove(&(rank, is_suspect));
                }
            }),
            None => {
                set_candidate(&mut self.team_queues, (&(rank, is_suspect), &row.team), is_ready);
            }
        }
    }

    /// The limit of a lane, or of the whole type.
    pub(super) fn limit(&self, key: Option<&str>) -> Limit {
        match key {
            None => self.rules.all,
            Some(HOOK_RETRIES) => Limit { running: Some(MAX_RUNNING_HOOK_RETRIES), rate: None },
            Some(_) => self.rules.per_key,
        }
    }

    /// Changes the pace of a lane, or of the whole type.
    pub(super) fn change_pace<T>(
        &mut self,
        key: Option<&str>,
        change: impl FnOnce(&mut Pace) -> T,
    ) -> T {
        match key {
            Some(key) => self.change_lane(key, |lane| change(&mut lane.pace)),
            None => change(&mut self.pace),
        }
    }

    /// Changes a lane, and then makes its first job a candidate if the limit allows that.
    fn change_lane<T>(&mut self, key: &str, change: impl FnOnce(&mut Lane) -> T) -> T {
        let limit = self.limit(Some(key));
        let lane = self.lanes.entry(key.to_owned()).or_default();
        if let Some(first) = lane.ready.first_key_value() {
            set_candidate(&mut self.team_queues, first, false);
        }
        let changed = change(lane);
        match lane.ready.first_key_value() {
            Some(first) if lane.pace.allows(limit, lane.running) => {
                set_candidate(&mut self.team_queues, first, true);
            }
            None if lane.running == 0 && !lane.pace.is_cooling => drop(self.lanes.remove(key)),
            _ => {}
        }
        changed
    }
}
