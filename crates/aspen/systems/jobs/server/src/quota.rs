//! The quotas of jobs: a team may use half of what the others leave, and administrators and hooks have
//! reserves.
//!
//! Invariants: whatever teams do, administrators have a fifth of the capacity; whatever anybody else does,
//! hooks have half of it. One hook may use a tenth, and a five-hundredth once all hooks together use a fifth.

use aspen_api::cluster::QuotaUsage;
use aspen_jobs::Team;
use net_types::{AtCapacity, Quota, QuotaExceeded, QuotaRule};

/// What each team uses of a resource of jobs. Its capacity is `CAPACITY`, unless it was replaced.
#[derive(Debug, PartialEq, Eq)]
pub struct JobQuota<const CAPACITY: usize> {
    /// Teams and administrators.
    teams: Quota,
    /// The reserve of hooks, on top of the capacity.
    hooks: Quota,
}

impl<const CAPACITY: usize> Default for JobQuota<CAPACITY> {
    fn default() -> Self {
        let empty = Quota::new(0, QuotaRule::Half);
        let mut quota = Self { teams: empty.clone(), hooks: empty };
        quota.set_capacity(CAPACITY);
        quota
    }
}

impl<const CAPACITY: usize> JobQuota<CAPACITY> {
    /// What a team uses.
    pub(crate) fn used(&self, team: &Team) -> usize {
        match team {
            Team::Hook { name } => self.hooks.used(Some(name)) as usize,
            _ => self.teams.used(team.name()) as usize,
        }
    }

    /// What all teams and hooks use.
    pub(crate) fn sum(&self) -> usize {
        self.teams.usage().chain(self.hooks.usage()).map(|(_, used)| used as usize).sum()
    }

    pub(crate) fn capacity(&self) -> usize {
        self.teams.capacity() as usize
    }

    /// Replaces the capacity.
    pub fn set_capacity(&mut self, capacity: usize) {
        let capacity = capacity as u64;
        self.teams.reconfigure(capacity, QuotaRule::Half);
        self.hooks.reconfigure(capacity / 2, QuotaRule::Fixed(capacity / 10));
    }

    /// Adds to the usage of a team, or subtracts from it.
    pub fn count(&mut self, team: &Team, amount: usize, is_added: bool) {
        let (quota, name) = match team {
            Team::Hook { name } => (&mut self.hooks, Some(name.as_str())),
            _ => (&mut self.teams, team.name()),
        };
        if is_added { quota.add(name, amount as u64) } else { quota.remove(name, amount as u64) }
    }

    /// The most that a team may use, if it asks for `more`.
    fn limit(&self, team: &Team, more: usize) -> u64 {
        let capacity = self.teams.capacity();
        match team {
            Team::Named { name } => self.teams.limit(Some(name)),
            Team::Administrators {} => self.teams.limit(None).max(capacity / 5),
            Team::Hook { .. } if self.hooks.charged() + more as u64 <= capacity / 5 => {
                capacity / 10
            }
            Team::Hook { name } => self.hooks.limit(Some(name)).min(capacity / 500),
        }
    }

    /// Whether a team may use `more` in addition. It may always ask for nothing.
    fn fits(&self, team: &Team, more: usize) -> bool {
        more == 0 || self.allows(team, more)
    }

    /// Whether a team is within its quota with `more` in addition.
    pub(crate) fn allows(&self, team: &Team, more: usize) -> bool {
        (self.used(team) + more) as u64 <= self.limit(team, more)
    }

    /// Whether a hook that uses nothing may use so much. One job may pass the least quota of a hook, so that
    /// other hooks cannot keep it from working.
    pub(crate) fn allows_first_of_hook(&self, hook: &Team, amount: usize) -> bool {
        let Team::Hook { name } = hook else { return false };
        self.used(hook) == 0 && self.hooks.allows(Some(name), amount as u64)
    }

    /// Fails unless a team may store `more` things.
    pub fn check_count(
        &self,
        team: &Team,
        more: usize,
        resource: &str,
        advice: &str,
    ) -> Result<(), QuotaExceeded> {
        if self.fits(team, more) {
            return Ok(());
        }
        Err(QuotaExceeded::count(team, resource, self.used(team), self.limit(team, more), advice))
    }

    /// Fails unless a team may store `more` bytes.
    pub fn check_bytes(
        &self,
        team: &Team,
        more: usize,
        resource: &str,
        advice: &str,
    ) -> Result<(), QuotaExceeded> {
        if self.fits(team, more) {
            return Ok(());
        }
        let used = self.used(team) as u64;
        Err(QuotaExceeded::bytes(team, resource, used, self.limit(team, more), advice))
    }

    /// Counts one permit for a team, if one is free. Return it with [`JobQuota::count`].
    pub(crate) fn acquire(
        &mut self,
        team: &Team,
        resource: &'static str,
    ) -> Result<(), AtCapacity> {
        if !self.allows(team, 1) {
            let used = self.used(team) as u64;
            return Err(AtCapacity {
                resource,
                team: label(team),
                used,
                limit: self.limit(team, 1),
            });
        }
        self.count(team, 1, true);
        Ok(())
    }

    /// Whether so little is free that even small teams are refused.
    pub(crate) fn is_crowded(&self) -> bool {
        let capacity = self.teams.capacity();
        self.teams.charged() >= capacity - capacity / 10
    }

    /// The usage of the team `only`, or else of administrators and all that use something.
    pub fn report(&self, resource: &str, only: Option<String>) -> Vec<QuotaUsage> {
        let named = self.teams.usage().filter_map(|(name, _)| name);
        let hooks = self.hooks.usage().filter_map(|(name, _)| name);
        let teams: Vec<Team> = match only {
            Some(name) => vec![Team::Named { name }],
            None => [Team::Administrators {}]
                .into_iter()
                .chain(named.map(|name| Team::Named { name: name.to_owned() }))
                .chain(hooks.map(|name| Team::Hook { name: name.to_owned() }))
                .collect(),
        };
        let row = |team: &Team| QuotaUsage {
            resource: resource.to_owned(),
            node_id: None,
            team: label(team),
            used_bytes: self.used(team) as u64,
            limit_bytes: self.limit(team, 0),
        };
        teams.iter().map(row).collect()
    }
}

/// A team's name in reports and errors; `None` for administrators.
fn label(team: &Team) -> Option<String> {
    match team {
        Team::Hook { name } => Some(format!("hook:{name}")),
        _ => team.name().map(str::to_owned),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes all that a team gets.
    fn fill(quota: &mut JobQuota<1_000>, team: &Team) -> usize {
        while quota.allows(team, 1) {
            quota.count(team, 1, true);
        }
        quota.used(team)
    }

    fn named(name: impl ToString) -> Team {
        Team::Named { name: name.to_string() }
    }

    #[test]
    fn each_team_leaves_as_much_as_it_takes_and_the_reserves_stay() {
        let mut quota = JobQuota::default();
        assert_eq!([0, 1, 2].map(|team| fill(&mut quota, &named(team))), [500, 250, 125]);
        assert!(!quota.is_crowded());
        (3..100).for_each(|team| _ = fill(&mut quota, &named(team)));
        assert!(quota.is_crowded());
        assert_eq!(fill(&mut quota, &Team::Administrators {}), 200);
        let hooks: Vec<_> =
            (0..200).map(|hook| fill(&mut quota, &Team::Hook { name: hook.to_string() })).collect();
        assert_eq!((&hooks[..3], hooks[127], hooks[199]), (&[100, 100, 2][..], 2, 0));
        assert!(quota.sum() <= aspen_jobs::limits::with_reserves(1_000));
    }

    #[test]
    fn a_team_that_outgrows_its_quota_takes_nothing_from_others() {
        let mut quota = JobQuota::default();
        quota.count(&named("a"), 5_000, true);
        assert_eq!(fill(&mut quota, &named("b")), 250);
        quota.count(&named("a"), 5_000, false);
        quota.count(&named("b"), 250, false);
        assert_eq!(quota, JobQuota::default());
        assert_eq!(fill(&mut quota, &Team::Administrators {}), 1_000);
    }
}
