//! Job types: their rows, their rules, and the cooldowns that their rate limits cause.
//!
//! A type's row has the time of its next start, and changes in the transaction of each start. The cooldowns of
//! keys are in memory alone, so a new leader may start one job of each key early.

use aspen_api::ApiError;
use aspen_jobs::requests::SetJobRules;
use aspen_jobs::{Job, JobType, Limit, Rules, Team};

use super::JobTable;
use super::queue::{Pace, Queue};
use crate::rows::{self, Kept};

/// The time in which a rate lets no job of a type, or of one of its keys, start.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cooldown {
    pub(super) ends_ms: u64,
    job_type: JobType,
    key: Option<String>,
}

impl JobTable {
    /// Takes over a type from the store, before its jobs.
    pub(crate) fn load_type(&mut self, job_type: JobType, kept: Kept) {
        let team = kept.team.clone();
        let ends_ms = kept.next_start_us.div_ceil(1_000);
        let has_rate = kept.rules.all.rate.is_some();
        self.quotas.types.count(&team, 1, true);
        self.queues.insert(job_type.clone(), Queue::load(kept));
        if has_rate {
            self.begin_cooldown(Cooldown { ends_ms, job_type, key: None }, team);
        }
    }

    /// The jobs of a type. A new type counts against a team.
    pub(super) fn queue_of(&mut self, job_type: &JobType, team: &Team) -> &mut Queue {
        self.queues.entry(job_type.clone()).or_insert_with(|| {
            let team = self.quotas.payer_of_types(team, 1);
            self.quotas.types.count(team, 1, true);
            Queue::new(team.clone())
        })
    }

    /// Writes the row of a type, or removes a type that has neither jobs nor rules.
    pub(super) fn save_type(&mut self, job_type: &JobType) {
        if let Some(kept) = self.queues.get(job_type).and_then(Queue::kept) {
            self.draft.set(&rows::TYPES, job_type, &kept);
            return;
        }
        if let Some(queue) = self.queues.remove(job_type) {
            self.draft.delete(&rows::TYPES, job_type, 0);
            self.quotas.types.count(&queue.team, 1, false);
        }
    }

    /// Counts a finished job that is kept from now on, or no longer.
    pub(super) fn count_kept(&mut self, job: &Job, is_kept: bool) {
        if let Some(queue) = self.queues.get_mut(&job.id.job_type) {
            queue.count_kept(job.status, is_kept);
        }
        self.save_type(&job.id.job_type);
    }

    /// See [`SetJobRules`].
    pub(crate) fn set_rules(&mut self, team: &Team, set: &SetJobRules) -> Result<Rules, ApiError> {
        let job_type = &set.job_type;
        let old = self.queues.get(job_type).map(Queue::rules).unwrap_or_default();
        let changed = |new: Option<Limit>, old: Limit| match new {
            Some(new) if set.is_partial => {
                Limit { running: new.running.or(old.running), rate: new.rate.or(old.rate) }
            }
            new => new.unwrap_or(old),
        };
        let rules = Rules {
            is_paused: set.is_paused.unwrap_or(old.is_paused),
            all: changed(set.all, old.all),
            per_key: changed(set.per_key, old.per_key),
        };
        if rules == old {
            return Ok(rules);
        }
        self.ensure_types(team, &[job_type])?;
        let lanes = self.queue_of(job_type, team).set_rules(rules);
        self.draft.visit(lanes);
        if (rules.all.rate, rules.per_key.rate) != (old.all.rate, old.per_key.rate) {
            self.draft.visit(self.cooldowns.len());
            self.correct_cooldowns();
        }
        self.save_type(job_type);
        Ok(rules)
    }

    /// Notes that an attempt of a job has begun.
    pub(super) fn note_start(&mut self, job: &Job, team: Team, lane: Option<&str>) {
        let job_type = &job.id.job_type;
        let now_ms = self.now_ms;
        let Some(queue) = self.queues.get_mut(job_type) else { return };
        self.starts += 1;
        queue.note_start(&team, self.starts);
        queue.times.waiting.add(now_ms.saturating_sub(job.due_ms.max(job.created_ms)));
        let has_rate = queue.rules().all.rate.is_some();
        let mut start = |key: Option<&str>| {
            let rate = queue.limit(key).rate;
            let ends_ms = queue.change_pace(key, |pace| pace.start(rate, now_ms))?;
            Some(Cooldown { ends_ms, job_type: job_type.clone(), key: key.map(str::to_owned) })
        };
        let cooldowns = [start(None), lane.and_then(|key| start(Some(key)))];
        for cooldown in cooldowns.into_iter().flatten() {
            self.begin_cooldown(cooldown, team.clone());
        }
        if has_rate {
            self.save_type(job_type);
        }
    }

    fn begin_cooldown(&mut self, cooldown: Cooldown, team: Team) {
        let Some(queue) = self.queues.get_mut(&cooldown.job_type) else { return };
        queue.change_pace(cooldown.key.as_deref(), |pace| pace.is_cooling = true);
        // A key outlasts its jobs, so it takes the space of one.
        self.quotas.jobs.count(&team, usize::from(cooldown.key.is_some()), true);
        self.cooldowns.insert(cooldown, team);
    }

    fn end_cooldown(&mut self, cooldown: &Cooldown, team: &Team) {
        self.quotas.jobs.count(team, usize::from(cooldown.key.is_some()), false);
        if let Some(queue) = self.queues.get_mut(&cooldown.job_type) {
            queue.change_pace(cooldown.key.as_deref(), |pace| pace.is_cooling = false);
        }
    }

    /// Ends the cooldowns whose time is over.
    pub(super) fn end_cooldowns(&mut self) {
        while let Some(first) = self.cooldowns.first_entry()
            && first.key().ends_ms <= self.now_ms
        {
            let (cooldown, team) = first.remove_entry();
            self.end_cooldown(&cooldown, &team);
        }
    }

    /// Shortens the cooldowns that end later than their rates ask. A rate has changed, or the clock was set
    /// back.
    pub(super) fn correct_cooldowns(&mut self) {
        let latest_ms = |cooldown: &Cooldown| {
            let rate = self.queues.get(&cooldown.job_type)?.limit(cooldown.key.as_deref()).rate?;
            Some(self.now_ms.saturating_add(rate.interval_us().div_ceil(1_000)))
        };
        let corrected = self.cooldowns.keys().map(|cooldown| (cooldown, latest_ms(cooldown)));
        let wrong = corrected.filter(|(cooldown, latest_ms)| Some(cooldown.ends_ms) > *latest_ms);
        for (cooldown, latest_ms) in wrong.map(|(of, ms)| (of.clone(), ms)).collect::<Vec<_>>() {
            let Some(team) = self.cooldowns.remove(&cooldown) else { continue };
            if let Some(queue) = self.queues.get_mut(&cooldown.job_type) {
                queue.change_pace(cooldown.key.as_deref(), |pace| *pace = Pace::default());
            }
            self.end_cooldown(&cooldown, &team);
            if let Some(ends_ms) = latest_ms {
                self.begin_cooldown(Cooldown { ends_ms, ..cooldown }, team);
            }
        }
    }
}
